package consumequeue

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

// CorrectMin tells the queue where the log begins: Min becomes the offset of
// the first message whose record begins at or behind minPhy, or Max when there
// is none. Min never goes back. It is in memory only; after opening it is the
// first message in the queue's files.
func (q *Queue) CorrectMin(minPhy message.PhysicalOffset) error {
	q.t.raiseMinPhysical(minPhy)
	low, end := q.min.Load(), q.end.Load()
	if low >= end {
		return nil
	}
	at, raw := end, []byte(nil)
	if q.MaxPhysical() > minPhy {
		q.mu.Lock()
		live := q.min.Load() == low && q.minPhysical >= int64(minPhy)
		q.mu.Unlock()
		if live {
			return nil
		}
		var err error
		if at, raw, err = q.firstLive(low, end, int64(minPhy)); err != nil {
			return fmt.Errorf("correct minimum of consume queue %s: %w", q, err)
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if at < q.min.Load() || at > q.end.Load() {
		return nil // overtaken by another correction or by a truncation
	}
	q.setMinLocked(at, raw)
	return nil
}

// firstLive is lowerBound for the minimum. A unit whose position is corrupt may look
// expired, and the search then ends right behind it. A live unit in front of it shows
// that, and the search is repeated there. The result has no bytes if it is a lost slot.
func (q *Queue) firstLive(lo, hi, minPhy int64) (int64, []byte, error) {
	at, raw, err := q.lowerBound(q.read, lo, hi, minPhy)
	if err != nil {
		return 0, nil, err
	}
	if at-2 < lo {
		return q.includeCorrupt(lo, at, raw)
	}
	before := make([]byte, q.t.unitSize)
	if _, err := q.read(at-2, before); err != nil {
		return 0, nil, err
	}
	phy, _ := q.rank(before)
	isLive := q.isUnit(before) && minPhy <= phy && phy < int64(q.MaxPhysical())
	if isLive {
		return q.firstLive(lo, at-1, minPhy)
	}
	return q.includeCorrupt(lo, at, raw)
}

// includeCorrupt moves the first live slot of a Simple queue back over the slots before it that are lost or out
// of order. Their messages may be live too. A reader then meets these slots, instead of beginning after them.
func (q *Queue) includeCorrupt(lo, first int64, raw []byte) (int64, []byte, error) {
	for ; first > lo && q.batch == nil; first, raw = first-1, nil {
		u, err := q.unitAt(first - 1)
		if err != nil {
			return 0, nil, err
		}
		if !u.isLost() && !q.precedesNeighbour(first-1, u) {
			break
		}
	}
	return first, raw, nil
}

// unitAt reads one slot of a Simple queue, also below Min.
func (q *Queue) unitAt(slot int64) (Unit, error) {
	var raw [UnitSize]byte
	_, err := q.read(slot, raw[:])
	return decodeUnit(raw[:]), err
}

// precedesNeighbour reports whether u, which is in a slot of a Simple queue, points before the record of the
// slot before it.
func (q *Queue) precedesNeighbour(slot int64, u Unit) bool {
	if slot == 0 || !u.Valid() {
		return false
	}
	before, err := q.unitAt(slot - 1) // its file may have expired
	return err == nil && before.Valid() && u.Physical < before.Physical
}

// IsOutOfOrder reports whether a unit points before the record of the unit before it, or before that with
// which the queue is known to begin. One of them is corrupt then.
func (q *Queue) IsOutOfOrder(p Place) bool {
	q.mu.Lock()
	precedesFirst := p.Offset >= q.Min() && int64(p.Physical) < q.minPhysical
	q.mu.Unlock()
	if precedesFirst {
		return true
	}
	if q.batch == nil {
		return q.precedesNeighbour(int64(p.Offset), p.Unit)
	}
	before, err := q.PlaceAt(p.Offset - 1)
	return err == nil && before.Valid() && p.Physical < before.Physical
}

// setMinLocked moves the minimum to a slot; raw is its unit, nil when it is not
// known.
func (q *Queue) setMinLocked(slot int64, raw []byte) {
	q.minPhysical = -1
	if q.batch != nil {
		if raw != nil {
			u := decodeBatchUnit(raw)
			q.batch.min.Store(int64(u.Base))
			q.minPhysical = int64(u.Physical)
		} else {
			q.batch.min.Store(q.batch.max.Load())
		}
	} else if raw != nil {
		q.minPhysical = int64(decodeUnit(raw).Physical)
	}
	q.min.Store(slot)
	q.sums.dropBefore(slot)
}

func (t *Table) raiseMinPhysical(phy message.PhysicalOffset) {
	for {
		old := t.minPhysical.Load()
		if int64(phy) <= old || t.minPhysical.CompareAndSwap(old, int64(phy)) {
			return
		}
	}
}

// CorrectMin corrects the minimum of every queue, see Queue.CorrectMin. Queues
// that cannot be read keep theirs; the errors are joined.
func (t *Table) CorrectMin(ctx context.Context, minPhy message.PhysicalOffset) error {
	t.raiseMinPhysical(minPhy)
	qs := t.snapshot()
	errs := make([]error, len(qs))
	err := base.Parallel(ctx, t.opt.readersFor(len(qs)), len(qs), func(_, i int) error {
		errs[i] = qs[i].CorrectMin(minPhy)
		return nil
	})
	return errors.Join(append(errs, err)...)
}

// CountLive returns the number of offsets from Min to Max, over all queues.
func (t *Table) CountLive() (n int64) {
	for _, q := range t.snapshot() {
		n += int64(q.Max() - q.Min())
	}
	return n
}

// VisitLastExpiring calls visit, perhaps in parallel, with the last unit that each queue would lose if the log
// began at minPhy. If corruption makes live units look expired, that unit is one of them.
//
// It leaves out the queues that cannot be read, and those that lose all units: the end of a queue's last
// record is in memory, and the fingerprint has vouched for it.
func (t *Table) VisitLastExpiring(minPhy message.PhysicalOffset, visit func(*Queue, Place)) {
	qs := t.snapshot()
	_ = t.spread(context.Background(), time.Now().Add(gentleTime), len(qs), func(i int) error {
		q := qs[i]
		q.mu.Lock()
		losesNone := q.minPhysical >= int64(minPhy)
		q.mu.Unlock()
		if losesNone || q.MaxPhysical() <= minPhy {
			return nil
		}
		first, _, err := q.searchMinFrom(minPhy)
		for off := first - 1; err == nil && off >= q.Min(); off-- {
			var p Place
			if p, err = q.PlaceAt(off); err == nil && p.Valid() {
				visit(q, p)
				break
			}
		}
		return nil
	})
}

// DeleteBefore removes the files at the front of each queue whose messages all
// lie below minPhy in the log, durably, and corrects the minimums. The last
// file with a unit always stays, so that a fully expired queue keeps its Max.
// A file that cannot be removed, or a queue that cannot be read, is an error,
// and is tried again by the next call; the other queues are dealt with all the
// same. The result lists what was removed, also beside an error.
//
// After the log has lost a file, each queue is searched on the disk. As in SyncGently,
// the queues that are left after gentleTime are dealt with in parallel.
func (t *Table) DeleteBefore(minPhy message.PhysicalOffset) ([]RemovedFile, error) {
	if err := t.failure(); err != nil {
		return nil, err
	}
	qs := t.snapshot()
	var mu sync.Mutex
	var removed []RemovedFile
	var errs []error
	err := t.spread(context.Background(), time.Now().Add(gentleTime), len(qs), func(i int) error {
		gone, err := qs[i].expire(minPhy)
		mu.Lock()
		defer mu.Unlock()
		removed = append(removed, gone...)
		if err != nil {
			errs = append(errs, fmt.Errorf("delete from consume queue %s: %w", qs[i], err))
		}
		return nil
	})
	return removed, errors.Join(append(errs, err)...)
}

func (q *Queue) expire(minPhy message.PhysicalOffset) (removed []RemovedFile, err error) {
	old := q.min.Load()
	if err := q.CorrectMin(minPhy); err != nil {
		return nil, err
	}
	low := q.min.Load()
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.dead || q.files.emptyLocked() || !q.hasUnits {
		return nil, nil
	}
	r := &q.files
	// Behind written there may be files that are still to be trimmed.
	last := min((q.end.Load()-1)/q.t.perFile, q.written.Load()/q.t.perFile, r.last)
	for n := r.first; n < last && (n+1)*q.t.perFile <= low; n++ {
		live, err := q.endsLiveLocked(n, minPhy)
		if err != nil || live {
			return removed, err
		}
		f := RemovedFile{r.path(n), q.topic, q.id, message.QueueOffset(n * q.t.perFile), r.size}
		if err := r.removeLocked(n); err != nil {
			return removed, errors.Join(err, r.syncDirLocked())
		}
		removed = append(removed, f)
	}
	if err := r.syncDirLocked(); err != nil {
		return removed, err
	}
	if q.t.opt.ExtDir != "" && (low > old || q.ext != nil) {
		gone, err := q.extLocked().expire(low)
		return append(removed, gone...), err
	}
	return removed, nil
}

// endsLiveLocked reports whether the last slot of file n belongs to a message at
// or behind minPhy. Then the search for the minimum was misdirected by corruption, and
// the file stays.
func (q *Queue) endsLiveLocked(n int64, minPhy message.PhysicalOffset) (bool, error) {
	raw := make([]byte, q.t.unitSize)
	if _, err := q.readLocked((n+1)*q.t.perFile-1, raw); err != nil {
		return false, err
	}
	phy, ok := q.rank(raw)
	return ok && q.isUnit(raw) && phy >= int64(minPhy), nil
}

// TruncateFrom takes away all units whose record begins at or behind phy, after
// the log was cut there. What is left of them in files goes with the next Sync.
func (q *Queue) TruncateFrom(phy message.PhysicalOffset) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.MaxPhysical() <= phy || !q.hasUnits || q.dead {
		return nil
	}
	slot, _, err := q.lowerBound(q.readLocked, q.startLocked(), q.end.Load(), int64(phy))
	if err == nil {
		err = q.setEndLocked(slot)
	}
	if err != nil {
		return fmt.Errorf("truncate consume queue %s at physical offset %d: %w", q, phy, err)
	}
	return nil
}

// TruncateFrom is Queue.TruncateFrom for every queue.
func (t *Table) TruncateFrom(ctx context.Context, phy message.PhysicalOffset) error {
	qs := t.snapshot()
	return base.Parallel(ctx, t.opt.workers, len(qs), func(_, i int) error { return qs[i].TruncateFrom(phy) })
}

// TruncateTo takes away the units from queue offset off on; see TruncateFrom.
// In a batch queue the unit that holds off goes as a whole.
func (q *Queue) TruncateTo(off message.QueueOffset) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if off >= q.Max() || !q.hasUnits || q.dead {
		return nil
	}
	slot := int64(off)
	var err error
	if q.batch != nil {
		slot, err = q.batchSlot(q.readLocked, q.startLocked(), off)
	}
	if err == nil {
		err = q.setEndLocked(max(slot, q.startLocked()))
	}
	if err != nil {
		return fmt.Errorf("truncate consume queue %s at queue offset %d: %w", q, off, err)
	}
	return nil
}

// setEndLocked moves the end back to slot or, when fill units stand before it,
// to the unit before those.
func (q *Queue) setEndLocked(slot int64) error {
	start := q.startLocked()
	at, raw, found, err := q.prevUnit(q.readLocked, start, slot)
	if err != nil {
		return err
	}
	next := q.Max()
	if !found && q.batch != nil { // it ends where its first unit began
		first := make([]byte, q.t.unitSize)
		if n, err := q.readLocked(start, first); err != nil {
			return err
		} else if n > 0 {
			next = decodeBatchUnit(first).Base
		}
	}
	if q.ext != nil {
		q.ext.forgetEnd()
	}
	q.changing.Add(1)
	defer q.changing.Add(1)
	q.hasUnits = found
	if found {
		slot = at + 1
		q.setLastLocked(raw)
	} else {
		q.maxPhysical.Store(0)
		if q.batch != nil {
			q.batch.max.Store(int64(next))
		}
	}
	if !found || q.min.Load() >= slot {
		q.setMinLocked(slot, nil)
	}
	if w := q.written.Load(); slot >= w {
		q.buf = q.buf[:(slot-w)*q.t.unitSize]
	} else {
		q.buf = q.buf[:0]
		q.written.Store(slot)
	}
	q.end.Store(slot)
	if !q.files.emptyLocked() {
		q.files.tailUnknown, q.trimDue = true, true
		q.t.pending.enqueue(q)
	}
	return nil
}

// setLastLocked updates the fields that derive from the last unit.
func (q *Queue) setLastLocked(raw []byte) {
	if q.batch != nil {
		u := decodeBatchUnit(raw)
		q.maxPhysical.Store(int64(u.End()))
		q.batch.max.Store(int64(u.Next()))
		return
	}
	q.maxPhysical.Store(int64(decodeUnit(raw).End()))
}
