package grpcapi

import (
	"cmp"
	"net"
	"net/netip"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/proto"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/rpc/refused"
)

// describe describes a call for the log and the doctor. req is nil for Telemetry, and for a request that could not be read.
func (c call) describe(req proto.Message) *gateway.Request {
	stream := c.stream
	d := &gateway.Request{
		Protocol: malformed.GRPC, LogAs: "gRPC call rejected", Method: stream.Path(), Client: c.Client, HasLeft: req == nil || stream.Err() != nil,
		ClientID: stream.Header("x-mq-client-id"), Language: stream.Header("x-mq-language"), Version: stream.Header("x-mq-client-version"),
		RequestID: stream.Header("x-mq-request-id"),
	}
	// A call that is rejected for the address that its proxy has named has only that of its connection.
	d.Remote = cmp.Or(c.From, stream.Conn().RemoteAddr())
	d.Topic, d.Group = subjectOf(req)
	switch req.(type) {
	case *pb.SendMessageRequest:
		d.Purpose = gateway.ForSend
	case *pb.QueryRouteRequest:
		d.Purpose, d.LogAs = gateway.ForRoute, "gRPC route rejected"
	case *pb.QueryAssignmentRequest:
		d.Purpose, d.LogAs = gateway.ForAssignment, "gRPC route rejected"
	case *pb.NotifyClientTerminationRequest:
		d.Purpose = gateway.ForFarewell
	}
	return d
}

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

// noteHandshake records a client that has not got through TLS.
func (s *Server) noteHandshake(remote net.Addr, err error) {
	from, _ := netip.ParseAddrPort(remote.String()) // one that is not valid names no client
	s.shared.Refused.NoteConnection(from, err)
}

// noteNamespace records the namespace in which a client uses a topic, if it names one.
func (s *Server) noteNamespace(c call, topic *pb.Resource) {
	if name := topic.GetResourceNamespace(); name != "" {
		s.shared.Refused.NoteNamespace(s.log, refused.Refusal{Namespace: name, Topic: topic.GetName(), Remote: c.From})
	}
}
