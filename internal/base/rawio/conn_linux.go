package rawio

import (
	"cmp"
	"io"
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// maxReads is the number of reads without a wait from which they go through the
// scheduler: its monitor thread has to be awake to preempt a busy reader.
const maxReads = 8

// A Reader reads one socket.
type Reader struct {
	reads int // since the last wait
}

// Read reads once. The error is unix.EAGAIN if nothing is there.
func (r *Reader) Read(fd uintptr, p []byte) (n int, err error) {
	for err = unix.EINTR; err == unix.EINTR; {
		if r.reads < maxReads {
			r.reads++
			n, err = read(fd, p)
		} else {
			n, err = unix.Read(int(fd), p)
		}
	}
	return n, err
}

// Waits notes that the caller is about to wait for the socket.
func (r *Reader) Waits() { r.reads = 0 }

// A Writer writes one socket. It holds the arguments and results of a write, which would be allocated otherwise.
type Writer struct {
	try    func(fd uintptr) bool
	head   []byte // nil except in TryWriteAll
	pieces [][]byte
	n      int
	err    error
}

// TryWrite writes what the socket takes of pieces at once.
func (w *Writer) TryWrite(socket syscall.RawConn, pieces [][]byte) (int, error) {
	if w.try == nil {
		w.try = func(fd uintptr) bool {
			if w.head != nil {
				w.n, w.err = writeAll(fd, w.head, w.pieces)
			} else {
				w.n, w.err = write(fd, w.pieces)
			}
			return true
		}
	}
	w.pieces, w.n, w.err = pieces, 0, nil
	closed := socket.Write(w.try)
	w.pieces = nil
	return w.n, cmp.Or(closed, w.err)
}

// TryWriteAll is TryWrite of head, which is not empty, and pieces. It offers the socket all their
// bytes, where TryWrite bounds them, and so is for a caller that has to copy what is left.
func (w *Writer) TryWriteAll(socket syscall.RawConn, head []byte, pieces [][]byte) (int, error) {
	w.head = head
	n, err := w.TryWrite(socket, pieces)
	w.head = nil
	return n, err
}

// Wrap returns a TCP connection that reads and writes in this way, and any other as it is.
func Wrap(c net.Conn) net.Conn {
	if t, ok := c.(*net.TCPConn); ok {
		if socket, err := t.SyscallConn(); err == nil {
			wrapped := &conn{Conn: c, socket: socket}
			wrapped.try = wrapped.tryRead
			return wrapped
		}
	}
	return c
}

type conn struct {
	net.Conn
	socket syscall.RawConn
	writer Writer
	piece  [1][]byte

	// These are the arguments and results of a read, which would be allocated otherwise.
	reader Reader
	try    func(fd uintptr) bool
	into   []byte
	n      int
	err    error
}

// Read is for one goroutine at a time.
func (c *conn) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	c.into = p
	ended := c.socket.Read(c.try)
	c.into = nil
	switch {
	case ended != nil:
		return 0, ended
	case c.err != nil:
		return 0, os.NewSyscallError("read", c.err)
	case c.n == 0:
		return 0, io.EOF
	}
	return c.n, nil
}

// tryRead reads once, and reports false if nothing is there.
func (c *conn) tryRead(fd uintptr) bool {
	c.n, c.err = c.reader.Read(fd, c.into)
	if c.err == unix.EAGAIN {
		c.reader.Waits()
	}
	return c.err != unix.EAGAIN
}

// TryWrite implements TryWriter.
func (c *conn) TryWrite(p []byte) (int, error) {
	c.piece[0] = p
	n, err := c.writer.TryWrite(c.socket, c.piece[:])
	c.piece[0] = nil
	return n, err
}

// Write is for one goroutine at a time: it may take two calls.
func (c *conn) Write(p []byte) (int, error) {
	n, err := c.TryWrite(p)
	if err != nil || n == len(p) {
		return n, err
	}
	rest, err := c.Conn.Write(p[n:])
	return n + rest, err
}
