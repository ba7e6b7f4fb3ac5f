package proxy

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/base/proxied"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/remoting"
)

const (
	// readsPreambleVersion is 5.1.4, from which a Java broker believes any PROXY preamble.
	readsPreambleVersion = 441
	// maxUnwritten is far above maxPending, which is what bounds the requests of a lane.
	maxUnwritten = 128 << 20
)

// An upstream is a connection to a broker on behalf of one client.
type upstream struct {
	addr        string
	client      *remoting.Client
	conn        *remoting.Conn
	unanswered  atomic.Int64 // the cost of the errands that wait on it
	knowsRelays bool         // the broker has served GANTRY_BEGIN_RELAYING
}

// close does nothing on nil.
func (u *upstream) close() {
	if u != nil {
		_ = u.client.Close() // it never fails
	}
}

// unreachable is the error of a connection that the broker has not accepted.
type unreachable struct{ error }

// open connects to a broker so that the client gets no right that the relay's address has:
//
//   - The broker of this process gets the client's address with the connection.
//   - A broker that trusts the relay gets it in a PROXY preamble, and so does Java's from 5.1.4.
//   - Any other Gantry broker is told that the connection is relayed, and judges it by no address.
//   - A broker that knows neither is used only if it has no access control, or with LendsRights.
//
// A broker logs a preamble that it does not take as a client's fault, so the relay asks first.
func (s *session) open(broker, addr string) (*upstream, error) {
	ctx, cancel := context.WithTimeout(context.Background(), lookUpTimeout)
	defer cancel()
	r := s.relay
	if _, known := r.takesPreamble.Load(addr); known || addr == inProcess {
		named, _, err := s.begin(ctx, broker, addr, true)
		if _, down := errors.AsType[unreachable](err); err == nil || down || addr == inProcess {
			return named, err
		}
		r.takesPreamble.Delete(addr)
	}
	plain, resp, err := s.begin(ctx, broker, addr, false)
	if _, down := errors.AsType[unreachable](err); down {
		return nil, err
	}
	usable, tryPreamble := false, true // a broker that requires a preamble has closed the connection
	if err == nil {
		usable, tryPreamble, err = r.judge(ctx, plain, resp)
	}
	if tryPreamble {
		named, _, failure := s.begin(ctx, broker, addr, true)
		if failure == nil {
			plain.close()
			r.takesPreamble.Store(addr, true)
			return named, nil
		}
		err = cmp.Or(err, failure)
	}
	if !usable {
		plain.close()
		return nil, err
	}
	if errors.Is(err, errWouldInherit) {
		r.failures.Note(r.log, slog.LevelWarn, addr, "clients of remotingListenPort have the permissions of this proxy's address at a broker", "broker", broker, "addr", addr, "err", err)
	}
	return plain, nil
}

// judge reads the response to GANTRY_BEGIN_RELAYING on a connection without a preamble. It reports
// whether that connection may be used, and whether to try one with a preamble first. With
// LendsRights, a connection may be used in spite of errWouldInherit.
func (r *Relay) judge(ctx context.Context, plain *upstream, resp *remoting.Command) (usable, tryPreamble bool, err error) {
	switch {
	case resp.Code == remoting.CodeSuccess:
		var h remoting.BeginRelayingResponse
		err := remoting.DecodeHeader(resp.Ext, &h)
		return err == nil && !h.TakesPreamble, h.TakesPreamble, err
	case isTransient(resp):
		return false, false, resp.Err()
	}
	req := remoting.NewRequest(remoting.ReqGetBrokerConfig, nil)
	if sign := r.opts.Cluster.Client.Sign; sign != nil {
		req = sign(req)
	}
	config, err := plain.conn.Invoke(ctx, req)
	readsPreamble := resp.Language == remoting.LanguageJava && resp.Version >= readsPreambleVersion
	switch {
	case err != nil:
		return false, false, err
	case !showsAccessControl(config):
		return true, readsPreamble, nil
	case r.opts.LendsRights:
		return true, readsPreamble, errWouldInherit
	}
	return false, true, errWouldInherit
}

// begin connects, with the client's address if named is set, and sends GANTRY_BEGIN_RELAYING. Any
// response shows that a preamble was believed, since a broker closes the connection otherwise.
func (s *session) begin(ctx context.Context, broker, addr string, named bool) (*upstream, *remoting.Command, error) {
	r, from := s.relay, s.conn.RemoteAddr()
	from = netip.AddrPortFrom(from.Addr().WithZone(""), from.Port())
	opts := r.opts.Cluster.Client
	opts.Sign, opts.Mux, opts.Limits = nil, s.fromBroker(broker), remoting.Limits{MaxQueued: maxUnwritten, MaxQueuedTotal: maxUnwritten}
	var preamble []byte
	if named {
		preamble = proxied.Preamble(from, s.conn.LocalAddr().Port())
	}
	opts.Dial = dialWith(opts, preamble)
	switch {
	case addr == inProcess:
		opts.TLS, opts.TLSFor = nil, nil
		opts.Dial = func(context.Context, string, string) (net.Conn, error) { return r.opts.Local.pipeFrom(from), nil }
	case r.opts.withholdsRights() && !s.hasCertificate(): // the relay's certificate must not let a stranger in
		opts = withoutCertificate(opts, nil)
	}
	up := &upstream{addr: addr, client: remoting.NewClient(opts)}
	var resp *remoting.Command
	var err error
	if up.conn, err = up.client.Conn(ctx, addr); err == nil {
		h := remoting.BeginRelayingRequest{ClientAddr: from.String(), RelayAddr: r.Advertised(s.conn.LocalAddr().Addr())}
		resp, err = up.conn.Invoke(ctx, ownreq.New(ownreq.BeginRelaying, h))
	}
	if err != nil {
		up.close()
		return nil, nil, err
	}
	up.knowsRelays = resp.Code == remoting.CodeSuccess
	return up, resp, nil
}

// hasCertificate reports whether the relay has checked a certificate of the client.
func (s *session) hasCertificate() bool {
	state := s.conn.TLS()
	return state != nil && len(state.PeerCertificates) > 0
}

// dialWith returns the Dial of opts, changed to begin a connection with a preamble unless that is nil.
func dialWith(opts remoting.ClientOptions, preamble []byte) func(context.Context, string, string) (net.Conn, error) {
	dial := opts.Dial
	if dial == nil {
		dial = vnet.OrOS(opts.Network).Dial
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		nc, err := dial(ctx, network, addr)
		if err != nil {
			return nil, unreachable{err}
		}
		if preamble != nil {
			if _, err := nc.Write(preamble); err != nil {
				return nil, errors.Join(err, nc.Close())
			}
		}
		return nc, nil
	}
}

// pipeFrom returns a connection to the broker, which sees it come from a client's address.
func (l *LocalBroker) pipeFrom(client netip.AddrPort) net.Conn {
	ours, theirs := net.Pipe()
	l.Serve(&pipeEnd{theirs, net.TCPAddrFromAddrPort(client)})
	return ours
}

type pipeEnd struct {
	net.Conn
	remote net.Addr
}

func (p *pipeEnd) RemoteAddr() net.Addr { return p.remote }
