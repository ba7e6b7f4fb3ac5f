package fdlimit

import (
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

var thisMachine = net.IP{10, 0, 0, 9}

func (s *socket) LocalAddr() net.Addr { return &net.TCPAddr{IP: thisMachine} }

func TestConnectionsStayWithinTheQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		replica, client := net.IP{10, 0, 0, 1}, net.IP{10, 0, 0, 2}
		waiting, quota := &backlog{err: net.ErrClosed}, base.NewQuota(1200)
		l := Listener(waiting)
		Favour(l, func(ip netip.Addr) bool { return replica.Equal(ip.AsSlice()) })
		Charge(l, quota, 100, false)
		var open []*socket
		connect := func(from net.IP, n, want int) {
			t.Helper()
			before := len(open)
			for range n {
				s := &socket{from: from}
				waiting.sockets = []*socket{s}
				if _, _ = l.Accept(); !s.closed.Load() { // it closes what it rejects
					open = append(open, s)
				}
			}
			if got := len(open) - before; got != want {
				t.Errorf("%d connections from %v got in, want %d", got, from, want)
			}
		}
		connect(client, 10, 7)
		connect(replica, 1, 1)
		if IsExtra(l, open[0].RemoteAddr()) || !IsExtra(l, open[7].RemoteAddr()) {
			t.Error("want only the replica's connection to be extra")
		}
		connect(thisMachine, 100, listenerShare-1)
		open[0].Close()
		connect(client, 2, 1)
		for _, s := range open {
			s.Close()
		}
		time.Sleep(2 * recountInterval)
		if used := quota.Stats()[base.ForConnections].Used; used != 0 {
			t.Errorf("closed connections keep %d bytes", used)
		}
	})
}
