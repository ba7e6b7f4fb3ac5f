package client

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/rpc/remark"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// Pop asks the broker of that name at addr for messages once, and waits up to h.PollTime.
func (c *Client) Pop(ctx context.Context, addr, broker string, h *remoting.PopMessageRequest, more ...remoting.Field) (popwire.Result, error) {
	req := requestTo(broker, remoting.ReqPopMessage, h)
	req.Ext = append(req.Ext, more...)
	resp, err := c.invoke(ctx, addr, req, time.Duration(h.PollTime)*time.Millisecond+pullSlack)
	if err != nil {
		return popwire.Result{}, err
	}
	res, err := DecodePop(resp, broker, h.ConsumerGroup)
	if err != nil {
		return res, fmt.Errorf("pop from %s: %w", addr, err)
	}
	return res, nil
}

// AwaitMessages waits until a pop at addr may find messages, or wait has passed. isOrdered says that the pop will be.
func (c *Client) AwaitMessages(ctx context.Context, addr, broker, group, topic string, isOrdered bool, wait time.Duration) error {
	h := &remoting.NotificationRequest{ConsumerGroup: group, Topic: topic, QueueID: -1, Order: isOrdered, PollTime: wait.Milliseconds()} // without a born time the broker's clock counts
	resp, err := c.call(ctx, addr, requestTo(broker, remoting.ReqNotification, h), wait+pullSlack)
	if err == nil {
		_, err = DecodeNotification(resp)
	}
	return err
}

// DecodeNotification reports whether a broker has notified of messages.
func DecodeNotification(resp *remoting.Command) (found bool, err error) {
	if resp.Ext.Value("pollingFull") == "true" {
		return false, popwire.ErrTooManyWaiting
	}
	return resp.Ext.Value("hasMsg") == "true", nil
}

// DecodePop reads a broker's answer to the pop of a group. No messages are no error.
func DecodePop(resp *remoting.Command, broker, group string) (popwire.Result, error) {
	var h remoting.PopMessageResponse
	records, err := poppedRecords(resp, &h)
	if err != nil || resp.Code != remoting.CodeSuccess {
		return popwire.Result{}, err
	}
	messages, err := popwire.Offsets{Starts: h.StartOffsetInfo, Repeats: h.OrderCountInfo}.
		Decode(records, group, popwire.Handle{PopTime: h.PopTime, Invisible: h.InvisibleTime, ReviveQueue: h.ReviveQid, Broker: broker})
	return popwire.Result{Messages: messages, Time: h.PopTime, Rest: h.RestNum}, err
}

// DecodeLitePop is DecodePop for a pop of the lite topics of parent.
func DecodeLitePop(resp *remoting.Command, broker, parent string) (popwire.Result, error) {
	var h remoting.PopLiteResponse
	records, err := poppedRecords(resp, &h)
	if err != nil {
		return popwire.Result{}, err
	}
	messages, err := popwire.DecodeLite(records, parent, h.OrderCountInfo, popwire.Handle{PopTime: h.PopTime, Invisible: h.InvisibleTime, ReviveQueue: h.ReviveQid, Broker: broker})
	return popwire.Result{Messages: messages, Time: h.PopTime}, err
}

// poppedRecords returns the records in the response to a pop. If there are any, it decodes the header.
func poppedRecords(resp *remoting.Command, h remoting.Header) ([][]byte, error) {
	switch resp.Code {
	case remoting.CodeSuccess:
	case remoting.CodePollingTimeout, remoting.CodePullNotFound:
		return nil, nil
	case remoting.CodePollingFull:
		return nil, popwire.ErrTooManyWaiting
	default:
		return nil, resp.Err()
	}
	if err := remoting.DecodeHeader(resp.Ext, h); err != nil {
		return nil, err
	}
	return SplitRecords(resp.Body)
}

// Unpack returns a popped message inflated, or the items of an inner batch.
func Unpack(m popwire.Message, topic string) ([]message.Ext, error) {
	e, err := m.Decode(topic)
	if err != nil {
		return nil, err
	}
	inflate(&e.Message, maxPlainBody)
	if e.SysFlag&message.NeedUnwrap != 0 { // a retry has lost the other mark of a batch
		e.SysFlag |= message.InnerBatch
	}
	return appendUnwrapped(nil, &e, math.MinInt64), nil
}

func ackHeader(group, topic string, h popwire.Handle) remoting.AckMessageRequest {
	return remoting.AckMessageRequest{ConsumerGroup: group, Topic: h.StoredIn(group, topic), QueueID: h.QueueID, Offset: int64(h.Offset), ExtraInfo: h.String()}
}

// AckRequest returns the request that acknowledges a popped message.
func AckRequest(group, topic string, h popwire.Handle) *remoting.Command {
	return requestTo(h.Broker, remoting.ReqAckMessage, new(ackHeader(group, topic, h)))
}

// DeadLetterRequest returns the request that moves a popped message to the dead letters. Only a
// Gantry broker knows it.
func DeadLetterRequest(group, topic string, h popwire.Handle) *remoting.Command {
	return ownreq.New(ownreq.DeadLetterPopped, ackHeader(group, topic, h))
}

// ChangeRequest returns the request that makes a popped message visible after d.
func ChangeRequest(group, topic string, h popwire.Handle, d time.Duration) *remoting.Command {
	return remoting.NewRequest(remoting.ReqChangeMessageInvisibleTime,
		&remoting.ChangeInvisibleTimeRequest{AckMessageRequest: ackHeader(group, topic, h), InvisibleTime: d.Milliseconds()})
}

// RenewRequest returns the request that makes messages of one pop visible after d. Only a Gantry
// broker knows it.
func RenewRequest(group, topic string, pop popwire.Handle, handles []popwire.Handle, d, keep time.Duration) *remoting.Command {
	h := remoting.RenewPopRequest{Offsets: popwire.JoinOffsets(handles), Keep: keep.Milliseconds()}
	h.AckMessageRequest, h.InvisibleTime = ackHeader(group, topic, pop), d.Milliseconds()
	return ownreq.New(ownreq.RenewPop, h)
}

// DecodeRenewal returns the renewed handles from a successful answer to a RenewRequest.
func DecodeRenewal(resp *remoting.Command, pop popwire.Handle) ([]popwire.Handle, error) {
	renewed, err := ownreq.Result(ownreq.RenewPop, resp)
	if err != nil {
		return nil, err
	}
	pop.Invisible = renewed.InvisibleTime
	return pop.WithOffsets(renewed.Offsets)
}

// DecodeAck returns the error in the answer to an AckRequest. Only a Gantry broker
// tells of a stale handle.
func DecodeAck(resp *remoting.Command) error {
	if resp.Code == remoting.CodeSuccess && resp.Remark == remark.StaleHandle {
		return popwire.ErrStaleHandle
	}
	if resp.Code == remoting.CodeNoMessage && resp.Remark == remark.ShortenedHandle {
		return popwire.ErrShortened
	}
	return resp.Err()
}

// DecodeChange returns the new handle from the answer to a ChangeRequest for h.
func DecodeChange(resp *remoting.Command, h popwire.Handle) (popwire.Handle, error) {
	if err := DecodeAck(resp); err != nil {
		return popwire.Handle{}, err
	}
	var changed remoting.ChangeInvisibleTimeResponse
	err := remoting.DecodeHeader(resp.Ext, &changed)
	h.Start, h.PopTime, h.Invisible, h.ReviveQueue = h.Offset, changed.PopTime, changed.InvisibleTime, changed.ReviveQid
	return h, err
}
