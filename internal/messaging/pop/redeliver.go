package pop

import (
	"cmp"
	"container/heap"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// Times in ms.
const (
	maxSleep   = 1000 // the alarm rereads the clock this often, because the clock may be set
	retryAfter = 1000 // the interval between attempts of a failed redelivery
)

// maxRedeliveries bounds the checkpoints that one run of onAlarm redelivers, because requests for
// the group and topic wait for its lock meanwhile.
const maxRedeliveries = 16

// setAlarm makes sure that onAlarm runs at the time at, or earlier.
func (g *groupTopic) setAlarm(at int64) {
	if g.alarmAt != 0 && g.alarmAt <= at {
		return
	}
	g.alarmAt = at
	d := time.Duration(min(max(at-g.tracker.env.Now(), 0), maxSleep)) * time.Millisecond
	if g.alarm == nil {
		g.alarm = time.AfterFunc(d, g.onAlarm)
	} else {
		g.alarm.Reset(d)
	}
}

// onAlarm redelivers the checkpoints that are due, wakes the pops that wait for ordered queues
// which are no longer blocked, and sets the next alarm.
func (g *groupTopic) onAlarm() {
	g.tracker.lockedReads.Add(1)
	defer g.tracker.lockedReads.Add(-1)
	g.Lock()
	defer g.Unlock()
	if g.retired {
		return
	}
	g.alarmAt = 0
	now := g.watchClock()
	g.redeliverDue(now)
	if len(g.open) > 0 && !g.awaitsOnlyPops() {
		g.setAlarm(g.open[0].due)
	}
	for _, q := range g.queues {
		g.followClockInOrder(q, now)
		g.expireOrdered(q)
		if at := q.order.freeAt(); at > now {
			g.setAlarm(at)
		} else if q.order != nil {
			if q.order.Leftover {
				g.setOrder(q, nil)
			}
			g.unblock(q)
		}
	}
}

// redeliverDue redelivers up to maxRedeliveries due checkpoints. A checkpoint that fails or waits
// for a pop is postponed, so it does not block the others; only its first failure is logged.
func (g *groupTopic) redeliverDue(now int64) {
	for i := 0; i < maxRedeliveries && len(g.open) > 0 && g.open[0].due <= now; i++ {
		g.readAhead(now)
		k := g.open[0]
		if !g.expire(k, now) {
			k.due = k.keptUntil
			heap.Fix(&g.open, k.index)
		} else if err := g.redeliver(k); k.numUnacked > 0 {
			if err != nil && k.due == k.hiddenUntil() && !errors.Is(err, errNotYet) {
				g.tracker.env.Log.Error("cannot redeliver popped messages, retrying every second", "group", g.group, "topic", k.Topic, "queueID", k.QueueID, "err", err)
			}
			k.due = now + retryAfter
			if err == nil && k.queue.gate != nil {
				k.due = now + waitingRecheck
			}
			heap.Fix(&g.open, k.index)
		}
	}
}

// redeliver copies the unacknowledged messages of k to the retry topic. An ack follows each copy,
// so that recovery does not copy the message again. If the store rejects a copy because of its
// content, that message is offered in place.
func (g *groupTopic) redeliver(k *checkPoint) error {
	if k.Leftover {
		return g.acknowledge(k, k.unacked()...)
	}
	first, _ := g.tracker.queueRange(k.queue.topic, k.queue.id)
	for _, off := range k.unacked() {
		// An expired message is not offered. The attempt to copy it reports the loss, and the ack ends it.
		staysOffered := k.queue.offered[off] && k.nextLosses() < suspectAfter
		if off >= first && (staysOffered || g.waitsInPlace(k) || g.isLight() || k.queue.gate.has(off)) {
			g.offerInPlace(k.queue, off) // a pop that was woken earlier may have gone
			continue
		}
		if !k.copied[off] {
			if err := g.copyToRetry(k, off); isRejected(err) {
				g.offerInPlace(k.queue, off)
				continue
			} else if err != nil {
				return err
			}
		}
		if err := g.endCopied(k, off); err != nil {
			return err
		}
	}
	return nil
}

// endCopied ends the delivery of a message that has been copied to the retry topic.
func (g *groupTopic) endCopied(k *checkPoint, off message.QueueOffset) error {
	err := g.noteShortened(k, off)
	if err == nil {
		err = g.acknowledge(k, off)
	}
	if err != nil {
		k.copied = map[message.QueueOffset]bool{off: true}
	}
	return err
}

// copyToRetry stores a copy of a message of k in the group's retry topic. The copy carries the
// original's handle, for findLastCopy. A message that is expired or corrupt is not copied, and that
// is not an error.
func (g *groupTopic) copyToRetry(k *checkPoint, off message.QueueOffset) error {
	room := &copying{tracker: g.tracker}
	defer room.done()
	m, err := g.copyOf(k.queue, off, room)
	if m == nil {
		return err
	}
	to, err := g.retryQueue(k.queue)
	if err != nil {
		return err
	}
	m.Topic, m.QueueID, m.StoreHost = to.topic, to.id, netip.AddrPort{} // the store sets its own host
	m.ReconsumeTimes = k.countAttempts(m.ReconsumeTimes)
	plain := m.Properties
	m.Properties = plain.Set(propOriginGroup, g.group).Set(popwire.PropCopyOf, g.markOfCopy(k, off))
	if _, ok := plain.Get(propFirstPop); !ok || k.queue.retry == popwire.NotRetried {
		m.Properties = m.Properties.Set(propFirstPop, strconv.FormatInt(cmp.Or(k.since, k.Time), 10))
	}
	// The added properties may exceed the size limit. Store the copy without them then, and without
	// RETRY_TOPIC, which would make ownRetries skip it.
	if _, err = g.tracker.journal.putNoWait(&m.Message); isRejected(err) {
		m.Properties = plain.Delete(propSentBack)
		_, err = g.tracker.journal.putNoWait(&m.Message)
	}
	g.counts.countPut(PutRetry, err)
	if err == nil {
		g.counts.Redelivered++
	}
	return err
}

// retryQueue returns the queue for the retries of a queue. It makes sure that the retry topic has
// it, and that the group has an offset in it.
func (g *groupTopic) retryQueue(of *queue) (*queue, error) {
	env := &g.tracker.env
	id, queues := int32(0), int32(1)
	if env.SeparateRetries() {
		id, queues = of.id, max(env.Queues(g.topic), of.id+1)
	}
	q := g.queue(source{popwire.RetriedV1, id})
	if env.Queues(q.topic) < queues {
		if err := env.CreateRetry(q.topic, queues); err != nil {
			return nil, fmt.Errorf("create topic %s: %w", q.topic, err)
		}
	}
	if _, ok := g.committed(q); ok {
		return q, nil
	}
	return q, g.commit(q, 0)
}

// copyOf returns CopyOf a message of a queue. The result is nil if the message is expired or corrupt.
func (g *groupTopic) copyOf(q *queue, off message.QueueOffset, room store.Room) (*message.Ext, error) {
	record, err := g.readRecord(q, off, room)
	if record == nil {
		return nil, err
	}
	return CopyOf(record)
}

// CopyOf decodes a record for another topic. It removes the properties and flags that would delay or
// redirect the copy.
func CopyOf(record []byte) (*message.Ext, error) {
	m, err := message.Decode(record)
	if err != nil {
		return nil, err
	}
	for _, name := range [...]string{message.PropDelay, message.PropInnerMultiDispatch, message.PropInnerMultiQueueOffset, propOriginGroup, popwire.PropCopyOf} {
		m.Properties = m.Properties.Delete(name)
	}
	if m.Body == nil {
		m.Body = []byte{}
	}
	m.SysFlag &^= message.InnerBatch | message.TxRollback
	m.PreparedTransactionOffset = 0
	return &m, nil
}

// NextAttempt returns reconsumeTimes with one more delivery counted. A producer or corruption
// may have stored any number, so a negative one counts as 0 and the highest stays.
func NextAttempt(reconsumeTimes int32) int32 { return min(max(reconsumeTimes, 0), math.MaxInt32-1) + 1 }

// errNotYet is the usual result of the first attempt to read an archived message.
var errNotYet = errors.New("not readable yet")

// readRecord reads the record of one message. If the message is expired or corrupt, it logs the
// loss and returns nil without an error.
func (g *groupTopic) readRecord(q *queue, off message.QueueOffset, room store.Room) ([]byte, error) {
	got, err := g.tracker.env.Store.Get(q.topic, q.id, off, store.GetOptions{Max: 1, Room: room})
	if err == nil {
		err = g.checkSkip(q, off, got.Status)
	}
	switch {
	case err != nil:
		return nil, err
	case len(got.Records) > 0 && got.Records[0].QueueOffset <= off:
		return got.Records[0].Bytes, nil
	case got.Status == store.OffsetFoundNull:
		return nil, fmt.Errorf("offset %d of %s/%d is %w", off, q.topic, q.id, errNotYet)
	}
	g.noteRemoved(q, off, off+1)                                                                 // the ack that follows is not the consumer's
	if k := q.inFlight[off]; k != nil && k.isAdmission() && got.Status == store.OffsetTooSmall { // it has expired unread
		return nil, nil
	}
	// A purge and the archive's expiry have reported it. If it is still in the log, compaction has replaced it.
	if _, err := g.tracker.env.Store.PhysicalOffsetOf(q.topic, q.id, off); errors.Is(err, store.ErrPurged) || errors.Is(err, archived.ErrArchived) || err == nil && len(got.Damaged) == 0 && got.Status != store.MessageWasRemoving {
		return nil, nil
	}
	g.tracker.env.Log.Error("unacknowledged message is expired or corrupt and cannot be redelivered",
		"group", g.group, "topic", q.topic, "queueID", q.id, "queueOffset", off, "err", errors.Join(got.Damaged...))
	return nil, nil
}
