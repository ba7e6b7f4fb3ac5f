package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/message"
)

// A Rule names a kind of Problem.
type Rule string

// The rules. All but the last two mean corruption.
const (
	RuleUnreadable Rule = "archive.unreadable" // a segment or a block is missing or corrupt
	RuleRecord     Rule = "archive.record"     // a record is corrupt, or belongs elsewhere
	RuleTables     Rule = "archive.tables"     // the head or the table of blocks contradicts the records
	RuleIndex      Rule = "archive.index"      // the index of keys is corrupt, or contradicts the records
	RuleSkipped    Rule = "archive.skipped"    // offsets had no message when they were copied
	RuleLeftover   Rule = "archive.leftover"   // a segment waits to be deleted
)

// A Problem is what Verify finds.
type Problem struct {
	Rule    Rule
	Offsets int64 // that are concerned, or 0
	Err     error // a *base.CorruptError, unless a segment is missing
}

// A Verification says where the results of Verify go.
type Verification struct {
	Report   func(Problem)
	Progress func(records, bytes int64) // of one more segment
}

// Verify reads every byte of the queue's segments, and compares their tables and index with their
// records. It fails only if the objects cannot be reached.
func (e *Extent) Verify(ctx context.Context, v Verification) error {
	gap := func(g Gap) error {
		p := Problem{RuleUnreadable, int64(g.To - g.From), fmt.Errorf("offsets %d to %d: %w", g.From, g.To-1, g.Err)}
		if !e.isRead(g.From, g.To) {
			p.Rule, p.Err = RuleSkipped, fmt.Errorf("a later generation has replaced them or abandoned them: %w", p.Err)
		}
		v.Report(p)
		return nil
	}
	used := make(map[string]bool)
	for _, n := range e.Notes.Of(Lost) {
		v.Report(Problem{RuleSkipped, int64(n.To - n.From), fmt.Errorf("the offsets from %d to %d were abandoned", n.From, n.To-1)})
	}
	if len(e.Notes.Of(Overtaken)) > 0 && len(e.Notes.Of(Accepted)) == 0 {
		_ = gap(Gap{e.First, e.Began, ErrOvertaken})
	}
	err := e.walk(ctx, e.From(), e.End, func(s *Segment, from message.QueueOffset) (message.QueueOffset, error) {
		used[s.name] = true
		return from, e.verifySegment(ctx, s, v, gap)
	}, func(g Gap) error {
		if i := e.startingAfter(g.From); i > 0 && errors.Is(g.Err, base.ErrCorrupt) {
			used[e.listed[i-1].String()] = true
		}
		return gap(g)
	})
	// Readers do not need the others, but queries, expiry and compaction open them.
	for _, l := range e.listed {
		if err != nil {
			break
		}
		if used[l.String()] || l.start >= e.End { // it may be newer than the state
			continue
		}
		leftover := func(err error) { v.Report(Problem{Rule: RuleLeftover, Err: err}) }
		var s *Segment
		if s, err = e.open(ctx, l.segmentName); err == nil {
			leftover(s.damaged(0, "its offsets from %d to %d were deleted, or are in another segment", s.Start, s.End-1))
			err = e.verifySegment(ctx, s, Verification{v.Report, func(_, bytes int64) { v.Progress(0, bytes) }}, func(g Gap) error {
				leftover(g.Err)
				return nil
			})
		}
		if errors.Is(err, base.ErrCorrupt) {
			v.Report(Problem{Rule: RuleTables, Err: err})
		}
		if IsDamage(err) {
			err = nil
		}
	}
	return err
}

// content is what the records of a segment say about its head and index.
type content struct {
	head    Head
	keys    []indexKey
	blocks  int // that could be read
	offsets int64
}

func (e *Extent) verifySegment(ctx context.Context, s *Segment, v Verification, gap func(Gap) error) error {
	var c content
	_, err := s.eachBlock(ctx, s.Start, scanSize, func(BlockInfo) bool { return true }, gap, func(i int, b Block) error {
		e.verifyBlock(s, i, b, &c, v.Report)
		return nil
	})
	if err != nil {
		return err
	}
	var keys []indexKey
	whole, indexed := c.blocks == len(s.Blocks), true
	for i := range s.pages {
		page, err := s.readPage(ctx, i)
		if err == nil && (len(page) == 0 || page[len(page)-1].Hash != s.pages[i].LastHash) {
			err = s.damaged(s.pageAt(i), "page %d of the index does not end with the hash that its table has", i)
		}
		if errors.Is(err, base.ErrCorrupt) {
			v.Report(Problem{Rule: RuleIndex, Err: err})
			indexed = false
			break
		}
		if err != nil {
			return err
		}
		keys = append(keys, page...)
	}
	slices.SortFunc(c.keys, func(a, b indexKey) int { return cmp.Or(cmp.Compare(a.Hash, b.Hash), cmp.Compare(a.Block, b.Block)) })
	if c.keys = slices.Compact(c.keys); whole && indexed && !slices.Equal(keys, c.keys) {
		v.Report(Problem{Rule: RuleIndex, Err: s.damaged(s.pageAt(0), "the %d entries of the index are not the %d that the records need", len(keys), len(c.keys))})
	}
	if s.Level > 0 {
		c.head.Seal = s.Seal // its record may have been dropped
	}
	h := c.head
	headMatches := h.Records == s.Records && h.Seal == s.Seal && h.OldestEmpty == s.OldestEmpty
	if whole && !headMatches {
		v.Report(Problem{Rule: RuleTables, Err: s.damaged(0, "the head has %d records, the seal %v and the oldest empty body %d; the blocks have %d, %v and %d",
			s.Records, s.Seal, s.OldestEmpty, h.Records, h.Seal, h.OldestEmpty)})
	}
	if skipped := int64(s.End-s.Start) - c.offsets; whole && s.Level == 0 && skipped > 0 {
		v.Report(Problem{RuleSkipped, skipped, s.damaged(0, "%d of the offsets from %d to %d have no message", skipped, s.Start, s.End-1)})
	}
	name := segmentName{s.Start, s.Level}
	for i := e.startingAfter(s.Start - 1); i < len(e.listed) && e.listed[i].start == s.Start; i++ {
		if l := e.listed[i]; l.segmentName == name && l.size > s.Size() {
			v.Report(Problem{Rule: RuleTables, Err: s.damaged(s.Size(), "%d bytes follow the end of the segment", l.size-s.Size())})
		}
	}
	v.Progress(int64(c.head.Records), s.Size())
	return nil
}

// Checked parses the record, and verifies the checksums that it had in the log.
func (r Record) Checked() (message.View, error) {
	h, err := message.ParseHeader(r.Bytes)
	if err != nil {
		return message.View{}, err
	}
	v, err := message.Check(r.Bytes, h.PhysicalOffset, logwalk.Checksums)
	if logwalk.IsPropertyCRCError(err) && !logwalk.HasChangedByte(r.Bytes) {
		// A Java broker may have copied the property from another record. Only the neighbours in the log
		// could tell, and they were asked before the record was archived.
		return message.Check(r.Bytes, h.PhysicalOffset, message.CheckOptions{BodyCRC: true, AllowMissingBodyCRC: true})
	}
	return v, err
}

func (e *Extent) verifyBlock(s *Segment, i int, b Block, c *content, report func(Problem)) {
	want := BlockInfo{Size: s.Blocks[i].Size, CRC: s.Blocks[i].CRC}
	var hashes []int32
	whole := true
	for _, r := range b.Records {
		v, err := r.Checked()
		isInItsPlace := func() bool {
			return string(v.TopicBytes()) == e.topic && v.QueueID == e.ID && v.QueueOffset == r.Offset
		}
		if err == nil && !isInItsPlace() {
			err = fmt.Errorf("it is that of topic %q, queue %d, offset %d", v.TopicBytes(), v.QueueID, v.QueueOffset)
		}
		if err != nil {
			report(Problem{RuleRecord, int64(r.Count), s.damaged(s.blockAt(i), "the record at offset %d: %v", r.Offset, err)})
			whole = false
			continue
		}
		if want.RawSize == 0 {
			want.MinTime, want.MaxTime, want.FirstPosition = v.StoreTimestamp, v.StoreTimestamp, v.PhysicalOffset
		}
		want.MinTime, want.MaxTime = min(want.MinTime, v.StoreTimestamp), max(want.MaxTime, v.StoreTimestamp)
		want.End, want.LastPosition, want.RawSize = r.Next(), v.PhysicalOffset, want.RawSize+entryHeadSize+uint32(len(r.Bytes))
		c.head.Records, c.offsets, c.head.Seal = c.head.Records+1, c.offsets+int64(r.Count), Seal{r.Offset, v.PhysicalOffset, v.StoreTimestamp}
		if v.BodyLen == 0 && c.head.OldestEmpty == 0 {
			c.head.OldestEmpty = v.StoreTimestamp
		}
		hashes = v.IndexHashes(hashes[:0], true)
		for _, hash := range hashes {
			c.keys = append(c.keys, indexKey{uint32(hash), uint32(i)})
		}
	}
	if !whole {
		return
	}
	if c.blocks++; want != s.Blocks[i] {
		report(Problem{Rule: RuleTables, Err: s.damaged(headSize+int64(i)*blockInfoSize, "the table has %+v for block %d, and its records give %+v", s.Blocks[i], i, want)})
	}
}
