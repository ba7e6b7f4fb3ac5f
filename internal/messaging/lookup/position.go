package lookup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/opserr"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// PositionWait bounds the wait for the flush or the queue entry of a message that was just stored.
const PositionWait = 5 * time.Second

// NamedMessage returns the message at a physical offset that a client has supplied.
func (f *Finder) NamedMessage(at message.PhysicalOffset) (message.Ext, error) {
	rec, err := f.namedRecord(at)
	if err != nil {
		return message.Ext{}, err
	}
	return message.Decode(rec)
}

// OrArchived is read, or returns the archive's message if the log no longer has the position.
// topic is the one that the message is believed to have, or "". The caller returns the loan, also
// after an error; see BorrowRecord.
func (f *Finder) OrArchived(at message.PhysicalOffset, topic string, read func(message.PhysicalOffset) (message.Ext, error)) (message.Ext, *base.Loan, error) {
	loan := f.BorrowRecord(at)
	m, err := read(at)
	if !errors.Is(err, store.ErrNotFound) { // a purged message may have been brought back
		return m, loan, err
	}
	loan.Return()
	rec, archiveErr := f.env.Queues.ArchivedRecord(at, topic)
	logBegins, _ := f.env.Store.Range()
	switch {
	case archiveErr == nil:
		loan = f.BorrowCopies(len(rec))
		m, err = message.Decode(rec)
		return m, loan, err
	case !errors.Is(archiveErr, store.ErrNotFound):
		err = &opserr.Error{Kind: opserr.ErrUnreadable, Text: archiveErr.Error()}
	case errors.Is(archiveErr, store.ErrPurged), at >= 0 && at < logBegins && f.env.Store.IsPurged(topic, at):
		err = store.ErrPurged
	}
	return m, nil, err
}

// MayBeElsewhere reports whether another member may have the message that a read of a position has
// not found here, and failed with err. A slave may lag or have lost its disk, and a master may have
// joined its group after the message.
func (f *Finder) MayBeElsewhere(at message.PhysicalOffset, err error) bool {
	isUnknown := errors.Is(err, store.ErrNotFound) && !errors.Is(err, store.ErrPurged)
	isAbsent := isUnknown || errors.Is(err, store.ErrCorrupt)
	return isAbsent && (f.env.CheckMaster() != nil || f.env.IsMissing(at))
}

// namedRecord is NamedMessage for the bytes of the record.
//
// The offset cannot be trusted. A producer can send a body that looks like a record of its own
// topic, with a length that covers the messages after it, and then read those messages through it.
// Only a consume queue entry proves that a record begins at an offset, so with Env.VerifyPositions
// namedRecord requires one.
func (f *Finder) namedRecord(at message.PhysicalOffset) ([]byte, error) {
	if err := f.MakeReadable(at); err != nil {
		return nil, err
	}
	rec, err := f.unpurgedRecord(at)
	if err != nil || !f.env.VerifyPositions {
		return rec, err
	}
	m, err := message.Decode(rec)
	if err != nil {
		return nil, err
	}
	queued, err := f.env.Store.PhysicalOffsetOf(m.Topic, m.QueueID, m.QueueOffset)
	if err != nil {
		// The request's context is not used: a oneway commit outlives its connection.
		ctx, cancel := context.WithTimeout(context.Background(), PositionWait)
		defer cancel()
		_ = f.env.Store.WaitDispatched(ctx) // after a timeout the lookup fails again
		queued, err = f.env.Store.PhysicalOffsetOf(m.Topic, m.QueueID, m.QueueOffset)
	}
	if err != nil || queued != at {
		return nil, fmt.Errorf("queue entry for position %d: %w", at, store.ErrNotFound)
	}
	return rec, nil
}

// unpurgedRecord is store.Store.RecordAt, but returns store.ErrPurged for a purged message and for an erased copy.
func (f *Finder) unpurgedRecord(at message.PhysicalOffset) ([]byte, error) {
	rec, err := f.env.Store.RecordAt(at)
	if err != nil {
		return nil, err
	}
	m, err := message.Decode(rec)
	if err != nil { // the caller reports the record when it decodes it
		return rec, nil
	}
	isErased, err := f.env.Replication.IsErased(&m)
	if err != nil {
		return nil, err
	}
	if isErased || f.env.Store.IsPurged(m.Topic, at) {
		return nil, store.ErrPurged
	}
	return rec, nil
}

// MakeReadable flushes the log if the record at a position needs that. Under SYNC_FLUSH the store
// reads only what is flushed, and the put of a half message's copy
// returns before that. The record would look as if it had expired.
func (f *Finder) MakeReadable(at message.PhysicalOffset) error {
	log := f.env.Replication
	if _, end := f.env.Store.Range(); at < log.Readable() || at >= end {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), PositionWait)
	defer cancel()
	if err := log.Flush(ctx); err != nil {
		return fmt.Errorf("flush the record at %d: %w", at, err)
	}
	return nil
}

// RecordAt returns the record at a position of the log, also from the archive.
func (f *Finder) RecordAt(ctx context.Context, at message.PhysicalOffset) ([]byte, error) {
	return f.archivedOr(ctx, at, f.namedRecord)
}

// AnyRecordAt is RecordAt for a caller that may read the whole log. It also finds records that are
// in no consume queue: those of deleted topics, and those that still wait for the slaves' acks.
// It finds purged ones only for a replica, which compares or repairs its log.
func (f *Finder) AnyRecordAt(ctx context.Context, at message.PhysicalOffset, forReplica bool) ([]byte, error) {
	if err := f.MakeReadable(at); err != nil {
		return nil, fmt.Errorf("%w: %w", opserr.ErrUnreadable, err) // a replica must not conclude that there is no record
	}
	if forReplica {
		return f.recordAt(ctx, at, f.env.Store.RecordAt)
	}
	return f.archivedOr(ctx, at, f.unpurgedRecord)
}

// archivedOr is recordAt, unless the archive has the record.
func (f *Finder) archivedOr(ctx context.Context, at message.PhysicalOffset, read func(message.PhysicalOffset) ([]byte, error)) ([]byte, error) {
	switch rec, err := f.env.Queues.ArchivedRecord(at, ""); {
	case err == nil:
		return slices.Clone(rec), nil
	case !errors.Is(err, store.ErrNotFound):
		return nil, &opserr.Error{Kind: opserr.ErrUnreadable, Text: err.Error()}
	}
	return f.recordAt(ctx, at, read)
}

func (f *Finder) recordAt(ctx context.Context, at message.PhysicalOffset, read func(message.PhysicalOffset) ([]byte, error)) ([]byte, error) {
	if !f.queries.Acquire(ctx.Done()) {
		return nil, ctx.Err()
	}
	defer f.queries.Release()
	rec, err := read(at)
	beginsNoRecord := errors.Is(err, store.ErrCorrupt) && !errors.As(err, new(base.DamagedRecord))
	noRecord := errors.Is(err, store.ErrNotFound) || beginsNoRecord
	if err != nil && !noRecord && !errors.Is(err, store.ErrClosed) {
		return nil, fmt.Errorf("%w: %w", opserr.ErrUnreadable, err)
	}
	if err != nil {
		return nil, opserr.NoMessage(err, "can not find message by the offset, %d", at)
	}
	return rec, nil
}

// MessageAt is store.Store.MessageAt within the budget, for a caller that keeps no body.
func (f *Finder) MessageAt(at message.PhysicalOffset) (message.Ext, error) {
	base.ReachedIf(base.Asserting() && at >= f.env.Replication.Readable(), "unflushed-message-looked-up")
	if err := f.MakeReadable(at); err != nil {
		return message.Ext{}, err
	}
	m, loan, err := f.OrArchived(at, "", f.env.Store.MessageAt)
	defer loan.Return()
	m.Body = nil
	return m, err
}

// recordCopies is how often a record is in memory while it is stored again: as it was read,
// decoded, and encoded.
const recordCopies = 3

// BorrowRecord waits for the memory to read the record at a position and store it again. It
// is never rejected, because a commit or a send-back is not repeated. The caller must hold
// no lock.
func (f *Finder) BorrowRecord(at message.PhysicalOffset) *base.Loan {
	return f.BorrowCopies(f.env.Store.SizeAt(at))
}

func (f *Finder) BorrowCopies(size int) *base.Loan {
	if size <= base.LargeRequest {
		return nil
	}
	loan, _ := f.env.Memory.BorrowMore(nil, recordCopies*int64(size)) // it waits until it succeeds
	return loan
}
