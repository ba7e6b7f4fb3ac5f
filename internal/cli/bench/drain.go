package bench

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/remoting"
)

// A backlog is the range of a queue that a run has written.
type backlog struct {
	queue    remoting.MessageQueue
	from, to int64
}

// drain sends the messages of l, and measures pulling them with one caller for each
// queue. It commits no offset.
func (s *sender) drain(ctx context.Context, c *client.Client, l Load) (Result, error) {
	backlogs, err := s.fill(ctx, l)
	if err != nil {
		return Result{}, err
	}
	for _, b := range backlogs { // waits until all is dispatched
		if _, err := (backlog{b.queue, b.to - 1, b.to}).pull(ctx, c); err != nil {
			return Result{}, err
		}
	}
	var pulled atomic.Int64
	before := usageOf(l.PID)
	err = base.Parallel(ctx, len(backlogs), len(backlogs), func(_, i int) error {
		n, err := backlogs[i].pull(ctx, c)
		pulled.Add(int64(n))
		return err
	})
	return before.result(int(pulled.Load())), err
}

func (s *sender) fill(ctx context.Context, l Load) (backlogs []backlog, err error) {
	index := make(map[remoting.MessageQueue]int)
	perCall := min(batchSize, max(1, 1<<20/l.Size))
	for first := 0; first < l.Messages; first += perCall {
		n := min(perCall, l.Messages-first)
		res, err := s.p.SendBatch(ctx, s.messages(first, n))
		if err := stored(res, err); err != nil {
			return nil, err
		}
		if _, ok := index[res.Queue]; !ok {
			index[res.Queue] = len(backlogs)
			backlogs = append(backlogs, backlog{queue: res.Queue, from: res.QueueOffset})
		}
		backlogs[index[res.Queue]].to = res.QueueOffset + int64(n)
	}
	return backlogs, nil
}

// pull reads the backlog and returns the number of messages.
func (b backlog) pull(ctx context.Context, c *client.Client) (n int, err error) {
	const pause, patience = 10 * time.Millisecond, time.Minute
	for at, waited := b.from, time.Duration(0); at < b.to; {
		res, err := c.Pull(ctx, client.PullRequest{Group: group, Queue: b.queue, Offset: at})
		switch {
		case err != nil:
			return n, err
		case res.Status == client.PullFound && res.Next > at:
			at, n = res.Next, n+len(res.Messages)
		case waited > patience:
			return n, fmt.Errorf("pull of %v at offset %d: %v", b.queue, at, res.Status)
		default:
			base.Sleep(ctx, pause)
			waited += pause
		}
	}
	return n, nil
}
