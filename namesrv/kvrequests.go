package namesrv

import (
	"context"

	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/remoting"
)

// putKVConfig answers 100 PUT_KV_CONFIG.
func (s *Server) putKVConfig(_ context.Context, h *remoting.PutKVRequest) (*remoting.Command, error) {
	return handler.Success(), s.kv.put(h.Namespace, h.Key, h.Value)
}

// getKVConfig answers 101 GET_KV_CONFIG.
func (s *Server) getKVConfig(_ context.Context, h *remoting.KVRequest) (*remoting.Command, error) {
	value, ok := s.kv.get(h.Namespace, h.Key)
	if !ok {
		return nil, remoting.Errorf(remoting.CodeQueryNotFound, "No config item, Namespace: %s Key: %s", clipped(h.Namespace), clipped(h.Key))
	}
	return handler.HeaderResponse(&remoting.KVResponse{Value: value}), nil
}

// deleteKVConfig answers 102 DELETE_KV_CONFIG. Deleting a missing key succeeds.
func (s *Server) deleteKVConfig(_ context.Context, h *remoting.KVRequest) (*remoting.Command, error) {
	return handler.Success(), s.kv.remove(h.Namespace, h.Key)
}

// getKVListByNamespace answers 219 GET_KVLIST_BY_NAMESPACE.
func (s *Server) getKVListByNamespace(_ context.Context, h *remoting.NamespaceRequest) (*remoting.Command, error) {
	entries, ok := s.kv.namespace(h.Namespace)
	if !ok {
		return nil, remoting.Errorf(remoting.CodeQueryNotFound, "No config item, Namespace: %s", clipped(h.Namespace))
	}
	return handler.BodyResponse(&remoting.KVTable{Table: entries}), nil
}
