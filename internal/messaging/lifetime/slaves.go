package lifetime

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// This file has what master and slaves tell each other about retention, twice a second.
//
// A slave knows neither the messages in flight nor who reads, so its master tells it what to keep. A slave
// tells its master how short of space it is. If it is in sync, the master gives way for it, and the
// slave deletes only after the master has. So a failover finds nothing missing that the master had.

const (
	// forSlavesInterval is the least time between two searches for what slaves must keep. With very many offsets
	// it is longer, forSlavesReuse times as long as a search takes.
	forSlavesInterval = 2 * time.Second
	forSlavesReuse    = 50
	// slaveDiskValidity is how long a slave's report of its disk counts.
	slaveDiskValidity = 5 * time.Second
)

// Kept is what a slave keeps for its master. The first three fields are those of store.Limits.
type Kept struct {
	Wanted    message.PhysicalOffset `json:"wanted"`
	Needed    message.PhysicalOffset `json:"needed"`
	Unexpired message.PhysicalOffset `json:"unexpired"`
	// Deleted is set for a slave that is in sync. That slave gives way only before this position, where the master has.
	Deleted *message.PhysicalOffset `json:"deleted,omitempty"`
}

// Include makes a slave keep its log from a position on, however short of space it is.
func (t *Kept) Include(from message.PhysicalOffset) {
	t.Wanted, t.Needed, t.Unexpired = min(t.Wanted, from), min(t.Needed, from), min(t.Unexpired, from)
	if t.Deleted != nil {
		t.Deleted = new(min(*t.Deleted, from))
	}
}

// A SlaveDisk is what a slave reports of its disk.
type SlaveDisk struct {
	store.Shortage
	// Full says that the disk is beyond the limit at which sends are rejected. It is false again for a slave that has
	// no room for copies at all. That slave leaves the in-sync set with the next send, and the others continue.
	Full bool `json:"full,omitempty"`
}

// keptForSlaves is a position that slaves get, with the time at which it was found.
type keptForSlaves struct {
	from message.PhysicalOffset
	at   time.Time
}

// A slaveReport is the last SlaveDisk of a slave that is in sync.
type slaveReport struct {
	SlaveDisk
	address string
	at      time.Time
}

// slaves is what a master has for and of its slaves.
type slaves struct {
	kept    atomic.Pointer[Kept]
	isAsked atomic.Bool // since kept was found
	retries atomic.Pointer[keptForSlaves]

	mu      sync.Mutex
	reports map[string]slaveReport
	full    atomic.Pointer[slaveReport] // one of reports that is Full, or nil
}

// ofMaster is what a slave was last told.
type ofMaster struct {
	kept *Kept // nil if the master does not tell
	// keepFrom is what such a master keeps for messages in flight and for keep.unread, or Nothing.
	keepFrom message.PhysicalOffset
}

// KeepForSlave returns what a slave must keep. That may be some seconds old, which only keeps more.
func (k *Keeper) KeepForSlave(isInSync bool) Kept {
	k.slaves.isAsked.Store(true)
	if k.slaves.kept.Load() == nil {
		k.findKeptForSlaves()
	}
	kept := Kept{Wanted: Unknown, Needed: Unknown, Unexpired: Unknown}
	if found := k.slaves.kept.Load(); found != nil {
		kept = *found
	}
	if isInSync {
		first, _ := k.env.Store.Range()
		if k.LeftOut() != nil { // the master has not deleted what it has never had
			first = min(first, kept.Unexpired)
		}
		kept.Deleted = &first
	}
	return kept
}

// renewKeptForSlaves calls findKeptForSlaves while slaves ask, until ctx ends. Their requests must not wait for it.
func (k *Keeper) renewKeptForSlaves(ctx context.Context) {
	for pause := forSlavesInterval; base.Sleep(ctx, pause); {
		began := time.Now()
		if k.slaves.isAsked.Swap(false) {
			k.findKeptForSlaves()
		} else if !k.env.IsMaster() {
			k.slaves.kept.Store(nil)
		}
		pause = max(forSlavesInterval, base.Rest(began, forSlavesReuse))
	}
}

// findKeptForSlaves leaves the last result while the messages in flight are not known, so that a master which stops
// does not leave its slaves with a hold on their whole log.
func (k *Keeper) findKeptForSlaves() {
	dispatched := k.env.Store.Stats().DispatchedTo // read first: the holds know no later message
	if !k.env.KnowsInFlight() {
		return
	}
	needs, _ := k.env.Store.Needs() // an error concerns only the timers
	holds := slices.DeleteFunc(k.componentHolds(), func(h Hold) bool { return !isOfMaster(h.Kind) })
	l := limitsOf(append(holds, Hold{Kind: Dispatch, From: dispatched}, Hold{Kind: Delayed, From: needs.Delayed}))
	leftOut := k.LeftOut()
	forSlave := func(from message.PhysicalOffset) message.PhysicalOffset {
		from = min(from, l.Movable) // only the master copies
		// The slave may have what a group needs of the part that the master has left out.
		if leftOut != nil && from <= leftOut.To {
			return leftOut.From
		}
		return from
	}
	if k.env.KnowsInFlight() {
		k.slaves.kept.Store(&Kept{Wanted: forSlave(l.Wanted), Needed: forSlave(l.Needed), Unexpired: forSlave(l.Unexpired)})
	}
}

// isOfMaster reports whether holds of a kind follow from what consumers have done, which a master knows better than a slave.
func isOfMaster(kind Kind) bool {
	switch kind {
	case DeadLetters, Idle, InFlight, SpareDeadLetters, Transactions, Unexpired, Unread:
		return true
	}
	return false
}

// KeepForMaster gives a slave the result of its master's KeepForSlave. It is nil for a master that does not tell, such
// as a Java broker. The slave then judges the groups by its copy of their offsets, and keeps the log from keepFrom too,
// unless that is nil.
func (k *Keeper) KeepForMaster(kept *Kept, keepFrom *message.PhysicalOffset) {
	told := &ofMaster{kept, Nothing}
	if keepFrom != nil {
		told.keepFrom = *keepFrom
	}
	k.env.Offsets.CountAbsences(kept == nil)
	last := k.ofMaster.Load()
	k.ofMaster.Store(told)
	if kept != nil && last != nil && last.kept != nil && kept.givesWayTo() > last.kept.givesWayTo() && k.shortage() != (store.Shortage{}) {
		k.env.Store.Replication().CleanSoon()
	}
}

// givesWayTo returns the position before which a slave that is short of space may delete expired files.
func (t *Kept) givesWayTo() message.PhysicalOffset {
	if t.Deleted != nil {
		return *t.Deleted
	}
	return t.Needed
}

// slaveHolds returns the holds of a slave, given those of its components. After a restart the slave does not know
// what to keep until it has reached its master.
func (k *Keeper) slaveHolds(own []Hold) []Hold {
	told := k.ofMaster.Load()
	switch {
	case told == nil:
		return append(own, Hold{Kind: Master, From: Unknown, Why: "this slave has not reached its master since it started"})
	case told.kept == nil:
		return slices.Concat(own, k.groupHolds(), []Hold{{Kind: Master, From: told.keepFrom}})
	}
	kept := told.kept
	if k.goesByMaster() {
		own = slices.DeleteFunc(own, func(h Hold) bool { return isOfMaster(h.Kind) })
	}
	own = append(own, Hold{Kind: Master, From: kept.Needed})
	if kept.Wanted < kept.Needed {
		own = append(own, Hold{Kind: Idle, From: kept.Wanted})
	}
	if kept.Unexpired < kept.Needed {
		own = append(own, Hold{Kind: Unexpired, From: kept.Unexpired})
	}
	return own
}

// goesByMaster reports whether a slave keeps only what its master does, whatever its own offsets say. It takes new
// offsets only when its log has caught up. One that is far behind could never do that on a disk that its old offsets keep full.
func (k *Keeper) goesByMaster() bool {
	told := k.ofMaster.Load()
	return !k.env.IsMaster() && told != nil && told.kept != nil && told.kept.Deleted == nil && k.env.Store.Stats().DiskFull
}

// followMaster makes a slave that is in sync give way as far as its master has.
func (k *Keeper) followMaster(l store.Limits, holds []Hold) store.Limits {
	told := k.ofMaster.Load()
	if k.env.IsMaster() || told == nil || told.kept == nil || told.kept.Deleted == nil {
		return l
	}
	isTold := func(h Hold) bool { return h.Kind == Master || h.Kind == Idle || h.Kind == Unexpired }
	own := limitsOf(slices.DeleteFunc(slices.Clone(holds), isTold))
	l.Unexpired = min(own.Unexpired, max(*told.kept.Deleted, 0))
	l.Needed = max(l.Wanted, l.Unexpired)
	return l
}

// Disk returns what a slave reports to its master. A disk that cannot be measured asks for nothing.
func (k *Keeper) Disk() SlaveDisk {
	shortage, _ := k.env.Store.Shortage()
	return SlaveDisk{shortage, k.env.Store.Stats().DiskFull && k.env.Store.Replication().Writable() == nil}
}

// NoteSlaveDisk gives a master the result of a slave's Disk. The fullest disk of the in-sync set decides.
func (k *Keeper) NoteSlaveDisk(address string, disk SlaveDisk, isInSync bool) {
	s := &k.slaves
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reports[address] = slaveReport{disk, address, time.Now()}
	maps.DeleteFunc(s.reports, func(_ string, r slaveReport) bool {
		return (r.address == address && !isInSync) || time.Since(r.at) >= slaveDiskValidity
	})
	var worst store.Shortage
	var full *slaveReport
	for _, r := range s.reports {
		worst = worst.Join(r.Shortage)
		if r.Full {
			full = &r
		}
	}
	s.full.Store(full)
	k.env.Store.Replication().NoteFollowers(worst)
}

// FullSlave returns the address of a slave in sync whose disk is too full for new messages, or "". Every send asks.
func (k *Keeper) FullSlave() string {
	if r := k.slaves.full.Load(); r != nil && time.Since(r.at) < slaveDiskValidity {
		return r.address
	}
	return ""
}
