package remoting

import (
	"net"
	"strings"
	"testing"
	"testing/synctest"
)

// Peers whose requests are stuck, in a handler or on the wire, leave room for the
// requests of others.
func TestStuckPeersLeaveRoom(t *testing.T) {
	const total = 1 << 20
	large := strings.Repeat("x", total/16)
	for name, tc := range map[string]struct {
		peers  int
		frames string // of each stuck peer
		body   string // of the request that must be answered
	}{
		"one peer waits for a disk": {1, strings.Repeat(string(request(codeWait, 1, large)), 32), large},
		"many wait for a disk":      {4, strings.Repeat(string(request(codeWait, 1, "")), 200), "small"},
		"many stop within a frame":  {32, string(request(codeEcho, 1, large)[:len(large)]), "small"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newTestServer(t, ServerOptions{Options: Options{Limits: Limits{MaxRequestTotal: total}}})
				defer s.Close()
				send := func(frames []byte) {
					near, far := net.Pipe()
					s.ServeConn(far)
					go near.Write(frames)
					synctest.Wait()
				}
				for range tc.peers {
					send([]byte(tc.frames))
				}
				send(request(codeEcho, 1, tc.body))
				if s.last.Load() == nil {
					t.Errorf("the request waits for the stuck ones: %+v", s.Stats())
				}
			})
		})
	}
}

// A long poll that arrives while memory is short may get the token. Large requests
// need it to be read to their end.
func TestHeldRequestGivesTheTokenBack(t *testing.T) {
	const total = 1 << 20
	bubble(t, ServerOptions{Options: Options{Limits: Limits{MaxRequestTotal: total}}}, func(t *testing.T, s *testServer, p net.Conn) {
		s.ep.requests.used.Add(total - total/reserveShare) // as by frames that have partly arrived
		(&rawPeer{t: t, nc: p}).send(request(codeHold, 1, ""))
		synctest.Wait()
		go p.Write(request(codeEcho, 2, strings.Repeat("x", total/16)))
		synctest.Wait()
		if st := s.Stats(); st.Held != 1 || s.last.Load() == nil {
			t.Errorf("the request waits for the held one: %+v", st)
		}
	})
}
