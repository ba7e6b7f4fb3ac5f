package broker

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/failover"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// Options are what a broker is started with.
type Options struct {
	// Dir is the directory of the store; config/ below it holds topics,
	// groups and offsets.
	Dir    string
	Config Config
	// Store are the options of the store. StoreHost, FS and Logger are the
	// broker's to set; IsBatchTopic, Events.Arrived and Events.Delivered are
	// called beside its own.
	Store store.Options

	// ConfigFile is the broker.conf that the options were read from; Load sets
	// it. Settings that change at run time are written back into it. Without a
	// writable file they are kept in config/changedSettings.json below Dir, and
	// hold until a start gives the setting another value than the last did.
	ConfigFile string
	// Overrides names the settings that the program sets over those of
	// ConfigFile. Changes to them are kept below Dir.
	Overrides []string
	// MetricsAddr is where the program serves Collector, host:port. The broker
	// only shows it among its settings.
	MetricsAddr string
	// GRPCListen is the address of the gRPC port, host:port. It overrules
	// Config.GRPCPort; port 0 takes any that is free.
	GRPCListen string

	// TLS serves TLS and plain connections on the same ports; TLSRequired
	// closes plain ones.
	TLS         *tls.Config
	TLSRequired bool
	// ClientTLS is how the broker connects to other servers. nil: plainly.
	ClientTLS *tls.Config
	// Zone is the zone that the broker registers in; clients in zone mode are sent
	// to the brokers of their own. "": the environment variable ROCKETMQ_ZONE.
	Zone string
	// Proxy and TrustedProxies are those of remoting.ServerOptions.
	Proxy          remoting.ProxyMode
	TrustedProxies []netip.Prefix
	// Limits bounds what connections may take. IdleTimeout is the
	// configuration's.
	Limits remoting.Limits

	// Control is the access control of a process with several servers; only this
	// module can set it. nil: the broker opens and watches its own, by Config.Access.
	Control *access.Control

	FS     vfs.FS       // nil: the operating system; only this module can set it
	Logger *slog.Logger // nil: discard
	// Now is the clock in ms since 1970; nil is the system's.
	Now func() int64

	dialNames func(ctx context.Context, network, addr string) (net.Conn, error) // set by tests
}

// Broker is a running broker. Start makes it, Shutdown ends it.
type Broker struct {
	opts   Options
	log    *slog.Logger
	now    func() int64
	cfg    atomic.Pointer[Config]
	opsCfg atomic.Pointer[ops.Config] // the part of cfg that operations read
	// configuring is held while the configuration is changed.
	configuring sync.Mutex
	keeper      settings.Keeper
	start       time.Time

	addr      string // host:port as routes give it out
	listens   netip.Addr
	storeHost netip.AddrPort // the same with the host resolved: part of message ids

	store  *store.Store
	topics *metadata.Topics
	groups *metadata.Groups
	// offsets are what consumers have committed, filters their SQL92
	// expressions.
	offsets *metadata.Offsets
	filters *metadata.Filters
	static  staticTopics
	modes   *metadata.Modes
	// deliveredTo has the names of the topics that got delayed messages since the last save.
	deliveredTo sync.Map

	clients *membership.Registry
	access  *access.Control // nil: off

	replica    *replica.Node
	agent      *failover.Agent                // nil without controllers
	replicaCfg atomic.Pointer[replica.Config] // the part of cfg that it reads
	peers      *remoting.Client               // for its requests
	haPort     int
	inGroup    bool // the settings or the directory say that there may be other replicas

	ops        *ops.Broker // what the handlers call
	server     *remoting.Server
	grpc       grpcPart
	registrar  *registrar
	registers  atomic.Bool // registrar is set
	relays     base.Gate   // clients that are asked on behalf of others
	large      base.Gate   // large bodies
	largeAdmin base.Gate   // large bodies of administrators
	stats      *stats
	metrics    *metrics

	stop    context.CancelFunc // of the loops
	loops   sync.WaitGroup
	serving sync.WaitGroup
	polls   sync.WaitGroup // pops that wait
	failed  chan error     // the first listener that failed

	shutdown struct {
		sync.Mutex
		done bool
		err  error
	}
}

// Start opens the store in opts.Dir, creating it if there is none, and serves.
// When it returns, the broker has registered with those of its name servers
// that answered, and is ready. Cancelling ctx stops the opening only.
//
// The directory of a Java broker is taken over as it is, unless messages wait
// in it that this broker would not deliver: see ErrUnservedState.
func Start(ctx context.Context, opts Options) (_ *Broker, err error) {
	b, err := newBroker(opts)
	if err != nil {
		return nil, err
	}
	// The ports are opened first: that fails fast, and message ids contain the port.
	main, vip, err := listen(b.config().BindAddress, b.config().ListenPort)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			main.Close() //nolint:errcheck // the error that counts is err
			vip.Close()  //nolint:errcheck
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
		if err != nil {
			ha.Close() //nolint:errcheck
		}
	}()
	if err := b.open(ctx); err != nil {
		return nil, err
	}
	if err := b.serve(main, vip); err != nil {
		b.clients.Close()
		return nil, errors.Join(err, b.closeReplica(ctx), b.store.Close())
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
	if err := b.registrar.registerAll(rctx); err != nil {
		b.log.Warn("not registered with every name server yet", "err", err)
	}
	return b, nil
}

// newBroker completes and checks the options. It writes nothing.
func newBroker(opts Options) (*Broker, error) {
	opts.Config = opts.Config.withDefaults()
	b := &Broker{
		opts: opts, log: base.LoggerOrDiscard(opts.Logger), now: opts.Now, start: time.Now(), failed: make(chan error, 1),
		relays: make(base.Gate, maxRelays), large: make(base.Gate, maxLarge),
		largeAdmin: make(base.Gate, 1),
	}
	if b.now == nil {
		b.now = func() int64 { return time.Now().UnixMilli() }
	}
	if b.opts.FS == nil {
		b.opts.FS = vfs.OS()
	}
	if err := b.restoreSettings(); err != nil {
		return nil, err
	}
	b.setConfig(new(b.opts.Config))
	if err := errors.Join(b.config().Validate(), b.serverOptions().Validate()); err != nil {
		return nil, err
	}
	return b, b.openAccess()
}

// startRegisterTimeout bounds how long Start waits for name servers. One that
// does not answer is tried again in the background.
const startRegisterTimeout = 3 * time.Second

// listen opens the port and the VIP port two below it.
func listen(host string, port int) (main, vip net.Listener, err error) {
	const tries = 32
	for range tries {
		if main, err = net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(port))); err != nil {
			return nil, nil, fmt.Errorf("listen: %w", err)
		}
		got := main.Addr().(*net.TCPAddr).Port
		vip, err = net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(got-2)))
		if err == nil {
			return main, vip, nil
		}
		main.Close() //nolint:errcheck // unused so far
		if port != 0 {
			return nil, nil, fmt.Errorf("listen on the VIP channel, two below port %d: %w", port, err)
		}
	}
	return nil, nil, fmt.Errorf("listen: no two free ports with one between them: %w", err)
}

// resolve finds the address that routes and message ids carry.
func (b *Broker) resolve(ctx context.Context, a net.Addr) error {
	at := a.(*net.TCPAddr).AddrPort()
	b.listens = at.Addr().Unmap()
	port := at.Port()
	host := b.config().Advertise
	ip, err := netip.ParseAddr(host)
	if err != nil {
		ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		if err != nil {
			return fmt.Errorf("the advertised host %q: %w", host, err)
		}
		ip = ips[0]
		for _, other := range ips {
			if other.Unmap().Is4() { // some clients read only IPv4
				ip = other
				break
			}
		}
	}
	b.storeHost = netip.AddrPortFrom(ip.Unmap(), port)
	b.haPort = int(port) + 1 // until the port is open
	b.addr = net.JoinHostPort(host, strconv.Itoa(int(port)))
	return nil
}

// open opens and locks the store, then reads the files under config/.
func (b *Broker) open(ctx context.Context) (err error) {
	b.stats = newStats(b)
	b.metrics = newMetrics(b)

	so := b.opts.Store
	so.StoreHost, so.FS, so.Logger = b.storeHost, b.opts.FS, b.log
	so.Timers = true // Config.NoTimers only refuses new ones
	if so.Now == nil {
		so.Now = b.opts.Now
	}
	var topics atomic.Pointer[metadata.Topics] // nil while the store opens and reads topics.json itself
	also := so.IsBatchTopic
	so.IsBatchTopic = func(name string) bool {
		t := topics.Load()
		return t != nil && t.IsBatch(name) || also != nil && also(name)
	}
	var operations atomic.Pointer[ops.Broker] // nil while the store opens
	arrived := so.Events.Arrived
	so.Events.Arrived = func(a store.Arrival) {
		if o := operations.Load(); o != nil {
			o.Arrived(a)
		}
		if arrived != nil {
			arrived(a)
		}
	}
	keepPopped(&so, &operations)
	followRestarts(&so, &operations)
	delivered := so.Events.Delivered
	so.Events.Delivered = func(topic string, size int) {
		b.stats.delivered(topic, size)
		b.deliveredTo.LoadOrStore(topic, nil)
		if delivered != nil {
			delivered(topic, size)
		}
	}
	if err := b.admitUnserved(); err != nil {
		return err
	}
	b.inGroup = b.config().BrokerRole != "" || b.config().mayFollow() || replica.HadReplicas(b.opts.FS, b.opts.Dir)
	so.Follower = b.inGroup
	st, err := store.Open(ctx, b.opts.Dir, &so)
	if err != nil {
		return err
	}
	b.store = st
	defer func() {
		if err != nil {
			// The clean close takes the signs of a crash from the store, and a Java broker leaves no other.
			if r := st.Recovery(); b.inGroup && (r.Lost > 0 || !r.CleanStop && st.Tuning().Flush != store.FlushSync) {
				err = errors.Join(err, replica.NoteCrash(b.opts.FS, b.opts.Dir))
			}
			err = errors.Join(err, b.store.Close())
		}
	}()
	if err := b.access.Prepare(); err != nil {
		return err
	}
	dir := filepath.Join(b.opts.Dir, "config")
	if b.topics, err = metadata.OpenTopics(b.opts.FS, dir, b.topicDefaults(), b.log); err != nil {
		return err
	}
	topics.Store(b.topics)
	if b.groups, err = metadata.OpenGroups(b.opts.FS, dir, b.log); err != nil {
		return err
	}
	if b.offsets, err = metadata.OpenOffsets(b.opts.FS, dir, b.log); err != nil {
		return err
	}
	if b.filters, err = metadata.OpenFilters(b.opts.FS, dir, b.log); err != nil {
		return err
	}
	b.modes = metadata.OpenModes(b.opts.FS, dir, b.log)
	if b.static.Table, err = statictopic.Open(b.opts.FS, dir, b.log); err != nil {
		return err
	}
	replicas, err := b.openReplica() // a failure from here on has to call closeReplica
	if err != nil {
		return err
	}
	b.clients = b.newRegistry()
	b.ops = ops.New(ops.Env{
		Store: st, StoreHost: b.storeHost, IsBatchTopic: so.IsBatchTopic, Replicas: replicas, VerifyPositions: b.access != nil,
		Topics: b.topics, Groups: b.groups, Offsets: b.offsets, Filters: b.filters, Static: b.static.Table, Modes: b.modes, Clients: b.clients,
		Config: b.opsCfg.Load, Now: b.now, Log: b.log, Observer: b.stats, FindProducer: b.findProducer,
		Register: b.registerTopics,
	})
	operations.Store(b.ops)
	if err = b.takeRole(ctx); err != nil {
		b.clients.Close()
		return errors.Join(err, b.closeReplica(ctx))
	}
	b.keeper.Prune()
	return nil
}

func (b *Broker) topicDefaults() metadata.Defaults {
	cfg := b.config()
	d := metadata.Defaults{
		ClusterName: cfg.ClusterName, BrokerName: cfg.BrokerName,
		AutoCreateTopic: cfg.AutoCreateTopic, DefaultTopicQueueNums: cfg.DefaultTopicQueueNums,
		ClusterTopic: cfg.ClusterTopic, BrokerTopic: cfg.BrokerTopic,
	}
	if cfg.TraceTopic {
		d.TraceTopic = cfg.TraceTopicName
	}
	return d
}

// serverOptions returns the options of the server, without the handlers.
func (b *Broker) serverOptions() remoting.ServerOptions {
	limits := b.opts.Limits
	limits.IdleTimeout = b.config().IdleTimeout
	return remoting.ServerOptions{
		Options: remoting.Options{
			Inline: b.inline, Limits: limits, TLS: b.opts.TLS, Logger: b.log, OnClose: b.connectionClosed,
		},
		TLSRequired: b.opts.TLSRequired, Proxy: b.opts.Proxy, TrustedProxies: b.opts.TrustedProxies,
	}
}

// serve starts the background loops and the listeners.
func (b *Broker) serve(listeners ...net.Listener) error {
	opts := b.serverOptions()
	opts.Mux, opts.Observe = b.handlers(), b.metrics.observe
	opts.Admit = b.access.Admit(b.store.MessageAt)
	opts.GRPC = b.newGRPC()
	server, err := remoting.NewServer(opts)
	if err != nil {
		b.stopGRPC(context.Background())
		return err
	}
	b.server = server
	ctx, stop := context.WithCancel(context.Background())
	b.stop = stop
	b.registrar = newRegistrar(ctx, b, b.config().NameServers)
	b.registers.Store(true)
	if cfg := b.config(); cfg.BrokerRole == Slave && !cfg.EnableControllerMode {
		b.replica.StartSlave(cfg.BrokerID)
	}
	for _, loop := range []func(context.Context){
		b.registrar.loop, b.saveLoop, b.stats.loop, b.dropExpiredSegments,
	} {
		b.loops.Go(func() { loop(ctx) })
	}
	if b.agent != nil {
		b.loops.Go(func() { b.agent.Run(ctx) })
	}
	if b.opts.Control == nil {
		b.loops.Go(func() { b.access.Watch(ctx.Done()) })
	}
	for _, l := range listeners {
		b.serveInBackground(func() error { return server.Serve(l) })
	}
	return nil
}

// serveInBackground runs the loop of a listener and passes its error to Failed.
func (b *Broker) serveInBackground(serve func() error) {
	b.serving.Go(func() {
		if err := serve(); err != nil {
			select {
			case b.failed <- err:
			default:
			}
		}
	})
}

// config returns the configuration in force. The caller must not change it.
func (b *Broker) config() *Config { return b.cfg.Load() }

// setConfig puts c in force.
func (b *Broker) setConfig(c *Config) {
	b.cfg.Store(c)
	b.replicaCfg.Store(c.forReplica())
	b.opsCfg.Store(&ops.Config{
		ClusterName: c.ClusterName, BrokerName: c.BrokerName, RegionID: c.RegionID, Advertise: c.Advertise,
		BrokerPermission: c.BrokerPermission, TraceOn: c.TraceOn, TraceTopic: c.TraceTopicName, StoreReplyMessage: c.StoreReplyMessage,
		NoTimers: c.NoTimers, NoRecall: c.NoRecall || b.opts.Store.NoDelay, RecallNeedsWrite: c.RecallNeedsWrite,
		AutoCreateTopic: c.AutoCreateTopic, AutoCreateSubscriptionGroup: c.AutoCreateSubscriptionGroup,
		DefaultTopicQueueNums: c.DefaultTopicQueueNums, InMemoryMaxRatio: c.InMemoryMaxRatio, SlaveReadEnable: c.SlaveReadEnable,
		EnablePropertyFilter: c.EnablePropertyFilter, FilterSupportRetry: c.FilterSupportRetry,
		LongPolling: c.LongPolling, ShortPolling: c.ShortPolling, UseServerSideResetOffset: c.UseServerSideResetOffset,
		Pop: ops.PopConfig{
			ByDefault: c.PopByDefault, DefaultShare: c.PopShareQueueNum, PollingSize: c.PopPollingSize, MaxPollingSize: c.MaxPopPollingSize,
			LimitInFlight: c.LimitPopInFlight, MaxInFlight: c.MaxPopInFlight,
		},
		RejectTransactionMessage: c.RejectTransactionMessage, TransactionTimeout: c.TransactionTimeout,
		TransactionCheckInterval: c.TransactionCheckInterval, TransactionCheckMax: c.TransactionCheckMax,
	})
}

// Addr is the address that clients get from the name server, host:port.
func (b *Broker) Addr() string { return b.addr }

// ListensOn is the IP address that the broker listens on.
func (b *Broker) ListensOn() netip.Addr { return b.listens }

// Store is the broker's store. It is closed by Shutdown.
func (b *Broker) Store() *store.Store { return b.store }

// Failed receives an error when a listener failed for good: the broker serves
// no new connections on it and is to be shut down.
func (b *Broker) Failed() <-chan error { return b.failed }

// Shutdown ends the broker: it leaves the name servers, answers the requests
// that are held, finishes those that run, saves topics, groups and offsets, and
// closes the store cleanly. When ctx ends first, connections are closed at
// once; the store is closed cleanly all the same. It may be called more than
// once and concurrently; every call returns the error of the first.
func (b *Broker) Shutdown(ctx context.Context) error {
	b.shutdown.Lock()
	defer b.shutdown.Unlock()
	if !b.shutdown.done {
		b.shutdown.done = true
		b.shutdown.err = b.closeParts(ctx)
	}
	return b.shutdown.err
}

// closeParts closes everything, in the order in which parts need each other.
func (b *Broker) closeParts(ctx context.Context) error {
	b.stop()
	b.registrar.close()
	if err := b.registrar.unregister(ctx); err != nil {
		b.log.Info("name servers will notice by themselves", "err", err)
	}
	b.stopGRPC(ctx)
	b.ops.StopHolding()
	if err := b.server.Shutdown(ctx); err != nil {
		b.log.Warn("connections closed before all was answered", "err", err)
	}
	errs := []error{b.server.Close(), b.registrar.client.Close()}
	b.serving.Wait()
	b.polls.Wait()
	b.loops.Wait()
	b.clients.Close()
	return errors.Join(append(errs, b.ops.Save(), b.closeReplica(ctx), b.store.Close())...)
}

// saveLoop saves every FlushOffsetInterval.
func (b *Broker) saveLoop(ctx context.Context) {
	for base.Sleep(ctx, b.config().FlushOffsetInterval) {
		b.ops.ReconcileDelivered(ctx, b.takeDelivered())
		if err := b.ops.Save(); err != nil {
			b.log.Error("cannot save the broker's state", "err", err)
		}
	}
}

// takeDelivered empties deliveredTo and returns what it held.
func (b *Broker) takeDelivered() []string {
	var names []string
	for name := range b.deliveredTo.Range {
		b.deliveredTo.Delete(name)
		names = append(names, name.(string))
	}
	return names
}
