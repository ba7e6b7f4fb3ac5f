package pop

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// Wait says how a request may wait.
type Wait struct {
	For time.Duration
	// Watch marks a request that takes no message, so it uses up no wake-up.
	Watch bool
	// The bounds of waiting requests: of one group, topic and queue, and of all.
	MaxInLine, MaxInAll int
}

// waiting holds the requests that wait for messages (RocketMQ: PopLongPollingService).
// A message wakes one pop in each line that could take it, and a pop that leaves
// messages behind wakes the next. Its lock is taken last of all.
type waiting struct {
	count atomic.Int64 // lets Arrived skip the lock
	ended atomic.Bool

	mu      sync.Mutex
	lines   map[place]*line
	watched map[watched]map[*line]struct{}
}

// watched is a queue in which lines expect messages; anyQueue stands for all of a topic.
type watched struct {
	topic string
	id    int32
}

const anyQueue = -1

// line has the waiters of one place, oldest first.
type line struct {
	place
	waiters []*waiter
}

type waiter struct {
	filter store.Filter
	watch  bool
	woken  chan struct{}
}

func (r *Request) place() place { return place{r.Group, r.Topic, max(r.QueueID, anyQueue)} }

func (p place) watches() [3]watched {
	retry := popwire.RetryTopics(p.group, p.topic)
	return [...]watched{{p.topic, p.id}, {retry[0], anyQueue}, {retry[1], anyQueue}}
}

// Await calls try whenever req may find messages, until try is done, the time is
// over, or EndWaits is called. more says that try left messages for other requests.
func (a *Account) Await(ctx context.Context, req *Request, wait Wait, try func() (done, more bool)) error {
	if wait.For <= 0 {
		try()
		return nil
	}
	w := &waiter{filter: req.Filter, watch: wait.Watch, woken: make(chan struct{}, 1)}
	l, err := a.waiting.enter(req.place(), w, wait)
	if err != nil {
		if done, _ := try(); done {
			return nil
		}
		return err
	}
	var done, more bool
	defer func() { a.waiting.leave(l, w, more || ctx.Err() != nil) }()
	deadline := time.NewTimer(alignWait(ctx, wait.For))
	defer deadline.Stop()
	// The first round finds what arrived before w was in its line.
	for ctx.Err() == nil {
		if done, more = try(); done || a.waiting.ended.Load() {
			return nil
		}
		select {
		case <-w.woken:
		case <-ctx.Done():
		case <-deadline.C:
			return nil
		}
	}
	return ctx.Err()
}

// alignWait lengthens a long wait to the next half second of the clock, if ctx has time
// for that. Idle consumers are then answered together, which spares wake-ups and writes.
func alignWait(ctx context.Context, d time.Duration) time.Duration {
	const long, step = 10 * time.Second, 500 * time.Millisecond
	now := time.Now()
	if limit, ok := ctx.Deadline(); d < long || ok && limit.Sub(now) < d+4*step {
		return d
	}
	return now.Add(d + step - 1).Truncate(step).Sub(now)
}

func (s *waiting) enter(p place, w *waiter, wait Wait) (*line, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.lines[p]
	switch {
	case s.count.Load() >= int64(wait.MaxInAll):
		return nil, fmt.Errorf("%w: %d in this broker (maxPopPollingSize)", popwire.ErrTooManyWaiting, wait.MaxInAll)
	case l == nil:
		l = s.openLocked(p)
	case len(l.waiters) >= wait.MaxInLine:
		return nil, fmt.Errorf("%w: %d of group %s for topic %s (popPollingSize)", popwire.ErrTooManyWaiting, wait.MaxInLine, p.group, p.topic)
	}
	l.waiters = append(l.waiters, w)
	s.count.Add(1)
	return l, nil
}

func (s *waiting) openLocked(p place) *line {
	if s.lines == nil {
		s.lines, s.watched = make(map[place]*line), make(map[watched]map[*line]struct{})
	}
	l := &line{place: p}
	s.lines[p] = l
	for _, q := range p.watches() {
		if s.watched[q] == nil {
			s.watched[q] = make(map[*line]struct{})
		}
		s.watched[q][l] = struct{}{}
	}
	return l
}

// leave takes w out of its line. It wakes the next waiter if asked to, or if w has not
// used its last wake-up.
func (s *waiting) leave(l *line, w *waiter, wakeNext bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.count.Add(-1)
	i := slices.Index(l.waiters, w)
	if l.waiters = slices.Delete(l.waiters, i, i+1); wakeNext || len(w.woken) > 0 {
		l.wake(store.AnyTags)
	}
	if len(l.waiters) > 0 {
		return
	}
	delete(s.lines, l.place)
	for _, q := range l.watches() {
		if delete(s.watched[q], l); len(s.watched[q]) == 0 {
			delete(s.watched, q)
		}
	}
}

// wake wakes the first sleeping pop that may want a message, and the watchers before it.
func (l *line) wake(tags message.TagsCode) {
	for _, w := range l.waiters {
		if (w.filter == nil || w.filter.MatchUnit(tags)) && w.wake() && !w.watch {
			return
		}
	}
}

// wake reports whether w was not woken already.
func (w *waiter) wake() bool {
	select {
	case w.woken <- struct{}{}:
		return true
	default:
		return false
	}
}

// visit calls fn with the lines that expect messages in a queue.
func (s *waiting) visit(topic string, id int32, fn func(*line)) {
	if s.count.Load() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range [...]int32{anyQueue, id} {
		for l := range s.watched[watched{topic, id}] {
			fn(l)
		}
	}
}

// Arrived wakes requests that wait for a message; see store.Events.Arrived.
func (a *Account) Arrived(m store.Arrival) {
	topic, tags := m.Topic, m.TagsCode // capturing m would copy it
	a.waiting.visit(topic, m.QueueID, func(l *line) {
		if topic == l.topic {
			l.wake(tags)
		} else {
			l.wake(store.AnyTags) // filters do not apply to retries
		}
	})
}

func (s *waiting) wakeGroup(group, topic string, id int32) {
	s.visit(topic, id, func(l *line) {
		if l.group == group {
			l.wake(store.AnyTags)
		}
	})
}

// wakeAll wakes all waiters of the groups and topics that match.
func (s *waiting) wakeAll(match func(group, topic string) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.lines {
		if match(l.group, l.topic) {
			for _, w := range l.waiters {
				w.wake()
			}
		}
	}
}

func everyPair(_, _ string) bool { return true }

// EndWaits makes Await return, now and from now on.
func (a *Account) EndWaits() {
	a.waiting.ended.Store(true)
	a.waiting.wakeAll(everyPair)
}

// Waiting returns the number of requests that wait for the group, topic and queue of req.
func (a *Account) Waiting(req *Request) int {
	a.waiting.mu.Lock()
	defer a.waiting.mu.Unlock()
	if l := a.waiting.lines[req.place()]; l != nil {
		return len(l.waiters)
	}
	return 0
}
