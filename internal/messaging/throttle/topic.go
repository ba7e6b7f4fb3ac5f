package throttle

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
)

const (
	// Patience is how long a send waits for its topic's limit. Clients give up after three seconds.
	Patience = time.Second
	// followTime bounds how long after the first message of a request the others may follow it.
	// Without a bound, a producer that marks all its sends as followers would never be slowed.
	followTime = 3 * time.Second
	// floodLength is the number of waiting sends from which rejections are spread; see Topic.isFloodedLocked.
	floodLength = 64
)

// ErrOverLimit rejects a send that has waited in vain, or for which there is no room to wait.
var ErrOverLimit = errors.New("the send limit is exceeded")

// A Send is a message or a batch, as far as a limit is concerned.
type Send struct {
	Messages, Bytes int            // what counts against the limit
	Size            int            // its bytes in memory
	From            netip.AddrPort // its connection
	Indirect        bool           // a relay or an old master passes it on
	// Follows says that the send belongs to a request whose first message has passed. It counts,
	// but does not wait: a request that is stored in part would be repeated as a whole.
	Follows bool
}

// A Topic lets sends pass at the topic's rates, in the order of their arrival. A send passes when
// both buckets have a token, whatever its size, so small sends cannot starve a large one.
type Topic struct {
	limits  *Limits
	name    string
	changed chan struct{} // wakes serve
	taken   int64         // of the room; guarded by limits.room.mu

	mu               sync.Mutex
	limit            metadata.SendLimit
	messages, bytes  bucket
	filledAt         time.Time
	passedAt         time.Time // of the last send that was no follower
	line             []*waitingSend
	waiting          int  // the sends in line that have not ended
	serving          bool // serve runs; it may be storing a send that has left the line
	delayed, refused int64
}

type waitingSend struct {
	Send
	deadline time.Time
	then     func(error) // nil once the wait has ended; guarded by Topic.mu
}

func (t *Topic) set(limit metadata.SendLimit) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.fillLocked()
	t.limit = limit
	t.messages.setRate(limit.Messages, limit.Messages > 0)
	t.bytes.setRate(limit.Bytes, limit.Bytes > 0)
	base.Signal(t.changed)
}

// Enter lets a send pass or rejects it, and never blocks. If the send has to wait instead, Enter
// calls hold, which makes the send independent of its caller's memory. Another goroutine later
// calls the result of hold, with nil or ErrOverLimit. The next send passes when that call has returned,
// so sends that are stored in it keep their order.
func (t *Topic) Enter(s Send, hold func() (then func(error))) (waits bool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.fillLocked()
	switch {
	case s.Follows && now.Sub(t.passedAt) < followTime:
		t.chargeLocked(s, 1)
		return false, nil
	case !t.serving && t.untilOpenLocked() == 0:
		t.passLocked(s)
		return false, nil
	case !t.limits.room.take(t, s):
		return false, t.refuseLocked()
	}
	w := &waitingSend{s, now.Add(Patience), hold()}
	if t.isFloodedLocked(s) {
		time.AfterFunc(Patience-rand.N(Patience/2), func() { t.refuseEarly(w) })
	}
	t.line, t.waiting = append(t.line, w), t.waiting+1
	if !t.serving {
		t.serving = true
		t.limits.lines.Go(t.serve)
	}
	return true, nil
}

// isFloodedLocked reports whether more sends like s wait than can pass within the Patience. Further
// ones are rejected at random times in its second half. Otherwise a burst would be rejected in one
// moment and be sent again in the next, and hold up its connection once in every second.
func (t *Topic) isFloodedLocked(s Send) bool {
	exceeds := func(each int, limit int64) bool { return limit > 0 && int64(t.waiting)*int64(each) > limit }
	return t.waiting >= floodLength && (exceeds(s.Messages, t.limit.Messages) || exceeds(s.Bytes, t.limit.Bytes))
}

// refuseEarly ends the wait of a send anywhere in the line. serve skips it later.
func (t *Topic) refuseEarly(w *waitingSend) {
	t.mu.Lock()
	if w.then == nil || t.limit == (metadata.SendLimit{}) {
		t.mu.Unlock()
		return
	}
	ended, err := t.endLocked(w), t.refuseLocked()
	t.limits.lines.Add(1) // serve is counted while w is in line, so Stop has not returned
	defer t.limits.lines.Done()
	t.mu.Unlock()
	ended.then(err)
	t.limits.room.give(t, ended.Send)
}

// endLocked returns a copy of w, and releases the memory that w keeps alive.
func (t *Topic) endLocked(w *waitingSend) waitingSend {
	ended := *w
	w.then = nil
	t.waiting--
	return ended
}

// Await is Enter for a caller that has a goroutine of its own.
func (t *Topic) Await(ctx context.Context, s Send) error {
	outcome := make(chan error, 1)
	waits, err := t.Enter(s, func() func(error) { return func(err error) { outcome <- err } })
	if !waits {
		return err
	}
	if err := <-outcome; err != nil || ctx.Err() == nil {
		return err
	}
	t.Refund(s) // its producer has given up, and will send it again
	return ctx.Err()
}

// Refund takes back what a send has cost that has passed and was not stored.
func (t *Topic) Refund(s Send) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.fillLocked()
	t.chargeLocked(s, -1)
	base.Signal(t.changed)
}

func (t *Topic) fillLocked() (now time.Time) {
	now = time.Now()
	t.messages.fill(now.Sub(t.filledAt))
	t.bytes.fill(now.Sub(t.filledAt))
	t.filledAt = now
	return now
}

func (t *Topic) untilOpenLocked() time.Duration { return max(t.messages.until(1), t.bytes.until(1)) }

func (t *Topic) chargeLocked(s Send, times float64) {
	t.messages.add(-times * float64(s.Messages))
	t.bytes.add(-times * float64(s.Bytes))
}

func (t *Topic) passLocked(s Send) {
	t.chargeLocked(s, 1)
	t.passedAt = t.filledAt
}

// refuseLocked counts a rejection, and returns an error that names the limit which is further off.
func (t *Topic) refuseLocked() error {
	t.refused++
	name, value := metadata.AttrSendRate, t.limit.Messages
	if value == 0 || t.bytes.until(1) > t.messages.until(1) {
		name, value = metadata.AttrSendBytes, t.limit.Bytes
	}
	return fmt.Errorf("%w: topic %s has %s=%d a second on this broker; send more slowly, or raise the limit", ErrOverLimit, t.name, name, value)
}

// serve ends the waits of the sends in line, first to last, until the line is empty.
func (t *Topic) serve() {
	for {
		first, sleep, err := t.next()
		switch {
		case first.then != nil:
			first.then(err)
			t.limits.room.give(t, first.Send)
		case sleep > 0:
			select {
			case <-time.After(sleep):
			case <-t.changed:
			}
		default:
			t.limits.mu.Lock()
			defer t.limits.mu.Unlock()
			t.limits.dropIfUnusedLocked(t)
			return
		}
	}
}

// next takes the first send from the line and returns it with its outcome, or else returns how
// long that send has yet to wait. If it returns neither, the line is empty and serve has to end.
func (t *Topic) next() (first waitingSend, sleep time.Duration, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for len(t.line) > 0 && t.line[0].then == nil {
		t.line = t.line[1:]
	}
	if len(t.line) == 0 {
		t.line, t.serving = nil, false
		return first, 0, nil
	}
	left := t.line[0].deadline.Sub(t.fillLocked())
	switch sleep = t.untilOpenLocked(); {
	case sleep == 0:
		t.passLocked(t.line[0].Send)
		t.delayed++
	case left <= 0:
		err = t.refuseLocked()
	default:
		return first, min(sleep, left), nil
	}
	return t.endLocked(t.line[0]), 0, err
}

// TopicStatus is what the limit of a topic has done since it was set. It counts a batch as one send.
type TopicStatus struct {
	Name string
	metadata.SendLimit
	Waiting          int
	Delayed, Refused int64 // a delayed send has passed after a wait
}

// Status returns the current counts.
func (t *Topic) Status() TopicStatus {
	t.mu.Lock()
	defer t.mu.Unlock()
	return TopicStatus{t.name, t.limit, t.waiting, t.delayed, t.refused}
}
