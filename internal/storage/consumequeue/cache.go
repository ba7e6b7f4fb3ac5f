package consumequeue

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs"
)

// CacheFile is the file of a store that holds what opening finds in its simple queues.
// With it, opening only compares the change times of a topic's folders and files, and
// lists and reads those of a topic that differs. The file may be lost at any time.
const CacheFile = "consumequeue.cache"

// bounds is the result of reading a queue that has units and nothing behind them.
type bounds struct{ min, end, minPhysical, maxPhysical int64 }

// restore sets the positions of a queue from the cache, and reports whether it could.
func (q *Queue) restore(l *listedQueue, discardFrom int64) bool {
	b := l.cached
	if b.end == 0 || b.maxPhysical > discardFrom || l.files[0].size != q.t.opt.FileSize {
		return false
	}
	q.hasUnits, q.files.named, q.minPhysical = true, true, b.minPhysical
	q.maxPhysical.Store(b.maxPhysical)
	q.min.Store(b.min)
	q.end.Store(b.end)
	q.written.Store(b.end)
	return true
}

// stampOf returns a hash of the change times and lengths of a topic's folders and files.
// It is 0 if one is missing, or if its time is unknown or not before limit.
func stampOf(fsys vfs.FS, dir string, queues []listedQueue, limit int64) (stamp uint64) {
	add := func(path string) bool {
		e, err := fsys.Stat(path)
		stamp = mix(mix(stamp+uint64(e.Changed)) + uint64(e.Size))
		return err == nil && e.Changed > 0 && e.Changed < limit
	}
	if !add(dir) {
		return 0
	}
	for i := range queues {
		l := &queues[i]
		if !add(l.dir) {
			return 0
		}
		for j := range l.files {
			if !add(l.path(j)) {
				return 0
			}
		}
	}
	return stamp
}

// readCache returns the cache that opt names. It is empty if the file cannot be used.
func readCache(opt *Options) cache {
	if opt.CacheKey == 0 || opt.Kind != Simple {
		return nil
	}
	data, err := vfs.ReadFile(opt.FS, opt.cachePath(), maxCacheSize)
	if err != nil {
		return nil
	}
	return decodeCache(data, opt.CacheKey)
}

func (o *Options) cachePath() string { return filepath.Join(filepath.Dir(o.Dir), CacheFile) }

// unchanged returns the topics that have not changed since the cache was saved.
func (c cache) unchanged(ctx context.Context, opt *Options) ([]listedTopic, error) {
	topics := make([]listedTopic, len(c))
	err := base.Parallel(ctx, opt.readersFor(len(c)), len(c), func(_, i int) error {
		topic := decodeTopic(c[i].entry)
		topic.name = string(c[i].name)
		dir := join(opt.Dir, topic.name)
		for j := range topic.queues {
			l := &topic.queues[j]
			l.topic, l.dir = TopicOf(topic.name), join(dir, strconv.Itoa(int(l.id)))
		}
		if stampOf(opt.FS, dir, topic.queues, math.MaxInt64) == topic.stamp {
			topics[i] = topic
		}
		return nil
	})
	return slices.DeleteFunc(topics, func(t listedTopic) bool { return t.stamp == 0 }), err
}

// SaveCache writes the CacheFile of a synced table of simple queues, for an opening with
// key as Options.CacheKey. It reads the changed topics from the disk and not from memory,
// so that the next opening notices corruption that happened while the table was open.
//
// It reads at most 10 000 light queues. The next opening takes no longer to read the others, and
// has no time limit, whereas a container that stops slowly is killed.
func (t *Table) SaveCache(ctx context.Context, key uint64) (err error) {
	opt, path := t.opt, t.opt.cachePath()
	old := readCache(&opt)
	if err := opt.FS.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := opt.FS.Create(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	// The new file tells the time of the file system. A topic with that time or a later
	// one stays out: it could change again within the same tick.
	now, err := opt.FS.Stat(path)
	if err != nil || now.Changed == 0 {
		return err
	}
	topics, err := listTopics(ctx, &opt, old, 5*opt.manyFiles, new(Report))
	if err != nil {
		return err
	}
	scratch := newTable(opt, opt.FileSize)
	err = base.Parallel(ctx, opt.workers, len(topics), func(_, i int) error {
		if topic := &topics[i]; topic.stamp == 0 && scratch.readBounds(topic) {
			topic.stamp = stampOf(opt.FS, join(opt.Dir, topic.name), topic.queues, now.Changed)
		}
		return nil
	})
	if err == nil {
		_, err = f.WriteAt(encodeCache(key, topics), 0)
	}
	return err
}

// readBounds fills in the bounds of a topic's queues. It reports false for a topic with
// anything that opening would report or fix.
func (t *Table) readBounds(topic *listedTopic) bool {
	size := t.opt.FileSize
	for i := range topic.queues {
		l := &topic.queues[i]
		for j, f := range l.files {
			if f != (listed{(l.files[0].start/size + int64(j)) * size, size}) {
				return false
			}
		}
		q := t.newQueue(l.topic, l.id)
		if q.load(l, math.MaxInt64) != nil || !q.hasUnits || q.trimDue {
			return false
		}
		l.cached = bounds{q.min.Load(), q.end.Load(), q.minPhysical, q.maxPhysical.Load()}
	}
	return len(topic.queues) > 0 && len(topic.foreign) == 0 && !topic.emptyFolder
}
