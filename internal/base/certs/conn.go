package certs

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"
)

// Client begins TLS on a connection to addr, and closes it if that fails. With a nil
// config it returns conn.
func Client(ctx context.Context, conn net.Conn, addr string, config *tls.Config) (net.Conn, error) {
	if config == nil {
		return conn, nil
	}
	config = config.Clone()
	host, _, _ := net.SplitHostPort(addr) // The handshake reports a missing name.
	expected, _ := ctx.Value(expectedName{}).(string)
	config.ServerName = cmp.Or(config.ServerName, expected, host)
	if verify := config.VerifyConnection; verify != nil {
		config.VerifyConnection = func(state tls.ConnectionState) error {
			state.ServerName = config.ServerName // crypto/tls leaves IP addresses out
			return verify(state)
		}
	}
	t := tls.Client(conn, config)
	if err := t.HandshakeContext(ctx); err != nil {
		conn.Close()
		return nil, fmt.Errorf("TLS handshake: %w", explainHandshake(err))
	}
	return t, nil
}

type expectedName struct{}

// Expecting returns a context under which Client checks the certificate against name, unless
// that is "", instead of the host in the address.
func Expecting(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, expectedName{}, name)
}

// WithOptionalClients returns a server's config, which may be nil, changed to accept a
// client without a certificate. A certificate that is presented is verified as before.
func WithOptionalClients(config *tls.Config) *tls.Config {
	if config == nil || config.ClientAuth != tls.RequireAnyClientCert {
		return config
	}
	optional := config.Clone()
	optional.ClientAuth = tls.RequestClientCert
	optional.VerifyConnection = func(state tls.ConnectionState) error {
		if len(state.PeerCertificates) == 0 {
			return nil
		}
		return config.VerifyConnection(state)
	}
	return optional
}

const handshakeTimeout = 30 * time.Second

// Listener serves TLS on l, and plain connections too unless required is set. It is
// for protocols in which the client speaks first. Accept returns a *tls.Conn after its
// handshake; a slow client delays no other, and log, which may be nil, is told of
// failed handshakes. With a nil config it rejects TLS, and tells log of that.
func Listener(l net.Listener, config *tls.Config, required bool, log *slog.Logger) net.Listener {
	return TellingListener(l, config, required, log, func(net.Addr, error) {})
}

// TellingListener is Listener, and also calls tell for each failed handshake.
func TellingListener(l net.Listener, config *tls.Config, required bool, log *slog.Logger, tell func(remote net.Addr, err error)) net.Listener {
	ctx, stop := context.WithCancel(context.Background())
	s := &listener{Listener: l, config: config, required: required, log: log, tell: tell, ready: make(chan accepted), closed: ctx.Done(), stop: stop}
	s.running.Go(func() { s.run(ctx) })
	return s
}

type listener struct {
	net.Listener
	config   *tls.Config
	required bool
	log      *slog.Logger
	tell     func(net.Addr, error)
	failures FailureLog

	ready   chan accepted
	closed  <-chan struct{}
	stop    context.CancelFunc
	running sync.WaitGroup
}

type accepted struct {
	conn net.Conn
	err  error
}

func (l *listener) run(ctx context.Context) {
	for ctx.Err() == nil {
		conn, err := l.Listener.Accept()
		if err != nil {
			l.deliver(accepted{err: err}) // the caller decides whether to continue
			continue
		}
		l.running.Go(func() {
			if opened, err := l.open(ctx, conn); err != nil || !l.deliver(accepted{conn: opened}) {
				conn.Close()
			}
		})
	}
}

func (l *listener) deliver(a accepted) bool {
	select {
	case l.ready <- a:
		return true
	case <-l.closed:
		return false
	}
}

func (l *listener) open(ctx context.Context, raw net.Conn) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	keep := context.AfterFunc(ctx, func() { raw.Close() })
	defer keep()
	conn := &PrefixConn{Conn: raw, Prefix: make([]byte, 1)}
	_, err := io.ReadFull(raw, conn.Prefix)
	switch secure := conn.Prefix[0] == HandshakeRecord; {
	case err != nil:
		return nil, err
	case secure && l.config == nil:
		_, _ = io.WriteString(raw, noTLSNotice) // the connection is closed either way
		err = ErrNoTLS
	case secure:
		t := tls.Server(conn, l.config)
		if err = t.Handshake(); err == nil {
			return t, nil
		}
	case l.required && l.config != nil:
		err = ErrPlain
	default:
		return conn, nil
	}
	if !errors.Is(ctx.Err(), context.Canceled) { // as when the listener closes
		l.failures.Note(l.log, raw.RemoteAddr(), raw.LocalAddr(), cmp.Or(ctx.Err(), err))
		l.tell(raw.RemoteAddr(), HandshakeFailure(cmp.Or(ctx.Err(), err)))
	}
	return nil, err
}

// noTLSNotice is no TLS record. Clients report it as a plain response, which a closed
// connection would not tell them.
const noTLSNotice = "HTTP/1.0 400 Bad Request\r\n\r\nThis port has no TLS.\n"

func (l *listener) Accept() (net.Conn, error) {
	select {
	case a := <-l.ready:
		return a.conn, a.err
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.stop()
	defer l.running.Wait()
	return l.Listener.Close()
}

// A PrefixConn is a connection whose first bytes have been read already.
type PrefixConn struct {
	net.Conn
	Prefix []byte
}

// Unwrap implements rawio.Wrapper.
func (c *PrefixConn) Unwrap() net.Conn { return c.Conn }

func (c *PrefixConn) Read(p []byte) (int, error) {
	if len(c.Prefix) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.Prefix)
	c.Prefix = c.Prefix[n:]
	return n, nil
}
