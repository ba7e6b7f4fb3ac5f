package doctor

import (
	"cmp"
	"net"
	"strings"

	"github.com/gantrymq/gantry/internal/rpc/ownfield"
)

// OpenPorts is a broker that listens beyond loopback and asks nobody who they are.
const OpenPorts Cause = "open-ports"

func openPorts(e *exam, s *server) {
	ports := s.runtime[1][ownfield.OpenPorts]
	evidence := textf("It listens on %s, with neither authenticationEnabled nor aclEnable, and requires no client certificate.", strings.ReplaceAll(ports, " ", ", "))
	if host := cmp.Or(s.config["bindAddress"], "0.0.0.0"); !s.isGantry() && !isLoopback(host) && !s.enabled("aclEnable") && !s.enabled("authenticationEnabled") {
		ports = net.JoinHostPort(host, s.config["listenPort"])
		evidence = textf("It listens on %s, with neither authenticationEnabled nor aclEnable. It does not tell whether it requires client certificates.", ports)
	}
	if ports == "" {
		return
	}
	f := Finding{
		Severity: Warning, Broker: s.Name,
		Summary:  textf("Broker %s at %s is open to the network without access control.", s.Name, s.Addr),
		Evidence: []Text{evidence},
		Harm:     textf("Anybody who reaches the port can read, send and delete messages, and change the broker's settings."),
		Remedy:   textf("Restart it with authenticationEnabled, authorizationEnabled and initAuthenticationUser, and create a user for each application. Or set bindAddress to 127.0.0.1."),
		Commands: []string{e.line("user create", "NAME", "--password", "PASSWORD", "--broker", s.Name)},
	}
	if s.isBefore(5, 3) { // it has no users
		f.Remedy, f.Commands = textf("Restart it with aclEnable, and an account for each application in conf/plain_acl.yml. Or close the port with a firewall."), nil
	}
	e.add(f)
}
