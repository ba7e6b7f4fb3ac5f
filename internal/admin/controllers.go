package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/remoting"
)

// ControllerMetadata returns the first answer that names a leader, or else any answer.
func (a *Admin) ControllerMetadata(ctx context.Context, addrs []string) (remoting.ControllerMetadataResponse, error) {
	answers, err := Gather(addrs, func(addr string) ([]remoting.ControllerMetadataResponse, error) {
		return One(AskHeader[remoting.ControllerMetadataResponse](ctx, a, addr, remoting.ReqGetControllerMetadata, nil))
	})
	if len(answers) == 0 {
		return remoting.ControllerMetadataResponse{}, err
	}
	return answers[max(slices.IndexFunc(answers, func(m remoting.ControllerMetadataResponse) bool { return m.LeaderAddress != "" }), 0)], nil
}

// CallLeader is Call for the leader of the controllers at addrs.
func (a *Admin) CallLeader(ctx context.Context, addrs []string, code int32, h remoting.Header, body []byte) (*remoting.Command, error) {
	m, err := a.ControllerMetadata(ctx, addrs)
	if m.LeaderAddress == "" {
		return nil, cmp.Or(err, ErrNoLeader)
	}
	return a.Call(ctx, m.LeaderAddress, code, h, body)
}

// SyncState returns the controllers' view of the brokers with these names.
func (a *Admin) SyncState(ctx context.Context, controllers, names []string) (state remoting.SyncStateData, err error) {
	body, _ := json.Marshal(names) // strings always have a JSON form
	resp, err := a.CallLeader(ctx, controllers, remoting.ReqGetSyncStateData, nil, body)
	if err == nil {
		err = remoting.DecodeBody(resp.Body, &state)
	}
	return state, err
}

// Elect makes a broker the master. The controllers reject that for the present master, as
// mqadmin expects them to; here it is a success, so that a script can repeat the command.
func (a *Admin) Elect(ctx context.Context, controllers []string, g remoting.ReplicaGroup, id int64) (m remoting.MasterInfo, err error) {
	resp, err := a.CallLeader(ctx, controllers, remoting.ReqElectMaster, &remoting.ElectMasterRequest{ReplicaGroup: g, BrokerID: id, DesignateElect: true}, nil)
	if err == nil {
		err = remoting.DecodeHeader(resp.Ext, &m)
	}
	if call.Code(err) == remoting.CodeMasterStillExist {
		state, stateErr := a.SyncState(ctx, controllers, []string{g.BrokerName})
		if present := state.Groups[g.BrokerName].MasterInfo; stateErr == nil && present.MasterBrokerID == id && present.MasterAddress != "" {
			return present, nil
		}
	}
	return m, err
}

// HasControllers reports whether a broker with these settings gets its role from controllers.
func HasControllers(config map[string]string) bool {
	return strings.EqualFold(config["enableControllerMode"], "true")
}

// A ReplicaSet is the controllers' view of the replicas to which one broker belongs.
type ReplicaSet struct {
	remoting.ReplicaGroup
	remoting.ReplicasInfo
	Controllers []string // nil: the broker has none, and the other fields are empty

	self [2]string // the address at which the broker was asked, and the one that it advertises
}

// IsSelf reports whether addr is that of the broker about which ReplicaSetOf was asked.
func (g ReplicaSet) IsSelf(addr string) bool { return slices.Contains(g.self[:], addr) }

// Advertised returns the address under which the broker that was asked registers.
func (g ReplicaSet) Advertised() string { return g.self[1] }

// Successors returns the replicas that can become master now without a loss of messages.
func (g ReplicaSet) Successors() []remoting.ReplicaIdentity {
	return slices.DeleteFunc(slices.Clone(g.InSync), func(r remoting.ReplicaIdentity) bool { return !r.Alive || r.BrokerID == g.MasterBrokerID })
}

// ReplicaSetOf asks the controllers of the broker at addr, whose settings are config.
func (a *Admin) ReplicaSetOf(ctx context.Context, addr string, config map[string]string) (ReplicaSet, error) {
	if !HasControllers(config) {
		return ReplicaSet{}, nil
	}
	g := ReplicaSet{
		ReplicaGroup: remoting.ReplicaGroup{ClusterName: config["brokerClusterName"], BrokerName: config["brokerName"]},
		Controllers:  SplitAddrs(config["controllerAddr"]),
		self:         [2]string{addr, net.JoinHostPort(config["brokerIP1"], config["listenPort"])},
	}
	state, err := a.SyncState(ctx, g.Controllers, []string{g.BrokerName})
	g.ReplicasInfo = state.Groups[g.BrokerName]
	return g, err
}

// ReplicaSetAt is ReplicaSetOf for a caller that lacks the settings.
func (a *Admin) ReplicaSetAt(ctx context.Context, addr string) (ReplicaSet, error) {
	config, err := a.Config(ctx, addr, remoting.ReqGetBrokerConfig)
	if err != nil {
		return ReplicaSet{}, err
	}
	return a.ReplicaSetOf(ctx, addr, config)
}

// ElectAnother moves the master's role away from the broker at addr, and returns the address of
// its successor. It returns "" if that broker is not the master of a group with controllers.
func (a *Admin) ElectAnother(ctx context.Context, addr string) (successor string, err error) {
	g, err := a.ReplicaSetAt(ctx, addr)
	if err != nil || g.Controllers == nil || !g.IsSelf(g.MasterAddress) {
		return "", err
	}
	if len(g.Successors()) == 0 {
		return "", fmt.Errorf("%s: %w: no other broker in sync is alive", addr, ErrNotNow)
	}
	m, err := a.Elect(ctx, g.Controllers, g.ReplicaGroup, g.Successors()[0].BrokerID)
	return m.MasterAddress, err
}

// ErrNoLeader says that the controllers can decide nothing.
var ErrNoLeader = errors.New("the controllers have no leader; more than half of them must be running")

// SplitAddrs splits a list of addresses as settings have it.
func SplitAddrs(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ';' || r == ' ' })
}
