package commitlog

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestEachWaiterHasItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w waitList
		patient := w.add(2, 0)
		for range 2 { // the second time, the timer has run out before
			var group sync.WaitGroup
			start := time.Now()
			for _, timeout := range []time.Duration{time.Minute, time.Second, time.Hour, time.Second} {
				wt := w.add(2, timeout)
				group.Go(func() {
					if err := w.wait(t.Context(), wt); err != ErrFlushTimeout || time.Since(start) != timeout {
						t.Errorf("timeout %v: got %v after %v", timeout, err, time.Since(start))
					}
				})
			}
			w.drop(w.add(1, time.Millisecond), nil) // leaves an early alarm
			group.Wait()
		}
		w.reached(2)
		if !w.waking() {
			t.Error("the answered waiter does not count as waking")
		}
		if err := w.wait(t.Context(), patient); err != nil || w.waking() {
			t.Errorf("without a timeout: got %v, waking %v", err, w.waking())
		}
	})
}
