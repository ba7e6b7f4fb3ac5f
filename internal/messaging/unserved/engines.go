package unserved

import (
	"context"
	"path"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/rocksread"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/remoting"
)

// databases are the RocksDB folders of a Java broker, and what it keeps in them.
// Consume queues in RocksDB are not listed: the store refuses to open with them.
var databases = map[string]string{
	"rocksdbstore":              "timers, transactions or keys",
	"kvStore":                   "popped messages",
	"config/topics":             "topics",
	"config/subscriptionGroups": "consumer groups",
	"config/consumerOffsets":    "consumer offsets",
	"config/metadata":           "topics, groups and offsets",
	"config/rdb":                "topics, groups and offsets",
}

// findRocksDB finds the databases that were written to. An empty one says
// nothing: from 5.4.0 on every broker makes rocksdbstore.
func (f *finder) findRocksDB() {
	holdsData := func(e vfs.Entry) bool {
		return e.Size > 0 && (strings.HasSuffix(e.Name, ".sst") || strings.HasSuffix(e.Name, ".log"))
	}
	for dir, what := range databases {
		if slices.ContainsFunc(f.list(dir), holdsData) && !f.isEmptyDatabase(dir) {
			f.add(Item{Kind: RocksDB, File: dir, What: what + " in RocksDB"}, 0)
		}
	}
}

// isEmptyDatabase reports whether a database can be read and all its keys were deleted,
// as in kvStore after the last ack. The converter finds nothing to do there.
func (f *finder) isEmptyDatabase(dir string) bool {
	db, err := rocksread.Open(f.fs, f.path(dir))
	return err == nil && !slices.ContainsFunc(db.Families(), func(family string) bool {
		used, err := db.HasKeys(context.Background(), family)
		return used || err != nil
	})
}

// load reads a JSON file or its .bak. A missing or empty file holds no state.
func load[T any](f *finder, file string) (content T) {
	if _, _, err := javajson.Load(f.fs, f.path(file), func(c T) { content = c }); err != nil {
		if e, _ := f.fs.Stat(f.path(file)); e.Size > 0 {
			f.unreadable(file, err)
		}
	}
	return content
}

// findTiered finds the topics that have messages in tiered storage.
func (f *finder) findTiered() {
	const file = "config/tieredStoreMetadata.json"
	type content struct {
		Topics map[string]struct{} `json:"topicMetadataTable"`
	}
	for topic := range load[content](f, file).Topics {
		f.add(Item{Kind: Tiered, Topic: topic, File: file, What: "tiered storage"}, 0)
	}
}

// findCompacted counts the messages in the compaction logs that the archive would not take over,
// because their topic's attribute is lost. Java also leaves the logs of deleted topics behind.
func (f *finder) findCompacted() {
	const dir = "compaction/compactionCq"
	topics := f.list(dir)
	if len(topics) == 0 || f.hasConfigInRocksDB() { // the conversion writes topics.json
		return
	}
	configs := load[derive.TopicAttributes](f, statefile.Topics.Rel()).Topics
	for _, topic := range topics {
		if c, exists := configs[topic.Name]; lifetime.IsCompacted(&remoting.TopicConfig{Attributes: c.Attributes}) || !exists && len(configs) > 0 {
			continue
		}
		for _, queue := range f.list(path.Join(dir, topic.Name)) {
			if n := f.countUnits(path.Join(dir, topic.Name, queue.Name)); n > 0 {
				f.add(Item{Kind: Compacted, Topic: topic.Name, File: "compaction", What: "compaction log"}, n)
			}
		}
	}
}

// hasConfigInRocksDB may be called after findRocksDB.
func (f *finder) hasConfigInRocksDB() bool {
	for it := range f.counts {
		if it.Kind == RocksDB && path.Dir(it.File) == "config" {
			return true
		}
	}
	return false
}

// countUnits counts the units in the files of one compacted queue.
func (f *finder) countUnits(dir string) (n int64) {
	const maxFileSize = 256 << 20 // a broker makes files of 10 MiB
	for _, e := range f.list(dir) {
		if e.IsDir() { // a compaction that was under way
			continue
		}
		file := path.Join(dir, e.Name)
		data, err := vfs.ReadFile(f.fs, f.path(file), maxFileSize)
		if err != nil {
			f.unreadable(file, err)
		}
		for b := range slices.Chunk(data, consumequeue.BatchUnitSize) {
			if u, err := consumequeue.DecodeBatchUnit(b); err != nil || !u.Valid() {
				break
			}
			n++
		}
	}
	return n
}
