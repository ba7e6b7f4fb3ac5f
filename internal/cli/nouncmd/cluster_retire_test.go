package nouncmd

import (
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/remoting"
)

func TestABrokerIsMissedUntilItIsRetired(t *testing.T) {
	withRig(t, func(r *rig) {
		r.Put(r.A, 0, "a")
		r.SetOffset("G", r.A, 0, 0)
		r.refuses("cluster retire broker-b", "stop it first")
		r.refuses("cluster retire", "give either")
		r.refuses("cluster retire --keep broker-a --replicas 1", "their cluster in -c")
		r.Must(r.B.Shutdown(r.t.Context()))
		r.showsTrouble(`(?s)broker-b master \S+ down.*stopped for`)
		for _, line := range []string{"group list", "group describe G", "topic describe T"} {
			for flag, mark := range map[string]string{"": "1+ (incomplete)", " --json": `"incomplete":true`} {
				// Exit code 3 is that of a partial result.
				if out, err := r.run(line + flag); !admin.Partial(err) || !strings.Contains(err.Error(), "broker-b") || !strings.Contains(out, mark) {
					t.Errorf("%s%s: %v\n%s", line, flag, err, out)
				}
			}
		}
		r.prints("cluster retire broker-b", "broker-b is retired")
		r.prints("cluster status", "broker-a")
		r.prints("group list --json", `"incomplete":false`)
		r.refuses("cluster retire broker-b", "no name server remembers")
	})
}

func TestRetireAReplicaAndScaleDown(t *testing.T) {
	withRig(t, func(r *rig) {
		controller := servertest.Controller(r.t, r.Network)
		r.StartBroker("pair", "enableControllerMode=true", "controllerAddr="+controller)
		slave := r.StartBroker("pair", "enableControllerMode=true", "controllerAddr="+controller)
		time.Sleep(20 * time.Second)
		r.Must(slave.Shutdown(r.t.Context()))
		r.prints("cluster retire "+slave.Addr(), "is retired")
		state, err := r.SyncState(r.t.Context(), []string{controller}, []string{"pair"})
		if g := state.Groups["pair"]; err != nil || len(g.InSync)+len(g.NotInSync) != 1 {
			t.Errorf("the controller has %+v, %v", g, err)
		}
		r.prints("cluster retire -c DefaultCluster --keep broker-a,pair --replicas 1", "to retire: broker-b\n")
		r.Must(r.B.Shutdown(r.t.Context()))
		time.Sleep(20 * time.Second)
		r.prints("cluster status", "pair master")
	})
}

func TestAScaleDownLeavesTheBrokersOfOthersAlone(t *testing.T) {
	withRig(t, func(r *rig) {
		const line = "cluster retire -c DefaultCluster --keep broker-a --replicas 1 --only-at "
		addr := r.B.Addr()
		r.Must(r.B.Shutdown(r.t.Context()))
		r.refuses(line+"[", "give an address")
		r.refuses("cluster retire broker-b --only-at *", "needs --keep")
		r.prints(line+"elsewhere:*", "to retire: none")
		r.showsTrouble(`broker-b master \S+ down`)
		r.prints(line+addr[:len(addr)-1]+"? --only-at elsewhere:*", "to retire: broker-b")
		r.prints("cluster status", "broker-a")
	})
}

func TestBestEffortTriesAgainAndDoesNotFail(t *testing.T) {
	withRig(t, func(r *rig) {
		const line = "cluster retire -c DefaultCluster --keep broker-a --replicas 1"
		r.refuses("cluster retire --best-effort", "give either")
		mend := r.Cut(r.NameServers()[0])
		r.refuses(line, "cut off")
		r.prints(line+" --best-effort", "^$")
		r.noted("not trying any longer")
		time.AfterFunc(12*time.Second, mend)
		r.prints(line+" --best-effort", "to retire: broker-b")
	})
}

func TestARetiredSlaveIsMissedOnlyByAMasterThatWaitsForIt(t *testing.T) {
	for _, role := range []string{"ASYNC_MASTER", "SYNC_MASTER"} {
		withRig(t, func(r *rig) {
			r.StartBroker("pair", "brokerRole="+role)
			slave := r.StartBroker("pair", "brokerRole=SLAVE", "brokerId=1")
			time.Sleep(20 * time.Second)
			r.Must(slave.Shutdown(r.t.Context()))
			time.Sleep(time.Minute)
			r.showsTrouble(`pair slave \S+ down`)
			r.prints("cluster retire "+slave.Addr(), "is retired")
			if role == "SYNC_MASTER" {
				r.showsTrouble("is missing a replica")
			} else {
				r.prints("cluster status", `pair master .*\n$`)
			}
		})
	}
}

func TestAPairForgetsARetiredMemberWithoutARestart(t *testing.T) {
	withRig(t, func(r *rig) {
		master := r.StartBroker("pair", "brokerRole=ASYNC_MASTER")
		slave := r.StartBroker("pair", "brokerRole=SLAVE", "brokerId=1")
		time.Sleep(20 * time.Second)
		r.Put(master, 0, "a")
		time.Sleep(time.Second)
		r.Must(slave.Shutdown(r.t.Context()))
		time.Sleep(time.Second)
		missesSlave := func() bool {
			var info remoting.KVTable
			req := remoting.NewRequest(remoting.ReqGetBrokerRuntimeInfo, nil)
			req.Ext.Set(ownfield.WantsOwn, "true")
			resp, err := r.Invoke(r.t.Context(), master.Addr(), req)
			r.Must(err)
			r.Must(remoting.DecodeBody(resp.Body, &info))
			return info.Table[ownfield.ReplicationStopped] == "true"
		}
		if !missesSlave() {
			t.Fatal("the master does not miss its slave")
		}
		r.refuses("cluster retire 127.0.0.1:1", "no name server remembers")
		r.prints("cluster retire "+slave.Addr(), "is retired")
		if missesSlave() {
			t.Error("the master misses the retired slave")
		}
	})
}
