package server

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/cluster/controller"
	"github.com/gantrymq/gantry/internal/cluster/probe"
	"github.com/gantrymq/gantry/internal/rpc/clusterwire"
	"github.com/gantrymq/gantry/internal/rpc/machinewire"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/release"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// A machineServer describes a process of a cluster to the doctor, and to the other machines.
type machineServer struct{ p *Process }

// AddHandlers implements machinewire.Server.
func (m machineServer) AddHandlers(mux *remoting.Mux) {
	mux.Handle(ownreq.Serve(ownreq.GetMachine, m.get))
	for _, code := range []int32{remoting.ReqGetBrokerClusterInfo, remoting.ReqGetControllerMetadata} {
		mux.Wrap(code, func(next remoting.Handler) remoting.Handler {
			return func(ctx context.Context, c *remoting.Conn, req *remoting.Command) (*remoting.Command, error) {
				resp, err := next(ctx, c, req)
				if err == nil && release.IsAsked(req) && m.p.Servers().Controller != nil { // the name server starts first
					machinewire.Mark(resp)
				}
				return resp, err
			}
		})
	}
}

func (m machineServer) get(ctx context.Context, _ *remoting.Conn, q machinewire.Query) (machinewire.Machine, error) {
	s := m.p.Servers()
	if s.Controller == nil {
		return machinewire.Machine{}, remoting.Errorf(remoting.CodeServiceNotAvailable, "this machine is starting; try again")
	}
	own := m.p.describe(s)
	if q.ProbeMillis > 0 {
		limit := time.Duration(min(q.ProbeMillis, machinewire.MaxProbe.Milliseconds())) * time.Millisecond
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		m.p.probePeers(ctx, &own)
	}
	return own, nil
}

// describe returns what the process knows of itself and its peers, without a request to another server.
func (p *Process) describe(s Servers) machinewire.Machine {
	o := &p.opts
	m := p.placeInCluster(s)
	m.Release, m.HasJoined, m.IsStopping = release.Own(), s.Controller.IsAdmitted(), phase(p.phase.Load()) == stopping
	m.Ports = p.ports(s, m.Host)
	if until, ok := p.Lingers(); ok {
		m.LingersMillis = max(time.Until(until).Milliseconds(), 0)
	}
	if o.Access != nil {
		m.User = o.Credentials.AccessKey
	}
	if source := o.Connections.Certs; source != nil {
		validities := source.Validities()
		for _, file := range slices.Sorted(maps.Keys(validities)) {
			m.Certificates = append(m.Certificates, machinewire.Certificate{File: file, Until: validities[file].Until.UnixMilli()})
		}
	}
	if wait := p.awaited.Load(); wait != nil {
		m.WaitsFor = wait.For
		if wait.Why != nil {
			m.WaitsBecause = wait.Why.Error()
		}
	}
	if s.Broker != nil && !m.IsStopping {
		if err := s.Broker.Healthy(); err != nil && !errors.Is(err, store.ErrBusy) { // a busy store recovers by itself
			m.CannotStore = err.Error()
		}
	}
	m.IsFullWitness = o.Controller.Witness && lacksSpace(o.Controller)
	failures := s.Controller.Failures()
	for i := range m.Peers {
		peer := &m.Peers[i]
		for _, port := range peer.Ports {
			if err := failures[port.Addr]; err != nil {
				peer.Links = append(peer.Links, machinewire.LinkOf(port, err))
			}
		}
	}
	return m
}

// controllerSpace is more than a controller needs to replace its files.
const controllerSpace = 1 << 20

// lacksSpace reports whether the disk of a controller is full. A follower writes nothing while the cluster is
// quiet, so it would notice that only in the next election, when its vote is needed.
func lacksSpace(o *controller.Options) bool {
	usage, err := cmp.Or(o.FS, vfs.OS()).DiskUsage(o.Dir)
	return err == nil && usage.Total > 0 && usage.Free < controllerSpace // some file systems report no sizes
}

// placeInCluster returns the machine's host, site, group, list, record and peers.
func (p *Process) placeInCluster(s Servers) machinewire.Machine {
	o := p.opts.Controller
	m := machinewire.Machine{Host: s.Controller.Host(), Site: o.Site, Record: s.Controller.Record()}
	if !o.Witness {
		m.Group = o.OwnBrokers
	}
	given, _ := o.Addresses() // the controller has started with these options
	for _, addr := range given {
		host, _, _ := net.SplitHostPort(addr)
		m.List = append(m.List, host)
	}
	for _, other := range m.Record.Machines {
		peer := machinewire.Peer{Host: other.Host}
		if !other.IsWitness {
			peer.Ports = append(peer.Ports, machinewire.Port{Kind: machinewire.NameServer, Addr: net.JoinHostPort(other.Host, clusterwire.NameServerPort)})
		}
		peer.Ports = append(peer.Ports, machinewire.Port{Kind: machinewire.Controller, Addr: clusterwire.ControllerAt(other.Host)})
		if other.Host != m.Host {
			m.Peers = append(m.Peers, peer)
		}
	}
	return m
}

func atPort(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// ports returns where other hosts reach the servers of this process.
func (p *Process) ports(s Servers, host string) []machinewire.Port {
	var ports []machinewire.Port
	add := func(kind machinewire.PortKind, listener netip.AddrPort) {
		ip := listener.Addr().Unmap()
		if ip.IsUnspecified() || ip == s.Controller.Addr().Addr().Unmap() { // else it is for another network, or for this machine
			ports = append(ports, machinewire.Port{Kind: kind, Addr: atPort(host, int(listener.Port()))})
		}
	}
	if s.NameServer != nil {
		add(machinewire.NameServer, s.NameServer.Addr())
	}
	add(machinewire.Controller, s.Controller.Addr())
	if s.Broker != nil {
		ports = append(ports, s.Broker.Ports()...)
	}
	if s.Relay != nil {
		add(machinewire.Relay, s.Relay.Addr.AddrPort())
	}
	if p.http != nil {
		listener, _ := netip.ParseAddrPort(p.http.addr) // the listener has formatted it
		add(machinewire.HTTP, listener)
	}
	return ports
}

// probePeers replaces what m remembers of its peers by the results of new connections. Only raft's own
// requests carry the list of machines, so a rejection of that list is kept.
func (p *Process) probePeers(ctx context.Context, m *machinewire.Machine) {
	o := &p.opts
	env := probe.Env{Group: m.Group, Client: remoting.Options{Network: o.Network, TLS: o.Connections.ClientTLS, Sign: o.Credentials.Sign}}
	for i, links := range probe.Peers(ctx, env, m.Peers) {
		ofList := slices.DeleteFunc(m.Peers[i].Links, func(l machinewire.Link) bool { return l.Fault != machinewire.OtherList })
		m.Peers[i].Links = append(links, ofList...)
	}
}
