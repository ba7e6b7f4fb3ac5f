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

	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// Times in ms.
const (
	maxSleep   = 1000 // the clock may be set while the alarm waits
	retryAfter = 1000 // a failed redelivery
)

// maxRedeliveries bounds the check points of one round, during which requests wait.
const maxRedeliveries = 16

// setAlarm makes sure that ring runs at a time, or earlier.
func (c *consumer) setAlarm(at int64) {
	if c.alarmAt != 0 && c.alarmAt <= at {
		return
	}
	c.alarmAt = at
	d := time.Duration(min(max(at-c.a.env.Now(), 0), maxSleep)) * time.Millisecond
	if c.alarm == nil {
		c.alarm = time.AfterFunc(d, c.ring)
	} else {
		c.alarm.Reset(d)
	}
}

// ring redelivers what is due, wakes the pops of ordered queues that have become
// free, and sets the alarm again.
func (c *consumer) ring() {
	c.Lock()
	defer c.Unlock()
	if c.retired {
		return
	}
	c.alarmAt = 0
	now := c.watchClock()
	if c.redeliverDue(now); len(c.open) > 0 {
		c.setAlarm(c.open[0].due)
	}
	for _, q := range c.queues {
		if at := q.order.freeAt(); at > now {
			c.setAlarm(at)
		} else if q.order != nil {
			c.a.waiting.wakeGroup(c.group, q.topic, q.id)
		}
	}
}

// redeliverDue does one round. A check point that fails is put off, so it holds up no other.
func (c *consumer) redeliverDue(now int64) {
	for i := 0; i < maxRedeliveries && len(c.open) > 0 && c.open[0].due <= now; i++ {
		k := c.open[0]
		if err := c.redeliver(k); err != nil {
			if k.due == k.visibleAt() {
				c.a.env.Log.Error("cannot deliver popped messages again, trying every second", "group", c.group, "topic", k.Topic, "queueID", k.QueueID, "err", err)
			}
			k.due = now + retryAfter
			heap.Fix(&c.open, k.index)
		}
	}
}

// redeliver copies the messages of k to the retry topic. An ack follows each copy,
// so that no later start copies the message again. A message whose copy the store
// refuses for its content stays in flight, and the others go on.
func (c *consumer) redeliver(k *checkPoint) (rejected error) {
	for _, off := range k.unacked() {
		if !k.copied[off] {
			if err := c.copyToRetry(k, off); isRejected(err) {
				rejected = err
				continue
			} else if err != nil {
				return err
			}
		}
		if err := c.acknowledge(k, off); err != nil {
			k.copied = map[message.QueueOffset]bool{off: true}
			return err
		}
	}
	return rejected
}

func (c *consumer) copyToRetry(k *checkPoint, off message.QueueOffset) error {
	m, err := c.copyOf(k.queue, off)
	if m == nil {
		return err
	}
	to := c.queue(source{retry: popwire.RetriedV1})
	if err := c.prepareRetry(to); err != nil {
		return err
	}
	m.Topic, m.QueueID, m.StoreHost = to.topic, to.id, netip.AddrPort{} // the store sets its own host
	plain := m.Properties
	m.Properties = plain.Set(propOriginGroup, c.group).Set(popwire.PropCopyOf, k.handle(off).String())
	if _, ok := plain.Get(propFirstPop); !ok || k.queue.retry == popwire.NotRetried {
		m.Properties = m.Properties.Set(propFirstPop, strconv.FormatInt(cmp.Or(k.since, k.Time), 10))
	}
	if _, err = c.a.journal.put(&m.Message); isRejected(err) { // the properties are at their limit
		m.Properties = plain.Delete(propSentBack)
		_, err = c.a.journal.put(&m.Message)
	}
	if err == nil {
		c.counts.Redelivered++
	}
	return err
}

// prepareRetry makes sure that a retry topic exists and that the group has an offset in it.
func (c *consumer) prepareRetry(q *queue) error {
	if c.a.env.Queues(q.topic) == 0 {
		if err := c.a.env.CreateRetry(q.topic); err != nil {
			return fmt.Errorf("create topic %s: %w", q.topic, err)
		}
	}
	if _, ok := c.committed(q); ok {
		return nil
	}
	return c.commit(q, 0)
}

// copyOf returns a message with one more delivery counted, and without what would
// delay or redirect it in another topic. The result is nil if the message is gone.
func (c *consumer) copyOf(q *queue, off message.QueueOffset) (*message.Ext, error) {
	record, err := c.record(q, off)
	if record == nil {
		return nil, err
	}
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
	m.ReconsumeTimes = NextAttempt(m.ReconsumeTimes)
	m.SysFlag &^= message.InnerBatch | message.TxRollback
	m.PreparedTransactionOffset = 0
	return &m, nil
}

// NextAttempt returns reconsumeTimes with one more delivery counted. A producer or damage
// may have stored any number, so a negative one counts as 0 and the highest stays.
func NextAttempt(reconsumeTimes int32) int32 { return min(max(reconsumeTimes, 0), math.MaxInt32-1) + 1 }

// record reads one message. The result is nil if it has expired or is damaged.
func (c *consumer) record(q *queue, off message.QueueOffset) ([]byte, error) {
	got, err := c.a.env.Store.Get(q.topic, q.id, off, store.GetOptions{Max: 1})
	switch {
	case err != nil:
		return nil, err
	case len(got.Records) > 0 && got.Records[0].QueueOffset <= off:
		return got.Records[0].Bytes, nil
	case got.Status == store.OffsetFoundNull:
		return nil, fmt.Errorf("offset %d of %s/%d is not readable yet", off, q.topic, q.id)
	}
	c.a.env.Log.Error("unacknowledged message is gone or damaged and cannot be delivered again",
		"group", c.group, "topic", q.topic, "queueID", q.id, "queueOffset", off, "err", errors.Join(got.Damaged...))
	return nil, nil
}
