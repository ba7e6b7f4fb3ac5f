// Package ownreq is the table of the requests that Gantry adds to RocketMQ's protocol. A row has a
// request's types, code, name and traits. Access control, the audit, forwarding, the servers' handlers
// and the callers all read it. "go test ./internal/rpc/ownreq -update" copies the names to package
// remoting, which cannot import this one.
//
// The type of a request or a response decides how it travels: a remoting.Header as fields, a
// remoting.Body in RocketMQ's JSON, a type with the method Encode or Decode as that method says,
// and any other as a body of plain JSON.
//
// A package that names a request compiles all methods of its type again, but only those generic functions
// that it calls. So Request has one method and Row has none, and all work is left to code that is not generic.
package ownreq

import (
	"context"
	"fmt"

	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/remoting"
)

// A Trait is a right that a request needs, or a way in which servers treat it.
type Trait int

// A caller needs all rights of a row. Their names have an action and a resource. A row without a
// right is for administrators.
const (
	Administrator Trait = iota
	NoRight
	GetCluster
	UpdateCluster
	GetTopic // this and the next three are for the field topic
	PubTopic
	CreateTopic
	DeleteTopic
	GetPoppedTopic // as GetTopic, but a POP retry topic counts as its original
	SubPoppedTopic
	GetConsumerGroup // in the field consumerGroup
	SubConsumerGroup
	GetGroupIfNamed // in the field group
	SubGroup
	SubOrGetGroup
	UpdateGroup
	GetMessage // the topic of the message whose position is in the field offset

	Audited             // the server logs it as a change by an administrator
	AuditedUnlessDryRun // likewise, unless the field dryRun is true
	Forwarded           // a slave under a controller passes it on to its master; it must be safe to repeat
)

// IsRight reports whether t is a right.
func (t Trait) IsRight() bool { return t < Audited }

// A Row is a request without its types.
type Row struct {
	Code   int32
	Name   string // in logs and metrics
	Traits []Trait
}

// Rows has all requests. It must not be changed.
var Rows []Row

// A Request is a row with the types of the request and of its response.
type Request[In, Out any] struct{ Row }

func define[In, Out any](code int32, name string, traits ...Trait) *Request[In, Out] {
	Rows = append(Rows, Row{code, name, traits})
	return &Request[In, Out]{Rows[len(Rows)-1]}
}

// New returns the command that asks for in.
func New[In, Out any](r *Request[In, Out], in In) *remoting.Command { return request(&r.Row, &in) }

// Call sends in to the server at addr and returns its response. See whenUnknown for a server that
// does not know the request.
func (r *Request[In, Out]) Call(ctx context.Context, invoke call.Invoker, addr string, in In) (out Out, err error) {
	err = Exchange(ctx, invoke, addr, r.Row, &in, &out)
	return out, err
}

// Result decodes a successful response, for a caller that has sent the result of New itself.
func Result[In, Out any](_ *Request[In, Out], resp *remoting.Command) (out Out, err error) {
	err = decode(resp, &out)
	return out, err
}

// Decode is the inverse of New, for a handler that needs more of the command than In has.
func Decode[In, Out any](_ *Request[In, Out], cmd *remoting.Command) (in In, err error) {
	err = decode(cmd, &in)
	return in, err
}

// Respond is the inverse of Result. It returns err unless that is nil.
func Respond[In, Out any](_ *Request[In, Out], out Out, err error) (*remoting.Command, error) {
	return response(&out, err)
}

// Serve returns the arguments for remoting.Mux.Handle with which f serves the request.
func Serve[In, Out any](r *Request[In, Out], f func(context.Context, *remoting.Conn, In) (Out, error)) (remoting.Handler, int32) {
	return Handler(r, f), r.Code
}

// Handler is Serve without the code, for a server that wraps the handler.
func Handler[In, Out any](r *Request[In, Out], f func(context.Context, *remoting.Conn, In) (Out, error)) remoting.Handler {
	return func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		in, err := Decode(r, cmd)
		if err != nil {
			return nil, err
		}
		out, err := f(ctx, c, in)
		return response(&out, err)
	}
}

func request(r *Row, in any) *remoting.Command {
	req := remoting.NewRequest(r.Code, nil)
	if err := encode(req, in); err != nil { // only a type that JSON cannot hold fails
		panic(fmt.Sprintf("ownreq: %s: %v", r.Name, err))
	}
	return req
}

func response(out any, err error) (*remoting.Command, error) {
	if err != nil {
		return nil, err
	}
	resp := remoting.NewResponse(remoting.CodeSuccess, "")
	return resp, encode(resp, out)
}

// Exchange is Request.Call for types that this package cannot import. out is a pointer.
func Exchange(ctx context.Context, invoke call.Invoker, addr string, r Row, in, out any) error {
	resp, err := invoke.Call(ctx, addr, request(&r, in), nil)
	if IsUnknown(err) {
		return whenUnknown(r.Code, addr, err)
	}
	if err != nil {
		return err
	}
	if err := decode(resp, out); err != nil {
		return fmt.Errorf("answer of %s to %s: %w", addr, r.Name, err)
	}
	return nil
}
