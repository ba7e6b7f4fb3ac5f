package ops

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

// A lineRig is a line with two ordered places, both of which are taken by pulls at 100 MiB.
type lineRig struct {
	*groupLines
	holders []*place
	entered chan *place
}

// withLine knows that queue i has reached positions[i].
func withLine(t *testing.T, positions []int64, test func(*testing.T, *lineRig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &lineRig{groupLines: newGroupLines(1), entered: make(chan *place, 2*MaxPulls)}
		enter := func(q lineQueue) *place {
			p, _ := r.enter(nil, "G", q)
			return p
		}
		keeper := enter(lineQueue{"Keeper", 0}) // an empty line forgets the positions
		for i, at := range positions {
			r.leave(enter(lineQueue{"T", int32(i)}), at)
		}
		r.leave(enter(lineQueue{"Holder", 0}), 100<<20)
		r.holders = append(r.holders, enter(lineQueue{"Holder", 0}))
		r.leave(keeper, 100<<20)
		r.holders = append(r.holders, enter(keeper.queue))
		test(t, r)
	})
}

// arrive lets a pull of a queue wait for its place.
func (r *lineRig) arrive(done <-chan struct{}, queue int32) {
	go func() {
		if p, ok := r.enter(done, "G", lineQueue{"T", queue}); ok {
			r.entered <- p
		}
	}()
	synctest.Wait()
}

// drain lets all pulls leave, one at a time, and returns the queues in the order in which they entered.
func (r *lineRig) drain(t *testing.T) (order []int32) {
	r.leave(r.holders[0], 0)
	for synctest.Wait(); len(r.entered) > 0; synctest.Wait() {
		p := <-r.entered
		order = append(order, p.queue.id)
		r.leave(p, 0)
	}
	r.leave(r.holders[1], 0)
	if len(r.lines) > 0 {
		t.Error("an empty line is kept")
	}
	return order
}

func TestPullThatIsFurthestBackGoesFirst(t *testing.T) {
	withLine(t, []int64{300 << 20, 100 << 20, 200 << 20, 0}, func(t *testing.T, r *lineRig) {
		for queue := range int32(4) {
			r.arrive(nil, queue)
		}
		if got, want := r.drain(t), []int32{3, 1, 2, 0}; !slices.Equal(got, want) {
			t.Errorf("order %v, want %v", got, want)
		}
	})
}

func TestPullIsOvertakenOnlyForAWhile(t *testing.T) {
	for at, isOutOfTurn := range map[int64]bool{150 << 20: false, 300 << 20: true} {
		withLine(t, []int64{at, 100 << 20}, func(t *testing.T, r *lineRig) {
			r.arrive(nil, 0)
			time.Sleep(overtakeFor)
			r.arrive(nil, 1)
			r.leave(r.holders[0], 0)
			r.holders[0] = <-r.entered
			if p := r.holders[0]; p.queue.id != 0 || p.isOutOfTurn != isOutOfTurn {
				t.Errorf("queue %d is next, out of turn: %v", p.queue.id, p.isOutOfTurn)
			}
			r.drain(t)
		})
	}
}

func TestCrowdOfLaggardsHoldsTheLeadersBack(t *testing.T) {
	withLine(t, []int64{200 << 20, 50 << 20}, func(t *testing.T, r *lineRig) {
		r.arrive(nil, 0)
		for range maxBacklogPulls + 1 {
			r.arrive(nil, 1)
		}
		if order := r.drain(t); order[len(order)-1] != 0 {
			t.Errorf("order %v", order)
		}
	})
}

func TestPullOfCachedRecordsNeedsNoOrderedPlace(t *testing.T) {
	withLine(t, []int64{base.InMemory, 90 << 20, 99 << 20}, func(t *testing.T, r *lineRig) {
		for queue := range int32(3) {
			r.arrive(nil, queue)
		}
		if len(r.entered) != 2 {
			t.Errorf("%d pulls have entered, want the one that keeps up and the laggard", len(r.entered))
		}
		other, _ := r.enter(nil, "Other", lineQueue{"T", 2})
		r.leave(other, 0)
		r.drain(t)
	})
}

func TestWaitForAPlaceCanBeCancelled(t *testing.T) {
	withLine(t, []int64{300 << 20, 100 << 20, 200 << 20}, func(t *testing.T, r *lineRig) {
		cancelled := make(chan struct{})
		r.arrive(nil, 0)
		r.arrive(cancelled, 1)
		r.arrive(nil, 2)
		close(cancelled)
		synctest.Wait()
		if got, want := r.drain(t), []int32{2, 0}; !slices.Equal(got, want) {
			t.Errorf("order %v, want %v", got, want)
		}
	})
}

func TestLonePullAllocatesOnlyItsPlace(t *testing.T) {
	g := newGroupLines(1)
	allocations := testing.AllocsPerRun(1000, func() {
		p, _ := g.enter(nil, "G", lineQueue{"T", 0})
		g.leave(p, 100<<20)
	})
	if allocations > 1 || len(g.lines) > 0 {
		t.Errorf("a pull makes %v allocations, and leaves %d lines", allocations, len(g.lines))
	}
}

func TestLineKeepsNothingOfItsFormerGroup(t *testing.T) {
	withLine(t, []int64{300 << 20}, func(t *testing.T, r *lineRig) {
		r.drain(t)
		p, _ := r.enter(nil, "Other", lineQueue{"T", 0})
		if p.at != 0 || !slices.Equal(p.line.ordered, []*place{p}) {
			t.Errorf("the first pull of a group is at %d, in a line with %d taken places", p.at, len(p.line.ordered))
		}
		r.leave(p, 0)
		if len(r.lines) > 0 {
			t.Error("an empty line is kept")
		}
	})
}
