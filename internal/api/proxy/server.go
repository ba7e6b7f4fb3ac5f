package proxy

import (
	"context"
	"crypto/tls"
	"net"
	"os"
	"strconv"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/api/grpcapi"
	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/messaging/stats"
	"github.com/gantrymq/gantry/internal/rpc/refused"
	"github.com/gantrymq/gantry/internal/vnet"
)

// A Server is a gRPC server without a broker of its own.
type Server struct {
	Addr    *net.TCPAddr
	Failed  <-chan error // receives the error of a failed listener
	Metrics stats.Proxy
	Refused *refused.Record // it is reported to a broker

	gateway *gateway.Gateway
	grpc    *grpcapi.Server
	cluster *Cluster
}

// ServerOptions are what a Server is started with.
type ServerOptions struct {
	ClusterName string      // labels its metrics
	Listen      string      // on the network of Cluster.Client
	TLS         *tls.Config // served beside plain connections, unless TLSRequired
	TLSRequired bool
	// AnyMessageType lets a topic take messages of any type, whatever its attribute says.
	AnyMessageType bool
	// NoAuth lets in the calls that a proxy has forwarded, although the server has no users and listens on loopback.
	NoAuth  bool
	Cluster Options
	Gateway gateway.Options // without its Cluster, CreateTopic and CheckFirstUse
	GRPC    grpcapi.Options
}

// Start listens and serves until Shutdown.
func Start(o ServerOptions) (*Server, error) {
	l, err := vnet.OrOS(o.Cluster.Client.Network).Listen(o.Listen)
	if err != nil {
		return nil, err
	}
	failed := make(chan error, 1)
	s := &Server{Addr: l.Addr().(*net.TCPAddr), Failed: failed, cluster: New(o.Cluster)}
	o.Gateway.Cluster, o.GRPC.NameServers = s.cluster.ForGateway(o.AnyMessageType), func() []string { return o.Cluster.NameServers }
	o.Gateway.CreateTopic, o.Gateway.CheckFirstUse = s.cluster.CreateTopic, o.Cluster.CheckFirstUse
	o.GRPC.IsPrivate = func() bool { return !o.NoAuth && o.GRPC.Access == nil && s.Addr.IP.IsLoopback() }
	calls := new(stats.Calls)
	o.Gateway.Observe, o.Gateway.Malformed, o.Gateway.Refused = calls.Observe, new(malformed.Record), new(refused.Record)
	s.gateway = gateway.New(o.Gateway)
	s.grpc, s.Refused = grpcapi.New(s.gateway, o.GRPC), o.Gateway.Refused
	host, _ := os.Hostname() // as RocketMQ's proxy is named; without one the label is empty
	s.Metrics = stats.Proxy{Cluster: o.ClusterName, Name: host, Calls: calls, Clients: s.gateway.EachClient, Malformed: o.Gateway.Malformed}
	s.cluster.spawn(func(ctx context.Context) {
		s.cluster.reportMalformed(ctx, net.JoinHostPort(host, strconv.Itoa(s.Addr.Port)), o.Gateway.Malformed, o.Gateway.Refused)
	})
	s.cluster.loops.Go(func() {
		if err := s.grpc.Serve(l, o.TLS, o.TLSRequired); err != nil {
			failed <- err
		}
	})
	return s, nil
}

// ServeConn serves a connection that another listener has accepted, until it is closed.
func (s *Server) ServeConn(nc net.Conn) { s.grpc.ServeConn(nc) }

// Gateway returns the gateway through which the HTTP edge reaches the brokers.
func (s *Server) Gateway() *gateway.Gateway { return s.gateway }

// ForGateway returns c, or a view of it in which every topic takes messages of any type.
func (c *Cluster) ForGateway(anyMessageType bool) gateway.Cluster {
	if anyMessageType {
		return withoutTypes{c}
	}
	return c
}

// withoutTypes is a cluster whose topics have no message type.
type withoutTypes struct{ *Cluster }

func (c withoutTypes) Route(ctx context.Context, topic string) (gateway.Route, error) {
	route, err := c.Cluster.Route(ctx, topic)
	route.Type = ""
	return route, err
}

func (c withoutTypes) KnownRoute(topic string) (gateway.Route, bool) {
	route, ok := c.Cluster.KnownRoute(topic)
	route.Type = ""
	return route, ok
}

// Shutdown waits for running calls until ctx ends.
func (s *Server) Shutdown(ctx context.Context) {
	s.gateway.Shutdown(ctx, s.grpc)
	s.cluster.Close()
}
