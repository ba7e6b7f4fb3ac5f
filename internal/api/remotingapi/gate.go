package remotingapi

import (
	"cmp"
	"context"
	"math"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/messaging/lookup"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// Bodies above LargeBody bytes are handled maxLarge at a time: decoded, one may
// take remoting.MaxExpansion times as much.
const (
	LargeBody = base.LargeRequest
	maxLarge  = 4
)

// What a response may take while it is built, since its size is known only afterwards.
const (
	queryMemory = base.Copies * (lookup.MaxQueryBytes + message.DefaultMaxMessageSize)
	tableMemory = 16 << 20
)

// gated wraps a handler that decodes a body and waits for nothing.
func (a *API) gated(h remoting.Handler) remoting.Handler { return a.limitLarge(a.large, h) }

// adminGated wraps a handler that decodes a body and then waits for the disk or the
// name servers. These have their own gate, so that they keep no heartbeat out.
func (a *API) adminGated(h remoting.Handler) remoting.Handler { return a.limitLarge(a.largeAdmin, h) }

// limitLarge makes requests with a large body pass g and borrow the memory to decode it.
func (a *API) limitLarge(g base.Semaphore, h remoting.Handler) remoting.Handler {
	return func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		if len(cmd.Body) > LargeBody {
			if !g.Acquire(ctx.Done()) {
				return nil, ctx.Err()
			}
			defer g.Release()
			loan, err := a.Memory.Borrow(ctx.Done(), nil, remoting.MaxExpansion*int64(len(cmd.Body)), base.Patience)
			if err != nil {
				return nil, err
			}
			defer loan.Return()
		}
		return h(ctx, c, cmd)
	}
}

// building wraps a handler whose response may be large. It borrows most bytes beforehand, and
// keeps what the response needs. Slaves copy tables this way, so the loan is never rejected.
func (a *API) building(most int64, h remoting.Handler) remoting.Handler {
	return func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (resp *remoting.Command, err error) {
		loan, err := a.Memory.BorrowMore(ctx.Done(), most)
		if err != nil {
			return nil, err
		}
		defer func() { passLoan(loan, resp, err) }()
		return h(ctx, c, cmd)
	}
}

// querying returns building for the queries of a topic. One that waits for the archive keeps its
// loan meanwhile. So those of archived topics share a quarter of the budget, or a bucket that
// hangs would hold up every large request.
func (a *API) querying() func(remoting.Handler) remoting.Handler {
	const most = 16
	turns := make(base.Semaphore, min(max(cmp.Or(a.Memory.Size(), math.MaxInt64)/4/queryMemory, 1), most))
	return func(h remoting.Handler) remoting.Handler {
		h = a.building(queryMemory, h)
		return func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
			if a.Ops.Archive().Covers(cmd.Ext.Value("topic")) {
				waiting, cancel := context.WithTimeout(ctx, archived.Patience)
				defer cancel()
				if !turns.Acquire(waiting.Done()) {
					return remoting.NewResponse(remoting.CodeSystemBusy, "earlier queries are still waiting for the archive; try again"), nil
				}
				defer turns.Release()
			}
			return h(ctx, c, cmd)
		}
	}
}

// passLoan leaves resp as much of a loan as its body needs, and returns the rest.
func passLoan(loan *base.Loan, resp *remoting.Command, err error) {
	if err != nil || resp == nil || len(resp.Body) <= LargeBody {
		loan.Return()
		return
	}
	loan.Keep(base.Copies * int64(len(resp.Body)))
	resp.SetLoan(loan)
}
