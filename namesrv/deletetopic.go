package namesrv

import (
	"context"

	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

// deleteTopic answers 216 DELETE_TOPIC_IN_NAMESRV. A broker that still has the
// topic brings it back with its next registration.
func (s *Server) deleteTopic(_ context.Context, _ *remoting.Conn, req *remoting.Command, h *remoting.DeleteTopicRequest) (*remoting.Command, error) {
	s.routes.deleteTopic(h.Topic, h.ClusterName, req.Ext.Value(ownfield.OnlyBroker))
	s.refused.Forget(h.Topic)
	s.log.Info("topic deleted", "topic", clipped(h.Topic), "cluster", clipped(h.ClusterName))
	return handler.Success(), nil
}
