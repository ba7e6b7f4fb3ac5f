// Package memberaddr finds the address at which a member of a replica group can be reached.
//
// Name servers and controllers know a member by its address for clients, brokerIP1:listenPort.
// Servers may be unable to use it: they may share another network (brokerIP2), or see each other
// through NAT. So that address only serves as the member's name. A [Book] collects the other
// hosts that the member has, and [Book.Dial] connects to whichever works.
//
// Everything here may be used concurrently.
package memberaddr

import (
	"encoding/json"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/remoting"
)

// MaxMembers bounds a list of members, and a Book.
const MaxMembers = 64

const maxAddrLen = 300

// A Member has the known addresses of one broker. Only Addr must be set.
type Member struct {
	Addr   string `json:"addr"`
	HAAddr string `json:"haAddr,omitempty"` // of the replication port
	// From and RegisteredFrom are the source addresses of the member's requests, as this broker
	// and as a name server see them.
	From           netip.Addr `json:"from,omitzero"`
	RegisteredFrom netip.Addr `json:"registeredFrom,omitzero"`
}

// Encode returns the value of ownfield.Members.
func Encode(members ...Member) string {
	data, _ := json.Marshal(members) // texts cannot fail
	return string(data)
}

// Parse returns the valid members in a value of ownfield.Members.
func Parse(text string) (members []Member) {
	if json.Unmarshal([]byte(text), &members) != nil || len(members) > MaxMembers {
		return nil
	}
	return slices.DeleteFunc(members, func(m Member) bool { return !isAddr(m.Addr) || m.HAAddr != "" && !isAddr(m.HAAddr) })
}

func isAddr(addr string) bool { return len(addr) <= maxAddrLen && Host(addr) != "" }

// Host returns the host of host:port, or "".
func Host(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	return host
}

// OnHost returns the port of addr on another host.
func OnHost(host, addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return net.JoinHostPort(host, port)
}

// Hosts returns the distinct hosts of the member. The one that is meant for servers comes first,
// and source addresses, which may belong to a gateway, come last.
func (m Member) Hosts() (hosts []string) {
	add := func(host string) {
		if host != "" && !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	add(Host(m.HAAddr))
	add(Host(m.Addr))
	for _, source := range []netip.Addr{m.From, m.RegisteredFrom} {
		if source.IsValid() {
			add(source.Unmap().String())
		}
	}
	return hosts
}

// Settings returns the settings in a response to GET_BROKER_CONFIG.
func Settings(resp *remoting.Command) (settings remoting.Fields) {
	if parsed, err := remoting.ParseProperties(resp.Body); err == nil && resp.Language == remoting.LanguageGo {
		return parsed
	}
	for line := range strings.Lines(string(resp.Body)) { // Java does not escape the values
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		settings = append(settings, remoting.Field{Name: name, Value: value})
	}
	return settings
}

// AddrOf returns the Addr of the broker that has these settings.
func AddrOf(settings remoting.Fields) string {
	return net.JoinHostPort(settings.Value("brokerIP1"), settings.Value("listenPort"))
}
