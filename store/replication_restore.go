package store

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/message"
)

// A RecordSource returns the bytes that another replica reads as a record at a position, or nil.
// It must not wait long, because a consumer may be waiting for it.
type RecordSource = func(ctx context.Context, at message.PhysicalOffset) []byte

// suspectAgain is how long a position that reads by position have found damaged is left alone.
// Two replicas with the same damage would otherwise ask each other for ever.
const suspectAgain = 10 * time.Second

// restoreTries ends the attempts to restore on a disk that does not keep what is written.
const restoreTries = 100

// posBornTime is where the times and hosts of a record begin. Its size, magic, checksum and
// position come before.
const posBornTime = 40

// restoreCheck is what a record must pass to count as valid, whatever readers check.
var restoreCheck = message.CheckOptions{BodyCRC: true, PropertyCRC: true}

// restorer is the state with which a store replaces damaged records by those of other replicas.
type restorer struct {
	sources  base.Atomic[*func(context.Context) []RecordSource]
	suspects chan message.PhysicalOffset // at most one waits; more are dropped

	opening bool // the log has not been started; see restoreAtOpen

	one sync.Mutex // one damaged place at a time; held across requests
	// cutMu is held while a record is replaced or the log is cut. cuts counts the cuts.
	cutMu sync.Mutex
	cuts  atomic.Int64
}

// RestoreFrom lets the store replace a damaged record of its log when a reader, a delivery or the
// scrub meets it. sources returns the replicas to ask, which may have another history.
func (r *Replication) RestoreFrom(sources func(context.Context) []RecordSource) {
	r.s.restorer.sources.Store(&sources)
}

// Restore replaces the damaged records that begin at a position, as far as a source has them.
// It does nothing unless a valid record or a file ends there.
func (r *Replication) Restore(ctx context.Context, at message.PhysicalOffset) {
	if r.s.followsRecord(ctx, at) {
		r.s.restore(ctx, at)
	}
}

// recordSources returns the replicas to ask. There are none if the store cannot be written.
func (s *Store) recordSources(ctx context.Context) []RecordSource {
	if list := s.restorer.sources.Load(); list != nil && s.mayChange() == nil {
		return (*list)(ctx)
	}
	return nil
}

// followsRecord reports whether a position that is not trusted holds damage, and is one at which
// a record must begin.
func (s *Store) followsRecord(ctx context.Context, at message.PhysicalOffset) bool {
	if !s.isDamaged(at) {
		return false
	}
	_, _, err := s.log.RecordBefore(ctx, at)
	return err == nil || int64(at)%s.log.FileSize() == 0
}

func (s *Store) isDamaged(at message.PhysicalOffset) bool {
	if h, err := s.log.ReadHeader(at); err == nil && h.Kind == message.KindBlank {
		return false
	}
	_, _, err := s.log.ReadRecord(at, nil, restoreCheck)
	return errors.Is(err, ErrCorrupt)
}

// restore replaces the record at a position and those after it, as long as they are damaged. It
// reports whether the first one is valid afterwards.
func (s *Store) restore(ctx context.Context, at message.PhysicalOffset) bool {
	sources := s.recordSources(ctx)
	if len(sources) == 0 {
		return false
	}
	s.restorer.one.Lock()
	defer s.restorer.one.Unlock()
	for next := at; s.isDamaged(next); {
		size := s.restoreRecord(ctx, next, sources)
		if size == 0 {
			return next > at
		}
		next += message.PhysicalOffset(size)
	}
	_, _, err := s.log.ReadRecord(at, nil, restoreCheck)
	return err == nil
}

// restoreRecord replaces one record and returns its size, or 0.
func (s *Store) restoreRecord(ctx context.Context, at message.PhysicalOffset, sources []RecordSource) int {
	cuts := s.restorer.cuts.Load()
	for _, source := range sources {
		theirs := source(ctx, at)
		if !s.isCopy(ctx, at, theirs, source) {
			continue
		}
		if !s.noteRestored(at, len(theirs), s.rewrite(ctx, cuts, func() error { return s.log.Replace(at, theirs) })) {
			return 0
		}
		return len(theirs)
	}
	return 0
}

// noteRestored logs and counts the result of a write, and reports whether it has succeeded.
func (s *Store) noteRestored(at message.PhysicalOffset, size int, err error) bool {
	if err != nil {
		s.opts.Logger.Error("cannot replace a damaged record", "physicalOffset", at, "err", err)
		return false
	}
	s.stats.damaged.Add(1) // no reader fails, but the operator has to learn of the disk
	s.opts.Logger.Warn("replaced a damaged record with that of another replica; check the disk", "physicalOffset", at, "bytes", size)
	return true
}

// fitsAt reports whether record is valid for a position of this log, and makes v its view.
func (s *Store) fitsAt(v *message.View, at message.PhysicalOffset, record []byte) bool {
	end, size := at+message.PhysicalOffset(len(record)), message.PhysicalOffset(s.log.FileSize())
	return logwalk.Check(v, record, int64(at), restoreCheck) == nil && int(v.Size) == len(record) && at/size == (end-1)/size && end <= s.log.Confirmed()
}

// isCopy reports whether theirs is valid and the very record that was damaged at a position.
//
// A source with another history may have a valid record there too. The histories are the same if
// the two records have the same header, with its times and checksum, or are the same from the born
// time on. They also are if the source has the next valid record of this log: two logs that share a
// record are identical up to its end.
func (s *Store) isCopy(ctx context.Context, at message.PhysicalOffset, theirs []byte, source RecordSource) bool {
	var v message.View
	if !s.fitsAt(&v, at, theirs) {
		return false
	}
	end := at + message.PhysicalOffset(len(theirs))
	header := make([]byte, v.BodyOffset)
	if s.log.Read(at, header) == nil && bytes.HasPrefix(theirs, header) {
		return true
	}
	rest := make([]byte, len(theirs)-posBornTime)
	if s.log.Read(at+posBornTime, rest) == nil && bytes.HasSuffix(theirs, rest) {
		return true
	}
	for next, err := s.log.FirstRecordFrom(end); err == nil && next < s.log.Confirmed(); next, err = s.log.FirstRecordFrom(next + 1) {
		if _, ours, err := s.log.ReadRecord(next, nil, restoreCheck); err == nil {
			return bytes.Equal(source(ctx, next), ours)
		}
	}
	return false
}

// rewrite calls write unless the log was cut since it had that number of cuts. After a
// cut the position may belong to another history.
func (s *Store) rewrite(ctx context.Context, cuts int64, write func() error) error {
	if !s.restorer.opening {
		if err := s.log.Flush(ctx); err != nil {
			return err
		}
	}
	s.restorer.cutMu.Lock()
	defer s.restorer.cutMu.Unlock()
	if err := s.mayChange(); err != nil {
		return err
	}
	if s.restorer.cuts.Load() != cuts {
		return errors.New("the log was cut meanwhile")
	}
	return write()
}

// cutLog is Log.Cut, at a moment when no record is being replaced.
func (s *Store) cutLog(end message.PhysicalOffset, storeTime int64, dir string) error {
	s.restorer.cutMu.Lock()
	defer s.restorer.cutMu.Unlock()
	defer s.restorer.cuts.Add(1)
	return s.log.Cut(end, storeTime, dir)
}

// restored reports whether err, of reading a position at which a record must begin, was damage
// that is gone now.
func (s *Store) restored(at message.PhysicalOffset, err error) bool {
	ctx := context.Background()
	return errors.Is(err, ErrCorrupt) && s.restore(ctx, at) || isUnreadable(err) && s.restoreUnreadable(ctx, at)
}

// restoreRange restores all damaged records between two record boundaries.
func (s *Store) restoreRange(ctx context.Context, from, to message.PhysicalOffset) {
	for tries := 0; from < to && len(s.recordSources(ctx)) > 0; {
		at, err := s.log.Scan(ctx, from, to, commitlog.ScanOptions{Check: restoreCheck}, func(*message.View) error { return nil })
		if isUnreadable(err) && tries < restoreTries && s.restoreUnreadable(ctx, at) {
			from, tries = at, tries+1
			continue
		}
		if !errors.Is(err, ErrCorrupt) {
			return
		}
		s.restore(ctx, at)
		next, err := s.log.NextRecord(at, to)
		if err != nil {
			return
		}
		from = max(next, at+1)
	}
}

// errRestored ends an attempt to open a store, which is then repeated.
var errRestored = errors.New("damaged records were restored")

// restoreAtOpen is called instead of refusing the store for an error in the log between a record
// boundary and to. It returns errRestored if it has replaced anything, and otherwise cause.
func (s *Store) restoreAtOpen(ctx context.Context, from, to message.PhysicalOffset, cause error) error {
	s.restorer.opening = true
	switch {
	case to > from:
		s.restoreRange(ctx, from, to)
	case isUnreadable(cause) && len(s.recordSources(ctx)) > 0: // the end of the log is not known
		at, _ := s.log.Scan(ctx, from, s.log.End(), commitlog.ScanOptions{}, func(*message.View) error { return nil })
		s.restoreUnreadable(ctx, at)
	}
	if s.stats.damaged.Load() > 0 {
		return errRestored
	}
	return cause
}

// suspect has a position examined in the background. A read by position must not wait for other
// replicas, because it may come from one that is restoring the same record.
func (s *Store) suspect(at message.PhysicalOffset) {
	select {
	case s.restorer.suspects <- at:
	default:
	}
}

// runRestorer examines suspected positions until ctx ends.
func (s *Store) runRestorer(ctx context.Context) {
	tried, since := make(map[message.PhysicalOffset]bool), time.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case at := <-s.restorer.suspects:
			if time.Since(since) > suspectAgain {
				clear(tried)
				since = time.Now()
			}
			if tried[at] || len(s.recordSources(ctx)) == 0 {
				continue
			}
			if _, _, err := s.log.ReadRecord(at, nil, restoreCheck); isUnreadable(err) {
				tried[at] = true
				s.restoreUnreadable(ctx, at)
			} else if s.followsRecord(ctx, at) {
				tried[at] = true
				s.restore(ctx, at)
			}
		}
	}
}
