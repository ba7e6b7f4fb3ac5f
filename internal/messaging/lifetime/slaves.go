package lifetime

import (
	"time"

	"github.com/gantrymq/gantry/message"
)

// inFlightInterval is how long the position of the messages in flight is reused for slaves. They ask twice a second,
// and finding it takes the lock of every popped topic.
const inFlightInterval = 2 * time.Second

// keptForSlaves is a position that slaves get, with the time and Groups.Changes at which it was found.
type keptForSlaves struct {
	from   message.PhysicalOffset
	at     time.Time
	groups uint64
}

// KeepForSlaves returns the position from which slaves must keep the log for messages in flight and
// for groups with keep.unread, or nil if there are neither. A slave does not know the messages in
// flight, and its copy of the offsets has passed them. After a fail-over it has to redeliver them.
func (k *Keeper) KeepForSlaves() *message.PhysicalOffset {
	if from := min(k.unreadForSlaves(), k.inFlightForSlaves()); from != Nothing {
		return &from
	}
	return nil
}

// unreadForSlaves returns the position for the groups with keep.unread. It may be reserveInterval old, which only
// keeps more.
func (k *Keeper) unreadForSlaves() message.PhysicalOffset {
	now, groups := time.Now(), k.env.Groups.Changes()
	if last := k.forSlaves.unread.Load(); last != nil && last.groups == groups && now.Sub(last.at) < reserveInterval {
		return last.from
	}
	from := Nothing
	if len(k.env.Groups.KeepingUnread()) > 0 {
		if !k.env.KnowsInFlight() {
			return Unknown
		}
		dispatched := k.env.Store.Stats().DispatchedTo
		from = min(dispatched, Oldest(k.unreadHolds()))
	}
	k.forSlaves.unread.Store(&keptForSlaves{from, now, groups})
	return from
}

// inFlightForSlaves repeats its last result while the messages in flight are not known, so that
// a master which stops does not leave its slaves with a hold on their whole log.
func (k *Keeper) inFlightForSlaves() message.PhysicalOffset {
	last := k.forSlaves.inFlight.Load()
	if last != nil && (time.Since(last.at) < inFlightInterval || !k.env.KnowsInFlight()) {
		return last.from
	}
	if !k.env.KnowsInFlight() {
		return Unknown
	}
	from := Oldest(k.env.InFlight())
	k.forSlaves.inFlight.Store(&keptForSlaves{from: from, at: time.Now()})
	return from
}

// KeepForMaster gives a slave the result of its master's KeepForSlaves. It is nil too for a master
// that does not tell, such as a Java broker.
func (k *Keeper) KeepForMaster(from *message.PhysicalOffset) {
	if from == nil {
		from = new(Nothing)
	}
	k.ofMaster.Store(from)
}

// masterHolds returns what a slave keeps for its master. After a restart the slave does not know
// that until it has reached the master.
func (k *Keeper) masterHolds() []Hold {
	switch from := k.ofMaster.Load(); {
	case k.env.IsMaster():
	case from != nil:
		return []Hold{{Kind: Master, From: *from}}
	case len(k.env.Groups.KeepingUnread()) > 0:
		return []Hold{{Kind: Master, From: Unknown, Why: "this slave has not reached its master since it started"}}
	}
	return nil
}
