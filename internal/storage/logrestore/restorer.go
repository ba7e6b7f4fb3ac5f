// Package logrestore replaces damaged records of a commit log with the same records of another
// replica. Readers, deliveries and the scrub report the corruption that they meet, and so does recovery.
//
// Another replica may have another history, so a record is only taken if it is provably the one that
// was corrupted. The order of the writes is explained in docs/internals/crash-safety.md, "A replica's log".
package logrestore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/message"
)

// A Source returns the bytes that another replica reads as a record at a position, or nil.
// It must not wait long, because a consumer may be waiting for it.
type Source = func(ctx context.Context, at message.PhysicalOffset) []byte

// Unanswered counts how often a source has returned nil without knowing whether its replica has the
// record. addr is the address of the replica for which that happened last.
type Unanswered = func() (count uint64, addr string)

// ErrAwaitsReplica is the error of a read that meets a corrupt record which another replica may have
// intact. It does not wrap base.ErrCorrupt, so readers repeat the read and skip nothing.
var ErrAwaitsReplica = errors.New("a replica may have this message intact")

// suspectAgain is how long a position that reads by position have found corrupt is left alone.
// Two replicas with the same corruption would otherwise ask each other for ever.
const suspectAgain = 10 * time.Second

// MaxTries ends the attempts to restore on a disk that does not keep what is written.
const MaxTries = 100

// posBornTime is where the times and hosts of a record begin. Its size, magic, checksum and
// position come before.
const posBornTime = 40

// Check is what a record must pass to count as valid, whatever readers check.
var Check = message.CheckOptions{BodyCRC: true, PropertyCRC: true}

// Env is what a Restorer gets from the store.
type Env struct {
	Log       *commitlog.Log
	Logger    *slog.Logger
	MayChange func() error // returns the reason for which the store rejects every change, or nil
	Restored  func()       // is called after each write that has replaced corruption
}

// A Restorer replaces corrupt records. All methods but RestoreAtOpen may be called concurrently.
type Restorer struct {
	env      Env
	sources  atomic.Pointer[func(context.Context) []Source]
	suspects chan message.PhysicalOffset // at most one waits; more are dropped

	// These count the attempts that have failed although an intact copy may exist.
	unanswered   atomic.Pointer[Unanswered]
	failedWrites atomic.Uint64
	waits        base.RefusalLog

	opening bool // the log has not been started; see RestoreAtOpen

	one sync.Mutex // one corrupt place at a time; held across requests
	// cutMu is held while a record is replaced or the log is cut. cuts counts the cuts.
	cutMu sync.Mutex
	cuts  atomic.Int64
}

// New returns a Restorer that has no sources yet.
func New(env Env) *Restorer {
	r := &Restorer{env: env, suspects: make(chan message.PhysicalOffset, 1)}
	r.SetUnanswered(func() (uint64, string) { return 0, "" })
	return r
}

// SetSources sets the function that returns the replicas to ask.
func (r *Restorer) SetSources(sources func(context.Context) []Source) { r.sources.Store(&sources) }

// SetUnanswered sets the function that tells a replica that is offline from one that lacks the record.
func (r *Restorer) SetUnanswered(f Unanswered) { r.unanswered.Store(&f) }

// RestoreAt replaces the corrupt records that begin at a position, as far as a source has them.
// It does nothing unless a valid record or a file ends there.
func (r *Restorer) RestoreAt(ctx context.Context, at message.PhysicalOffset) {
	if r.followsRecord(ctx, at) {
		r.restore(ctx, at)
	}
}

// Sources returns the replicas to ask. There are none if the store cannot be written.
func (r *Restorer) Sources(ctx context.Context) []Source {
	if list := r.sources.Load(); list != nil && r.env.MayChange() == nil {
		return (*list)(ctx)
	}
	return nil
}

// followsRecord reports whether a position that is not trusted holds corruption, and is one at which
// a record must begin.
func (r *Restorer) followsRecord(ctx context.Context, at message.PhysicalOffset) bool {
	if !r.isDamaged(at) {
		return false
	}
	_, _, err := r.env.Log.RecordBefore(ctx, at)
	return err == nil || int64(at)%r.env.Log.FileSize() == 0
}

func (r *Restorer) isDamaged(at message.PhysicalOffset) bool {
	if h, err := r.env.Log.ReadHeader(at); err == nil && h.Kind == message.KindBlank {
		return false
	}
	_, _, err := r.env.Log.ReadRecord(at, nil, Check)
	return errors.Is(err, base.ErrCorrupt)
}

// restore replaces the record at a position and those after it, as long as they are corrupt. It
// reports whether the first one is valid afterwards.
func (r *Restorer) restore(ctx context.Context, at message.PhysicalOffset) bool {
	sources := r.Sources(ctx)
	if len(sources) == 0 {
		return false
	}
	r.one.Lock()
	defer r.one.Unlock()
	for next := at; r.isDamaged(next); {
		size := r.restoreRecord(ctx, next, sources)
		if size == 0 {
			return next > at
		}
		next += message.PhysicalOffset(size)
	}
	_, _, err := r.env.Log.ReadRecord(at, nil, Check)
	return err == nil
}

// restoreRecord replaces one record and returns its size, or 0.
func (r *Restorer) restoreRecord(ctx context.Context, at message.PhysicalOffset, sources []Source) int {
	cuts := r.cuts.Load()
	for _, source := range sources {
		theirs := source(ctx, at)
		if !r.isCopy(ctx, at, theirs, source) {
			continue
		}
		err := r.rewrite(ctx, cuts, func() error { return r.env.Log.Replace(at, theirs) })
		if !r.noteRestored(at, len(theirs), err) {
			return 0
		}
		return len(theirs)
	}
	return 0
}

// noteRestored logs and counts the result of a write, and reports whether it has succeeded.
func (r *Restorer) noteRestored(at message.PhysicalOffset, size int, err error) bool {
	if err != nil {
		r.failedWrites.Add(1)
		r.env.Logger.Error("cannot replace a corrupt record", "physicalOffset", at, "err", err)
		return false
	}
	r.env.Restored() // no reader fails, but the operator has to learn of the disk
	r.env.Logger.Warn("replaced a corrupt record with that of another replica; check the disk", "physicalOffset", at, "bytes", size)
	return true
}

// fitsAt reports whether record is valid for a position of this log, and makes v its view.
func (r *Restorer) fitsAt(v *message.View, at message.PhysicalOffset, record []byte) bool {
	isOneRecord := logwalk.Check(v, record, int64(at), Check) == nil && int(v.Size) == len(record)
	if !isOneRecord || r.env.Log.LacksCRC(v, Check) { // the source may have copied the corrupt record
		return false
	}
	// A source with larger files or a longer log may have a record that reaches past this log's
	// file, or past its end. Writing it would overwrite what is not corrupted.
	end := at + message.PhysicalOffset(len(record))
	fileSize := message.PhysicalOffset(r.env.Log.FileSize())
	isInOneFile := at/fileSize == (end-1)/fileSize
	return isInOneFile && end <= r.env.Log.Confirmed()
}

// isCopy reports whether theirs is valid and the very record that was corrupted at a position.
//
// A source with another history may have a valid record there too. The histories are the same if
// the two records have the same header, with its times and checksum, or are the same from the born
// time on. They also are if the source has the next valid record of this log: two logs that share a
// record are identical up to its end.
func (r *Restorer) isCopy(ctx context.Context, at message.PhysicalOffset, theirs []byte, source Source) bool {
	var v message.View
	if !r.fitsAt(&v, at, theirs) {
		return false
	}
	end := at + message.PhysicalOffset(len(theirs))
	header := make([]byte, v.BodyOffset)
	if r.env.Log.Read(at, header) == nil && bytes.HasPrefix(theirs, header) {
		return true
	}
	rest := make([]byte, len(theirs)-posBornTime)
	if r.env.Log.Read(at+posBornTime, rest) == nil && bytes.HasSuffix(theirs, rest) {
		base.Reached("damaged-header-is-restored")
		return true
	}
	for next, err := r.env.Log.FirstRecordFrom(end); err == nil && next < r.env.Log.Confirmed(); next, err = r.env.Log.FirstRecordFrom(next + 1) {
		if _, ours, err := r.env.Log.ReadRecord(next, nil, Check); err == nil {
			return bytes.Equal(source(ctx, next), ours)
		}
	}
	return false
}

// rewrite calls write unless the log was cut since it had that number of cuts. After a
// cut the position may belong to another history.
func (r *Restorer) rewrite(ctx context.Context, cuts int64, write func() error) error {
	if !r.opening {
		if err := r.env.Log.Flush(ctx); err != nil {
			return err
		}
	}
	r.cutMu.Lock()
	defer r.cutMu.Unlock()
	if err := r.env.MayChange(); err != nil {
		return err
	}
	if r.cuts.Load() != cuts {
		return errors.New("the log was cut meanwhile")
	}
	return write()
}

// CutLog is Log.Cut, at a moment when no record is being replaced.
func (r *Restorer) CutLog(end message.PhysicalOffset, storeTime int64, dir string) error {
	r.cutMu.Lock()
	defer r.cutMu.Unlock()
	defer r.cuts.Add(1)
	return r.env.Log.Cut(end, storeTime, dir)
}

// Restored takes the error of reading a position at which a record must begin. It reports whether
// the error was corruption that is gone now, so that the read can be repeated.
func (r *Restorer) Restored(at message.PhysicalOffset, err error) bool {
	ctx := context.Background()
	if errors.Is(err, base.ErrCorrupt) && r.restore(ctx, at) {
		return true
	}
	return IsUnreadable(err) && r.restoreUnreadable(ctx, at)
}

// Reread is Restored for a reader that would skip a corrupt record. It returns the result of read if
// the record was restored, ErrAwaitsReplica if it may be restored later, and otherwise err.
func (r *Restorer) Reread(at message.PhysicalOffset, err error, read func() error) error {
	if err == nil {
		return nil
	}
	unanswered := *r.unanswered.Load()
	asksBefore, _ := unanswered()
	writesBefore := r.failedWrites.Load()
	if r.Restored(at, err) {
		return read()
	}
	if !errors.Is(err, base.ErrCorrupt) {
		return err
	}
	var fix string
	switch asks, addr := unanswered(); {
	case r.failedWrites.Load() != writesBefore, r.isUnwritableReplica():
		fix = "this broker cannot write it; check its disk, and restart it"
	case asks != asksBefore:
		fix = fmt.Sprintf(`start the replica at %s, or run "gantry cluster retire %[1]s" if it is gone for good`, addr)
	default:
		return err
	}
	r.waits.Note(r.env.Logger, slog.LevelError, fix, "readers wait at a corrupt record, which a replica may have intact", "physicalOffset", at, "fix", fix)
	return fmt.Errorf("%w; %s: %v", ErrAwaitsReplica, fix, err)
}

// isUnwritableReplica reports whether there are replicas, which are not asked because the store cannot be
// written. A disk that corrupts records often fails writes too.
func (r *Restorer) isUnwritableReplica() bool {
	list := r.sources.Load()
	return list != nil && r.env.MayChange() != nil && len((*list)(context.Background())) > 0
}

// RestoreRange restores all corrupt records between two record boundaries.
func (r *Restorer) RestoreRange(ctx context.Context, from, to message.PhysicalOffset) {
	for tries := 0; from < to && len(r.Sources(ctx)) > 0; {
		at, err := r.env.Log.Scan(ctx, from, to, commitlog.ScanOptions{Check: Check}, func(*message.View) error { return nil })
		if IsUnreadable(err) && tries < MaxTries && r.restoreUnreadable(ctx, at) {
			from, tries = at, tries+1
			continue
		}
		if !errors.Is(err, base.ErrCorrupt) {
			return
		}
		r.restore(ctx, at)
		next, err := r.env.Log.NextRecord(at, to)
		if err != nil {
			return
		}
		from = max(next, at+1)
	}
}

// RestoreAtOpen restores what has kept recovery from reading the log between a record boundary and
// to. cause is the error of that read. The log has not been started, and no other method runs.
func (r *Restorer) RestoreAtOpen(ctx context.Context, from, to message.PhysicalOffset, cause error) {
	r.opening = true
	switch {
	case to > from:
		r.RestoreRange(ctx, from, to)
	case IsUnreadable(cause) && len(r.Sources(ctx)) > 0: // the end of the log is not known
		at, _ := r.env.Log.Scan(ctx, from, r.env.Log.End(), commitlog.ScanOptions{}, func(*message.View) error { return nil })
		r.restoreUnreadable(ctx, at)
	}
}

// Suspect has a position examined in the background. A read by position must not wait for other
// replicas, because it may come from one that is restoring the same record.
func (r *Restorer) Suspect(at message.PhysicalOffset) {
	select {
	case r.suspects <- at:
	default:
	}
}

// Run examines suspected positions until ctx ends.
func (r *Restorer) Run(ctx context.Context) {
	tried, since := make(map[message.PhysicalOffset]bool), time.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case at := <-r.suspects:
			if time.Since(since) > suspectAgain {
				clear(tried)
				since = time.Now()
			}
			if tried[at] || len(r.Sources(ctx)) == 0 {
				continue
			}
			if _, _, err := r.env.Log.ReadRecord(at, nil, Check); IsUnreadable(err) {
				tried[at] = true
				r.restoreUnreadable(ctx, at)
			} else if r.followsRecord(ctx, at) {
				tried[at] = true
				r.restore(ctx, at)
			}
		}
	}
}
