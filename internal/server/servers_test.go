package server

import (
	"net/netip"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

func TestOwnListenerIsReachedLocally(t *testing.T) {
	for listens, want := range map[string]string{"0.0.0.0:9876": "127.0.0.1:9876", "[::]:9876": "[::1]:9876", "10.0.0.2:9876": "10.0.0.2:9876"} {
		if got := locally(netip.MustParseAddrPort(listens)).String(); got != want {
			t.Errorf("%s: got %s, want %s", listens, got, want)
		}
	}
}

func TestBrokerRegistersWithItsOwnNameServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for keep, want := range map[bool]int{false: 1, true: 0} {
			o := pairOptions(memfs.New())
			o.KeepNameServers = keep
			p := newProcess(t, o)
			if err := p.Start(t.Context()); err != nil {
				t.Fatal(err)
			}
			if got := p.Servers().NameServer.Stats().Members; got != want {
				t.Errorf("KeepNameServers %v: %d brokers are registered, want %d", keep, got, want)
			}
		}
	})
}
