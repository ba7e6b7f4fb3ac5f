package namesrv

import (
	"context"

	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/remoting"
)

// brokerHeartbeat answers 904 BROKER_HEARTBEAT.
func (s *Server) brokerHeartbeat(_ context.Context, h *remoting.BrokerHeartbeatRequest) (*remoting.Command, error) {
	s.routes.touch(h.ClusterName, h.BrokerName, h.BrokerAddr)
	return handler.Success(), nil
}

// queryDataVersion answers 322 QUERY_DATA_VERSION, by which a broker asks whether
// it has to register again. It is a sign of life as well; brokers of 5.x that
// want nothing else send it oneway.
func (s *Server) queryDataVersion(_ context.Context, _ *remoting.Conn, req *remoting.Command, h *remoting.BrokerIdentity) (*remoting.Command, error) {
	var theirs remoting.DataVersion
	if err := remoting.DecodeBody(req.Body, &theirs); err != nil {
		return nil, err
	}
	s.routes.touch(h.ClusterName, h.BrokerName, h.BrokerAddr)
	ours, ok := s.routes.version(h.ClusterName, h.BrokerName, h.BrokerAddr)
	resp := handler.HeaderResponse(&remoting.QueryDataVersionResponse{Changed: !ok || ours != theirs})
	if ok {
		resp.Body = remoting.EncodeBody(&ours)
	}
	return resp, nil
}
