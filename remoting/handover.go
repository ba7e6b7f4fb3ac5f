package remoting

import (
	"net"
	"slices"

	"github.com/gantrymq/gantry/internal/base/certs"
	"github.com/gantrymq/gantry/internal/base/rawio"
)

// isForGRPC reports whether the next bytes begin HTTP/2 and ServerOptions.GRPC is set.
func (c *Conn) isForGRPC() bool {
	return c.ep.accept.grpc != nil && c.in.fill(1) == nil && c.in.buffered()[0] == h2Preface[0] &&
		c.in.fill(wordLen) == nil && string(c.in.buffered()[:wordLen]) == h2Preface[:wordLen]
}

// handOver stops the timeouts of the connection and lets ServerOptions.GRPC serve it.
func (c *Conn) handOver() error {
	c.handshake.Store(0)
	c.frameSince.Store(0)
	c.active.Store(0)
	c.ep.accept.grpc(&handedConn{certs.PrefixConn{Conn: rawio.Wrap(c.nc), Prefix: slices.Clone(c.in.buffered())}, net.TCPAddrFromAddrPort(c.RemoteAddr())})
	return ErrClosed
}

// A handedConn has the peer's address from the PROXY preamble, if there was one.
type handedConn struct {
	certs.PrefixConn
	remote net.Addr
}

func (h *handedConn) RemoteAddr() net.Addr { return h.remote }
