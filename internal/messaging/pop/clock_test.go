package pop

import (
	"testing"
	"time"
)

func TestPopUnderAClockThatWasAheadIsRedeliveredInTime(t *testing.T) {
	for _, req := range []Request{{}, inOrder("", 1)} {
		for _, restarts := range []bool{false, true} {
			withRig(t, func(r *rig) {
				r.send("a")
				r.clockBehind.Store(-30 * 24 * time.Hour.Milliseconds())
				r.pop(req, "a")
				r.pass(2 * time.Second)
				r.clockBehind.Store(0)
				if restarts {
					r.kill()
				}
				r.pass(5 * time.Second)
				r.pop(req, "")
				r.pass(7 * time.Second)
				r.want(r.ack(r.pop(req, "a'")...), nil)
				r.kill()
				r.pass(time.Minute)
				r.pop(req, "")
			})
		}
	}
}

// The clock is right again before any alarm has read it.
func TestPopDuringAMomentOfAWrongClockIsRedeliveredInTime(t *testing.T) {
	for _, req := range []Request{{}, inOrder("", 1)} {
		withRig(t, func(r *rig) {
			r.send("a")
			r.clockBehind.Store(-6 * time.Hour.Milliseconds())
			r.pop(req, "a")
			r.clockBehind.Store(0)
			r.pass(5 * time.Second)
			r.pop(req, "")
			r.pass(7 * time.Second)
			r.pop(req, "a'")
		})
	}
}

func TestAckAfterAWrongClockDoesNotKeepItsTime(t *testing.T) {
	withRig(t, func(r *rig) {
		r.send("a b")
		r.clockBehind.Store(-6 * time.Hour.Milliseconds())
		popped := r.pop(inOrder("", 2), "a b")
		r.clockBehind.Store(0)
		r.want(r.ack(popped[0]), nil)
		r.pass(5 * time.Second)
		r.pop(inOrder("", 2), "")
		r.pass(7 * time.Second)
		r.pop(inOrder("", 2), "b'")
	})
}

// The timers deliver G's checkpoint early, while nothing of G reads the clock.
func TestClockThatOnlyTheTimersSeeAheadLosesNoCheckPoint(t *testing.T) {
	withRig(t, func(r *rig) {
		r.send("a")
		r.pop(Request{Invisible: 10 * time.Minute}, "a")
		r.pass(300 * time.Millisecond)
		r.clockBehind.Store(-30 * time.Minute.Milliseconds())
		r.pop(Request{Group: "H", Invisible: 10 * time.Minute}, "a") // its timer wakes the others
		r.pass(100 * time.Millisecond)
		r.clockBehind.Store(0)
		r.save()
		r.kill()
		r.pass(11 * time.Minute)
		r.pop(Request{}, "a'")
	})
}

func TestRenewalAfterAWrongClockNeitherFreesNorBlocksAnOrderedQueue(t *testing.T) {
	withRig(t, func(r *rig) {
		r.send("a")
		r.clockBehind.Store(-6 * time.Hour.Milliseconds())
		popped := r.pop(inOrder("", 1), "a")
		r.clockBehind.Store(0)
		r.renew(popped, 10*time.Second, 0)
		r.pass(5 * time.Second)
		r.pop(inOrder("", 1), "")
		r.pass(7 * time.Second)
		r.pop(inOrder("", 1), "a'")
	})
}
