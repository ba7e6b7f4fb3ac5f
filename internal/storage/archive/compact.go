package archive

import (
	"bytes"
	"context"
	"crypto/sha256"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/message"
)

// Compaction says how a queue is compacted.
type Compaction struct {
	Limits Limits
	// MaxKeys bounds the keys that a run has in memory. It takes at least one dirty segment.
	MaxKeys int
	// EmptyBefore is the store time before which records without a body go; 0 keeps them all.
	EmptyBefore int64
	// KeepEmptyFrom is the offset from which they stay all the same.
	KeepEmptyFrom message.QueueOffset
	// DirtyBefore is the store time before which a dirty record is worth a run, however large the queue is.
	DirtyBefore int64
	// DirtyFrom, unless nil, is the position in the log from which dirty records wait for a later run.
	DirtyFrom *message.PhysicalOffset
}

// Compacted is the outcome of a run.
type Compacted struct {
	Dropped     int64 // records
	Dirty       bool  // segments are left for another run
	OldestEmpty int64 // the store time of the first record without a body, or 0
	// To is the end of the last segment that is clean, or 0.
	To message.QueueOffset
}

// A run reads all of a queue. So in a queue of more than smallQueue segments, it waits until
// dirty ones make up a part of it.
const (
	smallQueue = 4
	dirtyPart  = 10
)

// Compact drops the records of a queue that have the key of a later one.
func (q Queue) Compact(ctx context.Context, state State, c Compaction) (result Compacted, err error) {
	// Messages that have ended may be brought back, so they count like the others, unless they are corrupt.
	first := max(state.Kept, state.Began)
	segments, err := q.segmentsInUse(ctx, state.WithEnded())
	if IsDamage(err) && state.First > first {
		first = state.First
		segments, err = q.segmentsInUse(ctx, state)
	}
	if err != nil {
		return result, err
	}
	if err := q.deleteReplaced(ctx, first, segments); err != nil {
		return result, err
	}
	r := &run{Compaction: c, queue: q, next: first, end: highestOffset, newest: make(map[keyHash]message.QueueOffset)}
	done := 0
	if ready := c.ready(segments); c.isDue(ready) {
		if done, err = r.noteKeys(ctx, ready); err == nil {
			err = q.noteCompacted(ctx, compactedNote(segments[:done]))
		}
		if err == nil {
			err = r.rewrite(ctx, segments[:done])
		}
	}
	for i, s := range segments {
		if i < done || s.Level > 0 {
			r.result.To = s.End
		} else {
			r.result.Dirty = true
		}
		if i >= done {
			r.noteEmpty(s.OldestEmpty)
		}
	}
	return r.result, err
}

// segmentsInUse returns the segments that a reader of the queue meets, in their order.
func (q Queue) segmentsInUse(ctx context.Context, state State) ([]*Segment, error) {
	state.Begun = true
	return q.segmentsOf(ctx, History{}.Extend(q, state).Within(state.Began, state.End))
}

// segmentsOf returns the segments of some parts of the queue, in their order.
func (q Queue) segmentsOf(ctx context.Context, parts History) (segments []*Segment, err error) {
	var reached message.QueueOffset
	for _, p := range parts {
		for s, err := range q.Segments(ctx, max(p.From, reached), p.To) {
			if err != nil {
				return nil, err
			}
			segments, reached = append(segments, s), s.End
		}
	}
	return segments, nil
}

// compactedNote returns the note for a run over some segments.
func compactedNote(segments []*Segment) Note {
	n := Note{Kind: CompactedTo}
	for _, s := range segments {
		if s.Seal != (Seal{}) {
			n.To, n.Seal = s.End, s.Seal
		}
	}
	return n
}

// noteCompacted records which records are about to replace older ones. A broker whose log lacks
// them can then tell that keys may be missing, also after an interrupted run.
func (q Queue) noteCompacted(ctx context.Context, n Note) error {
	notes, err := q.notes(ctx)
	if notes = notes.Of(CompactedTo); err != nil || n.To == 0 || notes.Cover(0, n.To) {
		return err
	}
	if err := q.AddNote(ctx, n); err != nil {
		return err
	}
	return q.DeleteNotes(ctx, notes)
}

// ready returns the segments before the first one that has to stay dirty.
func (c *Compaction) ready(segments []*Segment) []*Segment {
	for i, s := range segments {
		if c.DirtyFrom != nil && s.Level == 0 && s.Seal.Position >= *c.DirtyFrom {
			return segments[:i]
		}
	}
	return segments
}

func (c *Compaction) isDue(segments []*Segment) bool {
	var all, dirty int64
	for _, s := range segments {
		all += s.Size()
		switch {
		case s.Level > 0 && c.hasExpiredEmpty(s), s.Level == 0 && s.Seal.Time < c.DirtyBefore:
			return true
		case s.Level == 0:
			dirty += s.Size()
		}
	}
	isSmall := all <= smallQueue*c.Limits.Size
	isDirtyEnough := dirty*dirtyPart >= all
	return dirty > 0 && (isSmall || isDirtyEnough)
}

func (c *Compaction) hasExpiredEmpty(s *Segment) bool {
	return s.OldestEmpty > 0 && s.OldestEmpty < c.EmptyBefore && s.Start < c.KeepEmptyFrom
}

// deleteReplaced deletes the inputs that an interrupted run has left, in ascending order. A segment
// without a lower level than the one in use stays: another writer may just have replaced that by it.
func (q Queue) deleteReplaced(ctx context.Context, first message.QueueOffset, inUse []*Segment) error {
	used := make(map[segmentName]bool, len(inUse))
	for _, s := range inUse {
		used[segmentName{s.Start, s.Level}] = true
	}
	var replaced []segmentName
	for name, err := range q.namesFrom(ctx, highestOffset) {
		if err != nil {
			return err
		}
		if !used[name] {
			replaced = append(replaced, name)
		}
	}
	for _, name := range slices.Backward(replaced) {
		s, err := q.open(ctx, name)
		if isReplaced(err) {
			continue
		}
		if err != nil {
			return err
		}
		replaces := func(u *Segment) bool { return s.Level < u.Level && u.Start <= max(s.Start, first) && s.End <= u.End }
		if i := slices.IndexFunc(inUse, replaces); i >= 0 {
			if err := q.deleteInputs(ctx, inUse[i].Name(), s); err != nil {
				return err
			}
		}
	}
	return nil
}

// deleteInputs deletes segments when listings show their replacement. Another broker's readers could otherwise find neither.
func (q Queue) deleteInputs(ctx context.Context, replacement string, inputs ...*Segment) error {
	if err := objects.AwaitListed(ctx, q.objects, replacement); err != nil {
		return err
	}
	for _, s := range inputs {
		if err := q.objects.Delete(ctx, s.Name()); err != nil {
			return err
		}
	}
	return nil
}

// A keyHash stands for a key. No producer can find two keys with the same one.
type keyHash [16]byte

// HasKey reports whether compaction finds a key in a record.
func HasKey(v *message.View) bool {
	key, _ := v.GetProp(message.PropKeys)
	return len(bytes.TrimSpace(key)) > 0
}

// hashKey returns false for a record without a key, which always stays.
func hashKey(v *message.View) (keyHash, bool) {
	key, _ := v.GetProp(message.PropKeys) // as a whole, not word by word
	sum := sha256.Sum256(key)
	return keyHash(sum[:len(keyHash{})]), HasKey(v)
}

// A run is one compaction of a queue.
type run struct {
	Compaction
	queue  Queue
	newest map[keyHash]message.QueueOffset
	result Compacted

	next    message.QueueOffset // the records before it have been judged
	end     message.QueueOffset // the records from here on all stay
	start   message.QueueOffset // of the open segment
	inputs  []*Segment
	builder builder
	changed bool // the open segment differs from its only input
}

// noteKeys notes the keys of dirty segments, and returns how many segments the run covers.
func (r *run) noteKeys(ctx context.Context, segments []*Segment) (covered int, err error) {
	for i, s := range segments {
		if s.Level > 0 {
			continue
		}
		if len(r.newest) > 0 && len(r.newest)+int(s.Records) > r.MaxKeys {
			return i, nil
		}
		for rec, err := range s.Scan(ctx, r.next) {
			var v message.View
			if err == nil {
				v, err = rec.View()
			}
			if err != nil {
				return 0, err
			}
			if key, ok := hashKey(&v); ok {
				r.newest[key] = rec.Offset
			}
		}
	}
	return len(segments), nil
}

func (r *run) rewrite(ctx context.Context, segments []*Segment) error {
	r.builder.limits = r.Limits
	for _, s := range segments {
		var raw int64
		for _, b := range s.Blocks {
			raw += int64(b.RawSize)
		}
		// A segment may begin after offsets that were given up, and is not joined across them.
		if !r.builder.hasRoom(s.Size(), raw, int(s.Records)) || s.Start > r.next {
			if err := r.flush(ctx); err != nil {
				return err
			}
		}
		r.next = max(r.next, s.Start)
		if err := r.filter(ctx, s); err != nil {
			return err
		}
	}
	return r.flush(ctx)
}

// filter adds the records of s that stay to the open segment.
func (r *run) filter(ctx context.Context, s *Segment) error {
	r.changed = len(r.inputs) > 0 || s.Level == 0
	if len(r.inputs) == 0 {
		r.start = r.next // s may start earlier, with records that have ended or were judged
	}
	// The open segment replaces its inputs, so they must leave no gap.
	base.Assert(s.covers(r.next), "compaction has come to %d, and continues with %s", r.next, s.name)
	r.inputs = append(r.inputs, s)
	for rec, err := range s.Scan(ctx, r.next) {
		var v message.View
		if err == nil {
			v, err = rec.View()
		}
		if err != nil {
			return err
		}
		key, hasKey := hashKey(&v)
		hasNewer := r.newest[key] > rec.Offset
		isExpiredEmpty := s.Level > 0 && v.BodyLen == 0 && v.StoreTimestamp < r.EmptyBefore && rec.Offset < r.KeepEmptyFrom
		mayBeDropped := hasKey && rec.Offset < r.end
		if mayBeDropped && (hasNewer || isExpiredEmpty) {
			r.result.Dropped++
			r.changed = true
		} else if err := r.builder.add(rec); err != nil {
			return err
		}
	}
	r.next = s.End
	return nil
}

// flush replaces the inputs by the open segment.
func (r *run) flush(ctx context.Context) error {
	inputs, b, q := r.inputs, &r.builder, r.queue
	r.inputs = nil
	defer b.reset()
	r.noteEmpty(b.head.OldestEmpty)
	if len(inputs) == 0 || !r.changed {
		return nil
	}
	name, last := segmentName{start: r.start}, inputs[len(inputs)-1]
	for _, s := range inputs {
		name.level = max(name.level, s.Level+1)
	}
	b.head.Seal = last.Seal // its record may have been dropped
	if err := q.objects.Create(ctx, q.folder+name.String(), b.finish(q.place, name.start, last.End)); err != nil {
		return err
	}
	return q.deleteInputs(ctx, q.folder+name.String(), inputs...)
}

func (r *run) noteEmpty(ms int64) {
	isOldest := r.result.OldestEmpty == 0 || ms < r.result.OldestEmpty
	if ms > 0 && isOldest {
		r.result.OldestEmpty = ms
	}
}
