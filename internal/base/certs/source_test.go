package certs

import (
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base/certs/certstest"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
)

func load(t *testing.T, f Files) *Source {
	t.Helper()
	s, err := Load(f)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// echoServer returns a func that reports whether a client gets its byte back. A silent
// client stays connected all the time.
func echoServer(t *testing.T, server *tls.Config, required bool) func(client *tls.Config, name string) bool {
	network := memnet.New().Host()
	raw, err := network.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := Listener(raw, server, required, nil)
	t.Cleanup(func() { l.Close() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			io.CopyN(c, c, 1)
			c.Close()
		}
	}()
	dial := func() net.Conn {
		c, err := network.Dial(t.Context(), "tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	dial()
	return func(client *tls.Config, name string) bool {
		c, err := Client(t.Context(), dial(), name+":1", client)
		if err != nil {
			return false
		}
		io.WriteString(c, "x")
		got, _ := io.ReadAll(c)
		return string(got) == "x"
	}
}

const host = "127.0.0.1"

func TestServerIsVerifiedByAuthorityAndName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cert, key := certstest.Write(t)
		other, _ := certstest.Write(t)
		server := load(t, Files{Cert: cert, Key: key})
		echoes := echoServer(t, server.Server(), false)
		trusting, distrusting := load(t, Files{ServerCA: cert}), load(t, Files{ServerCA: other})
		for what, right := range map[string]bool{
			"plain": echoes(nil, host), "trusted": echoes(trusting.Client(false), host), "other name": !echoes(trusting.Client(false), "127.0.0.2"),
			"other authority": !echoes(distrusting.Client(false), host), "unverified": echoes(distrusting.Client(true), host),
			"own process": echoes(server.Client(false), "127.0.0.2"),
		} {
			if !right {
				t.Errorf("%s: wrong outcome", what)
			}
		}
	})
}

func TestRemovedAuthorityEndsResumedSessionsToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cert, key := certstest.Write(t)
		clientCert, clientKey := certstest.Write(t)
		server := load(t, Files{Cert: cert, Key: key, ClientCA: clientCert})
		echoes := echoServer(t, server.Server().Clone(), true)
		client := load(t, Files{Cert: clientCert, Key: clientKey}).Client(true)
		client.ClientSessionCache = tls.NewLRUClientSessionCache(1)
		if !echoes(client, host) || echoes(nil, host) || echoes(load(t, Files{}).Client(true), host) {
			t.Error("not exactly the client with the certificate is served")
		}
		other, _ := certstest.Write(t)
		os.Rename(other, clientCert)
		if _, err := server.Reload(); err != nil || echoes(client, host) {
			t.Errorf("still served; reload: %v", err)
		}
	})
}

func TestWatchWaitsForAMatchingPair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cert, key := certstest.Write(t)
		s := load(t, Files{Cert: cert, Key: key})
		go s.Watch(t.Context(), slog.New(slog.DiscardHandler))
		first := s.current.Load()
		newCert, newKey := certstest.Write(t)
		os.Rename(newCert, cert)
		if time.Sleep(4 * time.Second); s.current.Load() != first {
			t.Error("a certificate without its key is in use")
		}
		os.Rename(newKey, key)
		if time.Sleep(4 * time.Second); s.current.Load() == first {
			t.Error("not reloaded")
		}
	})
}
