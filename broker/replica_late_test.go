package broker

import (
	"math"
	"testing"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
)

// The new master has seen neither the messages arrive nor the consumer before.
func TestMemberThatJoinedLateServesAnSQLFilter(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		const withSQL = asControlled + " enablePropertyFilter=true"
		subscribe := func(m *groupMember) {
			consumer := m.newPeer("c")
			hb := consumer.HeartbeatOf("CG", "T")
			sub := &hb.Consumers[0].Subscriptions[0]
			sub.ExpressionType, sub.SubString = remoting.ExpressionSQL92, "n > 1"
			consumer.OK(remoting.ReqHeartBeat, nil, remoting.EncodeBody(hb))
		}
		a, b := g.start(nil, withSQL), g.start(nil, withSQL)
		a.lead(1, 1)
		subscribe(a)
		a.Send("T", 0, "one", "n", "1")
		a.Send("T", 0, "two", "n", "2")
		b.join(a)
		b.takeOver(2)

		pull := PullHeader("T", 0, 0)
		pull.SysFlag, pull.ExpressionType, pull.Subscription = 0, remoting.ExpressionSQL92, ""
		b.Refused(remoting.CodeSubscriptionNotExist, remoting.ReqPullMessage, pull, nil)
		subscribe(b)
		if got := Records(t, b.OK(remoting.ReqPullMessage, pull, nil).Body); len(got) != 1 || string(got[0].Body) != "two" {
			t.Errorf("pulled %v", got)
		}
	})
}

func TestMemberThatJoinedLateHasTheStaticMappings(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.start(nil, asControlled), g.start(nil, asControlled)
		a.lead(1, 1)
		mapping, err := statictopic.ParseMapping([]byte(`{"topic":"T","bname":"broker-a","totalQueues":1,"epoch":1,
		"hostedQueues":{"0":[{"bname":"broker-a","gen":1,"logicOffset":10000,"endOffset":-1}]}}`))
		a.must(err)
		topic := remoting.TopicConfig{TopicName: "T", ReadQueueNums: 1, WriteQueueNums: 1, Perm: remoting.PermRead | remoting.PermWrite, TopicFilterType: "SINGLE_TAG"}
		a.must(a.b.ops.Changes().UpdateStaticTopic(t.Context(), topic, mapping, false))
		a.Send("T", 0, "one")
		b.join(a)
		b.takeOver(2)
		if sent := b.Send("T", 0, "two"); sent.QueueOffset != 10001 {
			t.Errorf("the logical offset is %d", sent.QueueOffset)
		}
	})
}

// The commit of a transaction from before the start must search the log, which the dispatcher
// does not finish while the slave is away.
func TestCommitThatWaitsForTheSlaveDoesNotBlockTheStop(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master, slave := g.pair()
		tx := master.Begin("T", "committed")
		slaveDisk := slave.stop()
		master = g.start(master.stop(), asSyncMaster)
		master.sendOneway("unconfirmed")
		go master.Invoke(t.Context(), remoting.NewRequest(remoting.ReqEndTransaction, tx.End(remoting.TransactionCommit, false))) // The stop ends this call.
		time.Sleep(time.Second)
		stopped := make(chan *memfs.FS, 1)
		go func() { stopped <- master.stop() }()
		time.Sleep(commitPatience + time.Second)
		if len(stopped) == 0 {
			master.b.store.Replication().Confirm(math.MaxInt64)
			t.Fatal("the master has not stopped")
		}

		master = g.start(<-stopped, asSyncMaster)
		g.start(slaveDisk, asSlave)
		master.awaitSlaves(1)
		master.wantOpen(1)
		master.CommitTx(tx)
		master.awaitBodies("unconfirmed", "committed")
	})
}

// A crashed broker is elected, and is slow to take over. Meanwhile another epoch begins and ends.
func TestElectedBrokerThatFetchesALaterEpochDoesNotTakeOver(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		disk := a.stop()
		b.lead(2, 3)
		b.Send("T", 0, "of epoch 3")
		b.must(b.b.replica.BecomeSlave(t.Context(), 2, 4, ""))
		a = g.start(disk, asControlled)
		if err := a.b.replica.BecomeMaster(t.Context(), 1, 2, 200, []int64{1, 2}); err == nil || a.b.replica.Role().Master {
			t.Errorf("it is %+v with the epochs %v: %v", a.b.replica.Role(), a.b.replica.Epochs(), err)
		}
		a.lead(1, 5)
		a.awaitBodies("of epoch 3")
	})
}
