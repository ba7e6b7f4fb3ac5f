package broker

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

func TestCompactionWaitsForAnAsynchronousSlave(t *testing.T) {
	g, disk := newReplicaGroup(t), memfs.New()
	start := func(dir, role string) *groupMember {
		o := g.options(disk, role+" archiveLocation=/archive compactionScheduleInternal=1 flushCommitLogLeastPages=0")
		o.Dir = dir
		return g.startWith(o)
	}
	master, slave := start("/a", ""), start("/b", asSlave)
	master.createWith("T", "+cleanup.policy=COMPACTION")
	master.Send("T", 0, "old", message.PropKeys, "k")
	master.until("the slave's ack", func() bool {
		return replica.HadReplicas(disk, "/a") && int64(master.b.replica.Replicated(t.Context())) == master.logEnd()
	})
	stopBroker(t, slave.b)
	stopBroker(t, master.b)

	master = start("/a", "")
	master.Send("T", 0, "new", message.PropKeys, "k")
	if at := master.b.replica.Replicated(t.Context()); at != 0 {
		t.Errorf("without the slave, the log counts as replicated up to %d", at)
	}
	start("/b", asSlave)
	master.until("the compaction", func() bool { return slices.Equal(master.Bodies("T", 0, 0), []string{"new"}) })
}

func TestRequestsWithoutAPollTimeGetArchivedMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startWithShortLog(t, memfs.New(), "/store")
		r.createWith("T", "+reserve.time=100")
		r.Send("T", 0, "archived")
		r.outliveTheLog(t)
		pop := PopHeader("T", 1)
		pop.PollTime = 0
		r.OK(remoting.ReqPeekMessage, &remoting.PeekMessageRequest{ConsumerGroup: pop.ConsumerGroup, Topic: "T", MaxMsgNums: 1}, nil)

		time.Sleep(time.Minute) // the cache forgets the message
		began := time.Now()
		pop.BornTime = began.UnixMilli()
		if first, second := r.Pop(pop), r.Pop(pop); len(first) != 1 || len(second) != 0 || time.Since(began) > 100*time.Millisecond {
			t.Errorf("two pops got %d and %d messages in %v", len(first), len(second), time.Since(began))
		}
	})
}
