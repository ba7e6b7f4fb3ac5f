package ops

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/internal/rpc/remark"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
)

// ErrDraining refuses a send to a broker that is being taken out. Another broker may take it.
var ErrDraining = fmt.Errorf("the broker is draining: %w", ErrForbidden)

// SetDrain begins or ends the drain of this broker. Repeating it does not restart drainwire.Grace.
func (b *Broker) SetDrain(ctx context.Context, mode drainwire.Mode) error {
	return b.administer(ctx, func() error {
		if mode == drainwire.Off {
			b.env.Topics.EndDrain()
		} else {
			b.env.Topics.BeginDrain(b.env.Now(), mode == drainwire.Forced)
		}
		return b.env.Topics.Commit()
	}, func() { b.env.PermissionChanged(ctx) })
}

// A lastSend says how far into a drain the broker last took a producer's message.
type lastSend struct {
	mu    sync.Mutex
	since int64 // of that drain
	after time.Duration

	closed atomic.Pointer[metadata.Drain] // the mark that closeGrace has saved and replicated
}

// drainAge returns how long a drain has lasted. The mark may be from a clock that was ahead, so the time
// for which this process has had it counts too.
func (b *Broker) drainAge(d *metadata.Drain) time.Duration {
	return max(time.UnixMilli(b.env.Now()).Sub(time.UnixMilli(d.Since)), time.Since(d.Seen))
}

// graceLeft returns how much longer a draining broker takes sends if none arrives; it is negative afterwards.
func (b *Broker) graceLeft(d *metadata.Drain) time.Duration {
	b.lastSend.mu.Lock()
	defer b.lastSend.mu.Unlock()
	return b.lastSend.graceLocked(d) - b.drainAge(d)
}

func (s *lastSend) graceLocked(d *metadata.Drain) time.Duration {
	if d.Closed {
		return 0
	}
	if s.since != d.Since {
		return drainwire.Grace
	}
	return min(s.after+drainwire.Grace, drainwire.MaxGrace)
}

// extendGrace reports whether the grace still lasts, and then counts it from now. Its sender may have
// missed a look-up of its route. A grace that has ended stays so, since the operator may have been told.
func (b *Broker) extendGrace(d *metadata.Drain) bool {
	s := &b.lastSend
	s.mu.Lock()
	defer s.mu.Unlock()
	age := b.drainAge(d)
	if age >= s.graceLocked(d) {
		return false
	}
	s.since, s.after = d.Since, age
	return true
}

// sendsLeft returns how much longer the operator must expect sends, at this master or at the next.
//
// The next master cannot tell a send from an ack or a retry in its log, and would open the grace again.
// So the grace counts as over only when the mark says so, or when no send could have extended it.
func (b *Broker) sendsLeft(ctx context.Context, d *metadata.Drain) time.Duration {
	if left := b.graceLeft(d) + sendMargin; left > 0 {
		return left
	}
	if b.closeGrace(ctx, d) != nil {
		return drainwire.MaxGrace + sendMargin - b.drainAge(d)
	}
	return 0
}

// closeGrace notes in the mark that the grace has ended, as durably as an administrator's change.
func (b *Broker) closeGrace(ctx context.Context, d *metadata.Drain) error {
	if done := b.lastSend.closed.Load(); d.Closed && done != nil && done.Since == d.Since {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, closePatience)
	defer cancel()
	err := b.Administer(ctx, func() error {
		b.env.Topics.CloseDrain(d.Since)
		return b.env.Topics.Commit()
	})
	if err == nil {
		b.lastSend.closed.Store(d)
	}
	return err
}

// resumeGrace is called when the broker has become the master. It takes the last record of its log for
// the former master's last send, which cannot have been later.
func (b *Broker) resumeGrace() {
	b.lastSend.closed.Store(nil)
	d := b.env.Topics.Drain()
	if d == nil {
		return
	}
	info, _ := b.env.Store.Info() // without it, the grace counts from the beginning of the drain
	after := time.UnixMilli(info.LatestTimestamp).Sub(time.UnixMilli(d.Since))
	b.lastSend.mu.Lock()
	defer b.lastSend.mu.Unlock()
	b.lastSend.since, b.lastSend.after = d.Since, min(max(after, 0), b.drainAge(d))
}

// IsClosedByDrain reports whether the broker refuses producers because it drains.
func (b *Broker) IsClosedByDrain() bool {
	d := b.env.Topics.Drain()
	return d != nil && b.graceLeft(d) <= 0
}

// admitWhileDraining refuses a producer's message after the grace. Consumers send retries and dead
// letters too, and would otherwise be stuck with the messages that the drain waits for.
func (b *Broker) admitWhileDraining(topic string) error {
	d := b.env.Topics.Drain()
	if d == nil || IsRetryTopic(topic) || strings.HasPrefix(topic, message.DLQPrefix) || b.extendGrace(d) {
		return nil
	}
	return b.drainRefusal()
}

func (b *Broker) drainRefusal() error {
	return errorf(ErrDraining, "broker %s %s", settings.BrokerName.Of(b.env.Settings()), remark.Draining)
}
