package ops

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// pullWithoutWaiting starts a long poll as a connection's goroutine does, and sends its result to results.
func (r *rig) pullWithoutWaiting(offset message.QueueOffset, wait time.Duration, results chan<- PullResult) PullResult {
	r.skipBeginning()
	req := pullOf("T")
	req.Offset, req.Wait, req.NoWait = offset, wait, true
	return must(r.Pull(r.t.Context(), req, func(res PullResult, err error) { results <- must(res, err) }))
}

// stopSyncing is for tests of what a sender's goroutine delivers. It cannot deliver a message that still waits for its sync.
func (r *rig) stopSyncing() {
	tuning := r.env.Store.Tuning()
	tuning.Flush = store.FlushAsync
	r.want(r.env.Store.Tune(tuning), nil)
}

func TestSenderDeliversToTheFirstPulls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.stopSyncing()
		r.send("the first unit of a queue needs the dispatcher")
		synctest.Wait()
		const pulls = freshPerMessage + 3
		results := make(chan PullResult, pulls)
		for range pulls {
			r.pullWithoutWaiting(1, time.Minute, results)
		}
		r.send("m")
		if len(results) < freshPerMessage {
			t.Errorf("%d pulls have their message when the send returns", len(results))
		}
		for range pulls {
			if res := <-results; res.Status != PullFound || res.Next != 2 || res.Prompt {
				t.Errorf("got %+v", res)
			}
		}
	})
}

func TestSenderWaitsForNoOtherRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.stopSyncing()
		r.send("first")
		synctest.Wait()
		results := make(chan PullResult, 1)
		r.pullWithoutWaiting(1, time.Minute, results)
		for range MaxPulls {
			r.pulls.Acquire(nil)
		}
		r.send("m")
		for range MaxPulls {
			r.pulls.Release()
		}
		if res := <-results; res.Status != PullFound || res.Next != 2 {
			t.Errorf("got %+v", res)
		}
	})
}

func TestOnlyRecentMessagesAreReadWithoutWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.send("m")
		synctest.Wait()
		results := make(chan PullResult, 1)
		if res := r.pullWithoutWaiting(0, time.Minute, results); res.Status != PullFound {
			t.Errorf("a recent message: %+v", res)
		}
		r.want(r.env.Store.Sync(t.Context()), nil)
		if res := r.pullWithoutWaiting(0, time.Minute, results); res.Status != PullHeld || (<-results).Status != PullFound {
			t.Errorf("a message that may be on the disk: %+v", res)
		}
	})
}

func TestHeldPullsEndAtTheirOwnDeadlines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		results, began := make(chan PullResult, 5), time.Now()
		for _, seconds := range []time.Duration{4, 2, 5, 1, 3} {
			r.pullWithoutWaiting(0, seconds*time.Second, results)
		}
		for seconds := range time.Duration(5) {
			if res := <-results; res.Status != PullNothingNew || r.HeldPulls() != int64(4-seconds) {
				t.Errorf("got %+v, and %d pulls are held", res, r.HeldPulls())
			}
			r.wantElapsed(began, (seconds+1)*time.Second)
		}
		if len(r.holds.queues)+len(r.holds.callers) > 0 {
			t.Error("empty lists are kept")
		}
	})
}
