package pop

import (
	"math"
	"testing"
	"time"

	"github.com/gantrymq/gantry/store"
)

func TestBacklogAndCountsOfAFailingRedelivery(t *testing.T) {
	withRig(t, func(r *rig) {
		want := func(b Backlog, closed int64, stored [putKinds]int64) Counts {
			t.Helper()
			n := r.Counts()[0]
			if got := r.Backlog(); got != b || n.Closed != closed || n.Stored != stored {
				t.Errorf("got %+v and %+v", got, n)
			}
			return n
		}
		r.send("a b")
		handles := r.pop(Request{Invisible: 10 * time.Second}, "a b")
		r.want(r.ack(handles[0]), nil)
		want(Backlog{CheckPoints: 1}, 0, [...]int64{1, 1, 0})

		r.store.left.Store(0)
		r.pass(12500 * time.Millisecond)
		n := want(Backlog{CheckPoints: 1, Overdue: 1, LateBy: 2500}, 0, [...]int64{1, 1, 0})
		if got := n.Refused[Refusal{PutRetry, store.CreateMappedFileFailed}]; got != 3 {
			t.Errorf("%d refused copies, want 3", got)
		}

		r.store.left.Store(math.MaxInt64)
		r.pass(time.Second)
		want(Backlog{}, 1, [...]int64{1, 2, 1})
	})
}
