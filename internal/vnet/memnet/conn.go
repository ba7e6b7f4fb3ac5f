package memnet

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

// Window is how many bytes a connection takes that its peer has not read. Then Write blocks.
const Window = 512 << 10

// slowRead is the most that a read returns under [Host.ReadSlowly].
const slowRead = 1 << 10

const errReset = syscall.ECONNRESET

// A conn is one end of a connection. This file has what the process sees of it, and
// transmit.go what the kernel does.
type conn struct {
	net     *Net
	host    *Host
	process *Process
	addr    netip.AddrPort
	peer    *conn

	in       bytes.Buffer // has arrived and is not read
	eof      bool         // the peer writes no more
	broken   error        // the connection was reset or has timed out
	closed   bool
	shutDown bool // by CloseWrite
	writing  bool // a Write waits; the bytes of two are not mixed

	reads, writes waiters
	out           outbox
}

// waiters are the calls that wait in one direction.
type waiters struct {
	sync.Cond
	deadline time.Time
	alarm    *time.Timer
	alarmAt  time.Time // zero: the alarm is not set
}

func (p *Process) newConnLocked(addr netip.AddrPort) *conn {
	c := &conn{net: p.net, host: p.host, process: p, addr: addr}
	c.reads.L, c.writes.L = &p.net.mu, &p.net.mu
	p.host.conns = append(p.host.conns, c)
	return c
}

// waitLocked waits for a change, at most until the deadline. Servers move deadlines with every
// request, so the alarm is set only for a call that waits, and is moved only to an earlier time.
func (c *conn) waitLocked(w *waiters) {
	if !w.deadline.IsZero() && (w.alarmAt.IsZero() || w.deadline.Before(w.alarmAt)) {
		w.alarmAt = w.deadline
		if w.alarm != nil {
			w.alarm.Reset(time.Until(w.alarmAt))
		} else {
			w.alarm = c.net.afterFunc(time.Until(w.alarmAt), func() {
				w.alarmAt = time.Time{}
				w.Broadcast()
			})
		}
	}
	w.Wait()
}

// endedLocked returns why a call cannot continue waiting in one direction, or nil.
func (c *conn) endedLocked(w *waiters) error {
	switch {
	case c.closed:
		return net.ErrClosed
	case !w.deadline.IsZero() && !time.Now().Before(w.deadline):
		return os.ErrDeadlineExceeded
	}
	return nil
}

func (c *conn) opError(op string, err error) error {
	if errno, ok := err.(syscall.Errno); ok {
		err = os.NewSyscallError(op, errno)
	}
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

func (c *conn) Read(p []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if pause := c.host.readPause; pause > 0 {
		c.net.mu.Unlock()
		time.Sleep(pause)
		c.net.mu.Lock()
		p = p[:min(len(p), slowRead)]
	}
	for {
		switch err := c.endedLocked(&c.reads); {
		case err != nil:
			return 0, c.opError("read", err)
		case c.in.Len() > 0 || len(p) == 0:
			c.peer.writes.Broadcast()
			return c.in.Read(p)
		case c.eof:
			return 0, io.EOF
		case c.broken != nil:
			return 0, c.opError("read", c.broken)
		}
		c.waitLocked(&c.reads)
	}
}

func (c *conn) Write(p []byte) (n int, err error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	first := false // of the calls that wait
	defer func() {
		if first {
			c.writing = false
			c.writes.Broadcast()
		}
	}()
	for {
		switch err := c.endedLocked(&c.writes); {
		case err != nil:
			return n, c.opError("write", err)
		case c.broken != nil:
			return n, c.opError("write", c.broken)
		case c.shutDown:
			return n, c.opError("write", syscall.EPIPE)
		}
		if first || !c.writing {
			if part := min(len(p)-n, Window-c.out.bytes-c.peer.in.Len()); part > 0 {
				c.sendLocked(segment{data: p[n : n+part]})
				n += part
				if n < len(p) {
					continue // the segment may have been rejected, or thrown away
				}
			}
			if n == len(p) {
				return n, nil
			}
			first, c.writing = true, true
		}
		c.waitLocked(&c.writes)
	}
}

// CloseWrite tells the peer that nothing more is written.
func (c *conn) CloseWrite() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.shutDown = true
	c.sendLocked(segment{kind: finish})
	return nil
}

func (c *conn) Close() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.closed {
		return c.opError("close", net.ErrClosed)
	}
	c.closeLocked()
	return nil
}

// closeLocked ends the connection after what was written. If bytes are unread, the peer gets a
// reset, as from Linux.
func (c *conn) closeLocked() {
	if c.closed {
		return
	}
	last := segment{kind: finish}
	if c.in.Len() > 0 {
		last.kind = reset
	}
	c.releaseLocked()
	c.sendLocked(last)
}

func (c *conn) releaseLocked() {
	c.closed, c.in = true, bytes.Buffer{}
	c.host.conns = slices.DeleteFunc(c.host.conns, func(other *conn) bool { return other == c })
	for _, w := range []*waiters{&c.reads, &c.writes} {
		if w.alarm != nil {
			w.alarm.Stop()
		}
		w.Broadcast()
	}
	c.peer.writes.Broadcast()
}

func (c *conn) setDeadline(w *waiters, t time.Time) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.closed {
		return c.opError("set", net.ErrClosed)
	}
	w.deadline = t
	if !t.IsZero() && (w.alarmAt.IsZero() || t.Before(w.alarmAt)) {
		w.Broadcast()
	}
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error  { return c.setDeadline(&c.reads, t) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.setDeadline(&c.writes, t) }

func (c *conn) SetDeadline(t time.Time) error {
	if err := c.SetReadDeadline(t); err != nil {
		return err
	}
	return c.SetWriteDeadline(t)
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.addr) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.peer.addr) }
