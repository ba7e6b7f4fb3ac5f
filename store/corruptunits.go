package store

import (
	"context"
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/message"
)

// No checksum covers the units of a consume queue. But a record names its own places, so a reader compares
// each unit with the record that it reads. A broker rebuilds a queue with a corrupt unit from the log. A
// store without a file watcher reports the unit, and skips it.

// errForeignRecord is the error of a unit that points at the record of another message.
var errForeignRecord = fmt.Errorf("the unit points at the record of another message: %w", ErrCorrupt)

// isForeign reports whether the valid record that the unit at an offset of q points at is that of another
// message. In doubt it is not, because a rebuild would find no other record for that offset.
func (s *Store) isForeign(q *consumequeue.Queue, off message.QueueOffset, v *message.View) bool {
	isOwnQueue := v.QueueID == q.ID() && string(v.TopicBytes()) == q.Topic()
	if isOwnQueue && v.QueueOffset == off {
		return false
	}
	if first, _, isBatch := v.InnerBatch(); isOwnQueue && isBatch && first == off {
		return false
	}
	light, _ := v.LightQueues() // lists that do not match name no queue
	for _, l := range light {
		// A Java broker gives some copies of a message, such as dead letters, a unit at another offset.
		mayHaveMoved := !v.HasPropertyCRC() || !message.EntersLightQueues(v.Topic())
		if l.Name == q.Topic() && (l.Offset == off || mayHaveMoved) {
			return false
		}
	}
	// Without a property CRC, the corrupt one may be the record's topic, queue or offset.
	return v.HasPropertyCRC() || s.hasOwnUnit(v)
}

// hasOwnUnit reports whether the place that a record names has its unit.
func (s *Store) hasOwnUnit(v *message.View) bool {
	q := s.queues.Get(v.Topic(), v.QueueID)
	if q == nil {
		return false
	}
	p, err := q.PlaceAt(v.QueueOffset)
	return err == nil && p.Physical == v.PhysicalOffset
}

// pointsBehindLog reports whether the record of a unit would end behind the log. A
// follower cuts its queues before its log, so a unit that was cut does not count.
func (s *Store) pointsBehindLog(q *consumequeue.Queue, p consumequeue.Place) bool {
	return p.Physical > s.log.End()-message.PhysicalOffset(p.Size) && p.Offset < q.Max() && s.queues.Get(q.Topic(), q.ID()) == q
}

// isCorruptUnit reports whether the read of a record has failed because its unit is wrong, so that the
// log may have the message elsewhere. That is so if the log is intact at the unit's position, or ends before.
func (s *Store) isCorruptUnit(q *consumequeue.Queue, p consumequeue.Place, cause error) bool {
	switch {
	case !errors.Is(cause, errNotYet) && !errors.Is(cause, ErrCorrupt) && !errors.Is(cause, ErrNotFound):
		return false
	case p.Physical < s.log.Min(): // it has expired, unless it is out of order
		return q.IsOutOfOrder(p)
	case errors.Is(cause, errForeignRecord), s.pointsBehindLog(q, p), int64(p.Size) > s.log.FileSize():
		return true
	case !errors.Is(cause, ErrCorrupt):
		return false
	}
	if v, _, err := s.log.ReadRecord(p.Physical, nil, s.readCheck()); err == nil {
		return v.Size != p.Size
	}
	next, err := s.log.FirstRecordFrom(p.Physical)
	if err != nil || next == p.Physical {
		return false
	}
	around, _, err := s.log.RecordBefore(context.Background(), next)
	return err == nil && 0 <= around && around < p.Physical
}

// compareUnit reads the record of a unit that no reader wants, into buf or a larger buffer. The error says
// why the unit is not known to be right, and isCorrupt that it is wrong.
func (s *Store) compareUnit(q *consumequeue.Queue, p consumequeue.Place, buf *[]byte) (isCorrupt bool, err error) {
	var v message.View
	v, *buf, err = s.log.ReadRecord(p.Physical, *buf, s.readCheck())
	if err == nil && s.isForeign(q, p.Offset, &v) {
		err = errForeignRecord
	}
	switch {
	case err != nil && s.isCorruptUnit(q, p, err):
		return true, corruptUnitError(p, err)
	case err == nil && hasWrongTags(q, p, &v):
		return true, wrongTagsError(p, &v)
	}
	return false, err
}

// disagreesWithLog is compareUnit for a caller that leaves the rebuild to the queue's next reader.
func (s *Store) disagreesWithLog(q *consumequeue.Queue, p consumequeue.Place) bool {
	isCorrupt, _ := s.compareUnit(q, p, new([]byte))
	return isCorrupt
}

// checkExpiring is called before retention removes the log before a position. Afterwards nothing could tell a
// corrupt unit that points there from an expired one. The removal need not wait for the rebuild, because
// a queue keeps its minimum until then.
func (s *Store) checkExpiring(before message.PhysicalOffset) {
	s.queues.VisitLastExpiring(before, func(q *consumequeue.Queue, p consumequeue.Place) {
		isCorrupt, cause := s.compareUnit(q, p, new([]byte))
		if !isCorrupt {
			return
		}
		if err := q.Discard(p); !errors.Is(err, consumequeue.ErrIncomplete) {
			s.reportDamage(fmt.Errorf("%s offset %d: %w", q, p.Offset, errors.Join(cause, err)))
		}
	})
}

// damagedUnit reports a corrupt message that Get skips.
func (s *Store) damagedUnit(res *GetResult, q *consumequeue.Queue, off message.QueueOffset, err error) {
	err = fmt.Errorf("%s/%d offset %d: %w", q.Topic(), q.ID(), off, err)
	res.Damaged = append(res.Damaged, err)
	s.reportDamage(err)
}

// readQueued reads the record of a unit for the delivery of a delayed message, into buf or a larger buffer.
// ErrCorrupt and ErrNotFound, for a record that was deleted, are final. After other errors the read is to be repeated.
func (s *Store) readQueued(q *consumequeue.Queue, p consumequeue.Place, buf []byte) (message.View, []byte, error) {
	v, buf, err := s.readRestored(p.Physical, buf)
	if err == nil && s.isForeign(q, p.Offset, &v) {
		err = errForeignRecord
	}
	if err == nil || !s.isCorruptUnit(q, p, err) {
		return v, buf, err
	}
	if err := q.Discard(p); err != nil {
		return v, buf, err
	}
	return v, buf, corruptUnitError(p, err)
}

// corruptUnitError describes a unit whose record could not be read for a cause.
func corruptUnitError(p consumequeue.Place, cause error) error {
	return base.Corruptf(queueDir, int64(p.Offset)*consumequeue.UnitSize, "the unit is %+v: %v", p.Unit, cause)
}
