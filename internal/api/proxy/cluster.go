// Package proxy connects a gRPC server to all brokers of its name servers, Java's
// too. A gRPC client talks to one server only, so that server forwards what belongs
// to other brokers, as remoting requests.
package proxy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/nameservers"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/rosterwire"
	"github.com/gantrymq/gantry/remoting"
)

// Options are what a Cluster is made of.
type Options struct {
	NameServers []string
	// CurrentNameServers, if set, replaces NameServers by a list that may change.
	CurrentNameServers func() []string
	// OwnNameServers is set if those are another cluster's. It returns the ones that know this cluster's masters for certain.
	OwnNameServers func() []string
	Client         remoting.ClientOptions
	// Local is the broker of this process, or nil. It is called directly while
	// IsMaster returns true.
	Local    *gateway.Local
	IsMaster func() bool
	// LocalsMaster, if set, returns the address of the master of Local's replica group, or "" to
	// leave that to the name servers.
	LocalsMaster func() string
	// CheckFirstUse, if set, may keep CreateTopic from creating a topic. Each broker has a say too.
	CheckFirstUse func(topic string) error
}

const (
	lookUpTimeout = nameservers.Timeout // below the 3 s that clients give a call
	idleLimit     = time.Minute         // of cached answers
	// registerTime is how long brokers get to register with a name server that has
	// restarted. Java's do so every 30 s.
	registerTime = time.Minute
)

// A Cluster implements gateway.Cluster.
type Cluster struct {
	opts   Options
	client *remoting.Client
	// pops has connections of their own, because one that waits for the memory for a response is not read.
	pops  *remoting.Client
	large *largeSends
	names *nameservers.List

	masters     cache[map[string]string] // under the key "": addresses by broker name, "" without a master
	roster      roster
	routes      cache[gateway.Route]
	groups      cache[groupAnswer]
	censuses    cache[census] // under the key ""
	probes      cache[error]  // under the key ""
	members     sync.Map      // *gateway.Client to *member
	liteClients sync.Map      // liteClient to *gateway.Client

	creations  creations
	lost       lostPops
	rejections base.RefusalLog

	noRenewals sync.Map // address to the time.Time at which it rejected GANTRY_RENEW_POP
	gantries   sync.Map // has the addresses whose last notification came from a Gantry broker

	links    sync.Map      // *remoting.Conn to *link
	linked   atomic.Uint64 // how many links there have been
	watching sync.Once

	ctx   context.Context
	stop  context.CancelFunc
	loops sync.WaitGroup
}

// New returns a cluster that connects when it is first used. Call Close after the
// gRPC server has stopped.
func New(opts Options) *Cluster {
	c := &Cluster{opts: opts, pops: remoting.NewClient(opts.Client)}
	c.client = remoting.NewClient(c.takingNotices(opts.Client))
	c.large = newLargeSends(opts)
	c.ctx, c.stop = context.WithCancel(context.Background())
	c.useNameServers(opts.NameServers)
	c.masters.fetch, c.masters.spawn, c.masters.keep = c.fetchMasters, c.spawn, c.keepMasters
	c.routes.fetch, c.routes.spawn = c.fetchRoute, c.spawn
	c.censuses.fetch, c.censuses.spawn = c.fetchCensus, c.spawn
	c.probes.fetch, c.probes.spawn = c.fetchProbe, c.spawn
	c.groups.fetch, c.groups.spawn, c.groups.keep = c.fetchGroup, c.spawn, keepGroup
	c.spawn(func(ctx context.Context) {
		base.Every(ctx.Done(), idleLimit, func() {
			c.masters.forgetIdle(idleLimit)
			c.routes.forgetIdle(absenceTime)
			c.groups.forgetIdle(idleLimit)
		})
	})
	return c
}

func (c *Cluster) useNameServers(addrs []string) {
	current := c.opts.CurrentNameServers
	if current == nil {
		current = nameservers.ResolverFor(c.opts.Client.Network, c.opts.Client.Dial, c.opts.Client.Logger).Follow(addrs, c.spawn)
	}
	invoke := call.Via(c.client).Within(lookUpTimeout)
	if c.opts.OwnNameServers != nil {
		invoke = nameservers.Completing(invoke, c.opts.OwnNameServers)
	}
	c.names = nameservers.Following(current, invoke)
}

func (c *Cluster) spawn(f func(context.Context)) { c.loops.Go(func() { f(c.ctx) }) }

// Close closes the connections to other servers.
func (c *Cluster) Close() {
	c.stop()
	_, _, _ = c.client.Close(), c.pops.Close(), c.large.client.Close() // they never fail
	c.loops.Wait()
}

func (c *Cluster) leads() bool { return c.opts.Local != nil && c.opts.IsMaster() }

func (c *Cluster) isLocal(broker string) bool { return c.leads() && broker == c.opts.Local.Name }

// LocalMaster implements gateway.Cluster.
func (c *Cluster) LocalMaster() *gateway.Local {
	if !c.leads() {
		return nil
	}
	return c.opts.Local
}

// alone reports whether the local broker is the only one known.
func (c *Cluster) alone(ctx context.Context) bool {
	if !c.leads() {
		return false
	}
	_, _ = c.masters.get(ctx, "") // updates the roster; without a name server the local broker still serves
	return !c.roster.hasOtherThan(c.opts.Local.Name)
}

// Group implements gateway.Cluster.
func (c *Cluster) Group(ctx context.Context, name, broker string) (*remoting.GroupConfig, error) {
	if c.alone(ctx) {
		return c.opts.Local.Group(ctx, name, broker)
	}
	answer, err := c.groups.getRetrying(ctx, name)
	if !answer.holdsFor(broker) {
		if c.isLocal(broker) { // the name servers may not list it yet
			return c.opts.Local.Group(ctx, name, broker)
		}
		base.Reached("group-of-absent-broker-is-unknown")
		if _, err := c.remote(ctx, broker); err != nil { // it also renews the masters
			return nil, err
		}
		answer, err = c.groups.getRecent(ctx, name)
	}
	if !answer.holdsFor(broker) && (err == nil || isAbsent(err)) {
		return nil, fmt.Errorf("broker %s has not said whether group %s is ordered: %w", broker, name, gateway.ErrNoMaster)
	}
	return answer.config, err
}

// Broker implements gateway.Cluster.
func (c *Cluster) Broker(ctx context.Context, name string) (gateway.Broker, error) {
	if c.isLocal(name) {
		return c.opts.Local, nil
	}
	return c.remote(ctx, name)
}

// followedMaster returns Options.LocalsMaster for the local broker's group, and otherwise "".
func (c *Cluster) followedMaster(name string) string {
	if c.opts.LocalsMaster == nil || name != c.opts.Local.Name {
		return ""
	}
	return c.opts.LocalsMaster()
}

func (c *Cluster) remote(ctx context.Context, name string) (remote, error) {
	if addr := c.followedMaster(name); addr != "" {
		return c.remoteAt(name, addr), nil
	}
	masters, err := c.masters.get(ctx, "")
	switch {
	case masters[name] != "":
	case c.roster.has(name):
		masters, err = c.masters.getRecent(ctx, "")
	default:
		masters, err = c.masters.getFresh(ctx, "")
	}
	switch addr := masters[name]; {
	case addr != "":
		return c.remoteAt(name, addr), nil
	case c.roster.has(name):
		err = fmt.Errorf("broker %s: %w", name, gateway.ErrNoMaster)
	case err == nil || c.leads():
		err = fmt.Errorf("%.127q: %w", name, gateway.ErrNoBroker)
	}
	return remote{}, err
}

// lookUp is remote.ask at the master of a broker. If the cached master is none any more, it asks the
// successor at once, or the caller would go by the other brokers although this one has a master.
func (c *Cluster) lookUp(ctx context.Context, broker string, req func() *remoting.Command, body remoting.Body) error {
	b, err := c.remote(ctx, broker)
	if err != nil {
		return err
	}
	if err = b.ask(ctx, req(), body); !errors.Is(err, gateway.ErrNoMaster) {
		return err
	}
	_, _ = c.masters.getRecent(ctx, "") // remote reports a failure
	if successor, noMaster := c.remote(ctx, broker); noMaster == nil && successor.addr != b.addr {
		return successor.ask(ctx, req(), body)
	}
	return err
}

func (c *Cluster) remoteAt(name, addr string) remote {
	return remote{cluster: c, client: c.client, name: name, addr: addr}
}

func (c *Cluster) fetchMasters(ctx context.Context, _ string) (map[string]string, error) {
	var info *remoting.ClusterInfo
	var theirs *rosterwire.Roster
	err := c.names.Clusters(ctx, rosterwire.Request(), func(listed *remoting.ClusterInfo, fields remoting.Fields) error {
		roster, err := rosterwire.Decode(fields.Value(ownfield.Roster))
		if err != nil {
			return err
		}
		info, theirs = listed, roster
		if awaitsMaster(listed, roster) {
			return errIncomplete
		}
		return nil
	})
	if info == nil { // an incomplete response is used if there is no better one
		return nil, lookUpError(err)
	}
	if len(info.BrokerAddrTable) == 0 {
		return nil, fmt.Errorf("%w: the name server knows no broker", gateway.ErrNoMaster) // it may just have started
	}
	masters := mastersOf(info)
	c.roster.update(masters, theirs)
	return masters, nil
}

// awaitsMaster reports whether a name server has just restarted, and has yet to hear from the master of a
// broker. In a rolling restart, the other name servers know that master. theirs may be nil.
func awaitsMaster(info *remoting.ClusterInfo, theirs *rosterwire.Roster) bool {
	const returnTime = 5 * time.Second // a Gantry broker tries to register every two
	isAwaited := func(m rosterwire.Member) bool { return m.Gone == rosterwire.Unseen && theirs.Age(m.Since) < returnTime }
	return theirs != nil && slices.ContainsFunc(theirs.Brokers, func(b rosterwire.Broker) bool {
		return nameservers.Master(info, b.Name) == "" && slices.ContainsFunc(b.Members, isAwaited)
	})
}

// mastersOf returns the address of each broker's master, or "" for a broker without one.
func mastersOf(info *remoting.ClusterInfo) map[string]string {
	masters := make(map[string]string)
	for name, b := range info.BrokerAddrTable {
		masters[name] = b.BrokerAddrs[0]
	}
	return masters
}

// keepMasters keeps the masters while a name server only lacks some that still answer.
func (c *Cluster) keepMasters(ctx context.Context, _ string, last, now map[string]string, kept time.Duration) bool {
	if kept >= registerTime || len(now) >= len(last) {
		return false
	}
	for name, addr := range now {
		if last[name] != addr {
			return false
		}
	}
	for name, addr := range last {
		if _, listed := now[name]; !listed && addr != "" {
			if _, err := c.remoteAt(name, addr).request(ctx, topicConfigRequest(name), lookUpTimeout); err != nil && !isAbsent(err) { // a broker has a topic of its name, but any answer will do
				return false
			}
		}
	}
	return true
}

// A groupAnswer is what the masters said about a group.
type groupAnswer struct {
	config   *remoting.GroupConfig // nil if none has the group
	from     string                // the broker that gave config
	answered []string              // brokers, also those without the group
}

// holdsFor reports whether a broker may be popped by the answer. The defaults of the others
// do not count for one that was away, because it may be the only one that has the group as ordered.
func (a groupAnswer) holdsFor(broker string) bool {
	return broker == "" || a.config != nil && !hasDefaults(a.config) || slices.Contains(a.answered, broker)
}

// keepGroup keeps a changed configuration while its broker is away. The defaults of
// the others would let an ordered group pop without order when that broker is back.
func keepGroup(_ context.Context, _ string, last, now groupAnswer, _ time.Duration) bool {
	return !hasDefaults(last.config) && (now.config == nil || hasDefaults(now.config)) && !slices.Contains(now.answered, last.from)
}

// fetchGroup asks all masters. Brokers make a group with defaults when they first
// hear of it, so a configuration that an administrator has changed is preferred.
func (c *Cluster) fetchGroup(ctx context.Context, group string) (found groupAnswer, err error) {
	masters, err := c.masters.getRetrying(ctx, "")
	if err != nil {
		return found, err
	}
	names := slices.Sorted(maps.Keys(masters))
	configs, errs := make([]remoting.GroupConfig, len(names)), make([]error, len(names))
	var asking sync.WaitGroup
	for i, name := range names {
		asking.Go(func() {
			errs[i] = c.lookUp(ctx, name, func() *remoting.Command { return groupConfigRequest(group) }, &configs[i])
		})
	}
	asking.Wait()
	for i, name := range names {
		if errs[i] == nil || isAbsent(errs[i]) {
			found.answered = append(found.answered, name)
		}
		if errs[i] == nil && (found.config == nil || isPreferred(&configs[i], found.config)) {
			found.config, found.from = &configs[i], name
		}
	}
	if found.config != nil {
		return found, nil
	}
	err = errors.Join(errs...)
	if len(found.answered) == 0 && !errors.Is(err, ops.ErrForbidden) {
		return found, fmt.Errorf("%w: no broker has told the settings of group %s: %w", gateway.ErrNoMaster, group, err)
	}
	return found, err
}

// isPreferred reports whether the configuration g counts before that of an earlier broker. A broker
// that an ordered group reaches later has it as ordered, but lacks what an administrator has changed besides.
func isPreferred(g, earlier *remoting.GroupConfig) bool {
	unordered := *earlier
	unordered.ConsumeMessageOrderly = false
	unordered.Attributes = maps.Clone(earlier.Attributes)
	delete(unordered.Attributes, metadata.AttrConsumeOrder)
	return hasDefaults(earlier) || hasDefaults(&unordered) && metadata.KeepsOrder(g) ||
		hasDefaults(&unordered) && metadata.FollowsTopics(earlier) && !hasDefaults(g)
}

// hasDefaults looks at the fields that the gRPC server uses.
func hasDefaults(g *remoting.GroupConfig) bool {
	_, lite := metadata.LiteGroupOf(g)
	return !metadata.RetryPolicyOf(g).IsSet() && !lite && !metadata.KeepsOrder(g) && !metadata.FollowsTopics(g) && g.RetryMaxTimes == remoting.NewGroupConfig("").RetryMaxTimes
}
