// Package proxied finds the address of a client that connects through a proxy or a load
// balancer. A proxy names it in a PROXY preamble (HAProxy's protocol, versions 1 and 2), or in
// the header X-Forwarded-For or X-Real-IP. A client can send the same, so they count only if
// they come from a trusted network.
package proxied

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// NeedsUsers is the reason for which a server that only its own machine reaches rejects a forwarded request.
const NeedsUsers = "a proxy has forwarded this request, and the server has no users; switch on access control, or start the server with --no-auth to let everybody in"

// IsHeader reports whether a header with this name shows that a proxy has forwarded a request.
func IsHeader(name string) bool {
	name = strings.ToLower(name)
	return name == "forwarded" || name == "via" || name == "x-real-ip" || strings.HasPrefix(name, "x-forwarded-")
}

// Networks are those of the trusted proxies.
type Networks []netip.Prefix

func (n Networks) contains(addr netip.Addr) bool {
	return slices.ContainsFunc(n, func(p netip.Prefix) bool { return p.Contains(addr.Unmap().WithZone("")) })
}

// MaySendPreamble reports whether the preamble of a peer counts. If n is nil, any does.
func (n Networks) MaySendPreamble(peer netip.Addr) bool { return n == nil || n.contains(peer) }

// Client returns the address of the client whose request came from peer. header returns the
// values of a header by its name in lower case. The port is 0 if the proxy names none.
//
// Each proxy appends its own peer to X-Forwarded-For, so the client is the last address there
// that is not a trusted proxy's; the client may have made up those before it. A proxy that
// sets only one of the two headers passes on the other as the client wrote it. Nothing tells
// which is the true one, so headers that disagree are an error.
func (n Networks) Client(peer netip.AddrPort, header func(name string) []string) (netip.AddrPort, error) {
	if !n.contains(peer.Addr()) {
		return peer, nil
	}
	forwarded, err := n.lastHops(header("x-forwarded-for"))
	if err != nil {
		return peer, fmt.Errorf("X-Forwarded-For of the proxy %s: %w", peer.Addr(), err)
	}
	named, err := n.lastHops(header("x-real-ip"))
	switch {
	case err != nil:
		return peer, fmt.Errorf("X-Real-IP of the proxy %s: %w", peer.Addr(), err)
	case len(forwarded) == 0 && len(named) == 0:
		return peer, nil
	case len(forwarded) == 0:
		return named[0], nil
	case len(named) > 0 && !slices.ContainsFunc(forwarded, func(hop netip.AddrPort) bool { return hop.Addr() == named[0].Addr() }):
		return peer, fmt.Errorf("X-Forwarded-For and X-Real-IP name different clients; let the proxy %s set both", peer.Addr())
	}
	return forwarded[len(forwarded)-1], nil
}

// lastHops parses lists of addresses from their end, up to the first that is not trusted.
func (n Networks) lastHops(lists []string) (hops []netip.AddrPort, err error) {
	if len(lists) == 0 {
		return nil, nil
	}
	for _, text := range slices.Backward(strings.Split(strings.Join(lists, ","), ",")) {
		hop, err := parseHop(strings.TrimSpace(text))
		if err != nil {
			return nil, err
		}
		hops = append(hops, hop)
		if !n.contains(hop.Addr()) {
			break
		}
	}
	return hops, nil
}

// parseHop parses an address with or without a port.
func parseHop(text string) (netip.AddrPort, error) {
	addr, err := netip.ParseAddr(text)
	hop := netip.AddrPortFrom(addr, 0)
	if err != nil {
		if hop, err = netip.ParseAddrPort(text); err != nil {
			return netip.AddrPort{}, fmt.Errorf("%.64q is no IP address", text)
		}
	}
	return netip.AddrPortFrom(hop.Addr().Unmap().WithZone(""), hop.Port()), nil
}
