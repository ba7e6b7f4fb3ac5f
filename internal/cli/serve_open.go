package cli

import (
	"net"
	"strconv"
)

// This file keeps a server from being open to the network by accident.

const usersSettings = `  authenticationEnabled=true
  authorizationEnabled=true
  initAuthenticationUser={"username":"root","password":"${file:root.password}"}
  innerClientAuthenticationCredentials={"accessKey":"servers","secretKey":"${file:servers.password}"}`

const noAuthUsage = "listen on an address other than loopback, or behind a proxy, without users: whoever reaches a port may do everything"

// checkUsers rejects a server that would let other machines in without users, unless --no-auth asks for that.
func (a *app) checkUsers(o *serverOptions, f *serverFlags) error {
	if o.hasUsers && f.noAuth {
		return usagef("--no-auth contradicts the settings, which ask for authentication: remove one of the two")
	}
	// The ports of a container are closed until its user publishes them. The machines of --cluster need theirs open.
	userPublishesPorts := a.disk != nil && f.cluster.machines == nil
	if o.hasUsers || f.noAuth || userPublishesPorts {
		return nil
	}
	for _, p := range o.ports() {
		if isLoopbackHost(canonicalHost(p.addr)) {
			continue
		}
		give := "Give it --config with these lines"
		switch {
		case f.cluster.machines != nil:
			give = "Give each machine --config with these lines"
		case f.isTestServer:
			give = "Give it each of these lines with --set"
		}
		return usagef("other machines could reach %s at %s, so the server needs users. %s:\n%s\nOn a network that you trust, --no-auth waives that",
			p.what, p.addr, give, usersSettings)
	}
	return nil
}

// A serverPort is an address on which a process will listen.
type serverPort struct{ what, addr string }

// ports returns where the process will listen. It leaves out the ports that are always on the broker's host.
func (o *serverOptions) ports() (ports []serverPort) {
	add := func(what, addr string) {
		if addr != "" {
			ports = append(ports, serverPort{what, addr})
		}
	}
	if b := o.Broker; b != nil {
		add("the broker", net.JoinHostPort(b.Config.BindAddress, strconv.Itoa(b.Config.ListenPort)))
		add("the gRPC port", b.GRPCListen)
		add("the replication port", b.Config.HABindAddress)
	}
	if o.NameServer != nil {
		add("the name server", o.NameServer.Listen)
	}
	if o.Controller != nil {
		add("the controller", o.Controller.ListenAddress())
	}
	if o.Proxy != nil {
		add("the proxy", o.Proxy.Listen)
	}
	if o.Relay != nil {
		add("the relay", o.Relay.Listen)
	}
	add("the HTTP port", o.HTTP.Listen)
	return ports
}
