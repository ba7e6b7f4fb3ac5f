package localaddr

import (
	"net/netip"
	"testing"

	"github.com/gantrymq/gantry/internal/vnet"
)

// TestChooseAddress: the address that clients are told when the broker listens
// on all of them.
func TestChooseAddress(t *testing.T) {
	up := func(name string, addrs ...string) vnet.Interface {
		i := vnet.Interface{Name: name, Up: true}
		for _, a := range addrs {
			i.Addrs = append(i.Addrs, netip.MustParseAddr(a))
		}
		return i
	}
	down := func(i vnet.Interface) vnet.Interface { i.Up = false; return i }
	bridge := func(i vnet.Interface) vnet.Interface { i.Bridge = true; return i }
	lo := up("lo", "127.0.0.1", "::1")
	docker := up("docker0", "172.17.0.1")
	eth := up("eth0", "fe80::1", "192.168.1.5")
	for _, tc := range []struct {
		name       string
		interfaces []vnet.Interface
		want       string
	}{
		{"loopback alone", []vnet.Interface{lo}, "127.0.0.1"},
		{"nothing", nil, "127.0.0.1"},
		{"one", []vnet.Interface{lo, eth}, "192.168.1.5"},
		{"docker0 first", []vnet.Interface{lo, docker, eth}, "192.168.1.5"},
		{"docker0 first and down", []vnet.Interface{lo, down(docker), eth}, "192.168.1.5"},
		{"a bridge of any name", []vnet.Interface{bridge(up("net7", "10.7.0.1")), eth}, "192.168.1.5"},
		{"a network of docker compose", []vnet.Interface{up("br-3a5f0c", "172.18.0.1"), up("veth12", "10.9.0.1"), up("virbr0", "192.168.122.1"), eth}, "192.168.1.5"},
		{"a bridge is better than nothing", []vnet.Interface{lo, docker, down(eth)}, "172.17.0.1"},
		{"IPv4 before IPv6", []vnet.Interface{up("eth0", "2001:db8::5"), up("eth1", "10.0.0.5")}, "10.0.0.5"},
		{"IPv6 alone", []vnet.Interface{lo, up("eth0", "fe80::5", "2001:db8::5")}, "2001:db8::5"},
		{"IPv6 before an IPv4 bridge", []vnet.Interface{docker, up("eth0", "2001:db8::5")}, "2001:db8::5"},
		{"public before private", []vnet.Interface{up("eth0", "10.0.0.5"), up("eth1", "203.0.113.5")}, "203.0.113.5"},
		{"the first of equals", []vnet.Interface{up("eth0", "10.0.0.5"), up("eth1", "192.168.0.5")}, "10.0.0.5"},
		{"self-assigned", []vnet.Interface{up("eth0", "169.254.3.4"), up("eth1", "10.0.0.5")}, "10.0.0.5"},
	} {
		if got := chooseAddress(tc.interfaces).String(); got != tc.want {
			t.Errorf("%s: %s, want %s", tc.name, got, tc.want)
		}
	}
}
