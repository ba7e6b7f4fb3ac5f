package archived

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"math"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/logrestore"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

const (
	// A copy waits until a queue has a segment's worth of messages, but no longer than this.
	maxCopyDelay = time.Hour
	// A copy does not wait when the disk is within so many percent of forced cleaning.
	diskMargin = 10
	// A compaction topic's newest messages stay in the log alone for this long, so that consumers
	// which keep up never need the archive.
	compactionLag = time.Minute
	// segmentsAtATime lets other queues have their turn.
	segmentsAtATime = 8
)

// copy copies what is due, and reports whether more is. The caller holds q.work, and has checked the queue.
func (q *queue) copy(ctx context.Context) (more bool, err error) {
	if err := q.reachLog(ctx); err != nil {
		return false, err
	}
	v := q.view.Load()
	_, end, err := q.s.Store.QueueRange(q.name, q.id)
	if takes := q.dueRecords(v, end); err == nil && takes != nil {
		return q.copyRecords(ctx, q.archive.NewWriter(v.state, q.s.env.Limits), takes, awaitReplicas, segmentsAtATime, q.flush)
	}
	return false, err
}

// A flusher writes the open segment of w, which covers the offsets before end.
type flusher func(ctx context.Context, w *archive.Writer, end message.QueueOffset) error

// copyRecords copies the log's records from the end of w on, up to the first for which takes is false. It stops after
// a number of segments, and then reports that there may be more.
func (q *queue) copyRecords(ctx context.Context, w *archive.Writer, takes func(*message.Header) bool, d atDamage, segments int, flush flusher) (more bool, err error) {
	next := w.State().End
	if more, err = q.write(ctx, w, q.logRecords(&next, takes, d), segments, flush, &next); errors.Is(err, errLeftLog) {
		firstInLog, _, _ := q.s.Store.QueueRange(q.name, q.id)
		return next < firstInLog, nil // until the queue has followed the log, another try would fail too
	}
	return more, err
}

// write is copyRecords for records from any source. The last segment ends at *end.
func (q *queue) write(ctx context.Context, w *archive.Writer, records iter.Seq2[archive.Record, error], segments int, flush flusher, end *message.QueueOffset) (more bool, err error) {
	permit, err := q.s.budget.acquire(ctx)
	if err != nil {
		return false, err
	}
	defer permit.release()
	q.copying.Store(true)
	defer q.copying.Store(false)
	for r, err := range records {
		full := false
		if err = cmp.Or(err, ctx.Err()); err == nil {
			full, err = w.Add(r)
		}
		if err == nil && full {
			err = flush(ctx, w, r.Next())
			segments--
		}
		if err != nil || segments == 0 {
			return err == nil, err
		}
	}
	permit.shrinkTo(w.Shrink())
	return false, flush(ctx, w, *end)
}

// flushedBefore selects the records before an offset that are flushed, so that no crash can take them from the log.
func (q *queue) flushedBefore(to message.QueueOffset) func(*message.Header) bool {
	flushed := q.s.Replication().Flushed()
	return func(h *message.Header) bool { return h.QueueOffset < to && h.PhysicalOffset < flushed }
}

// reachLog moves the end of the archive up to the first message of the log, so that copies can continue. The offsets in
// between are copied from an old generation or from a Java broker's compaction log. What remains is skipped if a purge
// or a deletion has ended it, and otherwise becomes a hole.
func (q *queue) reachLog(ctx context.Context) error {
	firstInLog, _, err := q.s.Store.QueueRange(q.name, q.id)
	v := q.view.Load()
	if err != nil || !q.copies || v.state.End >= firstInLog {
		return err
	}
	// Another queue may yet show that the topic needs a new generation. That one would begin at the evicted offsets, and
	// hide what has been copied after them here; see inheritedTo.
	if !q.continuesLog() {
		return errNotCompared
	}
	if err := q.copyCommon(ctx, firstInLog); err != nil {
		return err
	}
	v = q.view.Load()
	endsBeforeOwnLog := v.state.Seal.Time == 0 || v.state.Seal.Position < 0 // no record of the commit log is archived yet
	if v.hasJava && endsBeforeOwnLog {
		to := firstInLog
		if evicted := q.evictions(); len(evicted) > 0 {
			to = min(to, evicted[0].From)
		}
		if _, err := q.write(ctx, q.archive.NewWriter(v.state, q.s.env.Limits), q.javaRecords(v.state.End, to), math.MaxInt, q.flush, &to); err != nil {
			return err
		}
	}
	state := q.view.Load().state
	from := state.End
	if from >= firstInLog {
		return nil
	}
	// A purge of the log or a deletion of the topic has ended these messages, so skipping them is no loss. If an operator
	// has undone that, they are missing like any others.
	wasUndone := v.isRestored(from)
	if q.logIsPurgedBefore(firstInLog) && !wasUndone {
		return q.noteLost(ctx, archive.Note{From: from, To: firstInLog}, nil)
	}
	if to := q.removedTo(firstInLog); from < to && !wasUndone {
		base.Reached("archive-of-interrupted-deletion")
		if err := q.noteLost(ctx, archive.Note{From: from, To: to}, nil); err != nil || to == firstInLog {
			return err
		}
		from = to
	}
	// The slaves are asked first. Once they see the new end, they would release their log up to it.
	if err := q.askSlaves(ctx, from, firstInLog); err != nil {
		return err
	}
	if err := q.archive.NoteEnd(ctx, firstInLog); err != nil {
		return err
	}
	state = q.view.Load().state
	state.End = firstInLog
	q.setState(state)
	q.addHoles(archive.Gap{From: from, To: firstInLog, Err: errNotCopied})
	return q.repair(ctx)
}

// logIsPurgedBefore reports whether a purge of the log has ended all messages before an offset.
func (q *queue) logIsPurgedBefore(off message.QueueOffset) bool {
	_, err := q.s.Store.PhysicalOffsetOf(q.name, q.id, off-1)
	return errors.Is(err, store.ErrPurged)
}

// removedTo returns the offset before which a deletion of the topic has taken the queue's messages.
//
// A crash or a failover may come after a deletion has removed the queues and before the table of topics has changed.
// The topic then keeps its generation, and its queues continue from their former ends. No member will copy what the
// archive lacks before those, so a hole there would never close.
func (q *queue) removedTo(firstInLog message.QueueOffset) message.QueueOffset {
	start, _ := q.s.Store.Range()
	if at, ok := q.s.Replication().Removals()[q.name]; ok && at >= start { // the log has all later messages
		return firstInLog
	}
	formers, _ := q.s.Replication().FormerEnds()
	if f := formers[q.name]; f.At <= start && !f.Restored { // otherwise this store has not repeated the removal
		return min(f.Ends[q.id], firstInLog)
	}
	return 0
}

var (
	// errNotMaster ends the work of a broker that was the master when it began.
	errNotMaster   = errors.Join(errReplaced, store.ErrFollower)
	errLeftLog     = errors.New("the messages have left the log while they were copied")
	errNotCompared = errors.New("the archive of some queues has not been compared with the log yet; try again in a few seconds")
	// After errOtherWriter the queue is checked again, which tells whether the other broker has the same log.
	errOtherWriter = errors.New("another broker has written to this archive")
)

// mayAppend reports whether the segment that a copy has built may still be written. The role, the owner or the topic
// may have changed since the copy began. A topic that was deleted and created again has other messages at these
// offsets.
func (q *queue) mayAppend() bool {
	return q.s.env.MayWrite() && q.s.dispute() == nil && q.currentView() != nil && q.isCurrent()
}

// flush is the flusher that adds a segment at the end of the archive.
func (q *queue) flush(ctx context.Context, w *archive.Writer, end message.QueueOffset) error {
	if !q.mayAppend() {
		return errNotMaster
	}
	if end <= w.State().End {
		return nil
	}
	if err := q.checkUnchanged(ctx, w.State()); err != nil {
		return err
	}
	// The log is released up to the end of the view, so a segment must leave no gap after it.
	base.Assert(w.State().End == q.view.Load().state.End, "a segment of %s begins at %d, not at the end of the archive", q, w.State().End)
	q.writeInDoubt.Store(true)
	if err := w.Flush(ctx, end); errors.Is(err, objects.ErrExists) {
		return errOtherWriter
	} else if err != nil {
		return err
	}
	if err := q.archive.AddEndNote(ctx, end); err != nil {
		return err
	}
	q.setState(w.State())
	q.writeInDoubt.Store(false)
	q.compactAt = 0
	return nil
}

// checkUnchanged fails with errOtherWriter unless the archive has the end and the mark that a writer knows. As a rule
// a second writer fails anyway, because the segment's name is taken. But compaction and expiry free names.
func (q *queue) checkUnchanged(ctx context.Context, known archive.State) error {
	isKnown := func(s archive.State) bool { return s.Begun && s.End == known.End && s.Mark == known.Mark }
	now, err := q.archive.Peek(ctx, known)
	if err != nil || isKnown(q.completeState(now)) {
		return err
	}
	if now, err = q.fetchState(ctx); err != nil || isKnown(now) {
		return err
	}
	return errOtherWriter
}

// dueRecords returns a test that selects the records to copy now, or nil if none is due. Only flushed records are
// copied, and as a rule only those of closed log files.
func (q *queue) dueRecords(v *view, end message.QueueOffset) func(*message.Header) bool {
	s := q.s
	firstInLog, _, _ := s.Store.QueueRange(q.name, q.id)
	next := firstInLog
	if q.mayReleaseLog(v, end) {
		next = max(next, v.state.End)
	}
	at, closed, flushed := max(q.positionFrom(next, end), 0), s.LastFileStart(), s.Replication().Flushed()
	awaitsClosedFile := at >= closed && !q.compacts
	if at >= flushed || awaitsClosedFile {
		return nil
	}
	now := s.env.Now()
	stored, err := s.Store.StoreTimeAt(q.name, q.id, max(v.state.End, firstInLog))
	age := time.Duration(now-stored) * time.Millisecond
	if err != nil || age < 0 { // the message is corrupt, or the clock was set back
		age = math.MaxInt64
	}
	if interval := settings.CompactionInterval.Of(s.env.Settings()); q.compacts {
		timeOf := s.Store.ExpiryTimes() // store times from a clock that was ahead would put compaction off
		newest := now - min(interval, compactionLag).Milliseconds()
		if err != nil || now-timeOf(at, stored) >= interval.Milliseconds() {
			base.ReachedIf(err == nil && stored > now, "compaction-after-clock-ahead")
			return func(h *message.Header) bool {
				return h.PhysicalOffset < flushed && (timeOf(h.PhysicalOffset, h.StoreTimestamp) <= newest || h.PhysicalOffset < closed)
			}
		}
	}
	fillsASegment := func() bool { return int64(end-v.state.End)*int64(s.SizeAt(at)) >= s.env.Limits.RawSize }
	if at < closed && (age >= s.copyDelay() || fillsASegment() || s.diskIsFilling() || s.aSlaveLacks(at)) {
		return func(h *message.Header) bool { return h.PhysicalOffset < min(closed, flushed) }
	}
	return nil
}

func (s *Store) copyDelay() time.Duration {
	if reserved := s.Tuning().Reserved; reserved >= 0 {
		return min(reserved/2, maxCopyDelay)
	}
	return maxCopyDelay
}

func (s *Store) diskIsFilling() bool {
	used, err := s.DiskUsedPercent()
	return err != nil || used > s.Tuning().DiskCleanForciblyPercent-diskMargin
}

// atDamage says what a copy does with a record that is corrupt, and that no replica has replaced.
type atDamage bool

const (
	// awaitReplicas fails unless all replicas have responded. Once the archive has passed the record, they release
	// their logs, and one that was away would delete the only intact copy.
	awaitReplicas atDamage = true
	// leaveOut is for a last copy, whose failure would lose the later records too.
	leaveOut atDamage = false
)

// logRecords yields the records from *next on, up to the first for which takes is false, and moves *next past them. A
// record is valid until the next one.
func (q *queue) logRecords(next *message.QueueOffset, takes func(*message.Header) bool, d atDamage) iter.Seq2[archive.Record, error] {
	return func(yield func(archive.Record, error) bool) {
		batched, ofJava := q.s.env.Topics.IsBatch(q.name), q.view.Load().hasJava
		for buf := []byte(nil); ; {
			var got store.GetResult
			var err error
			buf, got, err = q.s.Store.AppendRecords(buf[:0], q.name, q.id, *next, store.GetOptions{Max: 1024, MaxBytes: 1 << 20})
			if errors.Is(err, logrestore.ErrAwaitsReplica) && d == leaveOut {
				*next++
				continue
			}
			if err != nil {
				yield(archive.Record{}, err)
				return
			}
			if got.NextOffset <= *next {
				return
			}
			if q.hasLeftLog(*next) { // a segment that covered the skipped offsets would hide their loss
				yield(archive.Record{}, errLeftLog)
				return
			}
			for _, stored := range got.Records {
				r := archive.Record{Offset: stored.QueueOffset, Count: 1, Bytes: stored.Bytes}
				v, err := r.View()
				if err == nil && !takes(&v.Header) {
					*next = max(*next, r.Offset)
					return
				}
				// Java accepts a message without a key in a batch, and shows it to no consumer.
				if err == nil && ofJava && !archive.HasKey(&v) {
					continue
				}
				if err == nil && batched {
					r.Count = int32(max(v.BatchNum(), 1))
				}
				if !yield(r, err) {
					return
				}
			}
			*next = got.NextOffset
		}
	}
}
