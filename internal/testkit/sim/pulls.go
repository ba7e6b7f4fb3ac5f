package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// faultsTopic is the topic that every plan has.
const faultsTopic = "Faults"

// The groups that read it differ in where they continue after an error.
const (
	steady   = "steady"   // keeps its offset, and reads from a slave while there is no master
	resuming = "resuming" // asks the master for its committed offset
)

// faultsReaders returns the readers of one queue of Faults, or for -1 those of all.
func faultsReaders(queue int) (readers []reader) {
	for q := range queues {
		if queue == q || queue < 0 {
			readers = append(readers, reader{Topic: faultsTopic, Group: steady, Queue: q}, reader{Topic: faultsTopic, Group: resuming, Queue: q})
		}
	}
	return readers
}

func (g *group) newFaultsMessage(queue int, producer string) *model.Message {
	m := &model.Message{ID: g.newID(faultsTopic), Topic: faultsTopic, Queue: queue, Producer: producer}
	if g.plan.works("pulls") {
		m.Readers = faultsReaders(queue)
	}
	return m
}

// startPulls starts a producer for each queue that follows the route, and one for each broker that
// ignores it, so that deposed masters keep getting messages.
func startPulls(g *group, c *crews) {
	for q := range queues {
		c.producers.start(worker, g.produce(q, "", 2))
	}
	for i, b := range g.machines {
		c.producers.start(worker, g.produce(i%queues, b.Addr, 4))
	}
	c.producers.start(worker, g.sendBursts(40, g.faultsSource))
	for _, r := range faultsReaders(-1) {
		c.consumers.start(worker, g.consume(r, g.accept))
	}
}

// rest waits for about so many paces. It returns false if ctx ends.
func (c *cluster) rest(ctx context.Context, paces int) bool {
	d := time.Duration(paces) * c.Pace
	return base.Sleep(ctx, d/2+rand.N(d))
}

func (g *group) produce(queue int, fixed string, paces int) work {
	return func(ctx context.Context, c *client) {
		for g.rest(ctx, paces) {
			addr := fixed
			if fixed == "" {
				addr = c.master()
			}
			m := g.newFaultsMessage(queue, fmt.Sprint("p", queue, "@", fixed))
			if g.send(c, addr, m, property(message.PropKeys, m.ID), drawSpaces(m)+rand.IntN(500)) != nil {
				g.rest(ctx, paces)
			}
		}
	}
}

// record runs the send of a message, and tells the ledger.
func (g *group) record(m *model.Message, send func() (model.Place, error)) error {
	g.ledger.Sending(m)
	place, err := send()
	if err != nil {
		g.ledger.Failed(m)
		return err
	}
	g.fail("", g.ledger.Acknowledged(m, place))
	g.checkDurableAt(confirmationOf(m), place.At)
	return nil
}

const producerGroup = "faults"

// send sends a message once. Its body is its id and some spaces.
func (g *group) send(c *client, addr string, m *model.Message, properties string, spaces int) error {
	_, err := g.sendForResponse(c, addr, m, properties, spaces)
	return err
}

// sendRequest returns a request without a body, in one of the two forms that clients use.
func sendRequest(h remoting.SendMessageRequest) *remoting.Command {
	switch {
	case rand.IntN(2) == 0:
		return remoting.NewRequest(remoting.ReqSendMessage, &h)
	case h.Batch:
		return remoting.NewRequest(remoting.ReqSendBatchMessage, &remoting.SendMessageRequestV2{SendMessageRequest: h})
	}
	return remoting.NewRequest(remoting.ReqSendMessageV2, &remoting.SendMessageRequestV2{SendMessageRequest: h})
}

// newSend notes what a message is sent with, and returns its request.
func (g *group) newSend(m *model.Message, properties string, spaces int) *remoting.Command {
	sent := g.describe(m, properties, len(m.ID)+spaces)
	req := sendRequest(remoting.SendMessageRequest{
		ProducerGroup: producerGroup, Topic: m.Topic, DefaultTopic: "TBW102", DefaultTopicQueueNums: queues, QueueID: int32(m.Queue),
		BornTimestamp: sent.born, Flag: markOf(m.ID), Properties: withWait(m, sent.properties),
	})
	req.Body = []byte(m.ID + strings.Repeat(" ", spaces))
	return req
}

// withWait adds WAIT=false to the properties of one message in four. Some clients always set that by mistake,
// so such a send is promised all that any other is.
func withWait(m *model.Message, p message.Properties) string {
	hasExactSize := m.Topic == ballast
	if markOf(m.ID)/8%4 == 0 && !hasExactSize {
		p = p.Set(message.PropWait, "false")
	}
	return string(p)
}

// sendForResponse is send for a caller that needs the response.
func (g *group) sendForResponse(c *client, addr string, m *model.Message, properties string, spaces int) (resp remoting.SendMessageResponse, err error) {
	err = g.record(m, func() (model.Place, error) {
		err := c.exchange(addr, g.newSend(m, properties, spaces), &resp)
		// The code has many causes, so only the remark tells. A master that stops has its own.
		if call.Code(err) == remoting.CodeServiceNotAvailable && strings.Contains(err.Error(), replica.ErrSlaveTimeout.Error()) {
			g.unreplicated.Add(1)
		}
		if err != nil {
			return model.Place{}, err
		}
		_, at, err := message.ParseOffsetID(resp.MsgID)
		return model.Place{Offset: resp.QueueOffset, At: int64(at)}, err
	})
	return resp, err
}

// inQueue returns the reader of one queue. The workloads name their readers by queue 0.
func inQueue(r reader, queue int) reader {
	r.Queue = queue
	return r
}

// newMessage returns one for any queue of the readers' topic.
func (g *group) newMessage(readers ...reader) *model.Message {
	return g.newMessageIn(rand.IntN(queues), readers...)
}

// newMessageIn counts the messages of each queue as those of one producer.
func (g *group) newMessageIn(queue int, readers ...reader) *model.Message {
	m := &model.Message{ID: g.newID(readers[0].Topic), Topic: readers[0].Topic, Queue: queue, Producer: fmt.Sprint("queue", queue)}
	for _, r := range readers {
		m.Readers = append(m.Readers, inQueue(r, queue))
	}
	return m
}

// newUnread returns a message for any queue of a topic that no group consumes.
func (g *group) newUnread(topic string) *model.Message {
	m := g.newMessage(reader{Topic: topic})
	m.Readers = nil
	return m
}

// mustWork fails the run if a request of a client has failed before the first fault. Nobody awaits
// what is not acknowledged, so a request that always fails would break no other promise.
func (g *group) mustWork(what string, err error) {
	if err != nil && g.isUndisturbed.Load() {
		g.fail(healing, fmt.Errorf("without a fault, %s fails: %w", what, err))
	}
}

// sendEvery returns a producer of a topic beside Faults. A message that fails is not awaited.
func (g *group) sendEvery(paces int, next func() (m *model.Message, properties string)) work {
	return func(ctx context.Context, c *client) {
		for g.rest(ctx, paces) {
			m, properties := next()
			g.sendBesideFaults(c, m, properties)
		}
	}
}

func (g *group) sendBesideFaults(c *client, m *model.Message, properties string) {
	g.delivering.RLock()
	defer g.delivering.RUnlock()
	addr := c.master()
	err := g.send(c, addr, m, properties, drawSpaces(m))
	if addr != "" || c.nameServer == "" { // a relay may still have a route from before this group had the topic
		g.mustWork("a send to "+m.Topic, err)
	}
}

// sendTo returns a producer of plain messages.
func (g *group) sendTo(readers ...reader) work {
	return g.sendEvery(4, func() (*model.Message, string) { return g.newMessage(readers...), "" })
}

// A listener gets a message that a reader has pulled from addr.
type listener func(c *client, addr string, r reader, m message.Ext)

func (g *group) accept(_ *client, _ string, r reader, m message.Ext) { g.receive(r, idOf(m)) }

// receive counts a message for the queue that it was sent to, also if it has come by a retry topic.
func (g *group) receive(r reader, id string) {
	if sent, ok := g.contentOf(id); ok {
		r.Queue = sent.queue
	}
	g.fail("", g.ledger.Received(r, id))
}

// pullChecked is a pull whose response the ledger checks.
func (g *group) pullChecked(c *client, addr string, r reader, offset int64) (messages []message.Ext, next int64, err error) {
	return g.checkPull(c, addr, r, c.newPull(addr, r, offset), offset, offset)
}

// pullAhead is pullChecked for a consumer that has processed only the messages before an earlier offset.
func (g *group) pullAhead(c *client, addr string, r reader, offset, processed int64) (messages []message.Ext, next int64, err error) {
	req := c.newPull(addr, r, offset)
	req.Ext.Set("commitOffset", fmt.Sprint(processed))
	if commits(req) {
		g.committedTo.raise(r, processed)
	} else {
		g.committedTo.raise(r, offset) // it becomes the first offset of a group that has none
	}
	return g.checkPull(c, addr, r, req, offset, processed)
}

func commits(pull *remoting.Command) bool {
	flags, _ := strconv.Atoi(pull.Ext.Value("sysFlag"))
	return flags&int(remoting.PullCommitOffset) != 0
}

func (g *group) checkPull(c *client, addr string, r reader, req *remoting.Command, offset, processed int64) (messages []message.Ext, next int64, err error) {
	asked := time.Now()
	if messages, next, err = c.pullBy(addr, req); err != nil {
		return messages, next, err
	}
	found := foundOf(messages)
	if commits(req) {
		g.ledger.Committed(r, processed, asked)
	}
	if len(found) > 0 && r.Group != inspector {
		g.ledger.DeliveredByPull(r, &model.Response{Group: r.Group, Member: c.name, From: g.nameOf(addr), Asked: asked, Found: found})
	}
	g.fail("", g.ledger.Pulled(r, offset, next, found))
	return messages, next, nil
}

func foundOf(messages []message.Ext) []model.Found {
	found := make([]model.Found, len(messages))
	for i, m := range messages {
		found[i] = model.Found{ID: idOf(m), Offset: int64(m.QueueOffset)}
	}
	return found
}

// onAllQueues returns a client that does some work for each queue of a reader, over the same connections.
func onAllQueues(r reader, ofQueue func(reader) work) work {
	return func(ctx context.Context, c *client) {
		var running sync.WaitGroup
		for q := range queues {
			running.Go(func() { ofQueue(inQueue(r, q))(ctx, c) })
		}
		running.Wait()
	}
}

func (g *group) consumeAll(r reader, handle listener) work {
	return onAllQueues(r, func(r reader) work { return g.consume(r, handle) })
}

// consume is a consumer that keeps its offset, unless its group is resuming. Like a push consumer, it
// often pulls again before the messages of the last pull count as processed, and commits only up to those.
func (g *group) consume(r reader, handle listener) work {
	return func(ctx context.Context, c *client) {
		addr, offset := "", int64(-1)
		if kept, ok := g.positions.Load(r); ok {
			offset = kept.(int64)
		}
		defer func() { g.positions.Store(r, offset) }()
		processed := offset
		for more := false; more && ctx.Err() == nil || g.rest(ctx, 5); {
			more = false
			if master := c.master(); master != "" && master != addr {
				addr = ""
			}
			var err error
			switch {
			case addr != "":
			case offset < 0 || r.Group == resuming:
				addr = c.master()
				offset, err = c.committedOffset(addr, r)
				processed = offset
			case r.Group == steady:
				addr = c.anyMember()
			default:
				addr = c.master()
			}
			if err != nil {
				addr, offset = "", -1
				continue
			}
			found, next, err := g.pullAhead(c, addr, r, offset, processed)
			if err != nil {
				addr = ""
				continue
			}
			if processed = next; len(found) > 0 && rand.IntN(2) == 0 {
				processed = min(offset, next)
			}
			// A limit may have ended the pull, so a consumer that is behind continues at once.
			offset, more = next, len(found) >= 4 || len(found) > 0 && time.Since(time.UnixMilli(found[len(found)-1].StoreTimestamp)) > 10*g.Pace
			for _, m := range found {
				handle(c, addr, r, m)
			}
		}
	}
}
