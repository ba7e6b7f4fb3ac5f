package doctor

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/refused"
	"github.com/gantrymq/gantry/remoting"
)

// A refusal is a series of requests that a server has turned away.
type refusal struct {
	refused.Series
	broker  string // "": a name server
	atSlave bool
}

// interval returns the mean time between the rejections of a series.
func (r refusal) interval() time.Duration { return r.Lasted / time.Duration(max(r.Count-1, 1)) }

func total(all []refusal) (count int64) {
	for _, r := range all {
		count += r.Count
	}
	return count
}

// cover keeps clientsRefused from reporting denials a second time.
func (e *exam) cover(all []refusal) { e.covered = append(e.covered, all...) }

// lookAtRefusals reads what the servers have told at the second look.
func (e *exam) lookAtRefusals() {
	take := func(text, broker string, atSlave bool) {
		all, err := refused.Decode(text)
		e.failed(err, broker, NoRoute, SendsRefused, ConsumerDenied, MissingGroup, SharedNamespaces, ClientsRefused, DuplicateBroker, BrokerRestarts)
		for _, series := range all {
			// Tools, and the doctor among them, read in the brokers' own groups, and show their user the error.
			if isTools := series.Consumer && metadata.IsBuiltInGroup(series.Group) && series.Group != metadata.ReceiveGroup; !isTools {
				e.refusals = append(e.refusals, refusal{series, broker, atSlave})
			}
		}
	}
	for _, l := range e.listings {
		take(l.Additions.Value(ownfield.Refused), "", false)
		if l.Roster == nil {
			e.cannotTell("", textf("The name server at %s does not tell who gets no route.", l.Addr), NoRoute)
		}
	}
	for _, s := range e.described() {
		take(s.runtime[1][ownfield.Refused], s.Name, s.ID != 0)
		if !s.isGantry() {
			e.cannotTell(s.Name, textf("The broker does not tell which clients it rejects."), SendsRefused, ConsumerDenied, ClientsRefused)
		}
	}
	e.refusals = slices.DeleteFunc(e.refusals, e.followsFromTrouble)
	slices.SortStableFunc(e.refusals, func(a, b refusal) int { return cmp.Compare(a.Age, b.Age) })
}

// refusalsBy returns the rejections for which keep is true by their topic or group, and those names in order.
func (e *exam) refusalsBy(name func(refusal) string, keep func(refusal) bool) ([]string, map[string][]refusal) {
	byName := make(map[string][]refusal)
	for _, r := range only(e.refusals, keep) {
		byName[name(r)] = append(byName[name(r)], r)
	}
	return slices.Sorted(maps.Keys(byName)), byName
}

func (r refusal) topic() string { return r.Topic }
func (r refusal) group() string { return r.Group }

// goesOn reports whether a client has been turned away so lately that it is probably still trying.
func (e *exam) goesOn(r refusal) bool { return r.Age < 2*e.Patience }

// addRefusals gives f a line for each client that has been turned away, the latest first.
func (e *exam) addRefusals(f *Finding, all []refusal) {
	for _, r := range all {
		line := textf("%v asked for %s. Failed requests: %d, the last one %s ago.", e.describeClient(r), r.Topic, r.Count, span(r.Age))
		if r.Topic == "" || r.Kind == refused.Barred || r.Kind == refused.Failed {
			line = textf("%v has failed at %s. Failed requests: %d, the last one %s ago.", e.describeClient(r), strings.TrimSpace(r.Request+" "+r.Topic), r.Count, span(r.Age))
		}
		switch {
		case r.Reason == "":
		case r.AtProxy:
			line = textf("%v A proxy says: %s", line, r.Reason)
		case r.broker == "":
			line = textf("%v The name server says: %s", line, r.Reason)
		default:
			line = textf("%v Broker %s says: %s", line, r.broker, r.Reason)
		}
		f.Evidence = append(f.Evidence, line)
	}
}

func (e *exam) describeClient(r refusal) Text {
	if !r.Remote.IsValid() {
		return textf("A client that the name server names only in its log")
	}
	who := textf("The client at %s", r.Remote.String())
	if r.Client != "" {
		who = textf("Client %s at %s", r.Client, r.Remote.String())
	}
	switch {
	case r.OfProxy:
		return textf("The proxy or forwarding broker at %s", r.Remote.Addr().String())
	case r.Group != "":
		return textf("%v, of group %s,", who, r.Group)
	case r.Client == "" && !r.Consumer && len(e.producerGroupsAt(r.Remote.Addr())) > 0:
		return textf("%v, a machine with the producer groups %s,", who, list(e.producerGroupsAt(r.Remote.Addr())))
	}
	return who
}

// producerGroupsAt returns the groups of the applications' producers that are connected from a host.
// A request for a route names no group.
func (e *exam) producerGroupsAt(host netip.Addr) (groups []string) {
	for _, p := range e.producers() {
		from, _ := netip.ParseAddrPort(p.ClientAddr) // one that is not valid is no host's
		if from.Addr().Unmap() == host && p.Group != innerProducer && !strings.HasPrefix(p.Group, traceProducer) {
			groups = append(groups, p.Group)
		}
	}
	return slices.Compact(groups)
}

// Every RocketMQ client has an innerProducer, and one that traces has a traceProducer.
const innerProducer, traceProducer = "CLIENT_INNER_PRODUCER", "_INNER_TRACE_PRODUCER"

func (e *exam) askForProducers() []admin.Producer {
	all, _ := e.atLeaders().Producers(e.ctx) // they only add a name to a client's address
	return all
}

// isWritable reports whether a route has a master with a queue to send to.
func isWritable(route remoting.TopicRouteData) bool {
	return slices.ContainsFunc(route.QueueDatas, func(q remoting.QueueData) bool {
		return q.Perm&remoting.PermWrite != 0 && q.WriteQueueNums > 0 &&
			slices.ContainsFunc(route.BrokerDatas, func(b remoting.BrokerData) bool { return b.BrokerName == q.BrokerName && b.BrokerAddrs[0] != "" })
	})
}
