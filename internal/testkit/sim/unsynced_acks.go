package sim

import (
	"slices"
	"time"
)

// Under SYNC_FLUSH, an ack waits for no sync of its broker's disk. This file knows which acks a power
// loss can therefore undo. Their messages come again; none is skipped, and no check of that is relaxed.

const (
	// lazySync bounds the age of an ack that is not synced: 500 ms until a flush begins, and that flush.
	lazySync = 500*time.Millisecond + 20*time.Millisecond
	// slowFlush is added on a slow disk, for the syncs of one flush and of that before it.
	slowFlush = 10 * time.Second
)

// A period is the time from one moment to another.
type period struct{ from, to time.Time }

func (p period) overlaps(q period) bool { return !p.from.After(q.to) && !q.from.After(p.to) }

// notePowerLoss remembers which acks a master may have lost with its power just now.
func (h *host) notePowerLoss() {
	g := h.group
	if g == nil || !g.plan.syncs() {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if !h.isMaster && h != g.master {
		return
	}
	age := lazySync
	if h.isSlow || time.Since(h.slowUntil) < slowFlush {
		age += slowFlush
	}
	g.unsyncedAcks = append(g.unsyncedAcks, period{time.Now().Add(-age), time.Now()})
}

// slowDisk makes each sync take up to some time.
func (h *host) slowDisk(most time.Duration) (undo func()) {
	hurry := h.virtual().SlowDisk(most)
	h.isSlow = true
	return func() {
		hurry()
		h.isSlow, h.slowUntil = false, time.Now()
	}
}

// mayBeUnsynced reports whether a power loss may have undone an ack, from its request to its response.
func (g *group) mayBeUnsynced(ack period) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.ContainsFunc(g.unsyncedAcks, ack.overlaps)
}
