package archive

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/message"
)

// A Mark says where a queue begins. It is final: the segments before it may be deleted.
type Mark struct {
	First message.QueueOffset `json:"first"`         // earlier messages have ended
	Began message.QueueOffset `json:"began"`         // earlier ones were not copied into this generation
	Last  Seal                `json:"last,omitzero"` // of the record before First, if the log had it
	// Claim names the writer of a mark that erases, as in a note. The checksum leaves it out, so that every release reads the mark.
	Claim string `json:"claim,omitempty"`
	// Writer stands for the address and the directory of that broker, which outlast its claim. The checksum leaves it out too.
	Writer string `json:"writer,omitempty"`
}

type storedMark struct {
	Mark
	CRC uint32 `json:"crc"`
}

func (m Mark) stored() storedMark {
	text := fmt.Append(nil, m.First, m.Began)
	if m.Last != (Seal{}) {
		text = fmt.Appendf(text, " %d %d %d", m.Last.Offset, m.Last.Position, m.Last.Time)
	}
	return storedMark{m, checksum(text)}
}

func (m Mark) encode() []byte {
	data, _ := json.Marshal(m.stored()) // it has only numbers and text
	return append(data, '\n')
}

// State is the extent of a queue.
type State struct {
	Begun bool // it has a mark
	// Mark is the highest mark, with a First that the notes may have raised.
	Mark
	// Kept is the First of the mark itself. The messages from there to First can be brought back.
	Kept message.QueueOffset
	End  message.QueueOffset // the next segment starts here
	Seal Seal
	// Missing is the number of offsets just before End whose segments are gone.
	Missing message.QueueOffset
	// Notes are those that count for the reader, and ForeignNotes those of other writers.
	Notes, ForeignNotes Notes
}

// NewState returns the state of a queue that has only a mark.
func NewState(m Mark) State {
	return State{Begun: true, Mark: m, Kept: m.First, End: max(m.First, m.Began), Seal: m.Last}
}

// With returns the state after a note was added.
func (s State) With(n Note) State {
	if n.To <= s.Kept || slices.Contains(s.Notes, n) {
		return s
	}
	s.Notes = append(slices.Clip(s.Notes), n)
	if n.Ends() {
		s.First = max(s.First, n.To)
	}
	// A note that ends messages may be newer than the listing of the segments, which then ends before it.
	skipsPastSegments := n.skips() && n.To > s.End-s.Missing
	endsPastQueue := n.Ends() && n.To > s.End
	if skipsPastSegments || endsPastQueue {
		s.Missing, s.End, s.Seal = max(s.End-n.To, 0), max(s.End, n.To), n.Seal
	}
	return s
}

// Without returns the state after notes were deleted. Its End stays.
func (s State) Without(deleted Notes) State {
	isDeleted := func(n Note) bool { return slices.Contains(deleted, n) }
	s.Notes, s.ForeignNotes = slices.DeleteFunc(slices.Clone(s.Notes), isDeleted), slices.DeleteFunc(slices.Clone(s.ForeignNotes), isDeleted)
	s.First = s.Kept
	for _, n := range s.Notes.Of(Purged, Expired) {
		s.First = max(s.First, n.To)
	}
	return s
}

// MarkedAt returns the state after a mark was set at an offset.
func (s State) MarkedAt(first message.QueueOffset) State {
	s.Kept = first
	return s.Without(slices.DeleteFunc(slices.Concat(s.Notes, s.ForeignNotes), func(n Note) bool { return n.To > first }))
}

// WithEnded returns the state in which all messages are read whose segments are still there.
func (s State) WithEnded() State {
	s.First = s.Kept
	return s
}

// ErrNoMark says that a queue has segments, but no mark.
var ErrNoMark = errors.New("the mark is missing")

// State reads the extent of the queue, with six requests as a rule, and up to nine if it is compacted. In a bucket,
// about as many again read by name what the listings may lack.
//
// The order matters. A note that precedes an end note is found if that end note is. A note that a
// mark has replaced is missed only if that mark is found.
func (q Queue) State(ctx context.Context) (State, error) {
	noted, err := q.notedEnd(ctx)
	if err != nil {
		return State{}, err
	}
	notes, err := q.notes(ctx)
	if err != nil {
		return State{}, err
	}
	mark, begun, err := q.mark(ctx)
	if err != nil {
		return State{}, err
	}
	marked := max(mark.First, mark.Began)
	for _, n := range notes {
		if n.skips() {
			marked = max(marked, n.To)
		}
	}
	last, err := q.lastSegment(ctx, noted, marked)
	if err == nil && begun && objects.MayListLate(q.objects) {
		last, err = q.appendedUpTo(ctx, highestOffset, last, append(restarts(mark, notes), max(noted, mark.Began)))
	}
	hasSegments := noted > 0 || last != nil
	switch {
	case err != nil:
		return State{}, err
	case !begun && hasSegments:
		return State{}, &base.CorruptError{File: q.describe(markFolder), Reason: "the queue has segments, but no mark", Err: ErrNoMark}
	case !begun:
		return State{}, nil
	case last != nil && last.Start > max(noted, marked): // the writer has gone on meanwhile, maybe after a note
		if notes, err = q.notes(ctx); err != nil {
			return State{}, err
		}
	}
	return q.stateOf(mark, last, noted, notes), nil
}

// Peek is State for a writer that expects a known state, in the time of two requests. It makes them side by side, and
// checks no listing by name. So any other result than the expected one may be wrong, and State has to decide.
func (q Queue) Peek(ctx context.Context, known State) (State, error) {
	var (
		noted message.QueueOffset
		notes Notes
		mark  Mark
		begun bool
		last  *Segment
	)
	reads := []func() error{
		func() (err error) { noted, err = q.notedEnd(ctx); return err },
		func() (err error) { notes, err = q.listedNotes(ctx); return err },
		func() (err error) { mark, begun, err = q.listedMark(ctx); return err },
		func() (err error) { last, err = q.lastSegment(ctx, known.End, known.End); return err },
	}
	err := base.Parallel(ctx, len(reads), len(reads), func(_, i int) error { return reads[i]() })
	if isReplaced(err) && objects.MayListLate(q.objects) {
		return State{}, nil
	}
	if err != nil || !begun {
		return State{}, err
	}
	return q.stateOf(mark, last, noted, notes), nil
}

// stateOf returns the state of a queue with a highest mark, a last segment or nil, a highest end note, and notes.
func (q Queue) stateOf(mark Mark, last *Segment, noted message.QueueOffset, notes Notes) State {
	s := NewState(mark)
	if last != nil && last.End > s.End {
		s.End, s.Seal = last.End, last.Seal
	}
	if noted > s.End {
		s.Missing, s.End = noted-s.End, noted
	}
	for _, n := range notes {
		if q.counts(n) {
			s = s.With(n)
		} else if n.To > s.Kept {
			s.ForeignNotes = append(s.ForeignNotes, n)
		}
	}
	return s
}

// lastSegment returns the segment that ends last, or nil. That is the one with the highest start,
// unless an old master has copied or compacted a segment in the place of one that compaction had
// joined to its neighbours.
//
// A segment that is gone was either replaced after the listing, which then lacks its replacement, or is listed late.
// It is skipped only when a second listing has it again.
func (q Queue) lastSegment(ctx context.Context, noted, marked message.QueueOffset) (last *Segment, err error) {
	gone := make(map[segmentName]bool)
	for range readAttempts {
		if last, err = q.lastListed(ctx, noted, marked, gone); !isReplaced(err) {
			break
		}
	}
	return last, err
}

// lastListed is lastSegment with one listing. It skips the segments in gone. If others are gone, it adds them and fails.
func (q Queue) lastListed(ctx context.Context, noted, marked message.QueueOffset, gone map[segmentName]bool) (last *Segment, missed error) {
	const examined = 4
	n := 0
	for name, err := range q.lastNames(ctx, noted, marked) {
		if err != nil {
			return nil, err
		}
		if gone[name] {
			continue
		}
		if n == 0 || name.level > 0 {
			s, err := q.open(ctx, name)
			if isReplaced(err) {
				gone[name], missed = true, err
				continue
			}
			if err != nil {
				return nil, err
			}
			if last == nil || s.End > last.End {
				last = s
			}
		}
		if n++; n == examined {
			break
		}
	}
	return last, missed
}

const highestOffset message.QueueOffset = 1<<63 - 1

func (q Queue) markIndex() objects.Index {
	return objects.Index{Store: q.objects, Folder: q.folder + markFolder}
}

// mark returns the highest mark.
func (q Queue) mark(ctx context.Context) (_ Mark, found bool, _ error) {
	names, err := q.markIndex().List(ctx, nil)
	if err != nil {
		return Mark{}, false, err
	}
	for _, name := range names {
		if m, found, err := q.markNamed(ctx, name); found || err != nil {
			return m, found, err
		}
	}
	return q.unlistedMark(ctx)
}

// listedMark returns the highest mark of one listing, which may be late.
func (q Queue) listedMark(ctx context.Context) (_ Mark, found bool, _ error) {
	for o, err := range q.objects.List(ctx, q.folder+markFolder, "") {
		if err != nil {
			return Mark{}, false, err
		}
		if m, found, err := q.markNamed(ctx, o.Name); found || err != nil {
			return m, found, err
		}
	}
	return Mark{}, false, nil
}

// markNamed reads an object in the folder of the marks, unless its name is not that of a mark.
func (q Queue) markNamed(ctx context.Context, name string) (_ Mark, found bool, _ error) {
	first, ok := parseOffsetName(strings.TrimSuffix(name, markSuffix))
	if !ok {
		return Mark{}, false, nil
	}
	m, err := q.readMark(ctx, q.folder+markFolder+name, first)
	return m, err == nil, err
}

func (q Queue) markName(first message.QueueOffset) string {
	return q.folder + markFolder + offsetName(first) + markSuffix
}

// readMark reads the mark in an object. Unless first is negative, the mark must have that First.
func (q Queue) readMark(ctx context.Context, name string, first message.QueueOffset) (Mark, error) {
	m, err := reread(func() (m storedMark, err error) {
		data, err := q.objects.Read(ctx, name, 0, 1<<10)
		if err != nil {
			return m, err
		}
		isIntact := json.Unmarshal(data, &m) == nil && m == m.stored()
		fitsName := first < 0 || m.First == first
		if !isIntact || !fitsName {
			err = base.Corruptf(q.objects.String()+"/"+name, 0, "the mark does not match its name or its checksum")
		}
		return m, err
	})
	return m.Mark, err
}

// SetMark ends the messages before m.First for good. Sweep deletes them.
func (q Queue) SetMark(ctx context.Context, m Mark) error {
	err := q.markIndex().Create(ctx, offsetName(m.First)+markSuffix, m.encode())
	if errors.Is(err, objects.ErrExists) { // an old master's write may have arrived late
		if found, readErr := q.readMark(ctx, q.markName(m.First), m.First); readErr == nil && found.Began == m.Began && found.Last == m.Last {
			return nil
		}
	}
	return err
}

// Sweep deletes the segments and notes that end before the mark at first, and then the lower marks.
// It may fail with ErrUnlisted.
func (q Queue) Sweep(ctx context.Context, first message.QueueOffset) error {
	if first == 0 {
		return nil
	}
	if err := q.DeleteSegments(ctx, first); err != nil {
		return err
	}
	notes, err := q.notes(ctx)
	if err == nil {
		err = q.DeleteNotes(ctx, slices.DeleteFunc(notes, func(n Note) bool { return n.To > first }))
	}
	if err != nil {
		return err
	}
	_ = q.noteIndex().Shrink(ctx) // it only saves requests, and a full bucket rejects it
	return q.deleteAfter(ctx, markFolder, offsetName(first-1))
}

// DeleteSegments deletes the segments that end before an offset. Until a mark says so, they are missing.
// It may fail with ErrUnlisted.
func (q Queue) DeleteSegments(ctx context.Context, first message.QueueOffset) error {
	if first == 0 {
		return nil
	}
	if err := q.checkListedAt(ctx, first); err != nil {
		return err
	}
	passed := false // the segment that has first
	for name, err := range q.namesFrom(ctx, first-1) {
		// Once one segment has ended before first, only a compacted one can still reach beyond it.
		mayStillBeNeeded := !passed || name.level > 0
		if err == nil && mayStillBeNeeded {
			var s *Segment
			s, err = q.open(ctx, name)
			reachesBeyondFirst := err == nil && s.End > first
			if isReplaced(err) || reachesBeyondFirst {
				continue
			}
			passed = true
		}
		if err == nil {
			err = q.objects.Delete(ctx, q.folder+name.String())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// deleteAfter deletes the objects of a subfolder that sort after a name.
func (q Queue) deleteAfter(ctx context.Context, folder, name string) error {
	for o, err := range q.objects.List(ctx, q.folder+folder, name) {
		if err == nil {
			err = q.objects.Delete(ctx, q.folder+folder+o.Name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
