package pop

import (
	"maps"
	"math"
	"slices"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// A retry topic has a longer name than its topic, so the copy of a message that nearly fills a log
// file does not fit in one. Such a message is redelivered in place: it stays in flight under its
// expired checkpoint until a pop of its queue moves it to a new one. The checkpoint counts the
// deliveries, because the record cannot. Recovery needs nothing else: it restores the expired
// checkpoint, and the copy is rejected again.

// canHaveRetryTopic is false for an LMQ whose name is too long for that, or has characters that
// no topic may have. All its messages are redelivered in place.
func (g *groupTopic) canHaveRetryTopic() bool {
	return !message.IsLight(g.topic) || metadata.ValidTopic(g.topics[popwire.RetriedV1]) == nil
}

// isAbandoned reports whether all messages in flight of such an LMQ wait for the next pop. They
// expire as unread messages do: a device that never returns must not stop retention.
func (g *groupTopic) isAbandoned(q *queue) bool {
	return len(q.offered) == len(q.inFlight) && !g.canHaveRetryTopic()
}

// offerInPlace lets the next pop of its queue take a message that is in flight.
func (g *groupTopic) offerInPlace(q *queue, off message.QueueOffset) {
	if q.offered == nil {
		q.offered = make(map[message.QueueOffset]bool)
	}
	q.offered[off] = true
	g.tracker.polls.wakeGroup(g.group, q.topic, q.id)
}

// readOffered returns the first message of a queue that is offered in place, with its deliveries
// counted. The record is nil if the message has expired or is damaged.
func (g *groupTopic) readOffered(q *queue, room store.Room) (off message.QueueOffset, record []byte, err error) {
	off = slices.Min(slices.Collect(maps.Keys(q.offered)))
	if record, err = g.readRecord(q, off, room); record == nil {
		return off, nil, err
	}
	m, err := message.Decode(record)
	if err != nil {
		return off, nil, err
	}
	earlier := int64(max(m.ReconsumeTimes, 0)) + int64(q.inFlight[off].repeats)
	m.ReconsumeTimes = q.inFlight[off].countAttempt(int32(min(earlier, math.MaxInt32)))
	encoder := message.Encoder{MaxMessageSize: len(record)}
	counted, err := encoder.Append(nil, &m.Message)
	if err != nil { // the message matters more than its count
		return off, record, nil
	}
	message.Patch(counted, m.QueueOffset, m.PhysicalOffset, m.StoreTimestamp)
	return off, counted, nil
}

// popInPlace delivers one offered message. The pop takes nothing else from that queue, because a
// response has one first offset for each queue.
func (r *popCall) popInPlace(q *queue) error {
	from, _ := r.committed(q)
	r.countRest(q, from)
	off, record, err := r.readOffered(q, r)
	if err != nil {
		if r.req.Memory.Denied() { // the pop waits for memory and reads again
			return nil
		}
		return err
	}
	old := q.inFlight[off]
	if record == nil {
		r.res.Skipped = true
		return r.acknowledge(old, off)
	}
	if len(r.res.Messages) == 0 {
		r.res.Time = max(r.tracker.env.Now(), r.minPopTime, old.Time+1)
	}
	if r.res.Time <= old.Time { // recovery takes the checkpoint with the later time
		r.res.Rest++
		return nil
	}
	if err := r.noteShortened(old, off); err != nil {
		return err
	}
	k := r.newCheckPoint(q, off, r.res.Time, r.req.Invisible.Milliseconds())
	k.distances, k.repeats = []message.QueueOffset{0}, old.countAttempt(old.repeats)
	if err := r.openCheckPoint(k, 0); err != nil {
		return err
	}
	r.counts.Redelivered++
	r.res.Rest += int64(len(q.offered))
	r.add(popwire.Message{Record: record, Handle: k.handle(off)})
	return nil
}

func (r *popCall) peekInPlace(q *queue) error {
	_, record, err := r.readOffered(q, r)
	if err != nil && r.req.Memory.Denied() {
		r.res.Rest++
		return nil
	}
	if record != nil {
		r.add(popwire.Message{Record: record})
	}
	return err
}
