package namesrv

import (
	"context"

	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/remoting"
)

// unregisterBroker answers 104 UNREGISTER_BROKER. Cluster and id do not count,
// as upstream: the name and the address say which member is meant.
func (s *Server) unregisterBroker(_ context.Context, c *remoting.Conn, _ *remoting.Command, h *remoting.BrokerIdentity) (*remoting.Command, error) {
	s.routes.unregister(h.BrokerName, h.BrokerAddr, c.ID())
	return handler.Success(), nil
}
