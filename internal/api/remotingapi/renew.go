package remotingapi

import (
	"context"

	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/remoting"
)

// renewPop answers 60200 GANTRY_RENEW_POP.
func (a *API) renewPop(ctx context.Context, req *remoting.RenewPopRequest) (*remoting.Command, error) {
	topic, pop, err := a.handleOf(&req.AckMessageRequest)
	if err != nil {
		return nil, err
	}
	handles, err := pop.WithOffsets(req.Offsets)
	if err != nil {
		return nil, err
	}
	held, err := a.Ops.Renew(ctx, req.ConsumerGroup, topic, handles, fromMillis(req.InvisibleTime))
	if err != nil {
		return nil, err
	}
	h := remoting.RenewPopResponse{Offsets: popwire.JoinOffsets(held)}
	if len(held) > 0 {
		h.InvisibleTime = held[0].Invisible
	}
	resp := handler.Success()
	resp.SetHeader(&h)
	return resp, nil
}
