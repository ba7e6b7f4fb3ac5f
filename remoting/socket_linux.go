package remoting

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gantrymq/gantry/internal/base/rawio"
)

const (
	maxCrowd = maxReadBuffer / 2 // bytes
	// crowdTime bounds the wait for a crowd. Each timeout that has delayed a request adds
	// vainCost to a debt, which passing time pays off. Above maxDebt the reader does not
	// wait for crowds, so a peer that sends in bursts loses a fifth of its time at worst.
	crowdTime = 2 * time.Millisecond
	vainCost  = 5 * crowdTime
	maxDebt   = 6 * vainCost
	// A crowd that has come, but only after crowdTime/slowShare, is the steady flow of a peer that has
	// paused once. Waiting for such crowds would delay each of its requests from then on.
	slowShare = 6
)

// A socket reads a plain TCP connection in place of net.Conn.Read, which wakes a
// thread for each small request.
//
// When a peer has many requests under way, the reader waits for a crowd: half as
// many bytes as it once found in one read. The other half keeps the peer busy. If
// the peer slows down, waits time out, crowds shrink, and the reader stops waiting.
//
// It belongs to the goroutine that reads, except for tryWrite.
type socket struct {
	conn   *net.TCPConn
	raw    syscall.RawConn
	reader rawio.Reader
	writer rawio.Writer // belongs to the connection's writer
	try    func(fd uintptr) bool

	p      []byte
	n      int
	err    error
	want   int  // bytes that end a wait
	mark   int  // SO_RCVLOWAT: the socket is readable from this many bytes on
	waited bool // nothing was there

	crowd int           // bytes; 0: no waiting for crowds
	time  time.Duration // crowdTime
	since time.Time     // when the wait for a crowd began
	paid  time.Time     // when the debt will be paid off

	onWait func(want int) // for tests
}

// newSocket returns nil for anything but a TCP connection.
func newSocket(src io.Reader) *socket {
	t, ok := src.(*net.TCPConn)
	if !ok {
		return nil
	}
	raw, err := t.SyscallConn()
	if err != nil {
		return nil
	}
	s := &socket{conn: t, raw: raw, mark: 1, time: crowdTime}
	s.try = s.receive
	return s
}

// sawMany notes that one read returned n bytes with many requests.
func (s *socket) sawMany(n int) {
	if n = min(n/2, maxCrowd); n > s.crowd && time.Until(s.paid) <= maxDebt {
		s.crowd = n
	}
}

// read is net.Conn.Read, optionally waiting for a crowd. waited reports that the
// peer has paused.
func (s *socket) read(p []byte, crowd bool) (n int, waited bool, err error) {
	if len(p) == 0 {
		return 0, false, nil
	}
	s.p = p
	if crowd && s.crowd > 0 {
		waited, err = s.readCrowd()
	} else {
		err = s.readAt(1)
		waited = s.waited
	}
	s.p = nil
	switch {
	case err != nil:
		return 0, waited, err
	case s.err != nil:
		return 0, waited, os.NewSyscallError("read", s.err)
	case s.n == 0:
		return 0, waited, io.EOF
	}
	return s.n, waited, nil
}

// readCrowd reads the available bytes, or waits for a crowd. It reports whether that
// was slow or timed out, after which it waits for any byte.
func (s *socket) readCrowd() (none bool, err error) {
	err = s.readAt(s.crowd)
	if s.waited {
		s.conn.SetReadDeadline(time.Time{}) // On a closed connection the next read fails too.
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		if none = s.waited && time.Since(s.since) > s.time/slowShare; none {
			s.crowd /= 2
		}
		return none, err
	}
	if err = s.readAt(1); !s.waited {
		s.waitedInVain(time.Now())
	}
	return true, err
}

// waitedInVain notes a timeout that has delayed a request.
func (s *socket) waitedInVain(now time.Time) {
	debt := max(s.paid.Sub(now), 0) + vainCost
	s.paid, s.crowd = now.Add(debt), s.crowd*3/4
	if debt > maxDebt {
		s.crowd = 0
	}
}

// readAt reads the available bytes, or waits for n of them. For n > 1 it gives up
// after crowdTime.
func (s *socket) readAt(n int) error {
	s.want, s.waited = n, false
	return s.raw.Read(s.try)
}

// receive reads once. It reports false when nothing is there, and is called
// again when something is.
func (s *socket) receive(fd uintptr) bool {
	if s.readNow(fd) {
		return true
	}
	if s.mark != s.want {
		if err := unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVLOWAT, s.want); err == nil {
			s.mark = s.want
		} else if s.mark > 1 {
			s.err = err // waiting might never end
			return true
		}
		if s.readNow(fd) { // bytes that arrived meanwhile raised no event
			return true
		}
	}
	if s.want > 1 {
		s.since = time.Now()
		if s.err = s.conn.SetReadDeadline(s.since.Add(s.time)); s.err != nil {
			return true
		}
	}
	s.waited = true
	s.reader.Waits()
	if s.onWait != nil {
		s.onWait(s.want)
	}
	return false
}

// readNow reads once and reports whether that gave bytes, the end, or an error.
func (s *socket) readNow(fd uintptr) bool {
	s.n, s.err = s.reader.Read(fd, s.p)
	return s.err != unix.EAGAIN
}

// tryWrite writes what the socket takes of pieces at once. s may be nil.
func (s *socket) tryWrite(pieces [][]byte) (n int, err error) {
	if s == nil {
		return 0, nil
	}
	return s.writer.TryWrite(s.raw, pieces)
}

// tryWriteAll is tryWrite for a frame of any size and many pieces.
func (s *socket) tryWriteAll(head []byte, body [][]byte) (n int, err error) {
	return s.writer.TryWriteAll(s.raw, head, body)
}
