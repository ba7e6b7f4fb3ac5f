package consumequeue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/mappedfile"
)

// RemoveTopic removes the queues of some distinct topics, with their files and folders,
// durably. It also removes what an earlier removal left. Foreign files stay,
// and so do the folders that hold them. Queues that the caller still has
// answer with an error that wraps base.ErrNotFound.
//
// After base.IsShortage the queues are gone, and the table finishes the removal of their files
// before it creates one of them again, syncs, or removes other topics.
func (t *Table) RemoveTopic(topics ...string) error {
	for _, topic := range topics {
		if err := CheckTopic(topic); err != nil {
			return err
		}
	}
	if err := t.failure(); err != nil {
		return err
	}
	gone, err := t.beginRemoval(topics)
	if err != nil {
		return err
	}
	defer t.endRemoval(topics)
	for _, q := range gone {
		q.kill()
	}
	err = t.removeFiles(topics)
	for _, q := range gone { // a reader may have opened a file since
		t.files.dropAll(&q.files)
	}
	return err
}

// removeFiles removes the files of topics that have no queues, and those that a shortage has left.
func (t *Table) removeFiles(topics []string) error {
	t.clearing.Lock()
	defer t.clearing.Unlock()
	t.mu.RLock()
	left := slices.Sorted(maps.Keys(t.leftOver))
	t.mu.RUnlock()
	topics = slices.Concat(left, topics)
	slices.Sort(topics)
	topics = slices.Compact(topics)
	err := t.removeTopicDirs(t.opt.Dir, topics, len(left) > 0)
	if t.opt.ExtDir != "" {
		err = errors.Join(err, t.removeTopicDirs(t.opt.ExtDir, topics, len(left) > 0))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.leftOver = nil
	if base.IsShortage(err) {
		t.leftOver = base.SetOf(topics)
	}
	return err
}

// finishRemovals removes the files that a shortage has left. A new queue could not create its own
// beside them, and after a checkpoint nothing would tell that they are to go.
func (t *Table) finishRemovals() error {
	t.mu.RLock()
	none := len(t.leftOver) == 0
	t.mu.RUnlock()
	if none {
		return nil
	}
	return t.removeFiles(nil)
}

// beginRemoval takes the queues of topics out of the table. They cannot be created until endRemoval.
func (t *Table) beginRemoval(topics []string) (gone []*Queue, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if i := slices.IndexFunc(topics, func(topic string) bool { return t.removing[topic] }); i >= 0 {
		return nil, fmt.Errorf("topic %q is being removed already", topics[i])
	}
	for _, topic := range topics {
		t.removing[topic] = true
		if e := t.topics[topic]; e != nil {
			gone = append(gone, e.queues...)
			delete(t.topics, topic)
		}
	}
	for _, q := range gone {
		if q.isLight() {
			t.pending.light.Add(-1)
		}
	}
	if isGone := base.SetOf(gone); len(gone) > 0 {
		t.queues = slices.DeleteFunc(t.queues, func(q *Queue) bool { return isGone[q] })
	}
	return gone, nil
}

func (t *Table) endRemoval(topics []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, topic := range topics {
		delete(t.removing, topic)
	}
}

// kill makes q reject writes and drops its buffered units.
func (q *Queue) kill() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.dead = true
	q.changing.Add(1)
	q.releaseBufferLocked()
	q.written.Store(q.end.Load())
	q.min.Store(q.end.Load())
	if q.batch != nil {
		q.batch.min.Store(q.batch.max.Load())
	}
	q.files.last = q.files.first - 1
	q.changing.Add(1)
	q.t.pending.remove(q)
	q.t.files.dropAll(&q.files)
	if q.ext != nil {
		q.t.files.dropAll(&q.ext.files)
	}
}

// removeTopicDirs removes the queues of topics below root. One sync of root makes all of it
// durable. A topic that fails does not keep the others' files. again says that an earlier call
// may have removed folders without that sync.
func (t *Table) removeTopicDirs(root string, topics []string, again bool) error {
	var found atomic.Bool
	errs := make([]error, len(topics))
	_ = base.Parallel(context.Background(), t.opt.workers, len(topics), func(_, i int) error { // errs has the errors
		existed, err := t.removeTopicDir(filepath.Join(root, t.opt.Folders.nameOf(topics[i])))
		if existed {
			found.Store(true)
		}
		if err != nil {
			errs[i] = fmt.Errorf("remove consume queues of %q: %w", topics[i], err)
		}
		return nil
	})
	if !found.Load() && !again {
		return cmp.Or(errs...)
	}
	return errors.Join(cmp.Or(errs...), t.syncDir(root))
}

// removeTopicDir removes the queues in the folder of a topic and the folder, without a sync.
func (t *Table) removeTopicDir(dir string) (existed bool, err error) {
	entries, err := t.opt.FS.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	for _, q := range topicFolders(dir, t.opt.Kind, entries, nil) {
		if err := t.removeQueueDir(q.Dir); err != nil {
			return true, err
		}
	}
	return true, t.removeDir(dir)
}

// removeQueueDir removes the files of a queue and its folder, without a sync.
func (t *Table) removeQueueDir(dir string) error {
	entries, err := t.opt.FS.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, e := range entries {
		if _, ok := mappedfile.ParseFileName(e.Name); !ok || !e.IsRegular() {
			continue
		}
		if err := t.opt.FS.Remove(filepath.Join(dir, e.Name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return t.removeDir(dir)
}

// removeDir removes a folder unless something is left in it.
func (t *Table) removeDir(dir string) error {
	left, err := t.opt.FS.List(dir)
	if err != nil {
		return err
	}
	if len(left) > 0 {
		t.opt.Logger.Warn("folder of removed consume queues is not empty", "dir", dir, "first", left[0].Name)
		return nil
	}
	return t.opt.FS.Remove(dir)
}
