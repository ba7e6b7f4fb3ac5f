package broker

import (
	"testing"

	"github.com/gantrymq/gantry/message"
)

func TestContinuedOffsetsOutlastAFailOver(t *testing.T) {
	for _, slave := range []string{"joins later", "was away", "follows", "takes over first"} {
		runWithGroup(t, slave, func(t *testing.T, g *replicaGroup) {
			a, b := g.start(nil, asControlled), g.start(nil, asControlled)
			a.lead(1, 1)
			if slave != "joins later" {
				b.join(a)
			}
			a.CreateTopic("T", 2)
			for _, id := range []int32{0, 1, 0, 1} {
				a.Send("T", id, "old")
			}
			if slave == "was away" {
				b.leave(a)
			}
			a.must(a.b.ops.Changes().DeleteTopic(t.Context(), "T"))
			switch slave {
			case "takes over first":
				b.takeOver(2)
				b.Send("T", 0, "new")
			case "follows":
				a.Send("T", 0, "new")
				b.until("the slave knows the end of the idle queue", func() bool { return b.endOfT(1) == 2 })
				b.takeOver(2)
			default:
				a.Send("T", 0, "new")
				b.join(a)
				b.takeOver(2)
			}
			b.wantMessagesOfT(2, "new")
			if end := b.endOfT(1); end != 2 {
				t.Errorf("the idle queue ends at %d, want 2", end)
			}
		})
	}
}

func (m *groupMember) endOfT(queue int32) message.QueueOffset {
	_, end := m.b.ops.Lookup().QueueRange("T", queue)
	return end
}

func TestContinuedTopicWhoseDeletionTheNextMasterNeverGotIsBack(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		a.Send("T", 0, "before")
		b.loseMaster(2)
		a.set("slaveTimeout", "1")
		if err := a.b.ops.Changes().DeleteTopic(t.Context(), "T"); err == nil {
			t.Fatal("the deletion is confirmed without the slave")
		}
		a.sendOneway("unconfirmed")
		b.lead(2, 2)
		b.Send("T", 0, "after")
		a.follow(1, b)
		b.agree(1, 2)
		a.takeOver(1)
		a.wantMessagesOfT(0, "before", "after")
	})
}
