package admincmd

import (
	"testing"
	"testing/synctest"
)

func TestClusterFlagRestrictsReading(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLaggingRig(t)
		r.StartBroker("broker-c", "brokerClusterName=Other")
		r.prints("updateTopic -c Other -t T", "success")
		for line, missing := range map[string]string{
			"queryMsgByKey -t T -k k":        "no message",
			"queryMsgByKey -t T -k red -p T": "no message",
			"queryMsgById -t T -i U1":        "no message",
			"queryMsgByUniqueKey -t T -i U1": "no message",
			"consumerProgress -g G":          "no offsets",
		} {
			r.prints(line+" -c DefaultCluster", "U1|broker-a")
			r.prints(line+" -c T", "U1|broker-a")
			r.refuses(line+" -c Other", missing)
			r.refuses(line+" -c Typo", "no cluster or topic")
		}
	})
}
