package forks

import (
	"encoding/json"
	"log/slog"
	"maps"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// maxTableSize bounds a table in bytes, so that a slave gets it in one response. That is some 300 000 queues.
const maxTableSize = 8 << 20

// queueSize is at least what a queue adds to a table.
const queueSize = 26

type queueOffsets = map[metadata.GroupQueue]message.QueueOffset

// A table has an offset for some groups and queues. A master saves it, and its slaves copy it.
type table struct {
	file *statefile.File

	// Guard.mu guards these two.
	offsets queueOffsets
	changes uint64
	// hasAny says that offsets is not empty, so that pulls take no lock as a rule.
	hasAny atomic.Bool

	saving   base.Mutex // guards the rest; before Guard.mu
	saved    uint64
	failures base.RefusalLog
}

func (t *table) noteChangeLocked() {
	t.changes++
	t.hasAny.Store(len(t.offsets) > 0)
}

func (t *table) setLocked(offsets queueOffsets) {
	if !maps.Equal(offsets, t.offsets) {
		t.offsets = offsets
		t.noteChangeLocked()
	}
}

func (t *table) dropLocked(match func(metadata.GroupQueue) bool) {
	before := len(t.offsets)
	maps.DeleteFunc(t.offsets, func(q metadata.GroupQueue, _ message.QueueOffset) bool { return match(q) })
	if len(t.offsets) < before {
		t.noteChangeLocked()
	}
}

func byQueue(content metadata.OffsetTable) queueOffsets {
	offsets := make(queueOffsets)
	for key, queues := range content {
		topic, group, _ := base.SplitOffsetKey(key)
		for id, offset := range queues {
			offsets[metadata.GroupQueueOf(group, topic, id)] = message.QueueOffset(offset)
		}
	}
	return offsets
}

func byKey(offsets queueOffsets) metadata.OffsetTable {
	content := make(metadata.OffsetTable)
	for q, offset := range offsets {
		key := q.Topic + "@" + q.Group
		if content[key] == nil {
			content[key] = make(map[int32]int64)
		}
		content[key][q.ID] = int64(offset)
	}
	return content
}

// changesOf counts the changes of a table, from 1.
func (g *Guard) changesOf(t *table) uint64 {
	g.lock()
	defer g.mu.Unlock()
	return 1 + t.changes
}

// contentOf returns changesOf and, unless that count is known, the content of a table.
func (g *Guard) contentOf(t *table, known uint64) (content metadata.OffsetTable, changes uint64) {
	g.lock()
	if changes = 1 + t.changes; changes == known {
		g.mu.Unlock()
		return nil, changes
	}
	offsets := maps.Clone(t.offsets)
	g.mu.Unlock()
	return byKey(offsets), changes
}

// load is called before g is shared.
func (g *Guard) load(t *table, row *statefile.Row) {
	t.file = row.In(g.env.FS, g.env.Dir)
	var content metadata.OffsetTable
	_ = t.file.Read(g.env.Log, func(data []byte) error { return json.Unmarshal(data, &content) }) // it logs the damage
	if t.offsets = byQueue(content); !t.file.Damaged {
		t.saved = 1
	}
	t.hasAny.Store(len(t.offsets) > 0)
}

// save writes a table if it has changed. A full disk must not prevent a start or a stop, so a failure is
// only logged, and the next call tries again.
func (g *Guard) save(t *table, failure string) (isSaved bool) {
	if g.env.IsReadOnly {
		return false
	}
	t.saving.Lock()
	defer t.saving.Unlock()
	content, changes := g.contentOf(t, t.saved)
	var err error
	if len(content) > 0 {
		data, _ := json.Marshal(content) // numbers and text cannot fail
		err = t.file.Save(data)
	} else if content != nil {
		err = t.file.Remove()
	}
	if err != nil {
		t.failures.Note(g.env.Log, slog.LevelWarn, "", failure, "err", err)
		return false
	}
	t.saved = changes
	return true
}
