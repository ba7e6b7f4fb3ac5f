package pop

import (
	"testing"
	"time"
)

func TestCompactLeavesOnlyWhatIsOpen(t *testing.T) {
	withRig(t, func(r *rig) {
		r.send("straggler a a a")
		r.pop(Request{Max: 1}, "straggler")
		for range 3 {
			r.want(r.ack(r.pop(Request{Max: 1}, "a")...), nil)
		}
		if s := must(r.readRecoveredState(r.t.Context(), false)); len(s.pops) != 1 {
			r.t.Errorf("recovery would keep %d pops in memory", len(s.pops))
		}
		r.save()
		if s := must(r.readRecoveredState(r.t.Context(), true)); len(s.pops) != 1 {
			r.t.Errorf("recovery would read %d checkpoints", len(s.pops))
		}
	})
}

func TestIdleGroupsAreForgotten(t *testing.T) {
	withRig(t, func(r *rig) {
		r.send("a")
		r.want(r.ack(r.pop(Request{}, "a")...), nil)
		r.pop(Request{Group: "H"}, "a")
		r.each(func(g *groupTopic) { g.lastRequest -= idleGroupTopic + 1 })
		r.save()
		if r.Pops("G", "T") || !r.Pops("H", "T") {
			r.t.Errorf("left: %+v", r.Counts())
		}
		r.pop(Request{}, "")
	})
}

func TestClockThatIsSetBackLosesNoDeliveredCheckPoint(t *testing.T) {
	withRig(t, func(r *rig) {
		r.send("a")
		r.pop(Request{}, "a")
		r.save()
		r.pass(9500 * time.Millisecond) // the timer of the checkpoint is delivered
		r.clockBehind.Store(5000)
		r.save()
		r.kill()
		r.pass(6 * time.Second)
		r.pop(Request{}, "a'")
	})
}
