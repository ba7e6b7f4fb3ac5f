package broker

import (
	"cmp"
	"context"

	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/remoting"
)

// setRequestMode answers 401 SET_MESSAGE_REQUEST_MODE.
func (b *Broker) setRequestMode(_ context.Context, m *remoting.RequestMode) (*remoting.Command, error) {
	return handler.Success(), b.ops.SetMode(metadata.Mode{Group: m.ConsumerGroup, Topic: m.Topic, Mode: cmp.Or(m.Mode, remoting.ModePull), Share: m.PopShareQueueNum})
}

// allRequestModes answers 402 GET_ALL_MESSAGE_REQUEST_MODE.
func (b *Broker) allRequestModes(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) {
	resp := handler.Success()
	resp.Body = b.modes.Encode()
	return resp, nil
}

// queryAssignment answers 400 QUERY_ASSIGNMENT with queues of all brokers of the topic.
func (b *Broker) queryAssignment(ctx context.Context, req *remoting.QueryAssignment) (*remoting.Command, error) {
	mode := b.ops.Mode(req.ConsumerGroup, req.Topic)
	queues, ok := client.Assign(req, mode.Mode, int(mode.Share), b.routeOf(ctx, req.Topic), b.clients.Members.ClientIDs(req.ConsumerGroup))
	if !ok {
		resp := handler.Success()
		resp.Body = []byte("{}") // an empty list would make the consumer drop its queues
		return resp, nil
	}
	var body remoting.Assignments
	for _, q := range queues {
		body.Queues = append(body.Queues, remoting.QueueAssignment{Queue: q, Mode: mode.Mode})
	}
	return handler.BodyResponse(&body), nil
}

// routeOf asks the name servers for the route of a topic, which is empty if none
// tells it. A broker without name servers takes its own queues.
func (b *Broker) routeOf(ctx context.Context, topic string) remoting.TopicRouteData {
	if t, ok := b.topics.Get(topic); ok && len(b.registrar.servers) == 0 {
		return remoting.TopicRouteData{QueueDatas: []remoting.QueueData{{BrokerName: b.config().BrokerName, ReadQueueNums: t.ReadQueueNums, Perm: t.Perm}}}
	}
	for _, s := range b.registrar.servers {
		if s.failing.Load() {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, registerPatience)
		resp, err := b.registrar.client.Invoke(ctx, s.addr, remoting.NewRequest(remoting.ReqGetRouteInfoByTopic, &remoting.RouteInfoRequest{Topic: topic}))
		cancel()
		var route remoting.TopicRouteData
		if err == nil && resp.Err() == nil && remoting.DecodeBody(resp.Body, &route) == nil {
			return route
		}
	}
	return remoting.TopicRouteData{}
}
