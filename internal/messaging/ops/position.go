package ops

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// positionWait bounds the wait for the flush or the queue entry of a message that was just stored.
const positionWait = 5 * time.Second

// namedMessage returns the message at a physical offset that a client has supplied.
func (b *Broker) namedMessage(at message.PhysicalOffset) (message.Ext, error) {
	rec, err := b.namedRecord(at)
	if err != nil {
		return message.Ext{}, err
	}
	return message.Decode(rec)
}

// orArchived is read, or returns the archive's message if the log no longer has the position.
// topic is the one that the message is believed to have, or "". The caller returns the loan, also
// after an error; see BorrowRecord.
func (b *Broker) orArchived(at message.PhysicalOffset, topic string, read func(message.PhysicalOffset) (message.Ext, error)) (message.Ext, *base.Loan, error) {
	loan := b.BorrowRecord(at)
	m, err := read(at)
	if !errors.Is(err, store.ErrNotFound) { // a purged message may have been brought back
		return m, loan, err
	}
	loan.Return()
	rec, archiveErr := b.queues.ArchivedRecord(at, topic)
	logBegins, _ := b.env.Store.Range()
	switch {
	case archiveErr == nil:
		loan = b.borrowCopies(len(rec))
		m, err = message.Decode(rec)
		return m, loan, err
	case !errors.Is(archiveErr, store.ErrNotFound):
		err = &Error{Kind: ErrUnreadable, Text: archiveErr.Error()}
	case errors.Is(archiveErr, store.ErrPurged), at >= 0 && at < logBegins && b.env.Store.IsPurged(topic, at):
		err = store.ErrPurged
	}
	return m, nil, err
}

// MayBeElsewhere reports whether another member may have the message that a read of a position has
// not found here, and failed with err. A slave may lag or have lost its disk, and a master may have
// joined its group after the message.
func (b *Broker) MayBeElsewhere(at message.PhysicalOffset, err error) bool {
	isAbsent := errors.Is(err, store.ErrNotFound) && !errors.Is(err, store.ErrPurged) || errors.Is(err, store.ErrCorrupt)
	return isAbsent && (b.checkMaster() != nil || b.keeper.IsMissing(at))
}

// namedRecord is namedMessage for the bytes of the record.
//
// The offset cannot be trusted. A producer can send a body that looks like a record of its own
// topic, with a length that covers the messages after it, and then read those messages through it.
// Only a consume queue entry proves that a record begins at an offset, so with Env.VerifyPositions
// namedRecord requires one.
func (b *Broker) namedRecord(at message.PhysicalOffset) ([]byte, error) {
	if err := b.makeReadable(at); err != nil {
		return nil, err
	}
	rec, err := b.unpurgedRecord(at)
	if err != nil || !b.env.VerifyPositions {
		return rec, err
	}
	m, err := message.Decode(rec)
	if err != nil {
		return nil, err
	}
	queued, err := b.env.Store.PhysicalOffsetOf(m.Topic, m.QueueID, m.QueueOffset)
	if err != nil {
		// The request's context is not used: a oneway commit outlives its connection.
		ctx, cancel := context.WithTimeout(context.Background(), positionWait)
		defer cancel()
		_ = b.env.Store.WaitDispatched(ctx) // after a timeout the lookup fails again
		queued, err = b.env.Store.PhysicalOffsetOf(m.Topic, m.QueueID, m.QueueOffset)
	}
	if err != nil || queued != at {
		return nil, fmt.Errorf("queue entry for position %d: %w", at, store.ErrNotFound)
	}
	return rec, nil
}

// unpurgedRecord is store.Store.RecordAt, but returns store.ErrPurged for a purged message.
func (b *Broker) unpurgedRecord(at message.PhysicalOffset) ([]byte, error) {
	rec, err := b.env.Store.RecordAt(at)
	if err != nil {
		return nil, err
	}
	if m, err := message.Decode(rec); err == nil && b.env.Store.IsPurged(m.Topic, at) {
		return nil, store.ErrPurged
	}
	return rec, nil
}

// makeReadable flushes the log if the record at a position needs that. Under SYNC_FLUSH the store
// reads only what is flushed, and a put with WAIT=false, such as the copy of a half message,
// returns before that. The record would look as if it had expired.
func (b *Broker) makeReadable(at message.PhysicalOffset) error {
	log := b.env.Store.Replication()
	if _, end := b.env.Store.Range(); at < log.Readable() || at >= end {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), positionWait)
	defer cancel()
	if err := log.Flush(ctx); err != nil {
		return fmt.Errorf("flush the record at %d: %w", at, err)
	}
	return nil
}
