package controller

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/clusterwire"
	"github.com/gantrymq/gantry/remoting"
)

// Limits on what requests can make a controller store.
const (
	maxGroups   = 4096
	maxReplicas = 256 // of one group
	maxNameLen  = 512
)

// A group is the state that the controllers store for the brokers of one broker name. A
// group without replicas does not exist. The JSON names are the disk format.
type group struct {
	Cluster  string            `json:"cluster"`
	Name     string            `json:"name"`
	LastID   int64             `json:"lastId"` // the largest id that was ever assigned
	Replicas map[int64]replica `json:"replicas"`
	Master   int64             `json:"master"`   // 0: none
	Epoch    int32             `json:"epoch"`    // 0: there has never been a master
	Set      []int64           `json:"set"`      // the in-sync set, sorted
	SetEpoch int32             `json:"setEpoch"` // rises with each election and each change of Set
	// LosslessSince is an epoch from which on every master has had all that its predecessors acknowledged. It is 0
	// if that is unknown, as after a change by a controller that does not keep it.
	LosslessSince int32 `json:"losslessSince,omitempty"`
	// These three are those of sitewire.Layout.
	Home       string `json:"home,omitempty"`
	Target     string `json:"target,omitempty"`
	PromotedIn int32  `json:"promotedIn,omitempty"`
	// Record is set only under recordKey, where all other fields are empty.
	Record *clusterwire.Record `json:"record,omitempty"`
}

// A replica is one broker of a group.
type replica struct {
	Addr string `json:"addr"`
	Site string `json:"site,omitempty"`
	// IsUnplaced says that the broker has got its id in a group with a home, and has not registered its site yet.
	IsUnplaced bool `json:"unplaced,omitempty"`
	// CheckCode is the "address;time" with which the broker applied for its id. It tells
	// a repeated application from that of another broker.
	CheckCode string `json:"checkCode"`
	// Successor is the newest id that was assigned to a new broker at Addr since this
	// broker last registered. It suggests that this broker has lost its disk and rejoined
	// under that id; see mustWaitForAbsent.
	Successor int64 `json:"successor,omitempty"`
}

func (g *group) clone() *group {
	c := *g
	c.Replicas, c.Set = maps.Clone(g.Replicas), slices.Clone(g.Set)
	return &c
}

func (g *group) exists() bool { return len(g.Replicas) > 0 }

func (g *group) has(id int64) bool {
	_, ok := g.Replicas[id]
	return ok
}

func (g *group) ids() []int64 { return slices.Sorted(maps.Keys(g.Replicas)) }

func (g *group) brokerKey(id int64) brokerKey {
	return brokerKey{remoting.ReplicaGroup{ClusterName: g.Cluster, BrokerName: g.Name}, id, g.Replicas[id].Addr}
}

func (g *group) masterInfo() *remoting.MasterInfo {
	return &remoting.MasterInfo{
		MasterBrokerID: g.Master, MasterAddress: g.Replicas[g.Master].Addr, MasterEpoch: g.Epoch, SyncStateSetEpoch: g.SetEpoch,
	}
}

func (g *group) syncStateSet() *remoting.SyncStateSet {
	return &remoting.SyncStateSet{Members: g.Set, Epoch: g.SetEpoch}
}

func checkNames(names ...string) error {
	for _, name := range names {
		if name == "" || len(name) > maxNameLen || !utf8.ValidString(name) {
			return remoting.Errorf(remoting.CodeInvalidRequest, "%.40q: names and addresses must be 1 to %d bytes of UTF-8", name, maxNameLen)
		}
	}
	return nil
}

func (g *group) checkCluster(cluster string) error {
	if g.exists() && cluster != g.Cluster {
		return remoting.Errorf(remoting.CodeInvalidRequest, "%s belongs to cluster %s, not to %s: correct brokerClusterName, or take another brokerName",
			g.Name, g.Cluster, cluster)
	}
	return nil
}

// applyID assigns a broker the id that it applies for, unless another broker has it.
// Repeating an application succeeds.
func (g *group) applyID(req *remoting.ApplyBrokerIDRequest, beats *heartbeats) error {
	id := req.BrokerID
	addr, _, _ := strings.Cut(req.CheckCode, ";")
	if err := checkNames(req.ClusterName, req.BrokerName, req.CheckCode); err != nil {
		return err
	}
	if err := g.checkCluster(req.ClusterName); err != nil {
		return err
	}
	switch {
	case g.has(id) && g.Replicas[id].CheckCode == req.CheckCode:
		return nil
	case g.has(id) || id < 1 || id > math.MaxInt32:
		return remoting.Errorf(remoting.CodeBrokerIDInvalid, "id %d of %s is not free", id, g.Name)
	// A new group starts at id 1. The exception is a broker that already sends
	// heartbeats: it got its id from a controller whose state is lost, and keeps it.
	case !g.exists() && id != 1 && !beats.alive(brokerKey{req.ReplicaGroup, id, addr}):
		return remoting.Errorf(remoting.CodeBrokerIDInvalid, "the first id of %s is 1, not %d", g.Name, id)
	case len(g.Replicas) >= maxReplicas:
		return remoting.Errorf(remoting.CodeInvalidRequest, "%s has %d ids: remove unused ones with cleanBrokerMetadata", g.Name, maxReplicas)
	case !g.exists():
		g.Cluster, g.Replicas = req.ClusterName, make(map[int64]replica)
	}
	for other, r := range g.Replicas {
		if r.Addr == addr && id > g.LastID {
			r.Successor = id
			g.Replicas[other] = r
		}
	}
	g.Replicas[id], g.LastID = replica{Addr: addr, CheckCode: req.CheckCode, IsUnplaced: g.Home != ""}, max(g.LastID, id)
	return nil
}

// register records the address of a broker. If the broker is the master and has restarted
// or is not alive, it may have lost the end of its log. It then loses the role and has to
// win a new election.
func (g *group) register(req *remoting.RegisterReplicaRequest, beats *heartbeats) error {
	id := req.BrokerID
	if err := checkNames(req.BrokerAddress, cmp.Or(req.Site, "none")); err != nil {
		return err
	}
	if err := g.checkCluster(req.ClusterName); err != nil {
		return err
	}
	if !g.has(id) {
		return remoting.Errorf(remoting.CodeBrokerNeedToBeRegistered, "%s has no broker with id %d", g.Name, id)
	}
	old, alive := g.Replicas[id], beats.alive(g.brokerKey(id))
	if alive && old.Addr != req.BrokerAddress {
		return remoting.Errorf(remoting.CodeBrokerIDInvalid,
			"id %d of %s is in use at %s: if this store is a copy of that one, remove its file brokerIdentity", id, g.Name, old.Addr)
	}
	if old.Addr != req.BrokerAddress && !beats.dead(g.brokerKey(id)) {
		base.Reached("copy-takes-id")
		// A copy that took the id now could be elected in place of its original, which still runs.
		return remoting.Errorf(remoting.CodeBrokerIDInvalid, "id %d of %s may be in use at %s: this controller has just started, and waits for its heartbeat", id, g.Name, old.Addr)
	}
	g.Replicas[id] = replica{Addr: req.BrokerAddress, Site: req.Site, CheckCode: old.CheckCode}
	if req.Restarted {
		// The previous process's heartbeat says nothing about the log after the restart.
		beats.expire(g.brokerKey(id))
	}
	mayHaveLostItsEnd := req.Restarted || !alive
	if id == g.Master && mayHaveLostItsEnd {
		g.clearMaster()
	}
	if id == g.Master { // a controller that knew no sites may have elected it
		g.Home = cmp.Or(req.Site, g.Home)
	}
	return nil
}

// alterSet replaces the in-sync set at the request of the current master. Gantry's
// masters set req.Renew, which also accepts an unchanged set: its new epoch invalidates
// earlier proposals that may still be on their way.
func (g *group) alterSet(req *remoting.AlterSyncStateSetRequest, wanted remoting.SyncStateSet, beats *heartbeats) error {
	set := slices.Compact(slices.Sorted(slices.Values(wanted.Members)))
	switch {
	case !g.exists():
		return g.unknown(remoting.CodeAlterSyncStateSetFailed)
	case slices.Equal(set, g.Set) && !req.Renew:
		return remoting.Errorf(remoting.CodeAlterSyncStateSetFailed, "the in-sync set is %v already", set)
	case g.Master == 0 || req.MasterBrokerID != g.Master:
		return remoting.Errorf(remoting.CodeInvalidMaster, "broker %d is not the master", req.MasterBrokerID)
	case req.MasterEpoch != g.Epoch:
		return remoting.Errorf(remoting.CodeFencedMasterEpoch, "the master epoch is %d, not %d", g.Epoch, req.MasterEpoch)
	case wanted.Epoch != g.SetEpoch:
		return remoting.Errorf(remoting.CodeFencedSyncStateSetEpoch, "the epoch of the set is %d, not %d", g.SetEpoch, wanted.Epoch)
	}
	for _, id := range set {
		if !g.has(id) {
			return remoting.Errorf(remoting.CodeInvalidReplicas, "%s has no broker with id %d", g.Name, id)
		}
		// A Java master may add only brokers that send heartbeats. Gantry's master
		// (Renew) proposes all slaves that keep up in one request, so rejecting it for
		// one slave that cannot reach the controller would keep the others out too.
		isAddedByJava := !req.Renew && !slices.Contains(g.Set, id)
		if isAddedByJava && !beats.alive(g.brokerKey(id)) {
			return remoting.Errorf(remoting.CodeBrokerNotAlive, "broker %d sends no heartbeats", id)
		}
	}
	if !slices.Contains(set, g.Master) {
		return remoting.Errorf(remoting.CodeAlterSyncStateSetFailed, "the set %v is missing the master", set)
	}
	g.Set = set
	g.SetEpoch++
	return nil
}

// clean removes the brokers in ids from the group, or all if ids is empty. It refuses to
// remove a broker that is not known to be dead, unless evenAlive is set.
func (g *group) clean(ids []int64, evenAlive bool, beats *heartbeats) error {
	if !g.exists() {
		return g.unknown(remoting.CodeInvalidCleanBrokerMetadata)
	}
	if len(ids) == 0 {
		ids = g.ids()
	}
	for _, id := range ids {
		mayBeAlive := g.has(id) && !beats.dead(g.brokerKey(id))
		if mayBeAlive && !evenAlive {
			return remoting.Errorf(remoting.CodeInvalidCleanBrokerMetadata, "broker %d of %s is still alive", id, g.Name)
		}
		delete(g.Replicas, id)
		if i := slices.Index(g.Set, id); i >= 0 {
			g.Set = slices.Delete(g.Set, i, i+1)
			g.SetEpoch++
		}
		if id == g.Master {
			g.clearMaster()
		}
	}
	return nil
}

func (g *group) unknown(code int32) error {
	return remoting.Errorf(code, "no broker named %.100q has registered with the controller", g.Name)
}
