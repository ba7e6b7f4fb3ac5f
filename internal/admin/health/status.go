// Package health tells the state of the servers and machines of a cluster, and whether one of them can be
// stopped. It also retires a machine.
package health

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/human"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/machinewire"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/release"
	"github.com/gantrymq/gantry/remoting"
)

// The kinds of a Server.
const (
	KindNameServer = "name server"
	KindController = "controller"
	KindBroker     = "broker"
)

// The states of a Server.
const (
	Up       = "up"
	Degraded = "degraded" // it responds, but lacks something that it needs
	Down     = "down"
	Unknown  = "unknown" // it refuses to tell
)

// A Server is one member of a cluster, running or not.
type Server struct {
	Kind    string `json:"kind"`
	Cluster string `json:"clusterName,omitempty"`
	Name    string `json:"name,omitempty"`
	Role    string `json:"role,omitempty"` // master, slave or standby; leader or follower
	Addr    string `json:"addr"`           // "" for a member that is only known to be missing
	// Machine is the host of its process, if that is one of "gantry serve --cluster"; see MachinesOf.
	Machine string `json:"machine,omitempty"`
	State   string `json:"state"`
	Detail  string `json:"detail,omitempty"`
	// Release is "Gantry" or "RocketMQ" with a version, or "" for a server that has not responded.
	Release string `json:"release,omitempty"`
	// Draining says that a broker is being taken out, which is no fault.
	Draining bool `json:"draining,omitempty"`
	// ReadOnly says of a Java broker that is Draining that it rejects sends, as it does when its drain has finished.
	ReadOnly bool          `json:"readOnly,omitempty"`
	Relays   []admin.Relay `json:"relays,omitempty"` // of a broker
	// Load is nil unless it is a broker that has responded.
	*Load

	config  map[string]string
	runtime admin.Runtime
	listing admin.Listing // of a name server
	err     error         // why it is Down or Unknown, if it was asked
}

// Load is the main figures of a broker.
type Load struct {
	Version   string  `json:"version"` // of RocketMQ's protocol
	InTPS     float64 `json:"inTps"`
	OutTPS    float64 `json:"outTps"`
	DiskRatio float64 `json:"diskRatio"`
}

func (s *Server) fail(err error) {
	s.State, s.Detail, s.err = Down, err.Error(), err
	if call.Code(err) != call.NoResponse {
		s.State = Unknown
	}
}

// roleStandby is the role of a running slave outside the home of its group, which is not meant to be in sync.
const roleStandby = "standby"

func roleOf(id int64) string {
	if id == 0 {
		return "master"
	}
	return "slave"
}

// ClusterStatus returns the name servers, the controllers and the brokers, also those that are down.
// It is an error if no name server tells its brokers, and a partial one if a server refuses to tell.
func ClusterStatus(ctx context.Context, a *admin.Admin) ([]Server, error) {
	names, registered, listings, err := nameServerStatus(ctx, a)
	if admin.Failed(err) {
		return names, err
	}
	brokers, _ := admin.Gather(registered, func(b admin.Broker) ([]Server, error) { return []Server{brokerStatus(ctx, a, b)}, nil })
	for _, s := range missedBy(listings) {
		// Where there are controllers, they tell which replicas are missing.
		if !slices.ContainsFunc(brokers, func(b Server) bool { return b.Name == s.Name && admin.HasControllers(b.config) }) {
			brokers = addMissing(brokers, s)
		}
	}
	controllers, brokers := controllerStatus(ctx, a, brokers)
	all := append(names, controllers...)
	for _, group := range admin.RunsOf(brokers, func(a, b Server) int { return cmp.Or(cmp.Compare(a.Cluster, b.Cluster), cmp.Compare(a.Name, b.Name)) }) {
		markJavaDrain(ctx, a, group, names)
		all = append(all, judgeReplicas(group)...)
	}
	var refusals []error
	for _, s := range all {
		if s.State == Unknown {
			refusals = append(refusals, s.err)
		}
	}
	if err := errors.Join(refusals...); err != nil {
		return all, admin.AsPartial(err)
	}
	return all, ctx.Err()
}

// nameServerStatus returns the name servers, the brokers that any of them lists, and what
// each has said.
func nameServerStatus(ctx context.Context, a *admin.Admin) (names []Server, registered []admin.Broker, listings []admin.Listing, err error) {
	names, _ = admin.Gather(a.NameServers(), func(addr string) ([]Server, error) {
		l, err := a.ListingAt(ctx, addr, false)
		s := Server{Kind: KindNameServer, Addr: addr, State: Up, Release: l.Release, listing: l}
		if err != nil {
			s.fail(err)
		}
		return []Server{s}, nil
	})
	for _, s := range names {
		registered, listings = append(registered, s.listing.Brokers...), append(listings, s.listing)
	}
	registered = admin.Distinct(registered, func(a, b admin.Broker) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Addr, b.Addr)) })
	slices.SortStableFunc(registered, func(a, b admin.Broker) int { return cmp.Compare(a.ID, b.ID) })
	for i := range names {
		switch s, known := &names[i], len(names[i].listing.Brokers); {
		case s.State != Up:
		case known < len(registered):
			s.State, s.Detail = Degraded, fmt.Sprintf("it knows %d of %s", known, base.Plural(len(registered), "broker"))
		default:
			s.Detail = fmt.Sprintf("brokers: %d", known)
		}
	}
	if !slices.ContainsFunc(names, func(s Server) bool { return s.err == nil }) {
		err = admin.Each(names, func(s Server) error { return s.err })
	}
	return names, registered, listings, err
}

// missedBy returns the brokers that one of the name servers misses.
func missedBy(listings []admin.Listing) (gone []Server) {
	var absent []admin.Absence
	for _, l := range listings {
		absent = append(absent, admin.Absences(l)...)
	}
	for _, b := range absent {
		for _, m := range b.Gone {
			detail := fmt.Sprintf("%s for %v, and not retired", m.Gone, m.For.Round(time.Second))
			gone = append(gone, Server{Cluster: b.Cluster, Name: b.Name, Role: roleOf(m.ID), Addr: m.Addr, Detail: detail})
		}
	}
	return gone
}

func brokerStatus(ctx context.Context, a *admin.Admin, b admin.Broker) Server {
	s := Server{Kind: KindBroker, Cluster: b.Cluster, Name: b.Name, Role: roleOf(b.ID), Addr: b.Addr, State: Up}
	r := a.StatusOf(ctx, b, true)
	if r.Err == nil {
		s.config, r.Err = a.Config(ctx, b.Addr, remoting.ReqGetBrokerConfig)
	}
	switch name := s.config["brokerName"]; {
	case r.Err != nil:
		s.fail(r.Err)
	case name != "" && name != b.Name:
		s.State, s.Detail, s.config = Down, "the broker "+name+" responds at its address", nil
	default:
		s.runtime, s.Load = r.Runtime, &Load{r.Version, r.InTPS, r.OutTPS, r.DiskRatio}
		s.Release = r.Release
		s.Draining = r.Runtime.Draining()
		s.Relays = r.Runtime.Relays()
	}
	if s.runtime[ownfield.OneCopy] != "" {
		s.State, s.Detail = Degraded, "messages have only one copy until a replica has copied its log"
	}
	if s.HasFullDisk() {
		s.State, s.Detail = Degraded, fmt.Sprintf("its disk is %.0f %% full, so it stores no messages", 100*s.DiskRatio)
	}
	if s.runtime.Standing().IsStandby() {
		s.Role = roleStandby
		if s.runtime[ownfield.ReplicationStopped] == "true" {
			s.State, s.Detail = Degraded, "not connected to a master"
		}
	}
	return s
}

// HasFullDisk reports whether s is a Gantry broker that has too little space to take messages.
func (s Server) HasFullDisk() bool {
	limit, err := strconv.ParseFloat(s.config["diskSpaceWarningLevelRatio"], 64)
	return err == nil && admin.IsGantry(s.config) && 100*s.runtime.Number("commitLogDiskRatio") > limit
}

// markJavaDrain marks the replicas of a Java broker that is withdrawn or closed. Java keeps no other
// trace of a drain. An operator may have closed it with messages left, so it is not called drained.
func markJavaDrain(ctx context.Context, a *admin.Admin, group, nameServers []Server) {
	at := slices.IndexFunc(group, func(s Server) bool { return s.Role == "master" && s.Load != nil })
	if at < 0 || admin.IsGantry(group[at].config) {
		return
	}
	master, detail := &group[at], "a finished drain, or an operator, has set "+admin.SettingPermission+"="+group[at].config[admin.SettingPermission]
	if admin.IsWritable(master.config) {
		responding := slices.DeleteFunc(slices.Clone(nameServers), func(s Server) bool { return s.err != nil })
		routed, _ := a.RoutedAt(ctx, admin.Map(responding, func(s Server) string { return s.Addr }), master.Name) // one that lacks the broker is Degraded
		if !slices.Contains(routed, false) {
			return
		}
		detail = `producers may return unless "gantry cluster drain" is running`
	}
	master.Detail = cmp.Or(master.Detail, detail)
	for i := range group {
		group[i].Draining, group[i].ReadOnly = true, !admin.IsWritable(group[i].config)
	}
}

// addMissing adds a broker that somebody misses, unless it is among the brokers.
func addMissing(brokers []Server, missing Server) []Server {
	if indexOfMember(brokers, missing.Name, missing.Addr) >= 0 {
		return brokers
	}
	missing.Kind, missing.State = KindBroker, Down
	return append(brokers, missing)
}

func indexOfMember(brokers []Server, name, addr string) int {
	return slices.IndexFunc(brokers, func(s Server) bool { return s.Name == name && s.Addr == addr })
}

// controllerStatus returns the controllers that the brokers name, and the brokers with what those know of them.
func controllerStatus(ctx context.Context, a *admin.Admin, brokers []Server) (controllers, _ []Server) {
	governed := slices.DeleteFunc(slices.Clone(brokers), func(s Server) bool { return !admin.HasControllers(s.config) })
	for _, same := range admin.RunsOf(governed, func(a, b Server) int { return cmp.Compare(a.config["controllerAddr"], b.config["controllerAddr"]) }) {
		peers := controllersAt(ctx, a, admin.SplitAddrs(same[0].config["controllerAddr"]))
		controllers = append(controllers, peers...)
		leader := slices.IndexFunc(peers, func(s Server) bool { return s.Role == "leader" })
		if leader < 0 {
			continue
		}
		names := admin.Map(same, func(s Server) string { return s.Name })
		state, err := a.SyncState(ctx, []string{peers[leader].Addr}, admin.Distinct(names, strings.Compare))
		if err != nil {
			controllers[len(controllers)-len(peers)+leader].fail(err)
		}
		for _, s := range same {
			brokers = addReplicas(brokers, s, state.Groups[s.Name])
		}
	}
	return admin.Distinct(controllers, func(a, b Server) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Addr, b.Addr)) }), brokers
}

// addReplicas adds to the brokers what the controllers know of the group of one of them.
func addReplicas(brokers []Server, of Server, g remoting.ReplicasInfo) []Server {
	for _, r := range slices.Concat(g.InSync, g.NotInSync) {
		detail := "the controllers know it, but it is not registered"
		brokers = addMissing(brokers, Server{Cluster: of.Cluster, Name: of.Name, Role: "slave", Addr: r.BrokerAddress, Detail: detail})
		s := &brokers[indexOfMember(brokers, of.Name, r.BrokerAddress)]
		// A broker that has lost its disk has a new id at its address, and the old id is not alive.
		if s.State == Up && s.Role != roleStandby && r.Alive && !slices.Contains(g.InSync, r) {
			s.State, s.Detail = Degraded, "not in sync"
		}
	}
	return brokers
}

// controllersAt asks each peer of the controllers at addrs.
func controllersAt(ctx context.Context, a *admin.Admin, addrs []string) []Server {
	known, _ := a.ControllerMetadata(ctx, addrs) // each row gets its own error
	peers := peersIn(known)
	if len(peers) == 0 {
		peers = admin.Map(addrs, func(addr string) Server { return Server{Addr: addr} })
	}
	return askControllers(ctx, a, peers)
}

// peersIn returns the names and addresses of all controllers, as one of them has told them.
func peersIn(m remoting.ControllerMetadataResponse) []Server {
	return admin.Map(admin.SplitAddrs(m.Peers), func(peer string) Server {
		id, addr, _ := strings.Cut(peer, ":")
		return Server{Name: id, Addr: addr}
	})
}

// isYetToMoveIn reports whether a controller has moved to a machine that does not run it yet, for example because
// its disk is full. Such a machine names the leader, as every machine does, but has no vote. m is its response.
func isYetToMoveIn(controller Server, m remoting.ControllerMetadataResponse) bool {
	isElsewhere := func(peer Server) bool { return peer.Name == controller.Name && peer.Addr != controller.Addr }
	return m.Group == machinewire.RaftGroup && slices.ContainsFunc(peersIn(m), isElsewhere)
}

// askControllers gives each controller its state, and a Role if it has a leader or is one.
func askControllers(ctx context.Context, a *admin.Admin, peers []Server) []Server {
	peers, _ = admin.Gather(peers, func(s Server) ([]Server, error) {
		s.Kind, s.State = KindController, Up
		var m remoting.ControllerMetadataResponse
		resp, err := a.Invoke(ctx, s.Addr, release.Ask(remoting.NewRequest(remoting.ReqGetControllerMetadata, nil)))
		if err == nil {
			s.Release = admin.ReleaseOf(resp)
			err = admin.BadAnswer(s.Addr, remoting.ReqGetControllerMetadata, remoting.DecodeHeader(resp.Ext, &m))
		}
		switch {
		case err != nil:
			s.fail(err)
		case m.IsLeader:
			s.Role = "leader"
		case m.LeaderID == "":
			s.State, s.Detail = Degraded, "it has no leader"
		case isYetToMoveIn(s, m):
			s.State, s.Detail = Degraded, "it has moved to this machine, but has not started there"
		default:
			s.Role = "follower"
		}
		return []Server{s}, nil
	})
	return peers
}

// judgeReplicas completes the members of one replica group. It adds a row for a member that the
// others miss, if nobody has told its address.
func judgeReplicas(group []Server) []Server {
	isDown := func(s Server) bool { return s.State == Down }
	missing := Server{Kind: KindBroker, Cluster: group[0].Cluster, Name: group[0].Name, State: Down}
	at := slices.IndexFunc(group, func(s Server) bool { return s.Role == "master" && !isDown(s) })
	if at < 0 {
		for i := range group {
			if s := &group[i]; s.State == Up {
				s.State, s.Detail = Degraded, "it has no master"
			}
		}
		missing.Role, missing.Detail = "master", "it is not registered"
	} else if master := group[at]; master.runtime != nil {
		for i := range group {
			s := &group[i]
			// The two are asked at different moments, so a slave that follows may seem to be ahead.
			if behind := master.runtime.Number("commitLogMaxOffset") - s.runtime.Number("commitLogMaxOffset"); s.runtime != nil && behind > 0 {
				s.Detail = strings.TrimPrefix(s.Detail+", "+human.Size(int64(behind))+" behind", ", ")
			}
		}
		isAloneAtHome := !slices.ContainsFunc(group, func(s Server) bool { return s.Addr != master.Addr && (s.Role != roleStandby || s.State != Up) })
		stopped := isAloneAtHome && master.runtime[ownfield.ReplicationStopped] == "true"
		if MissesSlave(master.config, len(group)-1, stopped) {
			missing.Role, missing.Detail = "slave", "its master is missing a replica"
		}
	}
	if missing.Role != "" && !slices.ContainsFunc(group, isDown) {
		group = append(group, missing)
	}
	return group
}

// MissesSlave reports whether a master has fewer slaves than it had or is configured for. stopped says
// that it has lost one, as Gantry tells by ownfield.ReplicationStopped.
func MissesSlave(config map[string]string, slaves int, stopped bool) bool {
	total, _ := strconv.Atoi(config["totalReplicas"])
	return stopped || slaves+1 < total
}

// IsSyncMaster reports whether a broker has the fixed role SYNC_MASTER.
func IsSyncMaster(config map[string]string) bool {
	return config["brokerRole"] == "SYNC_MASTER" && !admin.HasControllers(config) && !strings.EqualFold(config["enableDLegerCommitLog"], "true")
}
