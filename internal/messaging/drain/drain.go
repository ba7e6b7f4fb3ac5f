// Package drain serves a broker that is being taken out of its cluster. It decides for how long the
// broker still takes sends, which is the grace, and lists what the broker still has, which is the
// inventory. Package metadata keeps the mark of a drain.
//
// All methods of a Tracker may be called concurrently.
package drain

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/lite"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/messaging/throttle"
	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

const (
	// sendMargin is for the sends that were admitted at the end of the grace and are not stored yet.
	sendMargin = 2 * time.Second
	// closePatience bounds the wait for the slaves to learn that the grace has ended.
	closePatience = time.Second
)

// Env holds the dependencies of a Tracker. Every field must be set.
type Env struct {
	Store       *store.Store
	Topics      *metadata.Topics
	Groups      *metadata.Groups
	Offsets     *metadata.Offsets
	Static      *statictopic.Table
	Clients     *membership.Registry
	Limits      *throttle.Limits
	DelayLevels message.DelayLevels
	Now         func() int64 // ms since 1970

	// CheckServing fails unless the broker is the master and knows its messages in flight.
	CheckServing func() error
	HasProducer  func(group, topic string) bool
	IsReadable   func() bool // by brokerPermission
	// These are the methods of ops.Broker and of its parts.
	Administer      func(ctx context.Context, change func() error) error
	Report          func(ctx context.Context, build func(Report))
	IsArchived      func(topic string) bool
	HasLeft         func(group, topic string) bool
	Flights         func(waitwire.Query) (waitwire.Flights, error)
	Admitted        func(group, topic string, queueID int32) int64
	EachOpen        func(func(waitwire.Transaction))
	IsUnserved      func(group, retryTopic string, oldest time.Duration) bool
	LiteSubscribers func(queue string) []lite.Client
}

// A Report reads queues that may begin in the archive; see ops.Report.
type Report interface {
	QueueRange(topic string, queueID int32) (first, end message.QueueOffset)
	AgeAt(topic string, queueID int32, off message.QueueOffset) (ms int64, known bool)
}

// A Tracker follows the drains of one broker.
type Tracker struct {
	env Env

	// mu guards after, which says how far into a drain the broker last took a producer's message.
	mu    sync.Mutex
	since int64 // of that drain
	after time.Duration

	closed atomic.Pointer[metadata.Drain] // the mark that closeGrace has saved and replicated
}

// New returns a Tracker.
func New(env Env) *Tracker { return &Tracker{env: env} }

// age returns how long a drain has lasted. The mark may be from a clock that was ahead, so the time
// for which this process has had it counts too.
func (t *Tracker) age(d *metadata.Drain) time.Duration {
	return max(time.UnixMilli(t.env.Now()).Sub(time.UnixMilli(d.Since)), time.Since(d.Seen))
}

// graceLeft returns how much longer a draining broker takes sends if none arrives; it is negative afterwards.
func (t *Tracker) graceLeft(d *metadata.Drain) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.graceLocked(d) - t.age(d)
}

func (t *Tracker) graceLocked(d *metadata.Drain) time.Duration {
	if d.Closed {
		return 0
	}
	if t.since != d.Since {
		return drainwire.Grace
	}
	return min(t.after+drainwire.Grace, drainwire.MaxGrace)
}

// ExtendGrace reports whether the grace still lasts, and then counts it from now. Its sender may have
// missed a look-up of its route. A grace that has ended stays so, since the operator may have been told.
func (t *Tracker) ExtendGrace(d *metadata.Drain) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	age := t.age(d)
	if age >= t.graceLocked(d) {
		return false
	}
	t.since, t.after = d.Since, age
	return true
}

// sendsLeft returns how much longer the operator must expect sends, at this master or at the next.
//
// The next master cannot tell a send from an ack or a retry in its log, and would open the grace again.
// So the grace counts as over only when the mark says so, or when no send could have extended it.
func (t *Tracker) sendsLeft(ctx context.Context, d *metadata.Drain) time.Duration {
	if left := t.graceLeft(d) + sendMargin; left > 0 {
		return left
	}
	if t.closeGrace(ctx, d) != nil {
		return drainwire.MaxGrace + sendMargin - t.age(d)
	}
	return 0
}

// closeGrace notes in the mark that the grace has ended, as durably as an administrator's change.
func (t *Tracker) closeGrace(ctx context.Context, d *metadata.Drain) error {
	if done := t.closed.Load(); d.Closed && done != nil && done.Since == d.Since {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, closePatience)
	defer cancel()
	err := t.env.Administer(ctx, func() error {
		t.env.Topics.CloseDrain(d.Since)
		return t.env.Topics.Commit()
	})
	if err == nil {
		t.closed.Store(d)
	}
	return err
}

// ResumeGrace is called when the broker has become the master. It takes the last record of its log for
// the old master's last send, which cannot have been later.
func (t *Tracker) ResumeGrace() {
	t.closed.Store(nil)
	d := t.env.Topics.Drain()
	if d == nil {
		return
	}
	info, _ := t.env.Store.Info() // without it, the grace counts from the beginning of the drain
	after := time.UnixMilli(info.LatestTimestamp).Sub(time.UnixMilli(d.Since))
	t.mu.Lock()
	defer t.mu.Unlock()
	t.since, t.after = d.Since, min(max(after, 0), t.age(d))
}

// IsClosed reports whether the broker rejects producers because it drains.
func (t *Tracker) IsClosed() bool {
	d := t.env.Topics.Drain()
	return d != nil && t.graceLeft(d) <= 0
}
