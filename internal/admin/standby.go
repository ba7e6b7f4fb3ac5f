package admin

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/sitewire"
	"github.com/gantrymq/gantry/remoting"
)

// A SiteSurvey is Sites with what the name servers know.
type SiteSurvey struct {
	Sites
	Brokers  []Broker // those that are registered or remembered; one may be there several times
	Unlisted error    // why no name server has responded
}

// SurveySites asks these controllers, or else those of the wanted brokers. It begins with the first name
// server that responds, so that all servers of a lost site together cost one timeout.
func (a *Admin) SurveySites(ctx context.Context, controllers []string, wanted func(Broker) bool) (s SiteSurvey, err error) {
	type response struct {
		Listing
		err error
	}
	isListed, isAsked := false, false
	for r := range call.All(ctx, a.c.Options().Timeout, a.NameServers(), func(ctx context.Context, addr string) (response, error) {
		l, err := a.listingAt(ctx, addr, false)
		return response{l, err}, nil
	}) {
		isListed, s.Unlisted = isListed || r.err == nil, errors.Join(s.Unlisted, r.err)
		for _, b := range Absences(r.Listing) {
			r.Brokers = append(r.Brokers, Map(b.Gone, func(m AbsentMember) Broker { return Broker{b.Cluster, b.Name, m.ID, m.Addr} })...)
		}
		brokers := slices.DeleteFunc(r.Brokers, func(b Broker) bool { return !wanted(b) })
		s.Brokers = append(s.Brokers, brokers...)
		if controllers == nil && len(brokers) > 0 {
			controllers, err = a.SiteControllers(ctx, brokers)
		}
		if controllers != nil && !isAsked {
			isAsked = true
			s.Sites, err = a.Sites(ctx, controllers)
		}
	}
	if isListed {
		s.Unlisted = nil
	}
	if !isAsked {
		err = cmp.Or(err, s.Unlisted, NotFoundf(`the name servers know no such broker; "gantry cluster status" lists them`))
	}
	return s, err
}

// Names returns the sites that have brokers, sorted.
func (s Sites) Names() (names []string) {
	for _, g := range s.Groups {
		names = append(names, Map(g.Members, func(m SiteMember) string { return m.Site })...)
	}
	return slices.DeleteFunc(distinct(names, strings.Compare), func(name string) bool { return name == "" })
}

// KeepersOfOffsets returns the consumer groups at these brokers that broadcast, and those that pull by
// themselves and so may keep their own offsets. A broker cannot set either back after a loss of messages.
func (a *Admin) KeepersOfOffsets(ctx context.Context, addrs []string) (broadcasting, pulling []string, err error) {
	online, err := Gather(addrs, func(addr string) ([]Consumers, error) {
		table, err := a.GroupConfigs(ctx, addr)
		if err != nil {
			return nil, err
		}
		return a.ConsumersAt(ctx, addr, slices.DeleteFunc(slices.Collect(maps.Keys(table.Groups)), metadata.IsBuiltInGroup)...)
	})
	for _, c := range mergeConsumers(online) {
		if c.Model == remoting.Broadcasting {
			broadcasting = append(broadcasting, c.Group)
		} else if c.Type == remoting.ConsumeActively && !IsGRPC(c.Connections[0]) {
			pulling = append(pulling, c.Group)
		}
	}
	return broadcasting, pulling, err
}

// Standing returns the zero value for a broker whose group has no sites.
func (r Runtime) Standing() (s sitewire.Standing) {
	if err := r.Decode(ownfield.Standing, &s); err != nil {
		s.Error = err.Error()
	}
	return s
}

// SilentStandbys returns those of the brokers that are outside their home and do not respond. The name
// servers list a lost site for two minutes. A group with sites has no Java member, so each copies the users when it returns.
func (a *Admin) SilentStandbys(ctx context.Context, brokers []Broker) []Broker {
	silent, _ := Gather(brokers, func(b Broker) ([]Broker, error) { // the caller's own requests report other failures
		i := slices.IndexFunc(brokers, func(m Broker) bool { return m.Name == b.Name && m.ID == 0 })
		if i < 0 || b.ID == 0 || !a.statusOf(ctx, brokers[i], false).Runtime.Standing().Layout.IsStandby(b.ID) {
			return nil, nil
		}
		if _, err := a.Runtime(ctx, b.Addr); err != nil && call.Code(err) == call.NoResponse {
			return []Broker{b}, nil
		}
		return nil, nil
	})
	return silent
}
