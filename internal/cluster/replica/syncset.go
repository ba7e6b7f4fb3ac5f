package replica

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/sitewire"
	"github.com/gantrymq/gantry/internal/settings"
)

// joinWithin is the largest lag, in time, at which a slave starts to count as keeping up.
// From then on sends wait for the slave, and it can be proposed for the in-sync set.
const joinWithin = time.Second

// gatherWithin is how long a newly elected master waits for the other members of the
// in-sync set to connect, before it proposes a set with fewer than inSyncReplicas
// members.
const gatherWithin = 2 * time.Second

// syncSet is a master's view of the in-sync set (RocketMQ: SyncStateSet), from which the
// controller elects the next master. Quorum.mu guards it.
//
// The master works out which set it wants and proposes it; the controller stores it. A
// response can be lost and a request can be delayed, so the master cannot know which set
// the controller holds: the last agreed one, or any that was proposed since. With
// allAckInSyncStateSet, a message is therefore confirmed only when every member of all
// those sets has it. Whichever broker is elected next then has every confirmed message.
//
// For the same reason the master never drops a member by itself, not even when its
// connection closes. A master that is cut off from slaves and controller confirms
// nothing.
type syncSet struct {
	self     int64
	epoch    int32         // of the agreed set
	agreed   []int64       // the last set that the controller is known to have stored
	size     atomic.Int32  // len(agreed), or 1 while inherited is set; for Admit
	proposed map[int64]int // for each id outside agreed, the number of open proposals that add it
	wanted   []int64       // the master, and the slaves that keep up and have all confirmed messages
	layout   sitewire.Layout
	changed  chan struct{} // signalled when wanted or agreed changes

	// inherited is set from the election until the controller stores a new set, or until
	// the wanted set equals the inherited one. Until then agreed may contain dead
	// brokers, such as the old master, so its size must not satisfy minInSyncReplicas.
	inherited bool
	elected   time.Time

	acked map[int64]offset // ack offsets by broker id; kept when a connection closes
	// minAcked is the smallest ack offset of the slaves that sends wait for, or unlimited
	// if they wait for none.
	minAcked offset
	// confirm is at or after the end of every confirmed message, unless minAcked is
	// unlimited. A slave must have reached it to be proposed. It never decreases.
	confirm offset
	// resuming is set while a paused master is promoted again; see beginResuming.
	resuming bool
	// isAlone is set until the controller stores another set than that of the election; see alone.go.
	isAlone atomic.Bool
}

// newControlledQuorum returns the quorum of a master in controller mode.
func newControlledQuorum(log quorumLog, config func() *Config, self int64, changed chan struct{}) *Quorum {
	q := &Quorum{log: log, config: config}
	q.set = &syncSet{self: self, epoch: -1, changed: changed, minAcked: unlimited, proposed: map[int64]int{}, acked: map[int64]offset{}}
	q.set.elected = time.Now()
	q.unconfirmed.Store(true)
	return q
}

// isTooSmall reports whether the set has fewer members than minInSyncReplicas demands.
func (set *syncSet) isTooSmall(cfg *Config) bool {
	return int(set.size.Load()) < settings.MinInSyncReplicas.Of(cfg.Settings) && !set.isAlone.Load()
}

// stored reports whether the log up to end is confirmed: every slave that is waited for
// has it, and so have at least inSyncReplicas members of the agreed set.
func (set *syncSet) stored(cfg *Config, end offset) bool {
	acks := 0
	for _, id := range set.agreed {
		if id == set.self || set.acked[id] >= end {
			acks++
		}
	}
	return end <= set.minAcked && acks >= set.replicas(cfg)
}

// reviewLocked recomputes which slaves keep up, the confirm offset and the wanted set. A
// slave stops keeping up when it lags by more than haMaxTimeSlaveNotCatchup, or holds
// up sends that would succeed without it.
func (q *Quorum) reviewLocked(cfg *Config) {
	set, end, now := q.set, endOf(q.log), time.Now()
	for _, s := range q.slaves {
		set.acked[s.id] = s.acked
		if took := now.Sub(s.targetTime); s.acked >= s.target {
			isEligible := !s.learner && !s.isKeptOut.Load()
			hasCaughtUp := took <= joinWithin || s.acked >= end
			s.keepsUp = isEligible && (s.keepsUp || hasCaughtUp)
			s.target, s.targetTime = end, now
		} else if took > settings.HAMaxLag.Of(cfg.Settings) {
			s.keepsUp = false
		}
	}
	if settings.AllAckInSyncStateSet.Of(cfg.Settings) {
		for _, s := range q.slaves {
			s.keepsUp = !q.holdsUpLocked(cfg, s, now) && s.keepsUp
		}
		q.confirmLocked()
	}
	if set.minAcked >= set.confirm {
		q.unconfirmed.Store(false)
	}
	wanted := append(make([]int64, 0, 8), set.self)
	for _, s := range q.slaves {
		hasAllConfirmed := s.acked >= set.confirm // or its election would lose messages
		if s.keepsUp && hasAllConfirmed && q.mayJoinLocked(s) {
			wanted = append(wanted, s.id)
		}
	}
	slices.Sort(wanted)
	if !slices.Equal(wanted, set.wanted) {
		set.wanted = append([]int64(nil), wanted...)
		base.Signal(set.changed)
	}
	set.inherited = set.inherited && !slices.Equal(set.wanted, set.agreed)
	if set.inherited {
		set.size.Store(1)
	} else {
		set.size.Store(int32(len(set.agreed)))
	}
}

// holdsUpLocked reports whether a send has waited for s alone for half of slaveTimeout. The
// other half is left for the controller to store a set without s.
//
// The time counts from when the other members had the message, not from when it was
// stored. Otherwise a burst that slows all slaves alike would drop whichever is last.
// The time is at least joinWithin, or a slave could be fast enough to join and too slow
// to stay.
func (q *Quorum) holdsUpLocked(cfg *Config, s *slave, now time.Time) bool {
	stored := q.storedWithoutLocked(cfg, s)
	if !s.keepsUp || s.acked >= min(s.due, stored) {
		s.due, s.dueTime = stored, now
	}
	return now.Sub(s.dueTime) > max(settings.SlaveTimeout.Of(cfg.Settings)/2, joinWithin)
}

// storedWithoutLocked returns how far enough other members of the agreed set have the log,
// or 0 if too few of them keep up. If the master alone is enough and has no other slave to
// compare s with, any progress of s will do.
func (q *Quorum) storedWithoutLocked(cfg *Config, s *slave) offset {
	isOther := func(o *slave) bool { return o != s && o.keepsUp && slices.Contains(q.set.agreed, o.id) }
	if q.set.replicas(cfg) <= 1 && q.countLocked(isOther) == 0 {
		return min(s.acked+1, offset(s.sent.Load()))
	}
	return q.ackedByLocked(max(cfg.Replicas-1, 1), isOther)
}

// confirmLocked advances the confirm offset to the smallest ack offset among the agreed
// members, the proposed members and the slaves that keep up.
//
// The last group is included so that a slave can join under load. It may be proposed only
// when it has all confirmed messages, and if sends did not wait for it, the confirm
// offset would always be a little ahead of it.
func (q *Quorum) confirmLocked() {
	set, minAcked := q.set, unlimited
	await := func(id int64) {
		if id != set.self {
			minAcked = min(minAcked, set.acked[id])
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
	wasAlone := set.minAcked == unlimited
	set.minAcked = minAcked
	if minAcked == unlimited {
		q.log.Confirm(unlimited)
		return
	}
	if wasAlone {
		// So far the master has confirmed every message alone, and consumers may have
		// seen all of them.
		set.confirm = q.stopDispatchingLocked()
	}
	set.confirm = max(set.confirm, minAcked)
	if set.resuming {
		q.log.Confirm(unlimited)
	} else {
		q.log.Confirm(set.confirm)
	}
}

// confirmed returns the confirm offset that the master sends to slaves and controller. The slaves may
// have acknowledged what the master has not synced, and a power loss could give its queue offsets to
// other messages. So their consumers may read no further than the master's own.
func (q *Quorum) confirmed() offset {
	q.mu.Lock()
	defer q.mu.Unlock()
	own := q.log.Readable()
	if q.set == nil || q.set.minAcked == unlimited {
		return own
	}
	return min(q.set.confirm, q.set.minAcked, own)
}

// propose returns the set to ask the controller for, or nil if there is none, and counts
// its new members as proposed.
//
// While an earlier proposal has had no response, the wanted set is proposed even if it
// equals the agreed one. Storing it raises the set's epoch, so the controller can no
// longer apply the earlier proposal, and sends stop waiting for its members.
func (q *Quorum) propose() (setEpoch int32, members []int64) {
	q.update(func() {
		set := q.set
		q.reviewLocked(q.config())
		if slices.Equal(set.wanted, set.agreed) && len(set.proposed) == 0 {
			return
		}
		isTooSmall := len(set.wanted) < q.config().Replicas
		membersMayStillConnect := set.inherited && time.Since(set.elected) < gatherWithin
		if isTooSmall && membersMayStillConnect {
			return // keep the other members electable for now, in case this master dies
		}
		setEpoch, members = set.epoch, slices.Clone(set.wanted)
		set.assertElectable(members)
		for _, id := range members {
			if !slices.Contains(set.agreed, id) {
				set.proposed[id]++
			}
		}
	})
	return setEpoch, members
}

// refused withdraws one proposal. A member stays proposed while another open proposal has
// it.
func (q *Quorum) refused(setEpoch int32, members []int64) {
	q.update(func() {
		if setEpoch != q.set.epoch {
			return
		}
		for _, id := range members {
			q.set.proposed[id]--
			if q.set.proposed[id] <= 0 {
				delete(q.set.proposed, id)
			}
		}
	})
}

// agree adopts the controller's set if its epoch is newer. That closes all open
// proposals: they name an older epoch of the set, so the controller will reject them.
func (q *Quorum) agree(setEpoch int32, members []int64) {
	q.update(func() {
		if set := q.set; setEpoch > set.epoch {
			set.inherited = set.epoch < 0
			if !set.inherited {
				set.isAlone.Store(false)
			}
			set.epoch, set.agreed = setEpoch, slices.Compact(slices.Sorted(slices.Values(members)))
			clear(set.proposed)
			base.Signal(set.changed)
		}
	})
}

// SetChanged is signalled when Propose or Claims may have something new. Not every time-out
// causes a signal, so Propose must also be called periodically.
func (n *Node) SetChanged() <-chan struct{} { return n.setChanged }

// Propose returns the in-sync set that the master wants, with the master epoch and the
// set epoch on which it is based. Sends wait for its members from now on, until Refused
// or Agreed is called. Proposals are counted, so the caller must send each at most once.
func (n *Node) Propose() (epoch, setEpoch int32, set []int64, ok bool) {
	rs := n.state.Load()
	if !rs.Master {
		return 0, 0, nil, false
	}
	setEpoch, set = rs.quorum.propose()
	if len(set) == 1 {
		// Messages that were safe because two machines had them in memory will depend on
		// this broker's disk alone, so flush them before the set shrinks.
		ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
		defer cancel()
		if n.env.Log.Flush(ctx) != nil {
			return 0, 0, nil, false
		}
	}
	return rs.Epoch, setEpoch, set, set != nil
}

// Refused withdraws one proposal that the controller has certainly not applied.
func (n *Node) Refused(epoch, setEpoch int32, set []int64) {
	if rs := n.state.Load(); rs.Master && rs.Epoch == epoch {
		rs.quorum.refused(setEpoch, set)
	}
}

// Agreed tells the master which in-sync set the controller holds. An outdated set is
// ignored.
func (n *Node) Agreed(epoch, setEpoch int32, set []int64) {
	if rs := n.state.Load(); rs.Master && rs.Epoch == epoch {
		rs.confirmed.Store(new(time.Now()))
		wasAlone := n.AcknowledgesAlone()
		rs.quorum.agree(setEpoch, set)
		if wasAlone && !n.AcknowledgesAlone() {
			n.env.Logger.Info("a replica has caught up, so from now on each send is acknowledged only with a second copy")
		}
	}
}
