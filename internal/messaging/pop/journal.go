package pop

import (
	"context"
	"errors"
	"strconv"
	"sync"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// reviveQueue is a queue of a revive topic.
type reviveQueue struct {
	topic string
	id    int32
}

// journal writes notes and copies to the store. It never waits for a sync.
type journal struct {
	store Store
	now   func() int64
	own   reviveQueue // gets all new notes, so they have one order

	mu   sync.Mutex
	last store.PutResult
}

// noWait is a context that has ended. A put with it stores the message and returns.
var noWait = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

func (j *journal) put(m *message.Message) (store.PutResult, error) {
	res, err := j.store.PutAgain(noWait, m)
	if err != nil && (res.Count == 0 || !errors.Is(err, context.Canceled)) {
		return res, err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if res.PhysicalOffset >= j.last.PhysicalOffset {
		j.last = res
	}
	return res, nil
}

// LastNote returns where the newest record of the account lies. All changes so far
// are durable when that record is. Count is 0 if there is none since Start.
func (a *Account) LastNote() store.PutResult {
	a.journal.mu.Lock()
	defer a.journal.mu.Unlock()
	return a.journal.last
}

// restart forgets the last record, because the log may have been cut.
func (j *journal) restart() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.last = store.PutResult{}
}

var notePool = sync.Pool{New: func() any { return new(message.Message) }}

// write stores a note in a revive queue: at once if due is 0, otherwise by a timer.
// A store that takes no timers gets it at once, too.
func (j *journal) write(to reviveQueue, n *note, due int64) (store.PutResult, error) {
	m := notePool.Get().(*message.Message)
	defer notePool.Put(m)
	*m = message.Message{Topic: to.topic, QueueID: to.id, Body: n.appendTo(m.Body[:0]), BornTimestamp: j.now()}
	if due > 0 {
		m.Properties = message.NewProperties(message.PropTags, n.tag, message.PropUniqKey, n.uniqKey(), message.PropTimerDeliverMS, strconv.FormatInt(due, 10))
		if res, err := j.put(m); !isRejected(err) {
			return res, err
		}
	}
	m.Properties = directProperties[n.tag]
	return j.put(m)
}

// directProperties are the properties of notes that are no timers, by tag. A Java
// broker takes the highest TIMER_DELIVER_MS that it has read for the present, and
// judges nothing without one. With 1 it reads all notes and then uses its clock.
var directProperties = map[string]message.Properties{
	tagCheckPoint: message.NewProperties(message.PropTags, tagCheckPoint, message.PropTimerDeliverMS, "1"),
	tagAck:        message.NewProperties(message.PropTags, tagAck),
	tagBatchAck:   message.NewProperties(message.PropTags, tagBatchAck),
	tagProgress:   message.NewProperties(message.PropTags, tagProgress),
	tagReset:      message.NewProperties(message.PropTags, tagReset),
}

// isRejected reports whether the store refused a message for its content.
func isRejected(err error) bool {
	_, ok := errors.AsType[*message.RejectError](err)
	return ok
}

// mark writes a note about a queue as a whole.
func (c *consumer) mark(q *queue, n note) error {
	n.popID = popID{Topic: q.topic, Group: c.group, QueueID: q.id}
	_, err := c.a.journal.write(c.a.journal.own, &n, 0)
	return err
}
