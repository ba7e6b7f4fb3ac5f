package pop

import (
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/rpc/sharding"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// A group that is ordered by key pops a queue in two steps. admit puts the next messages in flight
// without delivering them, under a checkpoint that is due at once and counts no attempt. They are then
// offered in place, and popInPlace delivers those that the queue's gate lets through. Nothing is copied
// to the retry topic. Each checkpoint has the keys of its messages, so Start rebuilds the gate without
// reading a message.

// waitingRecheck is the interval, in ms, at which the offered messages of a gate are examined for expiry.
const waitingRecheck = 60_000

// isAdmission reports whether admit has created k, so that its messages have not been delivered yet.
// A consumer that suspends a message for no time gives its checkpoint a value of since.
func (k *checkPoint) isAdmission() bool {
	return k.suspended && k.invisible == 0 && k.since == 0 && k.queue.gate != nil
}

// isGated reports whether a pop takes the messages of a queue through its gate. A gate empties in
// order also if the group is no longer ordered by key.
func (r *popCall) isGated(q *queue) bool {
	return q.gate != nil || r.req.ByKey && len(q.offered) == 0
}

// noteLimits returns how many more messages of a gated queue the consumers may hold, and whether more
// may be admitted. If a limit is reached, the next message that leaves a checkpoint wakes a pop.
func (r *popCall) noteLimits(q *queue) (mayHold int, mayAdmit bool) {
	mayHold = r.req.MaxInFlight - (len(q.inFlight) - len(q.offered))
	isAtBound := len(q.offered) >= r.tracker.env.MaxWaiting() || r.tracker.roomIn(q) <= 0
	q.full = mayHold <= 0 || isAtBound || r.awaitsLeftovers(q)
	// A group that was ordered by queue may still be working on its last batch.
	return mayHold, r.req.ByKey && !q.full && !r.lastOrdered(q).blocks("", r.lastRequest)
}

// popByKey delivers the ready messages of a queue, and first admits more if these are too few.
func (r *popCall) popByKey(q *queue) error {
	restBefore := r.res.Rest
	from, err := r.position(q)
	if err != nil {
		return err
	}
	wanted := min(r.remaining(), r.roomFor(0))
	if r.req.Asker != nil {
		// A Referee knows one message in each queue that waits for another member. That is a ready one if there is any.
		wanted = min(wanted, 1)
	}
	r.lineUpEarlierPops(q)
	if q.retry != popwire.NotRetried {
		err = r.admitRetries(q)
	} else if _, mayAdmit := r.noteLimits(q); mayAdmit && !q.reading && q.gate.numReady() < wanted {
		err = r.admit(q, from)
	}
	if err == errOutdated { // the ready messages do not depend on a read that fails otherwise
		return err
	}
	if mayHold, _ := r.noteLimits(q); mayHold > 0 && q.gate.numReady() > 0 {
		r.tracker.lockedReads.Add(1)
		if failed := r.popInPlace(q); failed != nil {
			err = failed
		}
		r.tracker.lockedReads.Add(-1)
	}
	r.res.Rest = restBefore
	mayHold, mayAdmit := r.noteLimits(q)
	if mayHold > 0 {
		r.res.Rest += int64(q.gate.numReady())
	}
	if mayAdmit {
		from, _ = r.committed(q)
		r.countRest(q, from)
	} else {
		r.noteShortage(q)
	}
	return err
}

// lineUpEarlierPops puts the messages that were popped before the group was ordered by key into their lines,
// so that the next ones of their keys wait for them. For a retry queue it does so in all queues.
func (r *popCall) lineUpEarlierPops(q *queue) {
	if !r.req.ByKey {
		return
	}
	r.lineUp(q)
	if q.retry != popwire.NotRetried {
		for _, other := range r.queues {
			r.lineUp(other)
		}
	}
}

func (g *groupTopic) lineUp(q *queue) {
	if len(q.inFlight) == 0 || q.gate != nil && len(q.gate.keys) == len(q.inFlight) {
		return
	}
	for off := range q.inFlight {
		if !q.gate.has(off) {
			group, _ := g.tracker.MessageGroupAt(q.topic, q.id, off) // one that cannot be read has no key
			g.enterGate(q, off, hashKey([]byte(group)))
		}
	}
}

// admit puts the next messages of a queue in flight, and moves the consumer offset from before them to
// after them. As in pop, the checkpoint is written first.
func (r *popCall) admit(q *queue, from message.QueueOffset) error {
	if _, end := r.tracker.queueRange(q.topic, q.id); from == end && end > 0 {
		return nil
	}
	records, next, err := r.getUnlocked(q, from, max(r.tracker.roomIn(q), 1))
	if now, ok := r.committed(q); !ok || now != from || r.isOutdated() || r.lastOrdered(q).blocks("", r.lastRequest) {
		return errOutdated
	}
	if err != nil || next == from {
		return err
	}
	if len(records) > 0 {
		if err := r.openAdmission(q, records, next); err != nil {
			return err
		}
	}
	r.res.Skipped = true // if none of them is ready, the caller pops again
	r.notePopped(q, from, next)
	q.assertInFlight(records)
	return r.commit(q, next)
}

// openAdmission writes the checkpoint of admitted records, and offers them. The records are the last
// in the buffer of the result, and are removed from it.
func (r *popCall) openAdmission(q *queue, records []store.Record, next message.QueueOffset) error {
	// A delivery must be later than the admission, and should not have to wait for the next millisecond.
	k := r.newCheckPoint(q, records[0].QueueOffset, max(r.res.Time-1, r.minPopTime), 0)
	k.suspended = true
	for _, rec := range records {
		if old := q.inFlight[rec.QueueOffset]; old != nil { // the consumer offset was set back without a reset
			k.Time = max(k.Time, old.Time+1)
		}
		k.distances = append(k.distances, rec.QueueOffset-k.Start)
		r.enterGate(q, rec.QueueOffset, keyOf(rec.Bytes))
		r.res.Buffer.B = r.res.Buffer.B[:len(r.res.Buffer.B)-len(rec.Bytes)]
	}
	err := r.openCheckPoint(k, next)
	for _, rec := range records {
		if err == nil {
			r.offerInPlace(q, rec.QueueOffset)
		} else if q.inFlight[rec.QueueOffset] == nil {
			r.leaveGate(q, rec.QueueOffset)
		}
	}
	return err
}

// messageGroupOf returns the message group of a record that the store has verified, or nil if it has none.
func messageGroupOf(record []byte) []byte {
	header, err := message.ParseHeader(record)
	if err != nil {
		return nil
	}
	view, err := message.Check(record, header.PhysicalOffset, message.CheckOptions{})
	if err != nil {
		return nil
	}
	group, ok := view.GetProp(message.PropShardingKey)
	if !ok {
		group, _ = view.GetProp(sharding.PropGoGroup)
	}
	return group
}

// keyOf returns the key of a record. All messages without a message group have the same key.
func keyOf(record []byte) keyHash { return hashKey(messageGroupOf(record)) }

// readyBatch returns the ready messages of a gate that the result may take, oldest first.
//
// A message that has failed is the only one of its response. A consumer that stops at a bad message
// never tries the later ones, which would otherwise use up their attempts together with it.
func (r *popCall) readyBatch(q *queue) (offsets []message.QueueOffset) {
	mayHold, _ := r.noteLimits(q)
	most := min(r.remaining(), mayHold, popwire.MaxMessages)
	for _, off := range q.gate.ready {
		hasFailed := q.inFlight[off].nextRepeats() > 0
		room, hands := r.roomFor(q.inFlight[off].nextLosses()), &r.req.allowance
		switch {
		case len(offsets) >= most, hands.account != nil && len(offsets) >= hands.limit-hands.held:
			return offsets
		case room == 0:
		case !hasFailed:
			offsets = append(offsets, off)
		case len(offsets) == 0 && len(r.res.Messages) == 0:
			return []message.QueueOffset{off}
		}
	}
	return offsets
}

// peekByKey is peek for a gated queue. Of the unread messages it may return some that will have to wait.
func (r *popCall) peekByKey(q *queue) error {
	mayHold, mayAdmit := r.noteLimits(q)
	switch {
	case q.gate.numReady() == 0 && mayAdmit:
		return r.peekUnread(q)
	case q.gate.numReady() == 0 || mayHold <= 0:
		return nil
	case r.remaining() <= 0:
		r.res.Rest += int64(q.gate.numReady())
		return nil
	}
	return r.peekInPlace(q, q.gate.ready[0])
}
