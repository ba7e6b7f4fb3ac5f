package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/gantrymq/gantry/internal/server"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/store"
)

const (
	defaultData          = "./gantry-data"
	defaultListen        = "127.0.0.1:10911"
	defaultNamesrvListen = "127.0.0.1:9876"

	// drainTimeout bounds how long a server waits for its clients when it is
	// told to stop.
	drainTimeout = 10 * time.Second
)

// serverFlags are the flags of serve, namesrv, broker and controller.
type serverFlags struct {
	cmd          *cobra.Command
	controller   controllerFlags
	cluster      clusterFlags
	added        addedFlags
	group        string
	noAuth       bool
	isTestServer bool

	data, listen, namesrvListen, advertise, namesrv string
	grpcListen, relayListen, relayAdvertise         string
	certificate, key, keyPassword, clientCA         string
	tlsRequired                                     bool
	proxy                                           string
	proxyFrom                                       []string
	http                                            string
	httpReadOnly, httpMessages, pprof               bool
	client                                          clientFlags // of connections to other servers
}

func (f *serverFlags) brokerFlags() {
	fl := f.cmd.Flags()
	fl.StringVar(&f.data, "data", defaultData, "the `directory` of the store, created if it is missing")
	fl.StringVar(&f.listen, "listen", defaultListen, "the broker's `address`; two ports below it is the VIP channel")
	fl.StringVar(&f.grpcListen, "grpc-listen", "", "the `address` for gRPC clients, or off (default: port 8081 on the host of --listen, if it is free)")
	fl.StringVar(&f.advertise, "advertise", "", "the `host` or host:port that clients are told to connect to (default: that of --listen)")
	f.relayFlags()
	f.httpMessagesFlag()
	f.client.addTLS(f.cmd, "connect to other servers by TLS")
}

// commonFlags are those of all server commands.
func (f *serverFlags) commonFlags() {
	fl := f.cmd.Flags()
	fl.BoolVar(&f.noAuth, "no-auth", false, noAuthUsage)
	fl.StringVar(&f.certificate, "tls-cert", "", "serve TLS beside plain connections, with the certificate in this PEM `file`")
	fl.StringVar(&f.key, "tls-key", "", "its key, a PEM `file`")
	fl.BoolVar(&f.tlsRequired, "tls-required", false, "require TLS on every port; only health checks are answered without it")
	fl.StringVar(&f.clientCA, "tls-client-ca", "", "require TLS with a client certificate of a CA in this PEM `file`")
	fl.StringVar(&f.proxy, "proxy-protocol", "off", "PROXY preambles of a load balancer: off, optional or required")
	fl.StringSliceVar(&f.proxyFrom, "proxy-from", nil, "`networks` of the proxies that may name a client's address, 10.0.0.0/8 for instance (default: no header is trusted, but every PROXY preamble is)")
	fl.StringVar(&f.http, "http", "", "the `address` of an HTTP port with the console, /metrics, /healthz and /readyz (default: none)")
	fl.BoolVar(&f.httpReadOnly, "http-readonly", false, "let the console change nothing, and reject a PUT of a topic or a group")
	fl.BoolVar(&f.pprof, "pprof", false, "serve Go's profiles on the HTTP port, below /debug/pprof/")
	_ = fl.MarkHidden("pprof") // the flag exists
}

// serverCommand completes a command that runs servers.
func (a *app) serverCommand(f *serverFlags, names, withBroker bool) *cobra.Command {
	f.commonFlags()
	_ = f.cmd.MarkFlagDirname("data") // the flag exists
	f.cmd.Args = cobra.NoArgs
	return runs(f.cmd, func(ctx context.Context, _ []string) error {
		given := *f // a run changes the flags
		err := a.runServers(ctx, f, names, withBroker)
		if errors.Is(err, server.ErrMisplaced) && ctx.Err() == nil {
			return a.runServers(ctx, &given, names, withBroker) // its directory now has its place
		}
		return err
	})
}

func (a *app) serve() *cobra.Command {
	f := &serverFlags{cmd: &cobra.Command{
		Use:   "serve",
		Short: "Run name server and broker in one process",
		Long: `Runs a name server and a broker for unmodified RocketMQ clients. One line on the
standard output says when both are ready, and where; with --json it is an object,
and so is each line of the log. SIGTERM or Ctrl-C stops them cleanly. SIGHUP
reloads run-time settings, ACL files and certificates.

Both listen on this machine only. To open them to others, give them users or --no-auth,
and --listen 0.0.0.0:10911 --namesrv-listen 0.0.0.0:9876 --advertise HOST.

With --cluster on each of three machines, each runs a name server, a controller and
a replica, and any one of them may fail. Each says what it waits for until it is ready.
The same command on a further machine joins that cluster: as a replacement, with
--group as part of another replica group, or with --site as part of a standby site.
A machine then keeps its group and its site, so later starts need neither flag.

On SIGTERM a master hands over and closes its store. If remoting clients have sent to
it lately, it then forwards their requests for 33 s, until they have the new route.
A second signal ends that linger, and Ctrl-C skips it.

To move from Java RocketMQ, add --namesrv with Java's name servers, and --group with
a name that no Java broker has. To leave those name servers afterwards, give your
clients the three machines, and restart one machine after the other without --namesrv.

The broker registers without a PROXY preamble, so the name server beside it takes
such connections too.`,
		Example: "  gantry serve\n  gantry serve --data /var/lib/gantry --config broker.conf --http 127.0.0.1:5557\n  gantry serve --cluster 10.0.0.1,10.0.0.2,10.0.0.3 --config closed.conf",
	}}
	f.brokerFlags()
	f.cmd.Flags().StringVar(&f.namesrvListen, "namesrv-listen", defaultNamesrvListen, "the name server's `address`")
	f.clusterFlags("found a cluster on these three machines, or join theirs from any other, `HOST,HOST,HOST`")
	f.siteFlags()
	f.innerControllerFlags("run a controller too, and the broker under it with two copies of each message")
	return a.serverCommand(f, true, true)
}

func (a *app) namesrv() *cobra.Command {
	f := &serverFlags{cmd: &cobra.Command{
		Use:   "namesrv",
		Short: "Run a name server",
		Long: `Runs a name server for brokers of Gantry and of Java RocketMQ 4.x and 5.x. One
line on the standard output says when it is ready, and where. SIGTERM or Ctrl-C
stops it cleanly.`,
		Example: "  gantry namesrv --listen 0.0.0.0:9876 --config closed.conf",
	}}
	fl := f.cmd.Flags()
	f.client.addTLS(f.cmd, "let the controller connect to other servers by TLS")
	fl.StringVar(&f.data, "data", defaultData, "the `directory` of the KV configuration, created if it is missing")
	fl.StringVar(&f.namesrvListen, "listen", defaultNamesrvListen, "the `address` to listen on")
	f.innerControllerFlags("run a controller too")
	return a.serverCommand(f, true, false)
}

func (a *app) broker() *cobra.Command {
	f := &serverFlags{cmd: &cobra.Command{
		Use:   "broker",
		Short: "Run a broker",
		Long: `Runs a broker that registers with name servers, of Gantry or of Java RocketMQ.
Without --namesrv the addresses are those of namesrvAddr in --config, or of the
environment variable NAMESRV_ADDR. One line on the standard output says when it is
ready, and where. SIGTERM or Ctrl-C stops it cleanly.

On SIGTERM a master under a controller hands over and closes its store. If remoting
clients have sent to it lately, it then forwards their requests for 33 s, until they
have the new route. A second signal ends that linger, and Ctrl-C skips it.

Brokers of one cluster need names of their own: --set brokerName=broker-b.`,
		Example: "  gantry broker --namesrv '10.0.0.1:9876;10.0.0.2:9876' --listen 0.0.0.0:10911 --advertise 10.0.0.5 --set brokerName=broker-b --config closed.conf",
	}}
	f.brokerFlags()
	f.cmd.Flags().StringVarP(&f.namesrv, "namesrv", "n", "", "name servers, `ADDR[;ADDR]`")
	f.clusterFlags("be a replica of a further group under the three machines of \"serve --cluster\", `HOST,HOST,HOST`")
	return a.serverCommand(f, false, true)
}

// runServers runs the servers of a command until ctx ends or a listener fails.
func (a *app) runServers(ctx context.Context, f *serverFlags, names, withBroker bool) error {
	// SIGHUP must not end the process. One that arrives during a long recovery is served after it.
	hangups, stop := a.catch(syscall.SIGHUP)
	defer stop()
	defer a.outliveReaders()()
	o, err := a.serverOptions(f, names, withBroker)
	if err != nil {
		return failed(err)
	}
	defer o.applyMemoryLimit()()
	p := server.New(o.Options)
	defer a.joinContainer(ctx, p, o)()
	wasTerminated, release := a.watchForSIGTERM(ctx)
	defer release()
	if err = p.Start(ctx); err != nil {
		err = a.explainVolume(a.explain(err, o), f)
	} else {
		p.Watch(ctx, hangups)
		if err = a.announceAndWait(ctx, p, o); err == nil && (wasTerminated() || p.IsRetired()) {
			a.linger(p)
		}
	}
	drain, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	return failed(errors.Join(err, p.Shutdown(drain)))
}

// announceAndWait says when the servers are ready, and returns when ctx ends or one of them fails.
func (a *app) announceAndWait(ctx context.Context, p *server.Process, o *serverOptions) error {
	announce := func(cluster *server.ClusterState) error {
		return a.forgiveClosedPipe(cmp.Or(a.printReady(p, o, cluster), a.printBooted(p.Servers(), o)))
	}
	if p.InCluster() {
		if err := p.WaitInCluster(ctx, announce); !errors.Is(err, server.ErrRetired) {
			return err
		}
		return nil // a supervisor must not start it again
	}
	if err := announce(nil); err != nil {
		return err
	}
	return p.Wait(ctx)
}

// explain adds advice to an error at startup.
func (a *app) explain(err error, o *serverOptions) error {
	if errors.Is(err, server.ErrRetired) { // a supervisor does not restart after an error of usage
		return usagef("%v", err)
	}
	if errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("%w: another server has it: stop that one, or take another address with %s", err, o.addressFlags())
	}
	if errors.Is(err, server.ErrHTTPPort) && errors.Is(err, syscall.EADDRNOTAVAIL) {
		return fmt.Errorf("%w: not an address of this machine: --http or %s names another", err, settings.ExporterHost)
	}
	if o.Broker == nil || errors.Is(err, server.ErrController) {
		return err
	}
	dir := o.Broker.Dir
	if e, ok := errors.AsType[*store.CorruptError](err); ok && filepath.Dir(e.File) == filepath.Join(dir, "config") {
		return err // it says what to do; repair would copy the file as it is
	}
	switch {
	case errors.Is(err, store.ErrLocked):
		holder, herr := store.LockHolder(dir, a.fs)
		if herr != nil || holder == "" { // the holder has exited meanwhile
			return err
		}
		return fmt.Errorf("%s is held by process %s: stop it, or take another directory with --data: %w", dir, holder, store.ErrLocked)
	case errors.Is(err, store.ErrCorrupt):
		return fmt.Errorf("%w: \"gantry store verify %s\" tells more, and \"gantry store repair %s --out NEW\" makes a healthy copy", err, dir, dir)
	}
	return err
}
