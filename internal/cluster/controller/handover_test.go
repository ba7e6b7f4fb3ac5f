package controller

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/remoting"
)

func TestSucceed(t *testing.T) {
	for name, c := range map[string]struct {
		living     map[int64]hb
		epoch      int32
		successors []int64
		want       int64
	}{
		"priority, whatever the last ends": {map[int64]hb{1: {}, 2: {MaxOffset: 9, ElectionPriority: 2}, 3: {ElectionPriority: 1}}, 5, []int64{2, 3}, 3},
		"only one that has everything":     {map[int64]hb{1: {}, 2: {ElectionPriority: 2}, 3: {ElectionPriority: 1}}, 5, []int64{2}, 2},
		"a late request":                   {map[int64]hb{1: {}, 2: {}}, 4, []int64{2}, 1},
		"crashed since":                    {map[int64]hb{2: {MayLack: true}}, 5, []int64{2}, 1},
		"not in the set":                   {map[int64]hb{1: {}, 4: {}}, 5, []int64{4}, 1},
	} {
		e := fourBrokers(c.living)
		if err := e.succeed(c.epoch, c.successors); e.Master != c.want || (err != nil) != (c.want == 1) {
			t.Errorf("%s: the master is %d, want %d: %v", name, e.Master, c.want, err)
		}
	}
}

func TestHandOverAfterAStartWaitsForTheFirstHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHeartbeats()
		wait := func(id int64) time.Duration {
			began := time.Now()
			h.awaitFirst(t.Context(), brokerKey{id: id})
			return time.Since(began)
		}
		time.AfterFunc(time.Second, func() { h.record(remoting.ReplicaHeartbeatRequest{BrokerID: 1}, 1, nil, nil) })
		if took := wait(1); !h.alive(brokerKey{id: 1}) || took >= firstBeatTimeout {
			t.Errorf("the wait for a live master has ended after %v", took)
		}
		if took := wait(2); took != firstBeatTimeout {
			t.Errorf("the wait for a silent master has ended after %v", took)
		}
		if time.Sleep(time.Minute); wait(2) > 0 {
			t.Error("a dead master delays the election")
		}
	})
}

// The master pauses only for an election that would succeed. If a heartbeat let the election succeed
// after all, the master would be replaced without a switchover.
func TestElectionStaysRejectedIfTheSuccessorIsHeardAfterTheTrial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New().Host()
		s, err := Start(t.Context(), Options{Network: host, Dir: "/c", Listen: "127.0.0.1:0", FS: memfs.New()})
		must(t, err)
		defer s.Close()
		master, successor := newFakeBroker(t, host, s), newFakeBroker(t, host, s)
		join := func(b *fakeBroker, id, heartbeatTimeout string) {
			b.ask(remoting.ReqApplyBrokerID, "registerCheckCode=SELF;1 appliedBrokerId="+id, "", "0")
			b.ask(remoting.ReqRegisterReplica, "brokerAddress=SELF brokerId="+id, "", "0")
			b.ask(remoting.ReqBrokerHeartbeat, "brokerAddr=SELF brokerId="+id+" heartbeatTimeoutMills="+heartbeatTimeout, "", "0")
		}
		join(master, "1", "600000")
		master.ask(remoting.ReqElectMaster, "brokerId=1 designateElect=false", "", "0 masterBrokerId=1")
		join(successor, "2", "1000")
		master.ask(remoting.ReqAlterSyncStateSet, "masterBrokerId=1 masterEpoch=1", `{"syncStateSet":[1,2],"syncStateSetEpoch":1}`, "0")
		time.Sleep(time.Minute) // the successor falls silent

		s.updateMu.Lock() // the election waits between its trial and its change
		time.AfterFunc(pauseTimeout+time.Second, func() {
			defer s.updateMu.Unlock()
			successor.ask(remoting.ReqBrokerHeartbeat, "brokerAddr=SELF brokerId=2 heartbeatTimeoutMills=600000", "", "0")
		})
		master.ask(remoting.ReqElectMaster, "brokerId=2 designateElect=true", "", fmt.Sprint(remoting.CodeElectMasterFailed))
		master.ask(remoting.ReqElectMaster, "brokerId=2 designateElect=true", "", "0 masterBrokerId=2")
	})
}
