package remotingapi

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

const (
	propReplyTo       = "REPLY_TO_CLIENT"
	propPushReplyTime = "PUSH_REPLY_TIME"
)

// pushReplyTimeout bounds how long a client may take to accept a reply.
const pushReplyTimeout = 10 * time.Second

// sendReply answers 324 SEND_REPLY_MESSAGE and 325 SEND_REPLY_MESSAGE_V2.
func (a *API) sendReply(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	h, err := decodeReply(cmd)
	if err != nil {
		return nil, err
	}
	req := sendRequest(c, cmd, &h)
	responses := a.responder(handler.IsClientsSend(cmd))
	if !a.Access.MayStoreReply(c, cmd) {
		return responses.toResult(new(ops.SendResult)), a.pushReply(ctx, &req.Message, &h)
	}
	sent, err := a.Ops.Reply(ctx, &req, func(m *message.Message) error { return a.pushReply(ctx, m, &h) })
	if errors.Is(err, ops.ErrTooFewInSync) {
		return responses.toOutcome(&ops.SendOutcome{Err: err}), nil
	}
	resp := responses.toResult(&sent)
	if errors.Is(err, ops.ErrNotDelivered) { // this answer has the fields of a send too
		failed := errorResponse(err)
		resp.Code, resp.Remark = failed.Code, failed.Remark
		return resp, nil
	}
	return resp, err
}

// decodeReply reads the header of a send, of which Java needs no sysFlag for a reply.
func decodeReply(cmd *remoting.Command) (remoting.SendMessageRequest, error) {
	name := "f"
	if cmd.Code == remoting.ReqSendReplyMessage {
		name = "sysFlag"
	}
	completed := remoting.Command{Code: cmd.Code, Ext: slices.Clone(cmd.Ext)}
	if cmd.Ext.Value(name) == "" {
		completed.Ext.Set(name, "0")
	}
	return remoting.DecodeSendMessage(&completed)
}

// pushReply sends 326 PUSH_REPLY_MESSAGE_TO_CLIENT to the client that asked.
func (a *API) pushReply(ctx context.Context, m *message.Message, h *remoting.SendMessageRequest) error {
	client, _ := m.Properties.Get(propReplyTo)
	if client == "" {
		return malformed.In(propReplyTo, remoting.Errorf(remoting.CodeSystemError, "reply message properties[%s] is null", propReplyTo))
	}
	conn, ok := a.Clients.Producers.Client(client)
	if !ok {
		return remoting.Errorf(remoting.CodeSystemError, "the client %q is not connected", client)
	}
	now := a.Now()
	req := remoting.NewRequest(remoting.ReqPushReplyMessageToClient, &remoting.ReplyMessageRequest{
		ProducerGroup: h.ProducerGroup, Topic: m.Topic, DefaultTopic: h.DefaultTopic, DefaultTopicQueueNums: h.DefaultTopicQueueNums,
		QueueID: m.QueueID, SysFlag: h.SysFlag, BornTimestamp: m.BornTimestamp, Flag: m.Flag,
		Properties:     string(m.Properties.Set(propPushReplyTime, strconv.FormatInt(now, 10))),
		ReconsumeTimes: h.ReconsumeTimes, UnitMode: h.UnitMode,
		BornHost: m.BornHost.String(), StoreHost: a.StoreHost.String(), StoreTimestamp: now,
	})
	// Genuine brokers send these also when they have their defaults.
	req.Ext.Set("reconsumeTimes", strconv.Itoa(int(h.ReconsumeTimes)))
	req.Ext.Set("unitMode", strconv.FormatBool(h.UnitMode))
	req.Body = m.Body
	ctx, cancel := context.WithTimeout(ctx, pushReplyTimeout)
	defer cancel()
	resp, err := conn.(askable).Invoke(ctx, req)
	if err != nil {
		return err
	}
	return resp.Err()
}
