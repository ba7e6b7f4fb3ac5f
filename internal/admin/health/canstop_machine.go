package health

import (
	"context"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/machines"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

// A MachineVerdict says whether all servers on one host can be stopped together.
type MachineVerdict struct {
	Host string `json:"machine"`
	Verdict
	// Masters are the addresses of the masters that run there.
	Masters []string `json:"-"`
}

// JudgeMachine says whether the cluster continues without every replica, controller and name server on a host.
// name is that host, or the address of one of its servers. The host may be down already, and its servers may
// be separate processes, or Java's.
func JudgeMachine(ctx context.Context, a *admin.Admin, name string) (MachineVerdict, error) {
	ctx, s := Survey(ctx, a)
	servers, err := ClusterStatus(ctx, a.Everywhere())
	if err != nil {
		return MachineVerdict{}, err
	}
	hostOf := func(addr string) string {
		if host := s.HostOf(addr); host != "" {
			return host
		}
		return strings.ToLower(machines.HostIn(addr))
	}
	v := MachineVerdict{Host: hostOf(strings.ToLower(name))}
	stops := func(addr string) bool { return hostOf(addr) == v.Host }
	machine := s.Machine(v.Host)
	if machine == nil && !slices.ContainsFunc(servers, func(s Server) bool { return stops(s.Addr) }) {
		if s.Refusal != nil {
			return v, s.Refusal
		}
		hosts := append(admin.Map(s.Machines, func(m *machines.Machine) string { return m.Host }), admin.Map(servers, func(s Server) string { return hostOf(s.Addr) })...)
		known := slices.DeleteFunc(admin.Distinct(hosts, strings.Compare), func(host string) bool { return host == "" })
		return v, admin.NotFoundf("no server of the cluster is on %q; its machines are: %s", name, strings.Join(known, ", "))
	}
	brokers := slices.DeleteFunc(slices.Clone(servers), func(s Server) bool { return s.Kind != KindBroker })
	var groups []string
	if machine != nil && machine.Group != "" { // its broker may not have registered yet
		groups = append(groups, machine.Group)
	}
	for _, b := range brokers {
		if stops(b.Addr) {
			groups = append(groups, b.Name)
		}
		if stops(b.Addr) && b.Role == "master" && b.State != Down {
			v.Masters = append(v.Masters, b.Addr)
		}
	}
	v.Verdict, err = judgeHost(ctx, a, brokers, admin.Distinct(groups, strings.Compare), stops)
	if v.CanStop {
		v.Verdict = v.and(judgeOthers(s, v.Host))
	}
	return v, err
}

// judgeHost judges the loss of the servers for whose addresses stops is true. groups are those with a replica among them.
func judgeHost(ctx context.Context, a *admin.Admin, brokers []Server, groups []string, stops func(addr string) bool) (Verdict, error) {
	running := slices.DeleteFunc(slices.Clone(brokers), func(s Server) bool { return s.config == nil })
	if len(running) == 0 {
		return notNow(phrase.Of("no broker is running; \"gantry doctor\" says why")), nil
	}
	v := Verdict{CanStop: true}
	for _, name := range groups {
		members := slices.DeleteFunc(slices.Clone(running), func(s Server) bool { return s.Name != name })
		ofGroup, err := judgeGroup(ctx, a, name, members, stops)
		if err != nil {
			return Verdict{}, err
		}
		v = v.and(ofGroup)
	}
	lists := func(setting string) []string {
		return admin.Distinct(admin.Map(running, func(s Server) string { return s.config[setting] }), strings.Compare)
	}
	v = v.and(judgeControllersOf(ctx, a, lists("controllerAddr"), stops))
	for _, list := range lists(settings.NameServers) {
		if addrs := admin.SplitAddrs(list); len(addrs) > 0 && !slices.ContainsFunc(addrs, func(addr string) bool { return !stops(addr) }) {
			v = v.and(never(phrase.Of("it has the only name server of a broker, so new clients get no routes while it is down")))
		}
	}
	if v.Reason.IsZero() {
		v.Reason = phrase.Of("it runs neither a replica nor a controller")
	}
	return v, nil
}

// judgeControllersOf judges each set of controllers in lists, which are values of controllerAddr.
func judgeControllersOf(ctx context.Context, a *admin.Admin, lists []string, stops func(addr string) bool) Verdict {
	v := Verdict{CanStop: true}
	var judged []string
	for _, list := range lists {
		if addrs := admin.SplitAddrs(list); len(addrs) > 0 && !slices.Contains(judged, addrs[0]) {
			peers := controllersAt(ctx, a, addrs)
			judged = append(judged, admin.Map(peers, func(s Server) string { return s.Addr })...)
			v = v.and(judgeControllers(peers, stops))
		}
	}
	return v
}

// JudgeControllersWithout says whether the controllers of the other brokers keep their majority when all replicas
// of one broker stop, and with them the controllers in their processes. brokers are those that are registered.
func JudgeControllersWithout(ctx context.Context, a *admin.Admin, name string, brokers []admin.Broker) (Verdict, error) {
	var stopping, lists []string
	for _, b := range brokers {
		if b.Name == name || b.ID != 0 {
			continue
		}
		config, err := a.Config(ctx, b.Addr, remoting.ReqGetBrokerConfig)
		if err != nil {
			return Verdict{}, err
		}
		if admin.HasControllers(config) {
			lists = append(lists, config["controllerAddr"])
		}
	}
	if len(lists) == 0 { // no other broker needs a controller, so the replicas need not respond
		return Verdict{CanStop: true}, nil
	}
	for _, b := range brokers {
		if b.Name != name {
			continue
		}
		config, err := a.Config(ctx, b.Addr, remoting.ReqGetBrokerConfig)
		if err != nil {
			return Verdict{}, err
		}
		if !admin.HasControllers(config) {
			continue
		}
		r, err := a.FullRuntime(ctx, b.Addr)
		if err != nil {
			return Verdict{}, err
		}
		if _, port, err := net.SplitHostPort(r[ownfield.OwnController]); err == nil {
			stopping = append(stopping, net.JoinHostPort(config["brokerIP1"], port), net.JoinHostPort(config["brokerIP2"], port))
		}
	}
	if len(stopping) == 0 {
		return Verdict{CanStop: true}, nil
	}
	return judgeControllersOf(ctx, a, lists, func(addr string) bool { return slices.Contains(stopping, addr) }), nil
}

// judgeGroup judges one replica group, of which members are running.
func judgeGroup(ctx context.Context, a *admin.Admin, name string, members []Server, stops func(addr string) bool) (Verdict, error) {
	if len(members) == 0 {
		return notNow(phrase.Of("%s has no master", name)), nil
	}
	if admin.HasControllers(members[0].config) {
		g, err := a.ReplicaSetOf(ctx, members[0].Addr, members[0].config)
		return judgeControlled(ctx, a, g, err, stops), nil
	}
	at := slices.IndexFunc(members, func(s Server) bool { return s.Role == "master" })
	switch {
	case at < 0:
		return notNow(phrase.Of("%s has no master, and consumers read at its slaves", name)), nil
	case stops(members[at].Addr):
		return judgeClassic(ctx, a, members[at].Addr, members[at].config)
	}
	slaves := slices.DeleteFunc(slices.Clone(members), func(s Server) bool { return !stops(s.Addr) })
	return judgeAt(ctx, a, members[at].Addr, len(slaves), nil), nil
}

// judgeOthers rejects the stop of a host while a machine that has to stand in for it is impaired. Such a machine
// may still be in sync, and follow a leader, over connections that it could not open again after a failover.
// A machine that is down is left to the counts of replicas and controllers.
func judgeOthers(s *machines.Survey, host string) Verdict {
	for _, t := range s.Troubles {
		others := slices.DeleteFunc(slices.Clone(t.Hosts), func(other string) bool { return other == host })
		isOnlyFromHere := len(t.Sightings) > 0 && !t.Has(func(x machines.Sighting) bool { return x.From != machines.Here })
		if t.Impairs() && t.Kind != machines.Down && !isOnlyFromHere && len(others) > 0 {
			return notNow(phrase.Of("machine %s could not stand in for it: %s", others[0], t.String()))
		}
	}
	return Verdict{CanStop: true}
}

// verdictInterval is how often AwaitVerdict asks.
const verdictInterval = 200 * time.Millisecond

// AwaitVerdict calls judge until it allows the stop, waiting is of no use, or wait has passed.
func AwaitVerdict(ctx context.Context, wait time.Duration, judge func() (Verdict, error)) (Verdict, error) {
	began := time.Now()
	v, err := judge()
	for !v.CanStop && !v.Lasting && time.Since(began) < wait && base.Sleep(ctx, verdictInterval) {
		v, err = judge()
	}
	return v, err
}
