package admincmd

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
)

func TestControllerVerbs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		controller := servertest.Controller(t, r.Network)
		at := " -a " + controller
		// The replicas report no event to wait for.
		await := func(line, text string) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			for out, err := r.run(line); !strings.Contains(out, text); out, err = r.run(line) {
				if !base.Sleep(ctx, 50*time.Millisecond) {
					t.Fatalf("%s: %v\n%s\nwant %s", line, err, out, text)
				}
			}
		}
		var second string
		for n := range 2 {
			second = r.StartBroker("pair", "enableControllerMode=true", "controllerAddr="+controller).Addr()
			await("getSyncStateSet -b pair"+at, fmt.Sprint("#SyncStateSetNums\t", n+1))
			if n == 0 {
				r.refuses("canStop -b "+second, "would remain: 0, of 1")
				r.refuses("stepDown -b "+second, "would remain: 0, of 1")
			}
		}
		r.both("getControllerMetaData"+at, "#ControllerLeaderAddress\t"+controller, `"peers"`)
		r.both("getSyncStateSet -b pair"+at, "\nInSyncReplica:\t.*brokerId=2, brokerAddress='"+second, `"masterBrokerId":1`)
		r.both("haStatus -b "+second, "#CommitLogMaxOffset", `"master":false`)
		await("haStatus -c DefaultCluster", "#SlaveNum\t1")
		r.both("canStop --wait 2m -b "+second, "can be stopped: .*remain: 1, of 1", `"canStop":true`)
		r.refuses("canStop --wait 1h"+at, "no majority")
		r.prints("electMaster -c DefaultCluster -bn pair -b 2"+at, "#BrokerMasterAddr\t"+second+"\n#MasterEpoch\t2")
		// replicas 20
		r.prints("electMaster -c DefaultCluster -bn pair -b 2"+at, "#BrokerMasterAddr\t"+second+"\n#MasterEpoch\t2")
		r.refuses("electMaster -c DefaultCluster -bn pair -b 9"+at, "no live broker")
		await("getBrokerEpoch -b pair", "#Epoch: EpochEntry{epoch=2,")
		r.prints("stepDown --wait 2m --linger 1ms -b "+second, "can be stopped.*\n.* is the master; clients get 1ms")
		r.prints("getSyncStateSet -b pair"+at, "#MasterBrokerId\t1\n")
		r.prints("stepDown --wait 2m --linger 1h -b "+second, "^.*can be stopped.*\n$") // a slave has no clients to wait for
		r.both("updateControllerConfig -k enableElectUncleanMaster -v true"+at, "success", `"value":"true"`)
		r.both("getControllerConfig"+at, "enableElectUncleanMaster = true", `"enableElectUncleanMaster":"true"`)
		r.refuses("cleanBrokerMetadata -c DefaultCluster -bn pair -b 1"+at, "CLEAN")
		r.prints("cleanBrokerMetadata -bn pair -b 1 -l"+at, "success")
		r.refuses("getSyncStateSet -b Typo"+at, "do not know Typo")
	})
}
