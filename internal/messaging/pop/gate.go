package pop

import (
	"hash/crc32"
	"slices"

	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
)

// A keyHash stands for a message group. One CRC-32 is too short for that: two of 10 000 message groups
// share it in one queue of a hundred, and would wait for each other. So the upper half is a second CRC.
type keyHash = uint64

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func hashKey(group []byte) keyHash {
	return joinKey(crc32.ChecksumIEEE(group), crc32.Checksum(group, castagnoli))
}

func joinKey(lower, upper uint32) keyHash { return keyHash(upper)<<32 | keyHash(lower) }

// A gate lines up the messages in flight of a queue by their keys, for a group that is ordered by key.
// A message stays in its line from its admission until its ack, under whichever checkpoint it is.
// A queue has a gate only while such messages are in flight.
type gate struct {
	keys  map[message.QueueOffset]keyHash
	lines map[keyHash][]message.QueueOffset // each is sorted, and none is empty
	// ready has, sorted, the offered messages that a pop may deliver. They are the first of their line,
	// or are in no line because they were popped before the group was ordered by key.
	ready []message.QueueOffset
	// yields has the keys whose first message waits for a message in another queue; see gate_retries.go.
	yields map[keyHash]bool
}

// insertSorted adds off to a sorted list, unless it is there.
func insertSorted(list []message.QueueOffset, off message.QueueOffset) []message.QueueOffset {
	i, found := slices.BinarySearch(list, off)
	if found {
		return list
	}
	return slices.Insert(list, i, off)
}

// deleteSorted removes off from a sorted list, if it is there. That is cheap for the first entry.
func deleteSorted(list []message.QueueOffset, off message.QueueOffset) []message.QueueOffset {
	switch i, found := slices.BinarySearch(list, off); {
	case !found:
		return list
	case i == 0:
		return list[1:]
	default:
		return slices.Delete(list, i, i+1)
	}
}

// has reports whether a message is in a line. t may be nil.
func (t *gate) has(off message.QueueOffset) bool {
	if t == nil {
		return false
	}
	_, ok := t.keys[off]
	return ok
}

// isBehind reports whether a message has to wait for another one of its key.
func (t *gate) isBehind(off message.QueueOffset) bool {
	key, ok := t.keys[off]
	return ok && (t.lines[key][0] != off || t.yields[key])
}

// numReady returns how many messages a pop may deliver. t may be nil.
func (t *gate) numReady() int {
	if t == nil {
		return 0
	}
	return len(t.ready)
}

// keysOf returns the halves of the keys for the record of k, or nil if none of its messages is in a line.
// A message that has left k gets 0, which recovery does not use. t may be nil.
func (t *gate) keysOf(k *checkPoint) (lower, upper []uint32) {
	if t == nil || !slices.ContainsFunc(k.distances, func(d message.QueueOffset) bool { return t.has(k.Start + d) }) {
		return nil, nil
	}
	lower, upper = make([]uint32, len(k.distances)), make([]uint32, len(k.distances))
	for i, d := range k.distances {
		key := t.keys[k.Start+d]
		lower[i], upper[i] = uint32(key), uint32(key>>32)
	}
	return lower, upper
}

// enterGate puts a message into the line of its key, unless it is in a line already.
func (g *groupTopic) enterGate(q *queue, off message.QueueOffset, key keyHash) {
	if q.gate == nil {
		q.gate = &gate{keys: make(map[message.QueueOffset]keyHash), lines: make(map[keyHash][]message.QueueOffset), yields: make(map[keyHash]bool)}
		if q.retry != popwire.NotRetried {
			g.gatedRetries++
		}
		for offered := range q.offered {
			q.gate.ready = insertSorted(q.gate.ready, offered)
		}
	}
	t := q.gate
	if t.has(off) {
		return
	}
	line := insertSorted(t.lines[key], off)
	t.keys[off], t.lines[key] = key, line
	if len(line) > 1 {
		// After the consumer offset was set back, a message may enter before one that was ready.
		t.ready = deleteSorted(t.ready, line[1])
	}
	if t.isBehind(off) { // it may have been offered before it had a line
		t.ready = deleteSorted(t.ready, off)
	}
	g.arbitrate(key)
}

// markReady lets pops deliver an offered message, unless it has to wait for an earlier one of its key.
func (g *groupTopic) markReady(q *queue, off message.QueueOffset) {
	if key, ok := q.gate.keys[off]; ok {
		g.arbitrate(key)
	}
	if !q.offered[off] || q.gate.isBehind(off) {
		return
	}
	q.gate.ready = insertSorted(q.gate.ready, off)
	g.tracker.polls.wakeGroup(g.group, q.topic, q.id)
}

// leaveGate removes messages that have ended from their lines, and makes the next of each key ready.
func (g *groupTopic) leaveGate(q *queue, offsets ...message.QueueOffset) {
	t := q.gate
	if t == nil {
		return
	}
	for _, off := range offsets {
		key, ok := t.keys[off]
		if !ok {
			continue
		}
		delete(t.keys, off)
		line := deleteSorted(t.lines[key], off)
		if len(line) == 0 {
			delete(t.lines, key)
			delete(t.yields, key)
			g.arbitrate(key)
			continue
		}
		t.lines[key] = line
		g.markReady(q, line[0])
	}
	if len(t.keys) > 0 {
		return
	}
	q.gate = nil
	if q.retry != popwire.NotRetried {
		g.gatedRetries--
	}
	// If the group is no longer ordered by key, its pops have waited for this before they read on.
	committed, _ := g.committed(q)
	if _, end := g.tracker.queueRange(q.topic, q.id); committed < end {
		g.tracker.polls.wakeGroup(g.group, q.topic, q.id)
	}
}
