// Package reading reads the messages of a cluster without consuming them: by id, by key, by time or by content,
// and as they arrive.
package reading

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/message"
)

// readPage is the number of messages that one pull asks for.
const readPage = 256

// A Filter chooses messages. The zero value chooses all.
type Filter struct {
	From, To   time.Time // of the store time, both included; zero: no bound
	Expression client.Expression
	Group      string // in whose name the brokers are asked; "" is the tools' group
	// AsNewConsumer makes Peek enter a queue in which the group has no offset where the broker would start
	// its consumer. From then counts only where the broker leaves the choice to the consumer.
	AsNewConsumer bool
	// Withheld, unless it is nil, counts the copies that brokers have left out because their original topic is denied to the user.
	Withheld *int64
}

func (f Filter) covers(m *message.Ext) bool {
	return (f.From.IsZero() || m.StoreTimestamp >= f.From.UnixMilli()) && (f.To.IsZero() || m.StoreTimestamp <= f.To.UnixMilli())
}

// narrow cuts q to the times of f. It may leave a few more messages at both ends:
// brokers of 4.x answer with any message that is nearest in time.
func narrow(ctx context.Context, a *admin.Admin, q admin.Queue, f Filter) (admin.Queue, error) {
	if !f.From.IsZero() && q.MinOffset < q.MaxOffset {
		from, err := a.SearchOffset(ctx, q.QueueRef, f.From.Add(-time.Millisecond))
		if err != nil {
			return q, err
		}
		q.MinOffset = max(q.MinOffset, from)
	}
	if !f.To.IsZero() && q.MinOffset < q.MaxOffset {
		to, err := a.SearchOffset(ctx, q.QueueRef, f.To.Add(time.Millisecond))
		if err != nil {
			return q, err
		}
		q.MaxOffset = min(q.MaxOffset, to+1)
	}
	return q, nil
}

// Read yields the messages between the offsets of q that f chooses, the oldest first.
// It commits nothing. An error ends the sequence.
func Read(ctx context.Context, a *admin.Admin, q admin.Queue, f Filter) iter.Seq2[message.Ext, error] {
	return func(yield func(message.Ext, error) bool) {
		q, err := narrow(ctx, a, q, f)
		if err == nil {
			err = Scan(ctx, a, q, f, func(m message.Ext) bool { return yield(m, nil) })
		}
		if err != nil {
			yield(message.Ext{}, err)
		}
	}
}

func pullRequest(q admin.QueueRef, at int64, most int, f Filter) client.PullRequest {
	return client.PullRequest{Group: cmp.Or(f.Group, admin.ToolsGroup), Queue: q.MessageQueue(), Addr: q.Addr, Offset: at, Max: most, Expression: f.Expression}
}

func Scan(ctx context.Context, a *admin.Admin, q admin.Queue, f Filter, visit func(message.Ext) bool) error {
	for at := q.MinOffset; at < q.MaxOffset; {
		got, err := a.Client().Pull(ctx, pullRequest(q.QueueRef, at, int(min(q.MaxOffset-at, readPage)), f))
		if err == nil && got.Next == at && at < got.Max {
			err = fmt.Errorf("the broker does not hand out offset %d: %v", at, got.Status)
		}
		if err != nil {
			return fmt.Errorf("queue %d of %s on %s: %w", q.QueueID, q.Topic, q.BrokerName, err)
		}
		if f.Withheld != nil {
			*f.Withheld += int64(got.Withheld)
		}
		for _, m := range got.Messages {
			// A message in a light queue carries the offset of its own topic.
			if m.Topic == q.Topic && int64(m.QueueOffset) >= q.MaxOffset || f.covers(&m) && !visit(m) {
				return nil
			}
		}
		if got.Next <= at {
			break
		}
		at = got.Next
	}
	return nil
}

// Messages returns the n newest messages of a topic that f chooses, the newest first.
func Messages(ctx context.Context, a *admin.Admin, topic string, f Filter, n int) ([]message.Ext, error) {
	queues, listErr := a.ReadableQueues(ctx, topic)
	byBroker := admin.RunsOf(queues, func(a, b admin.Queue) int { return cmp.Compare(a.Addr, b.Addr) })
	all, err := admin.Gather(byBroker, func(queues []admin.Queue) ([]message.Ext, error) { return newest(ctx, a, queues, f, n) })
	return keepNewest(all, n), errors.Join(listErr, err)
}

// newest reads queues backwards until it has the n newest messages that f chooses.
func newest(ctx context.Context, a *admin.Admin, queues []admin.Queue, f Filter, n int) (found []message.Ext, err error) {
	for _, q := range queues {
		if n > 0 && len(found) == n { // older messages would be dropped anyway
			f.From = found[n-1].StoreTime()
		}
		if q, err = narrow(ctx, a, q, f); err != nil {
			return found, err
		}
		for hits, step := 0, n; hits < n && q.MinOffset < q.MaxOffset; step = min(2*step, readPage) {
			part := q
			part.MinOffset = max(q.MinOffset, q.MaxOffset-int64(step))
			err := Scan(ctx, a, part, f, func(m message.Ext) bool {
				found, hits = append(found, m), hits+1
				return true
			})
			if found = keepNewest(found, n); err != nil {
				return found, err
			}
			q.MaxOffset = part.MinOffset
		}
	}
	return found, nil
}

func keepNewest(ms []message.Ext, n int) []message.Ext {
	slices.SortFunc(ms, func(a, b message.Ext) int {
		return cmp.Or(cmp.Compare(b.StoreTimestamp, a.StoreTimestamp), cmp.Compare(b.PhysicalOffset, a.PhysicalOffset), cmp.Compare(b.QueueOffset, a.QueueOffset))
	})
	return slices.Delete(ms, min(max(n, 0), len(ms)), len(ms))
}

// CountSince returns how many messages of q were stored since a time.
func CountSince(ctx context.Context, a *admin.Admin, q admin.Queue, t time.Time) (int64, error) {
	if q.MinOffset >= q.MaxOffset || q.LastTimestamp < t.UnixMilli() {
		return 0, nil
	}
	q, err := narrow(ctx, a, q, Filter{From: t})
	return max(q.MaxOffset-q.MinOffset, 1), err
}
