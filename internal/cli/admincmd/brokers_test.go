package admincmd

import (
	"testing"
	"testing/synctest"
)

func TestBrokerVerbs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.both("clusterList", "DefaultCluster broker-b 0 $B V5.* true\n", `"brokerAddr":"$B"`)
		r.both("clusterList -m", "broker-b 0 0 0 0", `"inTotal":0`)
		r.both("brokerStatus -c DefaultCluster", "$B brokerActive : true", `"brokerActive":"true"`)
		r.both("updateBrokerConfig -c DefaultCluster -k fileReservedTime -v 5", "success, $B", "$B")
		r.refuses("updateBrokerConfig -b $B -k fileReservedTime -v soon", "fileReservedTime")
		r.both("getBrokerConfig -c DefaultCluster", "(?s)Master: $B.*fileReservedTime = 5\n", `"fileReservedTime":"5"`)
		r.both("haStatus -b $A", "#SlaveNum\t0", `"master":true`)
		r.both("cleanUnusedTopic", "^success\n$", "true")
		r.Cut(r.A.Addr())
		if out := r.refuses("updateBrokerConfig -c DefaultCluster -k fileReservedTime -v 6", "cut off"); out != r.expand("update broker config success, $B\n") {
			t.Errorf("one broker down: %q", out)
		}
	})
}
