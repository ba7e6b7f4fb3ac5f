// Package forks keeps consumers from skipping messages after the log may have lost its end.
//
// A crash, a promotion of a replica that lagged, or a restore can lose messages that consumers have read.
// The broker then gives their queue offsets to new messages. The fork is the position in the log at
// which that begins. Package replica decides when there is one (in its forks.go), and keeps it for a day.
// During that day two rules hold.
//
// A group that is ahead goes back. A consumer that has kept running would pull and commit after the fork,
// and skip the new messages. A request does not say from which master its offset is. So an offset after a
// fork counts only if this broker has given it out: in the response to a pull, by an administrator's seek,
// or to a client that has looked it up. A [Guard] remembers those offsets, and sets the others back,
// as a rule to the group's stored offset; see [Guard.Check]. offsets.Keeper.IsAhead leaves out the groups
// that are exempt, such as those that broadcast.
//
// If the fork is a promotion, new groups start early. The old master may have known a group that the new
// one is missing. That group looks like a new one, and would skip messages if it chose the end of a queue.
// So it is told where the queue ended when the new master last had all offsets; see [Guard.EndForNewGroup].
//
// All methods may be called concurrently.
package forks

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
)

// overlap is how long after a fork one member of a group may still be ahead, although another has
// committed an offset of the new history.
const overlap = 10 * time.Minute

// Env is what a Guard needs from its broker.
type Env struct {
	// Forks is replica.Node.Forks.
	Forks func() *replica.Forks
	// EarlyStart is replica.Node.EarlyStart.
	EarlyStart func() (at message.PhysicalOffset, isEarly bool)
	// Stored returns the consumer offset of a group.
	Stored func(metadata.GroupQueue) (offset message.QueueOffset, ok bool)
	// EndAt returns where a queue ended when the log ended at a position. It is not final while
	// the queue may lack records before that position.
	EndAt func(topic string, queueID int32, at message.PhysicalOffset) (end message.QueueOffset, isFinal bool)
	// FirstIfExpired returns the first offset of a queue, with its archive, if the log no longer has a position.
	FirstIfExpired func(topic string, queueID int32, at message.PhysicalOffset) (first message.QueueOffset, hasExpired bool)
}

// A Request is a pull or a commit of a clustering group.
type Request struct {
	metadata.GroupQueue
	Offset message.QueueOffset
	Client netip.AddrPort
	// MaySeek marks a pull consumer, whose application may choose any offset. It also keeps the
	// messages that it has pulled when it is set back, which a push consumer drops.
	MaySeek bool
	// IsCommit marks a commit, and not a pull. It may lag behind the consumer's pulls, or be left over
	// from before they were set back, so it is never taken for a seek.
	IsCommit bool
}

// mayBeSeek reports whether the application may have chosen the offset.
func (r Request) mayBeSeek() bool { return r.MaySeek && !r.IsCommit }

// A Guard knows which offsets after the forks are of the present history.
type Guard struct {
	env Env

	mu       sync.Mutex
	forks    *replica.Forks // to which the following belong
	ends     map[queueAt]message.QueueOffset
	served   map[metadata.GroupQueue]message.QueueOffset
	lookups  lookups
	choosers map[chooser]map[string]time.Time // when each group was told that it has no offset
}

// A queueAt is a queue at a fork.
type queueAt struct {
	base.Queue
	at message.PhysicalOffset
}

// New returns a Guard.
func New(env Env) *Guard {
	return &Guard{env: env, choosers: map[chooser]map[string]time.Time{}}
}

// IsActive reports whether the log has a fork, so that requests may have to be checked. It is cheap.
func (g *Guard) IsActive() bool { return !g.env.Forks().IsEmpty() }

// lock takes g.mu, and forgets what was given out before the forks have changed.
func (g *Guard) lock() {
	g.mu.Lock()
	if forks := g.env.Forks(); forks != g.forks {
		g.forks, g.lookups = forks, lookups{}
		g.ends, g.served = map[queueAt]message.QueueOffset{}, map[metadata.GroupQueue]message.QueueOffset{}
	}
}

// Check reports whether the offset of a request may be from a history that was lost. The group must
// then go back to the offset to.
//
// That is the stored offset, or the end of the shared history if there is none. A stored offset before the fork is
// where the group's unprocessed messages begin, and those whose retries were lost. One after the fork was checked
// when it was committed.
func (g *Guard) Check(r Request) (to message.QueueOffset, isAhead bool) {
	stored, hasStored := g.env.Stored(r.GroupQueue)
	endAtFork, kind := g.forkOf(r.GroupQueue, stored)
	if kind == passed {
		return 0, false
	}
	sharedEnd := g.sharedEnd(r, endAtFork, kind, stored, hasStored)
	if g.accept(r, max(sharedEnd, stored)) {
		return 0, false
	}
	switch {
	case !hasStored:
		return sharedEnd, true
	case r.MaySeek: // its stored offset may be very old, if it keeps its own
		return max(sharedEnd, stored), true
	}
	return stored, true
}

// sharedEnd returns the queue offset up to which a request is taken to mean the same messages in the lost history
// and the present one. That is where the queue ended at the fork, unless there is a reason to doubt earlier offsets too.
func (g *Guard) sharedEnd(r Request, endAtFork message.QueueOffset, kind forkKind, stored message.QueueOffset, hasStored bool) message.QueueOffset {
	switch {
	case hasStored && kind == mayBeEarlier:
		// Only the stored offset is known to be of this history.
		return min(endAtFork, stored)
	case !hasStored && (kind == mayBeEarlier || !r.mayBeSeek()):
		// If a promotion has lost the group's offset, its unprocessed messages may begin before the fork.
		return g.EndForNewGroup(r.GroupQueue, endAtFork)
	}
	return endAtFork
}

// accept reports whether the offset of a request is of the present history, and remembers what that
// proves of its client. Offsets up to trustedTo need no proof.
func (g *Guard) accept(r Request, trustedTo message.QueueOffset) bool {
	g.lock()
	defer g.mu.Unlock()
	if r.Offset <= max(trustedTo, g.served[r.GroupQueue]) {
		if r.mayBeSeek() { // this pull consumer has met the present history, so its later seeks count
			g.lookups.add(r.lookup(anyOffset))
		}
		return true
	}
	wasLookedUp := g.lookups.has(r.lookup(r.Offset))
	isInformedSeek := r.mayBeSeek() && g.lookups.has(r.lookup(anyOffset))
	if wasLookedUp || isInformedSeek {
		g.serveLocked(r.GroupQueue, r.Offset)
		return true
	}
	return false
}

// A forkKind says what a group must prove of its offsets in a queue.
type forkKind int

const (
	passed       forkKind = iota // nothing
	known                        // all after the fork
	mayBeEarlier                 // all after the stored offset; see replica.Fork
)

// forkOf finds the first fork that a group is not known to have passed. It returns where the queue ended
// at that fork, and its kind.
//
// Commits are checked, so a stored offset after a fork shows that the group has joined the history
// after it. That holds across restarts and failovers, which forget what was served.
func (g *Guard) forkOf(q metadata.GroupQueue, stored message.QueueOffset) (message.QueueOffset, forkKind) {
	forks := g.env.Forks()
	for i, f := range forks.List {
		end := g.endAt(queueAt{q.Queue, f.At})
		hasPassed := stored > end && !forks.Overlaps(i, overlap)
		if hasPassed {
			continue
		}
		if slices.ContainsFunc(forks.List[i:], func(f replica.Fork) bool { return f.MayBeEarlier }) {
			return end, mayBeEarlier
		}
		return end, known
	}
	return 0, passed
}

// endAt is Env.EndAt, which reads the disk, with a cache.
func (g *Guard) endAt(q queueAt) message.QueueOffset {
	g.lock()
	ends := g.ends
	end, ok := ends[q]
	g.mu.Unlock()
	if ok {
		return end
	}
	end, isFinal := g.env.EndAt(q.Topic, q.ID, q.at)
	if isFinal {
		q.Topic = strings.Clone(q.Topic) // it may be a part of a request
		g.mu.Lock()
		ends[q] = end
		g.mu.Unlock()
	}
	return end
}

// IsChecked reports whether a group's requests for a queue are still checked, so that the Guard must
// be told what it is served. Such a group has to read at the master, which learns nothing of reads at
// another replica. It may wait for the store.
func (g *Guard) IsChecked(q metadata.GroupQueue) bool {
	stored, _ := g.env.Stored(q)
	_, kind := g.forkOf(q, stored)
	return kind != passed
}

// Served notes that a group that IsChecked may continue at an offset, because of a pull or a seek.
// It does not ask the store, so a pull may call it while its records pin the log.
func (g *Guard) Served(q metadata.GroupQueue, next message.QueueOffset) {
	g.lock()
	defer g.mu.Unlock()
	g.serveLocked(q, next)
}

func (g *Guard) serveLocked(q metadata.GroupQueue, next message.QueueOffset) {
	if next > g.served[q] {
		q.Group, q.Topic = strings.Clone(q.Group), strings.Clone(q.Topic)
		g.served[q] = next
	}
}

// LookedUp notes that a client was told an offset, such as the end of a queue or that for a time. A new
// group begins there, and mqadmin commits that offset to seek a group that is offline.
func (g *Guard) LookedUp(client netip.AddrPort, topic string, queueID int32, offset message.QueueOffset) {
	if g.IsActive() {
		g.lock()
		defer g.mu.Unlock()
		q := base.Queue{Topic: topic, ID: queueID}
		g.lookups.add(lookup{client, q, offset})
		g.lookups.add(lookup{client, q, anyOffset})
	}
}

// DropTopics forgets topics whose queues were removed, because their offsets may begin again.
func (g *Guard) DropTopics(topics []string) {
	dropped := base.SetOf(topics)
	g.lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.ends, func(q queueAt, _ message.QueueOffset) bool { return dropped[q.Topic] })
	maps.DeleteFunc(g.served, func(q metadata.GroupQueue, _ message.QueueOffset) bool { return dropped[q.Topic] })
}
