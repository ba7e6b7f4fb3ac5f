package broker

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/api/remotingapi"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/certs"
	"github.com/gantrymq/gantry/internal/base/fdlimit"
	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/base/memlimit"
	"github.com/gantrymq/gantry/internal/cluster/failover"
	"github.com/gantrymq/gantry/internal/cluster/forward"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/registrar"
	"github.com/gantrymq/gantry/internal/messaging/roles"
	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/messaging/stats"
	"github.com/gantrymq/gantry/internal/messaging/stats/exporter"
	"github.com/gantrymq/gantry/internal/rpc/foreign"
	"github.com/gantrymq/gantry/internal/rpc/memberaddr"
	"github.com/gantrymq/gantry/internal/rpc/nameservers"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/filewatch"
	"github.com/gantrymq/gantry/internal/storage/migrate"
	"github.com/gantrymq/gantry/internal/tools/backup"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// Options are what a broker is started with.
type Options struct {
	// Dir is the directory of the store; config/ below it holds topics,
	// groups and offsets.
	Dir    string
	Config Config
	// Store are the options of the store. StoreHost, FS, Logger and DeliveryQueue are the
	// broker's to set; IsBatchTopic, Events.Arrived, Events.AfterArrivals, Events.Scheduled and
	// Events.Delivered are called beside its own.
	Store store.Options

	// ConfigFile is the broker.conf that the options were read from; Load sets
	// it. Settings that change at run time are written back into it. Without a
	// writable file they are kept in config/changedSettings.json below Dir, and
	// hold until a start gives the setting another value than the last did, other than its default.
	ConfigFile string
	// Overrides names the settings that the program sets over those of
	// ConfigFile. Changes to them are kept below Dir.
	Overrides []string
	// OwnNameServer is the address of a name server in this process. The broker
	// registers with it first, whatever Config.NameServers are or become.
	OwnNameServer string
	// AddedNameServers are those of another cluster, such as a Java one during a migration. The broker
	// registers with them too, and takes routes only from them. It does not start while they list
	// another replica group under its name. Config.NameServers must be Gantry's.
	AddedNameServers []string
	// AddedTLS is how the broker connects to those name servers and to the brokers that only they list. nil: plainly.
	AddedTLS *tls.Config
	// NameServerBeside and ControllerBeside are where those servers of this process listen, host:port.
	// The broker only tells them to a drain, which warns that they stop with it.
	NameServerBeside, ControllerBeside string
	// IsControllerIdle, unless it is nil, reports whether that port only says at present where the controllers run.
	IsControllerIdle func() bool
	// MayJoin, unless it is nil, keeps the broker from registering with its controllers while it returns false.
	MayJoin func() bool
	// StartsAlone is for a standalone broker's directory that becomes the first master of a group under
	// Gantry's controllers. The broker then acknowledges alone, whatever minInSyncReplicas demands, until a
	// replica is first in sync. It has no effect on any other directory.
	StartsAlone bool
	// Standalone opens no replication port, unless Config has BrokerRole, EnableControllerMode or HAListenPort.
	Standalone bool
	// LeastInSyncReplicas is the lowest value that minInSyncReplicas may be given at run time.
	LeastInSyncReplicas int
	// NoDirectPuts promises that the program puts no message into Store itself. The broker then knows
	// every message that it has acknowledged, and need not keep the others in diverged/ for good.
	NoDirectPuts bool
	// Disposable says that nobody needs the data after a power loss, as in a test. The broker then does not
	// log what its flush mode risks or costs.
	Disposable bool
	// MetricsAddr is where the program serves Collector, host:port. The broker
	// only shows it among its settings.
	MetricsAddr string
	// PushesMetrics says that the program exports Collector by OTLP, and is only shown too.
	PushesMetrics bool
	// GRPCListen is the address of the gRPC port, host:port. It overrules
	// Config.GRPCPort; port 0 takes any that is free.
	GRPCListen string
	// GRPCAnyMessageType lets gRPC clients send messages of any type to a topic, whatever its
	// attribute message.type says (RocketMQ: enableTopicMessageTypeCheck=false).
	GRPCAnyMessageType bool

	// TLS serves TLS and plain connections on the same ports; TLSRequired
	// closes plain ones.
	TLS         *tls.Config
	TLSRequired bool
	// ClientTLS is how the broker connects to other servers. nil: plainly.
	ClientTLS *tls.Config
	// ClientTLSFor, if set, is asked about each new connection to a name server or
	// controller while ClientTLS is nil. It returns nil to leave the connection plain.
	ClientTLSFor func(net.Conn) *tls.Config
	// Zone is the zone that the broker registers in; clients in zone mode are sent
	// to the brokers of their own. "": the environment variable ROCKETMQ_ZONE.
	Zone string
	// Proxy and TrustedProxies are those of remoting.ServerOptions, and apply to the gRPC port
	// too. gRPC calls from TrustedProxies may name their client in X-Forwarded-For or X-Real-IP.
	Proxy          remoting.ProxyMode
	TrustedProxies []netip.Prefix
	// NoAuth lets in the gRPC calls that a proxy has forwarded, although the broker has no users and
	// listens only on loopback. Whoever reaches the proxy may then do everything.
	NoAuth bool
	// Limits bounds what connections may take. IdleTimeout is the
	// configuration's.
	Limits remoting.Limits

	// Control is the access control of a process with several servers; only this
	// module can set it. nil: the broker opens and watches its own, by Config.Access.
	Control *access.Control
	// Certs are the files behind TLS and ClientTLS in such a process. The broker only reports when they expire.
	Certs *certs.Source
	// Memory is the budget of such a process for large requests and responses. nil: the
	// broker has its own, a quarter of the setting memoryLimit or of the cgroup's limit.
	Memory *base.Budget

	FS      vfs.FS       // nil: the operating system; only this module can set it
	Network vnet.Network // nil: the operating system's; only this module can set it
	Logger  *slog.Logger // nil: discard
	// Now is the clock in ms since 1970; nil is the system's.
	Now func() int64

	// Tests set this.
	registerPatience time.Duration
	// hasRebuiltQueues says that this is the second start. A unit that is still corrupt has no record.
	hasRebuiltQueues bool
}

// Broker is a running broker. Start makes it, Shutdown ends it.
type Broker struct {
	opts   Options
	log    *slog.Logger
	now    func() int64
	cfg    atomic.Pointer[Config]
	values atomic.Pointer[settings.Values] // cfg as the parts read it
	// configuring is held while the configuration is changed.
	configuring base.Mutex
	keeper      settings.Keeper
	start       time.Time

	addr       string // host:port as routes gave it out at the start; see Addr
	listens    netip.Addr
	listenPort int
	storeHost  netip.AddrPort // addr with the host resolved: part of message ids

	store  *store.Store
	topics *metadata.Topics
	groups *metadata.Groups
	// offsets are what consumers have committed, filters their SQL92
	// expressions.
	offsets  *metadata.Offsets
	filters  *metadata.Filters
	static   *statictopic.Table
	modes    *metadata.Modes
	versions *metadata.Versions
	hooks    storeHooks
	backup   *backup.Continuous // nil: off

	clients *membership.Registry
	access  *access.Control // nil: off

	replica    *replica.Node
	roles      *roles.Roles
	agent      *failover.Agent // nil without controllers
	forwarder  *forward.Forwarder
	replicaCfg atomic.Pointer[replica.Config] // values as the node reads them
	peers      *remoting.Client               // for requests to other brokers, and look-ups at name servers
	members    *memberaddr.Book               // the addresses at which peers reaches other members
	haPort     int
	hasHAPort  bool // else nothing listens at haPort
	malformed  malformed.Record
	inGroup    bool // the settings or the directory say that there may be other replicas

	ops       *ops.Broker // what the edges call
	api       *remotingapi.API
	server    *remoting.Server
	grpc      grpcPart
	registrar registrar.Registrar
	resolver  *nameservers.Resolver
	foreign   *foreign.Cluster // nil without Options.AddedNameServers
	counters  *stats.Counters
	reporter  *stats.Reporter
	files     *filewatch.Watcher
	metrics   *exporter.Source

	grpcListens  atomic.Pointer[net.TCPAddr] // nil: gRPC has no port of its own
	relayListens atomic.Pointer[net.TCPAddr] // nil: the process has no relay

	stop    context.CancelFunc // of the loops
	loops   sync.WaitGroup
	serving sync.WaitGroup
	failed  chan error // the first listener that failed

	// A linger takes these two steps of the shutdown ahead of the others.
	leaving      sync.Once
	closingStore struct {
		sync.Once
		err error
	}
	shutdown struct {
		base.Mutex
		done bool
		err  error
	}
}

// Start opens the store in opts.Dir, creating it if there is none, and serves.
// When it returns, the broker has registered with those of its name servers
// that answered, and is ready unless it is a Duplicate. Cancelling ctx stops the opening only.
//
// The directory of a Java broker is taken over as it is, unless messages wait
// in it that this broker would not deliver: see ErrUnservedState.
func Start(ctx context.Context, opts Options) (*Broker, error) {
	b, err := start(ctx, opts)
	// The start reads the queues of transactions and pops before the file watcher can rebuild one.
	if errors.Is(err, consumequeue.ErrIncomplete) {
		base.LoggerOrDiscard(opts.Logger).Warn("a consume queue is corrupt, so the store is opened again to rebuild it; check the disk", "err", err)
		opts.hasRebuiltQueues = true
		return start(ctx, opts)
	}
	return b, err
}

func start(ctx context.Context, opts Options) (_ *Broker, err error) {
	b, err := newBroker(opts)
	if err != nil {
		return nil, err
	}
	// The ports are opened first: that fails fast, and message ids contain the port.
	main, vip, err := listen(b.opts.Network, b.config().BindAddress, b.config().ListenPort)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			main.Close()
			vip.Close()
		}
	}()
	if err := b.resolve(ctx, main.Addr()); err != nil {
		return nil, err
	}
	ha, err := b.listenForReplicas()
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil && ha != nil {
			ha.Close()
		}
	}()
	if err := b.openUnlessStarved(ctx); err != nil {
		return nil, err
	}
	fdlimit.Favour(main, b.replica.IsReplicaHost) // replicas compare their logs and copy tables on this port
	if err := b.serve(main, vip); err != nil {
		return nil, errors.Join(err, b.closeOpened(ctx))
	}
	b.replica.Serve(ha)
	if err := b.serveGRPCPort(); err != nil {
		return nil, errors.Join(err, b.Shutdown(ctx))
	}
	rctx, cancel := context.WithTimeout(ctx, startRegisterTimeout)
	defer cancel()
	if b.agent != nil {
		b.agent.AwaitFirstAnswer(rctx)
	}
	if err := b.registrar.RegisterAll(rctx); err != nil {
		b.log.Warn("not registered with every name server yet", "err", err)
	}
	return b, nil
}

// newBroker completes and checks the options. It writes nothing.
func newBroker(opts Options) (*Broker, error) {
	opts.Config, opts.Network = opts.Config.withDefaults(), vnet.OrOS(opts.Network)
	b := &Broker{
		opts: opts, log: base.LoggerOrDiscard(opts.Logger), now: opts.Now, start: time.Now(), failed: make(chan error, 1),
		counters: stats.NewCounters(),
	}
	b.resolver = nameservers.NewResolver(opts.Network.LookUp, b.log)
	if b.now == nil {
		b.now = func() int64 { return time.Now().UnixMilli() }
	}
	b.opts.FS = cmp.Or(b.opts.FS, vfs.OS())
	if err := migrate.Check(b.opts.FS, b.opts.Dir); err != nil { // settings and users are read before the store is opened
		return nil, err
	}
	if err := b.restoreSettings(); err != nil {
		return nil, err
	}
	b.setConfig(new(b.opts.Config))
	if least := b.opts.LeastInSyncReplicas; least > 0 && b.opts.Config.MinInSyncReplicas < least {
		b.log.Warn("minInSyncReplicas was lowered at run time, so the failure of one machine can lose acknowledged messages",
			"fix", fmt.Sprintf("gantry settings set minInSyncReplicas=%d", least))
	}
	b.opts.Memory = memlimit.BudgetOr(b.opts.Memory, settings.MemoryLimit.Of(b.values.Load()))
	b.opts.Memory.Quota().LogTo(b.log)
	if err := errors.Join(b.config().Validate(), b.serverOptions().Validate()); err != nil {
		return nil, err
	}
	if err := b.openBackup(); err != nil {
		return nil, err
	}
	return b, b.openAccess()
}

// startRegisterTimeout bounds how long Start waits for name servers. One that
// does not answer is tried again in the background.
const startRegisterTimeout = 3 * time.Second

// config returns the configuration in force. The caller must not change it.
func (b *Broker) config() *Config { return b.cfg.Load() }

// setConfig puts c in force.
func (b *Broker) setConfig(c *Config) {
	c.NameServers = withOwn(b.opts.OwnNameServer, c.NameServers)
	v := c.values()
	if b.opts.Store.NoDelay { // the store has no timers to recall
		v = settings.Recall.With(v, false)
	}
	allowed, _ := settings.ParseNetworks(c.HAAllowedAddresses) // Validate reports the error
	// The replica node comes first: it must know a new address before a name server does.
	b.replicaCfg.Store(&replica.Config{Settings: v, Replicas: c.replicas(), Allowed: allowed, Moves: b.movesTo(c)})
	b.cfg.Store(c)
	b.values.Store(v)
}

// Store is the broker's store. It is closed by Shutdown.
func (b *Broker) Store() *store.Store { return b.store }

// Metrics serves the broker's metrics in the text format of Prometheus.
func (b *Broker) Metrics() http.Handler { return b.metrics }

// Collector gives the same to a registry that has more.
func (b *Broker) Collector() prometheus.Collector { return b.reporter }

// Malformed returns the record of the requests that were rejected for their form. Only this module can use it.
func (b *Broker) Malformed() *malformed.Record { return &b.malformed }

// Healthy returns why the broker cannot take messages, or nil.
func (b *Broker) Healthy() error {
	return b.store.Writable()
}

// Ready returns why the broker should get no clients, or nil: it is not healthy, has no
// role in its group, or is a slave that has not caught up.
func (b *Broker) Ready() error { return cmp.Or(b.Healthy(), b.replica.Ready(), b.Duplicate()) }

// LacksReplicas reports whether the broker is a master whose sends fail because fewer than
// minInSyncReplicas replicas are connected and in sync.
func (b *Broker) LacksReplicas() bool {
	status := b.replica.Status()
	return status.Master && 1+int(status.InSyncSlaveNums) < b.config().MinInSyncReplicas && !b.HasOneCopy()
}

// HasOneCopy reports whether the broker acknowledges alone because of Options.StartsAlone.
func (b *Broker) HasOneCopy() bool { return b.replica.AcknowledgesAlone() }

// Duplicate returns an error while another master has the broker's name, so that no client is sent here.
func (b *Broker) Duplicate() error { return b.registrar.Duplicate() }

// ReadyForConsumers is Ready for a broker that need not take messages. One whose disk is full or
// slow still serves consumers, and they may be what frees the disk.
func (b *Broker) ReadyForConsumers() error {
	if err := b.Healthy(); err != nil && !errors.Is(err, store.ErrDiskFull) && !errors.Is(err, store.ErrBusy) {
		return err
	}
	return cmp.Or(b.replica.Ready(), b.Duplicate())
}

// Failed receives an error when a listener failed for good: the broker serves
// no new connections on it and is to be shut down.
func (b *Broker) Failed() <-chan error { return b.failed }

// Shutdown ends the broker. A master under a controller first hands over to a slave.
// The broker then leaves the name servers, answers the requests
// that are held, finishes those that run, saves topics, groups and offsets, and
// closes the store cleanly. When ctx ends first, connections are closed at
// once; the store is closed cleanly all the same. It may be called more than
// once and concurrently; every call returns the error of the first.
//
// If the process lacks descriptors for its files and still does some seconds after ctx has ended,
// Shutdown returns that error. The stop then continues when there are some. The process may exit
// before that, which the next start takes for a crash.
func (b *Broker) Shutdown(ctx context.Context) error {
	b.shutdown.Lock()
	defer b.shutdown.Unlock()
	if !b.shutdown.done {
		b.shutdown.done = true
		b.shutdown.err = b.closeUnlessStarved(ctx)
	}
	return b.shutdown.err
}

// commitPatience is how long a stop lets commits wait for the slaves.
const commitPatience = 2 * time.Second

// closeParts closes everything, in the order in which parts need each other.
func (b *Broker) closeParts(ctx context.Context) error {
	b.leaveCluster(ctx)
	defer time.AfterFunc(commitPatience, b.ops.Transactions().AbandonCommits).Stop()
	b.stopGRPC(ctx)
	b.ops.StopHolding()
	b.replica.StopHolding()
	b.forwarder.StopHolding()
	if err := b.server.Shutdown(ctx); err != nil {
		b.log.Warn("connections closed before all was answered", "err", err)
	}
	err := b.server.Close()
	b.serving.Wait()
	b.forwarder.Wait()
	defer b.clients.Close()
	return errors.Join(err, b.closeStore(ctx))
}

// closeStore saves the broker's state, and closes the store and the parts that work on it. No
// request may use them any more. A second call returns the result of the first.
func (b *Broker) closeStore(ctx context.Context) error {
	b.closingStore.Do(func() {
		b.api.Wait()
		b.loops.Wait()
		err := b.saveState()
		b.stopBackup(ctx)
		err = errors.Join(err, b.closeReplica(ctx))
		b.secureState()
		b.closingStore.err = errors.Join(err, b.store.Close())
	})
	return b.closingStore.err
}
