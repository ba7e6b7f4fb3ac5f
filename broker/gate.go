package broker

import (
	"context"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/remoting"
)

// How much is read from the store at a time, whatever the number of clients that
// ask: an answer takes memory from then on, until it is on its way. A pull may
// take 4 MiB, when its first message is as large as that, a query three times as
// much.
const (
	maxPulls   = 32
	maxQueries = 4
)

// A pull more than farBehind messages behind the end of its queue may have to wait
// for the disk. Only maxBacklogPulls of them read at a time, which leaves places
// for the consumers that keep up.
const (
	farBehind       = 256
	maxBacklogPulls = maxPulls * 3 / 4
)

// Bodies above largeBody bytes are handled maxLarge at a time: decoded, one may
// take remoting.MaxExpansion times as much.
const (
	largeBody = 64 << 10
	maxLarge  = 4
)

// body wraps a handler that decodes a body and waits for nothing.
func (b *Broker) body(h remoting.Handler) remoting.Handler { return limitLarge(b.large, h) }

// adminBody wraps a handler that decodes a body and then waits for the disk or the
// name servers. These have their own gate, so that they keep no heartbeat out.
func (b *Broker) adminBody(h remoting.Handler) remoting.Handler { return limitLarge(b.largeAdmin, h) }

// limitLarge makes requests with a large body pass g.
func limitLarge(g base.Gate, h remoting.Handler) remoting.Handler {
	return func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		if len(cmd.Body) > largeBody {
			if !g.Enter(ctx.Done()) {
				return nil, ctx.Err()
			}
			defer g.Leave()
		}
		return h(ctx, c, cmd)
	}
}
