package archived

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// ErrArchived is the error of PhysicalOffsetOf for a message that is older than the log.
// errors.Is(ErrArchived, store.ErrNotFound) holds.
var ErrArchived = fmt.Errorf("the message has left the log for the archive: %w", store.ErrNotFound)

// queueOf returns nil for a queue that the store alone serves.
func (s *Store) queueOf(topic string, queueID int32) *queue {
	t := s.topicOf(topic)
	if t == nil {
		return nil
	}
	if _, _, err := s.Store.QueueRange(topic, queueID); err != nil {
		return nil
	}
	q := t.queue(queueID)
	if !t.hasArchive() && !t.compacts {
		if _, ok := q.firstUnsettled(0); !ok {
			return nil
		}
	}
	return q
}

// QueueRange is that of store.Store. While the archive's extent is not known, a queue begins at 0.
func (s *Store) QueueRange(topic string, queueID int32) (first, end message.QueueOffset, err error) {
	first, end, err = s.Store.QueueRange(topic, queueID)
	if q := s.queueOf(topic, queueID); q != nil && err == nil {
		first = min(q.firstOffset(q.view.Load(), first), end)
	}
	return first, end, err
}

// firstOffset returns the first offset that readers get. It is never beyond a message that may yet turn up in the
// archive or on a slave, because a consumer would skip to it.
func (q *queue) firstOffset(v *view, firstInLog message.QueueOffset) message.QueueOffset {
	switch {
	case v == nil, v.hasJava && !v.state.Begun:
		return 0
	case len(v.history) > 0 && q.prefersArchive(v):
		return max(v.history[0].From, v.firstRecord)
	case q.prefersArchive(v):
		return v.state.End
	case len(v.history) > 0:
		return min(max(v.history[0].From, v.firstRecord), firstInLog)
	case !q.hasArchive():
		if from, ok := q.firstUnsettled(0); ok {
			return min(from, firstInLog)
		}
	case q.generation.ID != "" && q.copies:
		return min(v.state.End, firstInLog)
	}
	return firstInLog
}

// prefersArchive reports whether the archive is read even where the log has the messages. That is so for a compaction
// topic, because only the archive is compacted.
func (q *queue) prefersArchive(v *view) bool {
	return q.compacts && q.copies && v.state.Begun && !v.diverged && !v.aheadOfLog
}

// PhysicalOffsetOf is that of store.Store, with ErrArchived.
func (s *Store) PhysicalOffsetOf(topic string, queueID int32, off message.QueueOffset) (message.PhysicalOffset, error) {
	at, err := s.Store.PhysicalOffsetOf(topic, queueID, off)
	if !errors.Is(err, store.ErrNotFound) {
		return at, err
	}
	if q := s.queueOf(topic, queueID); q != nil {
		if first, _, _ := s.Store.QueueRange(topic, queueID); off < first {
			if v := q.view.Load(); v != nil && v.isRestored(off) && off >= v.state.First {
				return 0, ErrArchived
			}
			return 0, errors.Join(err, ErrArchived)
		}
	}
	return at, err
}

// Get is that of store.Store. If it would have to wait for the archive, the status is
// OffsetFoundNull, and Env.Readable is called later.
func (s *Store) Get(topic string, queueID int32, offset message.QueueOffset, opts store.GetOptions) (store.GetResult, error) {
	if s.topicOf(topic) == nil {
		return s.Store.Get(topic, queueID, offset, opts)
	}
	_, res, err := s.AppendRecords(nil, topic, queueID, offset, opts)
	return res, err
}

// AppendRecords is that of store.Store, and behaves as Get does.
func (s *Store) AppendRecords(dst []byte, topic string, queueID int32, offset message.QueueOffset, opts store.GetOptions) ([]byte, store.GetResult, error) {
	dst, res, _, err := s.Read(dst, topic, queueID, offset, opts)
	return dst, res, err
}

// Read is AppendRecords, and also returns what it would have to wait for.
func (s *Store) Read(dst []byte, topic string, queueID int32, offset message.QueueOffset, opts store.GetOptions) (_ []byte, res store.GetResult, w Wait, err error) {
	q := s.queueOf(topic, queueID)
	if q == nil {
		dst, res, err = s.Store.AppendRecords(dst, topic, queueID, offset, opts)
		return dst, res, nil, err
	}
	r := reader{queue: q, opts: opts, dst: dst, next: offset}
	r.opts.Max, r.opts.MaxBytes = cmp.Or(max(opts.Max, 0), defaultMessages), cmp.Or(max(opts.MaxBytes, 0), defaultBytes)
	w, err = r.read()
	if w != nil {
		q.watch(w)
		if hasFailed(w) {
			w, err = nil, w.Err()
		}
		r.res = store.GetResult{Status: store.OffsetFoundNull, NextOffset: offset}
	}
	if err != nil {
		return dst, store.GetResult{Status: store.GetFailed, NextOffset: offset}, nil, fmt.Errorf("read %s at %d: %w", q, offset, q.explain(err))
	}
	if opts.Mapped.Len() == 0 { // see readLog
		r.res.MinOffset, r.res.MaxOffset, err = s.QueueRange(topic, queueID)
	}
	return r.dst, r.res, w, err
}

// The limits of a read are those of store.GetOptions.
const (
	defaultMessages = 32
	defaultBytes    = 256 << 10
	maxExamined     = 800
)

// preferLogFor is how long the readers of a compaction topic stay with the log after the archive has failed.
const preferLogFor = time.Minute

// A reader is one call of Read.
type reader struct {
	*queue
	opts store.GetOptions
	next message.QueueOffset

	dst []byte
	res store.GetResult
}

func (r *reader) read() (Wait, error) {
	for {
		firstInLog, end, err := r.s.Store.QueueRange(r.name, r.id)
		if err != nil {
			return nil, err
		}
		v := r.view.Load()
		fromLog := r.next >= firstInLog && (v == nil || !r.prefersArchive(v) || r.next >= min(v.state.End, end) || time.Now().UnixNano() < r.preferLogUntil.Load())
		if fromLog || r.next >= end {
			if ok, err := r.readLog(min(r.firstOffset(v, firstInLog), end)); ok || err != nil {
				return nil, err
			}
			firstInLog = max(firstInLog, r.next+1)
		}
		w, again, err := r.readArchive(firstInLog, end)
		if w != nil && hasFailed(w) && r.next >= firstInLog { // the log has these messages too, uncompacted
			r.watch(w)
			r.preferLogUntil.Store(time.Now().Add(preferLogFor).UnixNano())
		} else if !again {
			return w, err
		}
	}
}

// readLog reads from the log. It returns false if the first message has left the log meanwhile, because the store may
// then have skipped some. firstOffset is that of the queue with its archive.
//
// No look-up may follow a read that has left its records in the log: it can wait for a descriptor, and a cut of the
// log would wait with it. None is needed, because the store copies all records if it cannot read one of them.
func (r *reader) readLog(firstOffset message.QueueOffset) (ok bool, err error) {
	dst, res, err := r.s.Store.AppendRecords(r.dst, r.name, r.id, r.next, r.opts)
	if err != nil {
		return false, err
	}
	if r.opts.Mapped.Len() > 0 {
		res.MinOffset = firstOffset
	} else if r.next < res.MaxOffset && r.hasLeftLog(r.next) { // also without a record, or Await would end before a read can begin
		return false, nil
	}
	r.dst, r.res = dst, res
	return true, nil
}

// hasLeftLog reports whether a message may have left the log. The store skips such messages without an error, so a
// read is whole only if its first message is still there afterwards.
func (q *queue) hasLeftLog(off message.QueueOffset) bool {
	st := q.s.Store
	start, _ := st.Range()
	if at, err := st.PhysicalOffsetOf(q.name, q.id, off); err == nil && at >= start {
		return false
	}
	// Cleaning removes files before the queues follow, and a queue then begins before the log. If it does not, the
	// unit at off is only corrupt or empty, and must not hold the read up for ever.
	first, _, _ := st.QueueRange(q.name, q.id)
	if at, err := st.PhysicalOffsetOf(q.name, q.id, first); err == nil && at < start {
		return true
	}
	first, _, _ = st.QueueRange(q.name, q.id) // the queue may have followed meanwhile
	return off < first
}

// readArchive reads from the archive. again says that it has only skipped offsets without messages, and the caller
// must continue.
func (r *reader) readArchive(firstInLog, end message.QueueOffset) (_ Wait, again bool, err error) {
	v := r.currentView()
	if v == nil {
		return r.askForView(), false, nil
	}
	if r.next >= firstInLog && !r.prefersArchive(v) { // the view has just changed
		return nil, true, nil
	}
	if s := r.leftOut(); max(r.next, s.From) < s.To {
		return nil, false, errNotCopied
	}
	if (!v.state.Begun || v.diverged) && r.s.env.IsMaster() {
		// What a full disk has just removed is not counted yet, and the history may have other messages there.
		for _, d := range r.evictions() {
			if !d.Settled && d.From <= r.next && r.next < d.To {
				return nil, false, errNotCopied
			} else if !d.Settled && r.next < d.From {
				firstInLog = min(firstInLog, d.From)
			}
		}
	}
	if first := min(r.firstOffset(v, firstInLog), end); r.next < first {
		r.next = first
		if !r.compacts { // the offsets of a compaction topic are never too small
			r.res = store.GetResult{Status: store.OffsetTooSmall, NextOffset: first}
		}
		return nil, r.compacts, nil
	}
	if !v.state.Begun || v.diverged || v.aheadOfLog { // an archive of another log counts only before this log
		end = firstInLog
	}
	h := v.history.Within(0, end)
	_, archived := h.Range()
	switch {
	case r.next < archived:
		return r.collect(h)
	case r.next < v.state.End:
		r.next = min(v.state.End, end)
	case r.logIsPurgedBefore(firstInLog) && !v.isRestored(r.next): // the archive notes that only in its next pass
		r.next = firstInLog
	case r.awaitsCopy(v), v.absent != nil:
		return nil, false, errNotCopied
	default:
		r.next = firstInLog
	}
	return nil, true, nil
}

// awaitsCopy reports whether the offsets between the end of the archive and the log are still to be copied or noted as
// lost. A reader must get an error there, or it would skip messages that a slave or Java's compaction log has.
func (q *queue) awaitsCopy(v *view) bool { return q.copies && (q.generation.ID != "" || v.hasJava) }

// collect takes records from the blocks that are in memory.
func (r *reader) collect(h archive.History) (_ Wait, again bool, err error) {
	_, end := h.Range()
	from, examined, count := len(r.dst), 0, 0
	var sizes []int
	full := false
	for !full && r.next < end {
		b, load := r.s.cache.Block(h, r.next, r.opts.Max > 1)
		if load != nil && examined == 0 {
			return load, false, nil
		} else if load != nil {
			break
		}
		to := b.To
		for _, rec := range b.After(r.next) {
			used := len(r.dst) - from
			exceedsLimits := count > 0 && (count+int(rec.Count) > r.opts.Max || used+len(rec.Bytes) > r.opts.MaxBytes)
			lacksRoom := func() bool { return r.opts.Room != nil && !r.opts.Room.Fits(used+len(rec.Bytes)) } // Fits borrows memory
			full = examined >= max(maxExamined, r.opts.Max) || exceedsLimits || lacksRoom()
			if full {
				to = max(r.next, rec.Offset)
				break
			}
			examined++
			if ok, err := r.matches(rec); err != nil {
				return nil, false, err
			} else if ok {
				r.dst, sizes, count = append(r.dst, rec.Bytes...), append(sizes, len(rec.Bytes)), count+int(rec.Count)
				r.res.Records = append(r.res.Records, store.Record{QueueOffset: rec.Offset})
			}
			if full = count >= r.opts.Max; full {
				to = rec.Next()
				break
			}
		}
		r.next = to
	}
	for i, size := range sizes { // the buffer may have moved while it grew
		r.res.Records[i].Bytes, from = r.dst[from:from+size:from+size], from+size
	}
	r.res.NextOffset = r.next
	switch {
	case count > 0:
		r.res.Status = store.Found
	case examined > 0:
		r.res.Status = store.NoMatchedMessage
	default:
		r.res.Status = store.OffsetFoundNull
	}
	return nil, examined == 0 && !full, nil
}

func (r *reader) matches(rec archive.Record) (bool, error) {
	filter := r.opts.Filter
	if filter == nil && !r.s.HasPurged(r.name) {
		return true, nil
	}
	v, err := rec.View()
	if err != nil {
		return false, err
	}
	if r.isPurged(rec.Offset, v.PhysicalOffset) {
		return false, nil
	}
	if filter == nil {
		return true, nil
	}
	return filter.MatchUnit(store.AnyTags) && filter.MatchRecord(&v), nil
}

// isPurged reports whether a purge of the log has ended an archived message. This hides it until the archive has the
// purge's note.
func (q *queue) isPurged(off message.QueueOffset, at message.PhysicalOffset) bool {
	if !q.s.IsPurged(q.name, max(at, 0)) {
		return false
	}
	v := q.view.Load()
	return v == nil || !v.isRestored(off)
}
