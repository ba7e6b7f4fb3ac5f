package namesrv

import (
	"context"

	"github.com/gantrymq/gantry/internal/handler"
	"github.com/gantrymq/gantry/remoting"
)

// unregisterBroker answers 104 UNREGISTER_BROKER. Cluster and id do not count,
// as upstream: the name and the address say which member is meant.
func (s *Server) unregisterBroker(_ context.Context, h *remoting.BrokerIdentity) (*remoting.Command, error) {
	s.routes.unregister(h.BrokerName, h.BrokerAddr)
	return handler.Success(), nil
}
