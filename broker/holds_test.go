package broker

import (
	"fmt"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/store"
)

// expireLog runs retention until only the newest log file is left.
func (m *groupMember) expireLog() {
	m.t.Helper()
	for range 30 {
		_, err := m.b.store.Clean(m.t.Context(), store.CleanOptions{AnyHour: true})
		m.must(err)
		if first, end := m.b.store.Range(); end-first <= replicaFileSize {
			return
		}
		time.Sleep(time.Second)
	}
	m.t.Fatalf("the log is still kept by %+v", m.b.ops.Lifetime().Holds())
}

func TestSlaveFreesItsLogBesideAPendingTimer(t *testing.T) {
	for _, expires := range []string{"on both", "only on the slave"} {
		runWithGroup(t, expires, func(t *testing.T, g *replicaGroup) {
			a, b := g.controlledPair()
			b.set("fileReservedTime", "0")
			if expires == "on both" {
				a.set("fileReservedTime", "0")
			}
			a.Send("T", 0, "timer", "TIMER_DELAY_MS", fmt.Sprint(2*time.Minute.Milliseconds()))
			for range 2 {
				a.fill(3)
				if expires == "on both" {
					a.expireLog()
				}
				b.expireLog()
			}
			b.takeOver(2)
			b.wantBodies("T", 0)
			time.Sleep(2 * time.Minute)
			b.wantBodies("T", 0, "timer")
		})
	}
}

func TestSlaveKeepsPoppedAndDelayedMessagesAsLongAsItsMaster(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		const settings = asControlled + " fileReservedTime=0 messageDelayLevel=20s"
		a, b := g.start(nil, settings), g.start(nil, settings)
		a.lead(1, 1)
		b.join(a)
		a.Send("T", 0, "popped")
		a.must(a.b.store.WaitDispatched(t.Context()))
		_, err := a.b.ops.Pop(t.Context(), pop.Request{Group: "CG", Topic: "T", QueueID: -1, MaxMessages: 1, Invisible: 10 * time.Second})
		a.must(err)
		a.Send("T", 0, "delayed", "DELAY", "1")
		a.fill(3)
		a.must(a.b.ops.Save()) // it stores the POP checkpoint as a timer
		time.Sleep(3 * time.Second)
		for m, want := range map[*groupMember]string{a: "[in-flight unread delayed unexpired timers]", b: "[master delayed timers]"} {
			var kinds []lifetime.Kind
			for _, h := range m.b.ops.Lifetime().Holds() {
				kinds = append(kinds, h.Kind)
			}
			if fmt.Sprint(kinds) != want {
				t.Errorf("the holds are %v, want %s", kinds, want)
			}
		}
		a.letUnreadExpire("CG")
		a.expireLog()
		b.expireLog()
	})
}
