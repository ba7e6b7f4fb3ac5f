package grpcapi

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"time"

	"github.com/gantrymq/gantry/internal/api/grpctransport"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/certs"
	"github.com/gantrymq/gantry/internal/base/fdlimit"
	"github.com/gantrymq/gantry/internal/base/rawio"
	"github.com/gantrymq/gantry/remoting"
)

// acceptInterval is the wait after a failure of Accept that may pass, such as a lack of descriptors.
const acceptInterval = 100 * time.Millisecond

// Serve accepts connections on l until l fails, or until Drain closes it, which
// is no error. With a config it serves TLS beside plain connections, unless
// tlsRequired closes those.
func (s *Server) Serve(l net.Listener, config *tls.Config, tlsRequired bool) error {
	fdlimit.Charge(l, s.shared.Memory.Quota(), fdlimit.ConnCost, false) // the transport counts the rest, also for TLS
	l = rawListener{l, s.shared.Memory}
	if s.opts.Proxy != remoting.ProxyOff {
		l = s.opts.TrustedProxies.Listener(l, s.opts.Proxy == remoting.ProxyRequired)
	}
	if config != nil {
		config = config.Clone()
		config.NextProtos = []string{"h2"}
		l = certs.TellingListener(l, config, tlsRequired, s.log, s.noteHandshake)
	}
	defer l.Close()
	if !s.addListener(l) {
		return nil
	}
	for {
		nc, err := l.Accept()
		switch {
		case err == nil:
			go s.ServeConn(nc) // Close waits for it in the transport, or that rejects it
		case s.gateway.IsStopping():
			return nil
		case !mayPass(err):
			return err
		default:
			if errors.Is(err, fdlimit.ErrReserved) {
				s.log.Warn("accept failed", "err", err)
			}
			base.Sleep(s.gateway.Stopping(), acceptInterval)
		}
	}
}

func mayPass(err error) bool {
	var temporary interface{ Temporary() bool }
	return errors.As(err, &temporary) && temporary.Temporary()
}

// addListener has Drain close l. It reports false if that has begun.
func (s *Server) addListener(l net.Listener) bool {
	s.listenersMu.Lock()
	defer s.listenersMu.Unlock()
	s.listeners = append(s.listeners, l)
	return !s.gateway.IsStopping()
}

func (s *Server) closeListeners() {
	s.listenersMu.Lock()
	defer s.listenersMu.Unlock()
	for _, l := range s.listeners {
		l.Close()
	}
}

// ServeConn serves a connection that another listener has accepted and, if need be,
// decrypted. It returns when the connection is closed.
func (s *Server) ServeConn(nc net.Conn) {
	if gated, ok := nc.(*GatedConn); ok {
		s.transport.ServeConn(gated.Conn, gated)
	} else {
		s.transport.ServeConn(nc, nil)
	}
}

// A GatedConn is a connection for ServeConn whose calls are rejected while Admit returns an error.
// Admit may wait.
type GatedConn struct {
	net.Conn
	Admit func(context.Context) error
}

// gateOf returns the connection of a call if that is gated, or nil.
func gateOf(c *grpctransport.Call) *GatedConn {
	gated, _ := c.Conn().Value().(*GatedConn)
	return gated
}

// A rawListener accepts connections whose reads and writes bypass the scheduler.
type rawListener struct {
	net.Listener
	memory *base.Budget
}

func (l rawListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	l.memory.LimitSocket(nc)
	return rawio.Wrap(nc), err
}
