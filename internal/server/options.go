package server

import (
	"cmp"
	"crypto/tls"
	"log/slog"
	"net/http"
	"net/netip"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/api/proxy"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/certs"
	"github.com/gantrymq/gantry/internal/base/memlimit"
	"github.com/gantrymq/gantry/internal/cluster/controller"
	"github.com/gantrymq/gantry/internal/messaging/stats/exporter"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/namesrv"
	"github.com/gantrymq/gantry/remoting"
)

// Options say what a process runs. A server whose options are nil does not run.
type Options struct {
	NameServer *namesrv.Options
	Broker     *broker.Options
	Controller *controller.Options
	Proxy      *ProxyOptions
	Relay      *RelayOptions // needs a broker or a proxy
	HTTP       HTTPOptions

	// KeepNameServers leaves the broker's list of name servers as it is. By default the
	// name server of this process is put first in it.
	KeepNameServers bool
	// FollowsCluster is for a broker whose controllers and name servers are the machines of a cluster,
	// without being one of them. It then follows when machines join and controllers move.
	FollowsCluster bool
	// SoleController replaces the broker's list of controllers by the controller of this
	// process.
	SoleController bool

	// These replace the corresponding options of each server.
	Network     vnet.Network // nil: the operating system's
	Connections Connections
	Access      *access.Control    // nil: the process has no shared access control
	NoAuth      bool               // a loopback port without users serves the requests that a proxy has forwarded
	Credentials access.Credentials // sign the requests of controller, proxy and console
	Memory      *base.Budget       // nil: a quarter of what the process may use

	MetricLabels []exporter.Pair
	OTLP         *exporter.OTLPOptions // nil: metrics are not pushed

	Version string       // shown on the HTTP port
	Logger  *slog.Logger // of the process, not of its servers; nil: discard
}

// ProxyOptions configure a gRPC server for brokers that run elsewhere.
type ProxyOptions struct {
	proxy.ServerOptions
	Dir string // holds its users, and its self-signed certificate if it is given none
	// UsersFrom names the cluster whose brokers have the users of the proxy. "": it has its own.
	UsersFrom string
}

// HTTPOptions configure the port for metrics, health checks and the console.
type HTTPOptions struct {
	Listen         string // "": no HTTP port
	Console        bool
	Messages       bool   // clients send and receive at this port; it needs a proxy, or a broker with gRPC
	ReadOnly       bool   // the console changes nothing
	User, Password string // a login besides the users of access control
	// Profiles are served below /debug/pprof/, by name. The caller supplies them, because
	// importing net/http/pprof adds routes to the default mux of every program that links it.
	Profiles map[string]http.HandlerFunc
}

// Connections say how all servers of a process use TLS and PROXY preambles.
type Connections struct {
	Certs          *certs.Source // the files of TLS and ClientTLS; nil: there are none
	TLS            *tls.Config   // nil: no certificate
	ClientTLS      *tls.Config   // nil: plain connections to other servers
	TLSRequired    bool
	Proxy          remoting.ProxyMode
	TrustedProxies []netip.Prefix
}

// Mutual reports whether clients need a certificate.
func (c Connections) Mutual() bool { return c.TLS != nil && c.TLS.ClientAuth != tls.NoClientCert }

// besideBroker relaxes c for a server that the broker of this process connects to. A
// broker sends no preamble.
func (c Connections) besideBroker() Connections {
	if c.Proxy == remoting.ProxyRequired {
		c.Proxy = remoting.ProxyOptional
	}
	return c
}

// complete returns a copy of o in which each server has the options that all share.
func (o Options) complete() Options {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	o.Memory = memlimit.BudgetOr(o.Memory, 0)
	o.Memory.Quota().LogTo(o.Logger)
	o.Network = vnet.OrOS(o.Network)
	c := o.Connections
	if o.Proxy != nil {
		p := *o.Proxy
		p.TLS, p.TLSRequired, p.GRPC.Access = c.TLS, c.TLSRequired, o.Access
		p.GRPC.Proxy, p.GRPC.TrustedProxies = c.Proxy, c.TrustedProxies
		p.Cluster.Client.Options = remoting.Options{Network: o.Network, Logger: o.Logger, TLS: c.ClientTLS, Sign: o.Credentials.Sign}
		p.Gateway.Memory, p.Cluster.Client.Memory = o.Memory, o.Memory
		p.NoAuth = o.NoAuth || c.Mutual()
		o.Proxy = &p
	}
	if o.Broker != nil {
		b := *o.Broker
		b.TLS, b.TLSRequired, b.Proxy, b.TrustedProxies = c.TLS, c.TLSRequired, c.Proxy, c.TrustedProxies
		b.ClientTLS, b.Control, b.Certs = c.ClientTLS, o.Access, c.Certs
		b.Memory, b.PushesMetrics = o.Memory, o.OTLP != nil
		b.Network, b.NoAuth = o.Network, b.NoAuth || o.NoAuth
		o.Broker = &b
		c = c.besideBroker() // for the name server and the controller below
	}
	if o.NameServer != nil {
		n := *o.NameServer
		n.TLS, n.TLSRequired, n.Proxy, n.TrustedProxies = c.TLS, c.TLSRequired, c.Proxy, c.TrustedProxies
		n.Control = o.Access
		n.Memory, n.Network = o.Memory, o.Network
		o.NameServer = &n
	}
	if o.Controller != nil {
		ctl := *o.Controller
		s := &ctl.Server
		s.TLS, s.TLSRequired, s.Proxy, s.TrustedProxies = c.TLS, c.TLSRequired, c.Proxy, c.TrustedProxies
		ctl.Access, ctl.Client.TLS, ctl.Client.Sign = o.Access, c.ClientTLS, o.Credentials.Sign
		ctl.Network = o.Network
		o.Controller = &ctl
	}
	return o
}
