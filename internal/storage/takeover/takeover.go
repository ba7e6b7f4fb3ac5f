// Package takeover finds the topics that a Java broker has deleted.
//
// RocketMQ deletes a topic's consume queues, keeps its records in the commit log, and notes the deletion nowhere.
// Queues that are built from the log would bring those messages back. But a Java broker removes its abort file only
// when it has dispatched and synced everything, so after its clean stop the queues say what exists:
//
//   - A topic that has records and no queue was deleted after the last of them.
//   - A topic whose queues all begin again at offset 0 was deleted before their first message.
//
// Whatever fits neither rule is kept, such as one missing queue beside older ones. So is everything after a
// crash, or if the directory of the queues is missing. Where the queues are in doubt, the table of topics
// must confirm a deletion. The package changes no file.
package takeover

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// A Dir is the directory of a Java broker that has stopped cleanly.
type Dir struct {
	fs    vfs.FS
	path  string
	times checkpoint.Values
	// mayHaveUnconfirmed says that the broker dispatched a record only when its replicas had it.
	mayHaveUnconfirmed bool
	// folders has the names in the directories of simple and of batch queues, by kind. A missing directory has no entry.
	folders map[consumequeue.Kind][]vfs.Entry
	// hasQueues and hasLight say whether there is any queue of a kind, and any light queue.
	hasQueues map[consumequeue.Kind]bool
	hasLight  bool
	// wasGantrys says that Gantry has written here, so the checkpoint may be a corrupt one of Gantry's.
	wasGantrys bool
}

var queueDirs = map[consumequeue.Kind]string{consumequeue.Simple: derive.QueueDir, consumequeue.Batch: derive.BatchQueueDir}

// Open returns nil without an error unless the queues of the store in dir say what exists.
func Open(fsys vfs.FS, dir string) (*Dir, error) {
	has := func(name string) bool { return !vfs.IsMissing(fsys, filepath.Join(dir, name)) }
	if has(checkpoint.AbortName) || has(checkpoint.RebuildName) || !has(checkpoint.FileName) {
		return nil, nil
	}
	file, err := checkpoint.Open(fsys, filepath.Join(dir, checkpoint.FileName), nil)
	if err != nil {
		return nil, err
	}
	times, own := file.Load()
	// A Java broker that has run for some seconds leaves no times. In a directory of Gantry's, that is a corrupt checkpoint.
	wasGantrys := has(statefile.Format.Rel())
	isCorrupt := times.PhysicTime == 0 && times.LogicsTime == 0 && wasGantrys
	if own != nil || isCorrupt {
		return nil, nil
	}
	d := &Dir{
		fs: fsys, path: dir, times: times, folders: make(map[consumequeue.Kind][]vfs.Entry),
		hasQueues: make(map[consumequeue.Kind]bool), wasGantrys: wasGantrys,
		mayHaveUnconfirmed: has(checkpoint.EpochsName) || has(checkpoint.ReadLimitName),
	}
	for kind, name := range queueDirs {
		entries, err := fsys.List(filepath.Join(dir, name))
		if isAbsent(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		d.folders[kind] = entries
	}
	isDatabase := func(e vfs.Entry) bool { return !e.IsDir() && consumequeue.IsRocksDBFile(e.Name) }
	hasRocksDB := slices.ContainsFunc(d.folders[consumequeue.Simple], isDatabase) || has("consumequeue_rocksdb/CURRENT")
	if len(d.folders) == 0 || hasRocksDB {
		return nil, nil
	}
	for kind, entries := range d.folders {
		hasQueue := func(e vfs.Entry) bool {
			queues, _ := d.queuesOf(e.Name) // what cannot be listed, such as lost+found, is no queue
			return slices.ContainsFunc(queues, func(q *consumequeue.RawQueue) bool { return q.Kind == kind && len(q.Files) > 0 })
		}
		d.hasQueues[kind] = slices.ContainsFunc(entries, hasQueue)
		d.hasLight = d.hasLight || slices.ContainsFunc(entries, func(e vfs.Entry) bool { return message.IsLight(e.Name) && hasQueue(e) })
	}
	return d, nil
}

// HasQueuesLike reports whether the store has any queue of a kind, and for a light topic any light queue.
// Otherwise a missing queue proves nothing: a volume may be missing, or light queues may have been switched off.
func (d *Dir) HasQueuesLike(kind consumequeue.Kind, topic string) bool {
	return d.hasQueues[kind] && (d.hasLight || !message.IsLight(topic))
}

func isAbsent(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, vfs.ErrNotDir) }

// Scan returns the deleted topics of the store in dir, or none unless its queues say what exists.
func Scan(ctx context.Context, fsys vfs.FS, dir string, logDirs []string) (removals.Table, error) {
	d, err := Open(fsys, dir)
	if d == nil {
		return nil, err
	}
	return d.Scan(ctx, logDirs)
}

// Scan returns the deleted topics for a tool. It reads the whole log, and skips what is corrupt there.
func (d *Dir) Scan(ctx context.Context, logDirs []string) (removals.Table, error) {
	files := logwalk.List(logDirs, func(dir string) []vfs.Entry {
		entries, _ := d.fs.List(dir) // the tool reports what it cannot read of the log
		return entries
	}, nil)
	if len(files) == 0 {
		return nil, nil
	}
	log := logwalk.Reader{Files: files, Open: func(g logwalk.Segment) (*logwalk.File, error) {
		return logwalk.Open(d.fs, g.Path(logDirs...), func(int64, int64, error) {})
	}}
	defer log.Close()
	records := NewRecords()
	for log.Pos = files[0].Start; ; {
		switch it := log.Next(ctx); it.Kind {
		case logwalk.Record:
			records.Add(&log.View)
		case logwalk.Failed:
			return nil, it.Reason
		case logwalk.End:
			return d.Deleted(records)
		}
	}
}

// Deleted returns for each deleted topic the position before which its records are deleted. records
// must reach to the end of the log. They may leave out its beginning, of which the result then says nothing.
func (d *Dir) Deleted(records *Records) (removals.Table, error) {
	table := d.readTopics()
	escaped := d.escapedTopics()
	isBatch, err := derive.BatchTopics(d.fs, d.path, func(string, ...any) {}) // opening reports a corrupt table
	if err != nil && !isAbsent(err) {
		return nil, err
	}
	deleted := make(removals.Table)
	for name, t := range records.topics {
		kind := consumequeue.Simple
		if t.hasInnerBatch || isBatch[name] {
			kind = consumequeue.Batch
		}
		_, hasDirectory := d.folders[kind]
		if !hasDirectory || !canBeDeleted(name) || escaped[name] || !d.mayJudge(kind, name, t, table) {
			continue
		}
		at, err := d.deletedAt(name, t)
		if err != nil {
			return nil, err
		}
		if at > 0 {
			deleted[name] = at
		}
	}
	return deleted, nil
}

// canBeDeleted is false for the broker's own topics, and for a name that cannot have a queue.
func canBeDeleted(topic string) bool {
	isSystem := topic == message.ScheduleTopic || strings.HasPrefix(strings.ToLower(topic), message.SystemPrefix)
	return !isSystem && consumequeue.CheckTopic(topic) == nil
}

// escapedTopics returns the topics whose directories Gantry has given another name.
func (d *Dir) escapedTopics() map[string]bool {
	escaped := make(map[string]bool)
	for _, entries := range d.folders {
		for _, e := range entries {
			if topic := consumequeue.TopicOf(e.Name); topic != e.Name {
				escaped[topic] = true
			}
		}
	}
	return escaped
}

// topicTable is the content of topics.json.
type topicTable struct {
	Version struct {
		Timestamp int64 `json:"timestamp"`
	} `json:"dataVersion"`
	Topics map[string]struct{} `json:"topicConfigTable"`
}

// readTopics returns nil if the table of topics is missing or corrupt. Its .bak may lack a topic, and so proves no deletion.
func (d *Dir) readTopics() *topicTable {
	var table topicTable
	path := statefile.Topics.PathIn(d.path)
	if used, _, _ := javajson.Load(d.fs, path, func(t topicTable) { table = t }); used != path || table.Topics == nil {
		return nil
	}
	return &table
}

// mayJudge reports whether the queues tell the truth about a topic.
func (d *Dir) mayJudge(kind consumequeue.Kind, topic string, t *topicRecords, table *topicTable) bool {
	if !d.wasGantrys && d.HasQueuesLike(kind, topic) {
		return true
	}
	if table == nil || message.IsLight(topic) { // the table lists no light queue
		return false
	}
	if _, isListed := table.Topics[topic]; !isListed {
		return true
	}
	// The broker may have deleted its last topic and created that topic again. Then it has emptied a directory after the
	// topic's last message, and no later than the last change of its table. An old mount point or a new volume has another time.
	const deletionTakes = 1000 // ms
	at := d.emptiedAt(kind, topic)
	return !d.wasGantrys && at > 0 && t.lastTime() <= at && at <= table.Version.Timestamp+deletionTakes
}

// emptiedAt returns the time of the last change of a topic's directory, or of the directory above if the topic has none.
// It returns 0 unless that directory is empty.
func (d *Dir) emptiedAt(kind consumequeue.Kind, topic string) int64 {
	path := filepath.Join(d.path, queueDirs[kind], topic)
	if vfs.IsMissing(d.fs, path) {
		path = filepath.Dir(path)
	}
	dir, statErr := d.fs.Stat(path)
	if entries, err := d.fs.List(path); statErr != nil || err != nil || len(entries) > 0 {
		return 0
	}
	return dir.ModTime
}

// deletedAt returns the position before which the records of a topic are deleted, or 0.
func (d *Dir) deletedAt(name string, t *topicRecords) (message.PhysicalOffset, error) {
	queues, err := d.queuesOf(name)
	if err != nil {
		return 0, err
	}
	if len(queues) > 0 && message.IsLight(name) {
		return 0, nil // RocketMQ 4.9.4 counts the offsets of light queues from 0 after every start, and deletes nothing
	}
	// From this position on, the records belong to the topic as it is now.
	liveFrom := t.end()
	for _, q := range queues {
		records := t.queues[q.ID]
		if records == nil || records.lastBegin < 0 {
			return 0, nil // the queue is older than the records
		}
		liveFrom = min(liveFrom, records.lastBegin)
	}
	if liveFrom <= t.first() {
		return 0, nil
	}
	for id, records := range t.queues {
		hasQueue := slices.ContainsFunc(queues, func(q *consumequeue.RawQueue) bool { return q.ID == id })
		hasLostQueue := records.end > liveFrom && !hasQueue
		mayAwaitDispatch := !hasQueue && !d.wasDispatched(records)
		if hasLostQueue || mayAwaitDispatch {
			return 0, nil
		}
	}
	for _, q := range queues {
		if begins, err := d.beginsAt(q, t.queues[q.ID].lastBegin); !begins {
			return 0, err
		}
	}
	return liveFrom, nil
}

// wasDispatched reports whether the last record of a queue is known to have had a unit.
func (d *Dir) wasDispatched(records *queueRecords) bool {
	return !d.mayHaveUnconfirmed || records.end <= d.times.Confirm || records.lastTime < d.times.LogicsTime
}

// queuesOf returns the queues of a topic that have any file.
func (d *Dir) queuesOf(topic string) (queues []*consumequeue.RawQueue, failure error) {
	list := func(dir string) []vfs.Entry {
		entries, err := d.fs.List(dir)
		if !isAbsent(err) {
			failure = errors.Join(failure, err)
		}
		return entries
	}
	for kind := range d.folders {
		topicDir := filepath.Join(d.path, queueDirs[kind], topic)
		for _, e := range list(topicDir) {
			id, err := strconv.ParseInt(e.Name, 10, 32)
			dir := filepath.Join(topicDir, e.Name)
			if entries := list(dir); err == nil && len(entries) > 0 {
				files := logwalk.List([]string{dir}, func(string) []vfs.Entry { return entries }, nil)
				queues = append(queues, &consumequeue.RawQueue{Kind: kind, Topic: topic, ID: int32(id), Dir: dir, Files: files})
			}
		}
	}
	return queues, failure
}

// beginsAt reports whether the first unit of a queue is that of the record at a position.
func (d *Dir) beginsAt(q *consumequeue.RawQueue, at message.PhysicalOffset) (_ bool, err error) {
	units := consumequeue.RawReader{Open: func(path string) (f *logwalk.File) {
		f, err = logwalk.Open(d.fs, path, func(int64, int64, error) {}) // what cannot be read is no unit
		return f
	}}
	defer units.Close()
	first := units.At(q, 0)
	if base.IsShortage(err) {
		return false, err
	}
	return first.Valid() && first.Physical == at, nil
}
