package pop

import (
	"errors"
	"math"
	"slices"

	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// A message that is redelivered in place is not copied to a retry topic. It stays in flight under
// its expired checkpoint until a pop of its queue moves it to a new one. The checkpoint counts the
// deliveries, because the record cannot. Recovery needs nothing else: it restores the expired
// checkpoint, and the message is offered again.
//
// That applies to all messages of an LMQ or of a group for LMQs, whose retry topics would fill the
// table of topics. It also applies to a message that nearly fills a log file: a retry topic has a
// longer name than its topic, so the copy does not fit in one. And it applies to the messages of a
// group that is ordered by key, which must keep their places; see bykey.go. Suspects are
// redelivered in place too; see custody.go.

// isLight reports whether all messages of g are redelivered in place.
func (k groupTopicKey) isLight() bool { return message.IsLight(k.topic) || message.IsLight(k.group) }

// isAbandoned reports whether all messages in flight of an LMQ or of a gate wait for the next pop. They
// expire as unread messages do: a device or a group that never returns must not stop retention.
func (g *groupTopic) isAbandoned(q *queue) bool {
	return len(q.offered) == len(q.inFlight) && (g.isLight() || q.gate != nil)
}

// awaitsOnlyPops reports whether all queues are abandoned. Such a groupTopic needs no alarm;
// Compact notices when its messages expire.
func (g *groupTopic) awaitsOnlyPops() bool {
	for _, q := range g.queues {
		if !g.isAbandoned(q) {
			return false
		}
	}
	return true
}

// offerInPlace lets the next pop of its queue take a message that is in flight.
func (g *groupTopic) offerInPlace(q *queue, off message.QueueOffset) {
	if q.offered == nil {
		q.offered = make(map[message.QueueOffset]bool)
	}
	q.offered[off] = true
	if q.gate != nil {
		g.markReady(q, off)
		return
	}
	g.tracker.polls.wakeGroup(g.group, q.topic, q.id)
}

func (q *queue) firstOffered() message.QueueOffset {
	first := message.QueueOffset(math.MaxInt64)
	for off := range q.offered {
		first = min(first, off)
	}
	return first
}

// offeredBatch returns the offered messages that a pop considers, oldest first.
func (r *popCall) offeredBatch(q *queue) (offsets []message.QueueOffset) {
	if q.gate != nil {
		return r.readyBatch(q)
	}
	for off := range q.offered {
		if r.roomFor(q.inFlight[off].nextLosses()) > 0 {
			offsets = append(offsets, off)
		}
	}
	slices.Sort(offsets)
	for len(offsets) > 0 && offsets[len(offsets)-1] >= offsets[0]+popwire.MaxMessages {
		offsets = offsets[:len(offsets)-1]
	}
	return offsets
}

// passesOffered reports whether an unordered pop reads on in a queue, because its consumer has no room for the
// messages that are offered there.
func (r *popCall) passesOffered(q *queue) bool {
	return r.req.allowance.account != nil && !r.req.Ordered && !r.req.ByKey && len(r.offeredBatch(q)) == 0
}

// readOffered returns a message that is offered in place, with its deliveries counted. The record
// is nil if the message has expired or is corrupt.
func (g *groupTopic) readOffered(q *queue, off message.QueueOffset, room store.Room) ([]byte, error) {
	record, err := g.readRecord(q, off, room)
	if record == nil || q.inFlight[off].isAdmission() {
		return record, err
	}
	m, err := message.Decode(record)
	if err != nil {
		return nil, err
	}
	m.ReconsumeTimes = q.inFlight[off].countAttempts(m.ReconsumeTimes)
	encoder := message.Encoder{MaxMessageSize: len(record)}
	counted, err := encoder.Append(nil, &m.Message)
	if err != nil { // the message matters more than its count
		return record, nil
	}
	message.Patch(counted, m.QueueOffset, m.PhysicalOffset, m.StoreTimestamp)
	return counted, nil
}

// popInPlace delivers offered messages of a queue, oldest first. The pop takes nothing else from
// that queue, because a response has one first offset for each queue.
func (r *popCall) popInPlace(q *queue) error {
	from, _ := r.committed(q)
	r.countRest(q, from)
	defer func() { r.res.Rest += int64(len(q.offered)) }()
	if r.remaining() <= 0 {
		return nil
	}
	taken, err := r.readOfferedBatch(q)
	if len(taken) == 0 {
		return err
	}
	first := taken[0].QueueOffset
	k := r.newCheckPoint(q, first, 0, r.req.Invisible.Milliseconds())
	k.repeats, k.holder = q.inFlight[first].nextRepeats(), r.req.Holder
	after := r.minPopTime // recovery takes the checkpoint with the later time
	for _, rec := range taken {
		k.distances, after = append(k.distances, rec.QueueOffset-first), max(after, q.inFlight[rec.QueueOffset].Time+1)
	}
	if len(r.res.Messages) == 0 {
		r.res.Time = max(r.tracker.env.Now(), after)
	}
	k.Time = r.res.Time
	if k.Time < after {
		return nil
	}
	for _, rec := range taken {
		if err := r.noteShortened(q.inFlight[rec.QueueOffset], rec.QueueOffset); err != nil {
			return err
		}
	}
	isGated, last := q.gate != nil, q.inFlight[first]
	k.custody = r.newCustody(len(taken), last.nextLosses())
	k.earlier = r.failureOf(&last.custody, last.givenBack)
	if err := r.openCheckPoint(k, 0); err != nil {
		return err
	}
	if k.repeats > 0 || k.Losses > 0 || !isGated {
		r.counts.Redelivered += int64(len(taken))
	}
	r.isClosed = (isGated && k.repeats > 0) || r.isLastRetry(taken[0].Bytes) // see readyBatch
	for _, rec := range taken {
		r.add(popwire.Message{Record: rec.Bytes, Handle: k.handle(rec.QueueOffset), Unordered: r.req.blocksQueue() || isGated})
	}
	return nil
}

func (k *checkPoint) nextRepeats() int32 { return k.countAttempt(k.repeats) }

// countAttempts returns the attempts of a message after the delivery that k tracks, given those that its record counts.
func (k *checkPoint) countAttempts(recorded int32) int32 {
	return k.countAttempt(int32(min(int64(max(recorded, 0))+int64(k.repeats), math.MaxInt32)))
}

// readOfferedBatch reads the first offered message of a queue, and those of the following ones that
// can share a checkpoint with it. It stops at one that is expired or corrupt, and acknowledges that.
func (r *popCall) readOfferedBatch(q *queue) (taken []store.Record, err error) {
	defer func(before int) { r.bytes = before }(r.bytes) // Fits and remaining count the batch meanwhile
	offsets := r.offeredBatch(q)
	for _, off := range offsets {
		k, first := q.inFlight[off], q.inFlight[offsets[0]]
		isAlike := k.nextRepeats() == first.nextRepeats() && k.nextLosses() == first.nextLosses()
		if !isAlike || len(taken) >= min(r.remaining(), r.roomFor(k.nextLosses())) {
			continue
		}
		record, err := r.readOffered(q, off, r)
		record, waits := r.judgeOffered(q, off, record)
		switch {
		case waits:
			return taken, nil
		case err != nil && r.req.Memory.Denied(): // the pop waits for memory and reads again
			return taken, nil
		case errors.Is(err, errNotYet): // the archive wakes the pop
			r.res.Fetching = true
			return taken, nil
		case err != nil:
			return taken, err
		case record == nil:
			r.res.Skipped = true
			return taken, r.acknowledge(q.inFlight[off], off)
		case r.isLastRetry(record):
			if len(taken) == 0 && len(r.res.Messages) == 0 {
				taken = append(taken, store.Record{QueueOffset: off, Bytes: record})
			}
			return taken, nil
		}
		taken, r.bytes = append(taken, store.Record{QueueOffset: off, Bytes: record}), r.bytes+len(record)
	}
	return taken, nil
}

// peekInPlace adds an offered message to the result, if a pop would deliver it.
func (r *popCall) peekInPlace(q *queue, off message.QueueOffset) error {
	record, err := r.readOffered(q, off, r)
	record, waits := r.judgeOffered(q, off, record)
	switch {
	case waits:
	case err != nil && r.req.Memory.Denied():
		r.res.Rest++
	case errors.Is(err, errNotYet):
		r.res.Fetching = true
	case err != nil:
		return err
	case record == nil: // a pop would end it, and may then find others
		r.res.Rest++
	default:
		r.add(popwire.Message{Record: record})
	}
	return nil
}
