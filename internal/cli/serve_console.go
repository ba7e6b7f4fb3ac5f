package cli

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	web "github.com/gantrymq/gantry/internal/admin/console"
	"github.com/gantrymq/gantry/internal/base/certs"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

// consoleTimeout bounds one request of the console to a server.
const consoleTimeout = 5 * time.Second

// consoleOptions are what flags and settings say about the console.
type consoleOptions struct {
	wanted         bool // by --http; the port of the Prometheus exporter has none
	readOnly       bool
	user, password string
}

func (f *serverFlags) consoleSettings(o *serverOptions, src *settings.Source) error {
	c := &o.console
	c.wanted, c.readOnly = f.http != "" && (o.names != nil || o.broker != nil), f.httpReadOnly
	c.user, _ = src.Take(settings.ConsoleUser)
	c.password, _ = src.Take(settings.ConsolePassword)
	switch {
	case (c.user == "") != (c.password == ""):
		return fmt.Errorf("%s and %s go together", settings.ConsoleUser, settings.ConsolePassword)
	case strings.Contains(c.user, ":"):
		return fmt.Errorf("%s: a name with a colon cannot log in", settings.ConsoleUser)
	case strings.HasPrefix(c.password, "${") && strings.HasSuffix(c.password, "}"):
		return fmt.Errorf("%s: variables are not replaced; write the password itself", settings.ConsolePassword)
	}
	return nil
}

// httpUsers returns the users of the HTTP port.
func (o *serverOptions) httpUsers() web.Users {
	users := web.Users{Name: o.console.user, Password: o.console.password}
	if o.access != nil {
		users.Login = func(name, password string, from netip.Addr) (web.Rights, error) {
			caller, err := o.access.Login(name, password, from)
			return caller.CheckRequest, err
		}
	}
	return users
}

// startConsole puts the console on the HTTP port, once the servers run.
func (s *servers) startConsole(o *serverOptions) error {
	if !o.console.wanted {
		return nil
	}
	if !s.http.loopback && !o.httpUsers().Any() {
		o.log.Info("the HTTP port has no console: it needs a loopback address, access control, or consoleUser and consolePassword", "addr", s.http.addr)
		return nil
	}
	dialer := consoleDialer{o.conns, make(map[string]netip.AddrPort)}
	opts := web.Options{
		Client: client.Options{Credentials: o.credentials, Dial: dialer.dial, Timeout: consoleTimeout},
		Users:  o.httpUsers(), ReadOnly: o.console.readOnly, TraceTopic: metadata.TraceTopic, Version: version(), Logger: o.log,
	}
	opts.Host, _, _ = net.SplitHostPort(o.http) // the port listens on it
	if n := s.names.Load(); n != nil {
		own := locally(n.Addr())
		opts.Client.NameServers, dialer.own[own.String()] = []string{own.String()}, own
	}
	if b := s.broker.Load(); b != nil {
		_, port, _ := splitAddress(b.Addr()) // the broker has composed it
		dialer.own[b.Addr()] = locally(netip.AddrPortFrom(b.ListensOn(), uint16(port)))
		opts.Client.NameServers, opts.TraceTopic = o.broker.Config.NameServers, o.broker.Config.TraceTopicName
	}
	c, err := web.New(opts)
	s.http.console.Store(c)
	return err
}

// pages serves the console while there is one, and otherwise hands over to without.
func (h *httpServer) pages(o *serverOptions, without http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch c := h.console.Load(); {
		case c == nil:
			without.ServeHTTP(w, r)
		case o.conns.tlsRequired && !h.loopback && r.TLS == nil:
			http.Error(w, "The console requires TLS: use https:// with this address.", http.StatusForbidden)
		default:
			c.ServeHTTP(w, r)
		}
	}
}

// A consoleDialer reaches the servers of this process where they listen, because the
// address that clients are told may lead through a load balancer or out of a container.
type consoleDialer struct {
	conns connectionOptions
	own   map[string]netip.AddrPort // by the address that clients are told
}

func (d consoleDialer) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	local, own := d.own[addr]
	config, preamble := d.conns.clientTLS, own && d.conns.proxy == remoting.ProxyRequired
	if own {
		addr, config = local.String(), nil
	}
	if own && d.conns.tlsRequired {
		config = d.conns.certs.Client(false)
	}
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	if preamble {
		_, _ = io.WriteString(conn, "PROXY UNKNOWN\r\n") // the first request reports a broken connection
	}
	return certs.Client(ctx, conn, addr, config)
}
