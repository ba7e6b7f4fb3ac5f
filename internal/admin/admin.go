// Package admin asks the servers of a cluster for what administrators need, over remoting alone. It
// works on Java's brokers and name servers as on ours (upstream: DefaultMQAdminExt).
//
// An [Admin] has the typed calls: each sends one kind of request, to one server or to all that it
// concerns, and returns Go values. A job that takes several steps is a function over an Admin, in the
// package of that job: catalog, lags, reading, deadletters, health, drain and the others in this
// directory. This package imports none of them.
//
// A call that needs several brokers asks them concurrently. If some fail, it returns
// what the others gave together with an error for which Partial is true.
//
// An Admin may be used by any number of goroutines.
package admin

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/remoting"
)

const (
	// ToolsGroup exists on every broker. Messages are read in its name.
	ToolsGroup    = metadata.ToolsGroup
	ProducerGroup = "gantry_admin"
)

// An Admin administers the cluster of a client, with that client's credentials.
type Admin struct {
	c        *client.Client
	producer func() (*client.Producer, error) // made by the first send, closed with c
	only     []Broker                         // see Within; nil: all brokers
	known    answers                          // see Remembering; may be nil
}

// New returns the Admin of c. It is usable until c is closed.
func New(c *client.Client) *Admin {
	return &Admin{c: c, producer: sync.OnceValues(func() (*client.Producer, error) {
		return client.NewProducer(c, client.ProducerOptions{Group: ProducerGroup})
	})}
}

// ErrNotFound matches the errors for a topic, broker, cluster, client or message
// that does not exist.
var ErrNotFound = errors.New("not found")

// A marked error matches its mark for errors.Is, and keeps its own text.
type marked struct {
	error
	mark error
}

func (e marked) Is(target error) bool { return target == e.mark }
func (e marked) Unwrap() error        { return e.error }

// Mark returns an error with the text of err that also matches mark, such as ErrNotNow.
func Mark(err, mark error) error { return marked{err, mark} }

// NotFoundf returns an error that matches ErrNotFound.
func NotFoundf(format string, args ...any) error {
	return marked{phrase.Errorf(format, args...), ErrNotFound}
}

// IgnoreNotFound returns nil for an error that matches ErrNotFound.
func IgnoreNotFound(err error) error {
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	return err
}

// HasCode reports whether err is a server's answer with the response code.
func HasCode(err error, code int32) bool {
	return call.Code(err) == code
}

// AnyNameServer, used as an address, stands for the first name server that answers.
const AnyNameServer = "the name server"

// Client returns the client of a, for what needs routes or several requests, such as pulls and queries.
func (a *Admin) Client() *client.Client { return a.c }

// Producer returns the one producer of a. It is closed with the client.
func (a *Admin) Producer() (*client.Producer, error) { return a.producer() }

// NameServers returns the addresses of the name servers.
func (a *Admin) NameServers() []string { return a.c.NameServers() }

// Timeout returns how long the client waits for a response if a context has no deadline.
func (a *Admin) Timeout() time.Duration { return a.c.Options().Timeout }

// Call sends one request; h and body may be nil. An answer other than success is an
// error that wraps a *remoting.Error.
func (a *Admin) Call(ctx context.Context, addr string, code int32, h remoting.Header, body []byte) (*remoting.Command, error) {
	req := remoting.NewRequest(code, h)
	req.Body = body
	return a.Invoke(ctx, addr, req)
}

// Invoke is Call for a request that is already built.
func (a *Admin) Invoke(ctx context.Context, addr string, req *remoting.Command) (resp *remoting.Command, err error) {
	if addr == AnyNameServer {
		resp, err = a.c.InvokeNameServer(ctx, req)
	} else {
		resp, err = a.c.Invoke(ctx, addr, req)
	}
	if err != nil {
		return nil, err
	}
	if resp.Code == remoting.CodeSuccess {
		return resp, nil
	}
	err = fmt.Errorf("%s answers: %w", addr, resp.Err())
	switch resp.Code {
	case remoting.CodeTopicNotExist, remoting.CodeQueryNotFound, remoting.CodeConsumerNotOnline, remoting.CodeSubscriptionGroupNotExist:
		err = marked{err, ErrNotFound}
	}
	return nil, err
}

// Do is Call for a request whose answer carries nothing.
func (a *Admin) Do(ctx context.Context, addr string, code int32, h remoting.Header, body []byte) error {
	_, err := a.Call(ctx, addr, code, h, body)
	return err
}

// Ask sends a request without a body and returns the body of the answer.
func Ask[T any, P interface {
	*T
	remoting.Body
}](ctx context.Context, a *Admin, addr string, code int32, h remoting.Header) (body T, err error) {
	_, err = a.Fetch(ctx, addr, remoting.NewRequest(code, h), P(&body))
	return body, err
}

// Fetch is Invoke that decodes the body of the response.
func (a *Admin) Fetch(ctx context.Context, addr string, req *remoting.Command, body remoting.Body) (*remoting.Command, error) {
	resp, err := a.Invoke(ctx, addr, req)
	if err != nil {
		return nil, err
	}
	return resp, BadAnswer(addr, req.Code, remoting.DecodeBody(resp.Body, body))
}

// AskHeader sends a request without a body and returns the header of the answer.
func AskHeader[T any, P interface {
	*T
	remoting.Header
}](ctx context.Context, a *Admin, addr string, code int32, h remoting.Header) (header T, err error) {
	resp, err := a.Call(ctx, addr, code, h, nil)
	if err != nil {
		return header, err
	}
	return header, BadAnswer(addr, code, remoting.DecodeHeader(resp.Ext, P(&header)))
}

// BadAnswer returns the error for a response to the request code that cannot be decoded, or nil if err is nil.
func BadAnswer(addr string, code int32, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("answer of %s to %s: %w", addr, remoting.RequestName(code), err)
}

// ErrNotNow is the error for a server that is needed.
var ErrNotNow = errors.New("it cannot be stopped now")

// ErrRefused matches the error of a command that does not continue, because of the harm that it would do.
var ErrRefused = errors.New("rejected")
