package remotingapi

import (
	"context"

	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// listingMemory covers two lists of waitwire.MaxMax entries, and their JSON.
const listingMemory = 4 << 20

// listing handles a request for what waits; see package waitwire.
func listing[T any](a *API, list func(context.Context, waitwire.Query) (T, error)) remoting.Handler {
	return func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		q, err := waitwire.ParseQuery(cmd)
		if err != nil {
			return nil, err
		}
		// list borrows for each record that it reads, so no loan may be held meanwhile.
		found, err := list(ctx, q)
		if err != nil {
			return nil, err
		}
		return a.building(listingMemory, func(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) {
			return jsonResponse(found)
		})(ctx, c, cmd)
	}
}

// reads handles 60403 GANTRY_GET_READS.
func (a *API) reads(_ context.Context, h *remoting.UpdateOffsetRequest) (*remoting.Command, error) {
	return jsonResponse(a.Ops.Reads(h.ConsumerGroup, h.Topic, h.QueueID, message.QueueOffset(h.CommitOffset)))
}

// transactionState handles 60404 GANTRY_GET_TRANSACTION_STATE.
func (a *API) transactionState(ctx context.Context, h *remoting.ViewMessageRequest) (*remoting.Command, error) {
	state, err := a.Ops.TransactionState(ctx, message.PhysicalOffset(h.Offset))
	resp := handler.Success()
	resp.Ext.Set(waitwire.FieldState, state)
	return resp, err
}
