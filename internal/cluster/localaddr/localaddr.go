// Package localaddr chooses the address by which other machines reach this one.
package localaddr

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/vnet"
)

// Advertised returns the host that clients are told when a server listens on bind: bind itself
// or, when it stands for all addresses, the address of this machine that RocketMQ would choose
// for brokerIP1. That is the loopback address if there is no other.
func Advertised(n vnet.Network, bind string) (string, error) {
	ip, err := netip.ParseAddr(bind)
	if bind != "" && (err != nil || !ip.IsUnspecified()) {
		return bind, nil
	}
	interfaces, err := n.Interfaces()
	if err != nil {
		return "", fmt.Errorf("find the address of this machine: %w", err)
	}
	return chooseAddress(interfaces).String(), nil
}

// bridgeNames begin the names of interfaces that are made for containers and
// virtual machines.
var bridgeNames = []string{"docker", "br-", "virbr", "veth", "vmnet", "vboxnet", "podman", "cni", "cali", "flannel", "lxc", "lxdbr", "kube"}

// chooseAddress returns the best address of interfaces, loopback when there is
// no other.
func chooseAddress(interfaces []vnet.Interface) netip.Addr {
	type candidate struct {
		addr netip.Addr
		cost int
	}
	var found []candidate
	for _, i := range interfaces {
		bridge := i.Bridge || slices.ContainsFunc(bridgeNames, func(prefix string) bool { return strings.HasPrefix(i.Name, prefix) })
		for _, a := range i.Addrs {
			if !i.Up || a.IsLoopback() || a.IsLinkLocalUnicast() || a.IsUnspecified() || a.IsMulticast() {
				continue
			}
			c := candidate{addr: a}
			for n, worse := range []bool{a.IsPrivate(), !a.Is4(), bridge} {
				if worse {
					c.cost |= 1 << n
				}
			}
			found = append(found, c)
		}
	}
	if len(found) == 0 {
		return netip.AddrFrom4([4]byte{127, 0, 0, 1})
	}
	return slices.MinFunc(found, func(a, b candidate) int { return cmp.Compare(a.cost, b.cost) }).addr
}
