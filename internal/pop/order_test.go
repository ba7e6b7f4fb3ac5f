package pop

import (
	"testing"
	"time"
)

func inOrder(attempt string, n int) Request { return Request{Ordered: true, Attempt: attempt, Max: n} }

func TestOrderedQueue(t *testing.T) {
	for _, between := range []func(*rig){func(*rig) {}, (*rig).kill, func(r *rig) { r.save(); r.kill() }} {
		withRig(t, func(r *rig) {
			r.send("a b c d e f")
			r.pop(inOrder("one", 4), "a b c d")
			between(r)
			h := r.pop(inOrder("one", 4), "a b c d")
			r.pop(inOrder("two", 4), "")
			r.want(r.ack(h[0], h[2]), nil)
			r.change(h[1], time.Second)
			r.change(h[3], 2*time.Second)
			between(r)
			r.pass(time.Second)
			r.pop(inOrder("", 4), "")
			r.pass(time.Second)
			r.want(r.ack(r.pop(inOrder("", 3), "b' c' d'")[:2]...), nil)
			between(r)
			r.pass(10 * time.Second)
			r.pop(inOrder("", 2), "d'' e")
			between(r)
			r.pass(10 * time.Second)
			r.want(r.ack(r.pop(inOrder("", 2), "d''' e'")...), nil)
			between(r)
			r.pop(inOrder("", 2), "f")
		})
	}
}

// A group is made without order on first use, and an administrator changes it later.
func TestGroupThatBecomesOrderedGetsItsRetries(t *testing.T) {
	withRig(t, func(r *rig) {
		r.send("a b c")
		r.pop(Request{Max: 1}, "a")
		r.pass(10 * time.Second)
		h := r.pop(inOrder("", 1), "b")
		r.pop(inOrder("", 2), "a'")
		r.want(r.ack(h...), nil)
		r.kill()
		r.pass(10 * time.Second)
		r.want(r.ack(r.pop(inOrder("", 2), "c a''")...), nil)
		r.pass(10 * time.Second)
		r.pop(inOrder("", 2), "")
	})
}

func TestConsumerOffsetOverrulesAnOrderedPop(t *testing.T) {
	withRig(t, func(r *rig) {
		r.send("a b c")
		r.want(r.ack(r.pop(inOrder("", 2), "a b")[0]), nil)
		r.env.Offsets.Commit("G", "T", 0, 0)
		r.pop(inOrder("", 2), "a b")
		r.env.Offsets.Commit("G", "T", 0, 2)
		r.pop(inOrder("", 2), "c")
	})
}

func TestOrderedPopSurvivesAClockThatIsSetBackAndAKill(t *testing.T) {
	withRig(t, func(r *rig) {
		r.send("a b")
		r.want(r.ack(r.pop(inOrder("", 1), "a")...), nil)
		r.clockBehind.Store(60_000)
		h := r.pop(inOrder("", 1), "b")
		r.kill()
		r.pop(inOrder("", 1), "")
		r.want(r.ack(h...), nil)
	})
}

// A slave gets the log and the consumer offsets, but not orderFile.
func TestOrderedPopBlocksWithoutItsFile(t *testing.T) {
	withRig(t, func(r *rig) {
		r.send("a")
		h := r.pop(inOrder("", 1), "a")
		r.save()
		r.save()
		r.Stop()
		r.env.Dir = "/slave"
		r.want(r.Start(r.t.Context(), false), nil)
		r.pop(inOrder("", 1), "")
		r.want(r.ack(h...), nil)
	})
}
