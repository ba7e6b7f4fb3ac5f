package pop

import (
	"context"
	"fmt"
	"hash/maphash"
	"slices"
	"strconv"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// recoveredState is what Start reads from disk: the revive records grouped by pop, and the progress
// of each group in each queue. A restorer turns it into the tracker's state.
type recoveredState struct {
	tracker      *Tracker
	reviveQueues map[base.Queue]bool
	pops         map[popID]*storedPop
	progress     map[metadata.GroupQueue]progress
	shortened    []*reviveRecord
	// keepDone keeps the pops whose messages are all acknowledged, for followCheckPoints. Otherwise
	// they are dropped as they finish, so that a long history takes little memory.
	keepDone bool
	// dropped has the digests of the checkpoints of dropped pops that had pending timers. Such a
	// checkpoint may be read again in a revive queue, without the acks that are still timers, and
	// must not reopen the pop.
	dropped map[uint64]struct{}
}

var seed = maphash.MakeSeed()

// digest returns a hash that is the same for all records of one checkpoint.
func (rec *reviveRecord) digest() uint64 {
	return maphash.Comparable(seed, struct {
		popID
		invisible int64
		count     int
	}{rec.popID, rec.Invisible, rec.Count})
}

func (p popID) groupQueue() metadata.GroupQueue {
	return metadata.GroupQueueOf(p.Group, p.Topic, p.QueueID)
}

// progress is the consumer offset and the last ordered pop of a GroupQueue, according to its newest
// revive records.
type progress struct {
	next  message.QueueOffset
	at    message.PhysicalOffset // of the record that set next
	exact bool                   // there was a reset, so next may also lower the saved offset

	order   *orderedPop
	orderAt message.PhysicalOffset // of the record that set order; 0 if order is from orderFile
}

// readRecoveredState reads orderFile, the revive records that are pending timers, and the part of
// each revive queue that Compact has not passed.
func (t *Tracker) readRecoveredState(ctx context.Context, keepDone bool) (*recoveredState, error) {
	s := &recoveredState{
		tracker: t, reviveQueues: map[base.Queue]bool{t.journal.own: true}, keepDone: keepDone,
		pops: make(map[popID]*storedPop), progress: make(map[metadata.GroupQueue]progress), dropped: make(map[uint64]struct{}),
	}
	s.readOrders()
	// Read the timers first. A timer that is delivered meanwhile is then found in its revive queue;
	// in the opposite order it would be missed in both places.
	topics := t.env.ReviveTopics()
	for _, topic := range topics {
		if err := t.env.Store.PendingTimers(ctx, topic, func(m *message.Ext) error {
			id, _ := m.Properties.Get(message.PropRealQueueID)
			queueID, _ := strconv.ParseUint(id, 10, 31)
			q := base.Queue{Topic: topic, ID: int32(queueID)}
			s.reviveQueues[q] = true
			s.add(m, q, true)
			return nil
		}); err != nil {
			return nil, err
		}
	}
	if err := t.env.Store.WaitDispatched(ctx); err != nil {
		return nil, err
	}
	for _, topic := range topics {
		for _, q := range t.env.Store.TopicQueues(topic) {
			if err := s.readQueue(ctx, base.Queue{Topic: topic, ID: q.QueueID}); err != nil {
				return nil, err
			}
		}
	}
	return s, nil
}

// readOrders reads orderFile. Corruption is only logged.
func (s *recoveredState) readOrders() {
	t := s.tracker
	t.orderFile = statefile.PopOrders.In(t.env.FS, t.env.Dir)
	_ = statefile.Load(t.orderFile, t.env.Log, func(o orders) {
		for key, pops := range o.Table {
			topic, group, _ := base.SplitOffsetKey(key)
			for id, p := range pops {
				s.progress[metadata.GroupQueueOf(group, topic, id)] = progress{order: p}
			}
		}
	})
}

// replayFrom returns the offset from which recovery reads a revive queue. Unlike other groups, the
// revive group commits the offset of the last record that it is done with, not of the next one.
func (t *Tracker) replayFrom(q base.Queue) message.QueueOffset {
	if off, ok := t.env.Offsets.Query(metadata.ReviveGroup, q.Topic, q.ID); ok {
		return message.QueueOffset(off + 1)
	}
	return 0
}

func (s *recoveredState) readQueue(ctx context.Context, q base.Queue) error {
	s.reviveQueues[q] = true
	_, end := s.tracker.queueRange(q.Topic, q.ID)
	for off := s.tracker.replayFrom(q); off < end && ctx.Err() == nil; {
		got, err := s.tracker.env.Store.Get(q.Topic, q.ID, off, store.GetOptions{Max: 1024})
		if err != nil {
			return err
		}
		records, err := got.Messages()
		if err != nil {
			return err
		}
		if got.NextOffset <= off {
			return fmt.Errorf("offset %d of %s/%d cannot be read: %v", off, q.Topic, q.ID, got.Status)
		}
		for _, d := range got.Damaged {
			s.damaged(d)
		}
		for i := range records {
			s.add(&records[i], q, false)
		}
		off = got.NextOffset
	}
	return ctx.Err()
}

func (s *recoveredState) damaged(err error) {
	s.tracker.env.Log.Error("revive record is corrupt; its popped messages may be duplicated, or be delivered only after a seek", "err", err)
}

// add applies a message of the revive queue q. isTimer says that the message is still a pending
// timer for q. Messages with unknown tags are skipped.
func (s *recoveredState) add(m *message.Ext, q base.Queue, isTimer bool) {
	if _, known := directProperties[m.Tags()]; !known {
		return
	}
	rec, err := decodeReviveRecord(m.Tags(), m.Body)
	if err != nil {
		s.damaged(fmt.Errorf("record at %d: %w", m.PhysicalOffset, err))
		return
	}
	if rec.tag == tagShortened {
		if rec.Until > s.tracker.env.Now() {
			s.shortened = append(s.shortened, rec)
		}
		return
	}
	s.addProgress(rec, m.PhysicalOffset)
	if _, done := s.dropped[rec.digest()]; done && rec.tag == tagCheckPoint || rec.tag == tagProgress || rec.tag == tagReset {
		return
	}
	p := s.pops[rec.popID]
	if p == nil {
		p = new(storedPop)
		s.pops[rec.popID] = p
	}
	p.addAcks(rec, m, isTimer)
	if rec.tag == tagCheckPoint {
		k := &storedCheckPoint{reviveRecord: rec, written: m.BornTimestamp, byJava: isByJava(m), revive: q, isTimer: isTimer, neededFrom: m.QueueOffset}
		if isTimer {
			k.neededFrom = s.tracker.replayFrom(q)
		}
		p.addCheckPoint(k)
	}
	p.hasTimers = p.hasTimers || isTimer
	if !s.keepDone && p.isDone() {
		delete(s.pops, rec.popID)
		if p.hasTimers {
			for _, k := range p.checkPoints {
				s.dropped[k.digest()] = struct{}{}
			}
		}
	}
}

// addProgress applies the consumer offset and the ordered pop in a revive record, which is stored
// at the physical offset at. A reset record discards the earlier progress.
func (s *recoveredState) addProgress(rec *reviveRecord, at message.PhysicalOffset) {
	p := s.progress[rec.groupQueue()]
	if rec.tag == tagReset {
		if p.order != nil {
			// orderFile may still have this ordered pop, and would bring it back once Compact has
			// passed the reset record. Have the file rewritten.
			s.tracker.ordersChanged.Store(true)
		}
		p = progress{exact: rec.Exact}
	}
	if rec.Next > 0 {
		p.next, p.at = rec.Next, at
	}
	// Between two records the log order decides, because the clock may have been set back. Between
	// a record and orderFile only the write times can decide.
	if rec.Order != nil && (p.order == nil || p.orderAt > 0 || p.order.Written <= rec.Order.Written) {
		p.order, p.orderAt = rec.Order, at
	}
	s.progress[rec.groupQueue()] = p
}

// checkPoints returns all recovered checkpoints, sorted by order.
func (s *recoveredState) checkPoints(order func(a, b *storedCheckPoint) int) (all []*storedCheckPoint) {
	for _, p := range s.pops {
		all = append(all, p.checkPoints...)
	}
	slices.SortFunc(all, order)
	return all
}
