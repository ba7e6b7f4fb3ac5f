package replica

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/memberaddr"
	"github.com/gantrymq/gantry/internal/rpc/nameservers"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/remoting"
)

// lookupInterval is the shortest interval between two requests to the name servers.
const lookupInterval = 50 * time.Millisecond

// group tracks the other brokers of this broker's group and cluster. It saves the group's
// members in config/replicas.json, because a name server forgets a broker that is down,
// and a restarting master must know of exactly those slaves.
type group struct {
	env *Env

	asking base.Semaphore // held across a lookup; guards the fields below
	asked  time.Time
	view   view

	introductions introductions
	hosts         recentHosts
}

// view is the result of a lookup. Its maps and slices are not changed.
type view struct {
	// Members has the last known address for each broker id of the group.
	Members map[int64]string `json:"brokerAddrs"`
	// Addresses has the other addresses of these members, sorted.
	Addresses []memberaddr.Member `json:"addresses,omitempty"`
	cluster   []string            // the other registered brokers of the cluster
	fresh     bool                // a name server has responded
}

// HadReplicas reports whether the broker in dir has ever known another member of its group.
func HadReplicas(fsys vfs.FS, dir string) bool { return statefile.Replicas.In(fsys, dir).Exists() }

func openGroup(env *Env) *group {
	g := &group{env: env, asking: make(base.Semaphore, 1)}
	file := statefile.Replicas.In(env.FS, env.Dir)
	if _, err := env.FS.Stat(file.Path); errors.Is(err, fs.ErrNotExist) {
		return g // an operator removes the file to forget members, so its .bak must not bring them back
	}
	_ = statefile.Load(file, env.Logger, func(v view) { g.view = v }) // it logs the corruption
	for _, m := range g.view.Addresses {
		env.Addresses.Add(m)
	}
	g.hosts.noteMembers(g.view)
	return g
}

// others returns a peer for each distinct address but the broker's own.
func (e *Env) others(addrs iter.Seq[string]) (peers []Peer) {
	for _, addr := range slices.Compact(slices.Sorted(addrs)) {
		if !e.isOwn(addr) {
			peers = append(peers, e.peer(addr))
		}
	}
	return peers
}

// lookup asks the name servers and returns the updated view. Concurrent callers share one request.
func (g *group) lookup(ctx context.Context) view {
	called := time.Now()
	if !g.asking.Acquire(ctx.Done()) {
		return view{}
	}
	defer g.asking.Release()
	if g.asked.After(called) || !base.Sleep(ctx, lookupInterval-time.Since(g.asked)) {
		return g.view
	}
	g.asked = time.Now()
	cfg, next := g.env.Config(), view{Members: map[int64]string{}}
	maps.Copy(next.Members, g.view.Members)
	for id, addr := range g.introductions.takeNew() {
		next.setMember(id, addr)
	}
	servers := nameservers.New(g.env.Resolver.Expand(settings.NameServerAddrs.Of(cfg.Settings)), g.env.askNameServer)
	req := nameservers.ClusterRequest()
	req.Ext.Set(ownfield.Members, settings.BrokerName.Of(cfg.Settings))
	for info := range nameservers.All[remoting.ClusterInfo](ctx, servers, probeTimeout, req, nil) {
		if next.add(*info, cfg, g.env.isOwn) {
			break
		}
	}
	g.update(next)
	return g.view
}

// forgetSelf removes this broker's own address from the members. It is listed if the
// store was copied from another member. If it stayed and this slave were promoted, the
// broker would wait for itself after a crash.
func (g *group) forgetSelf(ctx context.Context) {
	g.forget(ctx, g.env.isOwn)
}

// forget removes the members at the addresses for which gone is true.
func (g *group) forget(ctx context.Context, gone func(addr string) bool) {
	if !g.asking.Acquire(ctx.Done()) {
		return
	}
	defer g.asking.Release()
	next := g.view
	next.Members = maps.Clone(next.Members)
	maps.DeleteFunc(next.Members, func(_ int64, addr string) bool { return gone(addr) })
	g.update(next)
}

// SetMembers tells the node which brokers the controller lists for the group. The others have
// been retired: a master no longer misses them, and their machines may no longer read the log.
// One that still runs comes back with the next lookup. ids has the newest id of each address.
func (n *Node) SetMembers(ids map[string]int64) {
	addrs := slices.Sorted(maps.Keys(ids))
	n.listed.Store(&addrs)
	rs := n.state.Load()
	if rs.Master {
		rs.quorum.update(func() { rs.quorum.peakSlaves = min(rs.quorum.peakSlaves, len(addrs)-1) })
	}
	if !rs.Slave && !slices.Contains(addrs, n.upstream.master()) {
		n.upstream.setMaster("") // the old master
	}
	// A lookup may wait for name servers, and the caller must stay free for a change of role.
	n.background.run(func(ctx context.Context) {
		n.group.forget(ctx, func(addr string) bool { return !slices.Contains(addrs, addr) })
	})
}

// Retire makes a member without a controller forget the one at addr, which has left for good. A
// master then no longer misses it, keeps anything for it, or waits for it after a crash. One that
// still runs comes back with the next lookup. Retire reports whether it has known that address.
func (n *Node) Retire(ctx context.Context, addr string) (known bool, err error) {
	rs := n.state.Load()
	if n.protocol == controlled {
		return false, nil // see SetMembers
	}
	known, slaves, err := n.group.retire(ctx, addr, rs.Returning)
	if err == nil && addr == n.upstream.master() {
		n.upstream.setMaster("")
		known = true
	}
	if known && err == nil && rs.quorum != nil {
		rs.quorum.update(func() { rs.quorum.peakSlaves = min(rs.quorum.peakSlaves, max(slaves, len(rs.quorum.slaves))) })
	}
	return known, err
}

// retire implements Retire, and counts the slaves that remain. An address that another member with the
// same id has replaced is known too, because a master may have counted both.
func (g *group) retire(ctx context.Context, addr string, isReturning bool) (known bool, slaves int, err error) {
	if !g.asking.Acquire(ctx.Done()) {
		return false, 0, ctx.Err()
	}
	defer g.asking.Release()
	next := g.view
	next.Members = maps.Clone(next.Members)
	maps.DeleteFunc(next.Members, func(_ int64, a string) bool { return a == addr })
	isMember := len(next.Members) < len(g.view.Members)
	if isMember && isReturning {
		return true, 0, fmt.Errorf("this master does not forget %s yet: %w", addr, errSlaveAway)
	}
	if isMember {
		next.Addresses = slices.DeleteFunc(slices.Clone(next.Addresses), func(m memberaddr.Member) bool { return m.Addr == addr })
		if err := g.save(next); err != nil {
			return true, 0, fmt.Errorf("save the list of replicas: %w", err)
		}
		g.view = next
	}
	g.introductions.remove(addr)
	return isMember || g.env.Addresses.Get(addr) != memberaddr.Member{Addr: addr}, next.slaves(g.env.isOwn), nil
}

// slaves counts the members that are neither this broker nor a master.
func (v view) slaves(isOwn func(addr string) bool) (n int) {
	for id, addr := range v.Members {
		if id != 0 && !isOwn(addr) {
			n++
		}
	}
	return n
}

// update replaces the view and saves changed members. The caller holds asking.
func (g *group) update(next view) {
	next.Addresses = nil
	for _, addr := range slices.Sorted(maps.Values(next.Members)) {
		if m := g.env.Addresses.Get(addr); m != (memberaddr.Member{Addr: addr}) {
			next.Addresses = append(next.Addresses, m)
		}
	}
	if !maps.Equal(next.Members, g.view.Members) || !slices.Equal(next.Addresses, g.view.Addresses) {
		if err := g.save(next); err != nil {
			g.env.Logger.Warn("cannot save the list of replicas", "err", err)
		}
	}
	g.hosts.noteMembers(next)
	g.view = next
}

// keepCurrent repeats lookup at growing intervals until ctx ends. A slave thereby learns
// of the other slaves, and can admit them as a master even while the name servers are
// down. A master learns of a slave that registers only after it has connected, and will
// wait for that slave after a crash.
func (g *group) keepCurrent(ctx context.Context) error {
	for interval := time.Second; base.Sleep(ctx, interval); interval = min(2*interval, time.Minute) {
		g.lookup(ctx)
	}
	return ctx.Err()
}

// add merges a name server's response into the view, and reports whether the response
// lists another member of the group.
func (v *view) add(info remoting.ClusterInfo, cfg *Config, isOwn func(addr string) bool) (found bool) {
	v.fresh = true
	for _, name := range info.ClusterAddrTable[settings.ClusterName.Of(cfg.Settings)] {
		for id, addr := range info.BrokerAddrTable[name].BrokerAddrs {
			if isOwn(addr) {
				continue
			}
			if v.cluster = append(v.cluster, addr); name == settings.BrokerName.Of(cfg.Settings) {
				v.setMember(id, addr)
				found = true
			}
		}
	}
	return found
}

func (v *view) setMember(id int64, addr string) {
	maps.DeleteFunc(v.Members, func(_ int64, a string) bool { return a == addr }) // its former id
	v.Members[id] = addr
}

func (g *group) save(v view) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return statefile.Replicas.In(g.env.FS, g.env.Dir).Save(data)
}
