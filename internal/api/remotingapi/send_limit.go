package remotingapi

import (
	"bytes"
	"context"
	"fmt"
	"runtime/debug"

	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/throttle"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

// The sends to a topic with a limit join no run. Each is handled alone on the goroutine that reads
// the connection, so they enter the limit in their order. That goroutine waits for nothing: a send
// that has to wait is held, and the connection's other requests continue.

// limitOf returns the limit of a send's topic, or nil.
func (a *API) limitOf(cmd *remoting.Command) *throttle.Topic {
	return a.Ops.Limits().Topic(remoting.SendTopic(cmd))
}

// A limitedSend is a send to a topic with a limit.
type limitedSend struct {
	a     *API
	limit *throttle.Topic
	req   *ops.SendRequest
	cost  throttle.Send
}

// sendLimited is sendMessage for a topic with a limit.
func (a *API) sendLimited(ctx context.Context, c *remoting.Conn, cmd *remoting.Command, req *ops.SendRequest, limit *throttle.Topic) *remoting.Command {
	req.Follows = cmd.Ext.Value(ownfield.Follows) == "true"
	s := &limitedSend{a, limit, req, req.Cost()}
	_, relayed := a.relayed.Load(c)
	s.cost.Indirect = relayed || c.Forwarded()
	waits, err := limit.Enter(s.cost, func() func(error) {
		cmd.Body = bytes.Clone(cmd.Body) // it may lie in the connection's buffer
		req.Message.Body = cmd.Body
		held := *cmd // forwarding changes the command, which the connection may still be reading
		return func(err error) { s.resume(ctx, c, &held, err) }
	})
	switch {
	case err != nil:
		return s.refuse(c, cmd, err)
	case waits:
		return remoting.Later
	}
	return s.store(ctx, c, cmd)
}

// resume responds to a send whose wait has ended with err. The master may have changed meanwhile,
// so the send is forwarded if need be, as if it had just arrived.
func (s *limitedSend) resume(ctx context.Context, c *remoting.Conn, cmd *remoting.Command, err error) {
	defer func() { // as on the server's own goroutines, a panic fails only its request
		if p := recover(); p != nil {
			s.a.Log.Error("handler panicked", "request", remoting.RequestName(cmd.Code), "panic", p, "stack", string(debug.Stack()))
			_ = c.Reply(cmd, remoting.Response(fmt.Errorf("internal error: %v", p)))
		}
	}()
	var resp *remoting.Command
	if err == nil {
		resp, err = s.a.atMaster(cmd.Code, func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
			return s.store(ctx, c, cmd), nil
		})(ctx, c, cmd)
	}
	if err != nil {
		resp = s.refuse(c, cmd, err)
	}
	if resp != remoting.Later {
		_ = c.Reply(cmd, resp) // it fails when the connection has closed
	}
}

func (s *limitedSend) refuse(c *remoting.Conn, cmd *remoting.Command, err error) *remoting.Command {
	s.a.noteRefused(c, cmd, err)
	return new(s.a.responder(handler.IsClientsSend(cmd))).toOutcome(&ops.SendOutcome{Err: err})
}

// store stores a send that has passed, and waits neither for the disk nor for the slaves.
func (s *limitedSend) store(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) *remoting.Command {
	a := s.a
	sends := a.Ops.BeginSends(ctx, []*ops.SendRequest{s.req})
	if err := sends.Outcomes[0].Err; err != nil {
		s.limit.Refund(s.cost)
		return s.refuse(c, cmd, err)
	}
	return a.respondWhenFlushed(ctx, c, cmd, sends)
}
