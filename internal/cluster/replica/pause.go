package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

const (
	// electionTime is how long a master stays paused for an election that does not come.
	electionTime = 2 * time.Second
	// stragglerTime is how long a master that may choose its successor waits for more than one.
	stragglerTime = 250 * time.Millisecond
)

// ErrNoSuccessor says that no slave could take over from the master.
var ErrNoSuccessor = errors.New("no slave of the in-sync set is connected and keeps up")

// A pause is the time from when a master rejects new requests until it is replaced or resumes.
type pause struct {
	resuming atomic.Bool

	// Node.changing guards the rest.
	stopped time.Time // when the broker's own writes had ended; zero before that
	version int64     // of the tables as they were then
	expiry  *time.Timer
}

func (rs *roleState) resuming() bool {
	p := rs.pause.Load()
	return p != nil && p.resuming.Load()
}

// Paused reports whether the node is a master that waits to be replaced.
func (n *Node) Paused() bool { return n.state.Load().pause.Load() != nil }

// HasSuccessor reports whether the node is a master with a slave that could take over.
func (n *Node) HasSuccessor() bool {
	rs := n.state.Load()
	return n.protocol == controlled && rs.Master && rs.quorum.hasSuccessor(0)
}

// Pause prepares the election of a successor for the master of an epoch. It waits for the
// requests that have begun, stops all writes, and returns the slaves that then have the whole
// log and tables. It waits for the slave successor, or for any if that is 0.
//
// Unless it finds no successor at the outset, the node stays paused, also after an error. It
// resumes by itself if it is still the master after electionTime. An election that comes later
// loses nothing, but is like one after a death.
func (n *Node) Pause(ctx context.Context, epoch int32, successor int64) (ready []int64, err error) {
	n.changing.Lock()
	defer n.changing.Unlock()
	rs := n.state.Load()
	isElectedMaster := n.protocol == controlled && rs.Master && rs.Epoch == epoch
	if n.closed || !isElectedMaster {
		return nil, ErrNotMaster
	}
	if !rs.quorum.hasSuccessor(successor) {
		return nil, ErrNoSuccessor
	}
	p := rs.pause.Load()
	if p == nil {
		p = new(pause)
		rs.pause.Store(p)
	}
	defer n.resumeLaterLocked(rs, p)
	if err := n.stopWritingLocked(ctx, rs, p); err != nil {
		return nil, err
	}
	for {
		ready, candidates := rs.quorum.successors(successor, p)
		restAreStragglers := len(ready) > 0 && time.Since(p.stopped) > stragglerTime
		switch {
		case candidates == 0:
			return nil, ErrNoSuccessor
		case len(ready) == candidates || restAreStragglers:
			return ready, nil
		case !base.Sleep(ctx, time.Millisecond):
			return nil, fmt.Errorf("wait for the successor to copy the log and the tables: %w", ctx.Err())
		}
	}
}

// stopWritingLocked ends the requests and then the background work, so that no offset moves any
// more. A new version of the tables then makes the slaves copy the final offsets.
func (n *Node) stopWritingLocked(ctx context.Context, rs *roleState, p *pause) error {
	if !p.stopped.IsZero() {
		return nil
	}
	for n.entered.Load() > 0 {
		if !base.Sleep(ctx, time.Millisecond) {
			return fmt.Errorf("wait for the requests that have begun: %w", ctx.Err())
		}
	}
	n.env.Broker.Demote()
	final := &Change{node: n, quorum: rs.quorum}
	err := final.Publish()
	p.stopped, p.version = time.Now(), final.version
	return err
}

func (q *Quorum) hasSuccessor(only int64) bool {
	_, candidates := q.successors(only, new(pause))
	return candidates > 0
}

// successors counts the slaves that could take over, and returns those that have everything.
// No slave is ready while a send waits for its acks, because the end of the role would fail it.
// Slaves that only poll the tables count only if there are no others.
func (q *Quorum) successors(only int64, p *pause) (ready []int64, candidates int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	fit := func(s *slave) bool {
		isAskedFor := only == 0 || s.id == only
		return s.keepsUp && slices.Contains(q.set.agreed, s.id) && isAskedFor
	}
	exact := q.countLocked(func(s *slave) bool { return fit(s) && s.acksTables }) > 0
	for _, s := range q.slaves {
		if !fit(s) || s.acksTables != exact {
			continue
		}
		candidates++
		hasTables := q.tables.saved[s.id] >= p.version
		if !exact {
			hasTables = time.Since(p.stopped) > pollingTime
		}
		hasLog := s.acked >= endOf(q.log)
		sendsAreDone := len(q.waiters) == 0
		if hasTables && hasLog && sendsAreDone {
			ready = append(ready, s.id)
		}
	}
	slices.Sort(ready)
	return ready, candidates
}

func (n *Node) resumeLaterLocked(rs *roleState, p *pause) {
	if p.expiry != nil {
		p.expiry.Stop()
	}
	var expiry *time.Timer
	expiry = time.AfterFunc(electionTime, func() {
		n.changing.Lock()
		defer n.changing.Unlock()
		if !n.closed && n.state.Load() == rs && p.expiry == expiry {
			n.resumeLocked(rs, p)
		}
	})
	p.expiry = expiry
}

// resumeLocked makes a paused master serve again. A promotion dispatches the whole log, so
// consumers are kept out until the slaves have acknowledged it, as after an election.
func (n *Node) resumeLocked(rs *roleState, p *pause) {
	if !p.stopped.IsZero() {
		p.resuming.Store(true)
		rs.quorum.beginResuming()
		if err := n.env.Broker.Promote(context.Background()); err != nil {
			n.env.Logger.Error("this master cannot resume after a switchover that failed", "err", err)
			n.env.Broker.Demote()
			n.promotionErr.Store(&err) // the controller replaces a master that cannot write
			n.resumeLaterLocked(rs, p)
			return
		}
		n.promotionErr.Store(nil)
		rs.quorum.endResuming()
	}
	rs.pause.Store(nil)
	n.env.Logger.Warn("no successor was elected, so this master resumes")
}

// beginResuming lets the whole log be dispatched until endResuming. A promotion waits for the
// dispatcher, and a timer that it delivers meanwhile would make it wait for a slave that may be
// gone. No stop and no change of role could follow then.
func (q *Quorum) beginResuming() { q.update(func() { q.set.resuming = true }) }

func (q *Quorum) endResuming() {
	q.update(func() {
		base.ReachedIf(base.Asserting() && q.set.minAcked < endOf(q.log), "resumes-ahead-of-slave")
		q.unconfirmed.Store(true)
		q.set.resuming, q.set.minAcked = false, unlimited
	})
}
