package namesrv

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/rosterwire"
	"github.com/gantrymq/gantry/remoting"
)

// A registration is the validated content of a request 103.
type registration struct {
	remoting.BrokerIdentity
	haAddr        string
	follows       string
	followsEpoch  int64
	from          netip.Addr
	zone          string
	timeout       time.Duration
	version       remoting.DataVersion
	filterServers []string
	topics        []topicQueues
	mappings      map[string][]byte // of static topics, by topic

	// knowsActing is set for brokers of 5.x, acting if a slave may act as
	// the master.
	knowsActing, acting bool
	// listed is how many topics the body had, those that were rejected
	// included.
	listed int
	// complete removes the broker's topics that this registration does not list.
	complete bool
	owner    owner
	conn     uint64 // the id of the connection; later ones have larger ids

	// displaced is set by register if a member in the same state has had the id until then. A
	// failover is no such case, because it raises the version of the state.
	displaced bool
}

// topicQueues is a topic with its queues on the broker.
type topicQueues struct {
	name string
	remoting.QueueData
}

// register enters a member, and its topics if they are the broker's. It returns
// where a slave finds its master.
func (t *routeTable) register(r *registration) (remoting.RegisterBrokerResponse, error) {
	t.mu.Lock()
	defer t.unlock()
	b := t.mu.brokers[r.BrokerName]
	if err := t.admitLocked(b, r); err != nil {
		return remoting.RegisterBrokerResponse{}, err
	}
	if b == nil {
		b = t.newBrokerLocked(r)
	}
	defer t.updateRosterLocked(b, rosterwire.Disconnected)
	// After a partition, a request of the broker's previous process or connection can
	// still arrive. It would bring back an old role, and take the member away on closing.
	if m := b.at(r.BrokerAddr); m != nil && r.conn < m.conn {
		return remoting.RegisterBrokerResponse{}, fmt.Errorf("%s has registered on a newer connection", r.BrokerAddr)
	}
	if b.cluster != r.ClusterName {
		t.moveClusterLocked(b, r.ClusterName)
	}
	// A slave that becomes the master keeps its address: it has one id only.
	if m := b.at(r.BrokerAddr); m != nil && m.id != r.BrokerID {
		t.dropMemberLocked(m)
	}
	old := b.member(r.BrokerID)
	moved := old != nil && old.addr != r.BrokerAddr
	if moved {
		if old.version.StateVersion > r.version.StateVersion {
			t.logLocked(slog.LevelWarn, "registration ignored: another broker has the id and a newer state", "cluster", b.cluster, "broker", b.name,
				"id", old.id, "addr", r.BrokerAddr, "holder", old.addr)
			return remoting.RegisterBrokerResponse{}, nil
		}
		r.displaced = old.version.StateVersion == r.version.StateVersion
		t.logLocked(slog.LevelWarn, "broker address replaced", "cluster", b.cluster, "broker", b.name, "role", roleName(old.id), "addr", r.BrokerAddr, "was", old.addr)
	}
	changed := old == nil || moved || old.version != r.version
	// A master that registers on a new connection is taken to have restarted.
	if b.wiped && r.BrokerID == masterID && (old == nil || moved || old.owner != r.owner) {
		b.wiped, changed = false, true
	}
	m := t.setMemberLocked(b, r)
	// A standby's topics may be outdated, so they count only at a name server that has none, until the master registers.
	isOnlySource := b.master() == nil && r.follows != "" && len(b.topics) == 0
	if isOnlySource {
		b.isFromStandby = true
	} else if b.isFromStandby && m.id == masterID {
		b.isFromStandby, r.complete = false, true
	}
	if m.id == masterID || isOnlySource || r.knowsActing && m == b.members[0] {
		t.registerTopicsLocked(b, m, r, changed)
	}
	var resp remoting.RegisterBrokerResponse
	if master := b.master(); master != nil && m.id != masterID {
		resp.MasterAddr, resp.HAServerAddr = master.addr, master.haAddr
	}
	return resp, nil
}

// admitLocked returns an error if a registration must be rejected. It changes
// nothing.
func (t *routeTable) admitLocked(b *broker, r *registration) error {
	if b == nil && len(t.mu.brokers) >= t.bounds.brokers {
		return fmt.Errorf("the name server has %d brokers already", len(t.mu.brokers))
	}
	if b != nil && b.member(r.BrokerID) != nil {
		return nil
	}
	switch {
	case r.listed == 1:
		// Java brokers register a single topic when it changes. If they do so
		// with a name server that does not know them yet, the rest has to come
		// first; they send it within 30 s.
		return remoting.Errorf(remoting.CodeSystemError, "register broker failed: the first registration has one topic only")
	case t.mu.members >= t.bounds.members || b != nil && len(b.members) >= t.bounds.membersPerBroker:
		return fmt.Errorf("the name server has %d masters and slaves already", t.mu.members)
	}
	return nil
}

func (t *routeTable) newBrokerLocked(r *registration) *broker {
	b := &broker{name: strings.Clone(r.BrokerName), cluster: strings.Clone(r.ClusterName), topics: make(map[string]*topic)}
	t.mu.brokers[b.name] = b
	t.addToClusterLocked(b)
	return b
}

func (t *routeTable) addToClusterLocked(b *broker) {
	names := t.mu.clusters[b.cluster]
	if names == nil {
		names = make(map[string]*broker)
		t.mu.clusters[b.cluster] = names
	}
	names[b.name] = b
}

func (t *routeTable) removeFromClusterLocked(b *broker) {
	names := t.mu.clusters[b.cluster]
	delete(names, b.name)
	if len(names) == 0 {
		delete(t.mu.clusters, b.cluster)
	}
}

// moveClusterLocked follows a broker whose cluster was renamed. Upstream leaves it in
// both clusters for good.
func (t *routeTable) moveClusterLocked(b *broker, cluster string) {
	t.logLocked(slog.LevelWarn, "broker registers with another cluster", "broker", b.name, "cluster", cluster, "was", b.cluster)
	t.removeFromClusterLocked(b)
	b.cluster = strings.Clone(cluster)
	t.addToClusterLocked(b)
	t.brokerChangedLocked(b)
}

// setMemberLocked enters the member that registers.
func (t *routeTable) setMemberLocked(b *broker, r *registration) *member {
	master := b.routedMaster()
	i, ok := b.find(r.BrokerID)
	if !ok {
		m := &member{broker: b, id: r.BrokerID}
		b.members = slices.Insert(b.members, i, m)
		t.mu.members++
		t.logLocked(slog.LevelInfo, "broker registered", "cluster", b.cluster, "broker", b.name, "role", roleName(m.id), "addr", r.BrokerAddr)
	}
	m := b.members[i]
	if !ok || m.addr != r.BrokerAddr || b.zone != r.zone || b.acting != r.acting || !slices.Equal(m.filterServers, r.filterServers) {
		m.addr, m.filterServers = strings.Clone(r.BrokerAddr), cloneAll(r.filterServers)
		b.zone, b.acting = strings.Clone(r.zone), r.acting
		t.brokerChangedLocked(b)
	}
	if m.haAddr != r.haAddr {
		m.haAddr = strings.Clone(r.haAddr)
	}
	m.from = r.from
	t.setOwnerLocked(m, r.owner)
	m.version, m.timeout, m.seen, m.conn = r.version, r.timeout, t.now(), r.conn
	m.follows, m.followsEpoch = strings.Clone(r.follows), r.followsEpoch
	if b.routedMaster() != master {
		t.brokerChangedLocked(b)
	}
	return m
}

func cloneAll(texts []string) []string {
	out := slices.Clone(texts)
	for i, s := range out {
		out[i] = strings.Clone(s)
	}
	return out
}

func (t *routeTable) setOwnerLocked(m *member, o owner) {
	if m.owner == o {
		return
	}
	if m.owner != nil {
		delete(t.mu.owners[m.owner], m)
		if len(t.mu.owners[m.owner]) == 0 {
			delete(t.mu.owners, m.owner)
		}
	}
	m.owner = o
	if o == nil {
		return
	}
	if t.mu.owners[o] == nil {
		t.mu.owners[o] = make(map[*member]struct{})
	}
	t.mu.owners[o][m] = struct{}{}
}

// registerTopicsLocked enters the topics of b as m registers them. A version
// that has not changed adds the missing topics and replaces no queues. The mappings
// of static topics are always taken.
func (t *routeTable) registerTopicsLocked(b *broker, m *member, r *registration, changed bool) {
	if r.complete && len(r.mappings) == 0 {
		listed := make(map[string]struct{}, len(r.topics))
		for i := range r.topics {
			listed[r.topics[i].name] = struct{}{}
		}
		for name := range b.topics {
			if _, ok := listed[name]; !ok {
				t.removeQueueLocked(b, name)
			}
		}
	}
	readOnly := m.id != masterID && b.acting
	refused := 0
	for i := range r.topics {
		tq := &r.topics[i]
		if !changed && b.topics[tq.name] != nil {
			continue
		}
		q := tq.QueueData
		if readOnly {
			q.Perm &^= remoting.PermWrite
		}
		if !t.setQueueLocked(b, tq.name, q) {
			refused++
		}
	}
	for name, mapping := range r.mappings {
		if !t.setMappingLocked(b, name, mapping) {
			refused++
		}
	}
	if refused > 0 {
		t.logLocked(slog.LevelError, "topics of a broker have no room or do not belong to it", "cluster", b.cluster, "broker", b.name, "topics", refused)
	}
}

// unregister removes the member of a broker that has an address, unless it has
// registered on a newer connection than conn.
func (t *routeTable) unregister(name, addr string, conn uint64) {
	t.mu.Lock()
	defer t.unlock()
	b := t.mu.brokers[name]
	if b == nil {
		return
	}
	if m := b.at(addr); m != nil && conn >= m.conn {
		t.logLocked(slog.LevelInfo, "broker unregistered", "cluster", b.cluster, "broker", b.name, "role", roleName(m.id), "addr", m.addr)
		t.removeMemberLocked(m, rosterwire.Stopped)
	}
}

// dropMemberLocked removes a member, and leaves its broker as it is.
func (t *routeTable) dropMemberLocked(m *member) {
	b := m.broker
	t.setOwnerLocked(m, nil)
	b.members = slices.DeleteFunc(b.members, func(other *member) bool { return other == m })
	t.mu.members--
	t.brokerChangedLocked(b)
}

// removeMemberLocked removes a member from the routes. A broker without members is removed
// with its topics. A broker with an acting master becomes read-only when its master
// is gone.
func (t *routeTable) removeMemberLocked(m *member, how rosterwire.Departure) {
	b := m.broker
	t.dropMemberLocked(m)
	t.updateRosterLocked(b, how)
	switch {
	case len(b.members) == 0:
		for name := range b.topics {
			t.removeQueueLocked(b, name)
		}
		t.removeFromClusterLocked(b)
		delete(t.mu.brokers, b.name)
	case b.acting && b.master() == nil:
		t.setPermsLocked(b, withoutWrite)
	}
}

// ownerGone removes the members that registered by a connection.
func (t *routeTable) ownerGone(o owner) {
	t.mu.RLock()
	_, ok := t.mu.owners[o]
	t.mu.RUnlock()
	if !ok {
		return // the connection of a client
	}
	t.mu.Lock()
	defer t.unlock()
	gone := slices.SortedFunc(maps.Keys(t.mu.owners[o]), func(a, b *member) int {
		return cmp.Or(cmp.Compare(a.broker.name, b.broker.name), cmp.Compare(a.id, b.id))
	})
	for _, m := range gone {
		t.logLocked(slog.LevelInfo, "broker gone: its connection closed", "cluster", m.broker.cluster, "broker", m.broker.name, "role", roleName(m.id), "addr", m.addr)
		t.removeMemberLocked(m, rosterwire.Disconnected)
	}
}

// expire removes members that were silent for too long. It returns the connections
// that no remaining member uses.
func (t *routeTable) expire() []owner {
	t.mu.Lock()
	defer t.unlock()
	now := t.now()
	var owners []owner
	for _, b := range t.mu.brokers {
		for _, m := range slices.Clone(b.members) {
			if silent := now.Sub(m.seen); silent > m.timeout {
				t.logLocked(slog.LevelWarn, "broker gone: it was silent for too long", "cluster", b.cluster, "broker", b.name, "role", roleName(m.id), "addr", m.addr, "silent", silent)
				if m.owner != nil {
					owners = append(owners, m.owner)
				}
				t.removeMemberLocked(m, rosterwire.Silent)
				t.expired.Add(1)
			}
		}
	}
	return slices.DeleteFunc(owners, func(o owner) bool { return t.mu.owners[o] != nil })
}

// touch notes that a member is alive.
func (t *routeTable) touch(cluster, name, addr string) {
	t.mu.Lock()
	defer t.unlock()
	if m := t.memberLocked(cluster, name, addr); m != nil {
		m.seen = t.now()
	}
}

// version returns the version of the topics that a member registered last.
func (t *routeTable) version(cluster, name, addr string) (v remoting.DataVersion, ok bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if m := t.memberLocked(cluster, name, addr); m != nil {
		return m.version, true
	}
	return v, false
}

func (t *routeTable) memberLocked(cluster, name, addr string) *member {
	b := t.mu.brokers[name]
	if b == nil || b.cluster != cluster {
		return nil
	}
	return b.at(addr)
}

// roleName returns what a broker's id says in a route. Logs name a broker by its address, and not by that id.
func roleName(id int64) string {
	if id == masterID {
		return "master"
	}
	return "slave"
}
