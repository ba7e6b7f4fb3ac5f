package cli

import (
	"cmp"
	"context"
	"net"
	"path/filepath"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/api/grpcapi"
	"github.com/gantrymq/gantry/internal/api/proxy"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

func (a *app) proxy() *cobra.Command {
	f := &serverFlags{cmd: &cobra.Command{
		Use:   "proxy",
		Short: "Serve gRPC clients for brokers that run elsewhere",
		Long: `Serves the gRPC clients of RocketMQ 5 and forwards their calls to the brokers of a
name server, Gantry's or those of Java RocketMQ 5. It stores no messages. Gantry's
brokers do the same themselves, so they need no proxy.`,
		Example: "  gantry proxy --namesrv 127.0.0.1:9876",
		Args:    cobra.NoArgs,
	}}
	fl := f.cmd.Flags()
	fl.StringVar(&f.namesrv, "namesrv", "", "name servers, `ADDR[;ADDR]`")
	fl.StringVar(&f.grpcListen, "listen", "127.0.0.1:8081", "the `address` to listen on")
	fl.StringVar(&f.data, "data", defaultData, "the `directory` for its certificate and users, made if need be")
	_ = f.cmd.MarkFlagDirname("data") // the flag exists
	f.client.addTLS(f.cmd, "connect to name servers and brokers by TLS")
	f.commonFlags()
	f.cmd.RunE = run(func(ctx context.Context, _ []string) error { return a.runServers(ctx, f, false, false) })
	return f.cmd
}

// proxyOptions are those of "gantry proxy".
type proxyOptions struct {
	proxy.ServerOptions
	dir string
}

// proxySettings sets o.proxy for "gantry proxy".
func (f *serverFlags) proxySettings(o *serverOptions, src *settings.Source) error {
	if f.cmd.Name() != "proxy" {
		return nil
	}
	if o.conns.proxy != remoting.ProxyOff {
		return usagef("--proxy-protocol: the gRPC port reads no PROXY preambles")
	}
	host, port, err := splitAddress(f.grpcListen)
	if err != nil {
		return usagef("--listen %s: %v", f.grpcListen, err)
	}
	cfg, st := broker.NewConfig(), store.Options{}
	if err := cmp.Or(src.Apply(settings.Target{Broker: &cfg, Store: &st}, f.data), f.nameServers(&cfg)); err != nil {
		return err
	}
	if cfg.GRPCPort > 0 && !f.cmd.Flags().Changed("listen") {
		port = cfg.GRPCPort
	}
	o.proxy = &proxyOptions{dir: f.data, ServerOptions: proxy.ServerOptions{
		Listen: net.JoinHostPort(host, strconv.Itoa(port)), TLS: o.conns.tls, TLSRequired: o.conns.tlsRequired,
		Cluster: proxy.Options{NameServers: cfg.NameServers},
		GRPC:    grpcapi.Options{Logger: o.log, MaxBodySize: func() int { return cmp.Or(st.MaxMessageSize, message.DefaultMaxMessageSize) }},
	}}
	return nil
}

// startProxy starts the proxy, if o has one.
func (s *servers) startProxy(o *serverOptions) (err error) {
	p := o.proxy
	if p == nil {
		return nil
	}
	if o.access == nil && o.credentials.AccessKey != "" {
		o.log.Warn("access control is off here: every client has the rights of innerClientAuthenticationCredentials")
	}
	p.GRPC.Access = o.access
	p.Cluster.Client.Options = remoting.Options{Logger: o.log, TLS: o.conns.clientTLS, Sign: o.credentials.Sign}
	if p.TLS == nil {
		host, _, _ := splitAddress(p.Listen)
		if p.TLS, err = grpcapi.SelfSigned(filepath.Join(p.dir, "grpc"), o.log, host); err != nil {
			return err
		}
	}
	s.proxy, err = proxy.Start(p.ServerOptions)
	return err
}
