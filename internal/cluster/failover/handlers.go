package failover

import (
	"context"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/sitewire"
	"github.com/gantrymq/gantry/remoting"
)

// pauseTime bounds a pause that a controller waits for.
const pauseTime = 2 * time.Second

// handlers serves what Gantry's controller sends back over the connection of the heartbeats. It
// may be unable to reach the broker's address for clients. This broker has opened the connection,
// so these requests are believed as the controller's responses are.
func (a *Agent) handlers() *remoting.Mux {
	m := remoting.NewMux()
	m.Handle(ownreq.Serve(ownreq.PauseMaster, a.pauseMaster))
	m.Handle(a.roleChanged, remoting.ReqNotifyBrokerRoleChanged)
	return m
}

func (a *Agent) pauseMaster(ctx context.Context, _ *remoting.Conn, h remoting.PauseMasterRequest) (ownreq.None, error) {
	defer a.Wake()
	timeout := pauseTime
	if a.opts.Replica.Layout().IsStandby(h.SuccessorID) {
		timeout = sitewire.PauseTimeout
		// The successor has only just joined the in-sync set. This request may have overtaken the response
		// that says so, for which the running round waits.
		if err := a.inLoop(ctx, func() error { return nil }); err != nil {
			return ownreq.None{}, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := a.opts.Replica.Pause(ctx, h.Epoch, h.SuccessorID)
	return ownreq.None{}, err
}

func (a *Agent) roleChanged(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) {
	a.Wake()
	return handler.Success(), nil
}
