package consumequeue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"sync"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/mappedfile"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// listed is a file of a queue as its directory shows it.
type listed struct {
	start int64
	size  int64
}

// listedQueue is a queue's directory.
type listedQueue struct {
	topic  string
	id     int32
	dir    string
	files  []listed // ascending, never empty
	cached bounds   // zero: the files have to be read
}

// listedTopic is a topic's directory.
type listedTopic struct {
	name        string // of the directory; see TopicOf
	queues      []listedQueue
	foreign     []string
	emptyFolder bool   // of a queue
	stamp       uint64 // see stampOf; 0 unless the topic is in the cache
}

// join is filepath.Join for a clean directory and a plain name, and much cheaper.
func join(dir, name string) string { return dir + string(filepath.Separator) + name }

func (l *listedQueue) path(i int) string {
	return join(l.dir, mappedfile.FileName(l.files[i].start))
}

// list returns all queues that have files.
func list(ctx context.Context, opt *Options, report *Report) ([]listedQueue, error) {
	topics, err := listTopics(ctx, opt, readCache(opt), math.MaxInt, report)
	if err != nil {
		return nil, err
	}
	queues, names := make([]listedQueue, 0, len(topics)), make([]string, 0, len(topics))
	for _, topic := range topics {
		names = append(names, topic.name)
		queues = append(queues, topic.queues...)
		report.Foreign = append(report.Foreign, topic.foreign...)
	}
	if opt.Kind == Simple {
		opt.Folders.ignoresCase = ignoresCase(opt.FS, opt.Dir, names)
	}
	opt.Folders.found(names)
	report.Queues = len(queues)
	for i := range queues {
		report.Files += len(queues[i].files)
	}
	return queues, nil
}

// listTopics walks the topic folders that c lacks, or that have changed. It leaves out the light
// queues among those after the first maxLight.
func listTopics(ctx context.Context, opt *Options, c cache, maxLight int, report *Report) ([]listedTopic, error) {
	var names []string
	var listErr error
	var listing sync.WaitGroup
	listing.Go(func() { names, listErr = topicNames(opt, report) })
	known, err := c.unchanged(ctx, opt)
	listing.Wait()
	if err := cmp.Or(listErr, err); err != nil {
		return nil, err
	}
	found, light := make([]listedTopic, len(names)), 0
	var unknown []*listedTopic
	for i, name := range names { // both are sorted
		for len(known) > 0 && known[0].name <= name {
			found[i], known = known[0], known[1:]
		}
		if found[i].name == name {
			continue
		}
		found[i] = listedTopic{name: name}
		if message.IsLight(name) {
			if light++; light > maxLight {
				continue
			}
		}
		unknown = append(unknown, &found[i])
	}
	return found, listQueues(ctx, opt, unknown)
}

// topicNames returns the names of the topic folders, sorted.
func topicNames(opt *Options, report *Report) ([]string, error) {
	entries, err := opt.FS.List(opt.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	topics := make([]string, 0, len(entries))
	for _, e := range entries {
		if !e.IsDir() {
			if IsRocksDBFile(e.Name) {
				return nil, fmt.Errorf("%w (%s); %s", ErrRocksDB, filepath.Join(opt.Dir, e.Name), base.ConvertAdvice)
			}
			report.Foreign = append(report.Foreign, filepath.Join(opt.Dir, e.Name))
		} else if CheckTopic(e.Name) != nil || isSuperseded(e.Name, entries) {
			report.Foreign = append(report.Foreign, filepath.Join(opt.Dir, e.Name))
		} else {
			topics = append(topics, e.Name)
		}
	}
	return topics, nil
}

// listQueues fills in topics that have only their names. It lists the folders of all topics and
// then those of all queues, so that a few topics with many queues keep the disk busy too.
func listQueues(ctx context.Context, opt *Options, topics []*listedTopic) error {
	err := base.Parallel(ctx, opt.readersFor(len(topics)), len(topics), func(_, i int) error {
		topic, dir := topics[i], join(opt.Dir, topics[i].name)
		ids, err := opt.FS.List(dir)
		for _, f := range topicFolders(dir, opt.Kind, ids, func(path string) { topic.foreign = append(topic.foreign, path) }) {
			topic.queues = append(topic.queues, listedQueue{topic: f.Topic, id: f.ID, dir: f.Dir})
		}
		return err
	})
	if err != nil {
		return err
	}
	var queues []*listedQueue
	for _, topic := range topics {
		for i := range topic.queues {
			queues = append(queues, &topic.queues[i])
		}
	}
	foreign := make([][]string, len(queues))
	err = base.Parallel(ctx, opt.readersFor(len(queues)), len(queues), func(_, i int) (err error) {
		queues[i].files, foreign[i], err = listFiles(opt.FS, queues[i].dir)
		return err
	})
	if err != nil {
		return err
	}
	for _, topic := range topics {
		folders := len(topic.queues)
		for i, q := range topic.queues {
			for _, name := range foreign[i] {
				topic.foreign = append(topic.foreign, join(q.dir, name))
			}
		}
		foreign = foreign[folders:]
		slices.Sort(topic.foreign)
		topic.queues = slices.DeleteFunc(topic.queues, func(q listedQueue) bool { return len(q.files) == 0 })
		topic.emptyFolder = len(topic.queues) < folders
	}
	return nil
}

// listFiles returns the files of a queue, sorted by start, and the foreign names.
func listFiles(fsys vfs.FS, dir string) (files []listed, foreign []string, err error) {
	entries, err := fsys.List(dir) // sorted by name, which is by start
	if err != nil {
		return nil, nil, err
	}
	for _, e := range entries {
		if start, ok := mappedfile.ParseFileName(e.Name); ok && e.IsRegular() {
			files = append(files, listed{start, e.Size})
		} else {
			foreign = append(foreign, e.Name)
		}
	}
	return files, foreign, nil
}
