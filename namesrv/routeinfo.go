package namesrv

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/refused"
	"github.com/gantrymq/gantry/remoting"
)

// getRouteInfoByTopic answers 105 GET_ROUTEINFO_BY_TOPIC. Every client asks it
// for every topic each 30 s. Without ClusterTest it runs on the goroutine that
// reads the connection and waits for nothing but the route table.
func (s *Server) getRouteInfoByTopic(ctx context.Context, c *remoting.Conn, req *remoting.Command) (*remoting.Command, error) {
	var h remoting.RouteInfoRequest
	if err := remoting.DecodeHeader(req.Ext, &h); err != nil {
		return nil, err
	}
	opts := s.options.Load()
	if opts.NeedWaitForService && time.Since(s.started) < time.Duration(opts.WaitSecondsForService)*time.Second {
		s.noteNoRoute(c, h.Topic, "waitSecondsForService has not passed since the start")
		return nil, remoting.Errorf(remoting.CodeSystemError, "name server not ready")
	}
	s.awaitBrokersOf(ctx, h.Topic)
	s.noteAsker(c, req, h.Topic)
	orderConf := ""
	if opts.OrderMessageEnable || opts.ClusterTest {
		orderConf, _ = s.kv.get(orderNamespace, h.Topic)
	}
	var data *remoting.TopicRouteData
	zone := wantedZone(req)
	if zone != "" || !handler.WantsStandardJSON(req) { // only the usual form is cached
		data = s.routes.routeData(h.Topic, opts.SupportActingMaster, orderConf)
	} else if body := s.routes.route(h.Topic, opts.SupportActingMaster, orderConf); body != nil {
		return handler.BytesResponse(body), nil
	}
	if data == nil && s.product != nil && req.Ext.Value(forwardedField) == "" {
		data = s.product.route(ctx, h.Topic)
	}
	if data == nil {
		s.noteNoRoute(c, h.Topic, "no broker has registered this topic; a producer then creates it if autoCreateTopicEnable allows that")
		return nil, remoting.Errorf(remoting.CodeTopicNotExist, "No topic route info in name server for the topic: %s", clipped(h.Topic))
	}
	if zone != "" {
		keepZone(data, zone)
	}
	return handler.BytesResponse(handler.EncodeRoute(req, data)), nil
}

// noteNoRoute logs why a client gets no route. Its own error names no cause. Every
// client asks again twice a minute, so one line stands for all clients of a topic.
func (s *Server) noteNoRoute(c *remoting.Conn, topic, why string) {
	topic = clipped(topic)
	s.missing.Note(s.log, slog.LevelInfo, topic+why, "no route for a client", "topic", topic, "remote", c.RemoteAddr(), "err", why)
}

// noteRefusal records what the server has rejected, apart from the missing routes of noteAsker.
func (s *Server) noteRefusal(c *remoting.Conn, req *remoting.Command, err error) {
	if call.Code(err) != remoting.CodeTopicNotExist {
		s.refused.NoteRequest(c, req, err)
	}
}

// noteAsker records a client whose route has no queue to send to.
func (s *Server) noteAsker(c *remoting.Conn, req *remoting.Command, topic string) {
	exists, writable := s.routes.stateOf(topic)
	if writable && topic != templateTopic {
		return
	}
	n, ok := refused.Asker(req, c.RemoteAddr())
	switch {
	case !ok:
	case topic == templateTopic: // RocketMQ's producers ask for it when they have found no route
		s.refused.NoteProducer(n.Remote, refused.NoTopic)
	case isApplicationTopic(topic):
		n.Topic, n.Kind = topic, refused.NoTopic
		if exists {
			n.Kind = refused.NoQueue
		}
		s.refused.Note(n)
	}
}

// wantedZone returns the zone of a client in zone mode, "" for other clients.
func wantedZone(req *remoting.Command) string {
	zone := req.Ext.Value(remoting.FieldZoneName)
	if strings.TrimSpace(zone) == "" || !strings.EqualFold(req.Ext.Value(remoting.FieldZoneMode), "true") {
		return ""
	}
	return zone
}

// keepZone removes the brokers of other zones from a route. A broker without a
// master stays, so that its slaves can be read from any zone (upstream:
// ZoneRouteRPCHook).
func keepZone(data *remoting.TopicRouteData, zone string) {
	removed := make(map[string]bool)
	for _, b := range data.BrokerDatas {
		if b.BrokerAddrs[masterID] == "" || strings.EqualFold(b.ZoneName, zone) {
			continue
		}
		removed[b.BrokerName] = true
		for _, addr := range b.BrokerAddrs {
			delete(data.FilterServerTable, addr)
		}
	}
	data.BrokerDatas = slices.DeleteFunc(data.BrokerDatas, func(b remoting.BrokerData) bool { return removed[b.BrokerName] })
	data.QueueDatas = slices.DeleteFunc(data.QueueDatas, func(q remoting.QueueData) bool { return removed[q.BrokerName] })
}
