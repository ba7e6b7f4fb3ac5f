package reading

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

const (
	followHold    = 15 * time.Second // how long a broker holds a pull
	followRefresh = 2 * time.Second  // between two looks for new and recovered queues
)

// Follow yields the last n messages of a topic that f chooses, then those that arrive,
// until ctx ends. With f.From it begins there instead. It commits nothing. After an
// error for which Partial is true it continues, and resumes the queue where it stopped.
func Follow(ctx context.Context, a *admin.Admin, topic string, f Filter, n int) iter.Seq2[message.Ext, error] {
	return follow(ctx, a, topic, "", f, n)
}

// Peek is Follow from the offsets of a group on. It enters a queue in which the group has none at
// f.From. It leaves out the group's retries.
func Peek(ctx context.Context, a *admin.Admin, topic, group string, f Filter) iter.Seq2[message.Ext, error] {
	return follow(ctx, a, topic, group, f, 0)
}

func follow(ctx context.Context, a *admin.Admin, topic, group string, f Filter, n int) iter.Seq2[message.Ext, error] {
	return func(yield func(message.Ext, error) bool) {
		w := follower{a: a, topic: topic, group: group, filter: f, since: f.From, pulls: make(chan pulled), cursors: make(map[remoting.MessageQueue]*cursor)}
		if group != "" {
			w.filter.From = time.Time{}
		}
		defer w.wg.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		refresh := time.NewTicker(followRefresh)
		defer refresh.Stop()
		for ms, err := w.begin(ctx, n); ctx.Err() == nil; ms, err = w.next(ctx, refresh.C) {
			if admin.Partial(err) && !yield(message.Ext{}, err) { // first, since the caller may stop at one of the messages
				return
			}
			for _, m := range ms {
				if w.filter.covers(&m) && !yield(m, nil) {
					return
				}
			}
			if admin.Failed(err) {
				yield(message.Ext{}, err)
				return
			}
		}
	}
}

// A follower is the state of one Follow. Only Follow's goroutine touches it; each
// queue has at most one pull under way, which reports through pulls.
type follower struct {
	a       *admin.Admin
	topic   string
	group   string // at whose offsets it enters the queues, or ""
	filter  Filter
	since   time.Time // where a queue without a cursor is entered
	cursors map[remoting.MessageQueue]*cursor
	pulls   chan pulled
	wg      sync.WaitGroup
}

type cursor struct {
	queue   admin.QueueRef
	at      int64
	pulling bool
}

type pulled struct {
	cursor *cursor
	result client.PullResult
	err    error
}

// begin starts the pulls and returns the last n messages before them.
func (w *follower) begin(ctx context.Context, n int) ([]message.Ext, error) {
	start := time.Now()
	queues, listErr := w.queues(ctx)
	if !w.since.IsZero() || w.group != "" {
		return nil, errors.Join(listErr, w.resume(ctx, queues))
	}
	w.since = start
	for _, q := range queues {
		w.cursors[q.MessageQueue()] = &cursor{at: q.MaxOffset}
	}
	last, err := newest(ctx, w.a, queues, w.filter, n)
	slices.Reverse(last)
	return last, errors.Join(listErr, err, w.resume(ctx, queues))
}

// queues returns the queues that can be read, with an error for each broker that has vanished with others.
func (w *follower) queues(ctx context.Context) ([]admin.Queue, error) {
	queues, err := w.a.ReadableQueues(ctx, w.topic)
	if admin.Failed(admin.IgnoreNotFound(err)) {
		return queues, err
	}
	return queues, errors.Join(err, w.a.CheckVanished(ctx, admin.Reach{Topic: w.topic}))
}

// resume starts a pull for each of the queues that has none.
func (w *follower) resume(ctx context.Context, queues []admin.Queue) error {
	for _, q := range queues {
		c := w.cursors[q.MessageQueue()]
		if c == nil {
			at, err := w.entry(ctx, q)
			if err != nil {
				return err
			}
			c = &cursor{at: at}
			w.cursors[q.MessageQueue()] = c
		}
		if c.queue = q.QueueRef; !c.pulling {
			w.pull(ctx, c)
		}
	}
	return nil
}

// entry returns the offset at which the follower enters a queue.
func (w *follower) entry(ctx context.Context, q admin.Queue) (int64, error) {
	if w.group != "" {
		offsetOf := w.a.Client().CommittedOffset
		if w.filter.AsNewConsumer {
			offsetOf = w.a.Client().ConsumerOffset
		}
		if at, ok, err := offsetOf(ctx, w.group, q.MessageQueue()); ok || err != nil {
			return max(at, q.MinOffset), err
		}
	}
	rest, err := narrow(ctx, w.a, q, Filter{From: w.since})
	return rest.MinOffset, err
}

func (w *follower) pull(ctx context.Context, c *cursor) {
	c.pulling = true
	req := pullRequest(c.queue, c.at, readPage, w.filter)
	req.Hold = followHold
	w.wg.Go(func() {
		result, err := w.a.Client().Pull(ctx, req)
		select {
		case w.pulls <- pulled{c, result, err}:
		case <-ctx.Done():
		}
	})
}

// next waits for the end of a pull or for the next refresh.
func (w *follower) next(ctx context.Context, refresh <-chan time.Time) ([]message.Ext, error) {
	select {
	case <-ctx.Done():
		return nil, nil
	case <-refresh:
		queues, err := w.queues(ctx)
		return nil, passing(errors.Join(err, w.resume(ctx, queues)))
	case p := <-w.pulls:
		p.cursor.pulling = false
		// A pull that made no progress waits for the refresh, so it cannot spin.
		if p.err == nil && (p.result.Next != p.cursor.at || p.result.Status == client.PullNoNew) {
			p.cursor.at = p.result.Next
			w.pull(ctx, p.cursor)
		}
		return p.result.Messages, passing(p.err)
	}
}

// passing marks an error as Partial unless a broker rejects the request itself.
func passing(err error) error {
	if err == nil || admin.HasCode(err, remoting.CodeNoPermission) || admin.HasCode(err, remoting.CodeSubscriptionParseFailed) {
		return err
	}
	return admin.AsPartial(err)
}
