package repair

import (
	"cmp"
	"context"
	"maps"
	"path/filepath"
	"slices"

	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/indexfile"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/internal/storage/takeover"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// shape is the source's queues, and the settings that they and the index were
// made with. A broker has the settings in its configuration; a tool reads them
// off the files.
type shape struct {
	old      map[queueName]*oldQueue
	oldNames []queueName // sorted
	reader   consumequeue.RawReader

	form     derive.Form
	light    bool               // light queues are written
	geometry indexfile.Geometry // zero: RocketMQ's default
	tags     bool               // tags are indexed
	delays   message.DelayLevels
	isBatch  func(topic string) bool
	removed  removals.Table
	purged   removals.Table
	// hasNewRemovals says that removed has topics which a Java broker has deleted, and which are in no file yet.
	hasNewRemovals bool
}

// readShape reads the shape of the source; options that are set win. Files that
// cannot be read are ignored here: verify reports them. The caller closes reader.
// log may be nil.
func (j *job) readShape(ctx context.Context, log *commitlog.Log) (s *shape, err error) {
	o := &j.store
	s = &shape{old: map[queueName]*oldQueue{}, reader: consumequeue.RawReader{Open: j.open}, isBatch: o.IsBatchTopic}
	list := func(dir string) (entries []vfs.Entry) {
		if ctx.Err() == nil {
			entries, _ = j.fs.List(dir)
		}
		return entries
	}
	files := map[string][][]logwalk.Segment{}
	for kind, dir := range queueDirs {
		for _, q := range consumequeue.ListRaw(filepath.Join(j.dir, dir), consumequeue.Kind(kind), list) {
			if len(q.Files) > 0 {
				s.old[nameOf(q.Kind, q.Topic, q.ID)] = &oldQueue{q, &s.reader}
				s.light = s.light || message.IsLight(q.Topic)
				files[dir] = append(files[dir], q.Files)
			}
		}
	}
	extDir := filepath.Join(j.dir, derive.QueueExtDir)
	for _, q := range consumequeue.ListRaw(extDir, consumequeue.Simple, list) {
		files[derive.QueueExtDir] = append(files[derive.QueueExtDir], q.Files)
	}
	s.oldNames = slices.SortedFunc(maps.Keys(s.old), compareNames)
	s.light = s.light || o.LightQueues || len(s.old) == 0 // without any queue they cannot be ruled out
	s.form = derive.Form{
		FileSize:      cmp.Or(o.ConsumeQueueFileSize, logwalk.FileSize(consumequeue.UnitSize, files[derive.QueueDir]...)),
		BatchFileSize: cmp.Or(o.BatchConsumeQueueFileSize, logwalk.FileSize(1, files[derive.BatchQueueDir]...)),
		ExtFileSize:   cmp.Or(o.ConsumeQueueExtFileSize, logwalk.FileSize(1, files[derive.QueueExtDir]...)),
		Ext:           o.QueueExt || len(list(extDir)) > 0,
	}
	if s.form.BatchFileSize < consumequeue.BatchUnitSize { // the files were cut
		s.form.BatchFileSize = o.BatchConsumeQueueFileSize
	}
	if s.isBatch == nil {
		batch, _ := derive.BatchTopics(j.fs, j.dir, func(string, ...any) {})
		s.isBatch = func(topic string) bool { return batch[topic] }
	}
	removed, _ := removals.Load(j.fs, j.dir, j.logDirs) // verify reports a corrupt file
	purged, _ := removals.LoadPurged(j.fs, j.dir, j.logDirs)
	s.removed, s.purged = removed.Table, purged.Table
	indexDir := filepath.Join(j.dir, derive.IndexDir)
	s.geometry, _ = indexfile.Geometry{Slots: o.IndexSlots, Entries: o.IndexEntries}.Complete(j.fs, indexDir)
	s.tags = !o.NoTagIndex && (log == nil || indexedTags(j.fs, indexDir, s.geometry, log))
	s.delays, err = message.ParseDelayLevels(cmp.Or(o.DelayLevels, message.DefaultDelayLevels))
	return s, cmp.Or(err, ctx.Err())
}

// addJavasRemovals adds to s the topics that a Java broker has deleted. If wanted names a topic without queues,
// the operator has said that those were lost, and not deleted.
func (j *job) addJavasRemovals(ctx context.Context, java *takeover.Dir, s *shape, wanted string) error {
	if java == nil {
		return nil
	}
	deleted, err := java.Scan(ctx, j.logDirs)
	if !slices.ContainsFunc(s.oldNames, func(q queueName) bool { return q.Topic == wanted }) {
		delete(deleted, wanted)
	}
	s.removed, s.hasNewRemovals = s.removed.With(deleted)
	return err
}

// indexedTags reports whether the newest entries of the index in dir include
// tags, as those of brokers from 5.4 on do. Without evidence it is true.
func indexedTags(fsys vfs.FS, dir string, g indexfile.Geometry, log *commitlog.Log) bool {
	files, _ := indexfile.List(fsys, dir)
	if g.Slots == 0 || g.Entries == 0 {
		g = indexfile.DefaultGeometry
	}
	const look = 500 // entries
	yes, no := 0, 0
	for _, name := range slices.Backward(files) {
		r, err := indexfile.OpenReader(fsys, name, g)
		if err != nil {
			continue
		}
		count := r.Header().Count
		hashes := map[message.PhysicalOffset][]int32{}
		_ = r.Entries(max(1, count-look), count, func(_ int32, en indexfile.Entry) bool { // unreadable entries are no evidence
			hashes[en.Phy] = append(hashes[en.Phy], en.Hash)
			return true
		})
		r.Close()
		for phy, have := range hashes {
			v, _, err := log.ReadRecord(phy, nil, message.CheckOptions{})
			if err != nil {
				continue
			}
			with, without := v.IndexHashes(nil, true), v.IndexHashes(nil, false)
			switch {
			case len(with) == len(without):
			case len(have) == len(with) && slices.Contains(have, with[len(with)-1]):
				yes++
			default:
				no++
			}
		}
		if yes+no > 0 {
			break
		}
	}
	return yes >= no
}
