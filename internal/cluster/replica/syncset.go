package replica

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

// joinWithin is how quickly a slave must reach a recent end of the log before messages
// begin to wait for it.
const joinWithin = time.Second

// gatherWithin is how long a new master waits for the members of the set that it has
// inherited, before it proposes a set that is too small to confirm messages.
const gatherWithin = 2 * time.Second

// syncSet is a master's view of the in-sync set, from which the controller elects the
// next master. Quorum.mu guards it.
//
// A message is confirmed only when every member of the agreed set, and of every set
// proposed since, has it. The controller may hold any of these sets, so each possible
// successor has the message. Only an answer of the controller removes a member.
type syncSet struct {
	self     int64
	epoch    int32 // of the agreed set
	agreed   []int64
	size     atomic.Int32  // of agreed, or 1 while that is inherited
	proposed map[int64]int // for each id, the proposals with it that may still be applied
	wanted   []int64
	changed  chan struct{} // signalled when wanted changes

	// inherited says that agreed is the set of the election and may have dead members.
	inherited bool
	elected   time.Time

	acked map[int64]offset // outlives the connection
	// reached is the smallest end of the slaves that messages wait for.
	reached offset
	// confirm is at or behind the end of every confirmed message. It never goes down.
	confirm offset
}

// newControlledQuorum begins the term of a master in controller mode.
func newControlledQuorum(log quorumLog, config func() *Config, self int64, changed chan struct{}) *Quorum {
	q := &Quorum{log: log, config: config}
	q.set = &syncSet{self: self, epoch: -1, changed: changed, reached: unlimited, proposed: map[int64]int{}, acked: map[int64]offset{}}
	q.set.elected = time.Now()
	q.unconfirmed.Store(true)
	return q
}

func (set *syncSet) stored(cfg *Config, end offset) bool {
	copies := 0
	for _, id := range set.agreed {
		if id == set.self || set.acked[id] >= end {
			copies++
		}
	}
	return end <= set.reached && copies >= cfg.Copies
}

// reviewLocked works out the confirm offset and the wanted set from the state of the slaves.
func (q *Quorum) reviewLocked(cfg *Config) {
	set, end, now := q.set, endOf(q.log), time.Now()
	for _, s := range q.slaves {
		set.acked[s.id] = s.acked
		if took := now.Sub(s.goalTime); s.acked >= s.goal {
			s.keepsUp = !s.learner && (s.keepsUp || took <= joinWithin || s.acked >= end)
			s.goal, s.goalTime = end, now
		} else if took > cfg.MaxLag {
			s.keepsUp = false
		}
	}
	if cfg.AllAck {
		q.confirmLocked()
	}
	if set.reached >= set.confirm {
		q.unconfirmed.Store(false)
	}
	wanted := append(make([]int64, 0, 8), set.self)
	for _, s := range q.slaves {
		if s.keepsUp && s.acked >= set.confirm {
			wanted = append(wanted, s.id)
		}
	}
	if slices.Sort(wanted); !slices.Equal(wanted, set.wanted) {
		set.wanted = append([]int64(nil), wanted...)
		base.Signal(set.changed)
	}
	if set.inherited = set.inherited && !slices.Equal(set.wanted, set.agreed); set.inherited {
		set.size.Store(1)
	} else {
		set.size.Store(int32(len(set.agreed)))
	}
}

// confirmLocked advances the confirm offset. A slave that keeps up is waited for before
// it is proposed; under load it would otherwise never have all confirmed messages.
func (q *Quorum) confirmLocked() {
	set, reached := q.set, unlimited
	await := func(id int64) {
		if id != set.self {
			reached = min(reached, set.acked[id])
		}
	}
	for _, id := range set.agreed {
		await(id)
	}
	for id := range set.proposed {
		await(id)
	}
	for _, s := range q.slaves {
		if s.keepsUp {
			await(s.id)
		}
	}
	wasAlone := set.reached == unlimited
	if set.reached = reached; reached == unlimited {
		q.log.Confirm(unlimited)
		return
	}
	if wasAlone {
		// The dispatcher is stopped before the end is read, so that it cannot be further.
		q.log.Confirm(endOf(q.log))
		set.confirm = endOf(q.log)
	}
	set.confirm = max(set.confirm, reached)
	q.log.Confirm(set.confirm)
}

// confirmed returns the position up to which consumers may read.
func (q *Quorum) confirmed() offset {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.set == nil || q.set.reached == unlimited {
		return endOf(q.log)
	}
	return min(q.set.confirm, q.set.reached)
}

// propose returns the wanted set, or nil if there is nothing to ask for. The agreed set
// itself is proposed while an older proposal is open, to raise the set's epoch past it.
func (q *Quorum) propose() (setEpoch int32, members []int64) {
	q.update(func() {
		set := q.set
		q.reviewLocked(q.config())
		if slices.Equal(set.wanted, set.agreed) && len(set.proposed) == 0 {
			return
		}
		if set.inherited && len(set.wanted) < q.config().Copies && time.Since(set.elected) < gatherWithin {
			return // alone in the set, this broker could not be replaced
		}
		setEpoch, members = set.epoch, slices.Clone(set.wanted)
		for _, id := range members {
			if !slices.Contains(set.agreed, id) {
				set.proposed[id]++
			}
		}
	})
	return setEpoch, members
}

func (q *Quorum) refused(setEpoch int32, members []int64) {
	q.update(func() {
		if setEpoch != q.set.epoch {
			return
		}
		for _, id := range members {
			if q.set.proposed[id]--; q.set.proposed[id] <= 0 {
				delete(q.set.proposed, id)
			}
		}
	})
}

// agree takes over a newer set. The controller refuses proposals that build on older ones.
func (q *Quorum) agree(setEpoch int32, members []int64) {
	q.update(func() {
		if set := q.set; setEpoch > set.epoch {
			set.inherited = set.epoch < 0
			set.epoch, set.agreed = setEpoch, slices.Compact(slices.Sorted(slices.Values(members)))
			clear(set.proposed)
			base.Signal(set.changed)
		}
	})
}

// SetChanged is signalled when Propose may have something new. Not every time-out
// causes a signal, so Propose must also be called periodically.
func (n *Node) SetChanged() <-chan struct{} { return n.setChanged }

// Propose returns the in-sync set that a master wants, with the epochs that it builds
// on. The set counts as proposed from now on; the caller sends it at most once.
func (n *Node) Propose() (epoch, setEpoch int32, set []int64, ok bool) {
	t := n.term.Load()
	if !t.Master {
		return 0, 0, nil, false
	}
	setEpoch, set = t.quorum.propose()
	if len(set) == 1 {
		// What was confirmed from the memory of two machines will depend on this disk alone.
		ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
		defer cancel()
		if n.env.Log.Flush(ctx) != nil {
			return 0, 0, nil, false
		}
	}
	return t.Epoch, setEpoch, set, set != nil
}

// Refused withdraws one proposal that the controller has certainly not applied.
func (n *Node) Refused(epoch, setEpoch int32, set []int64) {
	if t := n.term.Load(); t.Master && t.Epoch == epoch {
		t.quorum.refused(setEpoch, set)
	}
}

// Agreed reports the set that the controller holds. Outdated ones are ignored.
func (n *Node) Agreed(epoch, setEpoch int32, set []int64) {
	if t := n.term.Load(); t.Master && t.Epoch == epoch {
		t.quorum.agree(setEpoch, set)
	}
}
