package cli

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

const (
	popWait  = 15 * time.Second // of one request that waits for messages
	popPause = time.Second      // after a failure, and between looks at the route
)

// A pop takes up to widestPop messages of a backlog only for a quick reader of the output, because a slow one would hold
// them beyond their invisible time. Any reader seems quick until the pipes to it are full, which pipeBytes exceeds.
const widestPop, pipeBytes = 256, 256 << 10

// popper is "receive --pop". It takes only messages that it will print: it waits
// with requests that take nothing, and pops at one broker at a time.
type popper struct {
	*receiver
	c   *client.Client
	req remoting.PopMessageRequest
	// quickBytes counts what was printed since a pop's messages last took more than a hundredth of their invisible time. It is guarded by mu.
	quickBytes int64
}

// announce makes the brokers create the group, so that its beginning can be committed.
// Failures show again in run.
//
// It also finds out whether the group is ordered by queue. The pops must then be ordered too, because such a
// group reads no retry topic, where an unordered pop would leave the messages that are not printed.
func (p *popper) announce(ctx context.Context) {
	route, err := p.c.Route(ctx, p.req.Topic)
	if err != nil {
		return
	}
	for _, broker := range route.Brokers() {
		addr, err := route.Master(broker)
		if err != nil || p.c.AwaitMessages(ctx, addr, broker, p.req.ConsumerGroup, p.req.Topic, false, 0) != nil {
			continue
		}
		// The group exists now, so this request only returns it. Unlike the usual one, it needs no permission beyond sub.
		g, err := ownreq.CreateOrderedGroup.Call(ctx, admin.New(p.c).Invoke, addr, remoting.GroupRequest{Group: p.req.ConsumerGroup})
		p.req.Order = p.req.Order || (err == nil && g.ConsumeMessageOrderly)
	}
}

// run pops at all brokers of the topic until the receiver has enough.
func (p *popper) run(ctx context.Context, idle time.Duration) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		var known []string
		for more := true; more; more = base.Sleep(ctx, popPause) {
			route, err := p.c.Route(ctx, p.req.Topic)
			if err != nil {
				continue
			}
			for _, q := range route.ReadQueues() {
				if !slices.Contains(known, q.BrokerName) {
					known = append(known, q.BrokerName)
					wg.Go(func() { p.follow(ctx, q.BrokerName) })
				}
			}
		}
	})
	p.wait(ctx, idle)
	cancel()
	wg.Wait()
}

// follow pops at one broker until ctx ends. A rejection ends the command; a broker that
// is away is tried again.
func (p *popper) follow(ctx context.Context, broker string) {
	for failing := false; ctx.Err() == nil; {
		err := p.round(ctx, broker)
		if refusesPop(err) {
			p.fail(err)
			return
		}
		if err != nil && ctx.Err() == nil {
			if !failing {
				p.mu.Lock()
				p.a.note("%v; trying again", err)
				p.mu.Unlock()
			}
			base.Sleep(ctx, popPause)
		}
		failing = err != nil
	}
}

// passingCodes reject a popper only for a while. A deleted topic may be created again, and then lacks the
// queue or the offset of a message that is acknowledged late.
var passingCodes = []int32{
	remoting.CodeSystemBusy, remoting.CodeServiceNotAvailable, remoting.CodeTopicNotExist, remoting.CodeMessageIllegal, remoting.CodeNoMessage,
}

func refusesPop(err error) bool {
	e, ok := errors.AsType[*remoting.Error](err)
	return ok && !slices.Contains(passingCodes, e.Code)
}

// checkTopic fails a run that has ended for lack of messages while its topic is deleted.
func (p *popper) checkTopic(ctx context.Context) {
	if ctx.Err() != nil || p.max > 0 && p.count >= p.max {
		return
	}
	if _, err := admin.New(p.c).Route(ctx, p.req.Topic); errors.Is(err, admin.ErrNotFound) {
		p.fail(err)
	}
}

// round pops until there are no messages, and then waits for more.
func (p *popper) round(ctx context.Context, broker string) error {
	route, err := p.c.Route(ctx, p.req.Topic)
	if err != nil {
		return err
	}
	addr, err := route.Master(broker)
	if err != nil {
		return err
	}
	if err := p.drain(ctx, addr, broker); err != nil {
		return err
	}
	return p.c.AwaitMessages(ctx, addr, broker, p.req.ConsumerGroup, p.req.Topic, p.req.Order, popWait)
}

// drain pops until there are no messages. The ack of a pop shares a round trip with the next pop.
func (p *popper) drain(ctx context.Context, addr, broker string) (err error) {
	steady := context.WithoutCancel(ctx) // Ctrl-C interrupts no pop or ack, or printed messages would come again
	awaitAck := func() error { return nil }
	for more := true; more && err == nil && ctx.Err() == nil; {
		var printed []popwire.Handle
		printed, err = p.take(steady, addr, broker)
		awaitEarlierAck := awaitAck
		awaitAck = p.c.BeginAck(steady, addr, p.req.ConsumerGroup, p.req.Topic, printed...)
		more, err = len(printed) > 0, cmp.Or(err, awaitEarlierAck())
	}
	return cmp.Or(err, awaitAck())
}

// take pops as many messages as are still wanted, and returns the handles of those that it has printed.
func (p *popper) take(ctx context.Context, addr, broker string) (printed []popwire.Handle, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ended {
		return nil, nil
	}
	most := popwire.MaxMessages
	if p.quickBytes > pipeBytes {
		most = widestPop
	}
	if p.max > 0 {
		most = min(most, p.max-p.count)
	}
	req := p.req
	req.MaxMsgNums = int32(min(most, popwire.MaxMessages))
	res, err := p.c.Pop(ctx, addr, broker, &req, remoting.Field{Name: ownfield.MaxOfBacklog, Value: strconv.Itoa(most)}, remoting.Field{Name: ownfield.ByCommand, Value: "true"})
	items := make([]message.Ext, 0, len(res.Messages))
	printed = make([]popwire.Handle, 0, len(res.Messages))
	for _, m := range res.Messages {
		var unpacked []message.Ext
		if unpacked, err = client.Unpack(m, req.Topic); err != nil {
			break
		}
		items, printed = append(items, unpacked...), append(printed, m.Handle)
	}
	began := time.Now()
	for len(items) > 0 && p.err == nil {
		items = items[p.printLocked(items...):]
		p.quickBytes += int64(len(p.text))
	}
	if time.Since(began).Milliseconds() > req.InvisibleTime/100 {
		p.quickBytes = 0
	}
	if p.err != nil { // all are delivered again
		return nil, err
	}
	return printed, err
}
