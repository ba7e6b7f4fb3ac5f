package remotingapi

import (
	"context"

	"github.com/gantrymq/gantry/remoting"
)

// A popScope is the time in which the pops of one connection may take messages.
type popScope struct {
	ctx context.Context
	end context.CancelFunc
}

func (a *API) popsOf(c *remoting.Conn) *popScope {
	if s, ok := a.popScopes.Load(c); ok {
		return s.(*popScope)
	}
	ctx, end := context.WithCancel(c.Context())
	s, lost := a.popScopes.LoadOrStore(c, &popScope{ctx, end})
	if lost {
		end()
	} else {
		context.AfterFunc(c.Context(), func() { a.popScopes.Delete(c) })
	}
	return s.(*popScope)
}

// endPops handles 60201 GANTRY_END_POPS, which the gRPC servers of 0.2.0 send.
// All pops of the connection, also later ones, get their
// response at once. Closing it would end them too, but lose a response that has messages.
func (a *API) endPops(_ context.Context, c *remoting.Conn, _ none) (none, error) {
	a.popsOf(c).end()
	return none{}, nil
}
