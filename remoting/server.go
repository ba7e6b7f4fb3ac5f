package remoting

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base/certs"
	"github.com/gantrymq/gantry/internal/base/fdlimit"
	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/base/proxied"
)

// ServerOptions are the options of a Server.
type ServerOptions struct {
	Options

	// TLSRequired closes connections that do not use TLS. By default both
	// are served on the same port, told apart by their first byte. Without
	// TLS in Options, the server has a temporary self-signed certificate.
	TLSRequired bool
	// Proxy says whether connections may begin with a PROXY preamble.
	Proxy ProxyMode
	// TrustedProxies are the networks whose preambles are believed; a
	// preamble from elsewhere closes the connection. nil: all.
	TrustedProxies []netip.Prefix
	// GRPC, if set, serves the connections that speak HTTP/2, after the PROXY
	// preamble and the TLS handshake, and returns when it is done with one. They
	// count against MaxConns; no other limit applies.
	GRPC func(net.Conn)
	// Malformed gets the requests that are rejected for their form; only this module can set it.
	// nil: they are only logged.
	Malformed *malformed.Record
	// OnRefusal, if set, is told of each request that fails for another reason than its form, apart from
	// those of runs. err is the error of Admit, or else an *Error with the code and the remark of the
	// response; the body of req is valid only in the first case. req is nil for a connection that is
	// closed before its first request. OnRefusal must not wait.
	OnRefusal func(c *Conn, req *Command, err error)
}

type acceptOptions struct {
	tls         *tls.Config // by serverTLS
	tlsRequired bool
	proxy       ProxyMode
	trusted     []netip.Prefix
	grpc        func(net.Conn)
	malformed   *malformed.Record
	onRefusal   func(*Conn, *Command, error)
}

// Validate reports options that contradict each other.
func (o ServerOptions) Validate() error {
	if o.TLSRequired && o.TLS == nil {
		return errors.New("remoting: TLS is required, but there is no configuration for it")
	}
	return o.Limits.validate()
}

// A Server answers requests on any number of listeners.
type Server struct {
	ep *endpoint

	mu struct {
		sync.Mutex
		closed    bool
		listeners []net.Listener
	}
	accepting sync.WaitGroup
}

// NewServer returns a server that serves nothing yet. The caller has to call
// Shutdown or Close.
func NewServer(opts ServerOptions) (*Server, error) {
	if err := opts.Validate(); err != nil {
		return nil, err
	}
	s := &Server{ep: newEndpoint(opts.Options)}
	s.ep.accept = acceptOptions{serverTLS(opts.TLS), opts.TLSRequired, opts.Proxy, opts.TrustedProxies, opts.GRPC, cmp.Or(opts.Malformed, new(malformed.Record)), opts.OnRefusal}
	return s, nil
}

// Bounds of the pause after an accept that failed.
const (
	minAcceptPause = 5 * time.Millisecond
	maxAcceptPause = time.Second
)

// Serve accepts connections on l until l fails for good or the server shuts
// down, which closes l and is no error. It may be called for several listeners
// at once. It closes connections that would leave the process too few descriptors
// for its files.
func (s *Server) Serve(l net.Listener) error {
	s.mu.Lock()
	if s.mu.closed {
		s.mu.Unlock()
		l.Close()
		return ErrClosed
	}
	s.mu.listeners = append(s.mu.listeners, l)
	s.accepting.Add(1)
	s.mu.Unlock()
	defer s.accepting.Done()
	defer s.forget(l)
	sparing := fdlimit.Listener(l)
	fdlimit.Charge(sparing, s.ep.opts.Memory.Quota(), fdlimit.ConnCost, s.ep.opts.TLS != nil)
	for pause := time.Duration(0); ; {
		nc, err := sparing.Accept()
		if err == nil {
			pause = 0
			s.ServeConn(nc)
			continue
		}
		if s.isClosed() {
			return nil
		}
		if t, ok := errors.AsType[interface {
			error
			Temporary() bool
		}](err); !ok || !t.Temporary() {
			return fmt.Errorf("accept on %s: %w", l.Addr(), err)
		}
		// For instance too many open files: some will be closed.
		pause = min(max(2*pause, minAcceptPause), maxAcceptPause)
		s.ep.log.Warn("accept failed", "listener", l.Addr(), "pause", pause, "err", err)
		select {
		case <-time.After(pause):
		case <-s.ep.stop:
		}
	}
}

func (s *Server) isClosed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.closed
}

func (s *Server) forget(l net.Listener) {
	s.mu.Lock()
	s.mu.listeners = slices.DeleteFunc(s.mu.listeners, func(other net.Listener) bool { return other == l })
	s.mu.Unlock()
	l.Close() // The accepted connections stay open.
}

// ServeConn serves a connection that the caller has accepted, and returns at
// once. The connection belongs to the server then.
func (s *Server) ServeConn(nc net.Conn) { s.serveConn(newConn(s.ep, nc)) }

func (s *Server) serveConn(c *Conn) {
	if err := s.ep.add(c); err != nil {
		s.ep.log.Debug("connection rejected", "remote", c.RemoteAddr(), "err", err)
		if errors.Is(err, ErrTooManyConns) {
			c.tellRefusal(nil, err)
		}
		c.shut(err)
		return
	}
	go c.serve()
}

// Conns returns the open connections, whose handshakes are complete, in no
// particular order.
func (s *Server) Conns() []*Conn {
	return slices.DeleteFunc(s.ep.all(), func(c *Conn) bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return !c.mu.opened || c.mu.closed
	})
}

// Stats returns the current counts.
func (s *Server) Stats() Stats { return s.ep.stats() }

// stopAccepting closes the listeners.
func (s *Server) stopAccepting() {
	s.mu.Lock()
	s.mu.closed = true
	for _, l := range s.mu.listeners {
		l.Close()
	}
	s.mu.Unlock()
}

// Shutdown ends the server gracefully: it stops accepting, answers new requests
// SERVICE_NOT_AVAILABLE, waits until the running and the held ones are answered
// and the answers written, and closes the connections. When ctx ends first, it
// closes them at once and returns ctx's error; handlers may still run then,
// and Close waits for them.
//
// Answer held requests before calling Shutdown; it waits for them.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stopAccepting()
	err := s.ep.drain(ctx)
	s.accepting.Wait()
	return err
}

// Close closes listeners and connections at once and waits for handlers, whose
// contexts end. It may be called more than once.
func (s *Server) Close() error {
	s.stopAccepting()
	s.ep.closeAll(ErrClosed)
	s.accepting.Wait()
	s.ep.wait()
	return nil
}

// tlsHandshake is the first byte of a TLS connection. A frame begins with 0,
// since its length is below 16 MiB.
const tlsHandshake = 0x16

// open looks at the first bytes of an accepted connection: HTTP, a PROXY
// preamble, TLS, or a frame.
func (c *Conn) open() error {
	if c.client || c.inner {
		return nil
	}
	if err := c.in.fill(1); err != nil {
		return err
	}
	c.handshake.Store(c.ep.clock.Load())
	defer c.handshake.Store(0)
	if a := &c.ep.accept; !a.tlsRequired && a.proxy != ProxyRequired && c.isForGRPC() {
		return c.handOver()
	}
	if err := c.refuseHTTP(); err != nil {
		return err
	}
	if err := c.openProxy(); err != nil {
		return err
	}
	if err := c.in.fill(1); err != nil {
		return err
	}
	if c.in.buffered()[0] != tlsHandshake {
		if c.ep.accept.tlsRequired {
			return errPlain
		}
		if c.isForGRPC() {
			return c.handOver()
		}
		return nil
	}
	return c.openTLS()
}

func (c *Conn) openTLS() error {
	prefix := append([]byte(nil), c.in.buffered()...)
	c.in.r = c.in.w
	t := tls.Server(&certs.PrefixConn{Conn: c.raw, Prefix: prefix}, c.ep.accept.tls)
	if err := t.HandshakeContext(c.ctx); err != nil {
		switch t.ConnectionState().NegotiatedProtocol { // a client that rejects the certificate
		case "h2":
			if c.ep.accept.grpc == nil {
				c.noteWrongPort(errGRPC)
			}
		case "http/1.1":
			c.noteWrongPort(errHTTP)
		}
		if cause := context.Cause(c.ctx); cause == nil || errors.Is(cause, ErrHandshakeTimeout) {
			c.noteHandshake(cmp.Or(cause, err))
		}
		return fmt.Errorf("TLS handshake: %w", err)
	}
	c.mu.Lock()
	c.nc = t
	c.mu.Unlock()
	c.in.from(t)
	c.active.Store(c.ep.clock.Load())
	if t.ConnectionState().NegotiatedProtocol == "h2" && c.isForGRPC() {
		return c.handOver()
	}
	return nil
}

func (c *Conn) openProxy() error {
	mode := c.ep.accept.proxy
	if mode == ProxyOff {
		return nil
	}
	if !proxied.MayBegin(c.in.buffered()[0]) {
		if mode == ProxyRequired {
			return frameErrorf("no PROXY preamble, which is required")
		}
		return nil
	}
	if !proxied.Networks(c.ep.accept.trusted).MaySendPreamble(c.RemoteAddr().Addr()) {
		return frameErrorf("PROXY preamble from %s, which is not trusted", c.RemoteAddr().Addr())
	}
	peer, err := c.in.readProxy()
	if err != nil {
		return noEOF(err)
	}
	if peer.IsValid() {
		c.setRemote(peer)
	}
	return nil
}
