package broker

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/api/remotingapi"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/registrar"
	"github.com/gantrymq/gantry/internal/messaging/stats"
	"github.com/gantrymq/gantry/internal/messaging/stats/exporter"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/refused"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// serverOptions returns the options of the server, without the handlers.
func (b *Broker) serverOptions() remoting.ServerOptions {
	limits := b.opts.Limits
	limits.IdleTimeout = b.config().IdleTimeout
	return remoting.ServerOptions{
		Options:     remoting.Options{Limits: limits, Memory: b.opts.Memory, TLS: b.opts.TLS, Logger: b.log},
		TLSRequired: b.opts.TLSRequired, Proxy: b.opts.Proxy, TrustedProxies: b.opts.TrustedProxies,
	}
}

// serve makes the edges, and starts the background loops and the listeners.
func (b *Broker) serve(listeners ...net.Listener) (err error) {
	requests := new(stats.Requests)
	b.files = b.newFileWatcher()
	b.reporter = &stats.Reporter{Env: stats.Env{
		LagEnv: stats.LagEnv{
			Counters: b.counters, Store: b.store, Topics: b.topics, Groups: b.groups, Offsets: b.offsets, Clients: b.clients,
			Conflicts: b.ops.Conflicts(), Pops: b.ops.Pops(), Retries: b.ops.Retries(), Endings: b.ops.Endings(), Filter: b.ops.Filter, HasLeft: b.ops.HasLeft,
		},
		Archive: b.ops.Archive(), DeadLetters: b.ops.DeadLetters(), Drain: b.ops.Drain(), Idle: b.ops.Idle(), Lifetime: b.ops.Lifetime(), Limits: b.ops.Limits(),
		Lookup: b.ops.Lookup(), Transactions: b.ops.Transactions(), Undo: b.ops.Undo(), Losses: b.ops, HeldPulls: b.ops.HeldPulls,
		Requests: requests, Connections: func() remoting.Stats { return b.server.Stats() }, Access: b.access, Replica: b.replica,
		FS: b.opts.FS, Dir: b.opts.Dir, Settings: b.values.Load, Started: b.start, Now: b.now, Certs: b.opts.Certs, OpenPorts: b.openPorts,
		Backup: b.backupStatus, Malformed: &b.malformed, Companions: b.companions, Files: b.files,
	}}
	b.metrics = exporter.NewSource(b.opts.Memory, nil, b.reporter)
	b.api = remotingapi.New(remotingapi.Env{
		Ops: b.ops, Store: b.store, Topics: b.topics, Groups: b.groups, Offsets: b.offsets, Filters: b.filters, Modes: b.modes, Static: b.static,
		Clients: b.clients, Access: b.access, MessageAt: b.messageAt, Addr: b.Addr, StoreHost: b.storeHost, HAAddr: b.haAddr, NoHAPort: !b.hasHAPort,
		Replica: b.replica, Roles: b.roles, Agent: b.agent, Forwarder: b.forwarder, WaitsForSlaves: func() bool { return b.config().waitsForSlaves() },
		Invoke: call.Via(b.peers), NameServers: b.RouteNameServers,
		Counters: b.counters, Requests: requests, Lag: &b.reporter.LagEnv, RuntimeInfo: b.reporter.RuntimeInfo, AddOwnInfo: b.reporter.AddOwnInfo, AddStanding: b.reporter.AddStanding, Memory: b.opts.Memory,
		Settings: b.values.Load, ShowSettings: b.Settings, UpdateSettings: b.UpdateSettings, Now: b.now, Log: b.log,
		Malformed: &b.malformed, GRPCClients: b.grpcClients,
	})
	opts := b.serverOptions()
	opts.Mux, opts.Inline, opts.OnClose, opts.Observe = b.api.Mux(), b.api.Inline, b.api.ConnectionClosed, requests.Observe
	opts.Runs = b.api // it checks the rights itself
	opts.Admit, opts.OnRefusal = b.api.Admit(), b.api.NoteRefusal
	opts.GRPC, opts.Malformed = b.newGRPC(), &b.malformed
	if b.server, err = remoting.NewServer(opts); err != nil {
		b.stopGRPC(context.Background())
		return err
	}
	b.startRegistrar()
	if cfg := b.config(); cfg.BrokerRole == Slave && !cfg.EnableControllerMode {
		b.replica.StartSlave(cfg.BrokerID)
	}
	b.startLoops()
	b.startBackup()
	for _, l := range listeners {
		b.serveInBackground(func() error { return b.server.Serve(l) })
	}
	return nil
}

// messageAt is the access.MessageAt of this broker.
func (b *Broker) messageAt(at message.PhysicalOffset) (message.Ext, error) {
	m, err := b.ops.Lookup().MessageAt(at)
	if b.ops.Lookup().MayBeElsewhere(at, err) {
		err = errors.Join(err, access.ErrElsewhere)
	}
	return m, err
}

// zoneEnv is the environment variable that gives the default of Options.Zone.
const zoneEnv = "ROCKETMQ_ZONE"

func (b *Broker) startRegistrar() {
	cfg := b.config()
	b.registrar.Start(registrar.Env{
		Client: remoting.ClientOptions{Options: b.clientOptions(), Dial: b.dialer(b.opts.Network.Dial), TLSFor: b.TLSFor}, Resolver: b.resolver, Foreign: b.foreign,
		ClusterName: cfg.ClusterName, BrokerName: cfg.BrokerName, Addr: b.Addr, HAAddr: b.registeredHAAddr,
		Zone:   strings.TrimSpace(cmp.Or(b.opts.Zone, os.Getenv(zoneEnv))),
		Topics: b.topics, Static: b.static, Role: b.replica.Role, LogRange: b.store.Range, CheckMaster: b.replica.CheckDuplicateMaster,
		ReportDuplicate: b.reportDuplicate, MasterAt: b.replica.NoteAddresses, Settings: b.values.Load, Patience: b.opts.registerPatience, Log: b.log,
		HasOwnNameServer: b.opts.OwnNameServer != "",
	})
}

// reportDuplicate tells the master at addr that this broker has its name. The doctor asks only the
// brokers that are registered.
func (b *Broker) reportDuplicate(ctx context.Context, addr string) {
	report := refused.Series{Refusal: refused.Refusal{Kind: refused.Duplicate, Broker: b.config().BrokerName, Addr: b.Addr()}, Count: 1}
	// Java's broker takes no report. The registrar logs the duplicate in any case.
	_, _ = ownreq.ReportMalformed.Call(ctx, call.Via(b.peers), addr, ownreq.Refusals{Clients: refused.Encode([]refused.Series{report})})
}

// startLoops starts the background work, which b.stop ends.
func (b *Broker) startLoops() {
	ctx, stop := context.WithCancel(context.Background())
	b.stop = stop
	for _, loop := range []func(context.Context){b.saveLoop, b.foreign.Watch, b.reporter.Run, b.segmentExpiryLoop, b.ops.Lifetime().Run, b.ops.Archive().Run, b.ops.Lite().Expire, b.ops.Lite().ExpireClients, b.ops.Subscriptions().AskOtherBrokers} {
		b.loops.Go(func() { loop(ctx) })
	}
	if !b.opts.Store.ReadOnly {
		b.loops.Go(func() { b.files.Run(ctx) })
	}
	if b.agent != nil {
		b.loops.Go(func() { b.agent.Run(ctx) })
		b.loops.Go(func() { b.agent.WatchMaster(ctx, b.registrar.NameMaster) })
	}
	if b.opts.Control == nil {
		b.loops.Go(func() { b.access.Watch(ctx.Done()) })
	}
}

// saveLoop saves every FlushOffsetInterval.
func (b *Broker) saveLoop(ctx context.Context) {
	for base.Sleep(ctx, b.config().FlushOffsetInterval) {
		b.ops.Changes().ReconcileDelivered(ctx, b.hooks.takeDelivered())
		if err := b.saveState(); err != nil {
			b.log.Error("cannot save the broker's state", "err", err)
		}
	}
}

// segmentExpiryLoop lets a master look for expired parts of static topics every hour.
func (b *Broker) segmentExpiryLoop(ctx context.Context) {
	base.Every(ctx.Done(), time.Hour, func() {
		if !b.replica.Role().Master {
			return
		}
		if err := b.api.DropExpiredSegments(ctx); err != nil && ctx.Err() == nil {
			b.log.Warn("cannot look for expired parts of static topics", "err", err)
		}
	})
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
