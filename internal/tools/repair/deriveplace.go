package repair

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/message"
)

// claim is a record and the place that it states. No checksum covers that place.
type claim struct {
	derive.Unit
	inner bool // its offset is in the properties, and cannot be corrected
	// rival is the record behind a queue's first one, if it states no higher offset.
	// The third record shows which of the two is corrupt.
	rival *claim
}

// putOwn puts a record into its own queue.
func (d *derivation) putOwn(v *message.View, u derive.Unit) (err error) {
	topic := v.TopicBytes()
	if d.removed.Covers(string(topic), u.Physical) || d.topic != "" && d.topic != string(topic) {
		return nil
	}
	q := d.states[base.Queue{Topic: string(topic), ID: v.QueueID}] // this lookup does not allocate
	if q == nil {
		if q, err = d.state(v.Topic(), v.QueueID, d.isBatch(v.Topic())); err != nil {
			return err
		}
	}
	if q == nil {
		d.drop(nameOf(consumequeue.Simple, v.Topic(), v.QueueID), u)
		return nil
	}
	if q.held == nil && u.Base == max(q.end, 0) {
		return d.put(q, u)
	}
	_, _, inner := v.InnerBatch()
	c := &claim{Unit: u, inner: inner}
	if h := q.held; h != nil && h.rival != nil {
		if err := d.settleRivals(q, u.Base == h.Next()+h.rival.Next()-h.rival.Base); err != nil {
			return err
		}
	} else if h != nil && q.end < 0 && 0 < u.Base && u.Base <= h.Base && !q.old.has(u.Base, u.Physical) {
		h.rival = c
		return nil
	}
	if err := d.settle(q, u.Base); err != nil {
		return err
	}
	return d.placeOrHold(q, c)
}

// placeOrHold places a record if its offset is certain, and holds it otherwise.
func (d *derivation) placeOrHold(q *queueState, c *claim) error {
	u := c.Unit
	if u.Base == max(q.end, 0) {
		return d.put(q, u)
	}
	// Messages were lost before the record, the queue was deleted and begun
	// again, or the offset is corrupt. The old queue decides if it has the record.
	if q.holds(u) {
		return nil
	}
	if q.old.has(u.Base, u.Physical) {
		return d.place(q, c, u.Base)
	}
	if off, ok := q.old.offsetOf(u.Physical); ok && off >= q.end && q.end >= 0 {
		return d.place(q, c, off)
	}
	q.held = c
	return nil
}

// settleRivals places the held first record of a queue, at its own offset if that is
// confirmed and else in front of its rival, and then continues with the rival.
func (d *derivation) settleRivals(q *queueState, confirmed bool) error {
	rival := q.held.rival
	next := rival.Base
	if confirmed {
		next = q.held.Next()
	}
	if err := d.settle(q, next); err != nil {
		return err
	}
	return d.placeOrHold(q, rival)
}

// settle places the held record of a queue, if any, now that the record behind
// it states the offset next.
func (d *derivation) settle(q *queueState, next message.QueueOffset) error {
	h := q.held
	q.held = nil
	switch {
	case h == nil:
	case next == h.Next(): // the two confirm each other
		return d.place(q, h, h.Base)
	case (q.end < 0 || q.end <= h.Base) && h.Base < next: // in order, with losses on both sides
		return d.place(q, h, h.Base)
	case q.end >= 0 && q.end < next: // its neighbours leave room for it
		return d.place(q, h, q.end)
	case q.end < 0 && next > 0:
		return d.place(q, h, next-1)
	case q.end < 0 && h.Base > 0 && next == 0: // the queue began again, or the next record is the corrupt one
		return d.place(q, h, h.Base)
	case h.Base >= q.end && q.end >= 0 && next < q.end: // the next record is the corrupt one
		return d.place(q, h, h.Base)
	case h.Base == 0 && next < q.end: // the queue began again, and its second message is lost
		return d.place(q, h, 0)
	default:
		d.drop(q.queueName, h.Unit)
	}
	return nil
}

// settleEnd places a held record that is the last of its queue.
func (d *derivation) settleEnd(q *queueState) error {
	if q.held != nil && q.held.rival != nil {
		if err := d.settleRivals(q, false); err != nil {
			return err
		}
	}
	switch h := q.held; {
	case h == nil:
	case h.Base >= q.end || h.Base == 0 && q.old == nil:
		return d.place(q, h, h.Base)
	default:
		d.drop(q.queueName, h.Unit)
	}
	return nil
}

// place gives a record the queue offset off, whichever it states.
func (d *derivation) place(q *queueState, c *claim, off message.QueueOffset) error {
	if stated := c.Base; stated != off {
		if d.correct == nil || c.inner {
			d.drop(q.queueName, c.Unit)
			return nil
		}
		c.Base = off
		if err := d.correct(q.queueName, c.Unit, fmt.Sprintf("the record said queue offset %d", stated)); err != nil {
			return err
		}
	}
	if off < q.end { // the queue began again
		if err := q.queue.TruncateTo(off); err != nil {
			return err
		}
		q.end = off
		q.gaps = slices.DeleteFunc(q.gaps, func(g base.Range[message.QueueOffset]) bool { return g.From >= off })
		for i := range q.gaps {
			q.gaps[i].To = min(q.gaps[i].To, off)
		}
	}
	return d.put(q, c.Unit)
}

// putLight puts one unit of a light queue. RocketMQ 5.4.0 can put units into
// lower slots than the offsets that the records name; the old queue shows that.
func (d *derivation) putLight(l derive.LightUnit) error {
	if d.removed.Covers(l.Name, l.Physical) {
		return nil
	}
	_, _, lite := message.ParseLiteQueue(l.Name)
	q, err := d.state(l.Name, l.QueueID, false)
	switch {
	case q == nil:
		return err
	case q.lastPhy == l.Physical: // the record names the queue twice
		return nil
	case l.Doubtful && l.Base != max(q.end, 0) && !q.old.has(l.Base, l.Physical):
		return nil
	case l.Base == 0 && q.end > 0 && (lite || q.old.has(0, l.Physical)): // the queue was removed and began again
		return d.place(q, &claim{Unit: l.Unit}, 0)
	case q.end < 0:
		if off, ok := q.old.offsetOf(l.Physical); ok {
			l.Base = min(l.Base, off)
		}
	case l.Base > q.end && q.old.has(q.end, l.Physical):
		l.Base = q.end
	case l.Base < q.end && q.unitAt(l.Base).Valid(): // the slot is taken
		return nil
	}
	return d.put(q, l.Unit)
}

// put writes the unit of a record, or drops the record if the queue rejects it.
func (d *derivation) put(q *queueState, u derive.Unit) error {
	if q.end < 0 {
		q.first = u.Base
		if err := d.carryBefore(q, u.Base); err != nil {
			return err
		}
	}
	switch err := derive.Ensure(q.queue, u, d.form.Ext); {
	case err == nil:
		d.units++
		q.lastPhy, q.end = u.Physical, max(q.end, u.Next())
	case derive.Misplaced(err):
		d.drop(q.queueName, u)
	default:
		return err
	}
	return nil
}

// unitAt returns the unit of the new queue at an offset, or the zero unit.
func (q *queueState) unitAt(off message.QueueOffset) consumequeue.Unit {
	if q.kind == consumequeue.Batch {
		var u [1]consumequeue.BatchUnit
		_, _ = q.queue.ReadBatch(off, u[:]) // fails for offsets below the first
		return u[0].Simple()
	}
	var u [1]consumequeue.Unit
	_, _ = q.queue.Read(off, u[:])
	return u[0]
}

// holds reports whether the new queue has the record of u at u's offset.
func (q *queueState) holds(u derive.Unit) bool {
	have := q.unitAt(u.Base)
	return u.Valid() && have.Valid() && have.Physical == u.Physical
}

// fileStart returns the first slot of the simple queue's file that holds slot.
func (d *derivation) fileStart(slot message.QueueOffset) message.QueueOffset {
	return slot - slot%message.QueueOffset(d.queues.Simple.FileSize()/consumequeue.UnitSize)
}

// carryBefore copies the units of expired messages that stand in front of a
// simple queue's first record in the same file, so that the file stays as it was.
func (d *derivation) carryBefore(q *queueState, first message.QueueOffset) error {
	from := first
	for limit := d.logMin; q.kind == consumequeue.Simple && from > d.fileStart(first); from-- {
		u := q.old.at(from - 1)
		if !u.Valid() || u.End() > limit {
			break
		}
		limit = u.Physical
	}
	return q.carry(from, first)
}

// carry copies the slots [from, to) of the old queue.
func (q *queueState) carry(from, to message.QueueOffset) error {
	for slot := from; slot < to; slot++ {
		u := q.old.at(slot)
		if consumequeue.IsExtAddress(u.Tags) {
			u.Tags = 0 // its extension unit is not copied
		}
		if err := derive.Ensure(q.queue, u, false); err != nil {
			return err
		}
	}
	return nil
}

// carryExpired keeps the next offset of each old queue that has no record in the
// log: it copies the last file of expired units, as a broker keeps it, or the last
// such unit of a batch queue. rest gets the slot behind them in each simple queue.
func (d *derivation) carryExpired(ctx context.Context, rest func(*queueState, message.QueueOffset)) error {
	for _, n := range d.oldNames {
		q, err := d.state(n.Topic, n.ID, n.kind == consumequeue.Batch && d.isBatch(n.Topic))
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		if q == nil || q.kind != n.kind || q.end >= 0 {
			continue
		}
		first := q.old.skip(q.old.firstSlot(), func(u derive.Unit) bool { return u.Simple().IsFill() })
		end := q.old.skip(first, func(u derive.Unit) bool { return u.Valid() && u.End() <= d.logMin })
		if end > first {
			from := end - 1
			if q.kind == consumequeue.Simple {
				from = max(first, d.fileStart(from))
			}
			if err := q.carry(from, end); err != nil {
				return err
			}
			q.first, q.end = q.old.at(from).Base, q.queue.Max()
		}
		if q.kind == consumequeue.Simple {
			rest(q, end)
		}
	}
	return nil
}

// noteBehind reports the old units from a slot on that point behind the end of
// the log.
func (d *derivation) noteBehind(q *queueState, from message.QueueOffset) {
	if to := q.old.skip(from, func(u derive.Unit) bool { return u.Valid() && u.Physical >= d.end }); to > from {
		d.note(Event{Type: "behind", CommitLogOffset: int64(d.end), EventMessage: q.message(from, to-from)})
	}
}
