package fdlimit

import (
	"errors"
	"net"
	"os"
	"syscall"
	"testing"
)

// socket is a connection with a given descriptor.
type socket struct {
	net.Conn
	fd     int
	closed bool
}

func (s *socket) SyscallConn() (syscall.RawConn, error) { return rawSocket{fd: s.fd}, nil }
func (s *socket) Close() error                          { s.closed = true; return nil }
func (s *socket) RemoteAddr() net.Addr                  { return new(net.TCPAddr) }

type rawSocket struct {
	syscall.RawConn
	fd int
}

func (r rawSocket) Control(f func(uintptr)) error { f(uintptr(r.fd)); return nil }

// backlog accepts its sockets and then fails with err.
type backlog struct {
	net.Listener
	sockets []*socket
	err     error
}

func (b *backlog) Addr() net.Addr { return new(net.TCPAddr) }

func (b *backlog) Accept() (net.Conn, error) {
	if len(b.sockets) == 0 {
		return nil, b.err
	}
	s := b.sockets[0]
	b.sockets = b.sockets[1:]
	return s, nil
}

func isTemporary(err error) bool {
	t, ok := err.(interface{ Temporary() bool })
	return ok && t.Temporary()
}

func TestConnectionsLeaveTheReserve(t *testing.T) {
	release := Reserve(16)
	defer release()
	first := Limit() - leastReserve - 16
	sockets := []*socket{{fd: first}, {fd: first + 1}, {fd: first - 1}}
	l := Listener(&backlog{sockets: sockets})
	if _, err := l.Accept(); !errors.Is(err, ErrReserved) || !isTemporary(err) {
		t.Errorf("the first refusal is reported as %v", err)
	}
	if c, err := l.Accept(); c != sockets[2] || !sockets[0].closed || !sockets[1].closed || sockets[2].closed {
		t.Errorf("accepted %+v, %v", c, err)
	}
	if _, err := Dialed(&socket{fd: first + 19}, nil); err != nil {
		t.Errorf("a dial into the first quarter of the reserve: %v", err)
	}
	deep := &socket{fd: first + 20}
	if _, err := Dialed(deep, nil); !errors.Is(err, ErrReserved) || !deep.closed {
		t.Errorf("a dial into the second quarter: %v", err)
	}
	release()
	if !fits(&socket{fd: first}, 4) {
		t.Error("a reserve that was released still counts")
	}
	defer Reserve(Limit() - leastReserve)()
	if !fits(&socket{fd: Limit()/2 - 1}, 4) {
		t.Error("the reserve takes more than half of the limit")
	}
}

func TestLackOfMemoryEndsNoListener(t *testing.T) {
	for cause, want := range map[error]bool{syscall.ENOMEM: true, syscall.ENOBUFS: true, syscall.ENFILE: true, syscall.EINVAL: false} {
		_, err := Listener(&backlog{err: os.NewSyscallError("accept", cause)}).Accept()
		if isTemporary(err) != want || !errors.Is(err, cause) {
			t.Errorf("%v: got %v, temporary: %v", cause, err, isTemporary(err))
		}
	}
}
