package virtual

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/api/proxy"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/memlimit"
	"github.com/gantrymq/gantry/internal/cluster/controller"
	"github.com/gantrymq/gantry/internal/server"
	"github.com/gantrymq/gantry/internal/testkit/sim"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/namesrv"
	"github.com/gantrymq/gantry/remoting"
)

// drainTimeout is that of the program.
const drainTimeout = 10 * time.Second

// serve does what the program does after it has read its flags.
func (m *machine) serve(ctx context.Context, s sim.Server, network vnet.Network) error {
	o, err := m.options(s, network)
	if err != nil {
		return err
	}
	p := server.New(o)
	if err = p.Start(ctx); err == nil {
		m.process.isServing = ctx.Err() == nil
		p.Watch(ctx, nil)
		if p.InCluster() {
			err = p.WaitInCluster(ctx, func(*server.ClusterState) error {
				s.Ready()
				return nil
			})
		} else {
			err = p.Wait(ctx)
		}
		if errors.Is(err, server.ErrRetired) || err == nil && m.process.mayLinger {
			m.process.isServing = false
			p.Linger(context.Background(), drainTimeout)
		}
	}
	drain, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	return errors.Join(err, p.Shutdown(drain))
}

func (m *machine) options(s sim.Server, network vnet.Network) (o server.Options, err error) {
	fsys, log := m.mounts(s.Saved), slog.New(&logHandler{machine: m, logged: s.Logged})
	b, memory, err := m.settings.read(s)
	if err != nil {
		return o, err
	}
	b.FS, b.Logger = fsys, log
	o = server.Options{Network: network, Logger: log, Memory: memlimit.BudgetOr(nil, memory)}
	if s.HasTightQuota {
		o.Memory.WithQuota(tightQuota())
	}
	users := access.Env{Cluster: b.Config.ClusterName, FS: fsys, Log: log}
	switch s.Kind {
	case sim.NameServer:
		o.NameServer = &namesrv.Options{Listen: s.Addr, Dir: dataDir, FS: fsys, Logger: log}
	case sim.Controller:
		o.Controller = &controller.Options{Listen: s.Addr, Dir: dataDir, Peers: s.Peers, SelfID: s.ID, Site: s.Site, FS: fsys, Logger: log}
	case sim.Broker:
		o.Broker, users.Dir = &b, filepath.Join(dataDir, "config")
	case sim.Proxy:
		o.Proxy = &server.ProxyOptions{ServerOptions: proxy.ServerOptions{
			Listen: s.Addr, ClusterName: b.Config.ClusterName, Cluster: proxy.Options{NameServers: b.Config.NameServers}, Gateway: gateway.Options{Logger: log},
		}}
		if b.Config.Access.UsersAtBrokers() {
			o.Proxy.UsersFrom = b.Config.ClusterName
		}
	}
	if s.Ready != nil {
		at := func(port int) string { return fmt.Sprint(b.Config.BindAddress, ":", port) }
		o.NameServer = &namesrv.Options{Listen: at(sim.NameServerPort), Dir: filepath.Join(dataDir, "namesrv"), Access: b.Config.Access, FS: fsys, Logger: log}
		o.Controller = &controller.Options{
			Listen: at(sim.ControllerPort), Dir: filepath.Join(dataDir, sim.ControllerDir), Peers: s.Peers, SelfID: s.ID,
			Host: b.Config.BindAddress, OwnBrokers: b.Config.BrokerName, FS: fsys, Logger: log,
		}
		o.KeepNameServers, b.StartsAlone = true, true
	}
	o.HTTP = server.HTTPOptions{Listen: s.HTTP, Messages: s.HTTP != ""}
	if s.Relay != "" {
		o.Relay = &server.RelayOptions{Listen: s.Relay}
	}
	if s.TrustedProxy != "" {
		o.Connections = server.Connections{Proxy: remoting.ProxyOptional, TrustedProxies: []netip.Prefix{netip.MustParsePrefix(s.TrustedProxy + "/32")}}
	}
	o.Access, err = access.Open(b.Config.Access, users)
	o.Credentials = access.Own(b.Config.Access, o.Access)
	return o, err
}

// tightQuota returns a quota whose use for messages is full, so that pops live on its reserve. That has two
// messages for each queue, and one while several queues draw on it. The other uses have credit, because the
// workloads need all their connections, topics and offsets.
func tightQuota() *base.Quota {
	const size = 4400 << 10
	q := base.NewQuota(size)
	q.Meter(base.ForMessages, "stuck consumers").Add(size)
	for _, use := range []base.Use{base.ForConnections, base.ForClients, base.ForTopics, base.ForOffsets, base.ForTransactions} {
		q.Meter(use, fmt.Sprint("credit ", use)).Add(-1 << 30)
	}
	return q
}

// readSettings are those of a machine's last start. Reading them all again would cost twice as
// much as the start, and a server's settings only grow.
type readSettings struct {
	count   int
	options broker.Options // the settings of every kind of server are among a broker's
	memory  int64
}

func (r *readSettings) read(s sim.Server) (_ broker.Options, memory int64, err error) {
	host, port, _ := net.SplitHostPort(s.Addr)
	all := append([]string{"namesrvAddr=" + s.NameServers, "bindAddress=" + host, "brokerIP1=" + host, "listenPort=" + port}, s.Settings...)
	if r.count == 0 {
		// The memory is not that of the machine which runs the simulator.
		r.options, r.memory = broker.Options{Dir: dataDir, Config: broker.NewConfig()}, 1<<30
	}
	for _, setting := range all[r.count:] {
		name, value, _ := strings.Cut(setting, "=")
		if err := r.options.Set(name, value); err != nil {
			return r.options, 0, fmt.Errorf("%s: %w", setting, err)
		}
		if name == "memoryLimit" {
			r.memory, _ = strconv.ParseInt(value, 10, 64)
		}
	}
	r.count = len(all)
	return r.options, r.memory, nil
}

// A logHandler passes the log of a server to the checks, and to the world's Log.
type logHandler struct {
	machine *machine
	logged  func(slog.Record)
	attrs   []slog.Attr
}

func (h *logHandler) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelDebug
}

func (h *logHandler) Handle(_ context.Context, r slog.Record) error {
	if r.Level < slog.LevelInfo { // a checker may need it, but the log would be too long with it
		h.logged(r)
		return nil
	}
	defer outside.Join().Join() // the story goes by the true clock
	r.AddAttrs(h.attrs...)
	h.logged(r)
	if w := h.machine.world.Log; w != nil {
		fmt.Fprint(w, time.Now().Format(model.Clock), " ", h.machine.name, " ", r.Level, " ", r.Message)
		r.Attrs(func(a slog.Attr) bool {
			fmt.Fprint(w, " ", strings.ReplaceAll(a.String(), "\n", "; "))
			return true
		})
		fmt.Fprintln(w)
	}
	return nil
}

func (h *logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &logHandler{h.machine, h.logged, slices.Concat(h.attrs, attrs)}
}

func (h *logHandler) WithGroup(string) slog.Handler { return h }
