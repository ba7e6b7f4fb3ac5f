package pop

import (
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// Bounds of a pop.
const (
	maxBytes = 1 << 20 // the last message may go beyond it
	// retriesFirstEvery makes every fifth pop begin with the retry topics, so
	// neither they nor the topic starve.
	retriesFirstEvery = 5
)

// ErrInvisibleTime says that an invisible time is out of bounds.
var ErrInvisibleTime = errors.New("the invisible time must be between 0 and 72 hours")

func checkInvisible(d time.Duration) error {
	if d < 0 || d > popwire.MaxInvisible {
		return fmt.Errorf("%w, not %v", ErrInvisibleTime, d)
	}
	return nil
}

// Request asks for messages.
type Request struct {
	Group, Topic string
	QueueID      int32 // negative: all queues
	Max          int   // MaxMessages at most
	Invisible    time.Duration
	// Filter applies to the topic. The group passes over what it refuses.
	Filter store.Filter
	// Ordered blocks a queue until its messages are acknowledged or visible again.
	// A request with the Attempt that got them gets them again at once.
	Ordered bool
	Attempt string
	// MaxInFlight is the number of messages in flight at which a queue gives no more.
	MaxInFlight int
	// Begin returns where the group begins in a queue of the topic in which it has
	// no offset. nil: at the first message.
	Begin func(queueID int32) message.QueueOffset
}

// reading is a pop or a peek in progress. The consumer is locked, except in getUnlocked.
type reading struct {
	*consumer
	req          *Request
	res          popwire.Result
	bytes        int
	resetsBefore uint64
}

// errOutdated ends a reading whose consumer was changed while it was unlocked.
var errOutdated = errors.New("the consumer offset was moved during a pop")

func (r *reading) isOutdated() bool { return r.retired || r.resets != r.resetsBefore }

// Pop hands out messages without waiting. An error in one queue is returned only
// if no other has messages.
func (a *Account) Pop(req *Request) (popwire.Result, error) {
	if err := checkInvisible(req.Invisible); err != nil {
		return popwire.Result{}, err
	}
	if req.Ordered {
		return a.read(req, (*reading).popOrdered)
	}
	return a.read(req, (*reading).pop)
}

// Peek returns messages that Pop would hand out, without handles, and takes none.
func (a *Account) Peek(req *Request) (popwire.Result, error) { return a.read(req, (*reading).peek) }

func (a *Account) read(req *Request, read func(*reading, *queue) error) (popwire.Result, error) {
	c, err := a.lock(req.Group, req.Topic)
	if err != nil {
		return popwire.Result{}, err
	}
	defer c.Unlock()
	r := reading{consumer: c, req: req, res: popwire.Result{Time: max(c.used, c.notBefore)}, resetsBefore: c.resets}
	for s := range c.sources(req) {
		if e := read(&r, c.queue(s)); errors.Is(e, errOutdated) {
			// The caller tries again, after it has checked that group and topic still exist.
			r.res.Skipped, r.res.Rest = true, r.res.Rest+1
			break
		} else if e != nil {
			err = e
		}
	}
	if len(r.res.Messages) > 0 {
		return r.res, nil
	}
	r.res.Release()
	return r.res, err
}

// sources returns the queues that a request reads. Their order differs from call to call.
func (c *consumer) sources(req *Request) iter.Seq[source] {
	return func(yield func(source) bool) {
		c.turn++
		kinds := []int32{popwire.NotRetried, popwire.RetriedV1, popwire.RetriedV2}
		if !req.Ordered && c.turn%retriesFirstEvery == 0 {
			kinds = []int32{popwire.RetriedV2, popwire.RetriedV1, popwire.NotRetried}
		}
		for _, retry := range kinds {
			n := c.a.env.Queues(c.stored[retry])
			if retry == popwire.NotRetried && req.QueueID >= 0 {
				if req.QueueID < n && !yield(source{retry, req.QueueID}) {
					return
				}
				continue
			}
			first := rand.Int32N(max(n, 1))
			for i := range n {
				if !yield(source{retry, (first + i) % n}) {
					return
				}
			}
		}
	}
}

func (r *reading) room() int {
	if r.bytes >= maxBytes {
		return 0
	}
	return r.req.Max - len(r.res.Messages)
}

func (r *reading) add(m popwire.Message) {
	if r.res.Messages == nil {
		r.res.Messages = make([]popwire.Message, 0, r.req.Max)
	}
	r.res.Messages = append(r.res.Messages, m)
	r.bytes += len(m.Record)
}

// committed returns the consumer offset of a queue.
func (c *consumer) committed(q *queue) (message.QueueOffset, bool) {
	off, ok := c.a.env.Offsets.Query(c.group, q.topic, q.id)
	return message.QueueOffset(off), ok
}

func (c *consumer) commit(q *queue, off message.QueueOffset) error {
	if c.a.env.Offsets.Commit(c.group, q.topic, q.id, int64(off)) == metadata.Refused {
		return fmt.Errorf("there is no room for more consumer offsets: %w", metadata.ErrFull)
	}
	return nil
}

// position returns where a pop reads a queue. It commits that for a new queue.
func (r *reading) position(q *queue) (message.QueueOffset, error) {
	r.a.env.Offsets.TakeReset(r.group, q.topic, q.id)
	off, ok := r.committed(q)
	if ok {
		return off, nil
	}
	if off, _ = r.a.queueRange(q.topic, q.id); r.req.Begin != nil && q.retry == popwire.NotRetried {
		// Without the note, a crash before the next save would let the group begin
		// again, at a later end.
		if off = r.req.Begin(q.id); off > 0 {
			if err := r.mark(q, note{tag: tagProgress, Next: off}); err != nil {
				return 0, err
			}
		}
	}
	return off, r.commit(q, off)
}

// countRest adds the messages from an offset on to Rest.
func (r *reading) countRest(q *queue, from message.QueueOffset) {
	first, end := r.a.queueRange(q.topic, q.id)
	r.res.Rest += int64(max(end-max(from, first), 0))
}

// get reads up to n messages from an offset on, and adds what lies behind them to Rest.
func (r *reading) get(q *queue, from message.QueueOffset, n int) ([]store.Record, message.QueueOffset, error) {
	if n <= 0 {
		r.countRest(q, from)
		return nil, from, nil
	}
	opts := store.GetOptions{Max: n, MaxBytes: maxBytes - r.bytes, Filter: r.req.Filter}
	if q.retry != popwire.NotRetried {
		opts.Filter = ownRetries{r.group}
	}
	if r.res.Buffer == nil {
		r.res.Buffer = base.GetBuffer()
	}
	buf, got, err := r.a.env.Store.AppendRecords(r.res.Buffer.B, q.topic, q.id, from, opts)
	if r.res.Buffer.B = buf; err != nil {
		return nil, from, err
	}
	for _, d := range got.Damaged {
		r.a.env.Log.Error("message cannot be read", "topic", q.topic, "queueID", q.id, "err", d)
	}
	r.res.Rest += int64(max(got.MaxOffset-got.NextOffset, 0))
	r.res.Skipped = r.res.Skipped || len(got.Records) == 0 && got.NextOffset > from
	return got.Records, got.NextOffset, nil
}

// getUnlocked is get without the consumer's lock, so that acks and the pops of other
// queues do not wait for the disk.
func (r *reading) getUnlocked(q *queue, from message.QueueOffset, n int) ([]store.Record, message.QueueOffset, error) {
	q.reading = true
	r.Unlock()
	defer func() {
		r.Lock()
		q.reading = false
		q.read.Broadcast()
	}()
	return r.get(q, from, n)
}

// pop hands out messages of one queue. The check point is written before the offset
// moves, so a failure repeats messages and loses none.
func (r *reading) pop(q *queue) error {
	// A pop that has messages does not wait, because their invisible time is running.
	for q.reading && len(r.res.Messages) == 0 {
		q.read.Wait()
	}
	if r.isOutdated() {
		return errOutdated
	}
	from, err := r.position(q)
	if q.full = len(q.held) >= r.req.MaxInFlight; err != nil || q.full {
		return err
	}
	if q.reading || r.room() <= 0 {
		r.countRest(q, from)
		return nil
	}
	records, next, err := r.getUnlocked(q, from, min(r.room(), r.req.MaxInFlight-len(q.held)))
	if now, ok := r.committed(q); !ok || now != from || r.isOutdated() {
		return errOutdated
	}
	if err != nil || next == from {
		return err
	}
	if len(records) > 0 {
		if len(r.res.Messages) == 0 { // waiting and reading must not use up the invisible time
			r.res.Time = max(r.a.env.Now(), r.notBefore)
		}
		k := r.newCheckPoint(q, records[0].QueueOffset, r.res.Time, r.req.Invisible.Milliseconds())
		k.distances = make([]message.QueueOffset, len(records))
		for i, rec := range records {
			k.distances[i] = rec.QueueOffset - k.Start
		}
		if err := r.begin(k, next); err != nil {
			return err
		}
		for _, rec := range records {
			r.add(popwire.Message{Record: rec.Bytes, Handle: k.handle(rec.QueueOffset)})
		}
	}
	return r.commit(q, next)
}

func (r *reading) peek(q *queue) error {
	if q.full = len(q.held) >= r.req.MaxInFlight; q.full || r.req.Ordered && r.lastOrdered(q).blocks(r.req.Attempt, r.res.Time) {
		return nil
	}
	from, _ := r.committed(q)
	first, _ := r.a.queueRange(q.topic, q.id)
	records, _, err := r.get(q, max(from, first), r.room())
	for _, rec := range records {
		r.add(popwire.Message{Record: rec.Bytes})
	}
	return err
}

// ownRetries chooses the copies of one group in a retry topic. The name may be
// shared: %RETRY%a_b_c serves the groups a and a_b, and a_b_c if it pulls.
type ownRetries struct{ group string }

func (ownRetries) MatchUnit(message.TagsCode) bool { return true }

func (f ownRetries) MatchRecord(v *message.View) bool {
	if group, ok := v.GetProp(propOriginGroup); ok {
		return string(group) == f.group
	}
	_, popped := v.GetProp(propFirstPop)
	_, sentBack := v.GetProp(propSentBack)
	return popped || !sentBack
}
