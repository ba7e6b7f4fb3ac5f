package machines

import (
	"context"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/rpc/clusterwire"
	"github.com/gantrymq/gantry/internal/rpc/machinewire"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/remoting"
)

// A fakeCluster responds as the machines that it has descriptions of. Other hosts respond as a server
// that is Java's, unless they are silent.
type fakeCluster struct {
	described map[string]machinewire.Machine
	silent    string

	mu      sync.Mutex
	unknown []string // the addresses that were sent a request which they do not know
}

func (c *fakeCluster) invoke(ctx context.Context, addr string, req *remoting.Command) (*remoting.Command, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	m, isMachine := c.described[HostIn(addr)]
	resp := remoting.NewResponse(remoting.CodeSuccess, "")
	switch {
	case HostIn(addr) == c.silent:
		<-ctx.Done()
		return nil, ctx.Err()
	case req.Code == ownreq.GetMachine.Code && isMachine:
		return ownreq.Respond(ownreq.GetMachine, m, nil)
	case req.Code == ownreq.GetMachine.Code:
		c.mu.Lock()
		defer c.mu.Unlock()
		c.unknown = append(c.unknown, addr)
	case isMachine:
		machinewire.Mark(resp)
	}
	return resp, nil
}

func (c *fakeCluster) take(t *testing.T, nameServers ...string) (*Survey, time.Duration) {
	began := time.Now()
	s := Take(t.Context(), Env{NameServers: nameServers, Invoke: c.invoke, Timeout: 5 * time.Second, Network: memnet.New().Host("10.0.0.100")})
	if len(c.unknown) > 0 {
		t.Errorf("%v would record a malformed request", c.unknown)
	}
	return s, time.Since(began)
}

func peer(host string) machinewire.Peer {
	return machinewire.Peer{Host: host, Ports: []machinewire.Port{
		{Kind: machinewire.NameServer, Addr: net.JoinHostPort(host, "9876")}, {Kind: machinewire.Controller, Addr: net.JoinHostPort(host, "9878")},
	}}
}

func TestNameServerWithoutMachinesGetsItsWholeTimeoutOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &fakeCluster{silent: "10.0.0.2"}
		s, took := c.take(t, "10.0.0.1:9876", "10.0.0.2:9876")
		if len(s.Machines)+len(s.Troubles) > 0 || s.HasWaited() || took != 5*time.Second {
			t.Errorf("after %v: %+v", took, s)
		}
		if ctx := s.Avoiding(t.Context()); client.Avoided(ctx, "10.0.0.2:9876") == nil || client.Avoided(ctx, "10.0.0.1:9876") != nil {
			t.Errorf("avoided: %v", s.silent)
		}
	})
}

func TestRollingUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		upgraded := machinewire.Machine{Host: "10.0.0.1", HasJoined: true, Peers: []machinewire.Peer{peer("10.0.0.2"), peer("10.0.0.3")}}
		upgraded.Record = clusterwire.FromList([]string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}, "broker-a")
		c := &fakeCluster{described: map[string]machinewire.Machine{"10.0.0.1": upgraded}, silent: "10.0.0.3"}
		s, took := c.take(t, "10.0.0.1:9876")
		if len(s.Machines) != 3 || took != 2*time.Second {
			t.Fatalf("after %v: %+v", took, s)
		}
		if len(s.Troubles) != 1 || !s.Troubles[0].IsSilent() || !slices.Equal(s.Troubles[0].Hosts, []string{"10.0.0.3"}) {
			t.Errorf("the machine of the earlier release runs, and only the third is silent: %+v", s.Troubles)
		}
	})
}
