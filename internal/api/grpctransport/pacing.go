package grpctransport

import (
	"container/list"
	"strings"

	"golang.org/x/net/http2"
)

// A client that begins many calls at once may send a frame of each in turn, as Java's does. All its requests
// are then incomplete until the last moment, and the server would have to hold the whole burst. So the server
// paces the requests of a connection with flow control, and they arrive one after another:
//
//   - An incomplete request waits in the line of its connection until it is admitted. Requests are admitted
//     in their order, while those that are admitted still have less than the connection's window to send.
//     More would not make the link any faster.
//   - Only an admitted request gets a wider window, and a large one its worker and its loan. So the time that
//     it has for its loan and for its bytes is not spent waiting for other requests of its own client.
//   - The first window of a stream needs no admission, which saves ordinary requests a round trip. When the
//     waiting requests hold too much all the same, the server narrows the connection: it announces a first
//     window that only small requests fit in, and few further streams. HTTP/2 applies the new window to the
//     open streams too. When the burst is over, the server announces its usual settings again.
//
// The server does not enforce the narrow settings, since frames may cross them. A peer that ignores them
// meets the bounds of memory.go.

const (
	// narrowWindow lets heartbeats and acks through, and the prefix that tells the size of any other request.
	narrowWindow = prefixSize + smallRequest
	// narrowStreams is how many calls a narrowed connection may have beside those whose request is complete.
	narrowStreams = 128
)

// A pacer has the incomplete requests of a connection. Conn.mu guards it.
type pacer struct {
	line     list.List // the calls that wait for their admission
	inLine   int       // the bytes that those have received
	expected int       // the bytes that the admitted requests have yet to send; see pace.expected
	narrowed bool
	// keepsStreams says that the peer fails calls when its limit of streams is lowered; see failsExcessCalls.
	keepsStreams bool
}

// failsExcessCalls reports whether the library with this user agent is built on gRPC's C core, as Python's and
// C++'s are. That core lets calls through by the limit of streams that it last knew. If the limit has been
// lowered meanwhile, it fails them with RESOURCE_EXHAUSTED, where other libraries let them wait.
func failsExcessCalls(userAgent string) bool { return strings.Contains(userAgent, "grpc-c/") }

// A pace is the place of one request in the pacer.
type pace struct {
	place    *list.Element // in the line, or nil
	inLine   int           // its share of pacer.inLine
	admitted bool
	size     int // of the message, with its prefix
	// expected is its share of pacer.expected. That is at most half of the connection's window, so that one
	// slow client behind a proxy does not keep the large requests of all others waiting.
	expected int
	moved    bool // bytes have arrived since the last sweep
}

// joinLineLocked is called for an incomplete request of a known size that has not been admitted.
func (c *Call) joinLineLocked(size int) {
	if p := &c.in.pace; p.place == nil {
		p.place, p.size = c.conn.line.PushBack(c), size
	}
}

// updatePaceLocked counts what a request has received, and lets the next ones follow it.
func (c *Call) updatePaceLocked() {
	conn, r := c.conn, &c.in
	missing := r.pace.size - len(r.data)
	if r.pace.admitted && r.skip > 0 {
		missing = r.skip
	}
	switch {
	case r.pace.place == nil && r.pace.expected == 0:
		return
	case missing <= 0 || r.ended:
		c.leavePacerLocked()
		return
	case r.pace.place != nil:
		conn.inLine += len(r.data) - r.pace.inLine
		r.pace.inLine = len(r.data)
	default:
		r.pace.moved = true
		c.expectLocked(min(missing, r.pace.expected))
	}
	conn.admitLocked()
	if conn.holdsTooMuchInLineLocked() {
		conn.narrowLocked()
	}
}

func (c *Call) expectLocked(n int) {
	c.conn.expected += n - c.in.pace.expected
	c.in.pace.expected = n
}

func (c *Call) leaveLineLocked() {
	if p := &c.in.pace; p.place != nil {
		c.conn.line.Remove(p.place)
		c.conn.inLine -= p.inLine
		p.place, p.inLine = nil, 0
	}
}

// leavePacerLocked is called when no more of a request is waited for. Further calls do nothing.
func (c *Call) leavePacerLocked() {
	c.leaveLineLocked()
	if c.in.pace.expected > 0 {
		c.expectLocked(0)
		c.conn.admitLocked()
	}
}

// admitLocked admits as many requests as the link can carry. When memory is short, that is one at a time.
func (c *Conn) admitLocked() {
	m := &c.server.memory
	hasRoom := func() bool { return c.expected == 0 || (c.expected < m.connWindow && m.isHalfFree()) }
	for c.line.Len() > 0 && hasRoom() {
		call := c.line.Front().Value.(*Call)
		call.leaveLineLocked()
		p := &call.in.pace
		p.admitted, p.moved = true, true
		call.expectLocked(min(p.size-len(call.in.data), m.connWindow/2))
		if isLarge(p.size) {
			call.startLargeLocked()
			call.pins++
			c.server.workers.do(call.dispatchLarge)
		} else {
			call.in.wanted = p.size
			call.grantLocked()
		}
	}
}

// holdsTooMuchInLineLocked reports whether the connection has to be narrowed. Many connections may each stay
// below their own limit, so that limit is lower when all together hold much.
func (c *Conn) holdsTooMuchInLineLocked() bool {
	m := &c.server.memory
	if m.isPlentiful() {
		return c.inLine > m.connWindow
	}
	return c.inLine > m.window
}

func (c *Conn) narrowLocked() {
	if c.narrowed {
		return
	}
	c.narrowed = true
	streams := narrowStreams
	for _, call := range c.calls {
		if call.started {
			streams++
		}
	}
	if c.keepsStreams {
		streams = MaxStreams
	}
	c.announceLocked(narrowWindow, min(streams, MaxStreams))
	for _, call := range c.calls { // those that are being read need back what the setting has taken
		call.grantLocked()
	}
}

func (c *Conn) announceLocked(window, streams int) {
	c.queueSettingsLocked(
		http2.Setting{ID: http2.SettingMaxConcurrentStreams, Val: uint32(streams)},
		http2.Setting{ID: http2.SettingInitialWindowSize, Val: uint32(window)},
	)
}

// narrowedByLocked returns by how much the peer's windows are smaller than the server would accept.
func (c *Conn) narrowedByLocked() int {
	if c.narrowed {
		return c.server.memory.window - narrowWindow
	}
	return 0
}

// checkPaceLocked is called by each sweep for each call. A request that has its window and sends nothing
// no longer holds up the line: behind a proxy, the other requests may be those of other clients.
func (c *Call) checkPaceLocked() {
	p := &c.in.pace
	waitsForLoan := isLarge(p.size) && c.in.wanted == 0 && c.in.skip == 0
	if p.expected > 0 && !p.moved && !waitsForLoan {
		c.expectLocked(0)
	}
	p.moved = waitsForLoan
}

// resumePacingLocked ends a sweep. It admits the requests that have got room, and widens the connection
// again when its burst is over.
func (c *Conn) resumePacingLocked() {
	c.admitLocked()
	if c.narrowed && c.expected == 0 {
		c.narrowed = false
		c.announceLocked(c.server.memory.window, MaxStreams)
	}
}
