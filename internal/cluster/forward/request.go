package forward

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

// responseTimeout bounds the wait for the master. It is above the longest poll of a client.
const responseTimeout = 35 * time.Second

// A request is a client's request that the broker could not serve at once.
type request struct {
	f        *Forwarder
	client   *client
	kind     Kind
	cmd      *remoting.Command
	own      remoting.Handler
	inline   bool
	deadline time.Time // for finding a master that takes it
	turn     *turn     // nil for a Read
}

// errRetry says that the request may be tried again.
var errRetry = errors.New("the master has not taken the request")

// respond serves the request and sends its response. As on the server's own goroutines, a handler
// that panics fails only its request.
func (r *request) respond(ctx context.Context) {
	defer r.endTurn()
	var resp *remoting.Command
	var err error
	defer func() {
		if p := recover(); p != nil {
			r.f.env.Log.Error("handler panicked", "request", remoting.RequestName(r.cmd.Code), "panic", p, "stack", string(debug.Stack()))
			err = fmt.Errorf("internal error: %v", p)
		}
		if err != nil {
			resp = remoting.Response(err)
		}
		if resp != remoting.Later {
			_ = r.client.conn.Reply(r.cmd, resp) // it fails when the connection has closed
		}
	}()
	resp, err = r.serve(ctx)
}

// serve returns the response of the master, be that this broker or another.
func (r *request) serve(ctx context.Context) (*remoting.Command, error) {
	node, conn := r.f.env.Node, r.client.conn
	readIsCancelled := func() bool { return r.kind == Read && r.f.reads.Err() != nil }
	for ctx.Err() == nil && time.Now().Before(r.deadline) && !readIsCancelled() {
		duty := r.f.Duty()
		if duty.Own {
			if r.turn.await(ctx, nil, r.deadline); r.f.admits(conn, r.kind) && node.Enter() {
				defer node.Leave()
				if !r.inline {
					r.endTurn()
				}
				return r.own(ctx, conn, r.cmd)
			}
		} else if !duty.Switching {
			if duty.Master == "" || conn.Forwarded() || AsksDirectly(r.cmd) {
				break
			}
			t := r.client.tunnelTo(duty)
			if !t.await(ctx, r.deadline) && t.hopeless {
				break
			}
			if resp, err := r.send(ctx, t); err != errRetry {
				return resp, err
			}
		}
		base.Sleep(ctx, retryInterval)
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	// A paused master must not take a commit that its successor will not get.
	writesDuringSwitch := r.f.Duty().Switching && (r.kind == Store || r.kind == Change)
	if conn.Forwarded() || writesDuringSwitch || !r.f.admits(conn, r.kind) {
		return notMaster(), nil
	}
	return r.own(ctx, conn, r.cmd)
}

// send makes one attempt at a master.
func (r *request) send(ctx context.Context, t *tunnel) (*remoting.Command, error) {
	if r.turn.await(ctx, t, r.deadline); !t.usable() {
		return nil, errRetry
	}
	// A oneway request asks for a response too, or a rejection would lose it.
	call, err := t.conn.Begin(passedOn(r.cmd))
	if err != nil {
		return nil, errRetry
	}
	r.turn.sent(t)
	timeout := responseTimeout
	if r.kind == Query {
		timeout = time.Until(r.deadline)
	}
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if r.kind == Read {
		defer context.AfterFunc(r.f.reads, cancel)()
	}
	resp, err := call.Wait(waiting)
	switch {
	case err != nil && r.kind == Store:
		return nil, remoting.Errorf(remoting.CodeSystemError, "the master has not responded, and may have stored the message: %v", err)
	case err == nil && resp.Ext.Value(ownfield.NotMaster) == "":
		if handler.IsClientsSend(r.cmd) { // some masters, such as Java's, report an unsafe send as a success
			handler.FailUnsafeSend(resp)
		}
		return resp, nil
	case err == nil:
		t.refused.Store(true)
	}
	r.f.env.Refresh()
	return nil, errRetry
}

// passedOn returns a request as its sender made it, for another connection.
func passedOn(cmd *remoting.Command) *remoting.Command {
	return &remoting.Command{Code: cmd.Code, Language: cmd.Language, Version: cmd.Version, Ext: cmd.Ext, Body: cmd.Body, Header: cmd.Header}
}
