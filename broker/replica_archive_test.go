package broker

import (
	"slices"
	"testing"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

func TestCompactionWaitsForAnAsynchronousSlave(t *testing.T) {
	g, disk := newReplicaGroup(t), memfs.New()
	start := func(dir, role string) *groupMember {
		o := g.options(disk, role+" archiveLocation=/archive compactionScheduleInternal=1")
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
