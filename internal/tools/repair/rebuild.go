package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/internal/storage/storetime"
	"github.com/gantrymq/gantry/internal/storage/takeover"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// RebuildOptions say what to derive from the log.
type RebuildOptions struct {
	Dir string
	// Out is the new store. Empty: the store itself is changed, which must have
	// been closed properly and must not be held.
	Out string
	// Queues and Index say what is made; neither means both.
	Queues, Index bool
	// Topic restricts Queues to those of one topic, or one light queue.
	Topic string
	Store store.Options // as in Options
	// Event is told of records that got no unit, and of files that are not in
	// the new store.
	Event func(Event)
}

// RebuildSummary is how a rebuild turned out.
type RebuildSummary struct {
	Messages     int64                  `json:"messages"` // in the log
	Queues       int64                  `json:"queues"`   // with units, of those that were made
	Units        int64                  `json:"units"`    // made
	IndexFiles   int                    `json:"indexFiles"`
	IndexEntries int64                  `json:"indexEntries"`
	Misplaced    int64                  `json:"misplacedRecords"` // records that got no unit
	MinOffset    message.PhysicalOffset `json:"minPhysicalOffset"`
	EndOffset    message.PhysicalOffset `json:"maxPhysicalOffset"`
}

// Names of a rebuild in place, below the store.
const (
	stagingDir = checkpoint.RebuildName
	stagedNew  = "new"
	stagedOld  = "old"
)

// Rebuild makes consume queues and index of a store anew from its log. A log
// that is corrupt is a *base.CorruptError, and nothing has changed: Repair is
// for that. With Out everything else is copied.
//
// In place, the new directories are made beside the old ones and then take
// their names. A crash leaves the old or the new one under the name, or at
// worst neither, and the next opening or rebuild makes it again.
func Rebuild(ctx context.Context, o RebuildOptions) (sum RebuildSummary, err error) {
	if !o.Queues && !o.Index {
		o.Queues, o.Index = true, o.Topic == ""
	}
	if o.Index && o.Topic != "" {
		return sum, errors.New("the index cannot be made for one topic: it is one for all")
	}
	if err := consumequeue.CheckTopic(o.Topic); o.Topic != "" && err != nil {
		return sum, err // it becomes part of paths that are replaced
	}
	j, err := newJob(o.Dir, o.Store, o.Event)
	if err != nil {
		return sum, err
	}
	r := &rebuilder{job: j, o: o}
	if o.Out == "" {
		err = r.inPlace(ctx)
	} else {
		err = r.intoCopy(ctx)
	}
	return r.result, err
}

// rebuilder is one run of Rebuild.
type rebuilder struct {
	*job
	o      RebuildOptions
	result RebuildSummary
	// java is the source as it was before the rebuild, or nil unless a Java broker has stopped cleanly there.
	java *takeover.Dir
	// values and ext are the checkpoint of what was made.
	values checkpoint.Values
	ext    *checkpoint.Ext
}

// openSource opens the source's log, whose names and lengths must be sound.
func (r *rebuilder) openSource() (*commitlog.Log, error) {
	log, report, err := openLog(r.fs, r.logDirs, r.store.CommitLogFileSize)
	if err != nil {
		return nil, err
	}
	for _, name := range report.Foreign {
		r.leftOut(name, "not a commit log file")
	}
	switch {
	case len(report.Gaps) > 0:
		g := report.Gaps[0]
		err = base.Corruptf(relative(r.dir, r.logDirs[0]), 0, "the log has no files for positions %d to %d; gantry store repair bridges that", g.From, g.To)
	case len(log.Files()) == 0:
		err = fmt.Errorf("%s: there is no log to derive anything from: %w", r.logDirs[0], fs.ErrNotExist)
	default:
		return log, nil
	}
	return nil, errors.Join(err, log.Close())
}

// replay makes what the options ask for below dir, from log, which is source or
// its copy.
func (r *rebuilder) replay(ctx context.Context, dir string, log, source *commitlog.Log) error {
	protected := logwalk.LoadProtected(r.fs, r.dir, r.logDirs)
	log.Protect(protected)
	source.Protect(protected)
	s, err := r.readShape(ctx, log)
	if err != nil {
		return err
	}
	defer s.reader.Close()
	if err := r.addJavasRemovals(ctx, r.java, s, r.o.Topic); err != nil {
		return err
	}
	d := &derivation{job: r.job, shape: s, log: log, topic: r.o.Topic, drop: r.misplaced}
	defer d.discard()
	if err := d.run(ctx, dir, "reading the log", r.o.Queues, r.o.Index); err != nil {
		return err
	}
	if err := r.checkEnd(ctx, source, max(d.last.Physical, log.Min())); err != nil {
		return err
	}
	if r.o.Queues {
		if err := d.carryExpired(ctx, d.noteBehind); err != nil {
			return err
		}
	}
	if r.sum.Unreadable > 0 {
		return base.Corruptf(r.dir, 0, "parts of it cannot be read; gantry store repair copes with that")
	}
	if r.values, r.ext, err = d.finish(ctx); err != nil {
		return err
	}
	if err := r.saveNewRemovals(s); err != nil {
		return err
	}
	r.result.Messages, r.result.Units, r.result.Queues = d.messages, d.units, int64(r.ext.QueueCount)
	r.result.MinOffset, r.result.EndOffset = log.Min(), d.end
	if r.o.Index {
		for _, f := range d.index.files {
			r.result.IndexFiles++
			r.result.IndexEntries += int64(max(f.Header.Count, 1) - 1)
		}
	}
	return nil
}

// saveNewRemovals records the topics that a Java broker has deleted. Once the store has a checkpoint of
// Gantry's, the queues no longer tell them. A rebuild of one topic leaves that to the next opening, because
// the operator may yet rebuild other topics whose queues were lost.
func (r *rebuilder) saveNewRemovals(s *shape) error {
	switch {
	case !s.hasNewRemovals || r.o.Topic != "":
		return nil
	case r.out != nil:
		return removals.Save(r.fs, r.out.path, r.newLogDirs(), s.removed)
	}
	if err := removals.Save(r.fs, r.dir, r.logDirs, s.removed); err != nil {
		return err
	}
	// The operator may be root, and the broker's user must be able to replace the file.
	file := statefile.Removals.PathIn(r.dir)
	return vfs.ShareOwner(r.fs, filepath.Join(r.dir, checkpoint.FileName), filepath.Dir(file), file)
}

// markIncomplete creates the abort file in dir if the next opening would otherwise take incomplete queues for those
// of a Java broker's clean stop, and a topic that has none for a deleted one. The new queues are below fresh.
func (r *rebuilder) markIncomplete(dir, fresh string) error {
	_, ext, err := r.oldCheckpoint()
	if err != nil {
		return err
	}
	kind := consumequeue.Batch
	if vfs.IsMissing(r.fs, filepath.Join(fresh, derive.BatchQueueDir, r.o.Topic)) {
		kind = consumequeue.Simple
	}
	makesAllQueues := r.o.Queues && r.o.Topic == ""
	keepsExt := ext != nil && ext.DispatchedTo == r.ext.DispatchedTo
	wasJudged := r.java != nil && (!r.o.Queues || r.java.HasQueuesLike(kind, r.o.Topic))
	if makesAllQueues || keepsExt || wasJudged {
		return nil
	}
	if err := checkpoint.CreateAbort(r.fs, dir, os.Getpid()); err != nil {
		return err
	}
	return vfs.ShareOwner(r.fs, dir, filepath.Join(dir, checkpoint.AbortName))
}

// misplaced reports a record that gets no unit.
func (r *rebuilder) misplaced(q queueName, u derive.Unit) {
	r.result.Misplaced++
	r.note(Event{Type: "misplaced", CommitLogOffset: int64(u.Physical), Length: int64(u.Size), EventMessage: q.message(u.Base, 0),
		Reason: "the record contradicts the other records of its queue and gets no unit"})
}

// checkEnd fails when valid records follow the corruption behind the record at last.
// A torn tail is an end, except in place, where the log is not cut.
func (r *rebuilder) checkEnd(ctx context.Context, log *commitlog.Log, last message.PhysicalOffset) error {
	opts := commitlog.ScanOptions{Check: recoveryCheck, KeepStale: storetime.MayFall(r.fs, r.dir)}
	tail, err := log.FindTail(ctx, last, opts)
	if err == nil && tail.ValidBehind > 0 { // the records before last may show that those are stale
		tail, err = log.FindTail(ctx, last-last%(log.Files()[0].End-log.Files()[0].Start), opts)
	}
	if err != nil {
		return err
	}
	reason := cmp.Or(tail.Reason, base.Corruptf(r.logDirs[0], int64(tail.End), "no record begins here"))
	if tail.ValidBehind > 0 || tail.Partial {
		return fmt.Errorf("the log is corrupt, followed by %s; gantry store repair keeps what is valid: %w", base.Plural(tail.ValidBehind, "valid record"), reason)
	}
	if r.out != nil {
		return nil
	}
	if tail.BodyIntact {
		return fmt.Errorf("queues and index hold the last trace of the last record's properties; gantry store verify shows it, --out leaves it alone: %w", reason)
	}
	next := make([]byte, min(message.BlankSize, log.End()-tail.End))
	if err := log.Read(tail.End, next); err != nil || base.AllZero(next) {
		return err
	}
	return fmt.Errorf("the log does not end cleanly; open the store once, or make a copy with --out: %w", reason)
}

// made lists the directories below a store that the rebuild replaces.
func (r *rebuilder) made() (names []string) {
	if r.o.Queues {
		for _, dir := range queueParts {
			names = append(names, path.Join(dir, r.o.Topic))
		}
	}
	if r.o.Index {
		names = append(names, derive.IndexDir)
	}
	return names
}

// intoCopy makes a new store.
func (r *rebuilder) intoCopy(ctx context.Context) error {
	source, err := r.openSource()
	if err != nil {
		return err
	}
	defer source.Close()
	if r.java, err = takeover.Open(r.fs, r.dir); err != nil {
		return err
	}
	return r.makeStore(ctx, r.o.Out, func(ctx context.Context) error {
		progress := r.step("copying the log", int64(source.End()-source.Min()))
		for _, f := range source.Files() {
			dir := r.logRel[slices.Index(r.logDirs, filepath.Dir(f.Path))]
			if err := r.copyFile(ctx, f.Path, dir+"/"+filepath.Base(f.Path)); err != nil {
				return err
			}
			progress(source.FileSize())
		}
		if err := r.copyRest(ctx, quarantineDir, append(r.made(), stagingDir)); err != nil {
			return err
		}
		log, err := r.openNewLog(source.FileSize())
		if err != nil {
			return err
		}
		defer log.Close()
		if err := r.replay(ctx, r.out.path, log, source); err != nil {
			return err
		}
		if err := log.TruncateTo(r.result.EndOffset); err != nil {
			return err
		}
		if err := r.markIncomplete(r.out.path, r.out.path); err != nil {
			return err
		}
		return r.writeCheckpoint(ctx, r.out.path)
	})
}

// noteEnd tells the broker of the store in out that its log may have lost its end. That store looks
// cleanly stopped, even if its source has crashed.
func noteEnd(fsys vfs.FS, source, out string, end message.PhysicalOffset, isLost bool) error {
	hasCrashed, err := checkpoint.HasAbort(fsys, source)
	if err == nil && isLost {
		err = checkpoint.NoteLostEnd(fsys, out)
	}
	if err == nil && (isLost || hasCrashed) {
		err = checkpoint.NoteRecoveredEnd(fsys, out, end)
	}
	return err
}

// writeCheckpoint writes the checkpoint of the rebuilt store in dir. For the parts
// that were not made it keeps the source's values. When the source has none that
// fit, the next opening compares everything with the log.
func (r *rebuilder) writeCheckpoint(ctx context.Context, dir string) error {
	v, ext, err := r.oldCheckpoint()
	if err != nil {
		return err
	}
	abort, err := checkpoint.HasAbort(r.fs, r.dir)
	if err != nil {
		return err
	}
	if err := noteEnd(r.fs, r.dir, dir, r.result.EndOffset, ext != nil && ext.FlushedTo > r.result.EndOffset); err != nil {
		return err
	}
	if r.o.Index {
		v.IndexTime = r.values.IndexTime
	}
	switch {
	case r.o.Queues && r.o.Index:
		r.values.MasterFlushed = v.MasterFlushed
		v, ext = r.values, r.ext
	case abort:
		// The queues that were copied may be incomplete, whatever the checkpoint says.
		ext = nil
		if err := checkpoint.CreateAbort(r.fs, dir, os.Getpid()); err != nil {
			return err
		}
	case ext == nil || ext.DispatchedTo != r.ext.DispatchedTo:
		ext = nil
	case r.o.Index:
		ext.Index = r.ext.Index
	default: // the fingerprint covers the queues of other topics, too
		queues, _, err := derive.OpenQueues(ctx, dir, derive.Form{}, consumequeue.Options{FS: r.fs}, math.MaxInt64)
		if err != nil {
			return err
		}
		ext.QueueCount, ext.QueueHash = queues.Fingerprint()
		queues.Discard()
	}
	return r.saveCheckpoint(dir, v, ext)
}

// inPlace changes the store itself.
func (r *rebuilder) inPlace(ctx context.Context) (err error) {
	lock, err := checkpoint.TakeLock(r.fs, r.dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	if abort, err := checkpoint.HasAbort(r.fs, r.dir); err != nil {
		return err
	} else if abort {
		return fmt.Errorf("%s was not closed properly: open it once, or make a copy with --out: %w", r.dir, errUnclean)
	}
	log, err := r.openSource()
	if err != nil {
		return err
	}
	defer log.Close()
	if err := r.bringBack(); err != nil {
		return err
	}
	if r.java, err = takeover.Open(r.fs, r.dir); err != nil { // the staging directory would rule that out
		return err
	}
	staging := filepath.Join(r.dir, stagingDir)
	fresh := filepath.Join(staging, stagedNew)
	if err := r.fs.MkdirAll(fresh); err != nil {
		return err
	}
	if err := r.fs.SyncDir(r.dir); err != nil {
		return err
	}
	if err := r.replay(ctx, fresh, log, log); err != nil {
		return errors.Join(err, vfs.RemoveAll(r.fs, staging))
	}
	if err := r.markIncomplete(r.dir, fresh); err != nil {
		return err
	}
	if err := r.swap(staging); err != nil {
		return err
	}
	if err := r.writeCheckpoint(ctx, r.dir); err != nil {
		return err
	}
	if err := vfs.RemoveAll(r.fs, staging); err != nil {
		return err
	}
	return r.fs.SyncDir(r.dir)
}

// errUnclean rejects a store that was not closed properly.
var errUnclean = errors.New("the last stop was not clean")

// swap gives the new directories their names, and puts the old ones aside.
func (r *rebuilder) swap(staging string) error {
	aside := filepath.Join(staging, stagedOld)
	for _, name := range r.made() {
		live := filepath.Join(r.dir, filepath.FromSlash(name))
		fresh := filepath.Join(staging, stagedNew, filepath.FromSlash(name))
		old := filepath.Join(aside, strings.ReplaceAll(name, "/", "@"))
		if err := r.fs.MkdirAll(aside); err != nil {
			return err
		}
		_, liveErr := r.fs.Stat(live)
		_, freshErr := r.fs.Stat(fresh)
		if liveErr == nil {
			if err := r.fs.Rename(live, old); err != nil {
				return err
			}
		}
		if freshErr == nil {
			if err := r.fs.MkdirAll(filepath.Dir(live)); err != nil {
				return err
			}
			if err := r.fs.Rename(fresh, live); err != nil {
				return err
			}
		}
		for _, dir := range []string{filepath.Dir(live), aside, filepath.Dir(fresh)} {
			if err := r.fs.SyncDir(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

// bringBack undoes what a rebuild left that was cut short: directories that it
// had put aside get their names back, unless the new ones have them already.
func (r *rebuilder) bringBack() error {
	staging := filepath.Join(r.dir, stagingDir)
	entries, err := r.fs.List(filepath.Join(staging, stagedOld))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		live := filepath.Join(r.dir, filepath.FromSlash(strings.Replace(e.Name, "@", "/", 1)))
		if _, err := r.fs.Stat(live); !errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := r.fs.Rename(filepath.Join(staging, stagedOld, e.Name), live); err != nil {
			return err
		}
		if err := r.fs.SyncDir(filepath.Dir(live)); err != nil {
			return err
		}
	}
	if err := vfs.RemoveAll(r.fs, staging); err != nil {
		return err
	}
	return r.fs.SyncDir(r.dir)
}
