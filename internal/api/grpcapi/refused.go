package grpcapi

import (
	"context"
	"errors"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/proto"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/messaging/throttle"
	"github.com/gantrymq/gantry/internal/rpc/refused"
)

// refusalKinds has the refusals of a send that do not pass by themselves.
var refusalKinds = map[pb.Code]refused.Kind{
	pb.Code_TOPIC_NOT_FOUND:                     refused.NoTopic,
	pb.Code_FORBIDDEN:                           refused.Closed,
	pb.Code_UNSUPPORTED:                         refused.Rejected,
	pb.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE: refused.Rejected,
	pb.Code_LITE_TOPIC_QUOTA_EXCEEDED:           refused.Rejected,
}

// noteRefused records a send, or a request for a route or an assignment, that has failed, unless its form has a fault.
func (s *Server) noteRefused(ctx context.Context, c call, req proto.Message, err error) {
	if e, ok := errors.AsType[*entriesError](err); ok && e.cause != nil {
		err = e.cause
	}
	st := statusOf(err)
	n := refused.Refusal{Kind: refusalKinds[st.Code], Client: header(ctx, "x-mq-client-id"), Remote: c.remote(), Reason: st.Message}
	switch {
	case errors.Is(err, access.ErrUnauthenticated), errors.Is(err, access.ErrDenied):
		n.Kind, n.Reason = refused.Denied, access.Reason(err)
	case errors.Is(err, throttle.ErrOverLimit):
		n.Kind = refused.OverLimit
	case n.Kind == "":
		n.Kind = refused.Unavailable
	}
	switch req := req.(type) {
	case *pb.SendMessageRequest:
		if len(req.Messages) > 0 {
			n.Topic, n.Producer = req.Messages[0].GetTopic().GetName(), true
		}
	case *pb.QueryRouteRequest:
		// The official clients do not start without the route, so one request is enough to report.
		n.Topic, n.Producer = req.Topic.GetName(), n.Kind != refused.Unavailable && (c.client == nil || !c.client.receiving.Load())
	case *pb.QueryAssignmentRequest:
		if st.Code == pb.Code_CONSUMER_GROUP_NOT_FOUND {
			n.Kind, n.Topic, n.Group = refused.NoGroup, req.Topic.GetName(), req.Group.GetName()
		}
	}
	if n.Topic != "" {
		s.opts.Refused.Note(n)
	}
}

// noteNoQueue records a client whose route has no queue to send to. A producer then fails by itself,
// without a call.
func (s *Server) noteNoQueue(ctx context.Context, c call, topic string) {
	c.client.mu.Lock()
	consumes, publishes := c.client.roles.group != "", len(c.client.roles.publishes) > 0
	c.client.mu.Unlock()
	if publishes || !consumes {
		s.opts.Refused.Note(refused.Refusal{Kind: refused.NoQueue, Topic: topic, Client: header(ctx, "x-mq-client-id"), Remote: c.from, Producer: publishes})
	}
}

// noteNamespace records the namespace in which a client uses a topic, if it names one.
func (s *Server) noteNamespace(c call, topic *pb.Resource) {
	if name := topic.GetResourceNamespace(); name != "" {
		s.opts.Refused.NoteNamespace(s.log, refused.Refusal{Namespace: name, Topic: topic.GetName(), Remote: c.from})
	}
}
