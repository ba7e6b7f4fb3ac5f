package store

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/gantrymq/gantry/message"
)

// Replication is the part of a store that copies its log to or from another store.
// A store either leads, and takes puts, or follows, and takes the bytes of a
// leader's log. The broker's replicas are built on it. All methods may be called
// concurrently.
type Replication struct {
	s       *Store
	follows atomic.Uint64
}

// Replication returns the store's means of replication.
func (s *Store) Replication() *Replication { return &s.replication }

// Follow makes the store a follower: puts fail with ErrFollower, and delayed
// messages are not delivered. When it returns, no put moves the log's end any more.
func (r *Replication) Follow() {
	r.s.follower.Follow()
	r.follows.Add(1)
}

// Follows counts the calls of Follow. While it stays the same, the log of a leader keeps all that was put.
func (r *Replication) Follows() uint64 { return r.follows.Load() }

// Dispatched returns the position before which all records can be read by queue and key.
func (r *Replication) Dispatched() message.PhysicalOffset { return r.s.dispatcher.To() }

// Lead makes a follower take puts and deliver delayed messages. All whole records
// that it has received become readable first: the limit of Confirm is lifted. After
// an error the store still follows. On a leader Lead does nothing.
func (r *Replication) Lead(ctx context.Context) error { return r.s.follower.Lead(ctx) }

// Confirm lets consumers and queries see the log only up to a position, until the
// next call; math.MaxInt64 is no limit. Records that were visible stay so, and
// opening shows the whole log.
func (r *Replication) Confirm(to message.PhysicalOffset) { r.s.dispatcher.Confirm(to) }

// FileSize returns the size of a log file. Leader and follower need the same.
func (r *Replication) FileSize() int64 { return r.s.log.FileSize() }

// SetFileSize gives a follower whose log is empty the file size of its leader. It fails if
// Options.CommitLogFileSize is set. The next Open finds the size in the files, once there is one.
func (r *Replication) SetFileSize(size int64) error { return r.s.follower.SetFileSize(size) }

// Flush brings the log to stable storage. Concurrent calls share one sync.
func (r *Replication) Flush(ctx context.Context) error { return r.s.log.Flush(ctx) }

// Flushed returns the position up to which the log is on stable storage.
func (r *Replication) Flushed() message.PhysicalOffset { return r.s.log.Flushed() }

// Readable returns the position up to which Read works: the log's end, or under
// FlushSync the end of its flushed part. Confirm has no effect on it.
func (r *Replication) Readable() message.PhysicalOffset { return r.s.log.Confirmed() }

// Wait waits until Readable is above a position.
func (r *Replication) Wait(ctx context.Context, beyond message.PhysicalOffset) error {
	return r.s.log.WaitConfirmed(ctx, beyond)
}

// Read reads bytes of the log from any position on into buf, up to its capacity and
// within one file. If a record begins there, the result ends between two records
// or in the blank at the file's end, and is a new buffer if the first record needs
// one. It is empty at Readable. ErrNotFound: the position is outside the log.
func (r *Replication) Read(at message.PhysicalOffset, buf []byte) ([]byte, error) {
	return r.readOrRestore(r.s.log.ReadCopy, at, buf)
}

// WaitWritten is Wait for ReadWritten.
func (r *Replication) WaitWritten(ctx context.Context, beyond message.PhysicalOffset) error {
	return r.s.log.WaitWritten(ctx, beyond)
}

// ReadWritten is Read, but under FlushSync it also reads what is not flushed yet. A follower can then
// sync those bytes while the leader does. After a power loss it may have more than the leader.
func (r *Replication) ReadWritten(at message.PhysicalOffset, buf []byte) ([]byte, error) {
	return r.readOrRestore(r.s.log.ReadWritten, at, buf)
}

// readOrRestore repeats a read that has met an unreadable page, or a record whose CRC is overwritten, if
// another replica has restored that.
func (r *Replication) readOrRestore(read func(message.PhysicalOffset, []byte) ([]byte, error), at message.PhysicalOffset, buf []byte) ([]byte, error) {
	checked := func() ([]byte, error) {
		data, err := read(at, buf)
		if err != nil {
			return data, err
		}
		return r.s.log.CheckCopy(at, data, r.s.readCheck())
	}
	data, err := checked()
	if err != nil && r.s.restorer.Restored(at, err) {
		data, err = checked()
	}
	if errors.Is(err, ErrCorrupt) {
		r.s.reportDamage(fmt.Errorf("copy for a replica: %w", err))
	}
	return data, err
}

// RecordAt returns the first record that begins at or behind any position.
// ErrNotFound: there is none in front of Readable.
func (r *Replication) RecordAt(from message.PhysicalOffset) (message.PhysicalOffset, []byte, error) {
	at, err := r.s.log.FirstRecordFrom(from)
	if err != nil {
		return at, nil, err
	}
	_, rec, err := r.s.log.ReadRecord(at, nil, message.CheckOptions{})
	return at, rec, err
}

// Last returns the position of the last record in front of Readable, or -1.
func (r *Replication) Last() (message.PhysicalOffset, error) { return r.LastBefore(r.Readable()) }

// LastBefore is Last for an earlier result of Readable.
func (r *Replication) LastBefore(end message.PhysicalOffset) (message.PhysicalOffset, error) {
	at, _, err := r.s.log.RecordBefore(context.Background(), end)
	return at, err
}

// Received returns the position of the next byte that Append expects. It lies
// behind the log's end while a record has come in part.
func (r *Replication) Received() message.PhysicalOffset { return r.s.follower.Received() }

// Writable is Store.Writable for Append, which may use the reserve of a full disk as PutAgain does:
// the leader's consumers wait for these copies.
func (r *Replication) Writable() error { return r.s.mayPut(true) }

// Append adds bytes of the leader's log to a follower. They may end anywhere: whole
// records are checked and stored, and the rest waits in memory for the next call.
// at is Received, or the log's end, which drops that rest. An empty log also takes
// the start of any file. After an error, continue at the log's end.
func (r *Replication) Append(at message.PhysicalOffset, p []byte) error {
	r.s.cleaner.BeforeAppend()
	return r.s.follower.Append(at, p)
}

// SetDelayOffsets tells a follower how far the leader has delivered each delay
// level. Lead compares the offsets with the log before it trusts them.
func (r *Replication) SetDelayOffsets(next map[int]message.QueueOffset) {
	r.s.follower.SetDelayOffsets(next)
}

// Cut shortens the log of a follower to the end of a record, durably; queues and
// index follow. A position at or before the log's start empties it. What is cut off
// is kept in a new directory below diverged/, which Cut returns, and which
// "gantry store export" reads. The name is empty if the log ends at to.
//
// The queues of an emptied log keep their ends until SetQueueEnds or a record gives them others.
//
// After a crash the log ends at to or behind it. If the disk fills up half way, or descriptors run
// out, see Resume. After another failed write the store is read-only until it is opened again.
func (r *Replication) Cut(ctx context.Context, to message.PhysicalOffset) (dir string, err error) {
	return r.s.follower.Cut(ctx, to)
}

// Discard empties the log of a follower as Cut does, but keeps nothing.
func (r *Replication) Discard(ctx context.Context) error { return r.s.follower.Discard(ctx) }

// Resume finishes a Cut, Discard, AddRemovals or UndoRemovals that a full disk or a lack of descriptors
// has interrupted. Until it succeeds, the store rejects changes with that error. After nil, no change
// is half done.
func (r *Replication) Resume(ctx context.Context) error {
	if err := r.s.follower.Resume(ctx); err != nil {
		return err
	}
	return r.s.mayChange()
}
