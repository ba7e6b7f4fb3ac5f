package health

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/machines"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/rpc/machinewire"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/release"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

// RouteTime is how long Java clients may continue using a route: they fetch it every 30 s.
const RouteTime = 35 * time.Second

// A Verdict says whether a server can be stopped. It needs only RocketMQ's own requests, so it is there
// for every server that an upgrade replaces, Java's too.
type Verdict struct {
	CanStop bool          `json:"canStop"`
	Reason  phrase.Phrase `json:"reason"`
	Lasting bool          `json:"-"` // waiting will not change it
}

func yes(reason phrase.Phrase) Verdict    { return Verdict{CanStop: true, Reason: reason} }
func notNow(reason phrase.Phrase) Verdict { return Verdict{Reason: reason} }
func never(reason phrase.Phrase) Verdict  { return Verdict{Reason: reason, Lasting: true} }

// and returns the verdict on the loss of two things together. A lasting objection beats one that may pass.
func (v Verdict) and(other Verdict) Verdict {
	switch {
	case v.Lasting:
		return v
	case other.Lasting, v.CanStop && (!other.CanStop || v.Reason.IsZero()):
		return other
	case v.CanStop && !other.Reason.IsZero():
		return yes(phrase.Of("%v; %v", v.Reason, other.Reason))
	}
	return v
}

// JudgeBroker says whether the others continue taking messages without the broker at addr, and without the
// controller in its process if it has one.
func JudgeBroker(ctx context.Context, a *admin.Admin, addr string) (Verdict, error) {
	config, err := a.Config(ctx, addr, remoting.ReqGetBrokerConfig)
	if err != nil {
		return Verdict{}, err
	}
	if !admin.HasControllers(config) {
		return judgeClassic(ctx, a, addr, config)
	}
	var beside admin.Runtime
	if admin.IsGantry(config) {
		if beside, err = a.FullRuntime(ctx, addr); err != nil {
			return Verdict{}, err
		}
	}
	surveyed := new(machines.Survey)
	if mayBeMachine := beside[ownfield.OwnController] != "" || beside[ownfield.OwnNameServer] != ""; mayBeMachine {
		ctx, surveyed = surveyFrom(ctx, a, admin.SplitAddrs(config[settings.NameServers]))
	}
	g, err := a.ReplicaSetOf(ctx, addr, config)
	v := judgeControlled(ctx, a, g, err, g.IsSelf)
	if !v.CanStop {
		return v, nil
	}
	host := surveyed.HostOf(g.Advertised())
	if host == "" && beside[ownfield.OwnController] == "" {
		return v, nil
	}
	peers := controllersAt(ctx, a, g.Controllers)
	if host != "" {
		stops := func(addr string) bool { return surveyed.HostOf(addr) == host }
		return v.and(judgeControllers(peers, stops)).and(judgeOthers(surveyed, host)), nil
	}
	return v.and(judgeWithoutOne(peers)), nil
}

// judgeControlled judges a group with controllers, of which the replicas stop for whose addresses stops is true.
// err is that of ReplicaSetOf.
func judgeControlled(ctx context.Context, a *admin.Admin, g admin.ReplicaSet, err error, stops func(addr string) bool) Verdict {
	switch {
	case err != nil:
		return notNow(phrase.Of("its controllers could not react: %v", err))
	case g.MasterAddress == "":
		return notNow(phrase.Of("%s has no master", g.BrokerName))
	}
	stopping, staying := 0, []string{}
	for _, r := range g.InSync {
		if stops(r.BrokerAddress) {
			stopping++
		} else {
			staying = append(staying, r.BrokerAddress)
		}
	}
	return judgeAt(ctx, a, g.MasterAddress, stopping, admin.Distinct(staying, strings.Compare))
}

func judgeClassic(ctx context.Context, a *admin.Admin, addr string, config map[string]string) (Verdict, error) {
	if config["brokerRole"] != "SLAVE" {
		return never(phrase.Of("it is a master without a controller, so its queues take no messages while it is down")), nil
	}
	own, err := admin.Ask[remoting.HAStatus](ctx, a, addr, remoting.ReqGetBrokerHAStatus, nil)
	if err != nil {
		return Verdict{}, err
	}
	brokers, err := a.Brokers(ctx)
	if err != nil {
		return Verdict{}, err
	}
	i := slices.IndexFunc(brokers, func(b admin.Broker) bool { return b.Name == config["brokerName"] && b.ID == 0 })
	if i < 0 {
		return notNow(phrase.Of("%s has no master, and consumers read at its slaves", config["brokerName"])), nil
	}
	stopping := 0
	if own.Client.MasterAddr != "" {
		stopping = 1
	}
	return judgeAt(ctx, a, brokers[i].Addr, stopping, nil), nil
}

// judgeAt asks a master how many brokers have its log. Of those, so many are stopping. staying
// has the addresses of the others, or is nil if they are not known.
func judgeAt(ctx context.Context, a *admin.Admin, master string, stopping int, staying []string) Verdict {
	config, err := a.Config(ctx, master, remoting.ReqGetBrokerConfig)
	status, statusErr := admin.Ask[remoting.HAStatus](ctx, a, master, remoting.ReqGetBrokerHAStatus, nil)
	switch err = cmp.Or(err, statusErr); {
	case err != nil:
		return notNow(phrase.Of("the master does not respond: %v", err))
	case !status.Master:
		return notNow(phrase.Of("the master %s has not taken over yet", master))
	}
	remaining, needed := max(1+int(status.InSyncSlaveNums)-stopping, 0), replicasNeeded(config)
	if staying != nil && admin.IsGantry(config) {
		remaining = min(remaining, countAbleToStore(ctx, a, staying))
	}
	if remaining < needed {
		return notNow(phrase.Of("brokers in sync that would remain: %d, of %d that a send needs", remaining, needed))
	}
	return yes(phrase.Of("brokers in sync that remain: %d, of %d that a send needs", remaining, needed))
}

// countAbleToStore returns how many of the brokers at addrs respond and have space. A master takes a replica
// that hangs or has a full disk to be in sync until that has missed a message.
func countAbleToStore(ctx context.Context, a *admin.Admin, addrs []string) int {
	able, _ := admin.Gather(addrs, func(addr string) ([]string, error) { // one that fails does not count
		config, err := a.Config(ctx, addr, remoting.ReqGetBrokerConfig)
		if err != nil {
			return nil, err
		}
		r, err := a.Runtime(ctx, addr)
		if err != nil || (Server{config: config, runtime: r}).HasFullDisk() {
			return nil, err
		}
		return []string{addr}, nil
	})
	return len(able)
}

// replicasNeeded returns how many brokers must have a message under a master with these settings.
func replicasNeeded(config map[string]string) int {
	n, _ := strconv.Atoi(config["inSyncReplicas"]) // 0 if it is not set
	least, _ := strconv.Atoi(config["minInSyncReplicas"])
	switch {
	case admin.HasControllers(config):
		return max(n, least, 1)
	case config["brokerRole"] == "SYNC_MASTER":
		return cmp.Or(n, 2)
	}
	return 1
}

// JudgeController says whether the others continue without the controller at addr, and without the broker in its
// process if it has one.
func JudgeController(ctx context.Context, a *admin.Admin, addr string) (Verdict, error) {
	resp, err := a.Invoke(ctx, addr, release.Ask(remoting.NewRequest(remoting.ReqGetControllerMetadata, nil)))
	if err != nil {
		return Verdict{}, err
	}
	var own remoting.ControllerMetadataResponse
	if err := remoting.DecodeHeader(resp.Ext, &own); err != nil {
		return Verdict{}, admin.BadAnswer(addr, remoting.ReqGetControllerMetadata, err)
	}
	if machinewire.IsMarked(resp.Ext) {
		return judgeMachineAt(ctx, a, addr)
	}
	broker, err := brokerBeside(ctx, a, addr, resp, own.Group)
	switch {
	case err != nil:
		return Verdict{}, err
	case broker != "":
		return JudgeBroker(ctx, a, broker)
	}
	return judgeWithoutOne(askControllers(ctx, a, peersIn(own))), nil
}

// judgeMachineAt is JudgeController for the controller port of a machine of a cluster. A witness has no broker,
// but it must not stop either while another machine is impaired or is about to stop.
func judgeMachineAt(ctx context.Context, a *admin.Admin, addr string) (Verdict, error) {
	m, err := ownreq.GetMachine.Call(ctx, a.Invoke, addr, machinewire.Query{})
	if err != nil {
		return Verdict{}, err
	}
	if broker := m.Addr(machinewire.Broker); broker != "" {
		return JudgeBroker(ctx, a, broker)
	}
	ctx, surveyed := surveyFrom(ctx, a, m.Record.NameServers())
	v := judgeControllers(controllersAt(ctx, a, m.Record.Controllers()), func(addr string) bool { return machines.HostIn(addr) == m.Host })
	if v.Reason.IsZero() {
		v.Reason = phrase.Of("it runs neither a replica nor a controller")
	}
	return v.and(judgeOthers(surveyed, m.Host)), nil
}

// brokerBeside returns the address of the broker in the process of a controller that cannot describe its
// machine, or "". metadata is the controller's response, and group its raft group.
func brokerBeside(ctx context.Context, a *admin.Admin, addr string, metadata *remoting.Command, group string) (string, error) {
	if metadata.Language != remoting.LanguageGo {
		return "", nil
	}
	host, port, _ := net.SplitHostPort(addr)  // it has been dialled
	brokers, _ := a.Everywhere().Brokers(ctx) // a controller by itself needs no name server
	for _, b := range brokers {
		if machines.HostIn(b.Addr) != host {
			continue
		}
		r, _ := a.FullRuntime(ctx, b.Addr) // a broker in the controller's process would respond
		if strings.HasSuffix(r[ownfield.OwnController], ":"+port) {
			return b.Addr, nil
		}
	}
	if group == machinewire.RaftGroup {
		return "", fmt.Errorf(`a replica stops with the controller at %s, and was not found; ask with "gantry cluster can-stop MACHINE"`, addr)
	}
	return "", nil
}

// judgeWithoutOne is judgeControllers for a controller that cannot be told from the others by its address,
// which may be spelt otherwise. It takes that controller to be one of those that work.
func judgeWithoutOne(peers []Server) Verdict {
	if len(peers) == 0 {
		return notNow(phrase.Of("its controllers could not react: %v", admin.ErrNoLeader))
	}
	one := peers[max(slices.IndexFunc(peers, func(s Server) bool { return s.Role != "" }), 0)]
	return judgeControllers(peers, func(addr string) bool { return addr == one.Addr })
}

// judgeControllers counts the controllers that stay, and that follow a leader or are one. Its verdict has
// no reason if none stops.
func judgeControllers(peers []Server, stops func(addr string) bool) Verdict {
	majority := len(peers)/2 + 1
	staying := slices.DeleteFunc(slices.Clone(peers), func(s Server) bool { return stops(s.Addr) })
	withLeader := func(all []Server) int {
		return len(slices.DeleteFunc(slices.Clone(all), func(s Server) bool { return s.Role == "" }))
	}
	switch {
	case len(staying) == len(peers):
		return Verdict{CanStop: true}
	case len(staying) < majority:
		return never(phrase.Of("the others would be no majority, so no broker could be elected while it is down"))
	case withLeader(staying) < majority:
		return notNow(phrase.Of("controllers with a leader: %d of %d, and %d must remain", withLeader(peers), len(peers), majority))
	}
	return yes(phrase.Of("controllers with a leader that remain: %d of %d", withLeader(staying), len(peers)))
}
