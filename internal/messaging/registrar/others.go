package registrar

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/nameservers"
	"github.com/gantrymq/gantry/remoting"
)

// OthersHaving returns an address of each broker of another name that has a topic: that of its
// master, or else of a slave. It asks all name servers, because one may just have started.
func (r *Registrar) OthersHaving(ctx context.Context, topic string) ([]string, error) {
	// A request that runs out of time here must not close the connection, as r.invoke would: the
	// name server would forget this broker.
	var invoke call.Invoker = func(ctx context.Context, addr string, req *remoting.Command) (*remoting.Command, error) {
		conn, err := r.client.Conn(ctx, addr)
		if err != nil {
			return nil, err
		}
		return conn.Invoke(ctx, req)
	}
	servers, members := r.servers(), make(map[string]map[int64]string)
	responded := len(servers) == 0
	for route := range call.All(ctx, r.env.Patience, servers, func(ctx context.Context, s *nameServer) (route remoting.TopicRouteData, err error) {
		if _, err = invoke.Call(ctx, s.addr, nameservers.RouteRequest(topic), &route); call.Code(err) == remoting.CodeTopicNotExist {
			err = nil
		}
		return route, err
	}) {
		responded = true
		for _, b := range route.BrokerDatas {
			if b.BrokerName != r.env.BrokerName && len(b.BrokerAddrs) > 0 && members[b.BrokerName][0] == "" {
				members[b.BrokerName] = b.BrokerAddrs
			}
		}
	}
	if !responded {
		return nil, errors.New("no name server responds")
	}
	var addrs []string
	for _, name := range slices.Sorted(maps.Keys(members)) {
		addrs = append(addrs, members[name][slices.Min(slices.Collect(maps.Keys(members[name])))])
	}
	return addrs, nil
}
