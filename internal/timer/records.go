package timer

import (
	"context"
	"errors"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

// Store is the part of gantry.Store that records are read from.
type Store interface {
	QueueRange(topic string, queueID int32) (first, end message.QueueOffset, err error)
	PhysicalOffsetOf(topic string, queueID int32, off message.QueueOffset) (message.PhysicalOffset, error)
	MessageAt(at message.PhysicalOffset) (message.Ext, error)
}

// Queue names a consume queue.
type Queue struct {
	Topic string
	ID    int32
}

// Records reads many records of a store, past those that are gone or damaged.
// After any other error it finds no more records, and Err returns the error.
type Records struct {
	Store Store
	// Damaged counts the reads that met a damaged record.
	Damaged int64
	err     error
}

// Err returns the error that ended the reading.
func (r *Records) Err() error { return r.err }

// found notes the outcome of a read and reports whether it has a result.
func (r *Records) found(err error) bool {
	switch {
	case err == nil, errors.Is(err, base.ErrNotFound):
	case errors.Is(err, base.ErrCorrupt):
		r.Damaged++
	case r.err == nil:
		r.err = err
	}
	return err == nil && r.err == nil
}

// Range returns the limits of a queue. A missing queue is empty.
func (r *Records) Range(q Queue) (first, end message.QueueOffset) {
	first, end, err := r.Store.QueueRange(q.Topic, q.ID)
	if !r.found(err) {
		return 0, 0
	}
	return first, end
}

// Position returns where the message at a queue offset lies in the commit log.
func (r *Records) Position(q Queue, off message.QueueOffset) (message.PhysicalOffset, bool) {
	at, err := r.Store.PhysicalOffsetOf(q.Topic, q.ID, off)
	return at, r.found(err)
}

// At returns the message at a position of the commit log.
func (r *Records) At(ctx context.Context, at message.PhysicalOffset) (message.Ext, bool) {
	if !r.found(ctx.Err()) {
		return message.Ext{}, false
	}
	m, err := r.Store.MessageAt(at)
	return m, r.found(err)
}

// Get returns the message at a queue offset.
func (r *Records) Get(ctx context.Context, q Queue, off message.QueueOffset) (message.Ext, bool) {
	at, ok := r.Position(q, off)
	if !ok {
		return message.Ext{}, false
	}
	return r.At(ctx, at)
}

// search returns the first offset in [first, end) for which reached is true, or
// end. reached must be true for every offset behind that one.
func search(first, end message.QueueOffset, reached func(message.QueueOffset) bool) message.QueueOffset {
	for first < end {
		if mid := first + (end-first)/2; reached(mid) {
			end = mid
		} else {
			first = mid + 1
		}
	}
	return first
}
