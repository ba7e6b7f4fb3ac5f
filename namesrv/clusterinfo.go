package namesrv

import (
	"context"
	"net/netip"

	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/memberaddr"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/refused"
	"github.com/gantrymq/gantry/internal/rpc/release"
	"github.com/gantrymq/gantry/remoting"
)

// getBrokerClusterInfo answers 106 GET_BROKER_CLUSTER_INFO.
func (s *Server) getBrokerClusterInfo(_ context.Context, c *remoting.Conn, req *remoting.Command) (*remoting.Command, error) {
	resp := handler.BodyResponse(s.routes.clusterInfo())
	if name := req.Ext.Value(ownfield.Members); name != "" {
		resp.Ext.Set(ownfield.Members, memberaddr.Encode(s.routes.membersOf(name)...))
	}
	if req.Ext.Value(ownfield.WantsOwn) != "" {
		resp.Ext.Set(ownfield.Malformed, s.describeMalformed())
		resp.Ext.Set(ownfield.Refused, s.describeRefused(c, req))
	}
	if req.Ext.Value(ownfield.Roster) != "" {
		resp.Ext.Set(ownfield.Roster, s.describeRoster())
	}
	// Anybody may ask, and the exact release would tell a stranger which weaknesses to try.
	if release.IsAsked(req) && s.access != nil && !s.access.MayReadCluster(c, req) {
		resp.Ext.Set(ownfield.Release, release.Hidden)
		return resp, nil
	}
	return release.Tell(req, resp), nil
}

// describeMalformed returns the recent rejections for the doctor. Anybody may ask, so with access
// control it leaves out the clients' addresses and what they have sent.
func (s *Server) describeMalformed() string {
	recent := s.malformed.Recent()
	if s.access != nil {
		for i := range recent {
			recent[i].Remote, recent[i].Reason = netip.AddrPort{}, ""
			recent[i].Topic, recent[i].Group = "", ""
		}
	}
	return malformed.Encode(recent)
}

// describeRefused returns the clients that have lately been turned away. With access control,
// it tells who they are only to a user who may read the cluster.
func (s *Server) describeRefused(c *remoting.Conn, req *remoting.Command) string {
	recent := s.refused.Recent()
	if len(recent) > 0 && s.access != nil && !s.access.MayReadCluster(c, req) {
		for i := range recent {
			recent[i].Remote, recent[i].Client, recent[i].Group, recent[i].Reason = netip.AddrPort{}, "", "", ""
		}
	}
	return refused.Encode(recent)
}

// membersOf returns the addresses of a broker's members. It leaves out a loopback source address,
// which on another machine would name that machine.
func (t *routeTable) membersOf(name string) (members []memberaddr.Member) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	b := t.mu.brokers[name]
	if b == nil {
		return nil
	}
	for _, m := range b.members[:min(len(b.members), memberaddr.MaxMembers)] {
		found := memberaddr.Member{Addr: m.addr, HAAddr: m.haAddr}
		if from := m.from.Unmap().WithZone(""); !from.IsLoopback() {
			found.RegisteredFrom = from
		}
		members = append(members, found)
	}
	return members
}
