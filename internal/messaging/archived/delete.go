package archived

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
)

// Files below the store's directory.
const (
	deletionsFile = "config/archive.json"
	restoredFile  = "config/restored.json"
)

// deletions are the generations of deleted topics that are still in the archive.
type deletions struct {
	mu     sync.Mutex
	loaded bool
	list   []deletion
	waits  base.RefusalLog
}

type deletion struct {
	Topic string `json:"topic"`
	ID    string `json:"id"`
}

type deletionsContent struct {
	Deleted []deletion `json:"deleted"`
}

// changeDeletions saves what change makes of the list, and returns that.
func (s *Store) changeDeletions(change func([]deletion) []deletion) ([]deletion, error) {
	d, name := &s.deleted, filepath.Join(s.Dir(), deletionsFile)
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.loaded {
		if _, _, err := javajson.Load(s.fs, name, func(c deletionsContent) { d.list = c.Deleted }); err != nil {
			s.env.Log.Warn("the archives of deleted topics may stay; gantry archive ls shows them", "err", err)
		}
		d.loaded = true
	}
	next := change(slices.Clone(d.list))
	if !slices.Equal(next, d.list) {
		data, err := json.Marshal(deletionsContent{next})
		if err == nil {
			err = vfs.WriteFileAtomic(s.fs, name, append(data, '\n'))
		}
		if err != nil {
			return nil, err
		}
		d.list = next
	}
	return next, nil
}

// NoteDeletion must be called before topics are deleted. Their archives then follow in the
// background, also after a crash.
func (s *Store) NoteDeletion(topics []string) error {
	_, err := s.changeDeletions(func(list []deletion) []deletion {
		for _, name := range topics {
			if t := s.topicOf(name); t != nil && !slices.Contains(list, deletion{name, t.own.ID}) && archive.IsID(t.own.ID) {
				list = append(list, deletion{name, t.own.ID})
			}
		}
		return list
	})
	return err
}

func (s *Store) deleteGenerations(ctx context.Context) error {
	list, err := s.changeDeletions(slices.Clip)
	for i := 0; i < len(list) && err == nil; i++ {
		d := list[i]
		if s.isInUse(d) {
			continue
		}
		if !s.env.ChangesReplicated(ctx) {
			s.deleted.waits.Note(s.env.Log, slog.LevelInfo, d.Topic, "the archive of a deleted topic stays until the slaves have that change", "topic", d.Topic)
			return nil
		}
		if s.isInUse(d) { // a former master has just got it back from its successor
			continue
		}
		if err = s.env.Topics.Commit(); err == nil && archive.IsID(d.ID) {
			err = s.deleteGeneration(ctx, s.generation(d.Topic, d.ID))
		}
		if err == nil {
			_, err = s.changeDeletions(func(list []deletion) []deletion {
				return slices.DeleteFunc(list, func(e deletion) bool { return e == d })
			})
		}
	}
	return err
}

// isInUse is true while the deletion of the topic is under way, and if it has failed or was undone.
func (s *Store) isInUse(d deletion) bool {
	c, ok := s.env.Topics.Get(d.Topic)
	return ok && metadata.NamesArchive(c, d.ID)
}

// deleteGeneration leaves a generation alone that a restored broker has from its original.
func (s *Store) deleteGeneration(ctx context.Context, g archive.Generation) error {
	restoredAt, err := s.restoredAt()
	if err != nil {
		return err
	}
	d, err := g.Describe(ctx)
	switch {
	case errors.Is(err, archive.ErrMissing), err == nil && d.Created < restoredAt:
		return nil
	case err == nil:
		err = g.Delete(ctx)
	}
	if err != nil {
		return fmt.Errorf("delete the archive of topic %s: %w", g.Topic, err)
	}
	s.env.Log.Info("archive deleted", "topic", g.Topic, "location", g.Objects.String()+"/"+g.Folder())
	return nil
}

// restoredAt returns when the directory was restored from a back-up, in ms, or 0.
func (s *Store) restoredAt() (ms int64, err error) {
	if known := s.restored.Load(); known != nil {
		return *known, nil
	}
	type content struct {
		RestoredAt int64 `json:"restoredAt"`
	}
	_, _, err = javajson.Load(s.fs, filepath.Join(s.Dir(), restoredFile), func(c content) { ms = c.RestoredAt })
	if err == nil {
		s.restored.Store(&ms)
	}
	return ms, err
}
