package remotingapi

import (
	"context"

	"github.com/gantrymq/gantry/remoting"
)

// Admit returns the check of each request's permissions, or nil without access control. If a request refers
// to a stored message, the broker that serves it checks the message's topic: a slave that forwards it may not
// have copied the message yet, and a broker that lingers has closed its store.
func (a *API) Admit() func(*remoting.Conn, *remoting.Command) error {
	if a.Access == nil {
		return nil
	}
	withStore, withoutStore := a.Access.Admit(a.MessageAt), a.Access.Admit(nil)
	return func(c *remoting.Conn, cmd *remoting.Command) error {
		if a.lingers.Load() || a.mayForwardWithMessage(cmd.Code) && !a.Ops.IsMaster() {
			return withoutStore(c, cmd)
		}
		return withStore(c, cmd)
	}
}

// mayForwardWithMessage reports whether this broker may forward such a request, and it refers to a stored message.
func (a *API) mayForwardWithMessage(code int32) bool {
	return a.Agent != nil && (code == remoting.ReqConsumerSendMsgBack || code == remoting.ReqEndTransaction)
}

// admittedAgain returns a handler that first makes the check which Admit may have left to the master. The
// broker may have become the master since then.
func (a *API) admittedAgain(code int32, own remoting.Handler) remoting.Handler {
	if a.Access == nil || !a.mayForwardWithMessage(code) {
		return own
	}
	admit := a.Access.Admit(a.MessageAt)
	return func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		if err := admit(c, cmd); err != nil {
			return nil, err
		}
		return own(ctx, c, cmd)
	}
}
