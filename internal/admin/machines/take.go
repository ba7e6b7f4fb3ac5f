package machines

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/clusterwire"
	"github.com/gantrymq/gantry/internal/rpc/machinewire"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/release"
	"github.com/gantrymq/gantry/internal/rpc/rosterwire"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/remoting"
)

// Env is what a survey needs of a client.
type Env struct {
	NameServers []string
	Invoke      call.Invoker
	Timeout     time.Duration // of one request of Invoke
	Network     vnet.Network
}

// patience returns how long the survey continues after the first response of a machine. That is 2 s, so that
// a command ends within 3 s while a machine is silent. It grows with a timeout that is longer than the usual 5 s.
func (env Env) patience() time.Duration {
	return min(env.Timeout, max(2*time.Second, env.Timeout*2/5))
}

// A taker collects the responses. Each response may start further requests.
type taker struct {
	Env
	ctx          context.Context
	startTimeout func() // is called for each response of a machine
	running      sync.WaitGroup

	mu       sync.Mutex
	started  map[string]bool // what has been asked, so that nothing is asked twice
	told     map[string]*machinewire.Machine
	attempts []attempt
	result   *Survey
}

// An attempt is a Sighting from Here whose machine may not be known yet.
type attempt struct {
	machinewire.Link
	broker string // the name under which a name server lists the address
}

// Take surveys the machines of the name servers in env.
func Take(ctx context.Context, env Env) *Survey {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	t := &taker{
		Env: env, ctx: ctx, started: make(map[string]bool), told: make(map[string]*machinewire.Machine),
		result: &Survey{silent: make(map[string]error), hosts: make(map[string]string), ips: make(map[string][]netip.Addr)},
	}
	timeout := sync.OnceValue(func() *time.Timer { return time.AfterFunc(env.patience(), cancel) })
	t.startTimeout = func() { timeout() }
	for _, addr := range env.NameServers {
		t.ask(machinewire.Port{Kind: machinewire.NameServer, Addr: addr})
	}
	t.running.Wait()
	timeout().Stop()
	t.listMachines()
	t.addSightings()
	t.result.judge()
	return t.result
}

// once runs a job in the background, unless one with that name has been started.
func (t *taker) once(name string, job func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.started[name] {
		t.started[name] = true
		t.running.Go(job)
	}
}

// ask sends a name server or a controller a request that all servers know, and continues if it is a machine's.
func (t *taker) ask(port machinewire.Port) {
	t.once(port.Addr, func() {
		req := rosterwire.Request()
		if port.Kind == machinewire.Controller {
			req = remoting.NewRequest(remoting.ReqGetControllerMetadata, nil)
		}
		resp, err := t.Invoke.Call(t.ctx, port.Addr, release.Ask(req), nil)
		t.note(port, "", err)
		if err != nil || !machinewire.IsMarked(resp.Ext) {
			return
		}
		t.startTimeout()
		if port.Kind == machinewire.NameServer {
			t.askListedBrokers(resp)
		}
		t.askForDescription(port.Addr)
	})
}

// askListedBrokers finds the silent ones among the brokers that later requests would wait for.
func (t *taker) askListedBrokers(listing *remoting.Command) {
	var info remoting.ClusterInfo
	roster, err := rosterwire.Decode(listing.Ext.Value(ownfield.Roster))
	if err != nil || remoting.DecodeBody(listing.Body, &info) != nil {
		return // whoever needs the listing reports that
	}
	for name, group := range info.BrokerAddrTable {
		for _, addr := range group.BrokerAddrs {
			t.askBroker(name, addr)
		}
	}
	if roster == nil {
		return
	}
	for _, b := range roster.Brokers {
		for _, m := range only(b.Members, func(m rosterwire.Member) bool { return m.Gone == rosterwire.Unseen }) {
			t.askBroker(b.Name, m.Addr)
		}
	}
}

func (t *taker) askBroker(name, addr string) {
	t.once(addr, func() {
		_, err := t.Invoke(t.ctx, addr, remoting.NewRequest(remoting.ReqGetBrokerConfig, nil)) // any response will do
		t.note(machinewire.Port{Kind: machinewire.Broker, Addr: addr}, name, err)
	})
}

// askForDescription first asks for what the machine has in memory, so that a probe which takes too long loses nothing.
func (t *taker) askForDescription(addr string) {
	m, err := ownreq.GetMachine.Call(t.ctx, t.Invoke, addr, machinewire.Query{})
	if !t.keep(addr, &m, err) {
		return
	}
	t.once("machine "+m.Host, func() {
		t.follow(&m)
		probed, err := ownreq.GetMachine.Call(t.ctx, t.Invoke, addr, machinewire.Query{ProbeMillis: t.patience().Milliseconds() * 3 / 4})
		if err == nil {
			t.mu.Lock()
			defer t.mu.Unlock()
			t.told[m.Host] = &probed
		}
	})
}

// keep stores the description that has come from addr, and reports whether there is one.
func (t *taker) keep(addr string, m *machinewire.Machine, err error) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err != nil {
		t.result.Refusal = cmp.Or(t.result.Refusal, err)
		return false
	}
	t.result.hosts[addr] = m.Host
	t.told[m.Host] = cmp.Or(t.told[m.Host], m)
	return true
}

// follow tries the other ports of a machine, and asks the machines that it names.
func (t *taker) follow(m *machinewire.Machine) {
	t.lookUp(m.Host)
	for _, addr := range t.NameServers {
		t.lookUp(HostIn(addr))
	}
	for _, port := range m.Ports {
		switch {
		case port.Kind == machinewire.Controller:
			t.ask(port)
		case port.Kind == machinewire.Broker:
			t.askBroker(m.Group, port.Addr)
		case port.Kind.IsForClients() && !port.IsTaken && HostIn(port.Addr) == m.Host:
			t.dial(port)
		}
	}
	for _, peer := range m.Peers {
		t.lookUp(peer.Host)
		for _, port := range peer.Ports {
			t.ask(port)
		}
	}
}

func (t *taker) dial(port machinewire.Port) {
	t.once(port.Addr, func() {
		conn, err := t.Network.Dial(t.ctx, "tcp", port.Addr)
		if err == nil {
			conn.Close()
		}
		t.note(port, "", err)
	})
}

// lookUp lets HostOf recognize a machine under another name than that in the list.
func (t *taker) lookUp(host string) {
	t.once("host "+host, func() {
		ips, _ := t.Network.LookUp(t.ctx, host) // connecting reports a name without an address
		t.mu.Lock()
		defer t.mu.Unlock()
		for _, ip := range ips {
			t.result.ips[host] = append(t.result.ips[host], ip.Unmap())
		}
	})
}

// silence is the timeout of a request that the end of the survey has cancelled.
type silence struct {
	addr   string
	waited time.Duration
}

func (e silence) Error() string {
	return fmt.Sprintf("no response from %s within %v", e.addr, e.waited)
}
func (e silence) Unwrap() error { return context.DeadlineExceeded }

func (t *taker) note(port machinewire.Port, broker string, err error) {
	if errors.Is(err, context.Canceled) {
		err = silence{port.Addr, t.patience()}
	}
	link := machinewire.LinkOf(port, err)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.attempts = append(t.attempts, attempt{link, broker})
	if link.Fault == machinewire.Silent && !port.Kind.IsForClients() {
		t.result.silent[port.Addr] = err
	}
}

// listMachines puts the machines into the result. What a machine says of itself beats what others say of it.
func (t *taker) listMachines() {
	s := t.result
	addPorts := func(host string, ports ...machinewire.Port) {
		for _, port := range ports {
			s.hosts[port.Addr] = cmp.Or(s.hosts[port.Addr], host)
		}
	}
	var newest clusterwire.Record
	for _, host := range slices.Sorted(maps.Keys(t.told)) {
		m := t.told[host]
		s.Machines, s.Refusal = append(s.Machines, &Machine{Host: host, Site: m.Site, Group: m.Group, Told: m}), nil
		addPorts(host, m.Ports...)
		if m.Record.Generation > newest.Generation {
			newest = m.Record
		}
	}
	for _, host := range slices.Sorted(maps.Keys(t.told)) {
		record := t.told[host].Record
		if newest.IsStored() { // a machine that was cut off may still name one that has been retired
			record = newest
		}
		for _, peer := range t.told[host].Peers {
			entry, isMember := record.Machine(peer.Host)
			if !isMember {
				continue
			}
			m := s.Machine(peer.Host)
			if m == nil {
				m = &Machine{Host: peer.Host, Site: entry.Site, Group: entry.Group}
				s.Machines = append(s.Machines, m)
			}
			m.IsRetiring, m.namedBy = entry.IsRetiring, append(m.namedBy, host)
			addPorts(peer.Host, peer.Ports...)
			if entry.Broker != "" {
				addPorts(peer.Host, machinewire.Port{Addr: entry.Broker})
			}
			for _, link := range peer.Links {
				m.Sightings = append(m.Sightings, Sighting{host, peer.Host, link})
			}
		}
	}
	slices.SortFunc(s.Machines, func(a, b *Machine) int { return strings.Compare(a.Host, b.Host) })
}

// addSightings gives each machine the attempts of this program at its ports.
func (t *taker) addSightings() {
	slices.SortFunc(t.attempts, func(a, b attempt) int { return strings.Compare(a.Addr, b.Addr) })
	for _, a := range t.attempts {
		m := t.result.Machine(t.result.HostOf(a.Addr))
		// Only the machines need the name servers that the user has not given.
		isNeedless := a.Kind == machinewire.NameServer && a.Fault != "" && !slices.Contains(t.NameServers, a.Addr)
		if m != nil && !isNeedless && t.isOwnPort(m, a) {
			m.Sightings = append(m.Sightings, Sighting{Here, m.Host, a.Link})
		}
	}
}

// isOwnPort tells the servers of a machine from other processes on its host.
func (t *taker) isOwnPort(m *Machine, a attempt) bool {
	if t.result.hosts[a.Addr] == m.Host {
		return true
	}
	if a.Kind == machinewire.Broker {
		return a.broker == m.Group
	}
	_, port, _ := net.SplitHostPort(a.Addr) // it has been dialled
	return t.result.hosts[net.JoinHostPort(m.Host, port)] == m.Host
}
