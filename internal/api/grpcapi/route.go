package grpcapi

import (
	"context"
	"net"
	"net/netip"
	"strconv"
	"unicode/utf8"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/proto"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/remoting"
)

// QueryRoute lists the queues of a topic.
func (s service) QueryRoute(ctx context.Context, req *pb.QueryRouteRequest) *pb.QueryRouteResponse {
	resp := new(pb.QueryRouteResponse)
	resp.Status = s.handle(ctx, req, func(c call) error {
		defer c.noteRouteQuery()
		topic, err := c.topic(req.Topic, access.Pub|access.Sub)
		if err != nil {
			return err
		}
		route, err := s.gateway.Route(ctx, c.Caller, topic)
		if err != nil {
			return err
		}
		s.noteNamespace(c, req.Topic)
		types := acceptedTypes(route)
		for _, q := range route.Brokers {
			broker := &pb.Broker{Name: q.BrokerName, Endpoints: c.endpoints(req.Endpoints)}
			for id := range max(gateway.ReadQueues(q), gateway.WriteQueues(q), 1) {
				resp.MessageQueues = append(resp.MessageQueues, &pb.MessageQueue{
					Topic: req.Topic, Id: id, Permission: permission(q, id), Broker: broker, AcceptMessageTypes: types,
				})
			}
		}
		return nil
	})
	return resp
}

// QueryAssignment tells a push consumer where to receive: once at each broker, or at each queue.
func (s service) QueryAssignment(ctx context.Context, req *pb.QueryAssignmentRequest) *pb.QueryAssignmentResponse {
	resp := new(pb.QueryAssignmentResponse)
	resp.Status = s.handle(ctx, req, func(c call) error {
		group, topic, err := c.consumes(req.Group, req.Topic)
		if err != nil {
			return err
		}
		c.awaitLiteStart(ctx)
		brokers, byQueue, err := s.gateway.Assignment(ctx, c.Client, group, topic)
		if err != nil {
			return err
		}
		for _, q := range brokers {
			broker := &pb.Broker{Name: q.BrokerName, Endpoints: c.endpoints(req.Endpoints)}
			first, end := int32(-1), int32(0)
			if byQueue {
				first, end = 0, q.ReadQueueNums
			}
			for id := first; id < end; id++ {
				queue := &pb.MessageQueue{Topic: req.Topic, Id: id, Permission: permission(q, max(id, 0)), Broker: broker}
				resp.Assignments = append(resp.Assignments, &pb.Assignment{MessageQueue: queue})
			}
		}
		return nil
	})
	return resp
}

// maxEndpointsSize bounds the endpoints of a request, which the answer repeats for
// every queue.
const maxEndpointsSize, maxHostLength = 4096, 255

// endpoints returns where the client is to send its further calls. It may reach the server
// through a proxy or a port mapping, so these are the endpoints that it asked with, or else
// the host that it called. The address of the connection is the last resort.
func (c call) endpoints(asked *pb.Endpoints) *pb.Endpoints {
	if len(asked.GetAddresses()) > 0 && proto.Size(asked) <= maxEndpointsSize {
		return asked
	}
	if called := parseEndpoint(c.stream.Authority()); called != nil {
		return called
	}
	return parseEndpoint(c.stream.Conn().LocalAddr().String())
}

// parseEndpoint returns nil unless text is a host with a port.
func parseEndpoint(text string) *pb.Endpoints {
	host, digits, _ := net.SplitHostPort(text) // both are empty after an error
	port, err := strconv.ParseUint(digits, 10, 16)
	if err != nil || host == "" || len(host) > maxHostLength || !utf8.ValidString(host) {
		return nil
	}
	scheme := pb.AddressScheme_DOMAIN_NAME
	if ip, _ := netip.ParseAddr(host); ip.Is4() {
		scheme = pb.AddressScheme_IPv4
	} else if ip.Is6() {
		scheme = pb.AddressScheme_IPv6
	}
	return &pb.Endpoints{Scheme: scheme, Addresses: []*pb.Address{{Host: host, Port: int32(port)}}}
}

func permission(q remoting.QueueData, id int32) pb.Permission {
	switch read, write := id < gateway.ReadQueues(q), id < gateway.WriteQueues(q); {
	case read && write:
		return pb.Permission_READ_WRITE
	case read:
		return pb.Permission_READ
	case write:
		return pb.Permission_WRITE
	}
	return pb.Permission_NONE
}

// acceptedTypes leaves PRIORITY and LITE out of the list of a topic without a type, because
// clients that do not know the value reject the whole route.
func acceptedTypes(r gateway.Route) []pb.MessageType {
	if only := r.OnlyType(); only != 0 {
		return []pb.MessageType{messageTypes[only]}
	}
	return []pb.MessageType{pb.MessageType_NORMAL, pb.MessageType_FIFO, pb.MessageType_DELAY, pb.MessageType_TRANSACTION}
}
