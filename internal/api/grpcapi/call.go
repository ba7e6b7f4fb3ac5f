package grpcapi

import (
	"context"
	"net/netip"
	"strings"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/proto"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/api/grpctransport"
	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/base/proxied"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
)

const (
	maxClientIDLength = 1024
	// maxTopicSize bounds a topic with its namespace, which answers repeat for every queue.
	maxTopicSize = 1024
)

// A call is the authenticated sender of a request.
type call struct {
	gateway.Caller
	stream *grpctransport.Call
}

// handle identifies the sender of a request, runs f and returns the status for its
// error. Errors travel in the answer: clients take a gRPC error for a broken server.
func (s *Server) handle(ctx context.Context, req proto.Message, f func(call) error) *pb.Status {
	s.calls.Add(1)
	defer s.calls.Add(-1)
	c, err := s.runIdentified(grpctransport.CallOf(ctx), f)
	return s.conclude(c, req, err)
}

func (s *Server) runIdentified(stream *grpctransport.Call, f func(call) error) (c call, err error) {
	c.stream = stream
	defer s.gateway.RecoverInto(&err)
	if c, err = s.identify(stream); err == nil {
		err = f(c)
	}
	return c, err
}

// conclude records how a call has ended, and returns the status for its response. req is nil for Telemetry.
func (s *Server) conclude(c call, req proto.Message, err error) *pb.Status {
	kind := gateway.KindOf(err)
	if kind != gateway.OK && kind != gateway.MessageNotFound {
		s.gateway.NoteFailure(c.describe(req), err)
	}
	if req != nil {
		s.gateway.Observe(c.stream.Path(), kind, c.stream.Began())
	}
	return statusOf(err)
}

func (s *Server) identify(stream *grpctransport.Call) (c call, err error) {
	c.stream = stream
	if c.From, err = s.addressOf(stream); err != nil {
		return c, err
	}
	if gate := gateOf(stream); gate != nil {
		if err := gate.Admit(stream); err != nil {
			return c, err
		}
	}
	var authorization, date string
	if s.opts.Access != nil {
		authorization, date = stream.Header("authorization"), stream.Header("x-mq-date-time")
	}
	if c.Rights, err = s.opts.Access.AuthenticateCall(authorization, date, c.From.Addr()); err != nil {
		return c, err
	}
	id := stream.Header("x-mq-client-id")
	switch {
	case strings.TrimSpace(id) == "":
		return c, gateway.Reject(gateway.ClientIDRequired, "client id cannot be empty")
	case len(id) > maxClientIDLength:
		return c, malformed.In("x-mq-client-id", gateway.Reject(gateway.BadRequest, "the client id has %d bytes, at most %d", len(id), maxClientIDLength))
	}
	c.Client, err = s.gateway.Client(gateway.ClientKey{User: c.Rights.Identity(), ID: id, Protocol: malformed.GRPC}, c.From, func(client *gateway.Client) gateway.Session {
		client.SetLanguage(languageOf(stream.Header("x-mq-language")))
		client.SetVersion(stream.Header("x-mq-client-version"))
		return &session{startup: startup{since: time.Now()}}
	})
	return c, err
}

// runCallers identifies the senders of a run, which mostly has only one.
type runCallers struct {
	last    call // its client is nil before the first
	headers [3]string
}

func (r *runCallers) identify(s *Server, stream *grpctransport.Call) (call, error) {
	headers := [...]string{stream.Header("x-mq-client-id"), stream.Header("authorization"), stream.Header("x-mq-date-time")}
	if from, err := s.addressOf(stream); r.last.Client != nil && headers == r.headers && err == nil && from == r.last.From {
		r.last.stream = stream
		return r.last, nil
	}
	c, err := s.identify(stream)
	if err == nil {
		r.last, r.headers = c, headers
	}
	return c, err
}

// addressOf returns the address of the client that made a call, unless the call must not come from there.
func (s *Server) addressOf(c *grpctransport.Call) (netip.AddrPort, error) {
	from, err := s.opts.TrustedProxies.Client(c.Conn().RemoteAddr(), c.Headers)
	if err != nil {
		return from, malformed.In("x-forwarded-for", gateway.Reject(gateway.BadRequest, "%v", err))
	}
	if c.IsForwarded() && s.opts.IsPrivate != nil && s.opts.IsPrivate() {
		return from, gateway.Reject(gateway.Forbidden, "%s", proxied.NeedsUsers)
	}
	return from, nil
}

// topic returns the name of a topic on which the caller has one of the actions.
// The namespace of a resource is ignored, as in RocketMQ 5.4.
func (c call) topic(r *pb.Resource, actions access.Action) (string, error) {
	if err := checkTopicSize(r); err != nil {
		return "", err
	}
	return r.GetName(), c.CheckTopic(r.GetName(), actions)
}

// checkTopicSize leaves an invalid name to CheckTopic, whose error says more.
func checkTopicSize(r *pb.Resource) error {
	if size := proto.Size(r); size > maxTopicSize && metadata.ValidTopic(r.GetName()) == nil {
		return gateway.Reject(gateway.IllegalTopic, "topic and namespace have %d bytes, at most %d", size, maxTopicSize)
	}
	return nil
}

// group returns the name of a group in which the caller may consume.
func (c call) group(r *pb.Resource) (string, error) { return r.GetName(), c.CheckGroup(r.GetName()) }

// consumes returns the names of a group and a topic that the caller may consume.
func (c call) consumes(g, t *pb.Resource) (group, topic string, err error) {
	if err := checkTopicSize(t); err != nil {
		return "", "", err
	}
	return g.GetName(), t.GetName(), c.CheckConsumer(g.GetName(), t.GetName())
}
