package cli

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/base/certs"
	"github.com/gantrymq/gantry/internal/base/memlimit"
	"github.com/gantrymq/gantry/internal/cluster/localaddr"
	"github.com/gantrymq/gantry/internal/rpc/release"
	"github.com/gantrymq/gantry/internal/server"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/namesrv"
	"github.com/gantrymq/gantry/remoting"
)

// serverOptions say what a server command runs.
type serverOptions struct {
	server.Options
	host        string // told to clients when the name server listens on all addresses
	signAsTools bool   // enableAclRpcHookForClusterMode
	hasUsers    bool   // the settings ask for authentication
	limit       memlimit.Limit
}

// addressFlags names the flags that set the addresses of these servers.
func (o *serverOptions) addressFlags() string {
	flags := "--listen"
	if o.NameServer != nil && o.Broker != nil {
		flags += " and --namesrv-listen"
	}
	if o.NameServer != nil && o.Controller != nil {
		flags += " and --controller-listen"
	}
	return flags
}

// serverOptions reads flags, --set, the environment and --config. Each of them
// beats those after it.
func (a *app) serverOptions(f *serverFlags, names, withBroker bool) (*serverOptions, error) {
	src, err := a.settings(os.Environ()...)
	if err != nil {
		return nil, err
	}
	return a.serverOptionsFrom(src, f, names, withBroker)
}

// serverOptionsFrom is serverOptions with settings that the caller has read.
func (a *app) serverOptionsFrom(src *settings.Source, f *serverFlags, names, withBroker bool) (*serverOptions, error) {
	if err := a.imageDefaults(f, src, withBroker); err != nil {
		return nil, usagef("%v", err)
	}
	if err := f.tlsSettings(src); err != nil {
		return nil, usagef("%v", err)
	}
	if withBroker && !f.cmd.Flags().Changed("data") {
		root, err := src.RootDir()
		if err != nil {
			return nil, usagef("%v", err)
		}
		f.data = cmp.Or(root, f.data)
	}
	if err := a.takePlace(f, src, names); err != nil {
		return nil, err
	}
	if err := f.clusterDefaults(vnet.OrOS(a.network), src, names); err != nil {
		return nil, err
	}
	accessDefaults(src)
	conns, err := f.connections()
	if err != nil {
		return nil, err
	}
	if f.cluster.isWitness {
		names, withBroker = false, false
	}
	logger := a.serverLogger()
	o := &serverOptions{Options: server.Options{Network: a.network, Connections: conns, NoAuth: f.noAuth, Version: release.Own(), Logger: logger}}
	if f.pprof {
		o.HTTP.Profiles = map[string]http.HandlerFunc{"": pprof.Index, "profile": pprof.Profile, "trace": pprof.Trace}
	}
	o.HTTP.Listen, err = f.httpAddress(src)
	refused := []error{err, memorySettings(o, src), metricsSettings(o, src)}
	if names {
		o.NameServer = &namesrv.Options{
			Listen: f.namesrvListen, ConfigFile: src.File, Overrides: src.Overrides, Logger: logger, FS: a.fs,
		}
		refused = append(refused, f.namesrvSettings(o.NameServer, src, withBroker))
	}
	if withBroker {
		o.Broker = &broker.Options{
			Dir: f.data, Config: broker.NewConfig(), ConfigFile: src.File, Overrides: src.Overrides, Logger: logger, FS: a.fs,
		}
		refused = append(refused, a.brokerSettings(o.Broker, src))
	}
	refused = append(refused, a.controllerSettings(o, f, src))
	refused = append(refused, f.consoleSettings(o, src), f.proxySettings(o, src), a.javaProxySettings(o, src), f.relaySettings(o, src))
	refused = append(refused, f.httpMessagesSettings(o))
	if err := errors.Join(refused...); err != nil {
		return nil, usagef("%s", distinctLines(err.Error())) // the servers share some settings
	}
	a.imageController(o)
	if err := f.addresses(o, src); err != nil {
		return nil, err
	}
	if port, ok := strings.CutPrefix(o.HTTP.Listen, ":"); ok && f.http == "" {
		o.HTTP.Listen = net.JoinHostPort(o.host, port) // upstream: brokerIP1
	}
	if withBroker {
		a.noteUnreachable(o.Broker.Config)
	}
	if err = a.openAccess(o, src); err == nil {
		err = f.finishCluster(o)
	}
	if err == nil {
		err = a.checkUsers(o, f)
	}
	a.noteSettings(src)
	return o, err
}

// distinctLines drops the repetitions of a line.
func distinctLines(text string) string {
	var lines []string
	for line := range strings.SplitSeq(text, "\n") {
		if !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "\n")
}

// serverLogger returns a logger that, unlike a command's, prints times.
func (a *app) serverLogger() *slog.Logger {
	o := &slog.HandlerOptions{Level: slog.LevelInfo}
	if a.verbose {
		o.Level = slog.LevelDebug
	}
	if a.json {
		return slog.New(slog.NewJSONHandler(a.errors(), o))
	}
	return slog.New(slog.NewTextHandler(a.errors(), o))
}

// httpAddress returns the address of the HTTP port: that of --http, or else that
// of upstream's Prometheus exporter if the settings enable it.
func (f *serverFlags) httpAddress(src *settings.Source) (string, error) {
	const defaultPort = "5557"
	exporter, _ := src.Take(settings.Exporter)
	host, _ := src.Take(settings.ExporterHost)
	port, _ := src.Take(settings.ExporterPort)
	switch strings.ToUpper(exporter) {
	case "", "DISABLE", settings.ExporterOTLP:
		return f.http, nil
	case "PROM":
		return cmp.Or(f.http, net.JoinHostPort(host, cmp.Or(port, defaultPort))), nil
	}
	return "", fmt.Errorf("%s=%s: not supported; use PROM or OTLP_GRPC", settings.Exporter, exporter)
}

// consoleSettings applies the flags and settings of the console. Only the port of --http
// has one, not that of the Prometheus exporter.
func (f *serverFlags) consoleSettings(o *serverOptions, src *settings.Source) error {
	c := &o.HTTP
	c.Console, c.ReadOnly = f.http != "" && (o.NameServer != nil || o.Broker != nil), f.httpReadOnly
	c.User, _ = src.Take(settings.ConsoleUser)
	c.Password, _ = src.Take(settings.ConsolePassword)
	switch {
	case (c.User == "") != (c.Password == ""):
		return fmt.Errorf("%s and %s go together", settings.ConsoleUser, settings.ConsolePassword)
	case strings.Contains(c.User, ":"):
		return fmt.Errorf("%s: a name with a colon cannot log in", settings.ConsoleUser)
	}
	return nil
}

// namesrvSettings applies the settings of a name server. Beside a broker,
// listenPort and bindAddress are the broker's.
func (f *serverFlags) namesrvSettings(o *namesrv.Options, src *settings.Source, withBroker bool) (err error) {
	flags := f.cmd.Flags()
	if flags.Changed("data") {
		src.Take(settings.KVConfigPath) // overruled, not unknown
	} else {
		o.Dir, err = src.KVConfigDir()
	}
	o.Dir = cmp.Or(o.Dir, filepath.Join(f.data, "namesrv"))
	var except []string
	if withBroker || flags.Changed("listen") {
		except = []string{"listenPort", "bindAddress"}
	}
	return errors.Join(err, src.Apply(settings.Target{NameServer: o}, "", except...))
}

// brokerSettings applies the settings of a broker and its store.
func (a *app) brokerSettings(o *broker.Options, src *settings.Source) error {
	err := src.Apply(settings.Target{Store: &o.Store, Broker: &o.Config}, o.Dir)
	o.Store.IndexLocation = a.now().Location()
	o.Store.Progress = a.meter().follow
	return errors.Join(err, o.Store.Validate())
}

// addresses applies the address flags and checks the result.
func (f *serverFlags) addresses(o *serverOptions, src *settings.Source) error {
	if o.NameServer != nil {
		host, _, err := splitAddress(o.NameServer.Listen)
		if err != nil {
			return usagef("--%s %s: %v", map[bool]string{true: "namesrv-listen", false: "listen"}[o.Broker != nil], o.NameServer.Listen, err)
		}
		if o.Broker == nil {
			o.host, err = advertised(o.Network, host)
			return err
		}
	}
	if o.Broker == nil {
		o.host = "127.0.0.1"
		return nil
	}
	return cmp.Or(f.brokerAddresses(o, src), f.grpcAddress(o))
}

func (f *serverFlags) brokerAddresses(o *serverOptions, src *settings.Source) error {
	c, flags := &o.Broker.Config, f.cmd.Flags()
	host, port, err := splitAddress(f.listen)
	if err != nil {
		return usagef("--listen %s: %v", f.listen, err)
	}
	if _, ok := src.Take("listenPort"); !ok || flags.Changed("listen") {
		c.ListenPort = port
	}
	if _, ok := src.Take("bindAddress"); !ok || flags.Changed("listen") {
		c.BindAddress = host
	}
	c.BindAddress = cmp.Or(c.BindAddress, everywhere) // as in --listen :10911
	switch ip, ok := src.Take("brokerIP1"); {
	case f.advertise != "":
		if err := advertise(o.Broker, f.advertise); err != nil {
			return err
		}
	case !ok || ip == "":
		if c.Advertise, err = advertised(o.Network, c.BindAddress); err != nil {
			return err
		}
	}
	if err := checkAdvertised(c.Advertise); err != nil {
		return err
	}
	o.host = c.Advertise
	if flags.Lookup("namesrv") != nil && o.NameServer == nil {
		if err := f.nameServers(c); err != nil {
			return err
		}
	}
	if f.namesrv != "" {
		o.Broker.Overrides = append(slices.Clip(o.Broker.Overrides), settings.NameServers)
	}
	if err := c.Validate(); err != nil {
		return usagef("%v", err)
	}
	return nil
}

// nameServers finds the name servers of a broker that has none beside it.
func (f *serverFlags) nameServers(c *broker.Config) (err error) {
	text, from := f.namesrv, "--namesrv"
	if text == "" && len(c.NameServers) == 0 {
		text, from = os.Getenv(namesrvEnv), namesrvEnv
	}
	if text != "" {
		if c.NameServers, err = broker.ParseAddresses(text); err != nil {
			return usagef("%s: %v", from, err)
		}
	}
	if len(c.NameServers) == 0 {
		return usagef("no name server: give --namesrv ADDR, or run \"gantry serve\", which has one")
	}
	return nil
}

// noteUnreachable warns of a broker that tells clients an address which it does
// not listen on: a Java broker listens on all addresses by default.
func (a *app) noteUnreachable(c broker.Config) {
	listens, err := netip.ParseAddr(c.BindAddress)
	if told, terr := netip.ParseAddr(c.Advertise); err == nil && terr == nil && listens.IsLoopback() && !told.IsLoopback() {
		a.note("clients are told to connect to %s, but the broker listens on %s; --listen 0.0.0.0:%d has it listen on all addresses", told, listens, c.ListenPort)
	}
}

func splitAddress(addr string) (host string, port int, err error) {
	host, text, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0, errors.New("want HOST:PORT")
	}
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return "", 0, fmt.Errorf("%q is not a port", text)
	}
	return host, int(n), nil
}

// advertise applies --advertise, which is HOST or HOST:PORT and beats the file as --set does.
func advertise(o *broker.Options, addr string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil { // no port
		return o.Set("brokerIP1", addr)
	}
	if host == "" || o.Set(settings.PortInRoutes, port) != nil || o.Config.AdvertisedPort == 0 {
		return usagef("--advertise %s: want HOST or HOST:PORT", addr)
	}
	return o.Set("brokerIP1", host)
}

func checkAdvertised(host string) error {
	if _, _, err := net.SplitHostPort(host); err == nil {
		return usagef("brokerIP1=%s: want a host without a port; advertisedPort names one", host)
	}
	if ip, err := netip.ParseAddr(host); err == nil && ip.IsUnspecified() {
		return usagef("--advertise %s: clients cannot connect to it", host)
	}
	return nil
}

// advertised is the host that clients are told when a server listens on one.
func advertised(n vnet.Network, listen string) (string, error) {
	host, err := localaddr.Advertised(vnet.OrOS(n), listen)
	if err != nil {
		err = fmt.Errorf("%w; --advertise names one", err)
	}
	return host, err
}

// connections reads the flags about TLS and PROXY preambles.
func (f *serverFlags) connections() (server.Connections, error) {
	modes := map[string]remoting.ProxyMode{"off": remoting.ProxyOff, "optional": remoting.ProxyOptional, "required": remoting.ProxyRequired}
	c := server.Connections{TLSRequired: f.tlsRequired || f.clientCA != ""}
	var ok bool
	if c.Proxy, ok = modes[f.proxy]; !ok {
		return c, usagef("--proxy-protocol %s: want off, optional or required", f.proxy)
	}
	for _, text := range f.proxyFrom {
		p, err := netip.ParsePrefix(text)
		if err != nil {
			return c, usagef("--proxy-from %s: want a network such as 10.0.0.0/8", text)
		}
		c.TrustedProxies = append(c.TrustedProxies, p.Masked())
	}
	readsHeaders := f.http != "" || f.cmd.Name() != "namesrv" && f.cmd.Name() != "controller"
	if len(f.proxyFrom) > 0 && c.Proxy == remoting.ProxyOff && !readsHeaders {
		return c, usagef("--proxy-from wants --proxy-protocol optional or required, or --http")
	}
	err := f.loadTLS(&c)
	return c, err
}

func (f *serverFlags) loadTLS(c *server.Connections) (err error) {
	// Under "serve" the broker is a client of the name server beside it.
	both := f.cmd.Name() == "serve"
	switch {
	case f.certificate != "" || f.key != "":
	case f.tlsRequired:
		return usagef("--tls-required wants --tls-cert and --tls-key")
	case f.clientCA != "":
		return usagef("--tls-client-ca wants --tls-cert and --tls-key")
	case both && f.client.usesTLS():
		return usagef("--tls wants --tls-cert and --tls-key, for the name server of this process")
	}
	files := certs.Files{Cert: f.certificate, Key: f.key, KeyPassword: f.keyPassword, ClientCA: f.clientCA, ServerCA: cmp.Or(f.client.ca, f.clientCA)}
	if c.Certs, err = f.client.loadCertificates(files); err != nil {
		return err
	}
	c.TLS = c.Certs.Server()
	if f.client.usesTLS() || both && f.clientCA != "" {
		c.ClientTLS = c.Certs.Client(f.client.skipVerify)
	}
	return nil
}
