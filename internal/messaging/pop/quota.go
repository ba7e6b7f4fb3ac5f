package pop

import (
	"maps"
	"math"
	"slices"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
)

// The messages in flight of all groups share one use of the process's base.Quota. Only a pop that reads on in a
// queue adds to them, so only that is limited. Redeliveries, changes and acks never lack memory, and a message
// that does not fit simply stays unread: it loses neither its place nor an attempt.

// What things take in memory, in bytes. TestCosts measures them.
const (
	// messageCost is for a message with a checkpoint and a line of its own. Any message may come to that.
	messageCost = 704
	// queueCost includes an ordered pop, or the one message that a queue may always have in flight.
	queueCost      = 1280
	groupTopicCost = 768 // and its names
	shortenedCost  = 96
	pollCost       = 12 << 10 // with its request and the stack of a goroutine
)

// reserveShare is the part of the remaining reserve that one queue may hold.
const reserveShare = 256

// meters count the memory of a tracker.
type meters struct {
	messages, shortened, queues *base.Meter
	// overdraft is the part of messages for which the quota had no room. It is taken from the reserve.
	overdraft atomic.Int64
}

func (m *meters) open(q *base.Quota) {
	m.messages, m.shortened, m.queues = q.Meter(base.ForMessages, "in flight"), q.Meter(base.ForMessages, "shortened"), q.Meter(base.ForOffsets, "popped queues")
}

func (m *meters) clear() {
	m.messages.Set(0)
	m.shortened.Set(0)
	m.queues.Set(0)
	m.overdraft.Store(0)
}

func (m *meters) addMessage() {
	if m.messages.Room() < messageCost {
		m.overdraft.Add(messageCost)
	}
	m.messages.Add(messageCost)
}

// removeMessages refills the reserve first.
func (m *meters) removeMessages(n int) {
	freed := int64(n) * messageCost
	m.messages.Add(-freed)
	if owed := m.overdraft.Load(); owed > 0 {
		m.overdraft.Add(-min(owed, freed))
	}
}

func (g *groupTopic) cost() int64 {
	return groupTopicCost + 3*int64(len(g.group)+len(g.topic)) + queueCost*int64(len(g.queues))
}

// checkRoom returns a base.ErrQuota if a group has not begun a queue, or with anyQueue a topic, and there is no
// memory for that. It comes before the tracker creates any state, which a rejected group would otherwise leave behind.
func (t *Tracker) checkRoom(group, topic string, queueID int32) error {
	if t.meters.queues.Room() >= queueCost {
		return nil
	}
	offsets := t.env.Offsets
	if _, hasBegun := offsets.Query(group, topic, queueID); hasBegun || (queueID == anyQueue && offsets.Has(group, topic)) {
		return nil
	}
	return offsets.CheckRoom(group, topic, queueCost)
}

// mostInFlight returns how many messages a queue may have in flight, as far as memory goes.
//
// Stuck consumers take all the room and give nothing back, and that must not stop the others. So there is a
// reserve beyond the quota, as large as the part that each use has for itself. It serves the queues that hold
// little, as those of working consumers do: each may hold a small part of what is left, and at least one message.
func (t *Tracker) mostInFlight(q *queue) int {
	m := &t.meters
	most := (m.messages.Own() - m.overdraft.Load()) / messageCost / reserveShare
	room := m.messages.Room()
	if q.gate != nil { // reading ahead of a key can fill any room, so it leaves as much as it has taken
		room = (room - m.messages.Bytes()) / 2
	}
	if room >= messageCost {
		most = max(most, int64(len(q.inFlight))+room/messageCost)
	}
	return int(min(max(most, 1), math.MaxInt32))
}

// roomIn returns how many more messages of a queue a pop may put in flight, as far as memory goes.
func (t *Tracker) roomIn(q *queue) int {
	return min(t.mostInFlight(q)-len(q.inFlight), popwire.MaxMessages)
}

// noteShortage tells the operator if a pop leaves messages of a queue unread for lack of memory.
func (g *groupTopic) noteShortage(q *queue) {
	if g.tracker.roomIn(q) > 0 {
		return
	}
	if next, _ := g.committed(q); next < g.tracker.queueEnd(q) {
		g.tracker.meters.messages.NoteRefusal()
	}
}

// shrink gives back the memory of messages that have left. Go's maps keep the size that they once had.
func (g *groupTopic) shrink() {
	const smallMap = 8
	for _, q := range g.queues {
		if q.peak <= max(smallMap, 2*len(q.inFlight)) {
			continue
		}
		q.peak, q.inFlight, q.offered = len(q.inFlight), rebuilt(q.inFlight), rebuilt(q.offered)
		if t := q.gate; t != nil {
			t.keys, t.lines, t.yields, t.ready = rebuilt(t.keys), rebuilt(t.lines), rebuilt(t.yields), slices.Clone(t.ready)
		}
	}
	if cap(g.open) > max(smallMap, 4*len(g.open)) {
		g.open = append(dueHeap(nil), g.open...)
	}
}

func rebuilt[K comparable, V any](m map[K]V) map[K]V { return maps.Collect(maps.All(m)) }
