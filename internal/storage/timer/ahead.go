package timer

import (
	"context"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/readahead"
)

// A timer's record was written long ago, and has often left the page cache. The scout has it read
// some seconds before its time. Every loop that reads many records also names them first, which
// matters when timers are overdue or more than the scout can read in time.

func (u Unit) span() readahead.Span { return readahead.Span{At: u.Physical, Size: u.Size} }

// visitRecords calls visit for each unit, while the records of the next ones are being read.
func (s *schedule) visitRecords(units []Unit, visit func(Unit) error) error {
	spans := make([]readahead.Span, len(units))
	for i, u := range units {
		spans[i] = u.span()
	}
	named := 0
	for i, u := range units {
		if i == named {
			named += s.env.Ahead.Next(readahead.Due, spans[i:])
		}
		if err := visit(u); err != nil {
			return err
		}
	}
	return nil
}

// walkRecords is walkPending for a visit that reads the records of the units that wanted chooses.
// wanted is asked up to a batch of units before visit is called.
func (s *schedule) walkRecords(ctx context.Context, wanted func(Unit) bool, visit func(Unit) error) error {
	var batch []Unit
	flush := func() error {
		units := batch
		batch = batch[:0]
		return s.visitRecords(units, visit)
	}
	err := s.walkPending(ctx, func(u Unit) error {
		if wanted(u) {
			batch = append(batch, u)
		}
		if len(batch) < readahead.Batch {
			return nil
		}
		return flush()
	})
	if err != nil {
		return err
	}
	return flush()
}

// nameNextEntries is called before each entry of o is delivered or rolled. The records of a large
// slot may have left the page cache by then, although they were read when it was loaded.
func (s *schedule) nameNextEntries(o *openSlot) {
	if o.named == 0 && !s.env.Ahead.IsCached(o.entries[0].span()) {
		var spans []readahead.Span
		for i := range base.HeapOrder(&o.entries) {
			if spans = append(spans, o.entries[i].span()); len(spans) == readahead.Batch {
				break
			}
		}
		o.named = s.env.Ahead.Next(readahead.Due, spans)
	}
}

// scoutSample is how many records of a slot, and its oldest one, must be cached for the scout to
// take all as cached.
const scoutSample = 16

// A scout walks the chains of the slots that are due within readahead.Lead.
type scout struct {
	slot     int64            // the latest that it has begun
	unwalked int64            // the position of that slot's next unit, or -1
	cached   int              // how many of that slot's records were cached, or -1 if one was not
	found    []readahead.Span // not named yet
}

// noteAdded is told of a new unit, which the walk misses if it has begun that slot.
func (c *scout) noteAdded(u Unit) {
	if u.Due() <= c.slot && len(c.found) < readahead.Batch {
		c.found = append(c.found, u.span())
	}
}

// scoutBatch names the next records of the coming slots, and reports whether it could continue at once.
func (s *schedule) scoutBatch() (more bool) {
	c, step := &s.scout, s.env.Precision
	limit := max(s.clock(), s.wheel.readTime) + readahead.Lead.Milliseconds()
	if c.slot < s.wheel.readTime || c.slot > limit || s.wheel.empty() { // overtaken, or the clock was set back
		*c = scout{slot: s.wheel.readTime, unwalked: -1, found: c.found[:0]}
	}
	more = !s.wheel.empty()
	for turn := 0; more && turn < 4*batchSize && len(c.found) < readahead.Batch; turn++ {
		switch {
		case c.unwalked >= 0:
			s.scoutUnit()
		case c.slot+step > limit:
			more = false
		default:
			c.slot, c.cached = c.slot+step, 0
			c.unwalked = s.wheel.last(c.slot)
		}
	}
	named := s.env.Ahead.Start(readahead.Early, c.found)
	c.found = c.found[:copy(c.found, c.found[named:])]
	return more && len(c.found) == 0
}

// scoutUnit takes one step along the chain. An error is left to the loading of the slot.
func (s *schedule) scoutUnit() {
	c := &s.scout
	u, err := s.units.unit(c.unwalked)
	switch {
	case err != nil:
		c.unwalked = -1
		return
	case u.Physical < s.wheel.copiedTo:
	case !s.env.Ahead.IsCached(u.span()):
		c.found, c.cached = append(c.found, u.span()), -1
	case c.cached >= 0:
		c.cached++
	}
	c.unwalked = u.Prev
	if c.cached == scoutSample && s.env.Ahead.IsCached(readahead.Span{At: s.wheel.chains[c.slot].oldest}) {
		c.unwalked = -1
	}
}
