package proxy

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

const (
	// requestTimeout bounds a request that has no deadline.
	requestTimeout = 3 * time.Second
	// connectPatience is how long a call waits for a connection before it looks for the
	// master again. Connecting continues meanwhile.
	connectPatience = 500 * time.Millisecond
	// successorTime is how long after a master's role has ended its successor may register.
	successorTime = time.Second
)

// errNotSent is in the error of a request that has certainly had no effect.
var errNotSent = errors.New("no connection")

// request sends a request that nobody repeats, and returns the response and the error in it.
func (b remote) request(ctx context.Context, req *remoting.Command, timeout time.Duration) (*remoting.Command, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := b.client.Conn(ctx, b.addr)
	if err != nil {
		return nil, err
	}
	resp, err := b.cluster.linkOf(conn, b).invoke(ctx, req)
	if err != nil {
		return nil, err
	}
	return resp, withKind(resp.Err())
}

// forward sends the request of a gRPC call through client. It returns a gateway.ErrNoMaster
// if the connection fails, or if the broker is no master, shuts down or is deposed meanwhile.
func (b remote) forward(ctx context.Context, client *remoting.Client, req *remoting.Command) (*remoting.Command, error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, requestTimeout)
		defer cancel()
	}
	req.Ext.Set(ownfield.Direct, "true")
	connecting, cancel := context.WithTimeout(ctx, connectPatience)
	conn, err := client.Conn(connecting, b.addr)
	cancel()
	if err != nil {
		return nil, b.lost(fmt.Errorf("%w: %w", errNotSent, err))
	}
	resp, err := b.cluster.linkOf(conn, b).invoke(ctx, req)
	switch {
	case errors.Is(err, remoting.ErrClosed):
		return nil, b.lost(err)
	case err != nil:
		return nil, err
	case resp.Code == remoting.CodeServiceNotAvailable, resp.Code == remoting.CodeGoAway,
		resp.Code == remoting.CodeFlushSlaveTimeout && b.awaitSuccessor(ctx):
		return nil, b.lost(resp.Err())
	}
	return resp, nil
}

// lost returns a gateway.ErrNoMaster, and has the master looked up for the next attempt.
func (b remote) lost(cause error) error {
	b.cluster.masters.renew("")
	return fmt.Errorf("broker %s: %w: %w", b.name, gateway.ErrNoMaster, cause)
}

// awaitSuccessor reports whether another master appears soon. A deposed master fails the
// requests that wait for slaves with the same code as one whose slaves are slow. Only in
// the first case is a message repeated, since the new master may lack it.
func (b remote) awaitSuccessor(ctx context.Context) bool {
	deadline, _ := ctx.Deadline() // forward has set one
	ctx, cancel := context.WithTimeout(ctx, min(successorTime, time.Until(deadline)/2))
	defer cancel()
	for !b.cluster.isReplaced(b.name, b.addr) {
		if !base.Sleep(ctx, recentFor/2) {
			return false
		}
	}
	return true
}
