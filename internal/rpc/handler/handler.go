// Package handler decodes requests and builds responses for the remoting handlers
// of broker, name server and client.
package handler

import (
	"context"

	"github.com/gantrymq/gantry/remoting"
)

// WithHeader makes a handler of a func that needs only the decoded header.
func WithHeader[T any, P interface {
	*T
	remoting.Header
}](h func(context.Context, P) (*remoting.Command, error)) remoting.Handler {
	return func(ctx context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		req := P(new(T))
		if err := remoting.DecodeHeader(cmd.Ext, req); err != nil {
			return nil, err
		}
		return h(ctx, req)
	}
}

// WithRequest is WithHeader for a func that also needs the connection or the rest of the command.
func WithRequest[T any, P interface {
	*T
	remoting.Header
}](h func(context.Context, *remoting.Conn, *remoting.Command, P) (*remoting.Command, error)) remoting.Handler {
	return func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		req := P(new(T))
		if err := remoting.DecodeHeader(cmd.Ext, req); err != nil {
			return nil, err
		}
		return h(ctx, c, cmd, req)
	}
}

// WithBody makes a handler of a func that needs only the decoded body.
func WithBody[T any, P interface {
	*T
	remoting.Body
}](h func(context.Context, P) (*remoting.Command, error)) remoting.Handler {
	return func(ctx context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		req := P(new(T))
		if err := remoting.DecodeBody(cmd.Body, req); err != nil {
			return nil, err
		}
		return h(ctx, req)
	}
}

// Success returns an empty response with the code SUCCESS.
func Success() *remoting.Command { return remoting.NewResponse(remoting.CodeSuccess, "") }

// HeaderResponse returns a success with the fields of h.
func HeaderResponse(h remoting.Header) *remoting.Command {
	resp := Success()
	resp.SetHeader(h)
	return resp
}

// BodyResponse returns a success with a body, in the form that RocketMQ's servers write. A route
// has two forms; see EncodeRoute.
func BodyResponse(body remoting.Body) *remoting.Command {
	return BytesResponse(remoting.EncodeBodyWithBareIDs(body))
}

// BytesResponse returns a success with a body that is encoded already.
func BytesResponse(body []byte) *remoting.Command {
	resp := Success()
	resp.Body = body
	return resp
}
