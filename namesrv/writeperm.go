package namesrv

import (
	"context"

	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/remoting"
)

// wipeWritePerm answers 205 WIPE_WRITE_PERM_OF_BROKER: producers leave the broker
// alone until 327 or until its master restarts.
func (s *Server) wipeWritePerm(_ context.Context, h *remoting.BrokerNameRequest) (*remoting.Command, error) {
	n := s.routes.setWiped(h.BrokerName, true)
	s.log.Info("write permission wiped", "broker", clipped(h.BrokerName), "topics", n)
	return handler.HeaderResponse(&remoting.WipeWritePermResponse{WipeTopicCount: int32(n)}), nil
}

// addWritePerm answers 327 ADD_WRITE_PERM_OF_BROKER. As upstream, it makes every
// topic readable and writable, and nothing else, whatever it was before.
func (s *Server) addWritePerm(_ context.Context, h *remoting.BrokerNameRequest) (*remoting.Command, error) {
	n := s.routes.setWiped(h.BrokerName, false)
	s.log.Info("write permission added", "broker", clipped(h.BrokerName), "topics", n)
	return handler.HeaderResponse(&remoting.AddWritePermResponse{AddTopicCount: int32(n)}), nil
}
