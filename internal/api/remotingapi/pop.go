package remotingapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base/jsonscan"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

const (
	// A pop is answered answerEarly before the end of its poll time. One that arrives
	// abandonedAfter behind that end takes no messages: its client has given up.
	answerEarly    = 50 * time.Millisecond
	abandonedAfter = 500 * time.Millisecond
	// fetchWait is how long a peek, or a pop without a poll time, waits for the archive.
	fetchWait = time.Second

	initFromEnd = 1 // PopMessageRequest.InitMode
)

// fromMillis converts a time that a client sent. Absurd values stay absurd instead of overflowing.
func fromMillis(ms int64) time.Duration {
	const most = math.MaxInt64 / 4 / int64(time.Millisecond)
	return time.Duration(min(max(ms, -most), most)) * time.Millisecond
}

// pollTimeLeft returns what is left of the poll time of a request.
func (a *API) pollTimeLeft(bornTime, pollTime int64) time.Duration {
	now := a.Now()
	return fromMillis(pollTime) - max(fromMillis(now-cmp.Or(bornTime, now)), 0)
}

// answerOrPoll returns what try finds at once. If that is nothing, another goroutine
// calls try with the time to wait, so the request counts as held and not as running.
func (a *API) answerOrPoll(c *remoting.Conn, cmd *remoting.Command, left time.Duration, try func(wait time.Duration) (resp *remoting.Command, found bool)) *remoting.Command {
	began := time.Now()
	first, found := try(0)
	if !found {
		left -= time.Since(began) // it may have waited for its group's first offsets
	}
	if found || left <= answerEarly || cmd.IsOneway() {
		return first
	}
	a.polls.Go(func() {
		resp, _ := try(left - answerEarly)
		if a.endsWithSwitch(cmd, resp) {
			resp = first
		}
		cmd.MarkLongPoll()
		_ = c.QueueReply(cmd, resp) // it fails when the connection has closed
		c.Flush()
	})
	return remoting.Later
}

// popMessage answers 200050 POP_MESSAGE.
func (a *API) popMessage(_ context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	var h remoting.PopMessageRequest
	if err := remoting.DecodeHeader(cmd.Ext, &h); err != nil {
		return nil, err
	}
	left := a.pollTimeLeft(h.BornTime, h.PollTime)
	if left < -abandonedAfter {
		resp := popResponse(&h, &popwire.Result{}, nil)
		resp.Remark = fmt.Sprintf("the broker[%s] pop message is timeout too much", settings.Advertise.Of(a.Settings()))
		return resp, nil
	}
	withholds, err := a.Access.Screen(c, cmd, h.Topic)
	if err != nil {
		return nil, err
	}
	traits := groupTraits(cmd)
	ctx, req := c.Context(), pop.Request{
		Group: h.ConsumerGroup, Topic: h.Topic, QueueID: h.QueueID, MaxMessages: int(h.MaxMsgNums),
		Invisible: fromMillis(h.InvisibleTime), FromEnd: h.InitMode == initFromEnd,
		ExpressionType: h.ExpType, Expression: h.Exp, Ordered: h.Order, AttemptID: h.AttemptID, Borrower: c.Borrower(),
		Holder: a.beginPop(c, cmd, h.ConsumerGroup), GroupByKey: traits.ByKey, GroupByTopic: traits.ByTopic, Consumer: a.consumerOf(c, cmd, &h),
		ByCommand: cmd.Ext.Value(ownfield.ByCommand) == "true",
		Withholds: withholds,
	}
	if most, ok := jsonscan.FieldInt(cmd.Ext.Value(ownfield.MaxOfBacklog), 32); ok {
		req.MaxOfBacklog = int(most)
	}
	if req.Consumer != nil { // one that is a member is a push consumer; RocketMQ's proxy is none
		id, _ := a.Clients.Members.MemberAt(req.Group, req.Topic, req.Holder.Addr)
		req.Holder.ClientID, req.Holder.Push = popwire.HolderID(id), id != ""
	}
	if cmd.IsInline() {
		req.Wait = max(left-answerEarly, 0)
		return a.popOrHold(ctx, c, cmd, &h, req), nil
	}
	return a.popAndWait(ctx, c, cmd, &h, req, left), nil
}

// popKeepsUp reports whether cmd is a long poll that can be served on the goroutine that reads the connection.
func (a *API) popKeepsUp(cmd *remoting.Command) bool {
	pollTime, _ := jsonscan.FieldInt(cmd.Ext.Value("pollTime"), 64) // the handler reports an error
	queueID, _ := jsonscan.FieldInt(cmd.Ext.Value("queueId"), 32)
	_, lost := popwire.SplitPopIDs(cmd.Ext.Value(ownfield.PopIDs))
	isPlain := fromMillis(pollTime) > answerEarly && !cmd.IsOneway() && cmd.Ext.Value("order") != "true" && len(lost) == 0
	return isPlain && a.Ops.PopKeepsUp(cmd.Ext.Value("consumerGroup"), cmd.Ext.Value("topic"), int32(queueID))
}

// popOrHold serves a pop on a goroutine that must not wait.
func (a *API) popOrHold(ctx context.Context, c *remoting.Conn, cmd *remoting.Command, h *remoting.PopMessageRequest, req pop.Request) *remoting.Command {
	a.polls.Add(1)
	req.NoWait = true
	req.Later = func(res popwire.Result, err error) {
		defer a.polls.Done()
		resp := popResponse(h, &res, err)
		if a.endsWithSwitch(cmd, resp) {
			resp = popResponse(h, &popwire.Result{}, nil)
		}
		cmd.MarkLongPoll()
		_ = c.QueueReply(cmd, resp) // it fails when the connection has closed
		c.Flush()
	}
	res, err := a.Ops.Pop(ctx, req)
	if errors.Is(err, pop.ErrHeld) {
		return remoting.Later
	}
	a.polls.Done()
	return popResponse(h, &res, err)
}

// popAndWait serves a pop on a goroutine that may wait. left is the rest of its poll time.
func (a *API) popAndWait(ctx context.Context, c *remoting.Conn, cmd *remoting.Command, h *remoting.PopMessageRequest, req pop.Request, left time.Duration) *remoting.Command {
	fetching := false
	try := func(wait time.Duration) (*remoting.Command, bool) {
		req.Wait = wait
		res, err := a.Ops.Pop(ctx, req)
		found := err != nil || len(res.Messages) > 0
		fetching = res.Fetching && !found
		return popResponse(h, &res, err), found
	}
	serve := func() *remoting.Command {
		resp := a.answerOrPoll(c, cmd, left, try)
		if h.PollTime <= 0 && fetching {
			resp = a.answerOrPoll(c, cmd, fetchWait, try)
		}
		return resp
	}
	if !a.Ops.Offsets().PopMayWait(h.ConsumerGroup, h.Topic, h.QueueID) {
		return serve()
	}
	// The first pops of many queues must not take the places of other requests while they wait.
	a.polls.Go(func() {
		if resp := serve(); resp != remoting.Later {
			_ = c.Reply(cmd, resp) // it fails when the connection has closed
		}
	})
	return remoting.Later
}

// beginPop frees the lost pops that a pop names, and returns its client.
func (a *API) beginPop(c *remoting.Conn, cmd *remoting.Command, group string) pop.Holder {
	popID, lost := popwire.SplitPopIDs(cmd.Ext.Value(ownfield.PopIDs))
	if len(lost) > 0 {
		a.Ops.FreeLostPops(group, lost)
	}
	id := strings.Clone(popwire.HolderID(cmd.Ext.Value(ownfield.ClientID)))
	return pop.Holder{Addr: c.RemoteAddr(), ClientID: id, Push: cmd.Ext.Value(ownfield.Push) == "true", IsShared: cmd.Ext.Value(ownfield.Shared) == "true", PopID: popID}
}

// popStatus returns the response to a pop without header and body.
func popStatus(res *popwire.Result, err error) *remoting.Command {
	switch {
	case err != nil && !errors.Is(err, context.Canceled): // a pop that endPops has ended has found nothing
		return errorResponse(err)
	case len(res.Messages) == 0:
		return remoting.NewResponse(remoting.CodePollingTimeout, store.NoMessageInQueue.String())
	}
	return remoting.NewResponse(remoting.CodeSuccess, store.Found.String())
}

// popResponse gives errors the header too: Java's client reads it after POLLING_FULL.
func popResponse(req *remoting.PopMessageRequest, res *popwire.Result, err error) *remoting.Command {
	resp := popStatus(res, err)
	body, offsets := res.Encode(req.Topic)
	h := &remoting.PopMessageResponse{
		PopTime: res.Time, InvisibleTime: req.InvisibleTime, RestNum: res.Rest,
		StartOffsetInfo: offsets.Starts, MsgOffsetInfo: offsets.Messages, OrderCountInfo: offsets.Repeats,
	}
	if req.Order {
		h.ReviveQid = popwire.OrderedQueue
	}
	setPopHeader(resp, h, res)
	resp.SetRelease(res.Release)
	resp.SetLoan(res.Loan)
	resp.Body = body
	return resp
}

// setPopHeader gives the response to a pop its header, and Gantry's fields if it needs any.
func setPopHeader(resp *remoting.Command, h remoting.Header, res *popwire.Result) {
	switch {
	case res.Stalled:
		resp.SetHeader(h)
		resp.Ext.Set(ownfield.Stalled, "true")
	case res.Alone:
		resp.SetHeader(h)
		resp.Ext.Set(ownfield.Alone, "true")
	default:
		resp.SetTyped(h)
	}
}

// popLite answers 200070 POP_LITE_MESSAGE.
func (a *API) popLite(_ context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	var h remoting.PopLiteRequest
	if err := remoting.DecodeHeader(cmd.Ext, &h); err != nil {
		return nil, err
	}
	left := a.pollTimeLeft(h.BornTime, h.PollTime)
	if left < -abandonedAfter {
		return litePopResponse(&h, &popwire.Result{}, nil), nil
	}
	req := pop.Request{
		Lite: true, ClientID: h.ClientID, CanResubscribe: cmd.Ext.Value(ownfield.CanResubscribe) == "true",
		Group: h.ConsumerGroup, Topic: h.Topic, MaxMessages: int(h.MaxMsgNum), Invisible: fromMillis(h.InvisibleTime), AttemptID: h.AttemptID,
		ExpressionType: cmd.Ext.Value("expType"), Expression: cmd.Ext.Value("exp"), // only Gantry's proxy sends them
		Borrower: c.Borrower(), Holder: a.beginPop(c, cmd, h.ConsumerGroup),
	}
	return a.answerOrPoll(c, cmd, left, func(wait time.Duration) (*remoting.Command, bool) {
		req.Wait = wait
		res, err := a.Ops.Pop(c.Context(), req)
		defer res.Release()
		return litePopResponse(&h, &res, err), err != nil || len(res.Messages) > 0
	}), nil
}

func litePopResponse(req *remoting.PopLiteRequest, res *popwire.Result, err error) *remoting.Command {
	resp := popStatus(res, err)
	h := &remoting.PopLiteResponse{PopTime: res.Time, InvisibleTime: req.InvisibleTime, ReviveQid: popwire.OrderedQueue}
	resp.Body, h.OrderCountInfo = res.EncodeLite(req.Topic)
	setPopHeader(resp, h, res)
	resp.SetLoan(res.Loan)
	return resp
}

// peekMessage answers 200052 PEEK_MESSAGE.
func (a *API) peekMessage(ctx context.Context, c *remoting.Conn, cmd *remoting.Command, h *remoting.PeekMessageRequest) (*remoting.Command, error) {
	withholds, err := a.Access.Screen(c, cmd, h.Topic)
	if err != nil {
		return nil, err
	}
	res, err := a.Ops.Peek(ctx, pop.Request{Group: h.ConsumerGroup, Topic: h.Topic, QueueID: h.QueueID, MaxMessages: int(h.MaxMsgNums), Wait: fetchWait, Withholds: withholds})
	resp := remoting.NewResponse(remoting.CodeSuccess, store.Found.String())
	if len(res.Messages) == 0 {
		resp.Code, resp.Remark = remoting.CodePullNotFound, store.NoMessageInQueue.String()
	}
	resp.SetHeader(&remoting.PopMessageResponse{RestNum: res.Rest})
	for _, m := range res.Messages {
		resp.Body = append(resp.Body, m.Record...)
	}
	passLoan(res.Loan, resp, err)
	return resp, err
}

// notification answers 200054 NOTIFICATION.
func (a *API) notification(_ context.Context, c *remoting.Conn, cmd *remoting.Command, h *remoting.NotificationRequest) (*remoting.Command, error) {
	req := pop.Request{
		Group: h.ConsumerGroup, Topic: h.Topic, QueueID: h.QueueID, Ordered: h.Order, AttemptID: h.AttemptID, ExpressionType: h.ExpType, Expression: h.Exp,
		GroupByKey: groupTraits(cmd).ByKey, GroupByTopic: groupTraits(cmd).ByTopic, Lite: cmd.Ext.Value("isLiteConsumer") == "true", ClientID: cmd.Ext.Value("clientId"),
	}
	return a.answerOrPoll(c, cmd, a.pollTimeLeft(h.BornTime, h.PollTime), func(wait time.Duration) (*remoting.Command, bool) {
		req.Wait = wait
		found, err := a.Ops.AwaitMessages(c.Context(), req)
		full := errors.Is(err, popwire.ErrTooManyWaiting)
		if err != nil && !full {
			return errorResponse(err), true
		}
		resp := handler.Success()
		resp.Ext.Set("hasMsg", strconv.FormatBool(found))
		resp.Ext.Set("pollingFull", strconv.FormatBool(full))
		return resp, found
	}), nil
}

// pollingInfo answers 200055 POLLING_INFO, which has the fields of an offset query.
func (a *API) pollingInfo(_ context.Context, h *remoting.PollingInfoRequest) (*remoting.Command, error) {
	n, err := a.Ops.WaitingPops(pop.Request{Group: h.ConsumerGroup, Topic: h.Topic, QueueID: h.QueueID})
	resp := handler.Success()
	resp.Ext.Set("pollingNum", strconv.Itoa(n))
	return resp, err
}

// exportPops answers 200056 POP_ROLLBACK, which moves a Java broker's account from
// RocksDB to timers. Saving does the same here.
func (a *API) exportPops(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) {
	return handler.Success(), a.Ops.Save()
}
