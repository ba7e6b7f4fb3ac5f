package remotingapi

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/forward"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/remoting"
)

// A broker that lingers has closed its store, and keeps its port open for the clients whose route
// still names it as the master. It forwards their requests, and rejects all others. If it forwarded
// those of tools and replicas too, they would take the master's responses for this broker's.

// servedBySlaves lists the clients' requests that a slave serves from its own store.
var servedBySlaves = []int32{
	remoting.ReqPullMessage, remoting.ReqLitePullMessage,
	remoting.ReqGetMaxOffset, remoting.ReqGetMinOffset, remoting.ReqSearchOffsetByTimestamp, remoting.ReqGetEarliestMsgStoreTime,
	remoting.ReqQueryMessage, remoting.ReqViewMessageByID, remoting.ReqCheckClientConfig,
}

var errLingers = fmt.Errorf("%w: it is stopping, and only forwards the requests of producers and consumers", ops.ErrNotMaster)

// BeginLinger makes the broker serve no further request itself. It returns when the handlers that
// use the store have ended, or with the error of ctx.
func (a *API) BeginLinger(ctx context.Context) error {
	a.lingers.Store(true)
	for a.usingStore.Load() > 0 {
		if !base.Sleep(ctx, time.Millisecond) {
			return ctx.Err()
		}
	}
	return nil
}

// untilLinger returns a handler that calls usual until the broker lingers, and lingering from then on.
func (a *API) untilLinger(usual, lingering remoting.Handler) remoting.Handler {
	if a.Agent == nil { // without a controller there is no successor
		return usual
	}
	return func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		// The count comes first: either BeginLinger sees it, or this sees the linger.
		a.usingStore.Add(1)
		if a.lingers.Load() {
			a.usingStore.Add(-1)
			return lingering(ctx, c, cmd)
		}
		defer a.usingStore.Add(-1)
		return usual(ctx, c, cmd)
	}
}

// whileLingering returns the handler that a broker without a store has for a request.
func (a *API) whileLingering(code int32) remoting.Handler {
	kind, isForMaster := forMaster[code]
	switch {
	case isForMaster:
		return a.Forwarder.Wrap(kind, rejectLingering, a.Inline)
	case slices.Contains(servedBySlaves, code):
		return a.Forwarder.Wrap(forward.Read, rejectLingering, a.Inline)
	case code == remoting.ReqHeartBeat:
		return a.gated(a.lingeringHeartbeat)
	case code == remoting.ReqUnregisterClient:
		return a.afterForwarded(handler.WithRequest(a.unregisterClient))
	}
	return rejectLingering
}

func rejectLingering(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) {
	return codedResponse(errLingers), nil
}

// lingeringHeartbeat only notes who the client is, for its tunnel. A consumer sends its heartbeats
// to every replica, so the master has them anyway.
func (a *API) lingeringHeartbeat(_ context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	var hb remoting.Heartbeat
	if err := remoting.DecodeBody(cmd.Body, &hb); err != nil {
		return errorResponse(err), nil
	}
	a.noteForTunnel(c, cmd, &hb)
	return handler.Success(), nil
}
