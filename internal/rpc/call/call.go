// Package call sends requests to other servers: it invokes, checks the response
// code, decodes the body, and closes a connection that has stopped responding.
//
// Everything here may be used concurrently.
package call

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

// An Invoker sends a request to the server at addr and returns its response,
// whatever the response code.
type Invoker func(ctx context.Context, addr string, req *remoting.Command) (*remoting.Command, error)

// Via returns the Invoker that servers use among themselves. The context of each
// request needs a deadline. If the deadline passes without a response, the
// connection is closed: after a partition a new connection works at once, while TCP
// may wait minutes before it retransmits on the old one.
func Via(client *remoting.Client) Invoker {
	return func(ctx context.Context, addr string, req *remoting.Command) (*remoting.Command, error) {
		conn, err := client.Conn(ctx, addr)
		if err != nil {
			return nil, err
		}
		resp, err := conn.Invoke(ctx, req)
		if remoting.IsTimeout(err) {
			conn.Close()
		}
		return resp, err
	}
}

// Within returns an Invoker that gives each request at most timeout.
func (invoke Invoker) Within(timeout time.Duration) Invoker {
	return func(ctx context.Context, addr string, req *remoting.Command) (*remoting.Command, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return invoke(ctx, addr, req)
	}
}

// Call sends a request and checks its response as [Check] does.
func (invoke Invoker) Call(ctx context.Context, addr string, req *remoting.Command, body remoting.Body) (*remoting.Command, error) {
	resp, err := invoke(ctx, addr, req)
	if err == nil {
		err = Check(addr, req, resp, body)
	}
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// Check returns an error unless resp is a success, and decodes its body into body
// unless that is nil. The error names the request and the server; see [Code].
func Check(addr string, req, resp *remoting.Command, body remoting.Body) error {
	err := resp.Err()
	if err == nil && body != nil {
		err = remoting.DecodeBody(resp.Body, body)
	}
	if err != nil {
		return fmt.Errorf("%s to %s: %w", remoting.RequestName(req.Code), addr, err)
	}
	return nil
}

// NoResponse is the [Code] of nil, and of an error that is not a server's response.
const NoResponse = -1

// Code returns the response code in err.
func Code(err error) int32 {
	if e, ok := errors.AsType[*remoting.Error](err); ok {
		return e.Code
	}
	return NoResponse
}

// All asks all servers at once, so that a silent one delays no other. It yields the
// results as they arrive and skips failures. When the loop ends, the requests that
// still run are cancelled and waited for.
func All[S, T any](ctx context.Context, timeout time.Duration, servers []S, ask func(context.Context, S) (T, error)) iter.Seq[T] {
	return func(yield func(T) bool) {
		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		results := make(chan *T, len(servers))
		for _, s := range servers {
			running.Go(func() {
				if v, err := ask(ctx, s); err == nil {
					results <- &v
				} else {
					results <- nil
				}
			})
		}
		for range servers {
			if v := <-results; v != nil && !yield(*v) {
				return
			}
		}
	}
}
