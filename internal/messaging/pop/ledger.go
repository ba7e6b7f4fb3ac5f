package pop

import (
	"context"
	"fmt"
	"hash/maphash"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// ledger is what the disk says about the account, collected for Start.
type ledger struct {
	a        *Account
	revive   map[reviveQueue]bool
	pops     map[popID]*storedPop
	progress map[place]progress
	// keepDone keeps pops whose messages are all acknowledged. Otherwise they are
	// dropped, so that a long history takes little memory.
	keepDone bool
	// dropped has the digests of the check points of dropped pops that had timers. They
	// may be read once more in a revive queue.
	dropped map[uint64]struct{}
}

var seed = maphash.MakeSeed()

func (n *note) digest() uint64 {
	return maphash.Comparable(seed, struct {
		popID
		invisible int64
		count     int
	}{n.popID, n.Invisible, n.Count})
}

// place is a group on a queue.
type place struct {
	group, topic string
	id           int32
}

func (p popID) place() place { return place{p.Group, p.Topic, p.QueueID} }

// progress is the consumer offset and the ordered pop of a place, as its last notes have them.
type progress struct {
	next  message.QueueOffset
	at    message.PhysicalOffset // of the note with next
	exact bool                   // a reset has outdated the saved offset

	order   *orderedPop
	orderAt message.PhysicalOffset // of the note with order; 0 if that is from orderFile
}

// readLedger reads the ordered pops, the notes that wait as timers, and those in the
// revive queues that are not settled.
func (a *Account) readLedger(ctx context.Context, keepDone bool) (*ledger, error) {
	l := &ledger{
		a: a, revive: map[reviveQueue]bool{a.journal.own: true}, keepDone: keepDone,
		pops: make(map[popID]*storedPop), progress: make(map[place]progress), dropped: make(map[uint64]struct{}),
	}
	l.readOrders()
	// Timers come first: one that is delivered meanwhile is then found in its queue.
	topics := a.env.ReviveTopics()
	for _, topic := range topics {
		if err := a.env.Store.PendingTimers(ctx, topic, func(m *message.Ext) error {
			id, _ := m.Properties.Get(message.PropRealQueueID)
			queueID, _ := strconv.ParseUint(id, 10, 31)
			q := reviveQueue{topic, int32(queueID)}
			l.revive[q] = true
			l.add(m, q, true)
			return nil
		}); err != nil {
			return nil, err
		}
	}
	if err := a.env.Store.WaitDispatched(ctx); err != nil {
		return nil, err
	}
	for _, topic := range topics {
		for _, q := range a.env.Store.TopicQueues(topic) {
			if err := l.readQueue(ctx, reviveQueue{topic, q.QueueID}); err != nil {
				return nil, err
			}
		}
	}
	return l, nil
}

// readOrders reads orderFile. Damage loses no message: the consumer offset of an
// ordered group stays at its first message without an ack.
func (l *ledger) readOrders() {
	name := filepath.Join(l.a.env.Dir, orderFile)
	_, cause, err := javajson.Load(l.a.env.FS, name, func(o orders) {
		for key, pops := range o.Table {
			topic, group, _ := strings.Cut(key, "@")
			for id, p := range pops {
				l.progress[place{group, topic, id}] = progress{order: p}
			}
		}
	})
	if err != nil {
		l.a.env.Log.Warn("file cannot be read, ordered groups get their unacknowledged messages again at once", "file", name, "err", err)
	} else if cause != nil {
		l.a.env.Log.Warn("file is damaged and its backup is used, ordered groups may get unacknowledged messages again at once", "file", name, "err", cause)
	}
	l.a.orderSaver.Damaged = err != nil || cause != nil
}

// firstUnsettled returns the offset from which a revive queue counts. The revive
// group commits the offset of the last note that it is done with.
func (a *Account) firstUnsettled(q reviveQueue) message.QueueOffset {
	if off, ok := a.env.Offsets.Query(metadata.ReviveGroup, q.topic, q.id); ok {
		return message.QueueOffset(off + 1)
	}
	return 0
}

func (l *ledger) readQueue(ctx context.Context, q reviveQueue) error {
	l.revive[q] = true
	_, end := l.a.queueRange(q.topic, q.id)
	for off := l.a.firstUnsettled(q); off < end && ctx.Err() == nil; {
		got, err := l.a.env.Store.Get(q.topic, q.id, off, store.GetOptions{Max: 1024})
		if err != nil {
			return err
		}
		notes, err := got.Messages()
		if err != nil {
			return err
		}
		if got.NextOffset <= off {
			return fmt.Errorf("offset %d of %s/%d cannot be read: %v", off, q.topic, q.id, got.Status)
		}
		for _, d := range got.Damaged {
			l.damaged(d)
		}
		for i := range notes {
			l.add(&notes[i], q, false)
		}
		off = got.NextOffset
	}
	return ctx.Err()
}

func (l *ledger) damaged(err error) {
	l.a.env.Log.Error("note about popped messages is damaged; they may come twice, or only after a reset of the offset", "err", err)
}

// add takes a record for the revive queue q; parked says that it waits as a timer.
func (l *ledger) add(m *message.Ext, q reviveQueue, parked bool) {
	if _, isNote := directProperties[m.Tags()]; !isNote {
		return
	}
	n, err := decodeNote(m.Tags(), m.Body)
	if err != nil {
		l.damaged(fmt.Errorf("record at %d: %w", m.PhysicalOffset, err))
		return
	}
	l.addProgress(n, m.PhysicalOffset)
	if _, done := l.dropped[n.digest()]; done && n.tag == tagCheckPoint || n.tag == tagProgress || n.tag == tagReset {
		return
	}
	p := l.pops[n.popID]
	if p == nil {
		p = new(storedPop)
		l.pops[n.popID] = p
	}
	if p.addAcks(n, m, parked); n.tag == tagCheckPoint {
		k := &storedCheckPoint{note: n, written: m.BornTimestamp, byJava: isByJava(m), revive: q, parked: parked, pin: m.QueueOffset}
		if parked {
			k.pin = l.a.firstUnsettled(q)
		}
		p.addCheckPoint(k)
	}
	p.hasTimers = p.hasTimers || parked
	if !l.keepDone && p.isDone() {
		delete(l.pops, n.popID)
		if p.hasTimers {
			for _, k := range p.checkPoints {
				l.dropped[k.digest()] = struct{}{}
			}
		}
	}
}

func (l *ledger) addProgress(n *note, at message.PhysicalOffset) {
	p := l.progress[n.place()]
	if n.tag == tagReset {
		if p.order != nil {
			l.a.ordersChanged.Store(true) // orderFile may have it, and outlives this note
		}
		p = progress{exact: n.Exact}
	}
	if n.Next > 0 {
		p.next, p.at = n.Next, at
	}
	// Times decide only between a note and the file, because the clock may have been set back.
	if n.Order != nil && (p.order == nil || p.orderAt > 0 || p.order.Written <= n.Order.Written) {
		p.order, p.orderAt = n.Order, at
	}
	l.progress[n.place()] = p
}

// checkPoints returns all check points in an order.
func (l *ledger) checkPoints(order func(a, b *storedCheckPoint) int) (all []*storedCheckPoint) {
	for _, p := range l.pops {
		all = append(all, p.checkPoints...)
	}
	slices.SortFunc(all, order)
	return all
}
