package ops

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/messaging/throttle"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/settings"
)

// MaxPopWait bounds the long poll of a pop.
const MaxPopWait = 2 * time.Minute

// Pop delivers messages, and waits up to req.Wait if there are none. They are redelivered after
// req.Invisible unless they are acknowledged. The wait also covers that for memory: a pop that gets
// none finds nothing. The caller returns the Loan of the result.
//
// A caller that must not wait sets req.NoWait, and may then get pop.ErrHeld or pop.ErrWouldWait in
// place of a result. PopKeepsUp tells whether that is worth trying.
func (b *Broker) Pop(ctx context.Context, req pop.Request) (popwire.Result, error) {
	c := &popCall{b: b, ctx: ctx, req: req}
	if err := b.admitPop(&c.req); err != nil {
		return popwire.Result{}, err
	}
	// A group with a limit may be held without a call of popNow, which begins its queues otherwise.
	if !req.NoWait && !req.Lite && b.limits.Group(req.Group) != nil {
		if err := b.offsets.BeginPop(ctx, &c.req); err != nil {
			return popwire.Result{}, err
		}
	}
	if mayPoll := !req.NoWait || req.Later != nil; mayPoll {
		c.wait = b.popWait(req.Wait, req.MaxMessages <= 0)
		c.end = b.uptime() + cmp.Or(max(c.wait.For, 0), shortPatience)
	}
	if req.Later != nil {
		c.wait.Resume = c.resume
	}
	return c.run()
}

// A popCall is a pop from its admission to its result. One goroutine at a time has it, and req.NoWait
// says whether that goroutine must not wait.
type popCall struct {
	b    *Broker
	ctx  context.Context
	req  pop.Request
	wait pop.Wait
	turn *throttle.Turn // in a limited group; nil unless the pop waits for a grant
	end  time.Duration  // the uptime at which it stops waiting for memory

	res popwire.Result // of the last try
	err error
}

// run tries until the pop has its result, or until this goroutine may do no more for it. After
// pop.ErrHeld another goroutine may have c.
func (c *popCall) run() (popwire.Result, error) {
	if !c.req.NoWait { // only such a goroutine asks for a turn, and it keeps c to the end
		defer c.endTurn(nil)
	}
	switch err := c.b.pops.Await(c.ctx, &c.req, c.wait, c.try); {
	case err == pop.ErrWouldWait && c.req.Later != nil:
		go c.continueWaiting()
		return popwire.Result{}, pop.ErrHeld
	case err == pop.ErrWouldWait, err == pop.ErrHeld:
		return popwire.Result{}, err
	default:
		return c.finish(err)
	}
}

// resume implements pop.Wait.Resume. The goroutine of the send that has woken the pop continues it if it can.
func (c *popCall) resume(isWoken bool) {
	if !isWoken || !c.b.AfterSend(c.continueHeld) {
		go c.continueWaiting()
	}
}

// continueHeld runs a pop whose caller has got pop.ErrHeld.
func (c *popCall) continueHeld() {
	if res, err := c.run(); err != pop.ErrHeld {
		c.req.Later(res, err)
	}
}

// continueWaiting is continueHeld on a goroutine of the pop's own.
func (c *popCall) continueWaiting() {
	c.req.NoWait = false
	c.continueHeld()
}

// finish counts the result of the last try, and returns it.
func (c *popCall) finish(waitErr error) (popwire.Result, error) {
	b, size := c.b, 0
	for _, m := range c.res.Messages {
		size += len(m.Record)
	}
	err := cmp.Or(c.err, waitErr)
	if err == nil {
		b.env.Observer.Pulled(c.req.Group, c.req.Topic, len(c.res.Messages), size)
	}
	if len(c.res.Messages) == 0 && c.req.Asker != nil && c.req.Filter != nil {
		c.res.Stalled = b.referee.Stalled(c.req.Group, c.req.Topic, b.readQueues(c.req.Topic))
	}
	return c.res, err
}

// try is the pop.Try of a pop. It takes what the group's limit and the memory allow.
func (c *popCall) try() (done, more bool) {
	if c.req.NoWait {
		return c.tryWithoutWaiting()
	}
	for again := true; again; {
		c.res, c.err = c.takeInTurn()
		again, c.err = c.b.borrowFor(c.ctx.Done(), &c.req.Memory, c.end, &c.res, c.err)
		// Retries that are held back come again, so there may be no end to them.
		if c.b.withholdPopped(c.ctx, &c.req, &c.res) || c.b.withholdExhausted(c.ctx, &c.req, &c.res) {
			again = c.b.uptime() < c.end
		}
	}
	if errors.Is(c.err, base.ErrNoMemory) {
		c.err = nil
		return true, true
	}
	done = c.err != nil || len(c.res.Messages) > 0
	return done, c.err != nil || (done && c.res.Rest > 0) || c.turn != nil
}

// tryWithoutWaiting leaves out the steps of try that may wait: for a turn, for memory and for dead
// letters. A pop that needs one of them, or that fails, is left to a try that may wait.
func (c *popCall) tryWithoutWaiting() (done, more bool) {
	req := &c.req
	if req.Lite || req.Withholds != nil || !c.b.PopKeepsUp(req.Group, req.Topic, req.QueueID) {
		return false, true
	}
	var err error
	c.res, err = c.take()
	isDenied, loan := req.Memory.Denied(), req.Memory.Take()
	if len(c.res.Messages) > 0 {
		c.res.Loan = loan
		return true, c.res.Rest > 0
	}
	loan.Return()
	return false, err != nil || isDenied || c.res.Rest > 0
}

// takeInTurn is take with req.MaxMessages lowered to what the group's limit allows.
//
// A pop that has to wait is made once for no message. That checks it, and fixes where a new group
// begins, which would otherwise skip what is sent during a pause.
func (c *popCall) takeInTurn() (popwire.Result, error) {
	b, req := c.b, &c.req
	if c.turn == nil {
		g := b.limits.Group(req.Group)
		if g == nil || req.MaxMessages <= 0 {
			return c.take()
		}
		c.turn = g.Ask(throttle.Reader{Addr: req.Holder.Addr, ClientID: req.Holder.ClientID, Topic: req.WaitName(), QueueID: req.QueueID}, req.MaxMessages, req.Waker())
	} else if c.turn.Granted() == 0 && b.IsMaster() {
		return popwire.Result{}, nil
	}
	wanted, granted := req.MaxMessages, c.turn.Granted()
	req.MaxMessages = granted
	res, err := c.take()
	req.MaxMessages = wanted
	if granted > 0 {
		c.endTurn(res.Messages)
	}
	return res, err
}

func (c *popCall) endTurn(delivered []popwire.Message) {
	if c.turn == nil {
		return
	}
	n := 0
	for _, m := range delivered {
		n += messagesIn(m.Record)
	}
	c.turn.End(n)
	c.turn = nil
}

func (c *popCall) take() (popwire.Result, error) {
	if c.req.Lite {
		return c.b.popLiteNow(c.ctx, &c.req)
	}
	return c.b.popNow(c.ctx, &c.req)
}

// popNow pops without long polling. It tries again as long as a pop only skipped messages and the
// queues have more.
func (b *Broker) popNow(ctx context.Context, req *pop.Request) (popwire.Result, error) {
	leave, err := b.enterTopic(ctx, req.Topic, req.NoWait)
	if err != nil {
		return popwire.Result{}, err
	}
	defer leave()
	for ctx.Err() == nil {
		if err := cmp.Or(b.checkMaster(), b.checkCaughtUp()); err != nil {
			return popwire.Result{}, err
		}
		// Group and topic may be deleted or changed while a pop waits.
		if _, ok := b.env.Groups.Get(req.Group); !ok {
			return popwire.Result{}, errorf(ErrNoGroup, "subscription group [%s] was deleted", req.Group)
		}
		group, _, err := b.checkReadable(req.Group, req.Topic)
		if err != nil {
			return popwire.Result{}, err
		}
		req.ByKey = b.IsOrderedByKey(group, req.Topic)
		if !b.followGroupInPop(req, group, false) {
			return popwire.Result{Skipped: true, Rest: 1}, nil // see pop.Tracker.Pop
		}
		if err := b.offsets.BeginPop(ctx, req); err != nil { // the topic may get queues while a pop waits
			return popwire.Result{}, err
		}
		if res, err := b.popOnce(ctx, req); err != nil || len(res.Messages) > 0 || res.Rest == 0 || !res.Skipped || req.NoWait {
			return res, err
		}
	}
	return popwire.Result{}, ctx.Err()
}

// popOnce calls the tracker once.
func (b *Broker) popOnce(ctx context.Context, req *pop.Request) (popwire.Result, error) {
	if ctx.Err() != nil {
		return popwire.Result{}, ctx.Err()
	}
	if !req.NoWait && b.pops.Rest(req.Group, req.Topic) > backlogLag {
		turn, ok := b.backlogs.enter(ctx.Done())
		if !ok {
			return popwire.Result{}, ctx.Err()
		}
		defer b.backlogs.leave(turn)
		req.Cold = &base.ColdRead{BeforeWait: func() { b.backlogs.pass(turn) }}
	}
	return b.pops.Pop(req)
}

// popLiteNow is popNow for lite topics. It makes an ordered pop of each, so a lite topic is blocked
// until its batch is acknowledged or visible again, while the others continue.
func (b *Broker) popLiteNow(ctx context.Context, req *pop.Request) (popwire.Result, error) {
	for ctx.Err() == nil {
		c, err := b.checkLitePop(req)
		if err != nil {
			return popwire.Result{}, err
		}
		res, hasBegun, err := b.lites.Pop(c, req)
		if len(res.Messages) > 0 {
			if hasBegun {
				b.awaitLiteBeginning(ctx)
			}
			return res, nil
		}
		res.Release()
		if err != nil || !res.Skipped || res.Rest == 0 {
			return res, err
		}
	}
	return popwire.Result{}, ctx.Err()
}

func (b *Broker) popWait(d time.Duration, watch bool) pop.Wait {
	cfg := b.env.Settings()
	if !settings.LongPolling.Of(cfg) {
		d = min(d, settings.ShortPolling.Of(cfg))
	}
	return pop.Wait{
		For: min(d, MaxPopWait), Watch: watch,
		MaxInLine: int(settings.PopPollingSize.Of(cfg)), MaxInAll: int(settings.MaxPopPollingSize.Of(cfg)),
	}
}
