package namesrv

import (
	"context"

	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/remoting"
)

// unregisterBroker answers 104 UNREGISTER_BROKER. Cluster and id do not count,
// as upstream: the name and the address say which member is meant.
func (s *Server) unregisterBroker(_ context.Context, c *remoting.Conn, req *remoting.Command) (*remoting.Command, error) {
	var h remoting.BrokerIdentity
	if err := remoting.DecodeHeader(req.Ext, &h); err != nil {
		return nil, err
	}
	s.routes.unregister(h.BrokerName, h.BrokerAddr, c.ID())
	return handler.Success(), nil
}
