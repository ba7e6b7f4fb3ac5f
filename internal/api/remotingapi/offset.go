package remotingapi

import (
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// queryConsumerOffset answers 14 QUERY_CONSUMER_OFFSET.
func (a *API) queryConsumerOffset(ctx context.Context, c *remoting.Conn, cmd *remoting.Command, h *remoting.QueryOffsetRequest) (*remoting.Command, error) {
	off, err := a.Ops.Offsets().ConsumerOffset(h.ConsumerGroup, h.Topic, h.QueueID, h.SetZeroIfNotFound)
	if errors.Is(err, ops.ErrNoOffset) && h.SetZeroIfNotFound && c != nil { // tools ask without that flag
		a.Ops.Forks().FoundNoOffset(c.RemoteAddr(), metadata.GroupQueueOf(h.ConsumerGroup, h.Topic, h.QueueID))
	}
	if err == nil && h.SetZeroIfNotFound {
		off = a.Ops.PullStart(h.ConsumerGroup, h.Topic, h.QueueID, off)
	}
	if err == nil && cmd.Ext.Value(ownfield.AwaitBegun) == "true" {
		err = a.Ops.Offsets().AwaitBegun(ctx, h.ConsumerGroup, h.Topic, h.QueueID)
	}
	return offsetResponse(off), err
}

func asksToSave(cmd *remoting.Command) bool { return cmd.Ext.Value(ownfield.SaveOffsets) == "true" }

func asksToBegin(cmd *remoting.Command) bool { return cmd.Ext.Value(ownfield.Begin) == "true" }

// savingFirst saves the consumer offsets before it calls h, if the request asks for that.
func (a *API) savingFirst(h remoting.Handler) remoting.Handler {
	return func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		if asksToSave(cmd) {
			if err := a.Ops.Offsets().SaveOffsets(); err != nil {
				return nil, err
			}
		}
		return h(ctx, c, cmd)
	}
}

// addrOf returns the address of a client. c is nil for a request of the broker itself.
func addrOf(c *remoting.Conn) netip.AddrPort {
	if c == nil {
		return netip.AddrPort{}
	}
	return c.RemoteAddr()
}

// lookedUp reports an offset that a client has asked for. What the broker asks itself proves nothing.
func (a *API) lookedUp(c *remoting.Conn, topic string, queueID int32, offset message.QueueOffset) {
	if c != nil {
		a.Ops.Forks().LookedUp(c.RemoteAddr(), topic, queueID, offset)
	}
}

func offsetResponse(off int64) *remoting.Command {
	return handler.HeaderResponse(&remoting.OffsetResponse{Offset: off})
}

// updateConsumerOffset answers 15 UPDATE_CONSUMER_OFFSET.
func (a *API) updateConsumerOffset(ctx context.Context, c *remoting.Conn, cmd *remoting.Command, h *remoting.UpdateOffsetRequest) (*remoting.Command, error) {
	if cmd.Ext.Value(statictopic.FieldForget) == "true" {
		return handler.Success(), a.Ops.Offsets().ForgetOffset(h.ConsumerGroup, h.Topic, h.QueueID)
	}
	if asksToBegin(cmd) {
		var elsewhere []metadata.Version
		if len(cmd.Body) > 0 && json.Unmarshal(cmd.Body, &elsewhere) != nil {
			return nil, malformed.In("body", remoting.Errorf(remoting.CodeInvalidParameter, "the body is not a list of subscriptions"))
		}
		resp := handler.Success()
		resp.Ext.Set(ownfield.Begin, "true")
		return resp, a.Ops.Offsets().BeginOffsets(ctx, h.ConsumerGroup, h.Topic, elsewhere)
	}
	moved := func(int64) {}
	if cmd.Ext.Value(ownfield.Reset) == "true" {
		moved = a.Ops.BeginReset(h.ConsumerGroup, h.Topic, h.QueueID)
	} else {
		h.CommitOffset = a.Ops.Offsets().OffsetToCommit(addrOf(c), h.ConsumerGroup, h.Topic, h.QueueID, h.CommitOffset)
	}
	resetPending, err := a.Ops.Offsets().CommitOffset(h.ConsumerGroup, h.Topic, h.QueueID, h.CommitOffset)
	if err == nil && !resetPending {
		moved(h.CommitOffset)
		a.Ops.AckPulled(h.ConsumerGroup, h.Topic, h.QueueID, h.CommitOffset)
	}
	if resetPending {
		return remoting.NewResponse(remoting.CodeSuccess, "Offset has been previously reset"), nil
	}
	if err != nil {
		return nil, err
	}
	return a.confirmCommit(ctx, c, cmd, h)
}

// confirmCommit returns the response to a commit that is stored. That to a first commit waits until
// the offset is durable, which must not block the connection's goroutine.
func (a *API) confirmCommit(ctx context.Context, c *remoting.Conn, cmd *remoting.Command, h *remoting.UpdateOffsetRequest) (*remoting.Command, error) {
	if !cmd.IsInline() {
		return handler.Success(), a.Ops.Offsets().AwaitBegun(ctx, h.ConsumerGroup, h.Topic, h.QueueID)
	}
	waits := a.Ops.Offsets().WhenBegun(h.ConsumerGroup, h.Topic, h.QueueID, func(refusal error) {
		resp := handler.Success()
		if refusal != nil {
			resp = codedResponse(refusal)
		}
		_ = c.Reply(cmd, resp) // it fails when the connection has closed
	})
	if waits {
		return remoting.Later, nil
	}
	return handler.Success(), nil
}

// maxOffset answers 30 GET_MAX_OFFSET; that of a queue without messages is 0.
func (a *API) maxOffset(ctx context.Context, c *remoting.Conn, _ *remoting.Command, h *remoting.MaxOffsetRequest) (*remoting.Command, error) {
	end := a.Ops.Forks().EndFor(addrOf(c), base.Queue{Topic: h.Topic, ID: h.QueueID}, a.Ops.Lookup().QueueEnd(ctx, h.Topic, h.QueueID))
	a.lookedUp(c, h.Topic, h.QueueID, end)
	return offsetResponse(int64(end)), nil
}

// minOffset answers 31 GET_MIN_OFFSET.
func (a *API) minOffset(ctx context.Context, h *remoting.QueueRequest) (*remoting.Command, error) {
	first, err := a.Ops.Lookup().FirstOffset(ctx, h.Topic, h.QueueID)
	return offsetResponse(int64(first)), err
}

// searchOffset answers 29 SEARCH_OFFSET_BY_TIMESTAMP as 5.x does.
func (a *API) searchOffset(_ context.Context, c *remoting.Conn, _ *remoting.Command, h *remoting.SearchOffsetRequest) (*remoting.Command, error) {
	bound := store.Lower
	if strings.EqualFold(h.BoundaryType, "upper") {
		bound = store.Upper
	}
	if h.LiteTopic != "" {
		queue, err := a.Ops.Lite().Queue(h.Topic, h.LiteTopic)
		if err != nil {
			return nil, err
		}
		h.Topic, h.QueueID = queue, 0
	}
	off, err := a.Ops.Lookup().OffsetByTime(h.Topic, h.QueueID, h.Timestamp, bound)
	if err != nil {
		return nil, err
	}
	a.lookedUp(c, h.Topic, h.QueueID, off)
	return offsetResponse(int64(off)), nil
}

// earliestStoreTime answers 32 GET_EARLIEST_MSG_STORETIME: -1 for a queue
// without messages.
func (a *API) earliestStoreTime(ctx context.Context, h *remoting.QueueRequest) (*remoting.Command, error) {
	ms, err := a.Ops.Lookup().EarliestTime(ctx, h.Topic, h.QueueID)
	return handler.HeaderResponse(&remoting.TimestampResponse{Timestamp: ms}), err
}

// correctionOffsets answers 308 QUERY_CORRECTION_OFFSET.
func (a *API) correctionOffsets(_ context.Context, h *remoting.CorrectionOffsetRequest) (*remoting.Command, error) {
	offsets := a.Ops.Offsets().CorrectionOffsets(h.Topic, h.CompareGroup, strings.Split(h.FilterGroups, ","))
	return handler.BodyResponse(&remoting.CorrectionOffsets{Offsets: offsets}), nil
}

// cloneOffsets answers 314 CLONE_GROUP_OFFSET.
func (a *API) cloneOffsets(_ context.Context, h *remoting.CloneOffsetRequest) (*remoting.Command, error) {
	return handler.Success(), a.Ops.Offsets().CloneOffsets(h.SrcGroup, h.DestGroup, h.Topic)
}
