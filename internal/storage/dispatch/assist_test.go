package dispatch

import (
	"testing"
	"testing/synctest"
)

func (r *rig) appendAndAssist() {
	_, _, err := r.env.Log.AppendQuietly(len(r.record), r)
	must(r.t, err)
	r.Assist()
}

// The broker resumes woken pulls in Released. After a promotion, Drain may be the last to dispatch.
func TestDrainReleasesWhatHasArrived(t *testing.T) {
	r, released := newRig(t, 1<<20), 0
	r.events.Released = func() { released = r.arrived }
	r.append(3)
	if must(t, r.Drain(t.Context())); released != 3 {
		t.Errorf("%d of %d records are released", released, r.arrived)
	}
}

func TestAssistLeavesToRunWhatWouldWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, 1<<20)
		r.appendAndAssist() // the queue does not exist yet
		if r.To() != 0 {
			t.Fatal("Assist has created a queue")
		}
		must(t, r.Drain(t.Context()))
		r.appendAndAssist()
		r.wantUnits(2)

		go r.Run(t.Context())
		synctest.Wait()
		r.Lock()
		r.appendAndAssist()
		r.Unlock()
		synctest.Wait()
		r.wantUnits(3)

		r.Confirm(r.env.Log.End())
		r.appendAndAssist()
		synctest.Wait()
		r.wantUnits(3)
		r.Confirm(r.env.Log.End())
		synctest.Wait()
		r.wantUnits(4)
		if r.arrived != 4 {
			t.Errorf("%d records were announced", r.arrived)
		}
	})
}
