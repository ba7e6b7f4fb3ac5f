package registrar

import (
	"context"
	"slices"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/nameservers"
	"github.com/gantrymq/gantry/remoting"
)

// wipeState tracks whether an administrator drains this broker at one name server
// (205 WIPE_WRITE_PERM_OF_BROKER). A Java name server forgets that when a new
// version of the topics is registered, so the broker registers them read-only
// there until 327 ADD_WRITE_PERM_OF_BROKER. Gantry's name server needs no help.
//
// A 103 with only the changed topic, as Java brokers send it, would delete all others
// at a name server with deleteTopicWithBrokerRegistration.
type wipeState struct {
	detectable bool // wipeProbe was last registered as writable, with a Java name server
	wiped      bool
}

// wipeProbe is a topic that every broker has and no request changes.
const wipeProbe = metadata.SelfTestTopic

// lookForWipe updates s.wipe from the route that s gives for wipeProbe.
func (r *Registrar) lookForWipe(ctx context.Context, s *nameServer) error {
	if !s.wipe.detectable && !s.wipe.wiped {
		return nil
	}
	resp, err := r.invoke(ctx, s.addr, nameservers.RouteRequest(wipeProbe))
	if err != nil {
		return err
	}
	var route remoting.TopicRouteData
	switch {
	case resp.Code == remoting.CodeTopicNotExist: // the name server has forgotten the broker
		s.wipe.wiped = false
	case resp.Err() == nil && remoting.DecodeBody(resp.Body, &route) == nil:
		s.wipe.wiped = slices.ContainsFunc(route.QueueDatas, func(q remoting.QueueData) bool {
			return q.BrokerName == r.env.BrokerName && q.Perm&remoting.PermWrite == 0
		})
	}
	return nil
}
