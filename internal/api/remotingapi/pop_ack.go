package remotingapi

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// handleOf returns the topic that was popped and the handle. As in RocketMQ, topic,
// queue and offset are those of the header, and the handle's last word may be missing.
func (a *API) handleOf(req *remoting.AckMessageRequest) (topic string, h popwire.Handle, err error) {
	if h, err = popwire.ParseHandle(req.ExtraInfo); err != nil {
		if completed, still := popwire.ParseHandle(req.ExtraInfo + " 0"); still == nil {
			h, err = completed, nil
		}
	}
	topic, retry := popwire.Origin(req.ConsumerGroup, req.Topic)
	h.Retry, h.QueueID, h.Offset = cmp.Or(retry, h.Retry), req.QueueID, message.QueueOffset(req.Offset)
	if err == nil && req.LiteTopic != "" {
		topic, err = a.Ops.Lite().PoppedQueue(req.ConsumerGroup, topic, req.LiteTopic, h)
	}
	return topic, h, err
}

// ackMessage answers 200051 ACK_MESSAGE.
func (a *API) ackMessage(ctx context.Context, req *remoting.AckMessageRequest) (*remoting.Command, error) {
	topic, h, err := a.handleOf(req)
	if err != nil {
		return nil, err
	}
	return handler.Success(), a.Ops.Ack(ctx, req.ConsumerGroup, topic, h)
}

// deadLetterPopped handles 60203 GANTRY_DEAD_LETTER_POPPED.
func (a *API) deadLetterPopped(ctx context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	req, err := ownreq.Decode(ownreq.DeadLetterPopped, cmd)
	if err != nil {
		return nil, err
	}
	topic, h, err := a.handleOf(&req)
	if err != nil {
		return nil, err
	}
	failure := popwire.Failure{Tries: triesOf(cmd), Reason: cmd.Ext.Value(ownfield.Reason)}
	return handler.Success(), a.Ops.DeadLetter(ctx, failure, req.ConsumerGroup, topic, h)
}

// triesOf returns ownfield.Tries, or 0. A count that cannot be read must not keep a message from
// the dead letters, since it would block its ordered queue.
func triesOf(cmd *remoting.Command) int32 {
	tries, err := strconv.ParseInt(cmd.Ext.Value(ownfield.Tries), 10, 32)
	if err != nil {
		return 0
	}
	return int32(tries)
}

// changeInvisibleTime answers 200053 CHANGE_MESSAGE_INVISIBLETIME.
func (a *API) changeInvisibleTime(ctx context.Context, _ *remoting.Conn, cmd *remoting.Command, req *remoting.ChangeInvisibleTimeRequest) (*remoting.Command, error) {
	topic, old, err := a.handleOf(&req.AckMessageRequest)
	if err != nil {
		return nil, err
	}
	change := a.Ops.GiveBack
	switch {
	case req.Suspend:
		change = a.Ops.Suspend
	case cmd.Ext.Value(ownfield.Extends) == "true":
		change = a.Ops.ChangeInvisible
	}
	h, err := change(ctx, req.ConsumerGroup, topic, old, fromMillis(req.InvisibleTime))
	resp := handler.Success()
	if err != nil { // Java's client reads the header whatever the code
		resp, h = errorResponse(err), old
	}
	resp.SetHeader(&remoting.ChangeInvisibleTimeResponse{PopTime: h.PopTime, InvisibleTime: h.Invisible, ReviveQid: h.ReviveQueue})
	return resp, nil
}

// batchAck answers 200151 BATCH_ACK_MESSAGE. Entries that name no message are left out.
func (a *API) batchAck(ctx context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	var body remoting.BatchAcks
	if len(cmd.Body) > 0 {
		if err := remoting.DecodeBody(cmd.Body, &body); err != nil {
			return nil, err
		}
	}
	if len(body.Acks) == 0 {
		return remoting.NewResponse(remoting.CodeNoMessage, "the body has no acks"), nil
	}
	handles := make([]popwire.Handle, 0, popwire.MaxMessages)
	var shortened error
	resp := handler.Success()
	for _, ack := range body.Acks {
		if handles = appendHandles(handles[:0], &ack); len(handles) == 0 && ack.Bits != "" {
			resp.SetFault(errBadAck)
		}
		switch err := a.Ops.Ack(ctx, ack.ConsumerGroup, ack.Topic, handles...); {
		case errors.Is(err, popwire.ErrShortened):
			shortened = err
		case err != nil && !namesNoMessage(err):
			return nil, err
		}
	}
	return resp, shortened
}

var errBadAck = malformed.In("acks", errors.New("an entry is left out, since its bit set or its retry flag cannot be read"))

func namesNoMessage(err error) bool {
	return errors.Is(err, popwire.ErrStaleHandle) || errors.Is(err, ops.ErrNoTopic) || errors.Is(err, ops.ErrNoQueue) || errors.Is(err, ops.ErrNoSuchOffset)
}

// maxAckBits bounds the bits that are read of one entry. A pop sets popwire.MaxMessages at most.
const maxAckBits = 1024

// appendHandles appends the handles of an entry, or none if it is malformed.
func appendHandles(handles []popwire.Handle, ack *remoting.BatchAck) []popwire.Handle {
	set, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(ack.Bits, "=")) // Java needs no padding
	retry := slices.Index([]string{"0", "1", "2"}, ack.Retry)
	if err != nil || retry < 0 {
		return handles
	}
	h := popwire.Handle{
		Start: message.QueueOffset(ack.StartOffset), PopTime: ack.PopTime, Invisible: ack.InvisibleTime,
		ReviveQueue: ack.ReviveQid, Retry: int32(retry), QueueID: ack.QueueID,
	}
	for i, b := range set {
		for ; b != 0 && len(handles) < maxAckBits; b &= b - 1 {
			h.Offset = h.Start + message.QueueOffset(8*i+bits.TrailingZeros8(b))
			handles = append(handles, h)
		}
	}
	return handles
}
