package pop

import (
	"testing"
	"time"
)

func TestSettleLeavesOnlyWhatIsOpen(t *testing.T) {
	withRig(t, func(r *rig) {
		r.send("straggler a a a")
		r.pop(Request{Max: 1}, "straggler")
		for range 3 {
			r.want(r.ack(r.pop(Request{Max: 1}, "a")...), nil)
		}
		if l := must(r.readLedger(r.t.Context(), false)); len(l.pops) != 1 {
			r.t.Errorf("a start would keep %d pops in memory", len(l.pops))
		}
		r.save()
		if l := must(r.readLedger(r.t.Context(), true)); len(l.pops) != 1 {
			r.t.Errorf("a start would read %d check points", len(l.pops))
		}
	})
}

func TestIdleConsumersAreForgotten(t *testing.T) {
	withRig(t, func(r *rig) {
		r.send("a")
		r.want(r.ack(r.pop(Request{}, "a")...), nil)
		r.pop(Request{Group: "H"}, "a")
		r.each(func(c *consumer) { c.used -= idleConsumer + 1 })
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
		r.pass(9500 * time.Millisecond) // the timer of the check point is delivered
		r.clockBehind.Store(5000)
		r.save()
		r.kill()
		r.pass(6 * time.Second)
		r.pop(Request{}, "a'")
	})
}
