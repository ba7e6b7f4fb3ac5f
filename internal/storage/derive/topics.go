package derive

import (
	"cmp"
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

// TopicAttributes is the part of config/topics.json that says how each topic is stored.
type TopicAttributes struct {
	Topics map[string]struct {
		Attributes map[string]string `json:"attributes"`
	} `json:"topicConfigTable"`
}

// BatchTopics returns the topics of the store in dir that have batch queues:
// those with a directory of such a queue, and those that config/topics.json
// marks. The latter are returned beside an error, too. warn is told when that
// file cannot be read.
func BatchTopics(fsys vfs.FS, dir string, warn func(format string, args ...any)) (map[string]bool, error) {
	batch := make(map[string]bool)
	entries, listErr := fsys.List(filepath.Join(dir, BatchQueueDir))
	if errors.Is(listErr, fs.ErrNotExist) {
		listErr = nil
	}
	for _, e := range entries {
		batch[consumequeue.TopicOf(e.Name)] = e.IsDir()
	}
	used, cause, err := javajson.Load(fsys, statefile.Topics.PathIn(dir), func(t TopicAttributes) {
		for topic, c := range t.Topics {
			if c.Attributes["queue.type"] == "BatchCQ" {
				batch[topic] = true
			}
		}
	})
	if base.IsShortage(err) {
		return batch, err
	}
	if cause = errors.Join(cause, err); cause != nil {
		warn("topic configuration, read from %s: %v", cmp.Or(used, "no file"), cause)
	}
	return batch, listErr
}
