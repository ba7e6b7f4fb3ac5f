package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/message"
)

// A generationWriter writes the extents of one topic as a new generation of the archive.
type generationWriter struct {
	*restore
	generation archive.Generation
	topic      catalogTopic
	journalKey any // stands for the generation's content
	progress   func(int64)
	written    atomic.Int64 // records, in this run
	mu         sync.Mutex   // guards Holes
}

// writeGeneration returns the id of a generation with the extents of a topic. It continues the
// generation of an interrupted run, if that was for the same extents.
func (r *restore) writeGeneration(ctx context.Context, g archive.Generation, t catalogTopic, progress func(int64)) (id string, err error) {
	key := []any{g.Objects.String(), g.Broker, g.Topic, r.restoredAt, t}
	g.ID = r.journal.get(key)
	isContinued := archive.IsID(g.ID)
	if !isContinued {
		g.ID = archive.NewID()
	}
	// A broker writes only generations that are not older than its restore.
	if err := cmp.Or(g.Create(ctx, r.restoredAt), r.journal.noteDurably(key, g.ID)); err != nil {
		return "", err
	}
	w := &generationWriter{restore: r, generation: g, topic: t, journalKey: key, progress: progress}
	ids := slices.Sorted(maps.Keys(t.Queues))
	err = base.Parallel(ctx, max(r.workers/2, 1), len(ids), func(_, i int) error { return w.writeQueue(ctx, ids[i]) })
	var read int64
	if err == nil {
		read, err = w.verify(ctx)
	}
	if written := w.written.Load(); err == nil && (read < written || read > written && !isContinued) {
		err = base.Corruptf(g.Objects.String(), 0, "%d of %d messages could be read back", read, written)
	}
	if archive.IsDamage(err) {
		err = errors.Join(err, w.spoil())
	}
	r.Archived += read
	return g.ID, err
}

// spoil keeps a later run from continuing the generation.
func (w *generationWriter) spoil() error { return w.journal.noteDurably(w.journalKey, "") }

// archivedExtents returns the extents before the first gap that reaches into the log, which has all
// later messages. The broker archives its log from the generation's end on, so it would never fill that gap.
func (q catalogQueue) archivedExtents() []extent {
	end := q.First
	for i, e := range q.Extents {
		if gap := (extent{offsets: offsets{From: end, To: e.From}}); end < e.From && len(gap.without(q.Lacks)) > 0 {
			return q.Extents[:i]
		}
		end = e.To
	}
	return q.Extents
}

func (w *generationWriter) writeQueue(ctx context.Context, id int32) error {
	q, extents := w.generation.Queue(id), w.topic.Queues[id].archivedExtents()
	if len(extents) == 0 {
		return nil
	}
	from, to := extents[0].From, extents[len(extents)-1].To
	if err := q.Begin(ctx, archive.Mark{First: from, Began: from}); err != nil {
		return err
	}
	state, err := q.State(ctx)
	if err != nil {
		return err
	}
	segments := q.NewWriter(state, archive.DefaultLimits)
	take := func(rec archive.Record) error {
		w.written.Add(1)
		w.progress(int64(len(rec.Bytes)))
		return segments.Append(ctx, rec)
	}
	lost := func(gap offsets, damage error) error {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.noteHole(fmt.Sprintf("topic %s, queue %d: the archived offsets %d to %d are lost: %v", w.generation.Topic, id, gap.From, gap.To-1, damage))
		return w.spoil() // a run that continued after the hole would not name it
	}
	for _, e := range within(extents, state.End, to) {
		if err := w.salvageExtent(ctx, w.Tables, queueExtent{e, queueKey{base.Queue{Topic: w.generation.Topic, ID: id}, w.topic.IDs}, w.topic.Compacts}, take, lost); err != nil {
			return err
		}
	}
	if err := segments.Flush(ctx, to); err != nil {
		return err
	}
	return w.writeNotes(ctx, q, w.topic.Queues[id], to)
}

// writeNotes keeps undone purges undone, and lets readers skip what the restore names as lacking after the extents.
func (w *generationWriter) writeNotes(ctx context.Context, q archive.Queue, listed catalogQueue, end message.QueueOffset) (err error) {
	if listed.Restored > 0 {
		err = q.AddNote(ctx, archive.Note{Kind: archive.Restored, To: listed.Restored})
	}
	for _, gap := range listed.Lacks {
		if err == nil && gap.From == end {
			err = q.AddNote(ctx, archive.Note{Kind: archive.Lost, From: gap.From, To: gap.To, Seal: archive.Seal{Offset: gap.To - 1, Position: -1}})
		}
	}
	return err
}

// verify reads the generation back, and returns the number of its records.
func (w *generationWriter) verify(ctx context.Context) (read int64, err error) {
	g := w.generation
	found, err := archive.Survey(ctx, g.Objects, archive.Selection{Broker: g.Broker, Topic: g.Topic, IDs: []string{g.ID}})
	var damage error
	v := archive.Verification{
		Progress: func(records, _ int64) { read += records },
		Report: func(p archive.Problem) {
			switch p.Rule {
			case archive.RuleSkipped:
			case archive.RuleRecord: // the original's archive had it like this
				read++
				if len(w.Lacks) < maxFindings {
					w.Lacks = append(w.Lacks, fmt.Sprintf("topic %s: %v", g.Topic, p.Err))
				}
			default:
				damage = cmp.Or(damage, p.Err)
			}
		},
	}
	for _, s := range found {
		for i := 0; i < len(s.Queues) && err == nil; i++ {
			damage = cmp.Or(damage, s.Damage, s.Queues[i].Damage)
			err = s.Queues[i].Verify(ctx, v)
		}
	}
	return read, errors.Join(err, damage)
}
