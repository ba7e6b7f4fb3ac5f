package ops

import (
	"cmp"
	"context"
	"slices"

	"github.com/gantrymq/gantry/internal/messaging/lite"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
)

// LitePopRequest asks for messages of the lite topics to which a client subscribes. Topic is their
// parent. QueueID, FromEnd and Ordered have no effect.
type LitePopRequest struct {
	PopRequest
	ClientID string
	// CanResubscribe says that the caller knows the client's set. If the broker has none, as
	// after a fail-over, the pop fails with membership.ErrNotSubscribed instead of waiting.
	CanResubscribe bool
}

// waitName returns the topic for which the pops of a lite client wait. No queue has that name, so
// only the registry wakes them.
func waitName(c lite.Client) string { return c.Parent + "/" + c.ID }

// PopLite is Pop for lite topics. It makes an ordered pop of each, so a lite topic is blocked until
// its batch is acknowledged or visible again, while the others go on.
func (b *Broker) PopLite(ctx context.Context, req LitePopRequest) (popwire.Result, error) {
	r, err := b.admitLitePop(&req)
	if err != nil {
		return popwire.Result{}, err
	}
	return b.poll(ctx, &req.PopRequest, r, func() (popwire.Result, error) {
		for ctx.Err() == nil {
			c, err := b.checkLitePop(&req)
			if err != nil {
				return popwire.Result{}, err
			}
			p := litePop{b: b, client: c, req: r}
			p.run()
			if len(p.res.Messages) > 0 {
				if p.hasBegun {
					b.awaitLiteBeginning(ctx)
				}
				return p.res, nil
			}
			p.res.Release()
			if p.err != nil || !p.res.Skipped || p.res.Rest == 0 {
				return p.res, p.err
			}
		}
		return popwire.Result{}, ctx.Err()
	})
}

func (b *Broker) hasLiteMessages(c lite.Client, attempt string) bool {
	for _, batch := range b.lites.BeginPop(c, attempt) {
		b.lites.PutBack(c, batch.Queue)
	}
	for {
		queue, ok := b.lites.Next(c)
		if !ok {
			return false
		}
		if !b.isAtEnd(c.Group, queue) && !b.pops.IsBlocked(c.Group, queue, attempt) {
			b.lites.PutBack(c, queue)
			return true
		}
	}
}

func (b *Broker) admitLitePop(req *LitePopRequest) (*pop.Request, error) {
	c, err := b.checkLitePop(req)
	if err != nil {
		return nil, err
	}
	req.QueueID, req.Ordered = -1, true
	r, err := b.admitPop(&req.PopRequest)
	if err != nil {
		return nil, err
	}
	r.Topic = waitName(c)
	return r, nil
}

// checkLitePop checks what may change while a pop waits.
func (b *Broker) checkLitePop(req *LitePopRequest) (lite.Client, error) {
	_, parentErr := b.LiteParent(req.Topic)
	c, g, err := b.LiteClient(req.Group, req.Topic, req.ClientID)
	if err := cmp.Or(b.checkMaster(), b.checkCaughtUp(), b.pops.CheckStarted(), parentErr, err); err != nil {
		return c, err
	}
	if _, _, err := b.checkReadable(req.Group, req.Topic); err != nil {
		return c, err
	}
	if g.Wildcard {
		b.lites.SubscribeAll(c.Group, c.Parent)
	} else if req.CanResubscribe && !b.lites.Knows(c) {
		return c, errorf(membership.ErrNotSubscribed, "this broker does not know the lite topics of client %s", c.ID)
	}
	return c, nil
}

// isAtEnd reports whether a group has nothing to pop in an LMQ. It creates no state, for most of a
// client's lite topics are idle or at other brokers.
func (b *Broker) isAtEnd(group, queue string) bool {
	first, end := b.QueueRange(queue, 0)
	off, _ := b.env.Offsets.Query(group, queue, 0)
	return first == end || message.QueueOffset(off) == end
}

// A litePop goes once through the candidates of a client.
type litePop struct {
	b      *Broker
	client lite.Client
	req    *pop.Request

	res     popwire.Result
	err     error // of one lite topic; it must not hold up the others
	batches []lite.Batch
	unread  []string // candidates to put back
	// hasBegun says that the group had no offset in one of the lite topics.
	hasBegun bool
}

func (p *litePop) run() {
	lites, most := p.b.lites, p.req.Max
	for _, batch := range lites.BeginPop(p.client, p.req.Attempt) {
		p.req.Max = min(len(p.res.Messages)+batch.Count, most) // newer messages must not crowd out the next batch
		p.take(batch.Queue)
	}
	p.req.Max = most
	repeated := len(p.res.Messages) > 0
	for !repeated && !p.isFull() {
		queue, ok := lites.Next(p.client)
		if !ok {
			break
		}
		p.take(queue)
	}
	p.res.Rest = int64(lites.PutBack(p.client, p.unread...))
	if len(p.batches) > 0 {
		lites.Delivered(p.client, p.req.Attempt, p.batches)
	}
}

// isFull reports whether the result has its number of messages, or has had to leave some.
func (p *litePop) isFull() bool {
	n := len(p.res.Messages)
	return n >= p.req.Max || n > 0 && len(p.unread) > 0
}

func (p *litePop) take(queue string) {
	if p.b.isAtEnd(p.client.Group, queue) {
		return
	}
	// A new message has made it a candidate again. The attempt id would get the batch a second time.
	if slices.ContainsFunc(p.batches, func(b lite.Batch) bool { return b.Queue == queue }) {
		p.unread = append(p.unread, queue)
		return
	}
	before := len(p.res.Messages)
	p.hasBegun = p.hasBegun || !p.b.HasOffset(p.client.Group, queue, 0)
	unread, err := p.b.pops.PopLite(&p.res, p.req, queue)
	p.err = cmp.Or(p.err, err)
	if unread {
		p.unread = append(p.unread, queue)
	}
	if n := len(p.res.Messages) - before; n > 0 {
		p.batches = append(p.batches, lite.Batch{Queue: queue, Count: n})
	}
}
