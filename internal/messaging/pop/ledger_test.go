package pop

import (
	"testing"
	"time"
)

func TestLedgerDropsFinishedPopsThatWaitAsTimers(t *testing.T) {
	withRig(t, func(r *rig) {
		r.send("a b")
		long, short := r.pop(Request{Max: 1, Invisible: time.Hour}, "a"), r.pop(Request{}, "b")
		r.want(r.Settle(), nil) // the offsets are not saved, so the check point of b is read twice
		r.want(r.ack(long[0], short[0]), nil)
		r.kill()
		if l := must(r.readLedger(r.t.Context(), false)); len(l.pops) != 0 {
			r.t.Errorf("the ledger holds %d pops", len(l.pops))
		}
	})
}
