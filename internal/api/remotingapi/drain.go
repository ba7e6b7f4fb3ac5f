package remotingapi

import (
	"context"

	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/remoting"
)

// setDrain handles 60610 GANTRY_SET_DRAIN.
func (a *API) setDrain(ctx context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	mode, err := drainwire.ParseMode(cmd)
	if err != nil {
		return nil, malformed.In("mode", err)
	}
	return handler.Success(), a.Ops.SetDrain(ctx, mode)
}

// getDrain handles 60611 GANTRY_GET_DRAIN.
func (a *API) getDrain(ctx context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	elsewhere, err := drainwire.ParseReaders(cmd.Body)
	if err != nil {
		return nil, malformed.In("body", err)
	}
	all, err := a.Ops.Drain().Inventory(ctx, elsewhere)
	if err != nil {
		return nil, err
	}
	if a.GRPCClients != nil {
		if n := a.GRPCClients(); n > 0 {
			all.Items = append(all.Items, drainwire.Item{Kind: drainwire.GRPCClients, Count: int64(n)})
		}
	}
	return jsonResponse(all)
}
