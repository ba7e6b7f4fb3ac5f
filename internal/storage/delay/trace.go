package delay

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/message"
)

// start returns the offset at which a level resumes, and whether off, its offset
// in the file, is right. The file claims that all messages before off were
// delivered. That is checked for the last of them, and for the first unless it has
// expired. If the log lacks a copy, the level begins with its queue.
func (d *Scheduler) start(q *consumequeue.Queue, off message.QueueOffset) (from message.QueueOffset, fits bool) {
	first, end := q.Min(), q.Max()
	if off <= first { // next tells what has expired meanwhile
		return max(off, 0), off >= 0
	}
	last := d.traceClaim(q, min(off, end)-1)
	if first == 0 && last != NoTrace {
		last = min(last, d.traceClaim(q, first))
	}
	switch {
	case last == Delivered:
		return min(off, end), off <= end
	case last == Unclear && off <= end:
		return off, true
	}
	return first, false
}

// traceClaim looks for the copy of a message that the file counts as delivered. Under a
// clock that was set back, the copy got a store time before the due time. Such a record
// may also be an equal message, so it is no proof, and after a crash it does not count.
func (d *Scheduler) traceClaim(q *consumequeue.Queue, off message.QueueOffset) Trace {
	c, ok := d.search(q, off, anyCopy)
	if !ok {
		return Unclear
	}
	if t := d.env.Search(c); t != NoTrace || !d.env.CleanStop {
		return t
	}
	if c.Due = c.Stored; d.env.Search(c) == Delivered {
		return Unclear
	}
	return NoTrace
}

// Trace is what the log tells about the delivery of a message.
type Trace int

// The traces, from the weakest to the strongest.
const (
	NoTrace Trace = iota
	Unclear
	Delivered
)

// Search asks for the copy that a delivery has left in the message's own topic.
type Search struct {
	Topic, QueueID, UniqKey string                   // from the properties of the delayed message
	Stored, Due             int64                    // its times, in ms
	Before                  message.PhysicalOffset   // later records do not count
	IsCopy                  func(record []byte) bool // gets the candidates, oldest first
}

// A doubt says that messages of a level may have been delivered before the start,
// whatever the file says. A level is delivered in order, so each message is
// matched with a copy behind that of its predecessor: equal messages need a copy
// each.
type doubt struct {
	end      message.QueueOffset // of the level's queue at the start
	lastCopy message.PhysicalOffset
	// lags says that the offset is right but for the last deliveries, as after a crash or a
	// failover. Repeating those costs little, and a mistaken copy costs a message, so a copy
	// must then have the message's own level. The doubt ends at the first message without one.
	lags bool
	// needsKey says that the copy of the message before is unknown. It could be taken for that
	// of an equal message, so a time of birth does not identify a message.
	needsKey bool
}

// newDoubt returns the doubt about the messages of q from an offset on.
func (d *Scheduler) newDoubt(q *consumequeue.Queue, from message.QueueOffset, lags bool) *doubt {
	x := &doubt{end: q.Max(), lags: lags}
	if from > q.Min() && from < x.end {
		x.lastCopy = d.copyOf(q, from-1)
	}
	x.needsKey = lags && max(from, q.Min()) > 0 && x.lastCopy == 0
	return x
}

// maxEqual is how many messages in a row copyOf looks at that have several copies.
const maxEqual = 256

// copyOf returns the position of the copy of a message that was delivered, or 0 if it is unknown.
//
// Clients send a message again when its send has failed, as all do while a SYNC_MASTER lacks its
// slave. Each of the equal messages has a copy. If a later one were taken for this one's, all that
// was delivered in between would be delivered again. So copyOf goes back to a message whose copy is
// certain, and from there gives each message the next copy. If there is no such message, it returns
// the last copy, which repeats messages and loses none.
func (d *Scheduler) copyOf(q *consumequeue.Queue, off message.QueueOffset) (last message.PhysicalOffset) {
	level := strconv.Itoa(int(q.ID()) + 1)
	var passed [][]message.PhysicalOffset // the copies that each message may have left, the latest message first
	for at := off; at >= q.Min() && len(passed) < maxEqual; at-- {
		var copies []message.PhysicalOffset
		trace := d.trace(q, at, func(c *message.Ext, due int64) bool {
			if at == off {
				last = max(last, c.PhysicalOffset)
			}
			if own, _ := c.Properties.Get(message.PropDelay); own == level && c.StoreTimestamp >= due {
				copies = append(copies, c.PhysicalOffset)
			}
			return false
		})
		if trace == Unclear || len(copies) == 0 {
			break
		}
		if passed = append(passed, copies); len(copies) == 1 || at == 0 {
			return cmp.Or(matchInOrder(passed), last)
		}
	}
	return last
}

// matchInOrder gives each message, from the last in the list to the first, its first copy after that of
// the message before. It returns the copy of the first in the list, or 0 if a message is left without one.
func matchInOrder(candidates [][]message.PhysicalOffset) (at message.PhysicalOffset) {
	for _, copies := range slices.Backward(candidates) {
		i, _ := slices.BinarySearch(copies, at+1)
		if i == len(copies) {
			return 0
		}
		at = copies[i]
	}
	return at
}

// deliveredBefore reports whether the log had a copy of a message at the start.
// Call it for the offsets of a level in rising order.
func (d *Scheduler) deliveredBefore(level int, q *consumequeue.Queue, off message.QueueOffset) bool {
	x := d.doubts[level]
	if x == nil || off >= x.end {
		return false
	}
	found := d.trace(q, off, func(c *message.Ext, due int64) bool {
		// Any message with the same body looks like an anonymous one. A crash
		// repeats few deliveries, so such a copy is not trusted after one.
		anonymous := (c.BornTimestamp == 0 || x.needsKey) && c.Properties.UniqKey() == ""
		isUntrusted := anonymous && (x.lags || !d.env.CleanStop)
		// The copy of another message must not count, or this one would never be delivered.
		isOfEarlierMessage := c.PhysicalOffset <= x.lastCopy || c.StoreTimestamp < due
		if isUntrusted || isOfEarlierMessage {
			return false
		}
		if own, _ := c.Properties.Get(message.PropDelay); x.lags && own != strconv.Itoa(level) {
			return false
		}
		x.lastCopy = c.PhysicalOffset
		return true
	}) == Delivered
	base.ReachedIf(found, "delayed-message-was-delivered-before-the-start")
	if x.lags && !found {
		delete(d.doubts, level)
	}
	return found
}

func anyCopy(*message.Ext, int64) bool { return true }

// trace looks for the copy that the delivery of a message left in its own topic
// before the start. It passes the messages that look like one to accept, oldest
// first and with the time when the message was due, until that returns true.
func (d *Scheduler) trace(q *consumequeue.Queue, off message.QueueOffset, accept func(c *message.Ext, due int64) bool) Trace {
	c, ok := d.search(q, off, accept)
	if !ok {
		return Unclear
	}
	return d.env.Search(c)
}

// search returns what trace asks for, if the message can be read.
func (d *Scheduler) search(q *consumequeue.Queue, off message.QueueOffset, accept func(c *message.Ext, due int64) bool) (Search, bool) {
	u, err := q.PlaceAt(off)
	if err != nil || !u.Valid() {
		return Search{}, false
	}
	m, err := d.env.Read(q, u)
	if err != nil {
		return Search{}, false
	}
	if d.env.IsCorrected(u.Physical, m.StoreTimestamp) { // its copy may have any earlier time
		return Search{}, false
	}
	due := int64(q.TagsOf(u.Unit))
	topic, _ := m.Properties.Get(message.PropRealTopic)
	id, _ := m.Properties.Get(message.PropRealQueueID)
	isCopy := func(rec []byte) bool {
		c, err := message.Decode(rec)
		return err == nil && c.PhysicalOffset > m.PhysicalOffset && c.PhysicalOffset < d.startEnd &&
			wasSentTo(&c.Message, id) && sameContent(&c.Message, &m.Message) && accept(&c, due)
	}
	return Search{Topic: topic, QueueID: id, UniqKey: m.UniqKey(), Stored: m.StoreTimestamp, Due: due, Before: d.startEnd, IsCopy: isCopy}, true
}

// wasSentTo reports whether a message was sent to a queue. It is in another if that queue was dropped during its delay.
func wasSentTo(m *message.Message, queueID string) bool {
	named, _ := m.Properties.Get(message.PropRealQueueID)
	return named == queueID || strconv.Itoa(int(m.QueueID)) == queueID
}

// sameContent compares the fields that no broker changes when it delivers a message.
func sameContent(a, b *message.Message) bool {
	for _, name := range []string{message.PropUniqKey, message.PropKeys, message.PropTags} {
		x, _ := a.Properties.Get(name)
		if y, _ := b.Properties.Get(name); x != y {
			return false
		}
	}
	return a.BornTimestamp == b.BornTimestamp && a.ReconsumeTimes == b.ReconsumeTimes && a.Flag == b.Flag && bytes.Equal(a.Body, b.Body)
}
