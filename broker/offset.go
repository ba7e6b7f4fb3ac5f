package broker

import (
	"context"
	"strings"

	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// queryConsumerOffset answers 14 QUERY_CONSUMER_OFFSET.
func (b *Broker) queryConsumerOffset(_ context.Context, h *remoting.QueryOffsetRequest) (*remoting.Command, error) {
	off, err := b.ops.ConsumerOffset(h.ConsumerGroup, h.Topic, h.QueueID, h.SetZeroIfNotFound)
	return offsetResponse(off), err
}

func asksToSave(cmd *remoting.Command) bool { return cmd.Ext.Value(handler.FieldSaveOffsets) == "true" }

// savingFirst saves the consumer offsets before it calls h, if the request asks for that.
func (b *Broker) savingFirst(h remoting.Handler) remoting.Handler {
	return func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		if asksToSave(cmd) {
			if err := b.ops.SaveOffsets(); err != nil {
				return nil, err
			}
		}
		return h(ctx, c, cmd)
	}
}

func offsetResponse(off int64) *remoting.Command {
	return handler.HeaderResponse(&remoting.OffsetResponse{Offset: off})
}

// updateConsumerOffset answers 15 UPDATE_CONSUMER_OFFSET.
func (b *Broker) updateConsumerOffset(_ context.Context, h *remoting.UpdateOffsetRequest) (*remoting.Command, error) {
	resetPending, err := b.ops.CommitOffset(h.ConsumerGroup, h.Topic, h.QueueID, h.CommitOffset)
	if resetPending {
		return remoting.NewResponse(remoting.CodeSuccess, "Offset has been previously reset"), nil
	}
	return handler.Success(), err
}

// maxOffset answers 30 GET_MAX_OFFSET; that of a queue without messages is 0.
func (b *Broker) maxOffset(ctx context.Context, h *remoting.MaxOffsetRequest) (*remoting.Command, error) {
	return offsetResponse(int64(b.ops.QueueEnd(ctx, h.Topic, h.QueueID))), nil
}

// minOffset answers 31 GET_MIN_OFFSET.
func (b *Broker) minOffset(_ context.Context, h *remoting.QueueRequest) (*remoting.Command, error) {
	first, _ := b.ops.QueueRange(h.Topic, h.QueueID)
	return offsetResponse(int64(first)), nil
}

// searchOffset answers 29 SEARCH_OFFSET_BY_TIMESTAMP as 5.x does.
func (b *Broker) searchOffset(_ context.Context, h *remoting.SearchOffsetRequest) (*remoting.Command, error) {
	bound := store.Lower
	if strings.EqualFold(h.BoundaryType, "upper") {
		bound = store.Upper
	}
	off, err := b.ops.OffsetByTime(h.Topic, h.QueueID, h.Timestamp, bound)
	return offsetResponse(int64(off)), err
}

// earliestStoreTime answers 32 GET_EARLIEST_MSG_STORETIME: -1 for a queue
// without messages.
func (b *Broker) earliestStoreTime(_ context.Context, h *remoting.QueueRequest) (*remoting.Command, error) {
	return handler.HeaderResponse(&remoting.TimestampResponse{Timestamp: b.ops.EarliestTime(h.Topic, h.QueueID)}), nil
}

// correctionOffsets answers 308 QUERY_CORRECTION_OFFSET.
func (b *Broker) correctionOffsets(_ context.Context, h *remoting.CorrectionOffsetRequest) (*remoting.Command, error) {
	offsets := b.ops.CorrectionOffsets(h.Topic, h.CompareGroup, strings.Split(h.FilterGroups, ","))
	return handler.BodyResponse(&remoting.CorrectionOffsets{Offsets: offsets}), nil
}

// cloneOffsets answers 314 CLONE_GROUP_OFFSET.
func (b *Broker) cloneOffsets(_ context.Context, h *remoting.CloneOffsetRequest) (*remoting.Command, error) {
	return handler.Success(), b.ops.CloneOffsets(h.SrcGroup, h.DestGroup, h.Topic)
}
