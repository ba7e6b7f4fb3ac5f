package replica

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/settings"
)

// maxGap is how many bytes a classic slave may lag and still be waited for.
const maxGap = 256 << 20

// quorumLog is the part of the log that a Quorum uses.
type quorumLog interface {
	Range() (first, end offset)
	Readable() offset
	Confirm(to offset)
}

// A Quorum tracks the ack offsets of a master's slaves. It tells each waiting send when
// enough replicas have its message, and it sets how far consumers may read.
//
// A Quorum belongs to one period as master and confirms nothing after it. The log may be
// truncated afterwards, so a later ack for the same offset could be for a different
// message.
type Quorum struct {
	log    quorumLog
	config func() *Config
	// lacksSlaves, if set, is called without the lock after a send has got ErrNoSlave or ErrTooFewSlaves.
	lacksSlaves func()
	// unconfirmed is set while the consume queues of a new master may hold messages that
	// too few slaves have acknowledged. A startup or promotion dispatches the whole log,
	// so the confirm offset cannot hide those messages.
	unconfirmed atomic.Bool

	mu         sync.Mutex
	closed     bool
	slaves     []*slave
	peakSlaves int      // the most slaves that have acknowledged the same bytes; stale connections do not raise it
	waiters    []waiter // oldest first
	expiry     *time.Timer
	expiresAt  time.Time // when expiry fires, while there are waiters
	set        *syncSet  // nil in classic mode
	tables     tableAcks
	// reported is the end of the last message whose sender has got a response other than an error without
	// the acks of slaves. isStopping is set by Node.BeginStop.
	reported   offset
	isStopping bool
	// limitsReads is set on a classic master, whose consumers may read up to readLimit.
	limitsReads bool
	readLimit   offset
	dispatched  offset // how far the log may have been dispatched before the role began
}

// newClassicQuorum returns the quorum of a master without a controller.
func newClassicQuorum(log quorumLog, config func() *Config) *Quorum {
	return &Quorum{log: log, config: config, limitsReads: true, readLimit: unlimited}
}

// slave is the master's state for one replication connection. Quorum.mu guards the fields
// that change.
type slave struct {
	handshake
	addr  string
	stop  func() // closes the connection
	start offset // where the transfer began
	// joined is where the log ended when the connection was added.
	joined   offset
	accepted time.Time // before the handshake
	added    time.Time // after the first ack
	acked    offset    // the slave's ack offset
	sent     atomic.Int64
	rate     meter

	// target and targetTime measure the slave's lag in time. target is where the master's
	// log ended at targetTime, and both are renewed whenever acked reaches target. So an
	// old targetTime means that the slave still lacks bytes of that age.
	target     offset
	targetTime time.Time
	keepsUp    bool // in controller mode: the slave is fast enough for the in-sync set
	// Since dueTime, sends up to due have waited for this slave alone; see holdsUpLocked.
	due     offset
	dueTime time.Time

	isKeptOut  atomic.Bool // the slave is a learner because of its site
	acksTables bool        // the slave acknowledges versions of the tables
}

// waiter is a run of sends that waits for the acks of slaves.
type waiter struct {
	ends      []offset // of the messages, ascending
	confirmed int      // how many of the first ends have enough acks
	deadline  time.Time
	done      func(confirmed int, err error)
}

// Await waits until enough replicas have the log up to end. It returns ErrNoSlave at once
// if a classic master has too few slaves that could acknowledge in time. It returns
// ErrSlaveTimeout if slaveTimeout passes, ctx ends or the broker stops being the master.
func (q *Quorum) Await(ctx context.Context, end offset) error {
	done := make(chan error, 1)
	q.Notify([]offset{end}, func(_ int, err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		q.mu.Lock()
		defer q.mu.Unlock()
		return q.giveUpLocked(end)
	}
}

// Notify is Await without a waiting goroutine, for the messages with these ascending ends. It
// calls done once, perhaps before it returns: enough replicas have the first confirmed
// messages, and err is the error of the others. done must neither block nor call the quorum.
func (q *Quorum) Notify(ends []offset, done func(confirmed int, err error)) {
	q.NotifyBy(ends, time.Time{}, done)
}

// NotifyBy is Notify with a deadline, which ends the wait with ErrSlaveTimeout if it comes before
// slaveTimeout is over. The zero time is no deadline.
func (q *Quorum) NotifyBy(ends []offset, deadline time.Time, done func(confirmed int, err error)) {
	if noSlave := q.notify(ends, deadline, done); noSlave && q.lacksSlaves != nil {
		q.lacksSlaves()
	}
}

func (q *Quorum) notify(ends []offset, deadline time.Time, done func(confirmed int, err error)) (noSlave bool) {
	cfg, w, last := q.config(), waiter{ends: ends, done: done}, ends[len(ends)-1]
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.closed:
		done(0, q.giveUpLocked(last))
	case q.advanceLocked(cfg, &w):
		done(w.confirmed, nil)
	case q.set == nil && 1+q.countLocked(func(s *slave) bool { return s.near(last) }) < cfg.Replicas:
		done(w.confirmed, ErrNoSlave)
		return true
	default:
		w.deadline = time.Now().Add(settings.SlaveTimeout.Of(cfg.Settings))
		if !deadline.IsZero() && deadline.Before(w.deadline) {
			w.deadline = deadline
		}
		q.waiters = append(q.waiters, w)
		if len(q.waiters) == 1 || w.deadline.Before(q.expiresAt) {
			q.expireAtLocked(w.deadline)
		}
	}
	return false
}

// advanceLocked confirms the next messages of w that have enough acks, and reports whether all
// have. An ack for the last message does not vouch for the others: a new slave may have begun
// its log between them.
func (q *Quorum) advanceLocked(cfg *Config, w *waiter) bool {
	for w.confirmed < len(w.ends) && q.storedLocked(cfg, w.ends[w.confirmed]) {
		w.confirmed++
	}
	return w.confirmed == len(w.ends)
}

func (q *Quorum) expireAtLocked(at time.Time) {
	q.expiresAt = at
	if q.expiry == nil {
		q.expiry = time.AfterFunc(time.Until(at), q.expire)
	} else {
		q.expiry.Reset(time.Until(at))
	}
}

// near reports whether a classic slave is close enough to end to be waited for. A slave
// whose log ends before the master's first file does not count until it has acknowledged
// bytes of this connection, because a Java slave in that state never will.
func (s *slave) near(end offset) bool {
	isStuckBeforeStart := s.acked != 0 && s.acked < s.start
	return !isStuckBeforeStart && end-max(s.acked, s.start) < maxGap
}

func (q *Quorum) countLocked(match func(*slave) bool) (n int) {
	for _, s := range q.slaves {
		if match(s) {
			n++
		}
	}
	return n
}

// ackedByLocked returns the largest offset that n matching slaves have acknowledged, or 0.
func (q *Quorum) ackedByLocked(n int, match func(*slave) bool) (largest offset) {
	for _, s := range q.slaves {
		if s.acked > largest && q.countLocked(func(o *slave) bool { return o.acked >= s.acked && match(o) }) >= n {
			largest = s.acked
		}
	}
	return largest
}

// storedLocked reports whether enough replicas have the log up to end.
func (q *Quorum) storedLocked(cfg *Config, end offset) bool {
	if q.set != nil {
		return q.set.stored(cfg, end)
	}
	return 1+q.countAckedLocked(end) >= cfg.Replicas
}

// countAckedLocked counts the connections that have both carried and acknowledged the
// byte before end. A classic connection does not identify its slave, so a slave that
// reconnects can have two connections for a while. Ignoring what a connection's first ack
// claims keeps the bytes of the old connection from being counted twice.
func (q *Quorum) countAckedLocked(end offset) int {
	return q.countLocked(func(s *slave) bool { return s.start < end && end <= s.acked })
}

// releaseLocked calls the matching waiters with err and removes them.
func (q *Quorum) releaseLocked(err error, match func(*waiter) bool) {
	kept := q.waiters[:0]
	for i := range q.waiters {
		if w := &q.waiters[i]; match(w) {
			w.done(w.confirmed, err)
		} else {
			kept = append(kept, *w)
		}
	}
	clear(q.waiters[len(kept):])
	q.waiters = kept
}

// expire fails the waiters whose deadline has passed. One timer serves them all.
func (q *Quorum) expire() {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	q.timeOutLocked(func(w *waiter) bool { return !now.Before(w.deadline) })
	if len(q.waiters) > 0 {
		q.expireAtLocked(slices.MinFunc(q.waiters, func(a, b waiter) int { return a.deadline.Compare(b.deadline) }).deadline)
	}
}

// update runs change under the lock, recomputes how far consumers may read, and releases
// the sends that now have enough acks. It does nothing once the quorum is closed.
func (q *Quorum) update(change func()) {
	cfg := q.config()
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return
	}
	before := q.marksLocked()
	change()
	if q.set != nil {
		q.reviewLocked(cfg)
	} else if q.limitsReads {
		q.limitReadsLocked(cfg)
	}
	q.assertUpdateLocked(before)
	q.releaseLocked(nil, func(w *waiter) bool { return q.advanceLocked(cfg, w) })
	q.tables.reviewed.Wake()
}

// review re-evaluates the quorum without a new ack, because time has passed and the
// settings may have changed.
func (q *Quorum) review() { q.update(func() {}) }

// add registers a new connection. In controller mode it closes an older connection of the
// same broker id.
func (q *Quorum) add(s *slave) {
	q.update(func() {
		if i := slices.IndexFunc(q.slaves, func(o *slave) bool { return o.id == s.id }); i >= 0 && q.set != nil {
			q.slaves[i].stop()
			q.slaves = slices.Delete(q.slaves, i, i+1)
		}
		s.joined, s.added = endOf(q.log), time.Now()
		s.target, s.targetTime = s.joined, s.added
		q.noteConnectionLocked(s)
		q.placeLocked(s)
		q.slaves = append(q.slaves, s)
	})
}

func (q *Quorum) remove(s *slave) {
	q.update(func() { q.slaves = slices.DeleteFunc(q.slaves, func(o *slave) bool { return o == s }) })
}

// acknowledge records a new ack offset of a slave.
//
// A slave that has lost its log acknowledges bytes again which its stale connection has acknowledged.
// Only bytes that were written while both connections existed prove that there are two slaves.
func (q *Quorum) acknowledge(s *slave, end offset) {
	q.update(func() {
		s.acked = end
		together := q.countLocked(func(o *slave) bool {
			isThisSlave := o == s && s.start < end
			ackedWhileBothExisted := max(o.joined, s.joined) < end && end <= o.acked
			base.ReachedIf(o != s && end <= o.acked && !ackedWhileBothExisted && s.start < end, "slave-acks-beside-stale-connection")
			return isThisSlave || ackedWhileBothExisted
		})
		q.peakSlaves = max(q.peakSlaves, together)
	})
}

// drained reports whether every connected slave has the whole log.
func (q *Quorum) drained() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.countLocked(func(s *slave) bool { return s.acked < endOf(q.log) }) == 0
}

// close fails all waiting sends and makes the quorum ignore later acks.
func (q *Quorum) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.timeOutLocked(func(*waiter) bool { return true })
	q.tables.published.Wake()
	q.tables.reviewed.Wake()
	if q.expiry != nil {
		q.expiry.Stop()
	}
}
