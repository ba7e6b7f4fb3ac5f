package replica

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// maxGap is how far a classic slave may be behind and still be waited for.
const maxGap = 256 << 20

// quorumLog is the part of the log that a Quorum uses.
type quorumLog interface {
	Range() (first, end offset)
	Confirm(to offset)
}

// A Quorum counts the acknowledgements of slaves during one term of a master. It
// confirms nothing after that term, when the same position may hold another message.
type Quorum struct {
	log    quorumLog
	config func() *Config
	// unconfirmed says that the log was dispatched further at the start of the term
	// than the in-sync set is known to have it.
	unconfirmed atomic.Bool

	mu      sync.Mutex
	closed  bool
	slaves  []*slave
	most    int      // slaves that had the same new bytes at one time; dead connections do not add to it
	waiters []waiter // oldest first
	expiry  *time.Timer
	set     *syncSet // nil in classic mode
	// limitsReads says that this is a classic master, whose consumers read up to shown.
	limitsReads bool
	shown       offset
}

// newClassicQuorum begins the term of a master without a controller.
func newClassicQuorum(log quorumLog, config func() *Config) *Quorum {
	return &Quorum{log: log, config: config, limitsReads: true, shown: unlimited}
}

// slave is the master's account of one connection. Quorum.mu guards the fields that change.
type slave struct {
	hello
	addr  string
	stop  func() // closes the connection
	start offset // where the transfer began
	acked offset
	sent  atomic.Int64
	rate  meter

	// goal was the end of the log at goalTime. It is renewed when acked reaches it.
	goal     offset
	goalTime time.Time
	keepsUp  bool
}

// waiter is a message that waits for its copies.
type waiter struct {
	end      offset
	deadline time.Time
	done     func(error)
}

// Await waits until the log up to end has the copies that the settings ask for. It
// returns ErrNoSlave or ErrSlaveTimeout if it does not get them.
func (q *Quorum) Await(ctx context.Context, end offset) error {
	done := make(chan error, 1)
	q.Notify(end, func(err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ErrSlaveTimeout
	}
}

// Notify is Await without a waiting goroutine. It calls done once, perhaps before it
// returns. done must neither block nor call the quorum.
func (q *Quorum) Notify(end offset, done func(error)) {
	cfg := q.config()
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.closed:
		done(ErrSlaveTimeout)
	case q.storedLocked(cfg, end):
		done(nil)
	case q.set == nil && 1+q.countLocked(func(s *slave) bool { return s.near(end) }) < cfg.Copies:
		done(ErrNoSlave)
	default:
		q.waiters = append(q.waiters, waiter{end, time.Now().Add(cfg.AckTimeout), done})
		if len(q.waiters) == 1 {
			q.expireInLocked(cfg.AckTimeout)
		}
	}
}

func (q *Quorum) expireInLocked(d time.Duration) {
	if q.expiry == nil {
		q.expiry = time.AfterFunc(d, q.expire)
	} else {
		q.expiry.Reset(d)
	}
}

// near reports whether a classic slave can be expected to reach end soon.
func (s *slave) near(end offset) bool {
	return (s.acked == 0 || s.acked >= s.start) && end-max(s.acked, s.start) < maxGap
}

func (q *Quorum) countLocked(match func(*slave) bool) (n int) {
	for _, s := range q.slaves {
		if match(s) {
			n++
		}
	}
	return n
}

// storedLocked reports whether the log up to end has enough copies.
func (q *Quorum) storedLocked(cfg *Config, end offset) bool {
	if q.set != nil {
		return q.set.stored(cfg, end)
	}
	return 1+q.carriedLocked(end) >= cfg.Copies
}

// carriedLocked counts the connections over which the byte before end was acknowledged. A
// classic connection names no broker, so what its first report claims does not count.
func (q *Quorum) carriedLocked(end offset) int {
	return q.countLocked(func(s *slave) bool { return s.start < end && end <= s.acked })
}

// releaseLocked ends the waiters that match with err.
func (q *Quorum) releaseLocked(err error, match func(waiter) bool) {
	q.waiters = slices.DeleteFunc(q.waiters, func(w waiter) bool {
		if !match(w) {
			return false
		}
		w.done(err)
		return true
	})
}

// expire ends the waiters whose time is over. One timer serves them all.
func (q *Quorum) expire() {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	q.releaseLocked(ErrSlaveTimeout, func(w waiter) bool { return !now.Before(w.deadline) })
	if len(q.waiters) > 0 {
		q.expireInLocked(q.waiters[0].deadline.Sub(now))
	}
}

// update runs change under the lock and then confirms what has enough copies. It does
// nothing after the term.
func (q *Quorum) update(change func()) {
	cfg := q.config()
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return
	}
	change()
	if q.set != nil {
		q.reviewLocked(cfg)
	} else if q.limitsReads {
		q.limitReadsLocked(cfg)
	}
	q.releaseLocked(nil, func(w waiter) bool { return q.storedLocked(cfg, w.end) })
}

// review applies what has changed without a report: the time and the settings.
func (q *Quorum) review() { q.update(func() {}) }

// limitReadsLocked hides a message from the consumers of a classic master until it has its
// copies. After a takeover another message would get its queue offset, and a running
// consumer would skip that one. A slave that is gone or late hides nothing: no controller
// would remove it, so consumers would stand still until it returns.
func (q *Quorum) limitReadsLocked(cfg *Config) {
	end, now, acked := endOf(q.log), time.Now(), make([]offset, 0, 8)
	for _, s := range q.slaves {
		if s.acked >= s.goal {
			s.goal, s.goalTime = end, now
		}
		if s.near(end) && now.Sub(s.goalTime) <= cfg.AckTimeout {
			acked = append(acked, s.acked)
		}
	}
	limit := unlimited
	if awaited := min(cfg.Copies-1, len(acked)); awaited > 0 {
		slices.Sort(acked)
		limit = acked[len(acked)-awaited]
	}
	if limit != q.shown {
		q.shown = limit
		q.log.Confirm(limit)
	}
}

// add counts a new connection. It replaces an older one of the same controller id.
func (q *Quorum) add(s *slave) {
	q.update(func() {
		if i := slices.IndexFunc(q.slaves, func(o *slave) bool { return o.id == s.id }); i >= 0 && q.set != nil {
			q.slaves[i].stop()
			q.slaves = slices.Delete(q.slaves, i, i+1)
		}
		s.goal, s.goalTime = endOf(q.log), time.Now()
		q.slaves = append(q.slaves, s)
	})
}

func (q *Quorum) remove(s *slave) {
	q.update(func() { q.slaves = slices.DeleteFunc(q.slaves, func(o *slave) bool { return o == s }) })
}

func (q *Quorum) acknowledge(s *slave, end offset) {
	q.update(func() {
		s.acked = end
		q.most = max(q.most, q.carriedLocked(end))
	})
}

// drained reports whether every connected slave has the whole log.
func (q *Quorum) drained() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.countLocked(func(s *slave) bool { return s.acked < endOf(q.log) }) == 0
}

// close ends the term.
func (q *Quorum) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.releaseLocked(ErrSlaveTimeout, func(waiter) bool { return true })
	if q.expiry != nil {
		q.expiry.Stop()
	}
}
