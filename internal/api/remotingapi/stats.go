package remotingapi

import (
	"context"

	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/release"
	"github.com/gantrymq/gantry/remoting"
)

// statsData answers 315 VIEW_BROKER_STATS_DATA.
func (a *API) statsData(_ context.Context, h *remoting.StatsDataRequest) (*remoting.Command, error) {
	data, ok := a.Counters.Data(h.StatsName, h.StatsKey)
	if !ok {
		return nil, remoting.Errorf(remoting.CodeSystemError, "The stats <%s> <%s> not exist", h.StatsName, h.StatsKey)
	}
	return handler.BodyResponse(data), nil
}

// runtimeInfo answers 28 GET_BROKER_RUNTIME_INFO.
func (a *API) runtimeInfo(_ context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	table := a.RuntimeInfo()
	if wantsOwn(cmd) || release.IsAsked(cmd) { // a tool asks, and not a slave that polls
		a.AddStanding(table)
	}
	if wantsOwn(cmd) {
		a.AddOwnInfo(table)
		a.addRelayed(table)
	}
	return release.Tell(cmd, handler.BodyResponse(&remoting.KVTable{Table: table})), nil
}
