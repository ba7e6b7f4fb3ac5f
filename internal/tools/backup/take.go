package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/internal/storage/takeover"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/overlayfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/store"
)

const (
	// takeAttempts bounds how often Take begins again because the broker or another writer got in its way.
	takeAttempts = 10
	// confirmPatience is above the longest interval between two checkpoints by default.
	confirmPatience = 6 * time.Minute
	confirmPoll     = 100 * time.Millisecond
)

// Taken is the result of Take.
type Taken struct {
	Added
	// Notes say what the store has besides, which a restored one will lack.
	Notes []string
}

// Take adds a restore point of the store in dir, which a broker may hold. It changes nothing there.
func (b *Backup) Take(ctx context.Context, dir string, o store.Options) (t Taken, err error) {
	o.ReadOnly, o.Live, o.NoDelay = true, true, true
	w := &taker{writer: writer{Backup: b, onDamage: func(context.Context, int64) error { return nil }}}
	var m *draft
	for range takeAttempts {
		if m, err = w.confirmedDraft(ctx, dir, o); err == nil {
			t.Added, err = w.add(ctx, m, func() error { return nil })
		}
		if !errors.Is(err, errExpired) && !errors.Is(err, errOvertaken) && !errors.Is(err, errLogCut) {
			break
		}
	}
	if err != nil {
		return t, err
	}
	t.Notes = append(notesOn(m.log.fs, dir), w.notes...)
	t.Objects += w.uploader.objectCount.Load()
	t.Bytes += w.uploader.byteCount.Load()
	return t, nil
}

// A taker is the writer of a command.
type taker struct {
	writer
	notes []string // what could not be read of the archive or the backup
}

func (w *taker) note(err error) {
	if len(w.notes) < maxFindings && !slices.Contains(w.notes, err.Error()) {
		w.notes = append(w.notes, err.Error())
	}
}

// examineHead keeps the next restore point from naming what head has lost, as far as a few requests
// show that: its missing blocks, and its corrupt frames.
func (w *taker) examineHead(ctx context.Context) error {
	head := w.head
	w.missing = nil
	if head == nil {
		return nil
	}
	lengths := make(map[Frame]int64)
	for _, t := range head.Tables {
		lengths[t.Frame] = t.Length
	}
	for _, p := range head.Tail {
		lengths[p.Frame] = p.To - p.From
	}
	var damaged []part
	for f, length := range lengths {
		if _, err := w.readPart(ctx, f, length); isDamage(err) {
			damaged = append(damaged, part{Frame: f})
		} else if err != nil {
			return err
		}
	}
	w.avoid(damaged)
	err := w.unlistedBlocks(ctx, head, func(p Piece) error {
		exists, err := objects.Exists(ctx, w.objects, p.Object) // the listing may be late
		if !exists && err == nil {
			w.missing = append(w.missing, p.From)
		}
		return err
	})
	if len(damaged)+len(w.missing) > 0 {
		w.note(fmt.Errorf("restore point %d has missing or corrupt objects, so their content is uploaded again; see gantry store backups check", head.Number))
	}
	return err
}

// confirmedDraft drafts a restore point from the files of a store, and waits until its log is confirmed.
func (w *taker) confirmedDraft(ctx context.Context, dir string, o store.Options) (*draft, error) {
	if err := w.loadHead(ctx); err != nil {
		return nil, err
	}
	if err := w.examineHead(ctx); err != nil {
		return nil, err
	}
	for round := 0; ; round++ {
		m, err := w.draftFromFiles(ctx, dir, o)
		if err != nil {
			return nil, err
		}
		if len(w.uploader.due) == 0 || round == takeAttempts {
			return m, w.awaitConfirmed(ctx, dir, m)
		}
		// Extents must be older than the draft that names them. This draft only shows that the store may write here.
		if _, err := w.follow(ctx, m); err != nil {
			return nil, err
		}
		w.uploader.begin(ctx, w.Backup)()
	}
}

func (w *taker) draftFromFiles(ctx context.Context, dir string, o store.Options) (*draft, error) {
	s, err := store.Open(ctx, dir, &o)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	opened := s.Replication().Readable()
	last, err := lastBefore(ctx, s, opened)
	if err != nil {
		return nil, err
	}
	snapshot := w.uploader.snapshot(s, func() []archive.Holding { return w.readHoldings(ctx, s) })
	// Opening may have taken long, so the end is followed in the files from there on.
	tail := logTail{logFilesOf(s.Options()), int64(opened), last}
	if err := tail.advance(); err != nil {
		return nil, err
	}
	m, err := w.newDraft(ctx, s, func() (int64, int64, error) {
		err := tail.advance()
		return tail.end, tail.last, err
	})
	if err != nil {
		return nil, err
	}
	if err := m.addJavasRemovals(ctx, cmp.Or(o.FS, vfs.OS()), dir); err != nil {
		return nil, err
	}
	failures, err := w.uploader.updateCatalog(m, snapshot, m.LogStart)
	for _, failure := range failures {
		w.note(failure)
	}
	if err != nil {
		return nil, err
	}
	// Without the broker's settings, the files tell which kinds of queues it writes.
	m.Shape.LightQueues = m.Shape.LightQueues || s.LightQueueCount() > 0 || m.table(statefile.LightOffsets.Name) != nil && m.table(statefile.Offsets.Name) == nil
	m.Shape.QueueExt = m.Shape.QueueExt || hasEntries(m.log.fs, filepath.Join(dir, derive.QueueExtDir))
	if m.table(statefile.Topics.Name) == nil {
		for _, q := range s.Queues() {
			if q.Batch {
				m.Shape.BatchTopics = slices.Compact(append(m.Shape.BatchTopics, q.Topic))
			}
		}
	}
	return m, nil
}

// addJavasRemovals records the topics that a Java broker has deleted. A restore builds the queues from the log, and
// would bring them back.
func (m *draft) addJavasRemovals(ctx context.Context, fsys vfs.FS, dir string) error {
	deleted, err := takeover.Scan(ctx, fsys, dir, m.log.dirs)
	if len(deleted) == 0 {
		return err
	}
	known, _ := removals.Load(fsys, dir, m.log.dirs) // opening has reported a corrupt file
	all, _ := known.Table.With(deleted)
	overlay := overlayfs.New(fsys)
	if err := removals.Save(overlay, dir, m.log.dirs, all); err != nil {
		return err
	}
	content, err := vfs.ReadFile(overlay, statefile.Removals.PathIn(dir), maxTableSize)
	if err != nil {
		return err
	}
	m.Tables = slices.DeleteFunc(m.Tables, func(t Table) bool { return strings.TrimSuffix(t.Name, bakSuffix) == statefile.Removals.Name })
	m.Tables = append(m.Tables, newTable(statefile.Removals.Name, content))
	return nil
}

// logTail is the end of a log that another process writes, and the position of its last record.
type logTail struct {
	log       logFiles
	end, last int64
}

// advance moves on to the end of the last whole record.
func (t *logTail) advance() error {
	w, size := logwalk.Walker{Options: logwalk.Options{Check: logwalk.Checksums}}, t.log.fileSize
	for {
		start := t.end - t.end%size
		w.Reset(&logwalk.File{Src: io.NewSectionReader(t.log, start, size), Size: size}, start, size)
		w.Pos = t.end
		it := w.Step()
		for ; it.Kind == logwalk.Record; it = w.Step() {
			t.last, t.end = it.From, it.To
		}
		switch {
		case it.Kind == logwalk.Blank:
			t.end = it.To
		case it.Kind == logwalk.Failed && (t.end > start || !errors.Is(it.Reason, errExpired)): // the next file need not exist yet
			return it.Reason
		default:
			return nil
		}
	}
}

// isReplica reports whether the store in dir belongs to a replica group.
func isReplica(fsys vfs.FS, dir string) bool {
	return has(fsys, dir, statefile.Replicas.Rel()) || has(fsys, dir, checkpoint.EpochsName) || has(fsys, dir, checkpoint.ReadLimitName)
}

func has(fsys vfs.FS, dir, name string) bool {
	_, err := fsys.Stat(filepath.Join(dir, name))
	return err == nil
}

func isHeld(fsys vfs.FS, dir string) bool {
	held, _ := fsys.Locked(filepath.Join(dir, checkpoint.LockName)) // opening has reported what is wrong with the directory
	return held
}

// awaitConfirmed returns when the broker that holds dir can no longer lose the log of a draft.
func (w *writer) awaitConfirmed(ctx context.Context, dir string, m *draft) error {
	fsys := m.log.fs
	// Only the last two files can be unflushed. Windows cannot sync a file that is open for
	// reading, and a failure costs no more than a restore point that is ahead of a broker after a power loss.
	for _, pos := range []int64{m.LogEnd - 1 - m.log.fileSize, m.LogEnd - 1} {
		if pos >= m.LogStart {
			_ = m.log.with(pos, vfs.File.Sync)
		}
	}
	if !isReplica(fsys, dir) || w.Unconfirmed {
		return nil
	}
	waited := w.meter("waiting until the replicas have acknowledged the log", 0, "polls")
	for began := time.Now(); isHeld(fsys, dir); waited(1) {
		dispatched, limit, err := confirmedOnDisk(fsys, dir)
		confirmed := min(dispatched, limit)
		if err != nil || confirmed >= m.LogEnd {
			return err
		}
		if time.Since(began) > confirmPatience {
			return fmt.Errorf("the replicas have acknowledged the log of %s up to %d, and it ends at %d; see whether they are running", dir, confirmed, m.LogEnd)
		}
		if !base.Sleep(ctx, confirmPoll) {
			return ctx.Err()
		}
	}
	// The restore point cannot end at the confirm offset instead: the tables may be ahead of that, and
	// after a crash so may acknowledged messages.
	_, confirmed, err := confirmedOnDisk(fsys, dir)
	if err == nil && confirmed < m.LogEnd {
		err = fmt.Errorf("%s is a stopped replica, and its log from %d to %d is not known to be acknowledged; "+
			"back up a running replica, or take these messages too with --unconfirmed", dir, confirmed, m.LogEnd)
	}
	return err
}

// confirmedOnDisk returns the two signs of how far a replica's log is confirmed: its dispatcher stops
// at the confirm offset, and it may have saved that. The files of a Java broker do not tell.
func confirmedOnDisk(fsys vfs.FS, dir string) (dispatched, limit int64, err error) {
	f, err := checkpoint.Open(fsys, filepath.Join(dir, checkpoint.FileName), base.NewClock())
	if err != nil {
		return 0, 0, err
	}
	defer f.Close()
	_, ext := f.Load()
	if ext == nil {
		return logwalk.MaxPosition, logwalk.MaxPosition, nil
	}
	saved, err := checkpoint.LoadReadLimit(fsys, dir)
	return int64(ext.DispatchedTo), int64(saved), err
}

func hasEntries(fsys vfs.FS, dir string) bool {
	entries, _ := fsys.List(dir) // what cannot be listed is not known to be there
	return slices.ContainsFunc(entries, func(e vfs.Entry) bool { return e.Name[0] != '.' })
}

// notesOn says what a restore point of the store in dir leaves out.
func notesOn(fsys vfs.FS, dir string) (notes []string) {
	entries, _ := fsys.List(filepath.Join(dir, statefile.Dir))
	for _, e := range entries {
		if path := filepath.Join(dir, statefile.Dir, e.Name); e.Mode&fs.ModeDir != 0 && hasEntries(fsys, path) {
			notes = append(notes, fmt.Sprintf("the directory %s is not copied; if it is a RocksDB database, convert the store first", path))
		}
	}
	if has(fsys, dir, checkpoint.EpochsName) && !has(fsys, dir, checkpoint.ReadLimitName) {
		notes = append(notes, "the store does not say how far its log is acknowledged; if it is still under a controller, the restore point may have messages that a failover drops")
	}
	return notes
}
