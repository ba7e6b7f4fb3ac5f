package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	gantry "github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// This file has the clients that do not wait for a response before their next request. A broker serves
// the sends or acks of one read together, in shared memory, and each must still get its own outcome.

// gatherTime is how long a gatheringConn waits for more requests.
const gatherTime = time.Millisecond

// A gatheringConn writes the requests of one moment together, so that they arrive in one read.
type gatheringConn struct {
	net.Conn

	mu         sync.Mutex
	pending    []byte
	isFlushing bool
}

func (c *gatheringConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending = append(c.pending, p...)
	if !c.isFlushing {
		c.isFlushing = true
		time.AfterFunc(gatherTime, c.flush)
	}
	return len(p), nil
}

func (c *gatheringConn) flush() {
	for {
		c.mu.Lock()
		data := c.pending
		c.pending, c.isFlushing = nil, len(data) > 0
		c.mu.Unlock()
		if len(data) == 0 {
			return
		}
		if _, err := c.Conn.Write(data); err != nil {
			_ = c.Close() // the client learns of it by its next read
		}
	}
}

// gathering returns w for a client of the user worker whose connections gather their requests.
func (g *group) gathering(w work) work {
	opts := remoting.ClientOptions{Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := g.world.Network().Dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return &gatheringConn{Conn: conn}, nil
	}}
	if g.plan.has(Users) {
		opts.Sign = worker.Sign
	}
	return func(ctx context.Context, _ *client) {
		c := &client{name: g.newClientName(), rpc: remoting.NewClient(opts), group: g}
		defer c.close()
		w(ctx, c)
	}
}

// A source makes the messages of one topic.
type source func(queue int) *model.Message

func (g *group) sourceFor(readers ...reader) source {
	return func(queue int) *model.Message { return g.newMessageIn(queue, readers...) }
}

func (g *group) faultsSource(queue int) *model.Message { return g.newFaultsMessage(queue, "") }

// sendBursts returns an asynchronous producer.
func (g *group) sendBursts(paces int, sources ...source) work {
	return g.gathering(func(ctx context.Context, c *client) {
		for g.rest(ctx, paces) {
			g.sendBurst(c, sources...)
		}
	})
}

// sendLastBursts lets every run have some bursts, whatever its workloads are. checkQueues reads them.
func (g *group) sendLastBursts() {
	g.gathering(func(_ context.Context, c *client) {
		for range 3 {
			g.sendBurst(c, g.faultsSource)
		}
	})(context.Background(), nil)
}

// sendBurst makes some requests at once: sends and batches for any of the topics and queues, one-way
// sends, and sends that must be rejected.
func (g *group) sendBurst(c *client, sources ...source) {
	addr := c.master()
	var sending sync.WaitGroup
	defer sending.Wait()
	for range 2 + rand.IntN(6) {
		from, producer := anyOf(sources...), g.newID("burst") // the requests have no order among each other
		newMessage := func(queue int) *model.Message {
			m := from(queue)
			m.Producer = producer
			return m
		}
		sending.Go(func() {
			switch lot := rand.IntN(10); {
			case lot == 0 && !g.plan.isHarmless():
				g.sendInvalid(c, addr)
			case lot == 1:
				g.sendOneway(c, addr, newMessage(rand.IntN(queues)))
			case lot < 6:
				g.mustWork("a batch in a burst", g.sendBatch(c, addr, 1+rand.IntN(3), newMessage))
			default:
				g.sendBesideFaults(c, newMessage(rand.IntN(queues)), "")
			}
		})
	}
}

// sendOneway sends a message that may or may not be stored.
func (g *group) sendOneway(c *client, addr string, m *model.Message) {
	g.delivering.RLock()
	defer g.delivering.RUnlock()
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	g.ledger.Sending(m)
	defer g.ledger.Failed(m)
	if addr != "" {
		g.mustWork("a one-way send", c.rpc.InvokeOneway(ctx, addr, g.newSend(m, "", drawSpaces(m))))
	}
}

// sendInvalid sends a message for a queue that does not exist, or a batch whose second message is a timer.
// The ledger is not told, so it fails the run if any of that is served.
func (g *group) sendInvalid(c *client, addr string) {
	id := g.newID("invalid")
	h, body := remoting.SendMessageRequest{ProducerGroup: producerGroup, Topic: faultsTopic, QueueID: 99}, []byte(id)
	if rand.IntN(2) == 0 {
		h.QueueID, h.Batch, body = rand.Int32N(queues), true, nil
		for _, properties := range []string{"", property(message.PropTimerDelaySec, 1)} {
			body, _ = message.AppendBatchItem(body, message.BatchItem{Body: []byte(id), Properties: message.Properties(properties)}) // it rejects only what is too large
		}
	}
	req := sendRequest(h)
	req.Body = body
	if c.exchange(addr, req, nil) == nil {
		g.fail(contents, fmt.Errorf("%s is acknowledged, with queueId=%d and batch=%v", id, h.QueueID, h.Batch))
	}
}

// commitTogether is a consumer that pulls all queues from its committed offsets, and then commits them at once.
func (g *group) commitTogether(of reader) work {
	return g.gathering(func(ctx context.Context, c *client) {
		for g.rest(ctx, 10) {
			addr := c.master()
			var commits []func()
			for q := range queues {
				r := inQueue(of, q)
				offset, err := c.committedOffset(addr, r)
				if err != nil {
					break
				}
				found, next, err := g.pullChecked(c, addr, r, offset)
				if err != nil {
					break
				}
				for _, m := range found {
					g.receive(r, idOf(m))
				}
				h := remoting.UpdateOffsetRequest{ConsumerGroup: r.Group, Topic: r.Topic, QueueID: int32(q), CommitOffset: next}
				commits = append(commits, func() { g.commitChecked(c, addr, r, &h) })
			}
			atOnce(commits)
		}
	})
}

// commitChecked commits the offset of a group's only member. Before the first fault, the broker must then have it.
func (g *group) commitChecked(c *client, addr string, r reader, h *remoting.UpdateOffsetRequest) {
	err := c.ask(addr, remoting.ReqUpdateConsumerOffset, h, "", nil)
	if g.mustWork("a commit", err); err != nil || !g.isUndisturbed.Load() {
		return
	}
	if offset, err := c.committedOffset(addr, r); err == nil && offset != h.CommitOffset && g.isUndisturbed.Load() {
		g.fail(changes, fmt.Errorf("without a fault, %v has committed %d, and is at %d", r, h.CommitOffset, offset))
	}
}

// acknowledgeAtOnce sends an ack for each message. One among them that names no message must fail alone.
func (g *group) acknowledgeAtOnce(c *client, addr string, r reader, flights []flight) error {
	var acks []func()
	errs := make([]error, len(flights))
	for i, f := range flights {
		acks = append(acks, func() { errs[i] = g.acknowledge(c, addr, r, f) })
	}
	if len(flights) > 0 && rand.IntN(4) == 0 && !g.plan.isHarmless() {
		h := flights[0].Handle
		h.Start, h.Offset = h.Start+1<<30, h.Offset+1<<30
		acks = append(acks, func() {
			if c.exchange(addr, gantry.AckRequest(r.Group, r.Topic, h), nil) == nil && g.isUndisturbed.Load() {
				g.fail(settling, fmt.Errorf("%v has acknowledged the offset %d, which is beyond its queue", r, h.Offset))
			}
		})
	}
	atOnce(shuffled(acks))
	return errors.Join(errs...)
}

func atOnce(requests []func()) {
	var running sync.WaitGroup
	for _, request := range requests {
		running.Go(request)
	}
	running.Wait()
}
