package server

import (
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

// TestOwnNameServer: the broker's list of name servers has its own one first,
// once, and at an address that it can connect to.
func TestOwnNameServer(t *testing.T) {
	for _, tc := range []struct {
		own    string
		others []string
		want   []string
	}{
		{"127.0.0.1:9876", nil, []string{"127.0.0.1:9876"}},
		{"127.0.0.1:9876", []string{"10.0.0.1:9876", "127.0.0.1:9876"}, []string{"127.0.0.1:9876", "10.0.0.1:9876"}},
		{"0.0.0.0:9876", []string{"127.0.0.1:9876"}, []string{"127.0.0.1:9876"}},
		{"[::]:9876", nil, []string{"[::1]:9876"}},
		{"10.0.0.2:9876", nil, []string{"10.0.0.2:9876"}},
	} {
		if d := cmp.Diff(tc.want, withOwn(netip.MustParseAddrPort(tc.own), tc.others)); d != "" {
			t.Errorf("%s with %q: %s", tc.own, tc.others, d)
		}
	}
}

func TestBrokerRegistersWithItsOwnNameServer(t *testing.T) {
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
}
