package ops

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/message"
)

// hold starts a pull of T for a tag, which has to be held.
func (r *rig) hold(ctx context.Context, tag string) <-chan PullResult {
	r.t.Helper()
	req, results := pullOf("T"), make(chan PullResult, 1)
	req.Expression, req.Wait = tag, time.Minute
	if res := must(r.Pull(ctx, req, func(res PullResult, err error) { results <- must(res, err) })); res.Status != PullHeld {
		r.t.Fatalf("not held: %+v", res)
	}
	return results
}

// TestHoldMovesOn: a held pull does not read again what did not match, and skips
// nothing behind it.
func TestHoldMovesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		for range 5 {
			r.send("m", "TAGS", "y")
		}
		synctest.Wait()
		results := r.hold(t.Context(), "x")
		for w := range r.holds.queues[queueKey{"T", 0}] {
			if w.pull.next != 5 {
				t.Errorf("it would read again from %d", w.pull.next)
			}
		}
		r.send("n", "TAGS", "x")
		if m := must(message.Decode((<-results).Records)); m.QueueOffset != 5 {
			t.Errorf("got %+v", m)
		}
	})
}

// TestHoldRaces: a message or a reset between the read and the hold wakes the pull.
func TestHoldRaces(t *testing.T) {
	for want, meantime := range map[PullStatus]func(*rig){
		PullFound: func(r *rig) { r.send("m") },
		PullOffsetMoved: func(r *rig) {
			r.env.Offsets.AssignReset("G", "T", 0, 0)
			r.holds.wakeQueue("G", "T", 0)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			var got PullResult
			p := &pull{b: r.Broker, req: pullOf("T"), deadline: time.Now().Add(time.Minute), later: func(res PullResult, _ error) { got = res }}
			first := must(p.read())
			meantime(r)
			synctest.Wait()
			if first.Status != PullHeld || !r.holds.add(p, first.End) {
				t.Fatal("not held")
			}
			synctest.Wait()
			if got.Status != want {
				t.Errorf("got %+v, want status %d", got, want)
			}
		})
	}
}

// TestHoldEnds: a dropped pull leaves nothing behind, and StopHolding answers the rest.
func TestHoldEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		ctx, cancel := context.WithCancel(t.Context())
		dropped, kept := r.hold(ctx, "*"), r.hold(t.Context(), "*")
		cancel()
		r.DropPulls(ctx)
		if h := r.holds; len(h.callers) != 1 || len(h.queues) != 1 || r.HeldPulls() != 1 || len(h.woken) != 0 {
			t.Errorf("left: %d callers, %d queues, %d pulls", len(h.callers), len(h.queues), r.HeldPulls())
		}
		r.StopHolding()
		if len(dropped) != 0 || len(kept) != 1 || (<-kept).Status != PullNothingNew {
			t.Error("want no result for the dropped pull and an empty one for the other")
		}
		if r.holds.add(&pull{}, 0) {
			t.Error("a pull is held after StopHolding")
		}
	})
}

func TestWakersAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		req, release := pullOf("T"), make(chan struct{})
		defer close(release)
		req.Wait = time.Minute
		for range 3 * maxWakers {
			must(r.Pull(t.Context(), req, func(PullResult, error) { <-release }))
		}
		r.send("m")
		synctest.Wait()
		if r.holds.wakers != maxWakers {
			t.Errorf("%d wakers, want %d", r.holds.wakers, maxWakers)
		}
	})
}
