package ops

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestBacklogGateWidensForASlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, began := newBacklogGate(2), time.Now()
		var turns []turn
		for i := range maxBacklogPulls {
			turn, _ := g.enter(nil)
			turns = append(turns, turn)
			if got, want := time.Since(began), time.Duration(i/2)*backlogTurn; got != want {
				t.Fatalf("pull %d began after %v, want %v", i, got, want)
			}
		}
		for _, turn := range turns {
			g.leave(turn)
		}
		if len(g.reading) != 0 || g.ends[0].Load()+g.ends[1].Load() != 0 {
			t.Errorf("%d places, or a turn, are still taken", len(g.reading))
		}
	})
}

// A waiting pull begins when another one leaves, but not when one leaves whose turn it no longer is.
func TestBacklogGatePassesATurnOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newBacklogGate(1)
		slow, _ := g.enter(nil)
		second, _ := g.enter(nil)
		began := time.Now()
		time.AfterFunc(backlogTurn/4, func() { g.leave(slow) })
		time.AfterFunc(backlogTurn/2, func() { g.leave(second) })
		if g.enter(nil); time.Since(began) != backlogTurn/2 {
			t.Errorf("the pull began after %v", time.Since(began))
		}
		synctest.Wait() // second gives up its place only after its turn
		cancelled := make(chan struct{})
		close(cancelled)
		if _, ok := g.enter(cancelled); ok || len(g.reading) != 1 || len(g.door) != 0 {
			t.Errorf("a cancelled pull has entered, or kept its place")
		}
	})
}

func TestPopOfABacklogTakesATurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newPopRig(t)
		r.backlogs = newBacklogGate(1)
		for range backlogLag + 2 {
			r.send("old")
		}
		r.popOne("G", "old")
		for _, want := range []time.Duration{backlogTurn, 0} { // the second pop has no backlog any more
			taken, _ := r.backlogs.enter(nil)
			began := time.Now()
			if r.popOne("G", "old"); time.Since(began) != want {
				t.Errorf("the pop took %v, want %v", time.Since(began), want)
			}
			r.backlogs.leave(taken)
		}
	})
}
