package replica

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
)

// IsReplicaHost reports whether another replica is known to have used ip. It does not block. It decides
// who gets in when descriptors are scarce, and gives no rights.
func (n *Node) IsReplicaHost(ip netip.Addr) bool { return n.group.hosts.has(ip) }

// maxRecentHosts is more than the replicas of any group.
const maxRecentHosts = 16

// recentHosts are the addresses at which replicas were seen last.
type recentHosts struct {
	mu  sync.Mutex
	ips []netip.Addr // the newest first
}

func (h *recentHosts) note(ip netip.Addr) {
	h.mu.Lock()
	defer h.mu.Unlock()
	ip = ip.Unmap()
	others := slices.DeleteFunc(h.ips, func(other netip.Addr) bool { return other == ip })
	h.ips = slices.Insert(others[:min(len(others), maxRecentHosts-1)], 0, ip)
}

// noteMembers notes the members that have an IP address. One that has a name is noted when it connects
// to the replication port.
func (h *recentHosts) noteMembers(v view) {
	for _, addr := range slices.Sorted(maps.Values(v.Members)) {
		if at, err := netip.ParseAddrPort(addr); err == nil {
			h.note(at.Addr())
		}
	}
}

func (h *recentHosts) has(ip netip.Addr) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Contains(h.ips, ip.Unmap())
}
