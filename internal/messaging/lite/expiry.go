package lite

import (
	"context"
	"time"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// emptyChecks is how many checks in a row must find a lite topic without messages before it expires.
const emptyChecks = 6

// An Expiry finds the lite topics that are to be removed. One goroutine uses it.
type Expiry struct {
	// TTL returns how long the lite topics of a parent outlive their last message; 0 is for ever.
	TTL func(parent string) time.Duration
	// LastStoreTime reads the time of a queue's newest message from the disk.
	LastStoreTime func(queue string, id int32) (ms int64, err error)
	// IsUnread reports whether a bound group has an offset before the end of the queue.
	IsUnread func(parent string, q store.QueueInfo) bool

	seen map[string]observation // by the last check
}

type observation struct {
	end message.QueueOffset
	// written is the time of a message in the queue, or 0. The newest is at least as young, so
	// the disk is read only once in a TTL.
	written int64
	empty   int // checks in a row
}

// Check returns those of the LMQs that are expired lite topics.
func (e *Expiry) Check(ctx context.Context, queues []store.QueueInfo, now int64) (expired []store.QueueInfo) {
	seen := make(map[string]observation)
	for _, q := range queues {
		if ctx.Err() != nil {
			return nil
		}
		parent, _, ok := message.ParseLiteQueue(q.Topic)
		if !ok {
			continue
		}
		o := e.seen[q.Topic]
		if q.MaxOffset != o.end || q.MinOffset < q.MaxOffset {
			o.end, o.empty = q.MaxOffset, 0
		}
		if q.MinOffset >= q.MaxOffset {
			o.empty++
		}
		if o.empty >= emptyChecks || e.hasOutlived(parent, q, &o, now) {
			expired = append(expired, q)
		} else {
			seen[q.Topic] = o
		}
	}
	e.seen = seen
	return expired
}

// hasOutlived reports whether a lite topic is read and older than its TTL. One that cannot be read stays.
func (e *Expiry) hasOutlived(parent string, q store.QueueInfo, o *observation, now int64) bool {
	ttl := e.TTL(parent).Milliseconds()
	if ttl <= 0 || now-o.written <= ttl || e.IsUnread(parent, q) {
		return false
	}
	written, err := e.LastStoreTime(q.Topic, q.QueueID)
	if err != nil {
		return false
	}
	o.written = written
	return now-written > ttl
}
