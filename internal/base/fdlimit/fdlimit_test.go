package fdlimit

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
)

// socket is a connection with a given descriptor.
type socket struct {
	net.Conn
	fd     int
	closed atomic.Bool
	from   net.IP
}

func (s *socket) SyscallConn() (syscall.RawConn, error) { return rawSocket{of: s}, nil }
func (s *socket) Close() error                          { s.closed.Store(true); return nil }
func (s *socket) RemoteAddr() net.Addr                  { return &net.TCPAddr{IP: s.from} }

type rawSocket struct {
	syscall.RawConn
	of *socket
}

func (r rawSocket) Control(f func(uintptr)) error {
	if r.of.closed.Load() {
		return net.ErrClosed
	}
	f(uintptr(r.of.fd))
	return nil
}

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
	if c, err := l.Accept(); c != sockets[2] || !sockets[0].closed.Load() || !sockets[1].closed.Load() || sockets[2].closed.Load() {
		t.Errorf("accepted %+v, %v", c, err)
	}
	// Files have taken the numbers in between.
	for i := range 20 {
		c, err := Dialed(&socket{fd: Limit() - 1 - i}, nil)
		if err != nil {
			t.Fatalf("dial %d within a quarter of the reserve: %v", i, err)
		}
		defer c.Close()
	}
	surplus := &socket{fd: first}
	if _, err := Dialed(surplus, nil); !errors.Is(err, ErrReserved) || !surplus.closed.Load() {
		t.Errorf("a dial beyond that quarter: %v", err)
	}
	release()
	if !new(share).admits(&socket{fd: first}, 0) {
		t.Error("a reserve that was released still counts")
	}
	defer Reserve(Limit() - leastReserve)()
	if !new(share).admits(&socket{fd: Limit() - Limit()/4 - 1}, 0) {
		t.Error("the reserve takes more than a quarter of the limit")
	}
}

func TestFavouredConnectionsHaveAShare(t *testing.T) {
	replica, client := net.IP{10, 0, 0, 1}, net.IP{10, 0, 0, 2}
	waiting := &backlog{err: net.ErrClosed}
	l := Listener(waiting)
	Favour(l, func(ip netip.Addr) bool { return replica.Equal(ip.AsSlice()) })
	connect := func(from net.IP) *socket {
		s := &socket{fd: Limit() - 1, from: from}
		waiting.sockets = []*socket{s}
		_, _ = l.Accept() // it closes what it rejects
		return s
	}
	if !connect(client).closed.Load() {
		t.Error("a client has got into the reserve")
	}
	var last *socket
	for i := range listenerShare {
		if last = connect(replica); last.closed.Load() {
			t.Fatalf("connection %d of a replica is refused", i)
		}
	}
	if !connect(replica).closed.Load() {
		t.Error("the share has no bound")
	}
	if last.Close(); connect(replica).closed.Load() {
		t.Error("a closed connection keeps its place")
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
