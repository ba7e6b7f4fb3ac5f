package store

import (
	"slices"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/readahead"
	"github.com/gantrymq/gantry/message"
)

// A filter skips a unit by its tags code, which corruption may have changed. Reading the record of each skipped
// unit would make filters useless. So the record is read only if the unit is not known to be intact.

// An estimator is a Filter whose caller delivers nothing, so that a corrupt unit does no harm.
type estimator interface{ OnlyEstimates() }

// hasChecksum reports whether a checksum can cover the tags code of a unit. That excludes batch queues and extensions.
func hasChecksum(q *consumequeue.Queue, p consumequeue.Place) bool {
	return q.Kind() == consumequeue.Simple && !consumequeue.IsExtAddress(p.Tags)
}

// isKnownIntact reports whether a filter may skip a unit without a look at its record. Where there are no checksums,
// the first unit with each code stands for all: applications have few tags, and corruption rarely makes one of them.
func (s *Store) isKnownIntact(intact *consumequeue.Intact, p consumequeue.Place) bool {
	if hasChecksum(intact.Queue, p) {
		return intact.Has(p)
	}
	return s.comparedTags.has(intact.Queue.TagsOf(p.Unit))
}

// tagsSet is a set of tags codes in 2 KiB. Codes can share a bit, so that it bounds the comparisons of an
// application that gives each message another tag.
type tagsSet [1 << 8]atomic.Uint64

func (s *tagsSet) place(code message.TagsCode) (word *atomic.Uint64, bit uint64) {
	hash := uint64(code) * 0x9E3779B97F4A7C15 // its top bits depend on all bits of the code
	return &s[hash>>56], 1 << (hash >> 50 & 63)
}

func (s *tagsSet) has(code message.TagsCode) bool {
	word, bit := s.place(code)
	return word.Load()&bit != 0
}

func (s *tagsSet) add(code message.TagsCode) {
	word, bit := s.place(code)
	word.Or(bit)
}

// checkSkipped compares a unit that a filter skips with its record. It returns an error if
// the unit is corrupt and can be rebuilt, so that the reader must not skip the unit.
func (s *Store) checkSkipped(intact *consumequeue.Intact, p consumequeue.Place, res *GetResult) error {
	q := intact.Queue
	if hasChecksum(q, p) {
		intact.Learn(p.Offset, readahead.MaxFollowed, func(units []consumequeue.Place) int { return s.countRight(q, units) })
		if intact.Has(p) {
			return nil
		}
	}
	isCorrupt, err := s.compareUnit(q, p, new([]byte))
	if err == nil {
		s.comparedTags.add(q.TagsOf(p.Unit))
	}
	if !isCorrupt { // those who want an unreadable record report it
		return nil
	}
	if err := q.Discard(p); err != nil {
		return err
	}
	s.damagedUnit(res, q, p.Offset, err)
	return nil
}

// countRight returns how many units from the first on agree with their records.
func (s *Store) countRight(q *consumequeue.Queue, units []consumequeue.Place) (n int) {
	var buf []byte
	for portion := range slices.Chunk(units, readahead.MaxFollowed) {
		s.fetchRecords(portion)
		for _, p := range portion {
			if !p.IsFill() {
				if _, err := s.compareUnit(q, p, &buf); err != nil {
					return n
				}
			}
			n++
		}
	}
	return n
}

// fetchRecords has the disk read the records of some units at the same time, and waits for them.
func (s *Store) fetchRecords(units []consumequeue.Place) {
	var spans []readahead.Span
	for _, p := range units {
		if p.Valid() {
			spans = append(spans, readahead.Span{At: p.Physical, Size: p.Size})
		}
	}
	if len(spans) > 0 {
		plan := s.log.Ahead().Follow(readahead.NoStop, spans, len(spans))
		s.log.Ahead().Wait(&plan)
	}
}

// hasWrongTags reports whether u is the unit of the record, with another tags code. Without a property CRC the
// record may be the corrupt one. A rebuild then loses nothing, because filters judge by the record's tag in the end.
func hasWrongTags(q *consumequeue.Queue, u consumequeue.Place, v *message.View) bool {
	if u.Physical != v.PhysicalOffset || !derive.IsPlain(v) {
		return false
	}
	tags := q.TagsOf(u.Unit)
	return tags != AnyTags && tags != v.TagsCode(nil)
}

func wrongTagsError(u consumequeue.Place, v *message.View) error {
	return base.Corruptf(queueDir, int64(u.Offset)*consumequeue.UnitSize, "the tags code is %d, the record at %d gives %d", u.Tags, v.PhysicalOffset, v.TagsCode(nil))
}
