package ops

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestWakersGrowOnlyWhileTheyAreStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.skipBeginning()
		req, release := pullOf("T"), make(chan struct{})
		req.Wait = time.Minute
		var resumed atomic.Int32
		for range 3 * maxWakers {
			must(r.Pull(t.Context(), req, func(PullResult, error) {
				resumed.Add(1)
				<-release
			}))
		}
		expect := func(when string, want int) {
			synctest.Wait()
			if got := int(resumed.Load()); got != want {
				t.Errorf("%s: %d pulls were resumed, want %d", when, got, want)
			}
		}
		r.send("m")
		expect("at first", usualWakers)
		time.Sleep(stallInterval)
		expect("after one interval", min(2*usualWakers, maxWakers))
		time.Sleep(time.Second)
		expect("after a long stall", maxWakers)
		close(release)
		time.Sleep(time.Second)
		expect("after the stall", 3*maxWakers)
		if w := &r.holds.wakers; w.running != 0 || w.extra != 0 {
			t.Errorf("%d wakers are left, and %d extra ones allowed", w.running, w.extra)
		}
	})
}
