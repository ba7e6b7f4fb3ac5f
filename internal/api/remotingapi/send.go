package remotingapi

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/messaging/dedup"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// sendMessage answers a 10 SEND_MESSAGE, 310 SEND_MESSAGE_V2 or 320 SEND_BATCH_MESSAGE that has
// not joined a run. It may wait for the creation of a topic and for the disk.
func (a *API) sendMessage(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	req := new(ops.SendRequest)
	if err := a.decodeSend(c, cmd, req); err != nil {
		return nil, err
	}
	a.noteNamespace(c, cmd, req.Message.Topic)
	req.Sender, req.Source = a.Clients.Producers.ClientAt(c), sourceOf(c, cmd) // the sends of a run need neither; see Joins
	if limit := a.limitOf(cmd); limit != nil {
		return a.sendLimited(ctx, c, cmd, req, limit), nil
	}
	sends := a.Ops.BeginSends(ctx, []*ops.SendRequest{req})
	a.noteRefused(c, cmd, sends.Outcomes[0].Err)
	return a.respondWhenFlushed(ctx, c, cmd, sends), nil
}

// sourceOf returns the source of a send. The ids of Apache's Go client have the time only in seconds, so two short
// runs of a container make the same ones. No client repeats a one-way send, and its producer may have ended already.
func sourceOf(c *remoting.Conn, cmd *remoting.Command) dedup.Source {
	isApachesGo := cmd.Language == remoting.LanguageGo && cmd.Version < remoting.Version4_9_4
	return dedup.Source{Conn: c, IsWholeSender: isApachesGo || cmd.IsOneway()}
}

// respondWhenFlushed returns the response to a single send, or sends it when the disk and the slaves have the
// message. So the goroutine that reads a connection can store its sends in their order, and read on.
func (a *API) respondWhenFlushed(ctx context.Context, c *remoting.Conn, cmd *remoting.Command, sends *ops.Sends) *remoting.Command {
	// As in ServeRun, a planned switch must wait until the quorum knows the send. If one has just
	// begun, only the caller's own entry can hold it up.
	if !sends.AwaitsFlush() || a.Agent != nil && !a.Replica.Enter() {
		sends.AwaitFlush(ctx)
		return a.respondToSend(c, cmd, sends)
	}
	sends.WhenFlushed(func() {
		defer a.leave()
		if resp := a.respondToSend(c, cmd, sends); resp != remoting.Later {
			_ = c.Reply(cmd, resp) // it fails when the connection has closed
		}
	})
	return remoting.Later
}

// respondToSend returns the response to a single send that is flushed, or sends it when the slaves have the message.
func (a *API) respondToSend(c *remoting.Conn, cmd *remoting.Command, sends *ops.Sends) *remoting.Command {
	respond := func() *remoting.Command {
		return new(a.responder(handler.IsClientsSend(cmd))).toOutcome(&sends.Outcomes[0])
	}
	if !sends.AwaitsReplicas() {
		return respond()
	}
	sends.WhenReplicated(func() { _ = c.Reply(cmd, respond()) }) // it fails when the connection has closed
	return remoting.Later
}

// traceProducer is in the name of the group with which clients send traces, also to a topic of their own choice.
const traceProducer = "_INNER_TRACE_PRODUCER"

// decodeSend fills req from a send.
func (a *API) decodeSend(c *remoting.Conn, cmd *remoting.Command, req *ops.SendRequest) error {
	h, err := remoting.DecodeSendMessage(cmd)
	if err != nil {
		return err
	}
	*req = sendRequest(c, cmd, &h)
	req.FailsEarly = handler.IsClientsSend(cmd) && !req.Oneway
	if strings.Contains(h.Properties, message.PropTransactionPrepared) { // ops decides whether it is a transaction
		req.Sender = a.Clients.Producers.NoteSender(c)
		// A half message that succeeded after a proxy's client had given up would stay open.
		req.FailsEarly = !req.Oneway
	}
	req.IsCopy = cmd.Ext.Value(ownfield.Copy) == "true" || strings.Contains(h.ProducerGroup, traceProducer)
	if h.Batch {
		req.BornTimes = cmd.Ext.Value(ownfield.BornTimes)
	}
	req.Logical = a.Static.Get(h.Topic) != nil && statictopic.IsLogical(cmd)
	return nil
}

func sendRequest(c *remoting.Conn, cmd *remoting.Command, h *remoting.SendMessageRequest) ops.SendRequest {
	return ops.SendRequest{
		Message: message.Message{
			Topic: h.Topic, QueueID: h.QueueID, Flag: h.Flag, SysFlag: message.SysFlag(h.SysFlag), Body: cmd.Body,
			Properties: message.Properties(h.Properties), BornTimestamp: h.BornTimestamp, BornHost: c.RemoteAddr(),
			ReconsumeTimes: h.ReconsumeTimes,
		},
		Batch: h.Batch, Template: h.DefaultTopic, Queues: h.DefaultTopicQueueNums, UnitMode: h.UnitMode,
		MaxRetries: maxRetries(cmd, h.MaxReconsumeTimes), Oneway: cmd.IsOneway(),
	}
}

// maxRetries returns the field maxReconsumeTimes, or -1 for a client too old to set it.
func maxRetries(cmd *remoting.Command, field int32) int32 {
	if cmd.Version < remoting.Version3_4_9 {
		return -1
	}
	return field
}

// A responder makes responses to sends, each in the memory of the one before.
type responder struct {
	resp            remoting.Command
	header          remoting.SendMessageResponse
	region, traceOn string
	isForClient     bool // see handler.IsClientsSend
}

func (a *API) responder(isForClient bool) responder {
	cfg := a.Settings()
	return responder{region: settings.RegionID.Of(cfg), traceOn: strconv.FormatBool(settings.TraceOn.Of(cfg)), isForClient: isForClient}
}

// toOutcome returns the response to a send, or remoting.Later while the send waits.
func (r *responder) toOutcome(o *ops.SendOutcome) *remoting.Command {
	switch {
	case o.Waits():
		return remoting.Later
	case o.Err == nil:
		return r.toResult(&o.SendResult)
	}
	resp := errorResponse(o.Err)
	if r.isForClient && errors.Is(o.Err, ops.ErrTooFewSlaves) { // as if the slave had gone a moment later
		resp.Code = remoting.CodeServiceNotAvailable
	}
	// Java clients read these two fields of every answer.
	resp.Ext.Set(message.PropMsgRegion, r.region)
	resp.Ext.Set(message.PropTraceSwitch, r.traceOn)
	return resp
}

func (r *responder) toResult(sent *ops.SendResult) *remoting.Command {
	resp, h := &r.resp, &r.header
	*resp = *handler.Success()
	// The slaves get no time after a late disk, and are not to blame. A proxy needs their error, to notice a failover.
	blamesDisk := sent.SyncTimedOut && r.isForClient
	if sent.Unreplicated != nil && !blamesDisk {
		resp.Code = errorResponse(sent.Unreplicated).Code
		if resp.Code != remoting.CodeFlushSlaveTimeout {
			resp.Remark = sent.Unreplicated.Error()
		}
	} else if sent.SyncTimedOut {
		resp.Code = remoting.CodeFlushDiskTimeout
	}
	if r.isForClient {
		handler.FailUnsafeSend(resp)
	}
	*h = remoting.SendMessageResponse{
		MsgID: "0", QueueID: sent.QueueID, QueueOffset: int64(sent.Stored.QueueOffset), TransactionID: sent.UniqKey,
		MsgRegion: r.region, TraceOn: r.traceOn, RecallHandle: sent.RecallHandle,
	}
	if ids := sent.OffsetIDs(); ids != "" { // a reply need not be stored
		h.MsgID = ids
	}
	if sent.InnerBatch {
		h.BatchUniqID = sent.UniqKey
	}
	if sent.Checked {
		resp.SetHeader(h)
		resp.Ext.Set(ownfield.Duplicate, strconv.FormatBool(sent.Duplicate))
		if sent.Differs {
			resp.Ext.Set(ownfield.Differs, "true")
		}
		return resp
	}
	resp.SetTyped(h)
	return resp
}

// sendBack answers 36 CONSUMER_SEND_MSG_BACK.
func (a *API) sendBack(ctx context.Context, _ *remoting.Conn, cmd *remoting.Command, h *remoting.SendBackRequest) (*remoting.Command, error) {
	return handler.Success(), a.Ops.SendBack(ctx, ops.SendBackRequest{
		Group: h.Group, At: message.PhysicalOffset(h.Offset), Topic: h.OriginTopic, DelayLevel: h.DelayLevel,
		MaxRetries: maxRetries(cmd, h.MaxReconsumeTimes), UnitMode: h.UnitMode, Tries: triesOf(cmd),
	})
}
