package ops

import (
	"sync"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/base"
)

const (
	// So many pulls at most are fresh for one message, and in all. They delay the sender's response.
	freshPerMessage = 4
	maxFresh        = 64
	// maxAssisted is the longest run of sends whose goroutine dispatches it. Waking the dispatcher costs a
	// longer run little, and lets another core do the work.
	maxAssisted = 32
	// assistedAfterPoll is for how many runs that continues after a long poll has ended: its consumer returns soon.
	assistedAfterPoll = 32
)

// freshPulls are woken pulls whose messages have just been written, and so are in memory. The goroutine
// that has dispatched the messages resumes them, and writes their responses. That is mostly the one
// that has read the send, so a message reaches its consumer without waking a second thread.
type freshPulls struct {
	wg      sync.WaitGroup // counts them until they are resumed
	waiting atomic.Int32   // len(pulls)
	credit  atomic.Int32   // see assistedAfterPoll

	ever atomic.Uint64 // how many there have been

	pulls []*pull // guarded by holds.mu
}

// add reports whether there was room for p. The caller holds holds.mu.
func (f *freshPulls) add(p *pull) bool {
	if len(f.pulls) == maxFresh {
		return false
	}
	f.wg.Add(1)
	f.waiting.Add(1)
	f.ever.Add(1)
	f.pulls = append(f.pulls, p)
	return true
}

// A delivery is pooled memory for AfterArrivals.
type delivery struct {
	pulls  []*pull
	outbox base.Outbox
}

var deliveries = sync.Pool{New: func() any { return new(delivery) }}

// AfterArrivals resumes the pulls for which Arrived has found fresh messages; see store.Events.AfterArrivals.
func (b *Broker) AfterArrivals() {
	h := b.holds
	if h.fresh.waiting.Load() == 0 {
		return
	}
	d := deliveries.Get().(*delivery)
	h.mu.Lock()
	d.pulls, h.fresh.pulls = h.fresh.pulls, d.pulls
	h.fresh.waiting.Store(0)
	h.mu.Unlock()
	if n := len(d.pulls); n > 0 { // another goroutine may have taken them
		defer h.fresh.wg.Add(-n)
	}
	for _, p := range d.pulls {
		if !p.resumeAtOnce(&d.outbox) {
			h.wakers.add(p)
		}
	}
	d.outbox.Flush()
	clear(d.pulls)
	d.pulls = d.pulls[:0]
	deliveries.Put(d)
}

// isAwaited reports whether a consumer probably waits for the next messages.
func (b *Broker) isAwaited() bool {
	credit := &b.holds.fresh.credit
	if b.holds.count.Load() > 0 || b.pops.AnyWaits() {
		if credit.Load() != assistedAfterPoll {
			credit.Store(assistedAfterPoll)
		}
		return true
	}
	return credit.Load() > 0 && credit.Add(-1) >= 0
}

// endedPolls changes when a new message ends a long poll.
func (b *Broker) endedPolls() uint64 { return b.holds.fresh.ever.Load() + b.pops.Wakeups() }
