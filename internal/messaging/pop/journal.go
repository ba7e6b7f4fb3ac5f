package pop

import (
	"context"
	"errors"
	"strconv"
	"sync"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// journal writes revive records and retry copies to the store, and remembers the last write. It
// never waits for a sync, because its callers hold the lock of a groupTopic. A request that must be
// durable waits afterwards, for Tracker.LastWrite.
type journal struct {
	store Store
	now   func() int64
	own   base.Queue // gets all new checkpoints and progress, which keeps them in one order

	mu   sync.Mutex
	last store.PutResult
}

// cancelled is a context that has ended; see journal.putNoWait.
var cancelled = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// putNoWait stores m and returns without waiting for a sync. The store has no parameter for that,
// but it consults the context only in that wait, after it has appended the message.
func (j *journal) putNoWait(m *message.Message) (store.PutResult, error) {
	res, err := j.store.PutAgain(cancelled, m)
	if err != nil && (res.Count == 0 || !errors.Is(err, context.Canceled)) {
		return res, err
	}
	j.noteWrite(res)
	return res, nil
}

func (j *journal) noteWrite(res store.PutResult) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if res.PhysicalOffset >= j.last.PhysicalOffset {
		j.last = res
	}
}

// LastWrite returns the result of the tracker's newest put. Once the log is durable to the end of
// that record, so are all changes made so far. Count is 0 if the tracker has written nothing since
// the last Start began.
func (t *Tracker) LastWrite() store.PutResult {
	t.journal.mu.Lock()
	defer t.journal.mu.Unlock()
	return t.journal.last
}

// restart forgets the last write, because the log may have been truncated since.
func (j *journal) restart() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.last = store.PutResult{}
}

var messagePool = sync.Pool{New: func() any { return new(message.Message) }}

// write stores a revive record: directly if due is 0, otherwise as a timer for that time. If the
// store rejects the timer, as it does with timers disabled, the record is stored directly.
func (j *journal) write(to base.Queue, rec *reviveRecord, due int64) (store.PutResult, error) {
	m := messagePool.Get().(*message.Message)
	defer messagePool.Put(m)
	*m = message.Message{Topic: to.Topic, QueueID: to.ID, Body: rec.appendTo(m.Body[:0]), BornTimestamp: j.now()}
	if due > 0 {
		m.Properties = message.NewProperties(message.PropTags, rec.tag, message.PropUniqKey, rec.uniqKey(), message.PropTimerDeliverMS, strconv.FormatInt(due, 10))
		if res, err := j.putNoWait(m); !isRejected(err) {
			return res, err
		}
	}
	m.Properties = directProperties[rec.tag]
	res, err := j.store.PutAside(m)
	if err == nil {
		j.noteWrite(res)
	}
	return res, err
}

// directProperties are the properties of revive records that are not timers, by tag.
//
// A Java broker takes the highest TIMER_DELIVER_MS that it has read as the current time, and
// redelivers nothing if no record has that property. The value 1 makes it read all records and then
// fall back on its own clock.
var directProperties = map[string]message.Properties{
	tagCheckPoint: message.NewProperties(message.PropTags, tagCheckPoint, message.PropTimerDeliverMS, "1"),
	tagAck:        message.NewProperties(message.PropTags, tagAck),
	tagBatchAck:   message.NewProperties(message.PropTags, tagBatchAck),
	tagProgress:   message.NewProperties(message.PropTags, tagProgress),
	tagReset:      message.NewProperties(message.PropTags, tagReset),
	tagShortened:  message.NewProperties(message.PropTags, tagShortened),
}

// isRejected reports whether the store rejected a message because of its content, so that repeating
// the same put cannot succeed.
func isRejected(err error) bool {
	_, ok := errors.AsType[*message.RejectError](err)
	return ok
}

// writeQueueRecord writes a progress or reset record. Such a record is about the group's state in a
// queue, not about one pop.
func (g *groupTopic) writeQueueRecord(q *queue, rec reviveRecord) error {
	rec.popID = popID{Topic: q.topic, Group: g.group, QueueID: q.id}
	g.assertServing()
	_, err := g.tracker.journal.write(g.tracker.journal.own, &rec, 0)
	return err
}
