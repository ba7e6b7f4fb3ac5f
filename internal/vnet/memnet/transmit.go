package memnet

import (
	"bytes"
	"syscall"
	"time"
)

// Linux's intervals of retransmission, and Go's of keep-alive probes.
const (
	firstRetransmission = 200 * time.Millisecond
	lastRetransmission  = 2 * time.Minute
	giveUpAfter         = 15 * time.Minute
	keepAliveInterval   = 15 * time.Second
)

type segmentKind int

const (
	payload segmentKind = iota // without data, a keep-alive probe
	finish
	reset
)

type segment struct {
	kind segmentKind
	data []byte
	due  time.Time
}

// An outbox has the segments of a connection that have not arrived. They arrive in order.
type outbox struct {
	segments []segment
	bytes    int
	timer    *time.Timer   // is set while there are segments
	backOff  time.Duration // until the next retransmission
	lostAt   time.Time     // when the first segment was first lost
}

// sendLocked does not keep the data of s.
func (c *conn) sendLocked(s segment) {
	if c.broken != nil {
		return
	}
	o, delay := &c.out, c.net.delayLocked(c.host, c.peer.host)
	if len(o.segments) == 0 && delay == 0 && c.net.linkLocked(c.host, c.peer.host).drops == 0 {
		c.arriveLocked(s)
		return
	}
	s.data, s.due = bytes.Clone(s.data), time.Now().Add(delay)
	o.segments, o.bytes = append(o.segments, s), o.bytes+len(s.data)
	switch {
	case o.timer == nil:
		o.timer = c.net.afterFunc(delay, c.transmitLocked)
	case len(o.segments) == 1:
		o.timer.Reset(delay)
	}
}

// transmitLocked lets the segments arrive that are due, or retransmits them later.
func (c *conn) transmitLocked() {
	o, now := &c.out, time.Now()
	if len(o.segments) > 0 && c.net.linkLocked(c.host, c.peer.host).drops > 0 {
		if o.backOff == 0 {
			o.lostAt = now
		}
		if now.Sub(o.lostAt) >= giveUpAfter {
			c.breakLocked(syscall.ETIMEDOUT)
			return
		}
		o.backOff = min(max(2*o.backOff, firstRetransmission), lastRetransmission)
		o.timer.Reset(o.backOff)
		return
	}
	o.backOff = 0
	for len(o.segments) > 0 && !o.segments[0].due.After(now) {
		s := o.segments[0]
		o.segments[0] = segment{}
		o.segments, o.bytes = o.segments[1:], o.bytes-len(s.data)
		c.arriveLocked(s)
	}
	if len(o.segments) > 0 {
		o.timer.Reset(o.segments[0].due.Sub(now))
	}
	c.writes.Broadcast()
}

// arriveLocked gives a segment of c to its peer.
func (c *conn) arriveLocked(s segment) {
	to := c.peer
	switch {
	case c.net.linkLocked(c.host, to.host).rejects > 0:
		c.abandonLocked()
	case s.kind == reset:
		to.breakLocked(errReset)
	case s.kind == finish:
		to.eof = to.broken == nil
	case to.broken != nil:
		c.breakLocked(errReset)
	case to.closed:
		to.sendLocked(segment{kind: reset})
	default:
		to.in.Write(s.data)
		if c.net.Tap != nil {
			c.net.Tap(c.addr, to.addr, s.data)
		}
	}
	to.reads.Broadcast()
}

// breakLocked fails the calls on c, once it has read what has arrived.
func (c *conn) breakLocked(why error) {
	if c.broken == nil {
		c.broken = why
	}
	c.out.segments, c.out.bytes = nil, 0
	c.reads.Broadcast()
	c.writes.Broadcast()
}

// abandonLocked breaks c and leaves its peer half open. The peer learns of it from a keep-alive
// probe, unless it writes before.
func (c *conn) abandonLocked() {
	c.breakLocked(errReset)
	c.net.afterFunc(keepAliveInterval, func() { c.peer.sendLocked(segment{}) })
}

// vanishLocked ends c with its machine.
func (c *conn) vanishLocked() {
	c.abandonLocked()
	c.releaseLocked()
}
