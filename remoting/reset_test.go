//go:build unix

package remoting

import (
	"context"
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/vnet"
)

// A pull that crossed the close stalled its queue for 30 s at a Java client of 4.9.8.
func TestShutdownResetsClientsThatMissAClose(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		language Language
		version  int32
		want     error
	}{
		{LanguageJava, Version4_9_4, syscall.ECONNRESET},
		{LanguageJava, CurrentVersion, io.EOF},
		{LanguageGo, Version4_9_4, io.EOF},
	} {
		s := startServerOn(t, vnet.OS(), ServerOptions{})
		cl := s.client(ClientOptions{})
		defer cl.Close()
		conn, err := cl.Conn(t.Context(), s.addr)
		if err == nil {
			_, err = conn.Invoke(t.Context(), &Command{Code: codeEcho, Language: c.language, Version: c.version})
		}
		if err = errors.Join(err, s.Shutdown(t.Context())); err != nil {
			t.Fatal(err)
		}
		<-conn.Context().Done()
		if got := context.Cause(conn.Context()); !errors.Is(got, c.want) {
			t.Errorf("%v %d: the connection ended with %v, want %v", c.language, c.version, got, c.want)
		}
	}
}

// At a Java client of 5.4.0 such a pull stalled its queue for 30 s now and then.
func TestShutdownRefusesARepeatedPull(t *testing.T) {
	bubble(t, ServerOptions{}, func(t *testing.T, s *testServer, nc net.Conn) {
		p := &rawPeer{t: t, nc: nc}
		pull := mustFrame(&Command{Code: ReqPullMessage, Language: LanguageJava, Version: CurrentVersion})
		p.send(pull)
		p.read()
		go s.Shutdown(t.Context())
		synctest.Wait()
		p.send(pull)
		if resp := p.read(); resp.Code != CodeServiceNotAvailable {
			t.Errorf("the repeated pull got %d", resp.Code)
		}
		p.closed()
	})
}
