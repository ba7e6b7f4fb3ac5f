// Package localaddr chooses the address by which other machines reach this one.
package localaddr

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Best returns the address of this machine that RocketMQ would choose for brokerIP1,
// or the loopback address if there is no other.
func Best() (netip.Addr, error) {
	interfaces, err := localInterfaces()
	if err != nil {
		return netip.Addr{}, fmt.Errorf("find the address of this machine: %w", err)
	}
	return chooseAddress(interfaces), nil
}

// networkInterface is what the choice of an address looks at.
type networkInterface struct {
	name   string
	up     bool
	bridge bool // connects containers or virtual machines of this machine
	addrs  []netip.Addr
}

func localInterfaces() ([]networkInterface, error) {
	all, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	var interfaces []networkInterface
	for _, i := range all {
		addrs, err := i.Addrs()
		if err != nil {
			continue // it has gone meanwhile
		}
		_, err = os.Stat(filepath.Join("/sys/class/net", i.Name, "bridge")) // Linux only
		n := networkInterface{name: i.Name, up: i.Flags&net.FlagUp != 0, bridge: err == nil || i.Flags&net.FlagPointToPoint != 0}
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil {
				n.addrs = append(n.addrs, p.Addr().Unmap())
			}
		}
		interfaces = append(interfaces, n)
	}
	return interfaces, nil
}

// bridgeNames begin the names of interfaces that are made for containers and
// virtual machines.
var bridgeNames = []string{"docker", "br-", "virbr", "veth", "vmnet", "vboxnet", "podman", "cni", "cali", "flannel", "lxc", "lxdbr", "kube"}

// chooseAddress returns the best address of interfaces, loopback when there is
// no other.
func chooseAddress(interfaces []networkInterface) netip.Addr {
	type candidate struct {
		addr netip.Addr
		cost int
	}
	var found []candidate
	for _, i := range interfaces {
		bridge := i.bridge || slices.ContainsFunc(bridgeNames, func(prefix string) bool { return strings.HasPrefix(i.name, prefix) })
		for _, a := range i.addrs {
			if !i.up || a.IsLoopback() || a.IsLinkLocalUnicast() || a.IsUnspecified() || a.IsMulticast() {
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
