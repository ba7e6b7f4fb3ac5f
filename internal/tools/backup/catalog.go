package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// catalogFile is the table with a restore point's catalog. No store has it.
const catalogFile = "archivedQueues.json"

// A catalog says which archived messages a restore point has. It is not changed once it is built.
type catalog struct {
	Broker string                  `json:"broker"`
	Topics map[string]catalogTopic `json:"topics"`
	// Claims are those that the broker's group had made on its archive.
	Claims []string `json:"claims,omitempty"`
}

type catalogTopic struct {
	IDs      string                 `json:"ids"`
	Compacts bool                   `json:"compacts,omitempty"`
	Queues   map[int32]catalogQueue `json:"queues"`
}

type catalogQueue struct {
	First   message.QueueOffset `json:"first"` // earlier messages have ended
	Extents []extent            `json:"stretches,omitempty"`
	Lacks   []offsets           `json:"lacks,omitempty"`
	// Restored and Departed are those of archive.HeldQueue.
	Restored message.QueueOffset `json:"restored,omitempty"`
	Departed []archive.Departed  `json:"departed,omitempty"`
}

// offsets are those of a queue from one to before another.
type offsets = base.Range[message.QueueOffset]

// An extent is a directory of segments with a part of one queue.
type extent struct {
	Name string `json:"name"`
	offsets
}

// within returns a new list of the extents, cut to a range of offsets.
func within(all []extent, from, to message.QueueOffset) (cut []extent) {
	for _, s := range all {
		s.offsets = offsets{From: max(s.From, from), To: min(s.To, to)}
		if s.From < s.To {
			cut = append(cut, s)
		}
	}
	return cut
}

// gaps returns the offsets of a range that have not ended and are in no extent.
func (q catalogQueue) gaps(from, to message.QueueOffset) (gaps []offsets) {
	from = max(from, q.First)
	for _, s := range q.Extents {
		if end := min(s.From, to); from < end {
			gaps = append(gaps, offsets{From: from, To: end})
		}
		from = max(from, s.To)
	}
	if from < to {
		gaps = append(gaps, offsets{From: from, To: to})
	}
	return gaps
}

// precedes reports whether a topic with this archive.id is the same one, perhaps with newer generations.
func (t catalogTopic) precedes(ids string) bool { return strings.HasSuffix(ids, t.IDs) }

// lacks has a line for each queue that lacks messages.
func (t catalogTopic) lacks(name string) (lines []string) {
	for _, id := range slices.Sorted(maps.Keys(t.Queues)) {
		var ranges []string
		for _, gap := range t.Queues[id].Lacks {
			ranges = append(ranges, fmt.Sprintf("%d to %d", gap.From, gap.To-1))
		}
		if len(ranges) > 0 {
			lines = append(lines, fmt.Sprintf("topic %s, queue %d: the restore point is missing the offsets %s, which are older than its log", name, id, strings.Join(ranges, ", ")))
		}
	}
	return lines
}

func (c catalog) lacks() (lines []string) {
	for _, name := range slices.Sorted(maps.Keys(c.Topics)) {
		lines = append(lines, c.Topics[name].lacks(name)...)
	}
	return lines
}

// extents returns the ranges of all extents, by name. An extent from which a corrupt range is left out has two.
func (c catalog) extents() map[string][]offsets {
	all := make(map[string][]offsets)
	for _, t := range c.Topics {
		for _, q := range t.Queues {
			for _, e := range q.Extents {
				all[e.Name] = append(all[e.Name], e.offsets)
			}
		}
	}
	return all
}

// A queueExtent is an extent with the queue that it belongs to.
type queueExtent struct {
	extent
	queueKey
	compacts bool
}

// extentsNotIn returns the ranges of extents that another catalog does not name.
func (c catalog) extentsNotIn(other catalog) (list []queueExtent) {
	named := other.extents()
	for _, name := range slices.Sorted(maps.Keys(c.Topics)) {
		t := c.Topics[name]
		for _, id := range slices.Sorted(maps.Keys(t.Queues)) {
			for _, e := range t.Queues[id].Extents {
				for _, rest := range e.without(named[e.Name]) {
					list = append(list, queueExtent{rest, queueKey{base.Queue{Topic: name, ID: id}, t.IDs}, t.Compacts})
				}
			}
		}
	}
	return list
}

// without returns what is left of an extent without some ranges.
func (e extent) without(ranges []offsets) []extent {
	rest := []extent{e}
	for _, r := range ranges {
		rest = append(within(rest, 0, r.From), within(rest, r.To, math.MaxInt64)...)
	}
	return rest
}

// catalogOf reads the catalog of a restore point, which may be nil.
func (b *Backup) catalogOf(ctx context.Context, c *Point) (catalog, error) {
	t := c.table(catalogFile)
	if t == nil {
		return catalog{}, nil
	}
	content, err := b.readPart(ctx, t.Frame, t.Length)
	if err != nil {
		return catalog{}, err
	}
	return b.parseCatalog(*t, content)
}

func (b *Backup) parseCatalog(t Table, content []byte) (cat catalog, err error) {
	if err := json.Unmarshal(content, &cat); err != nil {
		return catalog{}, b.damaged(t.Object, t.Offset, err)
	}
	return cat, nil
}

// readExtent passes the records of an extent to take, and its corrupt ranges to gap.
func (b *Backup) readExtent(ctx context.Context, e extent, take func(archive.Record) error, gap func(offsets, error) error) error {
	part := archive.Part{Queue: archive.QueueAt(b.objects, e.Name), From: e.From, To: e.To}
	return part.Read(ctx, take, func(g archive.Gap) error { return gap(offsets{From: g.From, To: g.To}, b.damaged(e.Name, 0, g.Err)) })
}

// archiveOf returns the archive of the store in dir.
func (b *Backup) archiveOf(fsys vfs.FS, dir string) objects.Store {
	if b.Archive != nil {
		return b.Archive
	}
	return objects.Dir(fsys, filepath.Join(dir, archive.DefaultDir))
}
