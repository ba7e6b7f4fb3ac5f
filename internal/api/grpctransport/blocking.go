package grpctransport

import (
	"strings"
	"time"

	"golang.org/x/net/http2"

	"github.com/gantrymq/gantry/internal/base/rawio"
)

// Most gRPC libraries serve their connections on threads of their own, and so reply to a ping whatever the
// application does. Node.js has one thread for both. While its application works, the library is silent,
// and it runs the application as soon as a call has ended, before it replies to the ping that follows.
//
// For such a peer, silence is no sign of a broken connection, and two rules change:
//
//   - The ping of a tracked response comes before the trailers, which are withheld until its ack. The
//     application gets nothing before the trailers, so it cannot have a response whose ping was not
//     acknowledged. That costs a round trip, which is why other peers get the trailers at once.
//   - The connection is not closed for silence. TCP finds out when the peer's machine has gone, because a
//     kernel responds for a process that is busy, also once its socket is full.

// maxBlocked is how long such a peer may be silent. No message can be invisible for longer.
const maxBlocked = 12 * time.Hour

// sharesItsThread reports whether the library with this user agent runs on the application's thread.
func sharesItsThread(userAgent string) bool { return strings.Contains(userAgent, "grpc-node") }

// MayBlock reports whether the client makes no calls and replies to nothing while its application works.
func (c *Call) MayBlock() bool { return c.mayBlock }

// blocking is what a connection keeps for a peer that may block. Conn.mu guards it.
type blocking struct {
	peerMayBlock bool
	withheld     []withheldEnd // in the order of their pings
}

// A withheldEnd is a response that is queued completely, except for its trailers.
type withheldEnd struct {
	id       uint32
	ping     uint64
	queuedAt time.Time
}

// isBehindProxyLocked reports whether the peer of the connection is a proxy, and not the call's client.
func (c *Call) isBehindProxyLocked() bool { return c.forwarded || c.conn.oneShot }

// IsForwarded reports whether the call has a header that proxies add.
func (c *Call) IsForwarded() bool { return c.forwarded }

// notePeerLocked learns from a new call whether the peer may block.
func (c *Conn) notePeerLocked(call *Call) {
	if call.mayBlock && !call.isBehindProxyLocked() {
		c.peerMayBlock = true
	}
}

// isDeadLocked reports whether the connection is closed after so much silence.
func (c *Conn) isDeadLocked(silence time.Duration) bool {
	if silence < maxSilence {
		return false
	}
	return !c.peerMayBlock || silence >= maxBlocked || rawio.IsUnreachable(c.nc, maxSilence)
}

// withholdEndLocked reports whether the trailers of a call have to wait, and then asks for the ping that
// they wait for.
func (c *Call) withholdEndLocked() bool {
	needsPing := c.out.report != nil && c.mayBlock && !c.isBehindProxyLocked()
	if !needsPing || c.out.confirmed {
		return false
	}
	conn := c.conn
	conn.withheld = append(conn.withheld, withheldEnd{id: c.id, ping: conn.pings + 1, queuedAt: time.Now()})
	conn.holdLocked(trackedCost)
	conn.owesPing = true
	if conn.out == nil { // the data has left already, so no write is due that the ping could end
		conn.pingForArrivalLocked()
	}
	return true
}

// takeWithheldLocked removes the first withheld response. It returns its call, or nil if that was aborted.
func (c *Conn) takeWithheldLocked() *Call {
	id := c.withheld[0].id
	c.withheld = c.withheld[1:]
	c.holdLocked(-trackedCost)
	return c.calls[id]
}

// releaseEndsLocked takes the ack of a ping, and reports whether trailers have waited for it.
func (c *Conn) releaseEndsLocked(ping uint64) (waited bool) {
	for len(c.withheld) > 0 && c.withheld[0].ping <= ping && ping <= c.pings {
		waited = true
		switch call := c.takeWithheldLocked(); {
		case call == nil:
		case call.isLate(c.heard): // the client would drop the response
			c.resetLocked(call.id, http2.ErrCodeCancel)
		default:
			call.out.confirmed = true
			call.endIfQueuedLocked()
		}
	}
	return waited
}

// expireWithheldLocked resets the calls whose ping has not been acknowledged in time. Their client then
// drops what it has of the responses, so those may go to somebody else.
func (c *Conn) expireWithheldLocked(now time.Time) {
	for len(c.withheld) > 0 && now.Sub(c.withheld[0].queuedAt) > ConfirmTime {
		if call := c.takeWithheldLocked(); call != nil {
			call.reportLocked(Unread)
			c.resetLocked(call.id, http2.ErrCodeCancel)
		}
	}
}
