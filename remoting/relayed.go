package remoting

import (
	"net"
	"net/netip"

	"github.com/gantrymq/gantry/internal/base/proxied"
)

// BeginRelayingRequest is the header of 60130 GANTRY_BEGIN_RELAYING. A relay says that all further
// requests on this connection are those of the client at ClientAddr. Only a PROXY preamble makes
// a broker believe that address; without one the connection has no Source from then on.
type BeginRelayingRequest struct {
	ClientAddr string // ip:port
	RelayAddr  string // host:port, as the relay's clients are told
}

func (h *BeginRelayingRequest) fields(v *fieldVisitor) {
	v.optStr("clientAddr", &h.ClientAddr)
	v.optStr("relayAddr", &h.RelayAddr)
}

// BeginRelayingResponse is the header of the response to 60130.
type BeginRelayingResponse struct {
	TakesPreamble bool // see Conn.TakesPreamble
}

func (h *BeginRelayingResponse) fields(v *fieldVisitor) { v.boolean("takesPreamble", &h.TakesPreamble) }

// Source is the address by which the rights of the peer are judged. It is RemoteAddr, or the zero
// value after HideSource.
func (c *Conn) Source() netip.AddrPort {
	if c.hidden.Load() {
		return netip.AddrPort{}
	}
	return c.RemoteAddr()
}

// HideSource says that the peer passes on the requests of a client whose address is not known.
// That client must not get the rights of the peer's address.
func (c *Conn) HideSource() { c.hidden.Store(true) }

// SetRelayed says that the peer is a relay, which must get a response to every request.
func (c *Conn) SetRelayed() { c.relayed.Store(true) }

// TakesPreamble reports whether the server would have believed a PROXY preamble on this
// connection, which has brought none.
func (c *Conn) TakesPreamble() bool {
	peer := addrPort(c.raw.RemoteAddr())
	return !c.inner && c.ep.accept.proxy != ProxyOff && peer == c.RemoteAddr() && proxied.Networks(c.ep.accept.trusted).MaySendPreamble(peer.Addr())
}

// ServeInner is ServeConn for a client of another port of this process, which has read its PROXY
// preamble and ended its TLS. The server asks for neither, and takes nc.RemoteAddr for the client's.
func (s *Server) ServeInner(nc net.Conn) {
	c := newConn(s.ep, nc)
	c.inner = true
	s.serveConn(c)
}
