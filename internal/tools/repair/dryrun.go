package repair

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/indexfile"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/storage/mappedfile"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/overlayfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// Prediction is what opening a store for writing would do.
type Prediction struct {
	// Refused is why opening would fail, without changing anything; nil: it
	// would not.
	Refused  error
	Recovery store.Recovery
	Queues   []QueueChange // that would change
	Index    []IndexChange
	Removed  []string // files that would be removed, relative to the store
	Created  []string // files that would be made, but for abort, checkpoint and lock
	// SetAside are valid records behind the new end of the log, which would be
	// moved to quarantine/.
	SetAside int64
	// LostUnits are queue units of messages behind the new end of the log.
	LostUnits int64
}

// QueueChange is what would happen to one consume queue.
type QueueChange struct {
	Topic     string `json:"topic"`
	QueueID   int32  `json:"queueId"`
	Added     int64  `json:"addedUnits"`   // units for messages that had none
	Removed   int64  `json:"removedUnits"` // units that would be removed
	Changed   int64  `json:"changedUnits"` // units that would be replaced
	MaxOffset int64  `json:"maxOffset"`    // afterwards; 0 for a queue that is gone
}

// IndexChange is what would happen to one index file.
type IndexChange struct {
	File          string
	Before, After int32 // entries; -1: there is no such file, or it cannot be read
}

// Changes reports whether opening would be rejected, lose something or rebuild
// something.
func (p *Prediction) Changes() bool {
	return p.Refused != nil || p.Recovery.Truncated > 0 || len(p.Recovery.Quarantined) > 0 || len(p.Recovery.Repaired) > 0 ||
		len(p.Queues) > 0 || len(p.Index) > 0
}

// Predict opens the store in dir for writing on an overlay, which keeps all
// changes in memory or in a temporary file, and reports what changed. The
// directory is only read. The error is for a store that is in use or missing;
// other reasons to reject it are in Prediction.Refused.
//
// With o.Live the store may be in use, and the prediction is for a crash of its
// writer at this moment.
func Predict(ctx context.Context, dir string, o store.Options) (p Prediction, err error) {
	p, err = predict(ctx, dir, o)
	// Beside a writer, files are added and removed during a try. Real corruption shows in every try.
	for tries := 0; o.Live && tries < liveTries && ctx.Err() == nil && (p.Refused != nil || errors.Is(err, fs.ErrNotExist)); tries++ {
		p, err = predict(ctx, dir, o)
	}
	return p, err
}

// liveTries is how often Predict looks again beside a writer.
const liveTries = 5

// notHeld is a file system that reports every lock as free.
type notHeld struct{ vfs.FS }

// Locked implements vfs.FS.
func (notHeld) Locked(string) (bool, error) { return false, nil }

func predict(ctx context.Context, dir string, o store.Options) (p Prediction, err error) {
	source, live := o.FS, o.Live
	lower := overlayfs.New(source)
	if live {
		lower = overlayfs.NewSnapshot(notHeld{source}, mappedfile.InTheMaking)
	}
	over := &watchFS{FS: lower, live: live, touched: map[string]bool{}}
	o.FS, o.ReadOnly, o.Live, o.NoCreate = over, false, false, true
	o.CleanInterval, o.NoDelivery, o.WriteWithoutMmap = -1, true, true
	s, err := store.Open(ctx, dir, &o)
	switch {
	case err == nil:
	case ctx.Err() != nil, errors.Is(err, store.ErrLocked), errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrPermission):
		return p, err
	default:
		p.Refused = err
		return p, nil
	}
	p.Recovery = s.Recovery()
	for i, name := range p.Recovery.Quarantined {
		p.Recovery.Quarantined[i] = relative(dir, name)
	}
	ends := map[queueName]int64{}
	for _, q := range s.Queues() {
		kind := consumequeue.Simple
		if q.Batch {
			kind = consumequeue.Batch
		}
		ends[nameOf(kind, q.Topic, q.QueueID)] = int64(q.MaxOffset)
	}
	if err := s.Close(); err != nil {
		return p, err
	}
	c := comparison{before: source, after: over.FS, dir: filepath.Clean(dir), p: &p, ends: ends, end: p.Recovery.EndOffset, live: live}
	return p, c.run(ctx, over.names(), &o)
}

// watchFS notes which files may have changed.
type watchFS struct {
	vfs.FS
	live    bool
	mu      sync.Mutex
	touched map[string]bool
}

// HasOtherWriter tells the store that the log may grow while it is read. The store would otherwise
// find zeros at the end, then the records that have come since, and take those zeros for corruption.
func (w *watchFS) HasOtherWriter() bool { return w.live }

func (w *watchFS) touch(names ...string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, n := range names {
		w.touched[filepath.Clean(n)] = true
	}
}

func (w *watchFS) names() []string { return slices.Sorted(maps.Keys(w.touched)) }

// Create implements vfs.FS.
func (w *watchFS) Create(name string) (vfs.File, error) {
	w.touch(name)
	return w.FS.Create(name)
}

// Open implements vfs.FS.
func (w *watchFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	if mode != vfs.ReadOnly {
		w.touch(name)
	}
	return w.FS.Open(name, mode)
}

// Remove implements vfs.FS.
func (w *watchFS) Remove(name string) error {
	w.touch(name)
	return w.FS.Remove(name)
}

// Rename implements vfs.FS.
func (w *watchFS) Rename(oldName, newName string) error {
	w.touch(oldName, newName)
	return w.FS.Rename(oldName, newName)
}

// comparison compares a store before and after opening.
type comparison struct {
	before, after vfs.FS
	dir           string
	p             *Prediction
	ends          map[queueName]int64
	end           message.PhysicalOffset
	live          bool // units behind end were written after the snapshot
	queues        map[queueName]*QueueChange
}

func (c *comparison) run(ctx context.Context, names []string, o *store.Options) error {
	c.queues = map[queueName]*QueueChange{}
	for _, name := range names {
		if err := ctx.Err(); err != nil {
			return err
		}
		rel := relative(c.dir, name)
		was, wasErr := c.before.Stat(name)
		is, isErr := c.after.Stat(name)
		if wasErr != nil && isErr != nil || wasErr == nil && !was.IsRegular() || isErr == nil && !is.IsRegular() {
			continue
		}
		top, _, _ := strings.Cut(rel, "/")
		switch top {
		case "abort", "checkpoint", "lock", "quarantine", "config":
			continue // not data, or reported in Recovery
		}
		switch {
		case isErr != nil:
			c.p.Removed = append(c.p.Removed, rel)
		case wasErr != nil:
			c.p.Created = append(c.p.Created, rel)
		}
		if top == derive.IndexDir {
			c.indexFile(rel, name)
		} else if kind := slices.Index(queueDirs[:], top); kind >= 0 {
			if err := c.queueFile(rel, name, consumequeue.Kind(kind)); err != nil {
				return err
			}
		}
	}
	for n, q := range c.queues {
		if q.Added+q.Removed+q.Changed > 0 {
			q.MaxOffset = c.ends[n]
			c.p.Queues = append(c.p.Queues, *q)
		}
	}
	slices.SortFunc(c.p.Queues, func(a, b QueueChange) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.QueueID, b.QueueID))
	})
	if len(c.p.Recovery.Quarantined) > 0 {
		return c.setAside(ctx, o)
	}
	return nil
}

// setAside counts the valid records behind the end of the log.
func (c *comparison) setAside(ctx context.Context, o *store.Options) error {
	dirs, _ := logDirs(c.dir, o)
	log, _, err := openLog(c.before, dirs, o.CommitLogFileSize)
	if err != nil {
		return err
	}
	defer log.Close()
	from := c.end
	for _, f := range log.Files() {
		if f.End > c.end {
			from = max(from, f.Start) // it ends where a file is missing
			break
		}
	}
	tail, err := log.FindTail(ctx, from, commitlog.ScanOptions{Check: recoveryCheck})
	c.p.SetAside = tail.Records + int64(tail.ValidBehind)
	return err
}

// queueFile compares the units of one file.
func (c *comparison) queueFile(rel, name string, kind consumequeue.Kind) error {
	parts := strings.Split(rel, "/")
	if len(parts) != 4 {
		return nil
	}
	id, err := strconv.ParseInt(parts[2], 10, 32)
	if _, ok := mappedfile.ParseFileName(parts[3]); !ok || err != nil {
		return nil
	}
	n := nameOf(kind, parts[1], int32(id))
	q := c.queues[n]
	if q == nil {
		q = &QueueChange{Topic: n.Topic, QueueID: n.ID}
		c.queues[n] = q
	}
	files := [2]*logwalk.File{{}, {}} // a missing file reads as zeros
	for i, fsys := range []vfs.FS{c.before, c.after} {
		if f, err := logwalk.Open(fsys, name, func(int64, int64, error) {}); err == nil {
			defer f.Close()
			files[i] = f
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	unit, size := int64(kind.UnitSize()), max(files[0].Size, files[1].Size)
	for off, chunk := int64(0), 1000*unit; off < size; off += chunk {
		was, is := files[0].Window(off, chunk, 0), files[1].Window(off, chunk, 0)
		for i := int64(0); i+unit <= min(chunk, size-off); i += unit {
			if !bytes.Equal(was[i:i+unit], is[i:i+unit]) {
				c.count(q, kind.Decode(was[i:], 0), kind.Decode(is[i:], 0))
			}
		}
	}
	return nil
}

// count adds a slot whose unit changes to q.
func (c *comparison) count(q *QueueChange, was, is derive.Unit) {
	switch {
	case c.live && was.Valid() && was.Physical >= c.end:
	case was.Valid() && is.Valid():
		q.Changed++
	case was.Valid():
		q.Removed++
		if was.Physical >= c.end {
			c.p.LostUnits++
		}
	case is.Valid():
		q.Added++
	}
}

// indexFile compares the number of entries of one file.
func (c *comparison) indexFile(rel, name string) {
	count := func(fsys vfs.FS) int32 {
		r, err := indexfile.OpenReader(fsys, name)
		if err != nil {
			return -1
		}
		defer r.Close()
		return max(r.Header().Count, 1) - 1
	}
	change := IndexChange{rel, count(c.before), count(c.after)}
	if change.Before != change.After && !(c.live && change.Before > change.After) {
		c.p.Index = append(c.p.Index, change)
	}
}
