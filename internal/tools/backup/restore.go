package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/check"
	"github.com/gantrymq/gantry/internal/storage/migrate"
	"github.com/gantrymq/gantry/internal/tools/outdir"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/store"
)

const logDir = "commitlog"

var restoreJob = outdir.Job{Noun: "restore", Lock: "restore.lock", Keep: []string{journalFile, logDir, archive.DefaultDir}}

// RestoreOptions say what to restore. Without Time and Number it is the newest restore point.
type RestoreOptions struct {
	Out    string // a directory that does not exist or is empty
	Time   int64  // ms
	Number int64
	// BrokerName is the name under which the archive is written; "" means the original's.
	BrokerName string
	// ShareArchive leaves the archived messages of all but compaction topics in the original's archive.
	ShareArchive bool
	// Store has the file system and the clock. Its other options overrule those of the copied store.
	Store store.Options
}

// Restored describes a restored store.
type Restored struct {
	Tables   *Point `json:"-"` // the restore point from which they are
	Time     int64  `json:"-"` // of the moment, in ms
	LogStart int64  `json:"minPhysicalOffset"`
	LogEnd   int64  `json:"maxPhysicalOffset"`
	Messages int64  `json:"messages"`
	Queues   int64  `json:"queues"`
	// Damage lists what the verification has found. The store that was copied had it too.
	Damage []string `json:"damage,omitempty"`
	// Archived counts the messages that were written to the archive. Some are in the log too.
	Archived int64 `json:"archivedMessages,omitempty"`
	// ArchiveDir is where they are, or "" if no topic has got an archive.
	ArchiveDir string `json:"-"`
	// Lacks names the archived messages that the backup does not have.
	Lacks []string `json:"lacks,omitempty"`
	// Shared are the topics that read the original's archive, as it is then.
	Shared []string `json:"sharedTopics,omitempty"`
	// Unconfigured are the topics that were created and deleted between two restore points, so that none has their settings.
	Unconfigured []string `json:"unconfiguredTopics,omitempty"`
	// Holes names what is lost because objects of the backup are missing or corrupt. The store has the rest.
	Holes []string `json:"holes,omitempty"`
	// CanContinue says that the restore has failed, and has left its work for the next call.
	CanContinue bool `json:"-"`
}

// Restore makes a store, and verifies it. After an error or a crash Out is no store that opens, unless
// it is complete. The next call for the same Out keeps what this one has written of log and archive.
func (b *Backup) Restore(ctx context.Context, o RestoreOptions) (Restored, error) {
	if o.Store.FS == nil {
		o.Store.FS = vfs.OS()
	}
	if o.Store.Now == nil {
		o.Store.Now = base.NewClock()
	}
	if o.Store.Progress == nil {
		o.Store.Progress = func(store.Progress) {}
	}
	out := filepath.Clean(o.Out)
	if err := outdir.Check(o.Store.FS, out); err != nil {
		return Restored{}, err
	}
	p, err := b.plan(ctx, o)
	if err != nil {
		return Restored{}, err
	}
	if size := o.Store.CommitLogFileSize; size != 0 && size != p.base.Shape.LogFileSize {
		return Restored{}, fmt.Errorf("mappedFileSizeCommitLog is %d, but the files of the backup have %d bytes", size, p.base.Shape.LogFileSize)
	}
	r := restore{Backup: b, plan: p, fs: o.Store.FS, store: o.Store, out: out, brokerName: o.BrokerName, shareArchive: o.ShareArchive}
	r.restoredAt = max(o.Store.Now(), p.time+1) // this machine's clock may be behind the broker's
	r.Restored = Restored{Tables: p.base, Time: p.time, LogStart: p.base.LogStart, LogEnd: p.logEnd()}
	if err := outdir.CheckRoom(r.fs, out, r.LogEnd-r.LogStart); err != nil {
		return Restored{}, err
	}
	if err := r.checkFormat(ctx); err != nil {
		return Restored{}, err
	}
	// This is read before the work, so that an original which runs meanwhile adds a later restore point.
	newest, _, err := b.newestReadable(ctx)
	if err != nil {
		return Restored{}, err
	}
	r.Holes, r.newestID = p.holes, newest.ID
	err = restoreJob.Stage(r.fs, out, func(dir string) error { return r.run(ctx, dir) })
	r.CanContinue = err != nil && r.journal != nil
	return r.Restored, err
}

// checkFormat rejects restore points of a store whose format is a later one. Those of an earlier format are restored
// as they are, and opening the store migrates them. So it does if the backup has lost the number, which
// writeTables reports.
func (r *restore) checkFormat(ctx context.Context) error {
	last := r.plan.parts[len(r.plan.parts)-1].point
	t := last.table(statefile.Format.Name)
	if t == nil {
		return nil
	}
	content, _, _, err := r.salvageTable(ctx, last, *t)
	if isDamage(err) {
		return nil
	}
	if err != nil {
		return err
	}
	return migrate.CheckContent(fmt.Sprintf("%s of restore point %d", t.Name, last.Number), content)
}

func (r *restore) run(ctx context.Context, dir string) (err error) {
	r.dir, r.lostTables = dir, make(map[string]bool)
	if r.journal, err = openJournal(r.fs, dir); err != nil {
		return err
	}
	steps := []func(context.Context) error{
		r.keepTime, r.writeTables, r.writeLog, r.resealRemovals, r.followTopics, r.repairLog, r.writeArchive, r.mark, r.derive,
	}
	for i := 0; i < len(steps) && err == nil; i++ {
		err = steps[i](ctx)
	}
	if err := cmp.Or(err, r.journal.file.Close()); err != nil {
		return err
	}
	return r.fs.Remove(filepath.Join(dir, journalFile))
}

// keepTime takes the time of the restore from an interrupted run, whose generations were created then.
// That time must be after the restored moment, or the broker would take the original's generations for its own.
func (r *restore) keepTime(context.Context) error {
	const key = "restoredAt"
	if at, err := strconv.ParseInt(r.journal.get(key), 10, 64); err == nil && at > r.Time {
		r.restoredAt = at
		return nil
	}
	return r.journal.noteDurably(key, strconv.FormatInt(r.restoredAt, 10))
}

// restore is one run of Restore.
type restore struct {
	*Backup
	Restored
	plan     *plan
	fs       vfs.FS
	store    store.Options
	dir, out string // the store grows in dir, which is then renamed

	journal      *journal
	logHoles     []logHole
	lostTables   map[string]bool
	brokerName   string
	shareArchive bool
	restoredAt   int64
	newestID     string   // see restoredMark.Newest
	claims       []string // of the catalog
	newTopics    []string // their entries are from a later restore point, and all their messages are in the log
}

// shape returns that of the last restore point that is read. The first may be of a store without files.
func (r *restore) shape() Shape { return r.plan.parts[len(r.plan.parts)-1].point.Shape }

func (r *restore) files() logFiles {
	return logFiles{r.fs, []string{filepath.Join(r.dir, logDir)}, r.shape().LogFileSize}
}

func (r *restore) writeTables(ctx context.Context) error {
	if err := r.fs.MkdirAll(filepath.Join(r.dir, statefile.Dir)); err != nil {
		return err
	}
	for _, t := range r.Tables.Tables {
		if t.Name == catalogFile {
			continue
		}
		content, found, err := r.readTable(ctx, r.Tables, t)
		if found {
			err = r.writeTable(t.Name, content, t.Private)
		}
		if err != nil {
			return err
		}
	}
	return statefile.ReplaceMismatches(r.fs, r.dir)
}

func (r *restore) writeTable(name string, content []byte, private bool) error {
	fsys := r.fs
	if private {
		fsys = vfs.Private(fsys)
	}
	return vfs.WriteFileAtomic(fsys, filepath.Join(r.dir, statefile.Dir, name), content)
}

// maxKnownClaims keeps the mark small enough for a master to send it to its slaves.
const maxKnownClaims = 2048

func (r *restore) mark(context.Context) error {
	mark := restoredMark{archive.Restore{RestoredAt: r.restoredAt}, r.LogEnd, fmt.Sprintf("%s-%d", r.Tables.ID, r.LogEnd), r.newestID}
	if len(r.Shared) > 0 {
		// The original may have been restored itself, and read the generations of a third broker.
		earlier, err := readRestoredMark(r.fs, r.dir)
		if err != nil {
			return err
		}
		known := append(slices.DeleteFunc(earlier.KnownClaims, func(id string) bool { return slices.Contains(r.claims, id) }), r.claims...)
		mark.KnownClaims = known[max(len(known)-maxKnownClaims, 0):]
	}
	content, err := json.Marshal(mark)
	if err != nil {
		return err
	}
	return r.writeTable(statefile.Restored.Name, javajson.AddChecksum(append(content, '\n')), false)
}

func (r *restore) storeOptions() store.Options {
	o := outdir.StoreOptions(r.store, r.shape().LogFileSize, r.Time)
	r.shape().fill(&o)
	return o
}

// derive builds queues, index and timer wheel, and verifies the store.
func (r *restore) derive(ctx context.Context) error {
	// Opening would take corruption at the end for a torn write, and cut the log there.
	damage, err := findDamage(ctx, r.files(), r.shape().LogFileSize, r.LogStart, r.LogEnd)
	if r.Damage = damage; err != nil || len(damage) > 0 {
		return err
	}
	o := r.storeOptions()
	if err := outdir.BuildTimerWheel(ctx, r.dir, o); err != nil {
		return err
	}
	sum, err := outdir.Verify(ctx, r.dir, o, func(f check.Finding) {
		if f.Severity == check.Error && len(r.Damage) < maxFindings {
			r.Damage = append(r.Damage, f.String())
		}
	})
	if err != nil {
		return err
	}
	r.Messages, r.Queues = sum.Messages, sum.Queues
	last := r.plan.base.Last
	if has, err := r.files().has(last); err != nil || !has && last.Hash != "" && last.Position >= r.LogStart && len(r.logHoles) == 0 {
		return cmp.Or(err, errors.New("the restored log is missing its last record; check the disk"))
	}
	return nil
}
