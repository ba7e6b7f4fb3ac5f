package base

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Signal sends on a channel of capacity 1, unless a value waits there already.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Sleep waits for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// Rest returns how long to pause after work that began at a moment, so that the work takes a small share of the
// time. A hang of the process or its disk looks like long work, so the pause is a minute at most.
func Rest(began time.Time, factor time.Duration) time.Duration {
	return min(factor*time.Since(began), time.Minute)
}

// Every calls f once per interval until stop is closed.
func Every(stop <-chan struct{}, interval time.Duration, f func()) {
	t := time.NewTicker(interval)
	defer t.Stop()
	for {
		select {
		case <-stop:
			return
		case <-t.C:
			f()
		}
	}
}

// Broadcast wakes any number of waiters. Without waiters, Wake is one atomic load.
type Broadcast struct {
	waiting atomic.Bool
	mu      sync.Mutex
	ch      chan struct{}
}

// Wait returns a channel that the next Wake closes. Call it before checking the
// condition.
func (b *Broadcast) Wait() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch == nil {
		b.ch = make(chan struct{})
	}
	b.waiting.Store(true)
	return b.ch
}

// Wake wakes the present waiters.
func (b *Broadcast) Wake() {
	if !b.waiting.Load() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting.Store(false)
	if b.ch != nil {
		close(b.ch)
		b.ch = nil
	}
}

// IsClosed reports whether a channel is closed on which nothing is sent. A nil channel is open.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
