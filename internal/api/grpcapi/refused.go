package grpcapi

import (
	"cmp"
	"errors"
	"net"
	"net/netip"
	"path"
	"slices"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/proto"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/messaging/ops"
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

// barringCodes are the refusals of other calls that do not pass by themselves.
var barringCodes = []pb.Code{pb.Code_FORBIDDEN, pb.Code_CONSUMER_GROUP_NOT_FOUND, pb.Code_UNSUPPORTED, pb.Code_LITE_SUBSCRIPTION_QUOTA_EXCEEDED}

// subjectOf returns the topic and the consumer group that a request names. req may be nil.
func subjectOf(req proto.Message) (topic, group string) {
	switch req := req.(type) {
	case *pb.SendMessageRequest:
		if messages := req.GetMessages(); len(messages) > 0 {
			topic = messages[0].GetTopic().GetName()
		}
	case *pb.ReceiveMessageRequest:
		topic = req.GetMessageQueue().GetTopic().GetName()
	case interface{ GetTopic() *pb.Resource }:
		topic = req.GetTopic().GetName()
	}
	if req, ok := req.(interface{ GetGroup() *pb.Resource }); ok {
		group = req.GetGroup().GetName()
	}
	return topic, group
}

// noteRefused records a call that has failed, unless its form has a fault.
func (s *Server) noteRefused(c call, req proto.Message, err error) {
	if e, ok := errors.AsType[*entriesError](err); ok && e.cause != nil {
		err = e.cause
	}
	st := statusOf(err)
	n := refused.Refusal{Request: path.Base(c.carrier().Path()), Client: c.carrier().Header("x-mq-client-id"), Remote: c.remote(), Reason: st.Message}
	n.Topic, n.Group = subjectOf(req)
	_, isSend := req.(*pb.SendMessageRequest)
	_, isRoute := req.(*pb.QueryRouteRequest)
	_, isAssignment := req.(*pb.QueryAssignmentRequest)
	_, isFarewell := req.(*pb.NotifyClientTerminationRequest)
	n.Producer, n.Consumer = isSend, n.Group != ""
	switch {
	case isFarewell:
		return
	case n.Deny(err): // producers and consumers alike begin by asking for a route, so that tells neither
	case errors.Is(err, access.ErrDenied), errors.Is(err, access.ErrUnauthenticated): // by the gate of a relay, or by the HTTP port
		n.Kind = refused.Barred
	case isSend && errors.Is(err, throttle.ErrOverLimit):
		n.Kind = refused.OverLimit
	case isSend:
		n.Kind = cmp.Or(refusalKinds[st.Code], refused.Unavailable)
	case isRoute && refusalKinds[st.Code] != "":
		// The official clients do not start without the route, so one request is enough to report.
		n.Kind, n.Producer = refusalKinds[st.Code], c.client == nil || !c.client.receiving.Load()
	case isAssignment && st.Code == pb.Code_CONSUMER_GROUP_NOT_FOUND:
		n.Kind = refused.NoGroup
	case slices.Contains(barringCodes, st.Code):
		n.Kind = refused.Barred
	case req == nil, c.carrier().Err() != nil, st.Code == pb.Code_INVALID_RECEIPT_HANDLE, errors.Is(err, ops.ErrBadRecall):
		return // the client has left, or has come too late
	default:
		n.Kind = refused.Failed
	}
	s.opts.Refused.Note(n)
}

// noteHandshake records a client that has not got through TLS.
func (s *Server) noteHandshake(remote net.Addr, err error) {
	from, _ := netip.ParseAddrPort(remote.String()) // one that is not valid names no client
	s.opts.Refused.NoteConnection(from, err)
}

// noteNoQueue records a client whose route has no queue to send to. A producer then fails by itself,
// without a call.
func (s *Server) noteNoQueue(c call, topic string) {
	c.client.mu.Lock()
	consumes, publishes := c.client.roles.group != "", len(c.client.roles.publishes) > 0
	c.client.mu.Unlock()
	if publishes || !consumes {
		s.opts.Refused.Note(refused.Refusal{Kind: refused.NoQueue, Topic: topic, Client: c.carrier().Header("x-mq-client-id"), Remote: c.from, Producer: publishes})
	}
}

// noteNamespace records the namespace in which a client uses a topic, if it names one.
func (s *Server) noteNamespace(c call, topic *pb.Resource) {
	if name := topic.GetResourceNamespace(); name != "" {
		s.opts.Refused.NoteNamespace(s.log, refused.Refusal{Namespace: name, Topic: topic.GetName(), Remote: c.from})
	}
}
