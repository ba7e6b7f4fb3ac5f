package remotingapi

import (
	"context"
	"strconv"
	"sync"

	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// sendMessage answers 10 SEND_MESSAGE, 310 SEND_MESSAGE_V2 and 320
// SEND_BATCH_MESSAGE.
func (a *API) sendMessage(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	h, err := remoting.DecodeSendMessage(cmd)
	if err != nil {
		return nil, err
	}
	req := sendRequest(c, cmd, &h)
	req.Logical = a.Static.Get(h.Topic) != nil && statictopic.IsLogical(cmd)
	sent, err := a.Ops.BeginSend(ctx, &req)
	if err != nil {
		// Java clients read these two fields of every answer.
		resp, cfg := errorResponse(err), a.Settings()
		resp.Ext.Set(message.PropMsgRegion, settings.RegionID.Of(cfg))
		resp.Ext.Set(message.PropTraceSwitch, strconv.FormatBool(settings.TraceOn.Of(cfg)))
		return resp, nil
	}
	resp := a.sendResponse(&sent)
	if !sent.AwaitsReplicas() || cmd.IsOneway() {
		return resp, nil
	}
	sent.WhenReplicated(func(missing error) {
		if missing != nil {
			resp.Code = errorResponse(missing).Code
		}
		_ = c.Reply(cmd, resp) // it fails when the connection has closed
	})
	return remoting.Later, nil
}

func sendRequest(c *remoting.Conn, cmd *remoting.Command, h *remoting.SendMessageRequest) ops.SendRequest {
	return ops.SendRequest{
		Message: message.Message{
			Topic: h.Topic, QueueID: h.QueueID, Flag: h.Flag, SysFlag: message.SysFlag(h.SysFlag), Body: cmd.Body,
			Properties: message.Properties(h.Properties), BornTimestamp: h.BornTimestamp, BornHost: c.RemoteAddr(),
			ReconsumeTimes: h.ReconsumeTimes,
		},
		Batch: h.Batch, Template: h.DefaultTopic, Queues: h.DefaultTopicQueueNums, UnitMode: h.UnitMode,
		MaxRetries: maxRetries(cmd, h.MaxReconsumeTimes),
	}
}

// maxRetries returns the field maxReconsumeTimes, or -1 for a client too old to set it.
func maxRetries(cmd *remoting.Command, field int32) int32 {
	if cmd.Version < remoting.Version3_4_9 {
		return -1
	}
	return field
}

// A pooledResponse is the memory of the answer to a send. It returns to pooledResponses when the
// connection has encoded it.
type pooledResponse struct {
	resp    remoting.Command
	header  remoting.SendMessageResponse
	release func()
}

var pooledResponses sync.Pool

func newPooledResponse() *pooledResponse {
	if a, ok := pooledResponses.Get().(*pooledResponse); ok {
		return a
	}
	a := new(pooledResponse)
	a.release = func() { pooledResponses.Put(a) }
	return a
}

func (a *API) sendResponse(sent *ops.SendResult) *remoting.Command {
	pooled, cfg := newPooledResponse(), a.Settings()
	resp, h := &pooled.resp, &pooled.header
	*resp = *handler.Success()
	resp.SetRelease(pooled.release)
	if sent.Unreplicated != nil {
		resp.Code = errorResponse(sent.Unreplicated).Code
	} else if sent.SyncTimedOut {
		resp.Code = remoting.CodeFlushDiskTimeout
	}
	*h = remoting.SendMessageResponse{
		MsgID: "0", QueueID: sent.QueueID, QueueOffset: int64(sent.Stored.QueueOffset), TransactionID: sent.UniqKey,
		MsgRegion: settings.RegionID.Of(cfg), TraceOn: strconv.FormatBool(settings.TraceOn.Of(cfg)), RecallHandle: sent.RecallHandle,
	}
	if sent.Stored.Count > 0 { // a reply need not be stored
		h.MsgID = sent.Stored.MsgID()
	}
	if sent.InnerBatch {
		h.BatchUniqID = sent.UniqKey
	}
	resp.SetTyped(h)
	return resp
}

// sendBack answers 36 CONSUMER_SEND_MSG_BACK.
func (a *API) sendBack(ctx context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	var h remoting.SendBackRequest
	if err := remoting.DecodeHeader(cmd.Ext, &h); err != nil {
		return nil, err
	}
	return handler.Success(), a.Ops.SendBack(ctx, ops.SendBackRequest{
		Group: h.Group, At: message.PhysicalOffset(h.Offset), DelayLevel: h.DelayLevel,
		MaxRetries: maxRetries(cmd, h.MaxReconsumeTimes), UnitMode: h.UnitMode,
	})
}
