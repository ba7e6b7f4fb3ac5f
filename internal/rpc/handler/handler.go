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
	resp := Success()
	resp.Body = remoting.EncodeBodyWithBareIDs(body)
	return resp
}
