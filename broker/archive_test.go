package broker

import (
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// startWithArchive starts a member whose archive is on the same disk as the stores.
func (g *replicaGroup) startWithArchive(disk *memfs.FS, dir, role string) *groupMember {
	o := g.options(disk, role+" archiveLocation=/archive archiveUndoTime=0 compactionScheduleInternal=1 flushCommitLogLeastPages=0")
	o.Dir = dir
	return g.startWith(o)
}

func TestArchiveOutlastsChangesThatNoSlaveHas(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		disk := memfs.New()
		master, slave := g.startWithArchive(disk, "/a", asSyncMaster), g.startWithArchive(disk, "/b", asSlave)
		master.awaitMastership()
		master.awaitSlaves(1)
		master.createWith("T", "+reserve.time=100")
		master.Send("T", 0, "kept")
		master.awaitLogged("archive begun")
		stopBroker(t, slave.b)
		master.awaitSlaves(0)

		if _, err := master.b.ops.Changes().Purge(t.Context(), archived.Purge{Topic: "T", Before: math.MaxInt64}); !errors.Is(err, replica.ErrNoSlave) {
			t.Errorf("purge: %v", err)
		}
		master.wantBodies("T", 0, "kept")
		if err := master.b.ops.Changes().DeleteTopic(t.Context(), "T"); !errors.Is(err, replica.ErrNoSlave) {
			t.Errorf("delete: %v", err)
		}
		master.awaitLogged("stays until the slaves")
		if len(objectstest.Walk(t, objects.Dir(disk, "/archive"), "")) == 0 {
			t.Error("the archive has gone")
		}
		g.startWithArchive(disk, "/b", asSlave)
		master.awaitLogged("archive deleted")
	})
}

func TestCompactionWaitsForAnAsynchronousSlave(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		disk := memfs.New()
		master, slave := g.startWithArchive(disk, "/a", ""), g.startWithArchive(disk, "/b", asSlave)
		master.createWith("T", "+cleanup.policy=COMPACTION")
		master.Send("T", 0, "old", message.PropKeys, "k")
		master.until("the slave's ack", func() bool {
			return replica.HadReplicas(disk, "/a") && int64(master.b.replica.Replicated(t.Context())) == master.logEnd()
		})
		stopBroker(t, slave.b)
		stopBroker(t, master.b)

		master = g.startWithArchive(disk, "/a", "")
		master.Send("T", 0, "new", message.PropKeys, "k")
		for range 3 { // each copy takes a pass, and compaction looks at the queue as often
			master.until("the copy", func() bool { return master.b.ops.Archive().Status().Topics[0].Pending == 0 })
			master.Send("T", 0, "new", message.PropKeys, "k")
		}
		master.awaitBodies("old", "new", "new", "new", "new")
		g.startWithArchive(disk, "/b", asSlave)
		master.until("the compaction", func() bool { return slices.Equal(master.Bodies("T", 0, 0), []string{"new"}) })
	})
}

func TestDeletionsWaitForTheInSyncSetAlthoughSendsDoNot(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		const role = asControlled + " allAckInSyncStateSet=false"
		a, b := g.start(nil, role), g.start(nil, role)
		a.lead(1, 1)
		a.CreateTopic("T", 1)
		b.join(a)
		replicated := func() [2]bool {
			return [2]bool{int64(a.b.replica.Replicated(t.Context())) >= a.logEnd(), a.b.replica.ChangesReplicated(t.Context())}
		}
		b.loseMaster(2)
		a.Send("T", 0, "m")
		a.CreateTopic("U", 1)
		if got := replicated(); got != [2]bool{} {
			t.Errorf("log and tables count as replicated: %v", got)
		}
		marked := a.b.replica.MarkChanges()
		if marked(t.Context()) {
			t.Error("the marked changes count as replicated")
		}
		b.follow(2, a)
		a.until("the slave", func() bool { return replicated() == [2]bool{true, true} })
		b.loseMaster(2)
		a.CreateTopic("V", 1)
		if !marked(t.Context()) || replicated()[1] {
			t.Errorf("after a later change the marked ones are replicated: %v, and all: %v", marked(t.Context()), replicated()[1])
		}
	})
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

// hangShare blocks the calls below /share until back is closed.
func hangShare(disk *faultfs.FS, back <-chan struct{}) {
	disk.Inject(faultfs.Rule{Match: func(c faultfs.Call) bool { return strings.HasPrefix(c.Name, "/share") }, Hook: func(faultfs.Call) { <-back }})
}

func TestBrokerStartsAndStopsWhileAShareHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, back := faultfs.New(memfs.New()), make(chan struct{})
		defer close(back)
		onShare := []string{"archiveLocation=/share/archive", "backupLocation=/share/backup"}
		r := startWithShortLog(t, disk, "/store", onShare...)
		r.createWith("T", "+reserve.time=100")
		r.Send("T", 0, "archived")
		r.outliveTheLog(t)

		hangShare(disk, back)
		for range 2 {
			r.Send("T", 0, "later")
			time.Sleep(time.Minute)
			stopBroker(t, r.b)
			r = startWithShortLog(t, disk, "/store", onShare...)
		}
		if got := r.Bodies("T", 0, 1); len(got) != 2 {
			t.Errorf("the log has %q", got)
		}
	})
}

func TestQueriesOfAnArchiveThatHangsDelayNobodyElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, back := faultfs.New(memfs.New()), make(chan struct{})
		r := startWithShortLog(t, disk, "/store", "archiveLocation=/share/archive", "memoryLimit=256MiB")
		r.createWith("T", "+reserve.time=100")
		r.Send("T", 0, "archived", message.PropKeys, "k")
		r.outliveTheLog(t)
		r.Send("Other", 0, "in the log", message.PropKeys, "k")
		query := func(topic string) remoting.Header {
			return &remoting.QueryMessageRequest{Topic: topic, Key: "k", MaxNum: 1, EndTimestamp: math.MaxInt64}
		}

		hangShare(disk, back)
		var waiting []<-chan *remoting.Command
		for range 8 {
			waiting = append(waiting, r.Later(remoting.ReqQueryMessage, query("T")))
		}
		time.Sleep(time.Second)
		began := time.Now()
		if r.OK(remoting.ReqQueryMessage, query("Other"), nil); time.Since(began) > time.Second {
			t.Errorf("a query of another topic has waited for %v", time.Since(began))
		}
		close(back)
		for _, response := range waiting {
			if err := Await(t, response).Err(); err != nil {
				t.Error(err)
			}
		}
	})
}
