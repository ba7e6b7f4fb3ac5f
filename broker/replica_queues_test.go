package broker

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/storage/check/checktest"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

const withLightQueues = " enableMultiDispatch=true"

// expire lets retention delete all that the log has now.
func (m *groupMember) expire() {
	m.t.Helper()
	end := m.logEnd()
	m.fill(2)
	m.set("fileReservedTime", "0")
	m.until("retention", func() bool {
		m.must(m.b.ops.Save())
		m.must(m.b.store.Sync(m.t.Context()))
		_, err := m.b.store.Clean(m.t.Context(), store.CleanOptions{AnyHour: true})
		m.must(err)
		return int64(m.b.store.Stats().MinOffset) >= end
	})
	m.set("fileReservedTime", "72")
}

// useEveryKindOfQueue leaves T/0 at offset 3, with all consumed, and nothing pending.
func (m *groupMember) useEveryKindOfQueue() {
	m.t.Helper()
	m.CreateTopic("T", 1)
	m.CreateTopic("Batch", 1, func(h *remoting.CreateTopicRequest) { h.Attributes = "+queue.type=BatchCQ" })
	m.Send("Batch", 0, "batch")
	m.Send("T", 0, "light", message.PropInnerMultiDispatch, "%LMQ%a")
	m.b.offsets.Commit("CG", "%LMQ%a", 0, 1)
	m.Send("T", 0, "timer", "TIMER_DELAY_MS", "10")
	m.CommitTx(m.Begin("T", "transaction"))
	m.Send("%RETRY%CG", 0, "retry")
	m.b.offsets.Commit("CG", "%RETRY%CG", 0, 1)
	m.until("the timer", func() bool { return len(m.Bodies("T", 0, 0)) == 3 })
	m.b.offsets.Commit("CG", "T", 0, 3)
	_, err := m.b.store.Put(m.t.Context(), &message.Message{Topic: metadata.RevivePrefix + m.b.config().ClusterName, Body: []byte("done")})
	m.must(err)
}

func (m *groupMember) queueEnds() map[store.QueueEnd]bool {
	ends := make(map[store.QueueEnd]bool)
	for _, q := range m.b.store.Queues() {
		ends[store.QueueEnd{Topic: q.Topic, QueueID: q.QueueID, Offset: q.MaxOffset, Batch: q.Batch}] = true
	}
	return ends
}

func (m *groupMember) awaitEndsOf(other *groupMember) {
	m.t.Helper()
	m.awaitLogOf(other)
	defer func() {
		if m.t.Failed() {
			m.t.Logf("the ends are %v, want %v", m.queueEnds(), other.queueEnds())
		}
	}()
	m.until("the same ends of queues", func() bool { return maps.Equal(m.queueEnds(), other.queueEnds()) })
}

// front returns an address at which m responds, but with the code in rejection, unless that is 0, to
// the request for the ends of queues. Like RocketMQ, it then tells nothing of a left-out part.
func (m *groupMember) front(refusal *atomic.Int32) string {
	mux := remoting.NewMux()
	mux.Handle(func(ctx context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		if code := refusal.Load(); code != 0 && cmd.Code == remoting.ReqGetQueueEnds {
			return remoting.NewResponse(code, "refused"), nil
		}
		req := remoting.NewRequest(cmd.Code, nil)
		req.Ext, req.Body = cmd.Ext, cmd.Body
		if refusal.Load() != 0 && cmd.Code == remoting.ReqGetTableChanges {
			req.Body = []byte(strings.NewReplacer(`"leftOut"`, `"unknown"`, `"waiting"`, `"unknown"`).Replace(string(cmd.Body)))
		}
		return m.Invoke(ctx, req)
	}, m.b.api.Mux().Codes()...)
	return serveMux(m.t, m.b.opts.Network, mux)
}

// replicas 1, 2
func TestNewMemberGoesOnWhereExpiredQueuesEnded(t *testing.T) {
	for name, refusal := range map[string]int32{"current master": 0, "master without the request": remoting.CodeRequestCodeNotSupported} {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			a, b := g.start(nil, asControlled+withLightQueues), g.start(nil, asControlled+withLightQueues)
			a.lead(1, 1)
			a.useEveryKindOfQueue()
			a.expire()
			if first, end, _ := a.b.store.QueueRange(message.TimerTopic, 0); first < end {
				t.Fatal("the timer topic has not expired")
			}
			var code atomic.Int32
			code.Store(refusal)
			b.must(b.b.replica.BecomeSlave(t.Context(), 2, 1, a.front(&code)))
			a.agree(1, 2)
			b.awaitEndsOf(a)
			b.awaitOffset(3)
			disk := b.stop()
			checktest.Dir(t, disk, "/store")

			b = g.start(disk, asControlled+withLightQueues)
			b.lead(2, 2)
			a.follow(1, b)
			if got := b.Send("T", 0, "popped").QueueOffset; got != 3 {
				t.Fatalf("the next message has offset %d, want 3", got)
			}
			held := b.popOne(time.Hour).Handle
			b.Send("T", 0, "timer", "TIMER_DELAY_SEC", "3600")
			b.agree(1, 2)
			a.awaitEndsOf(b)

			b.loseMaster(2)
			a.lead(1, 3)
			var pending []string
			a.must(a.b.store.PendingTimers(t.Context(), "T", func(m *message.Ext) error {
				pending = append(pending, string(m.Body))
				return nil
			}))
			if !slices.Equal(pending, []string{"timer"}) {
				t.Errorf("the pending timers are %q", pending)
			}
			_, err := a.b.ops.ChangeInvisible(t.Context(), "CG", "T", held, 0)
			a.must(err)
			if got := Records(t, a.popOne(time.Hour).Record)[0].Body; string(got) != "popped" {
				t.Errorf("popped %q", got)
			}
		})
	}
}

func TestSlaveWithoutTheEndsAcknowledgesNothingAndTriesAgain(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.start(nil, asControlled), g.start(nil, asControlled)
		a.lead(1, 1)
		a.Send("T", 0, "old")
		a.expire()
		var refusal atomic.Int32
		refusal.Store(remoting.CodeSystemError)
		b.must(b.b.replica.BecomeSlave(t.Context(), 2, 1, a.front(&refusal)))
		b.awaitLogged("copy the ends of the queues")
		if slaves := a.b.replica.Status().Slaves; len(slaves) > 0 || b.logEnd() > 0 {
			t.Errorf("the master has the slaves %v, and the slave's log ends at %d", slaves, b.logEnd())
		}
		refusal.Store(0)
		b.awaitEndsOf(a)
	})
}

// replicas 1
func TestEndsReachASlaveOfTheLastFileAndAMasterWithANewDisk(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master := g.start(nil, withLightQueues)
		master.useEveryKindOfQueue()
		master.Send("D", 0, "delayed", "DELAY", "1")
		master.until("the delivery", func() bool { return len(master.Bodies("D", 0, 0)) > 0 })
		master.fill(2)
		slave := g.start(nil, asSlave+withLightQueues+" syncFromLastFile=true")
		slave.until("the ends", func() bool {
			return slave.logEnd() == master.logEnd() && maps.Equal(slave.queueEnds(), master.queueEnds())
		})
		master.stop()
		master = g.start(nil, asSyncMaster+withLightQueues+" inSyncReplicas=1")
		master.awaitEndsOf(slave)
		if got := master.Send("T", 0, "next").QueueOffset; got != 3 {
			t.Errorf("the next message has offset %d, want 3", got)
		}
	})
}

func TestUndoneDeletionBringsBackTheEndOfAnExpiredQueue(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		a.Send("T", 0, "old")
		a.fill(2)
		b.awaitLogOf(a)
		b.loseMaster(2)
		a.set("slaveTimeout", "1")
		a.Answered(remoting.CodeFlushSlaveTimeout, remoting.ReqDeleteTopicInBroker, "", "topic", "T")
		b.lead(2, 2)
		b.set("fileReservedTime", "0")
		b.until("retention", func() bool {
			b.must(b.b.store.Sync(t.Context()))
			_, err := b.b.store.Clean(t.Context(), store.CleanOptions{AnyHour: true})
			b.must(err)
			return b.b.store.Stats().MinOffset > 0
		})
		a.follow(1, b)
		b.agree(1, 2)
		a.takeOver(1)
		if got := a.Send("T", 0, "next").QueueOffset; got != 1 {
			t.Errorf("the next message has offset %d, want 1", got)
		}
	})
}
