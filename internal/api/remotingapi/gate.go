package remotingapi

import (
	"context"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/remoting"
)

// Bodies above LargeBody bytes are handled maxLarge at a time: decoded, one may
// take remoting.MaxExpansion times as much.
const (
	LargeBody = 64 << 10
	maxLarge  = 4
)

// gated wraps a handler that decodes a body and waits for nothing.
func (a *API) gated(h remoting.Handler) remoting.Handler { return limitLarge(a.large, h) }

// adminGated wraps a handler that decodes a body and then waits for the disk or the
// name servers. These have their own gate, so that they keep no heartbeat out.
func (a *API) adminGated(h remoting.Handler) remoting.Handler { return limitLarge(a.largeAdmin, h) }

// limitLarge makes requests with a large body pass g.
func limitLarge(g base.Semaphore, h remoting.Handler) remoting.Handler {
	return func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		if len(cmd.Body) > LargeBody {
			if !g.Acquire(ctx.Done()) {
				return nil, ctx.Err()
			}
			defer g.Release()
		}
		return h(ctx, c, cmd)
	}
}
