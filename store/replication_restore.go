package store

import (
	"context"
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/message"
)

// A RecordSource returns the bytes that another replica reads as a record at a position, or nil.
// It must not wait long, because a consumer may be waiting for it.
type RecordSource = func(ctx context.Context, at message.PhysicalOffset) []byte

// RestoreFrom lets the store replace a corrupt record of its log when a reader, a delivery or the
// scrub meets it. sources returns the replicas to ask, which may have another history.
func (r *Replication) RestoreFrom(sources func(context.Context) []RecordSource) {
	r.s.restorer.SetSources(sources)
}

// AwaitUnanswered keeps readers from skipping a corrupt record while a replica that may have it is
// offline. f says how often a source has returned nil for lack of a response, and which replica was the last.
func (r *Replication) AwaitUnanswered(f func() (count uint64, addr string)) {
	r.s.restorer.SetUnanswered(f)
}

// RestoredMessageAt is Store.MessageAt for a position at which a record must begin. If the record is
// corrupt, it waits for the other replicas to restore it.
func (r *Replication) RestoredMessageAt(at message.PhysicalOffset) (message.Ext, error) {
	if r.s.closed.Load() {
		return message.Ext{}, ErrClosed
	}
	v, _, err := r.s.readRestored(at, nil)
	if err != nil {
		return message.Ext{}, fmt.Errorf("message at %d: %w", at, err)
	}
	return v.Decode(), nil
}

// readRestored is Log.ReadRecord for a reader that would skip a corrupt record.
func (s *Store) readRestored(at message.PhysicalOffset, buf []byte) (v message.View, _ []byte, _ error) {
	read := func() (err error) {
		v, buf, err = s.log.ReadRecord(at, buf, s.readCheck())
		return err
	}
	err := s.restorer.Reread(at, read(), read)
	return v, buf, err
}

// Restore replaces the corrupt records that begin at a position, as far as a source has them.
// It does nothing unless a valid record or a file ends there.
func (r *Replication) Restore(ctx context.Context, at message.PhysicalOffset) {
	r.s.restorer.RestoreAt(ctx, at)
}

// errRestored ends an attempt to open a store, which is then repeated.
var errRestored = errors.New("corrupt records were restored")

// restoreAtOpen is called instead of rejecting the store for an error in the log between a record
// boundary and to. It returns errRestored if it has replaced anything, and otherwise cause.
func (s *Store) restoreAtOpen(ctx context.Context, from, to message.PhysicalOffset, cause error) error {
	s.restorer.RestoreAtOpen(ctx, from, to, cause)
	if s.stats.damaged.Load() > 0 {
		return errRestored
	}
	return cause
}
