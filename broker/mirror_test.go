package broker

import (
	"bytes"
	"errors"
	"slices"
	"strconv"
	"testing"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

func TestTopicsGroupsAndOffsetsComeAlong(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master, slave := g.pair()
		master.CreateTopic("Wide", 7)
		group := remoting.NewGroupConfig("CG")
		group.RetryMaxTimes = 3
		master.must(master.b.ops.Changes().UpdateGroups(group))
		master.must(master.b.ops.Changes().SetReadable("CG", "Wide", false))
		master.must(master.b.modes.Replace([]byte(`{"messageRequestModeMap":{"T":{"CG":{"topic":"T","consumerGroup":"CG","mode":"POP"}}}}`)))
		master.Send("T", 0, "a")
		master.Commit("CG", "T", 0, 1)
		slave.awaitOffset(1)
		slave.until("the tables", func() bool {
			topic, hasTopic := slave.b.topics.Get("Wide")
			g, hasGroup := slave.b.groups.Get("CG")
			return hasTopic && topic.ReadQueueNums == 7 && hasGroup && g.RetryMaxTimes == 3 && !slave.b.ops.Changes().Readable("CG", "Wide")
		})
		slave.until("the consume mode", func() bool { return bytes.Contains(slave.b.modes.Encode(), []byte("POP")) })
		master.Commit("CG", "T", 0, 0)
		slave.awaitOffset(0)
	})
}

func TestSlaveRemovesTheQueuesOfADeletedTopic(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master, slave := g.pair()
		master.Send("T", 0, "old")
		master.CreateTopic("Mark", 1)
		slave.until("a copy after the message", func() bool { _, ok := slave.b.topics.Get("Mark"); return ok })
		master.must(master.b.ops.Changes().EraseTopic(t.Context(), "T")) // so that it begins at 0
		slave.until("the removal", func() bool { return len(slave.b.store.TopicQueues("T")) == 0 })
		master.CreateTopic("T", 1)
		master.Send("T", 0, "new")
		slave.awaitBodies("new")
	})
}

func TestPromotedSlaveDeliversOnlyOutstandingDelayedMessages(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		a.Send("T", 0, "first", "DELAY", "1")
		b.until("the delay offset", func() bool {
			levels, _ := b.b.store.Delays()
			return len(levels) > 0 && levels[0].Next == 1
		})
		a.Send("T", 0, "second", "DELAY", "1")
		b.lead(2, 2)
		b.until("the second", func() bool { return len(b.Bodies("T", 0, 0)) > 1 })
		if got := b.Bodies("T", 0, 0); got[1] != "second" {
			t.Error(got)
		}
	})
}

func TestConsumersPopFromAGroupWithFullDisks(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		a.Send("T", 0, "one")
		a.Send("T", 0, "two")
		fill := func(percent int64) {
			for _, m := range []*groupMember{a, b} {
				m.b.opts.FS.(*memfs.FS).SetUsage(&vfs.Usage{Total: 100, Used: percent, Free: 100 - percent})
				_, err := m.b.store.Clean(t.Context(), store.CleanOptions{})
				m.must(err)
			}
		}
		fill(97)
		a.Refused(remoting.CodeSystemError, remoting.ReqSendMessageV2, SendHeader("T", 0), []byte("three"))
		a.must(a.b.ops.Ack(t.Context(), "CG", "T", a.popOne(time.Hour).Handle))
		_, end := a.b.store.Range()
		b.until("the copy of the ack", func() bool { return b.b.store.Replication().Received() >= end })

		fill(99)
		if _, err := a.b.ops.Pop(t.Context(), pop.Request{Group: "CG", Topic: "T", QueueID: -1, MaxMessages: 1, Invisible: time.Hour}); !errors.Is(err, store.ErrDiskFull) {
			t.Errorf("a pop beyond the reserve: %v", err)
		}
	})
}

func TestSlaveWithAFullDiskConnectsAgain(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master, slave := g.pair()
		disk := slave.stop()
		master.set("inSyncReplicas", "1")
		master.Send("T", 0, "one")
		master.stop()
		disk.SetUsage(&vfs.Usage{Total: 100, Used: 97, Free: 3})
		slave = g.start(disk, asSlave)
		_, err := slave.b.store.Clean(t.Context(), store.CleanOptions{})
		slave.must(err)
		g.start(master.b.opts.FS.(*memfs.FS), asSyncMaster+" inSyncReplicas=1")
		slave.awaitBodies("one")
	})
}

func TestFailOverRightAfterDeliveriesRepeatsNone(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		var sent []string
		for i := range 10 {
			sent = append(sent, strconv.Itoa(i))
			if i < 5 {
				a.Send("T", 0, sent[i], "UNIQ_KEY", sent[i], "DELAY", "1")
			} else {
				a.Send("T", 0, sent[i], "UNIQ_KEY", sent[i], "TIMER_DELAY_MS", "1010")
			}
		}
		time.Sleep(time.Second)
		b.awaitBodies(sent...)
		b.loseMaster(2)
		b.lead(2, 2)
		time.Sleep(5 * time.Second)
		if got := b.Bodies("T", 0, 0); !slices.Equal(got, sent) {
			t.Error(got)
		}
	})
}

func TestPromotedSlaveGoesOnWithTimersAndPops(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		a.Send("T", 0, "acked")
		a.Send("T", 0, "popped")
		a.must(a.b.ops.Ack(t.Context(), "CG", "T", a.popOne(time.Hour).Handle))
		held := a.popOne(time.Hour).Handle
		b.awaitOffset(2)
		a.Send("T", 0, "timer", "TIMER_DELAY_MS", "300")
		b.lead(2, 2)
		a.follow(1, b)
		a.awaitBodies("acked", "popped", "timer")
		for _, want := range []string{"timer", "popped"} {
			if got := Records(t, b.popOne(time.Hour).Record)[0].Body; string(got) != want {
				t.Fatalf("popped %q, want %q", got, want)
			}
			if want == "timer" {
				_, err := b.b.ops.ChangeInvisible(t.Context(), "CG", "T", held, 0)
				b.must(err)
			}
		}
	})
}

func TestPromotedSlaveKeepsNoOffsetOfADeletedTopic(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		a.Send("T", 0, "old")
		b.b.offsets.Commit("CG", "T", 0, 1)
		a.must(a.b.ops.Changes().DeleteTopic(t.Context(), "T"))
		a.CreateTopic("T", 1)
		a.Send("T", 0, "new")
		b.loseMaster(2)
		b.lead(2, 2)
		if off, _ := b.b.offsets.Query("CG", "T", 0); off > 0 {
			t.Errorf("the group is at %d and skips the new message", off)
		}
	})
}

// Both histories have passed the message, each with a record of its own that brings it again.
func TestBrokerPromotedRightAfterACutSkipsNothing(t *testing.T) {
	sendBack := func(level int32) func(*groupMember, int64) {
		return func(m *groupMember, at int64) {
			m.must(m.b.ops.SendBack(m.t.Context(), ops.SendBackRequest{Group: "CG", At: message.PhysicalOffset(at), DelayLevel: level, MaxRetries: -1}))
		}
	}
	for name, pass := range map[string]func(*groupMember, int64){
		"popped": func(m *groupMember, _ int64) { m.popOne(time.Hour) }, "retry": sendBack(18), "dead letter": sendBack(-1),
	} {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			a := g.start(nil, "namesrvAddr=")
			a.CreateTopic("T", 1)
			a.Send("T", 0, "done")
			at := a.logEnd()
			a.Send("T", 0, "open")
			a.b.offsets.Commit("CG", "T", 0, 1)
			a.must(errors.Join(a.b.ops.Save(), a.b.store.Sync(t.Context())))
			b := g.start(a.snapshot(), "")
			for _, m := range []*groupMember{a, b} {
				m.Send("F", 0, m.b.addr)
				pass(m, at)
				m.b.offsets.Commit("CG", "T", 0, 2)
			}
			silent := freePort(t, g.host) // a stream that brings nothing
			b.must(b.b.registrar.RegisterAll(t.Context()))
			b.b.api.HAAddr = silent.Addr().String
			a = g.start(a.stop(), asSlave)
			a.awaitLogged("was quarantined")
			b.stop()
			if got, _ := g.start(a.stop(), "").b.offsets.Query("CG", "T", 0); got != 1 {
				t.Errorf("the group goes on at %d instead of 1", got)
			}
		})
	}
}
