package gantry

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/commitlog"
	"github.com/gantrymq/gantry/internal/consumequeue"
	"github.com/gantrymq/gantry/internal/derive"
	"github.com/gantrymq/gantry/message"
)

// dispatchItem is what queues and index need to know of one record (RocketMQ:
// DispatchRequest).
type dispatchItem struct {
	queue        *topicQueue
	physical     message.PhysicalOffset
	queueOffset  message.QueueOffset
	count        message.QueueOffset // queue offsets that the record takes: 1, or those of an inner batch
	storeTime    int64
	tags         message.TagsCode
	delay        int64 // ms from storeTime to delivery, of a record of the schedule topic; else 0
	size         int32
	dispatchable bool    // of no transaction, or its commit
	hashes       []int32 // of the keys, for the index
	light        []lightTarget
}

func (it *dispatchItem) end() message.PhysicalOffset {
	return it.physical + message.PhysicalOffset(it.size)
}

// unit returns the record's unit for count queue offsets from off on.
func (it *dispatchItem) unit(off, count message.QueueOffset, tags message.TagsCode) derive.Unit {
	return derive.Unit{Physical: it.physical, Size: it.size, Tags: tags, StoreTime: it.storeTime, Base: off, Count: int16(count)}
}

// ringSize is how many records the dispatcher can be fed with from memory
// before it has to read the log: some 10 ms at full speed.
const (
	ringSize = 1 << 14
	ringPart = 1 << 8
)

// dispatchRing carries items from puts, under the append lock, to the
// dispatcher. An item that does not fit is dropped: the dispatcher sees the hole
// and reads the log.
type dispatchRing struct {
	// parts are made when they are first filled, under the append lock; the
	// position published behind an item publishes its part as well. Most stores
	// never need more than the first.
	parts [ringSize / ringPart]*[ringPart]dispatchItem
	head  atomic.Uint64 // next to take; only the dispatcher moves it
	_     [56]byte      // keeps the two positions on cache lines of their own
	tail  atomic.Uint64 // next to fill; under the append lock
}

func (r *dispatchRing) slot(at uint64) *dispatchItem {
	return &r.parts[at%ringSize/ringPart][at%ringPart]
}

func (r *dispatchRing) push(it *dispatchItem) {
	tail := r.tail.Load()
	if tail-r.head.Load() == ringSize {
		return
	}
	if part := &r.parts[tail%ringSize/ringPart]; *part == nil {
		*part = new([ringPart]dispatchItem)
	}
	slot := r.slot(tail)
	hashes := append(slot.hashes[:0], it.hashes...)
	*slot = *it
	slot.hashes = hashes
	r.tail.Store(tail + 1)
}

// peek returns the oldest item, or nil. It stays valid until pop.
func (r *dispatchRing) peek() *dispatchItem {
	head := r.head.Load()
	if head == r.tail.Load() {
		return nil
	}
	return r.slot(head)
}

func (r *dispatchRing) pop() { r.head.Store(r.head.Load() + 1) }

// dispatched is how far the dispatcher has come.
type dispatched struct {
	to        message.PhysicalOffset // every record before it is in queues and index
	last      message.PhysicalOffset // start of the newest of them; -1 when there is none
	storeTime int64                  // of that record
}

// dispatchBatch bounds the records that are dispatched under one hold of
// dispatchMu, so that a checkpoint does not wait long.
const dispatchBatch = 256

// runDispatcher carries records from the log to queues and index, in order,
// until the store closes (RocketMQ: ReputMessageService). It never skips a
// record because a write failed: it tries again, and everything behind waits.
func (s *Store) runDispatcher(ctx context.Context) {
	var pace dispatchPace
	for {
		seen, n, err := s.dispatchSome(ctx)
		pace.records += n
		switch {
		case err != nil && ctx.Err() != nil:
			return
		case err != nil:
			s.reportWriteError("dispatch", err)
			if !base.Sleep(ctx, dispatchRetryPause) {
				return
			}
		case n > 0:
			if s.opts.Events.Dispatched != nil {
				s.opts.Events.Dispatched(message.PhysicalOffset(s.dispatchedTo.Load()))
			}
			s.wakeReaders()
			pace.paused = false
		case pace.pause(time.Now()):
			time.Sleep(dispatchPause)
		default:
			if err := s.replication.awaitVisible(ctx, seen); err != nil {
				return
			}
		}
	}
}

const (
	dispatchRetryPause = 100 * time.Millisecond
	dispatchPause      = 200 * time.Microsecond
	// dispatchBusy is the rate from which the dispatcher polls, in records a
	// second. A client that waits for each message to arrive stays far below it.
	dispatchBusy = 15_000
)

// dispatchPace makes the dispatcher poll at high rates, where waking it for each
// record would cost more than dispatching the record.
type dispatchPace struct {
	since   time.Time
	records int  // since then
	busy    bool // the last measured rate reached dispatchBusy
	paused  bool // the last poll found nothing
}

// pause reports whether to look again after a short while, rather than to wait
// for the next record.
func (p *dispatchPace) pause(now time.Time) bool {
	if d := now.Sub(p.since); d >= time.Millisecond {
		p.busy = float64(p.records) >= dispatchBusy*d.Seconds()
		p.since, p.records = now, 0
	}
	p.paused = p.busy && !p.paused
	return p.paused
}

// dispatchSome dispatches the next confirmed records. It returns the confirmed
// end that it saw and the number of records; a run that was read from the log
// counts as one.
func (s *Store) dispatchSome(ctx context.Context) (limit message.PhysicalOffset, n int, err error) {
	s.dispatchMu.Lock()
	defer s.dispatchMu.Unlock()
	limit = s.replication.visibleEnd() // before peeking: every record below it was pushed or dropped by then
	for range dispatchBatch {
		it := s.ring.peek()
		switch {
		case it != nil && it.physical < s.dispatched.to:
			s.ring.pop() // was read from the log
			continue
		case it != nil && it.physical == s.dispatched.to && it.end() <= limit:
			tags := it.tags
			if it.delay > 0 {
				tags = message.TagsCode(it.storeTime + it.delay)
			}
			if err := s.dispatch(it, tags); err != nil {
				return limit, n, err
			}
			s.ring.pop()
			n++
			continue
		case s.dispatched.to >= limit:
			return limit, n, nil
		}
		// The next record is not in the ring: a blank record lies before it,
		// or it was dropped.
		to := limit
		if it != nil && it.physical < to {
			to = it.physical
		}
		before := s.dispatched.to
		if err := s.dispatchFromLog(ctx, to); err != nil {
			return limit, n, err
		}
		if s.dispatched.to == before {
			break // a record that is not wholly readable yet
		}
		n++
	}
	return limit, n, nil
}

// dispatchAll dispatches the rest of a log that is readable to its end.
func (s *Store) dispatchAll(ctx context.Context) error {
	s.replication.Confirm(math.MaxInt64)
	defer s.wakeReaders()
	for end := s.log.End(); s.dispatchedPosition() < end; {
		_, n, err := s.dispatchSome(ctx)
		if err != nil {
			return fmt.Errorf("dispatch the last records: %w", err)
		}
		if n == 0 && s.dispatchedPosition() < end {
			return fmt.Errorf("dispatch stopped at %d, the log ends at %d", s.dispatchedPosition(), end)
		}
	}
	return nil
}

// errEnough ends a scan.
var errEnough = errors.New("enough")

// dispatchFromLog dispatches records between s.dispatched.to and to, at most
// dispatchBatch of them, by reading the log.
func (s *Store) dispatchFromLog(ctx context.Context, to message.PhysicalOffset) error {
	n := 0
	var failed error // of a queue, not of the log
	end, err := s.log.Scan(ctx, s.dispatched.to, to, commitlog.ScanOptions{}, func(v *message.View) error {
		if failed = s.dispatchView(v); failed != nil {
			return failed
		}
		if n++; n == dispatchBatch {
			return errEnough
		}
		return nil
	})
	switch {
	case failed != nil:
		return failed
	case errors.Is(err, errEnough):
		return nil
	case errors.Is(err, base.ErrCorrupt):
		// A record that was valid earlier is damaged now. Skip to the next valid one.
		s.reportDamage(err)
		next := s.log.NextRecord(end, to)
		s.stats.skippedBytes.Add(int64(next - end))
		s.setDispatched(next, s.dispatched.last, s.dispatched.storeTime)
		return nil
	case err != nil:
		return err
	}
	// Only blank records were left.
	s.setDispatched(max(end, s.dispatched.to), s.dispatched.last, s.dispatched.storeTime)
	return nil
}

// dispatchView dispatches one record that was read from the log.
func (s *Store) dispatchView(v *message.View) error {
	u := derive.UnitOf(v, s.delays, s.opts.IsBatchTopic)
	it := dispatchItem{
		queue: removedQueue, physical: u.Physical, size: u.Size, storeTime: u.StoreTime, tags: u.Tags,
		queueOffset: u.Base, count: message.QueueOffset(u.Count), dispatchable: u.Count > 0,
	}
	topic := s.intern(v.TopicBytes())
	if !s.removed.Covers(topic, u.Physical) {
		it.queue = s.topicQueue(topic, v.QueueID)
	}
	if !s.opts.NoIndex && (!s.recovering || u.Physical > s.indexedTo) {
		s.scratch.hashes = v.IndexHashes(s.scratch.hashes[:0], !s.opts.NoTagIndex)
		it.hashes = s.scratch.hashes
	}
	if s.opts.LightQueues {
		for _, l := range derive.LightUnitsOf(v) {
			if checkNames(l.Name, 0) == nil && !s.removed.Covers(l.Name, u.Physical) {
				it.tags = l.Tags
				it.light = append(it.light, lightTarget{s.topicQueue(l.Name, l.QueueID), l.Base})
			}
		}
	}
	return s.dispatch(&it, u.Tags)
}

// delayOf returns the delay of a level in ms; 0 for no level.
func (s *Store) delayOf(level int) int64 {
	if level <= 0 {
		return 0
	}
	return s.delays.Delay(level)
}

// dispatch puts one record into its queues and the index and moves on. tags is
// the code for its own queue: the due time of a delayed message, else it.tags.
// The caller holds dispatchMu, or is recovery.
func (s *Store) dispatch(it *dispatchItem, tags message.TagsCode) error {
	if it.dispatchable {
		if !it.queue.removed.Load() {
			if err := s.putUnit(it.queue, it.unit(it.queueOffset, it.count, tags)); err != nil {
				return err
			}
		}
		for _, l := range it.light {
			if l.queue.removed.Load() || s.recovering && s.lightHolds(l.queue, it) {
				continue
			}
			if err := s.putUnit(l.queue, it.unit(l.offset, 1, it.tags)); err != nil {
				return err
			}
		}
	}
	if it.queue.topic == message.ScheduleTopic && !s.recovering {
		s.scheduler.notify()
	}
	s.indexRecord(it)
	s.setDispatched(it.end(), it.physical, it.storeTime)
	if it.queue.topic == message.TimerTopic && !s.recovering {
		s.timers.Notify()
	}
	if it.dispatchable && s.opts.Events.Arrived != nil && !s.recovering {
		s.arrived(it.queue, it.queueOffset, it, tags)
		for _, l := range it.light {
			s.arrived(l.queue, l.offset, it, it.tags)
		}
	}
	return nil
}

// lightHolds reports whether a light queue reaches beyond the record. RocketMQ
// 5.4.0 can put units of light queues into lower slots than the offsets that
// the records name (a PREPARED record uses up offsets, a queue named twice two):
// such a queue is in order as it is, and another unit would show the message
// twice.
func (s *Store) lightHolds(q *topicQueue, it *dispatchItem) bool {
	cq := s.queues.Get(q.topic, q.id)
	return cq != nil && cq.MaxPhysical() >= it.end()
}

func (s *Store) arrived(q *topicQueue, off message.QueueOffset, it *dispatchItem, tags message.TagsCode) {
	if q.removed.Load() {
		return
	}
	s.opts.Events.Arrived(Arrival{
		Topic: q.topic, QueueID: q.id, QueueOffset: off,
		PhysicalOffset: it.physical, TagsCode: tags, StoreTimestamp: it.storeTime,
	})
}

// putUnit writes the unit of a record into one queue. A record that claims an
// impossible place is reported and skipped: it must not hold up the others.
func (s *Store) putUnit(q *topicQueue, u derive.Unit) error {
	err := s.tryUnit(q, u)
	if err != nil && derive.Misplaced(err) {
		s.reportDamage(fmt.Errorf("record at %d has no place in its queue: %w", u.Physical, err))
		return nil
	}
	return err
}

func (s *Store) tryUnit(q *topicQueue, u derive.Unit) error {
	if q.queue == nil {
		kind := s.queueKind(q.topic)
		if u.Count > 1 && s.replication.following.Load() { // the record came before its topic's configuration
			kind = consumequeue.Batch
		}
		cq, err := s.queues.GetOrCreate(q.topic, q.id, kind)
		if err != nil {
			return fmt.Errorf("open consume queue %s/%d: %w", q.topic, q.id, err)
		}
		q.queue = cq
	}
	if s.recovering {
		if q.ahead.holds(q.queue, u.Base, u.Simple()) {
			return nil // the usual case: the unit survived the crash
		}
		q.ahead.drop() // what follows may change the queue
		ours, err := s.settleRestart(q.queue, u)
		if err != nil || !ours {
			return err
		}
	} else if u.Base == 0 && q.queue.Max() > 0 && s.replication.following.Load() {
		// The leader has removed the topic and made it again.
		if err := q.queue.TruncateTo(0); err != nil {
			return err
		}
		if s.opts.Events.QueueRestarted != nil {
			s.opts.Events.QueueRestarted(q.topic, q.id)
		}
	}
	if err := s.writeUnit(q.queue, u); err != nil {
		return fmt.Errorf("consume queue %s/%d offset %d: %w", q.topic, q.id, u.Base, err)
	}
	return nil
}

// settleRestart handles a queue whose offsets began again at 0: a Java broker
// deletes a topic's queues and keeps its records in the log, and recovery may
// replay those. It reports whether the record belongs to the queue as it is now.
func (s *Store) settleRestart(q *consumequeue.Queue, u derive.Unit) (bool, error) {
	if q.Kind() != consumequeue.Simple || q.Max() == 0 {
		return true, nil
	}
	beyond := q.MaxPhysical() >= u.End() // the queue has later records than this one
	if u.Base >= q.Max() {
		return !beyond, nil
	}
	p, err := placeAt(q, u.Base)
	if err != nil || !p.Valid() || p.Physical == u.Physical {
		return true, nil // missing, expired, unreadable or right: writeUnit decides
	}
	h, err := s.log.ReadHeader(p.Physical)
	if err != nil || h.QueueOffset != u.Base || h.QueueID != q.ID() {
		return true, nil // what is in the slot does not belong there
	}
	if beyond {
		return false, nil
	}
	if u.Base != 0 {
		// Offsets only ever begin again at 0. No checksum covers this field:
		// the record's own is damaged, and the other one keeps its place.
		return false, base.Corruptf(queueDir, int64(u.Base)*consumequeue.UnitSize, "the records at %d and %d both have offset %d of %s/%d", p.Physical, u.Physical, u.Base, q.Topic(), q.ID())
	}
	// Records with this offset and later positions: from here on the queue is
	// the new one.
	return true, q.TruncateTo(u.Base)
}

// writeUnit writes u into its slot. While recovering it replaces what the slot
// holds; later only in a plain queue, and the other unit is reported as damage.
func (s *Store) writeUnit(q *consumequeue.Queue, u derive.Unit) error {
	ext := s.opts.QueueExt && !message.IsLight(q.Topic())
	if !s.recovering {
		err := derive.Put(q, u, ext)
		if !errors.Is(err, base.ErrCorrupt) || ext || q.Kind() == consumequeue.Batch {
			return err
		}
		s.reportDamage(err)
	}
	return derive.Ensure(q, u, ext)
}

// setDispatched publishes the dispatcher's position.
func (s *Store) setDispatched(to, last message.PhysicalOffset, storeTime int64) {
	s.dispatched = dispatched{to: to, last: last, storeTime: storeTime}
	s.dispatchedTo.Store(int64(to))
}

// indexRecord indexes a record's keys. An index that cannot be written never
// holds up the queues: it calls OnDegraded, and catches up through refillIndex
// later.
func (s *Store) indexRecord(it *dispatchItem) {
	if s.index == nil {
		return
	}
	if err := s.index.Put(it.physical, it.storeTime, it.hashes); err != nil {
		s.reportWriteError("index", err)
	}
}

// refillIndex reads records for the index again.
func (s *Store) refillIndex(from, to message.PhysicalOffset, put func(message.PhysicalOffset, int64, []int32) error) error {
	var hashes []int32
	_, err := s.log.Scan(context.Background(), max(from, s.log.Min()), to, commitlog.ScanOptions{}, func(v *message.View) error {
		hashes = v.IndexHashes(hashes[:0], !s.opts.NoTagIndex)
		if len(hashes) == 0 {
			return nil
		}
		return put(v.PhysicalOffset, v.StoreTimestamp, hashes)
	})
	return err
}
