// Package backup backs a store up to a directory or a bucket, and restores it from there.
//
// A backup is a numbered series of restore points. Each has the commit log, the archived messages
// and config/ as of one moment, and shares with its predecessor what has not changed. [Backup.Take]
// adds a restore point from outside a broker, [Continuous] from inside. docs/internals/backup.md
// has the format and the crash argument.
//
// The methods of a Backup may be called concurrently, also by several processes.
package backup

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/store"
)

// ErrEmpty says that a location has no restore point.
var ErrEmpty = errors.New("there is no backup")

var errMissing = errors.New("the object is missing; it was deleted, or its restore point has just been pruned")

// readAttempts is how often an object is read before it counts as corrupt.
const readAttempts = 3

// Backup is a backup in some location.
type Backup struct {
	// Progress, unless nil, is told how far long work has come. Its calls do not overlap.
	Progress func(store.Progress)
	// Archive is the archive that Take reads and Restore writes. nil means the one in the store's directory.
	Archive objects.Store
	// Unconfirmed lets Take copy messages that too few replicas may have.
	Unconfirmed bool

	codec
	objects    objects.Store
	workers    int   // blocks in transit; each takes twice its size of memory
	blockSize  int64 // for a backup that is still empty
	extentSize int64 // bytes of records after which an extent is closed
}

// New returns the backup in a location, for a process with so many bytes of memory; 0 means plenty.
// It makes no request.
func New(location objects.Store, memory int64) *Backup {
	b := &Backup{codec: newCodec(), objects: location, workers: 6, blockSize: defaultBlockSize, extentSize: 1 << 30}
	if memory > 0 {
		b.workers = int(min(max(memory>>27, 2), 6))
	}
	return b
}

// String names the location.
func (b *Backup) String() string { return b.objects.String() }

// FreesDeleted is false if the location is known to keep what is deleted, as a bucket with versioning does.
func (b *Backup) FreesDeleted(ctx context.Context) bool {
	versioned, _ := objects.Versioned(ctx, b.objects)
	return !versioned
}

// meter returns a func that adds to the progress of a step. It may be called concurrently.
func (b *Backup) meter(step string, total int64, unit string) (add func(int64)) {
	var mu sync.Mutex
	p := store.Progress{Step: step, Total: total, Unit: unit}
	return func(n int64) {
		mu.Lock()
		defer mu.Unlock()
		if p.Done += n; b.Progress != nil {
			b.Progress(p)
		}
	}
}

// readFrame returns the content of a frame, which has at most limit bytes. A negative size means the whole object.
// suffix follows the name of the object that is read, but does not count in the checksum.
func (b *Backup) readFrame(ctx context.Context, name, suffix string, off, size, limit int64) (content []byte, err error) {
	if size < 0 {
		size = maxFrameSize(limit)
	}
	for range readAttempts {
		var frame []byte
		if frame, err = b.objects.Read(ctx, name+suffix, off, size); err != nil {
			return nil, err
		}
		if content, err = b.decodeFrame(name, frame, limit); err == nil {
			return content, nil
		}
	}
	return nil, b.damaged(name, off, err)
}

// readPart is readFrame for a frame that a manifest names, and whose content has a known length.
func (b *Backup) readPart(ctx context.Context, at Frame, length int64) ([]byte, error) {
	content, err := b.readFrame(ctx, at.Object, "", at.Offset, at.Size, length)
	if isLost(err) && strings.HasPrefix(at.Object, packsDir) {
		if spare, spareErr := b.readFrame(ctx, at.Object, spareSuffix, at.Offset, at.Size, length); !isLost(spareErr) {
			content, err = spare, spareErr
		}
	}
	switch {
	case errors.Is(err, objects.ErrNotFound):
		return nil, b.damaged(at.Object, 0, errMissing)
	case err == nil && int64(len(content)) != length:
		return nil, b.damaged(at.Object, at.Offset, fmt.Errorf("%d bytes instead of %d", len(content), length))
	}
	return content, err
}

// isLost reports whether an error says that an object does not exist or is corrupt.
func isLost(err error) bool { return errors.Is(err, objects.ErrNotFound) || isDamage(err) }

func (b *Backup) damaged(name string, off int64, reason error) error {
	return base.Corruptf(fmt.Sprintf("%s in %s", name, b), off, "%v", reason)
}

// Point reads the manifest of a restore point. The error wraps objects.ErrNotFound if there is none.
func (b *Backup) Point(ctx context.Context, number int64) (*Point, error) {
	name := manifestName(number)
	data, err := b.readFrame(ctx, name, "", 0, -1, maxManifestSize)
	if err != nil {
		return nil, err
	}
	c, err := parseManifest(data, number)
	if errors.Is(err, errVersion) {
		return nil, fmt.Errorf("%s in %s: %w", name, b, err)
	}
	if err != nil {
		return nil, b.damaged(name, 0, err)
	}
	return c, nil
}

// numbered is an object or a directory whose name begins with a number.
type numbered struct {
	number int64
	name   string // from the root
	size   int64
}

// listNumbered yields the entries of a directory from a number on, ascending. It skips other names.
func (b *Backup) listNumbered(ctx context.Context, dir string, from int64) iter.Seq2[numbered, error] {
	return func(yield func(numbered, error) bool) {
		after := ""
		if from > 0 {
			after = formatNumber(from - 1)
		}
		for info, err := range b.objects.List(ctx, dir, after) {
			n, ok := parseNumber(info.Name)
			if (err != nil || ok && n >= from) && !yield(numbered{n, dir + info.Name, info.Size}, err) {
				return
			}
		}
	}
}

// listSharded is listNumbered for the objects in the shards of a directory.
func (b *Backup) listSharded(ctx context.Context, dir string, from int64) iter.Seq2[numbered, error] {
	return func(yield func(numbered, error) bool) {
		for shard, err := range b.listNumbered(ctx, dir, from/shardSize) {
			if err != nil {
				yield(numbered{}, err)
				return
			}
			for o, err := range b.listNumbered(ctx, shard.name, from) {
				if !yield(o, err) || err != nil {
					return
				}
			}
		}
	}
}

// firstFrom returns the lowest number of a restore point from a number on, or ErrEmpty.
func (b *Backup) firstFrom(ctx context.Context, from int64) (int64, error) {
	for o, err := range b.listPoints(ctx, from) {
		return o.number, err
	}
	return 0, fmt.Errorf("%w in %s", ErrEmpty, b)
}

// newestNumber returns the number of the newest restore point, or ErrEmpty.
func (b *Backup) newestNumber(ctx context.Context) (newest int64, err error) {
	var lastShard int64
	for shard, err := range b.listNumbered(ctx, pointsDir, 0) {
		if err != nil {
			return 0, err
		}
		lastShard = shard.number
	}
	// Some servers list a directory that is empty, so the shard before the last one is read too.
	for o, err := range b.listSharded(ctx, pointsDir, max(lastShard-1, 0)*shardSize) {
		if err != nil {
			return 0, err
		}
		newest = o.number
	}
	if newest, err = b.highestAfter(ctx, newest); err != nil {
		return 0, err
	}
	if newest == 0 {
		return 0, fmt.Errorf("%w in %s", ErrEmpty, b)
	}
	return newest, nil
}

// Newest returns the newest restore point, or ErrEmpty.
func (b *Backup) Newest(ctx context.Context) (c *Point, err error) {
	for range readAttempts { // a writer may add a restore point and prune this one
		var number int64
		if number, err = b.newestNumber(ctx); err != nil {
			return nil, err
		}
		if c, err = b.Point(ctx, number); !errors.Is(err, objects.ErrNotFound) {
			break
		}
	}
	return c, err
}

// newestReadable returns the newest restore point whose manifest is intact, and the highest number
// that a manifest has. It returns ErrEmpty only if there is no manifest.
func (b *Backup) newestReadable(ctx context.Context) (c *Point, newest int64, err error) {
	c, damage := b.Newest(ctx)
	if damage == nil {
		return c, c.Number, nil
	}
	if !isDamage(damage) {
		return nil, 0, damage
	}
	if newest, err = b.newestNumber(ctx); err == nil {
		c, err = b.pointUpTo(ctx, newest)
	}
	if errors.Is(err, ErrEmpty) {
		err = fmt.Errorf("%w; no other manifest is intact, so back up to a new place", damage)
	}
	return c, newest, err
}

// bounds returns the numbers of the oldest and the newest restore point, or ErrEmpty.
func (b *Backup) bounds(ctx context.Context) (oldest, newest int64, err error) {
	if oldest, err = b.firstFrom(ctx, 0); err != nil {
		return 0, 0, err
	}
	newest, err = b.newestNumber(ctx)
	return oldest, newest, err
}

// search returns the first number from oldest to newest whose restore point satisfies ok, or newest+1.
// Every later restore point must satisfy ok too. A missing or corrupt manifest is judged by the next
// one, because it says nothing about those before it.
func (b *Backup) search(ctx context.Context, oldest, newest int64, ok func(*Point) bool) (number int64, err error) {
	number = newest + 1
	for from, to := oldest, number; from < to; {
		middle := from + (to-from)/2
		c, err := b.pointFrom(ctx, middle)
		if errors.Is(err, ErrEmpty) { // the newest manifests are corrupt
			to = middle
			continue
		}
		if err != nil {
			return 0, err
		}
		if ok(c) {
			number, to = min(number, c.Number), middle
		} else {
			from = c.Number + 1
		}
	}
	return number, nil
}

// pointFrom returns the first intact restore point from a number on, or ErrEmpty.
func (b *Backup) pointFrom(ctx context.Context, number int64) (*Point, error) {
	for {
		c, err := b.Point(ctx, number)
		if !isLost(err) {
			return c, err
		}
		if number, err = b.firstFrom(ctx, number+1); err != nil {
			return nil, err
		}
	}
}

// pointUpTo returns the last intact restore point up to a number, or ErrEmpty.
func (b *Backup) pointUpTo(ctx context.Context, number int64) (*Point, error) {
	for oldest := int64(0); number >= oldest; number-- {
		c, err := b.Point(ctx, number)
		if !isLost(err) {
			return c, err
		}
		if oldest == 0 {
			if oldest, err = b.firstFrom(ctx, 0); err != nil {
				return nil, err
			}
		}
	}
	return nil, fmt.Errorf("%w in %s", ErrEmpty, b)
}

// Points yields all restore points, oldest first. It continues after a corrupt one.
func (b *Backup) Points(ctx context.Context) iter.Seq2[*Point, error] {
	return func(yield func(*Point, error) bool) {
		for o, err := range b.listPoints(ctx, 0) {
			var c *Point
			if err == nil {
				c, err = b.Point(ctx, o.number)
			}
			if !errors.Is(err, objects.ErrNotFound) && !yield(c, err) {
				return
			}
		}
	}
}

// A Series is consecutive restore points without a break. Any moment from the first to the last can be restored.
type Series struct{ First, Last *Point }

// List returns the series of the backup, oldest first, or ErrEmpty. It reads two restore points of each.
func (b *Backup) List(ctx context.Context) (list []Series, err error) {
	var s Series
	for s.Last, _, err = b.newestReadable(ctx); err == nil; s.Last, err = b.pointUpTo(ctx, s.First.Number-1) {
		if s.First, err = b.pointFrom(ctx, s.Last.Since); err != nil {
			return nil, err
		}
		list = append([]Series{s}, list...)
	}
	if len(list) == 0 || !errors.Is(err, ErrEmpty) {
		return nil, err
	}
	return list, nil
}
