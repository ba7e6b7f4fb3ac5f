package remotingapi_test

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/api/remotingapi"
	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/registrar"
	"github.com/gantrymq/gantry/internal/messaging/roles"
	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/messaging/stats"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A rig is an edge and a client of it. The connections are pipes and the files are in memory,
// so it can live in a bubble of package synctest.
type rig struct {
	t testing.TB
	b *edge
	*Peer
}

// An edge is the handlers with the parts that they call, and a server without listeners.
// It is a master without slaves, name servers, access control or settings file.
type edge struct {
	remotingapi.Env
	api    *remotingapi.API
	server *remoting.Server
	faults malformed.Record // what the server has noted
	opts   broker.Options
	cfg    atomic.Pointer[settings.Values]
	stop   func() // it may be called twice

	failsToClose bool // the test has broken the disk
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// largeLog makes room for the largest message.
func largeLog(o *broker.Options) { o.Store.CommitLogFileSize = 16 << 20 }

func smallOptions(t testing.TB, change ...func(*broker.Options)) broker.Options {
	opts := broker.Options{Dir: "/store", Config: broker.NewConfig(), FS: memfs.New(), Store: SmallStore(), Logger: PanicLog(t)}
	for _, f := range change {
		f(&opts)
	}
	return opts
}

// startRig starts an edge that stops with the test. Options are given as to a broker.
func startRig(t testing.TB, change ...func(*broker.Options)) *rig {
	r := &rig{t: t}
	r.open(smallOptions(t, change...))
	return r
}

func (r *rig) open(opts broker.Options) {
	r.b = openEdge(r.t, opts)
	r.Peer = r.newPeer("")
}

// restart stops the edge cleanly and starts another one on its files.
func (r *rig) restart() {
	r.Close()
	r.b.stop()
	r.open(r.b.opts)
}

// crash is restart after a power loss. The file system has to be crashable.
func (r *rig) crash(policy memfs.Policy) {
	r.b.opts.FS = r.b.opts.FS.(*memfs.FS).CrashClone(policy)
	r.restart()
}

func openEdge(t testing.TB, opts broker.Options) *edge {
	const dir = "/store/config"
	b := &edge{opts: opts}
	b.setConfig(opts.Config)
	cfg, fs := opts.Config, opts.FS
	b.Env = remotingapi.Env{
		Malformed: new(malformed.Record),
		Addr:      func() string { return "127.0.0.1:10911" }, StoreHost: netip.MustParseAddrPort("127.0.0.1:10911"), Counters: stats.NewCounters(), Requests: new(stats.Requests),
		Settings: b.cfg.Load, ShowSettings: cfg.Properties, UpdateSettings: b.updateSettings,
		WaitsForSlaves: func() bool { return false }, NameServers: func() []string { return b.opts.Config.NameServers }, Now: opts.Now, Log: opts.Logger,
	}
	if b.Now == nil {
		b.Now = func() int64 { return time.Now().UnixMilli() }
	}

	var opened atomic.Bool // the parts beside the store exist
	so := opts.Store
	so.StoreHost, so.FS, so.Logger, so.Now, so.Timers = b.StoreHost, fs, b.Log, b.Now, true
	so.IsBatchTopic = func(topic string) bool { return opened.Load() && b.Topics.IsBatch(topic) }
	so.Events.Delivered = b.Counters.Delivered
	so.Events.AfterArrivals = func() {
		if opened.Load() {
			b.Ops.AfterArrivals()
		}
	}
	so.Events.Arrived = func(a store.Arrival) {
		if opened.Load() {
			b.Ops.Arrived(a)
		}
	}
	b.Store = must(store.Open(t.Context(), opts.Dir, &so))
	defaults := metadata.Defaults{
		ClusterName: cfg.ClusterName, BrokerName: cfg.BrokerName, AutoCreateTopic: cfg.AutoCreateTopic,
		DefaultTopicQueueNums: cfg.DefaultTopicQueueNums, ClusterTopic: true, BrokerTopic: true,
	}
	if cfg.TraceTopic {
		defaults.TraceTopic = cfg.TraceTopicName
	}
	b.Topics, b.Groups = must(metadata.OpenTopics(fs, dir, defaults, b.Log)), must(metadata.OpenGroups(fs, dir, b.Log))
	b.Offsets, b.Filters = must(metadata.OpenOffsets(fs, dir, b.Log)), must(metadata.OpenFilters(fs, dir, b.Log))
	b.Modes, b.Static = metadata.OpenModes(fs, dir, b.Log), must(statictopic.Open(fs, dir, b.Log))
	b.Clients = membership.New(membership.Options{Notify: remotingapi.NotifyConsumer})
	b.Ops = ops.New(ops.Env{
		Store: b.Store, StoreHost: b.StoreHost, IsBatchTopic: so.IsBatchTopic, Topics: b.Topics, Groups: b.Groups, Offsets: b.Offsets,
		Filters: b.Filters, Static: b.Static, Modes: b.Modes, Versions: metadata.OpenVersions(fs, dir, b.Log), Clients: b.Clients, Settings: b.Settings, Now: b.Now, Log: b.Log,
		Observer: b.Counters, Register: func(context.Context, uint64) {},
		FindProducer: remotingapi.Checker{BrokerName: cfg.BrokerName, Clients: b.Clients}.FindProducer,
	})
	opened.Store(true)
	role := &roles.Roles{Env: roles.Env{
		Ops: b.Ops, Archive: b.Ops.Archive(), DeadLetters: b.Ops.DeadLetters(), Lifetime: b.Ops.Lifetime(), Lookup: b.Ops.Lookup(), Positions: b.Ops.Offsets(),
		Publisher: b.Ops.Publisher(), Retries: b.Ops.Retries(), Subscriptions: b.Ops.Subscriptions(), Transactions: b.Ops.Transactions(), Undo: b.Ops.Undo(), StoreHost: b.Ops.StoreHost(),
		Store: b.Store, Registrar: new(registrar.Registrar), Log: b.Log,
	}}
	b.Replica = must(replica.New(replica.Env{
		Log: roles.LogOf(b.Store), FS: fs, Dir: opts.Dir, Broker: role, Addr: b.Addr(), Config: func() *replica.Config { return &replica.Config{Settings: b.Settings(), Replicas: 1} }, Logger: b.Log,
	}))
	role.Role = b.Replica.Role
	reporter := &stats.Reporter{Env: stats.Env{
		Malformed: b.Malformed, Replica: b.Replica,
		Requests: b.Requests, Connections: func() remoting.Stats { return b.server.Stats() },
		LagEnv: stats.LagEnv{
			Counters: b.Counters, Store: b.Store, Topics: b.Topics, Groups: b.Groups, Offsets: b.Offsets, Clients: b.Clients,
			Conflicts: b.Ops.Conflicts(), Pops: b.Ops.Pops(), Retries: b.Ops.Retries(), Endings: b.Ops.Endings(), Filter: b.Ops.Filter, HasLeft: b.Ops.HasLeft,
		},
		Archive: b.Ops.Archive(), DeadLetters: b.Ops.DeadLetters(), Drain: b.Ops.Drain(), Idle: b.Ops.Idle(), Lifetime: b.Ops.Lifetime(), Limits: b.Ops.Limits(),
		Lookup: b.Ops.Lookup(), Transactions: b.Ops.Transactions(), Undo: b.Ops.Undo(), Losses: b.Ops, HeldPulls: b.Ops.HeldPulls,
		FS: fs, Dir: opts.Dir, Settings: b.Settings, Started: time.Now(), Now: b.Now,
	}}
	b.Lag, b.RuntimeInfo, b.AddStanding = &reporter.LagEnv, reporter.RuntimeInfo, reporter.AddStanding
	b.api = remotingapi.New(b.Env)
	limits := opts.Limits
	limits.IdleTimeout = cfg.IdleTimeout
	b.server = must(remoting.NewServer(remoting.ServerOptions{Malformed: &b.faults, Options: remoting.Options{
		Mux: b.api.Mux(), Inline: b.api.Inline, Runs: b.api, OnClose: b.api.ConnectionClosed, Observe: b.Requests.Observe, Limits: limits, Logger: b.Log,
	}}))

	ctx, cancel := context.WithCancel(context.Background())
	if err := b.Replica.StartMaster(ctx, false); err != nil {
		t.Fatal(err)
	}
	var loops sync.WaitGroup
	loops.Go(func() { reporter.Run(ctx) })
	b.stop = sync.OnceFunc(func() {
		cancel()
		b.Ops.StopHolding()
		ctx, cancel := context.WithTimeout(context.Background(), Limit)
		defer cancel()
		err := errors.Join(b.server.Shutdown(ctx), b.server.Close())
		b.api.Wait()
		loops.Wait()
		b.Clients.Close()
		if err := errors.Join(err, b.Ops.Save(), b.Replica.Close(ctx), b.Store.Close()); err != nil && !b.failsToClose {
			t.Errorf("stop: %v", err)
		}
	})
	t.Cleanup(b.stop)
	return b
}

// setConfig passes the settings of a broker to the operations and the handlers.
func (b *edge) setConfig(c broker.Config) {
	values, defaults := new(settings.Values), new(broker.NewConfig()).Properties()
	for name, text := range c.Properties().All() {
		if text != defaults.Value(name) {
			values = must(values.WithText(name, text))
		}
	}
	b.cfg.Store(values)
}

// updateSettings rejects what a broker rejects. It saves nothing, and does not tell the store.
func (b *edge) updateSettings(_ context.Context, request remoting.Fields) error {
	next := b.opts
	if _, err := (settings.Target{Broker: &next.Config, Store: &next.Store}).Change(request); err != nil {
		return settings.Refusal{Err: err}
	}
	b.setConfig(next.Config)
	return nil
}

// configure changes settings by RocketMQ's names, and returns how to change them back.
func (r *rig) configure(settings map[string]string) (undo func()) {
	r.t.Helper()
	next := r.b.opts.Config
	for name, value := range settings {
		if err := next.Set(name, value); err != nil {
			r.t.Fatal(err)
		}
	}
	r.b.setConfig(next)
	return func() { r.b.setConfig(r.b.opts.Config) }
}

// newPeer returns a client with a connection of its own, which ends with the test.
func (r *rig) newPeer(id string) *Peer {
	p := NewPeer(r.t, id, Pipe(func(c net.Conn) { r.b.server.ServeConn(c) }), nil)
	r.t.Cleanup(p.Close)
	return p
}

// Send is that of a Peer, and waits until the message can be pulled.
func (r *rig) Send(topic string, queue int32, text string, props ...string) *remoting.SendMessageResponse {
	r.t.Helper()
	resp := r.Peer.Send(topic, queue, text, props...)
	r.dispatched()
	return resp
}

// dispatched waits until what was stored can be pulled and queried.
func (r *rig) dispatched() {
	r.t.Helper()
	if err := r.b.Store.WaitDispatched(r.t.Context()); err != nil {
		r.t.Fatal(err)
	}
}

// wantVisible checks the bodies in queue 0 of a topic.
func (r *rig) wantVisible(topic string, want ...string) {
	r.t.Helper()
	r.dispatched()
	if got := r.Bodies(topic, 0, 0); !slices.Equal(got, want) {
		r.t.Errorf("visible are %q, want %q", got, want)
	}
}

// startBroker starts a whole broker on a network in memory, for tests that send every kind of request.
// dial connects to it.
func startBroker(t testing.TB, opts broker.Options) (dial func() (net.Conn, error), stop func() error) {
	t.Helper()
	opts.Network, opts.Config.ListenPort = memnet.New().Host(), 0
	b, err := broker.Start(context.Background(), opts)
	if err != nil {
		t.Fatal(err)
	}
	return func() (net.Conn, error) { return opts.Network.Dial(context.Background(), "tcp", b.Addr()) }, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), Limit)
		defer cancel()
		return b.Shutdown(ctx)
	}
}

// clientOfBroker returns a client with the id c of a whole broker. Both stop with the test.
func clientOfBroker(t *testing.T, opts broker.Options) *Peer {
	t.Helper()
	dial, stop := startBroker(t, opts)
	p := NewPeer(t, "c", dial, nil)
	t.Cleanup(func() {
		p.Close()
		if err := stop(); err != nil {
			t.Error(err)
		}
	})
	return p
}
