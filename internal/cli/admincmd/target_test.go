package admincmd

import (
	"fmt"
	"io"
	"strings"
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

func TestNoVerbSucceedsWithoutABrokerThatItMustReach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		for _, name := range reachingVerbs {
			if cmd, _, _ := r.root(io.Discard).Find([]string{"admin", name}); cmd.Name() != name {
				t.Errorf("there is no verb %s", name)
			}
		}
		r.write("m.yaml", "groups: [{name: H}]")
		addr := r.A.Addr()
		r.Must(r.B.Shutdown(t.Context()))
		const missing = "broker broker-b is not running"
		for _, line := range []string{
			"updateTopic -c DefaultCluster -t T", "updateSubGroup -c DefaultCluster -g G", "resetOffsetByTime -g G -t T -s now", "purgeTopic -t T",
			"exportMetadata -c DefaultCluster -t -f $DIR", "apply -c DefaultCluster -f m.yaml",
			"updateStaticTopic -c DefaultCluster -t S -qn 2", "exportConfigs -c DefaultCluster -f $DIR", "deleteExpiredCommitLog",
		} {
			r.refuses(line, missing)
		}
		for _, line := range []string{"apply -f m.yaml", "apply --export"} {
			if out, err := r.runAtTop(line); out != "" || !strings.Contains(fmt.Sprint(err), missing) {
				t.Errorf("%s: %q, %v", line, out, err)
			}
		}
		r.refuses("getConsumerConfig -g H", "H")
		r.prints("updateTopic -c DefaultCluster -t New", "success")
		r.prints("updateSubGroup -g G -b "+addr, "success")
		r.prints("apply -c DefaultCluster -f m.yaml --brokers broker-a", "applied")
	})
}

func TestDeadLettersOfAVanishedBrokerAreMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.Must(r.B.Shutdown(t.Context()))
		for _, line := range []string{"deadLetters", "deadLetters -g G", "exportDeadLetters -g G"} {
			r.refuses(line, "broker broker-b is not running")
		}
		r.refuses("resendDeadLetters -g G --all", "nothing was sent: broker broker-b is not running")
	})
}

// A broker without topics still has groups and users.
func TestVanishedBrokerWithoutTopicsIsMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.Must(r.StartBroker("broker-c").Shutdown(t.Context()))
		r.refuses("updateSubGroup -c DefaultCluster -g G", "broker broker-c is not running")
		r.prints("updateTopic -c DefaultCluster -t T", "success")
	})
}
