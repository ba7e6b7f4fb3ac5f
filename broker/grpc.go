package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strconv"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/api/grpcapi"
	"github.com/gantrymq/gantry/internal/api/proxy"
	"github.com/gantrymq/gantry/internal/vfs"
)

// defaultGRPCPort is that of RocketMQ's proxy.
const defaultGRPCPort = 8081

// grpcPart is the gRPC server of a broker, with its gateway. The zero value means that gRPC is off.
type grpcPart struct {
	server  *grpcapi.Server
	gateway *gateway.Gateway
	cluster *proxy.Cluster
	addr    string
}

// GRPCAddr is the endpoint for gRPC clients, host:port, or "" if gRPC is off. It
// equals Addr when the broker has no port for gRPC alone.
func (b *Broker) GRPCAddr() string { return b.grpc.addr }

// ServeGRPC serves a gRPC client whose connection another listener has accepted and, if
// need be, decrypted. It returns when the connection is closed, and at once if gRPC is off.
func (b *Broker) ServeGRPC(conn net.Conn) {
	if b.grpc.server != nil {
		b.grpc.server.ServeConn(conn)
	}
}

// Gateway returns the gateway through which the HTTP edge reaches all brokers, or nil if gRPC is off.
// Only this module can use it.
func (b *Broker) Gateway() *gateway.Gateway { return b.grpc.gateway }

func (b *Broker) grpcClients() int {
	if b.grpc.server == nil {
		return 0
	}
	return b.grpc.gateway.CountClients()
}

func (b *Broker) servesGRPC() bool { return b.config().GRPCPort >= 0 || b.opts.GRPCListen != "" }

// newGRPC makes the gRPC server and returns what serves the connections that the
// remoting ports hand over, or nil.
func (b *Broker) newGRPC() func(net.Conn) {
	if !b.servesGRPC() {
		return nil
	}
	local := &gateway.Local{
		Name: b.config().BrokerName, Ops: b.ops, Members: b.clients,
		Permission: func() int32 { return b.config().BrokerPermission },
	}
	if b.agent != nil {
		local.Controlled, local.Admits = b.replica, b.agent.Admits
	}
	cluster := proxy.New(proxy.Options{
		CurrentNameServers: b.RouteNameServers, OwnNameServers: b.besideRouteNameServers(), Client: b.toPeers(),
		Local: local, IsMaster: b.ops.IsMaster, LocalsMaster: b.masterAtHome, CheckFirstUse: b.ops.CheckFirstUse,
	})
	gw := gateway.New(gateway.Options{
		Cluster: cluster.ForGateway(b.opts.GRPCAnyMessageType), CreateTopic: cluster.CreateTopic, CheckFirstUse: b.ops.CheckFirstUse,
		MaxBodySize: func() int { return b.store.Tuning().MaxMessageSize }, Lite: b.values.Load().LiteLimits(), Limits: b.values.Load().CallLimits(),
		Memory: b.opts.Memory, Logger: b.log, Observe: b.counters.Calls.Observe, Malformed: &b.malformed, Refused: &b.counters.Refused,
	})
	b.grpc = grpcPart{addr: b.addr, cluster: cluster, gateway: gw, server: grpcapi.New(gw, grpcapi.Options{
		NameServers: b.givenRouteNameServers, Access: b.access, Proxy: b.opts.Proxy, TrustedProxies: b.opts.TrustedProxies, IsPrivate: b.isPrivate,
	})}
	return b.grpc.server.ServeConn
}

// masterAtHome returns the master that a slave follows, if its group has sites. The name server of a site that
// was cut off still lists that site's master, which confirms sends until it learns of the promotion.
func (b *Broker) masterAtHome() string {
	if b.replica.Layout().Home == "" {
		return ""
	}
	return b.forwarder.Duty().Master
}

// serveGRPCPort opens and serves the port for gRPC alone, if there is to be one.
func (b *Broker) serveGRPCPort() error {
	l, err := b.listenGRPC()
	if l == nil {
		return err
	}
	at, host := l.Addr().(*net.TCPAddr), b.config().Advertise
	b.grpcListens.Store(at)
	if !at.IP.IsUnspecified() && at.AddrPort().Addr().Unmap() != b.listens {
		host = at.IP.String()
	}
	b.grpc.addr = net.JoinHostPort(host, strconv.Itoa(at.Port))
	config := b.opts.TLS
	if config == nil {
		var dir string
		if b.opts.FS == vfs.OS() {
			dir = filepath.Join(b.opts.Dir, "grpc")
		}
		if config, err = grpcapi.SelfSigned(dir, b.log, host); err != nil {
			return errors.Join(err, l.Close())
		}
	}
	b.serveInBackground(func() error { return b.grpc.server.Serve(l, config, b.opts.TLSRequired) })
	return nil
}

// listenGRPC returns nil if gRPC gets no port of its own. Only a port that was asked
// for has to be free.
func (b *Broker) listenGRPC() (net.Listener, error) {
	cfg := b.config()
	asked := cfg.GRPCPort > 0 || b.opts.GRPCListen != ""
	if !asked && (cfg.GRPCPort < 0 || cfg.ListenPort == 0) {
		return nil, nil
	}
	l, err := b.opts.Network.Listen(cmp.Or(b.opts.GRPCListen, net.JoinHostPort(cfg.BindAddress, strconv.Itoa(cmp.Or(cfg.GRPCPort, defaultGRPCPort)))))
	switch {
	case err == nil:
		return l, nil
	case asked:
		return nil, fmt.Errorf("gRPC port (--grpc-listen, grpcServerPort): %v", err)
	}
	b.log.Info("the default gRPC port is not free; gRPC clients can use the broker's port", "endpoint", b.addr, "err", err)
	return nil, nil
}

func (b *Broker) stopGRPC(ctx context.Context) {
	if b.grpc.server != nil {
		b.grpc.gateway.Shutdown(ctx, b.grpc.server)
		b.grpc.cluster.Close()
	}
}
