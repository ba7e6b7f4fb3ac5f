// Package wire has clients that cost a measurement as little as possible. They have no
// goroutine for a request, decode only what they need, and write all requests that are
// ready with one system call. A client belongs to one goroutine, unless it says otherwise.
package wire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"time"
)

// ErrBusy says that a broker has rejected a send that may succeed when it is repeated.
var ErrBusy = errors.New("the broker cannot take the message now")

// A Send is one request with the messages from number First on.
type Send struct {
	ID           int // comes back with the response
	Queue        int // counts from 0, and may exceed the number of queues
	First, Count int
	Stamp        int64 // goes into the first bytes of each body
	// Delay makes a single message a timer. Only the producer of Remoting knows it.
	Delay time.Duration
}

// A Producer speaks the sends of one protocol. One goroutine may call Append and Write
// while another one calls the rest.
type Producer interface {
	// Append appends the request for s.
	Append(dst []byte, s Send) []byte
	// Await returns the ID of the next response. With ErrBusy the ID is valid too.
	Await() (id int, err error)
	Write(b []byte) error
	Buffered() int
	LastRead() time.Time
	Close() error
}

// A Consumer reads messages by one protocol.
type Consumer interface {
	// Receive asks for messages if it has to, and calls got with the bodies of the next
	// response, which may have none. A body is valid during the call.
	Receive(got func(body []byte)) error
	// Settle waits until the broker has confirmed all acknowledgements.
	Settle() error
	LastRead() time.Time
	Close() error
}

const stampSize = 8

// AppendBody appends body, with stamp over its first bytes if it is long enough.
func AppendBody(dst, body []byte, stamp int64) []byte {
	if len(body) < stampSize {
		return append(dst, body...)
	}
	return append(binary.BigEndian.AppendUint64(dst, uint64(stamp)), body[stampSize:]...)
}

// StampOf returns the stamp of a body, or 0 if it is too short for one.
func StampOf(body []byte) int64 {
	if len(body) < stampSize {
		return 0
	}
	return int64(binary.BigEndian.Uint64(body))
}

const (
	firstBuffer = 256 << 10
	maxBuffer   = 256 << 20
)

// A Conn is a connection that returns what it has read without copying it. Those bytes
// are valid until the next call that reads.
type Conn struct {
	// Out is written before the connection waits for more bytes.
	Out []byte

	nc       net.Conn
	timeout  time.Duration
	buf      []byte
	r, w     int // buf[r:w] has not been taken
	lastRead time.Time
}

// NewConn returns a Conn whose reads and writes fail after timeout.
func NewConn(nc net.Conn, timeout time.Duration) *Conn {
	return &Conn{nc: nc, timeout: timeout, buf: make([]byte, firstBuffer)}
}

// Close closes the connection. Any goroutine may call it.
func (c *Conn) Close() error { return c.nc.Close() }

// Buffered returns the number of bytes that were read and not yet taken.
func (c *Conn) Buffered() int { return c.w - c.r }

// LastRead returns when the newest bytes arrived.
func (c *Conn) LastRead() time.Time { return c.lastRead }

// Write writes b at once. Any goroutine may call it.
func (c *Conn) Write(b []byte) error {
	if err := c.nc.SetWriteDeadline(time.Now().Add(c.timeout)); err != nil {
		return err
	}
	_, err := c.nc.Write(b)
	return err
}

// fill reads until n bytes are buffered.
func (c *Conn) fill(n int) error {
	if n < 0 || n > maxBuffer {
		return fmt.Errorf("%v announces a response of %d bytes", c.nc.RemoteAddr(), n)
	}
	for c.Buffered() < n {
		if len(c.Out) > 0 {
			if err := c.Write(c.Out); err != nil {
				return err
			}
			c.Out = c.Out[:0]
		}
		if c.r > 0 {
			c.r, c.w = 0, copy(c.buf, c.buf[c.r:c.w])
		}
		if c.w == len(c.buf) {
			c.buf = append(c.buf, make([]byte, len(c.buf))...)
		}
		if err := c.nc.SetReadDeadline(time.Now().Add(c.timeout)); err != nil {
			return err
		}
		got, err := c.nc.Read(c.buf[c.w:])
		c.w, c.lastRead = c.w+got, time.Now()
		if err != nil && c.Buffered() < n {
			return fmt.Errorf("wait for a response of %v: %w", c.nc.RemoteAddr(), err)
		}
	}
	return nil
}

// Take returns the next n bytes.
func (c *Conn) Take(n int) ([]byte, error) {
	if err := c.fill(n); err != nil {
		return nil, err
	}
	c.r += n
	return c.buf[c.r-n : c.r], nil
}

// Frame returns a length of four bytes together with as many bytes after it.
func (c *Conn) Frame() ([]byte, error) {
	if err := c.fill(4); err != nil {
		return nil, err
	}
	return c.Take(4 + int(min(binary.BigEndian.Uint32(c.buf[c.r:]), maxBuffer)))
}

// Line returns the next line, without its end.
func (c *Conn) Line() ([]byte, error) {
	for {
		if i := bytes.IndexByte(c.buf[c.r:c.w], '\n'); i >= 0 {
			line, err := c.Take(i + 1)
			return bytes.TrimSuffix(line[:i], []byte{'\r'}), err
		}
		if err := c.fill(c.Buffered() + 1); err != nil {
			return nil, err
		}
	}
}
