package remoting

import (
	"bytes"
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestIdleWorkersStayUntilTheNextSweep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 256
		gate := make(chan struct{})
		m := NewMux()
		m.Handle(func(context.Context, *Conn, *Command) (*Command, error) { <-gate; return nil, nil }, codeEcho)
		s, err := NewServer(ServerOptions{Options: Options{Mux: m}})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		ours, theirs := net.Pipe()
		s.ServeConn(ours)
		if _, err := theirs.Write(bytes.Repeat(request(codeEcho, 0, ""), n)); err != nil {
			t.Error(err)
		}
		synctest.Wait()
		close(gate)
		for _, want := range []int32{n, 0} {
			synctest.Wait()
			if got := s.ep.idle.Load(); got != want {
				t.Errorf("%d idle workers, want %d", got, want)
			}
			time.Sleep(maxSweep)
		}
	})
}
