package archive

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"math"
	"slices"
	"sort"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/message"
)

// surveysAtOnce is how many queues Survey reads at the same time.
const surveysAtOnce = 8

// A Selection chooses generations. The zero value of a field means any.
type Selection struct {
	Broker, Topic string
	IDs           []string
}

// A Surveyed is a generation as the offline tools see it, which continue after corruption.
type Surveyed struct {
	Generation
	Created int64
	Follows string
	Group   string // of topic.json
	Damage  error  // of topic.json
	Queues  []*Extent
}

// ReadsOlder reports whether a queue has offsets before the generation's own that have not ended.
func (g *Surveyed) ReadsOlder() bool {
	return slices.ContainsFunc(g.Queues, func(e *Extent) bool {
		return len(History{{e.Queue, 0, e.Began}}.Extend(e.Queue, e.State).Within(0, e.Began)) > 0
	})
}

// An Extent is a queue with the names of its segments.
type Extent struct {
	Queue
	ID int32
	// State is a guess from the names if there is Damage, and its End is then only a lower bound.
	State
	Damage   error
	Segments int
	Bytes    int64

	topic  string
	noted  bool            // it has a begin note
	listed []listedSegment // by rising start, and then level
	next   []*Extent       // the queue in the generations that continue this one
}

type listedSegment struct {
	segmentName
	size int64
}

// From returns the first offset that is read from this generation.
func (e *Extent) From() message.QueueOffset { return max(e.First, e.Began) }

// IsDamage reports whether an error is about an object, and not about the way to it.
func IsDamage(err error) bool {
	return errors.Is(err, base.ErrCorrupt) || errors.Is(err, objects.ErrNotFound) || errors.Is(err, ErrMissing)
}

// Survey returns the chosen generations of a place, by broker, topic and age.
func Survey(ctx context.Context, place objects.Store, only Selection) (all []*Surveyed, err error) {
	folders := []string{""}
	for _, chosen := range []func(string) bool{
		func(part string) bool { return only.Broker == "" || part == objects.Escape(only.Broker) },
		func(part string) bool {
			return part+"/" != claimsFolder && (only.Topic == "" || part == objects.Escape(only.Topic))
		},
		func(part string) bool { return IsID(part) && (len(only.IDs) == 0 || slices.Contains(only.IDs, part)) },
	} {
		if folders, err = subfolders(ctx, place, folders, chosen); err != nil {
			return nil, err
		}
	}
	if only.Broker != "" && only.Topic != "" { // a listing may lack a new generation
		for _, id := range only.IDs {
			if folder := (Generation{Broker: only.Broker, Topic: only.Topic, ID: id}).Folder(); IsID(id) && !slices.Contains(folders, folder) {
				folders = append(folders, folder)
			}
		}
	}
	var queues []*Extent
	for _, folder := range folders {
		g, err := surveyGeneration(ctx, place, folder)
		exists := true
		if err == nil && g.Damage != nil { // a listing may have a generation that is deleted
			exists, err = hasObjects(ctx, place, folder)
		}
		if err != nil {
			return nil, err
		}
		if !exists {
			continue
		}
		all, queues = append(all, g), append(queues, g.Queues...)
	}
	slices.SortStableFunc(all, func(a, b *Surveyed) int {
		return cmp.Or(cmp.Compare(a.Broker, b.Broker), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Created, b.Created))
	})
	err = base.Parallel(ctx, surveysAtOnce, len(queues), func(_, i int) error { return queues[i].survey(ctx) })
	linkQueues(all)
	return all, err
}

// linkQueues sets Extent.next. A queue that has only been begun does not count: a crash may have
// kept the topic from naming its generation.
func linkQueues(all []*Surveyed) {
	byFolder := make(map[string]*Extent)
	for _, g := range all {
		older := g.Generation
		older.ID = g.Follows
		for _, e := range g.Queues {
			old := byFolder[older.Queue(e.ID).folder]
			isInUse := e.Damage == nil && (e.End > e.Began || len(e.Notes.Of(Lost)) > 0)
			if old != nil && isInUse {
				old.next = append(old.next, e)
			}
			byFolder[e.folder] = e
		}
	}
}

// isRead reports whether readers would look for some of these offsets here. A later generation may
// have given them up, or have them itself.
func (e *Extent) isRead(from, to message.QueueOffset) bool {
	return len(e.next) == 0 || slices.ContainsFunc(e.next, func(next *Extent) bool {
		left := History{{e.Queue, from, to}}.Extend(next.Queue, next.WithEnded()).Within(0, next.Began)
		return slices.ContainsFunc(left, func(p Part) bool { return next.isRead(p.From, p.To) })
	})
}

func subfolders(ctx context.Context, place objects.Store, parents []string, chosen func(part string) bool) (folders []string, err error) {
	for _, parent := range parents {
		for o, err := range place.List(ctx, parent, "") {
			if err != nil {
				return nil, err
			}
			if part, ok := strings.CutSuffix(o.Name, "/"); ok && chosen(part) {
				folders = append(folders, parent+o.Name)
			}
		}
	}
	return folders, nil
}

func surveyGeneration(ctx context.Context, place objects.Store, folder string) (*Surveyed, error) {
	parts := strings.Split(folder, "/")
	g := &Surveyed{Generation: Generation{Objects: place, ID: parts[2]}}
	g.Broker, _ = objects.Unescape(parts[0]) // the comparison below notices errors
	if g.Topic, _ = objects.Unescape(parts[1]); g.Topic == "" {
		// A very long name is whole only in topic.json.
		var d Description
		data, err := place.Read(ctx, folder+descriptionName, 0, 4<<10)
		if err != nil && !IsDamage(err) {
			return nil, err
		}
		_ = json.Unmarshal(data, &d)
		g.Topic = d.Topic
	}
	if g.Folder() != folder {
		g.Broker, g.Topic = parts[0], parts[1]
		g.Damage = base.Corruptf(place.String()+"/"+folder, 0, "no broker and topic have this folder; was it renamed?")
		return g, nil
	}
	d, err := g.Describe(ctx)
	if err == nil && d.Topic != g.Topic {
		err = base.Corruptf(place.String()+"/"+folder+descriptionName, 0, "it names the topic %q", d.Topic)
	}
	if err != nil && !IsDamage(err) {
		return nil, err
	}
	g.Created, g.Follows, g.Group, g.Damage = d.Created, d.Follows, d.Group, err
	queues, err := g.ListQueues(ctx)
	if err == nil {
		queues, err = g.withUnlistedQueues(ctx, queues)
	}
	if err != nil {
		return nil, err
	}
	for _, q := range queues {
		g.Queues = append(g.Queues, &Extent{Queue: g.Queue(q.ID), ID: q.ID, topic: g.Topic, noted: q.noted})
	}
	return g, nil
}

func (e *Extent) survey(ctx context.Context) error {
	for range readAttempts { // a broker may delete a mark or a segment after it was listed
		if e.State, e.Damage = e.Queue.State(ctx); !isReplaced(e.Damage) {
			break
		}
	}
	if e.Damage != nil && !IsDamage(e.Damage) {
		return e.Damage
	}
	if e.Damage == nil && !e.Begun && e.noted {
		e.Damage = e.ErrAbsent()
	}
	e.listed, e.Segments, e.Bytes = nil, 0, 0
	for o, err := range e.objects.List(ctx, e.folder, "") {
		if err != nil {
			return err
		}
		if name, ok := parseSegmentName(o.Name); ok {
			e.listed, e.Segments, e.Bytes = append(e.listed, listedSegment{name, o.Size}), e.Segments+1, e.Bytes+o.Size
		}
	}
	slices.Reverse(e.listed)
	if e.Damage == nil || len(e.listed) == 0 {
		return nil
	}
	mark, found, err := e.mark(ctx)
	if err != nil && !IsDamage(err) {
		return err
	}
	if !found {
		mark = Mark{First: e.listed[0].start}
	}
	e.State = NewState(mark)
	e.End = max(e.End, e.listed[len(e.listed)-1].start+1)
	return nil
}

// Times returns the store times of the first and the last message, or 0. It notes corruption in e.
// If a segment has vanished, it surveys the queue again.
func (e *Extent) Times(ctx context.Context) (first, last int64, err error) {
	timeOf := func(r Record, found bool, failure error) int64 {
		err = cmp.Or(err, failure)
		if v, bad := r.View(); found && bad == nil {
			return v.StoreTimestamp
		}
		return 0
	}
	for attempt := 1; e.Damage == nil; attempt++ {
		h := History{}.Extend(e.Queue, e.State)
		first, last = timeOf(h.Search(ctx, ByTime, math.MinInt64)), timeOf(h.Last(ctx))
		if !IsDamage(err) {
			return first, last, err
		}
		if !isReplaced(err) || attempt == readAttempts {
			e.Damage = err
		} else if err = e.survey(ctx); err != nil {
			return 0, 0, err
		}
	}
	return first, last, nil
}

// A Gap is a range of offsets whose segment or block cannot be read.
type Gap struct {
	From, To message.QueueOffset
	Err      error
}

// A visitor reads a segment from an offset on. With an error it returns the offset that it has reached.
type visitor func(s *Segment, from message.QueueOffset) (message.QueueOffset, error)

// walk visits the segments that a reader of the offsets from one to before another would use.
// It tells gap of those that are missing or cannot be opened, and continues after them.
//
// A broker may expire and compact the queue meanwhile. So a segment that has vanished is looked for
// again, and is not missed if the mark has passed it.
func (e *Extent) walk(ctx context.Context, from, to message.QueueOffset, visit visitor, gap func(Gap) error) error {
	for failures := 0; from < to; {
		if i := slices.IndexFunc(e.Notes, func(n Note) bool { return n.skips() && n.From <= from && from < n.To }); i >= 0 {
			from = e.Notes[i].To
			continue
		}
		s, err := e.segmentAt(ctx, from)
		if err == nil {
			if from, err = visit(s, from); err == nil {
				from, failures = s.End, 0
				continue
			}
		}
		if !IsDamage(err) {
			return err
		}
		if mark, _, _ := e.mark(ctx); mark.First > from { // its errors were reported by the survey
			from = mark.First
			continue
		}
		if failures++; s != nil && isReplaced(err) && failures < readAttempts {
			continue
		}
		next := to
		if i := e.startingAfter(from); i < len(e.listed) {
			next = min(to, e.listed[i].start)
		}
		for _, n := range e.Notes {
			if n.skips() && n.From > from {
				next = min(next, n.From)
			}
		}
		if err := gap(Gap{from, next, err}); err != nil {
			return err
		}
		from, failures = next, 0
	}
	return nil
}

// startingAfter returns the index of the first listed segment that starts after an offset.
func (e *Extent) startingAfter(off message.QueueOffset) int {
	return sort.Search(len(e.listed), func(i int) bool { return e.listed[i].start > off })
}

// segmentAt is Locate without a listing for each segment, as a rule.
func (e *Extent) segmentAt(ctx context.Context, off message.QueueOffset) (*Segment, error) {
	if i := e.startingAfter(off); i > 0 {
		if s, err := e.open(ctx, e.listed[i-1].segmentName); err == nil && s.covers(off) {
			return s, nil
		}
	}
	return e.Locate(ctx, off)
}

// A Reading says what Read does.
type Reading struct {
	From, To message.QueueOffset
	Span     int64                // bytes of records for one request; at least one block is read
	Wants    func(BlockInfo) bool // other blocks are skipped
	Take     func(Record) error
	Gap      func(Gap) error
}

// Read passes the intact records of a range of offsets to r.Take, and the rest to r.Gap. Any of
// their errors that is not corruption ends it.
func (e *Extent) Read(ctx context.Context, r Reading) error {
	return e.walk(ctx, r.From, r.To, func(s *Segment, from message.QueueOffset) (message.QueueOffset, error) {
		if e.Damage != nil && r.To == e.End && s.End > e.End {
			r.To = s.End // the end was a guess
		}
		return s.eachBlock(ctx, from, r.Span, r.Wants, r.Gap, func(_ int, b Block) error {
			for _, record := range b.After(from) {
				if record.Offset >= r.To {
					break
				}
				if err := r.Take(record); err != nil {
					return err
				}
			}
			return nil
		})
	}, r.Gap)
}

// eachBlock passes the wanted blocks from an offset on to take, and those that are corrupt to gap.
// It returns the offset that it has reached.
func (s *Segment) eachBlock(ctx context.Context, from message.QueueOffset, span int64, wants func(BlockInfo) bool, gap func(Gap) error,
	take func(i int, b Block) error) (message.QueueOffset, error) {
	var read []Block
	for i := s.blockOf(from); i < len(s.Blocks) && from < s.Blocks[i].End; i++ {
		var err error
		if len(read) == 0 && wants(s.Blocks[i]) {
			read, err = s.ReadBlocks(ctx, i, span)
			if errors.Is(err, base.ErrCorrupt) && span > 0 {
				read, err = s.ReadBlocks(ctx, i, 0) // a segment that is cut short spoils only its last blocks
			}
		}
		if errors.Is(err, base.ErrCorrupt) {
			err = gap(Gap{from, s.Blocks[i].End, err})
		} else if len(read) > 0 {
			err, read = take(i, read[0]), read[1:]
		}
		if err != nil {
			return from, err
		}
		from = s.Blocks[i].End
	}
	return from, nil
}

// MayHideAbsence reports whether a queue of the generation could be absent without a trace. That is so
// if the generation names no group and has no begin notes.
func (g *Surveyed) MayHideAbsence() bool {
	return g.Damage == nil && g.Group == "" && !slices.ContainsFunc(g.Queues, func(e *Extent) bool { return e.noted })
}
