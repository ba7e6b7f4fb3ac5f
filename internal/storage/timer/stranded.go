package timer

import (
	"context"
	"fmt"
	"hash/crc32"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

// A slave's timer is stranded if it lies before its master's log. That master has joined with only the
// last file, or has passed a cancelled timer while its clock was ahead. No delivery or roll record
// would come, so the slave would keep its whole log. The master therefore adopts such a timer: it
// fetches the record and appends its roll record, as if it had copied the timer forward.

// One list of stranded timers has at most so many records and bytes. The next one has the rest.
const (
	maxStranded      = 1024 // as JSON they fit into a request of base.LargeRequest bytes
	maxStrandedBytes = 16 << 20
)

// Stranded lists pending records of a slave that lie before its master's log.
type Stranded struct {
	// ReadTo is the position up to which the commit log has no delivery or roll record for them.
	ReadTo  message.PhysicalOffset `json:"readTo"`
	Records []StrandedRecord       `json:"records"`
}

// A StrandedRecord is a timer or a cancellation.
type StrandedRecord struct {
	At        message.PhysicalOffset `json:"at"`
	CRC       uint32                 `json:"crc"` // of all its bytes; another member may have another history
	Cancelled bool                   `json:"cancelled,omitempty"`
}

// NoteMasterStart tells a slave where the log of its master begins.
func (e *Engine) NoteMasterStart(at message.PhysicalOffset) { e.masterStart.Store(int64(at)) }

// TakeStranded returns, once, what the last CopyForward has found for Adopt of the master, or nil.
func (e *Engine) TakeStranded() *Stranded { return e.stranded.Swap(nil) }

// findStranded lists the pending records before a position. The schedule must just have been rebuilt:
// otherwise it may have forgotten a delivery record, and that timer would be delivered again.
//
// As in copyForward, it leaves out what is cancelled and about to pass.
func (s *schedule) findStranded(ctx context.Context, before message.PhysicalOffset) (*Stranded, error) {
	ending, err := s.imminentCancellations(ctx)
	if err != nil {
		return nil, err
	}
	cancelled, err := s.pendingCancellations(ctx, "")
	if err != nil {
		return nil, err
	}
	found, bytes := &Stranded{ReadTo: s.unmatched.readTo}, 0
	wanted := func(u Unit) bool {
		return u.Physical < before && len(found.Records) < maxStranded && bytes < maxStrandedBytes
	}
	err = s.walkRecords(ctx, wanted, func(u Unit) error {
		if !wanted(u) {
			return nil
		}
		if isErased, err := s.env.isErased(u.Physical); isErased || err != nil {
			return err
		}
		r, ok, err := s.read(u.Physical)
		if !ok || ending.has(r.target(r.key)) {
			return err
		}
		found.Records = append(found.Records, StrandedRecord{r.at, crc32.ChecksumIEEE(s.view.Record()), !u.Cancels() && cancelled.has(r.target(r.key))})
		bytes += int(r.size)
		return nil
	})
	if err != nil || len(found.Records) == 0 {
		return nil, err
	}
	return found, nil
}

// Adopt makes a master append the roll records for the stranded timers of a slave. first is where its
// log begins, and sources read the logs of the other members. A list may be repeated, also by another slave.
func (e *Engine) Adopt(ctx context.Context, list Stranded, first func() message.PhysicalOffset, sources []func(context.Context, message.PhysicalOffset) []byte) error {
	if len(list.Records) > maxStranded {
		return fmt.Errorf("a slave names %d timers, and the limit is %d", len(list.Records), maxStranded)
	}
	views, err := fetchStranded(ctx, list.Records, first(), sources)
	if err != nil {
		return err
	}
	e.work.Lock()
	defer e.work.Unlock()
	s, err := e.loaded(ctx)
	if err != nil {
		return err
	}
	passed := e.env.Now()
	if s != nil {
		passed = max(passed, s.wheel.readTime)
	}
	// The records after ReadTo show what has been adopted since. All of them must have been read.
	since, end := unmatched{readTo: list.ReadTo}, e.env.Log.Bounds().End
	if err := since.read(ctx, e.env.Log, end, 0, 0); err != nil {
		return err
	}
	if list.ReadTo < first() || list.ReadTo > end {
		return fmt.Errorf("a slave has read the log up to %d, which is outside this log", list.ReadTo)
	}
	adopted := 0
	for i := range views {
		if views[i].Record() == nil {
			continue
		}
		r, _ := parseRecord(&views[i])
		isCancelled := list.Records[i].Cancelled
		_, done := since.take(r.digest())
		// A cancellation for a slot that is passing might miss the copy.
		cancellationMayMiss := isCancelled && r.slot <= passed+skipGrace
		if done || cancellationMayMiss {
			continue
		}
		if isCancelled { // this master may have passed the cancellation, or lack it
			if err := putCancellation(ctx, e.env.Log, r.identity); err != nil {
				return err
			}
		}
		m := handedOn(&views[i], r.stored, e.env.Now())
		m.Properties = setNumber(m.Properties, propRolls, r.rolls+1)
		if err := e.env.Log.Put(ctx, &m); err != nil {
			return fmt.Errorf("copy the timer that a slave has at %d: %w", r.at, err)
		}
		adopted++
	}
	if adopted > 0 {
		e.env.Logger.Info("timers from before this log were copied from a slave", "records", adopted)
	}
	return nil
}

// fetchStranded returns a view for each record. It is the zero value for one that the local log has.
func fetchStranded(ctx context.Context, records []StrandedRecord, first message.PhysicalOffset, sources []func(context.Context, message.PhysicalOffset) []byte) ([]message.View, error) {
	const requests = 8
	views := make([]message.View, len(records))
	return views, base.Parallel(ctx, requests, len(records), func(_, i int) error {
		want := records[i]
		if want.At >= first {
			return nil
		}
		for _, source := range sources {
			rec := source(ctx, want.At)
			v, err := message.Check(rec, want.At, message.CheckOptions{BodyCRC: true})
			if err != nil || crc32.ChecksumIEEE(rec) != want.CRC {
				continue
			}
			if r, ok := parseRecord(&v); ok && !r.delivery {
				views[i] = v
				return nil
			}
		}
		return fmt.Errorf("no other replica gives out the timer at %d", want.At)
	})
}
