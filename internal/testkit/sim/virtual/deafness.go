package virtual

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"

	"github.com/gantrymq/gantry/internal/testkit/sim"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/remoting"
)

// controllerChanges are the requests by which a broker changes what the controllers know.
var controllerChanges = []int32{remoting.ReqAlterSyncStateSet, remoting.ReqElectMaster, remoting.ReqApplyBrokerID, remoting.ReqRegisterReplica}

// A deafness is a sim.Deafness that has begun.
type deafness struct {
	sim.Deafness
	lost    func(request string)
	hasLost bool
}

func (m *machine) LoseResponses(how sim.Deafness, lost func(request string)) (undo func()) {
	m.deafness = &deafness{Deafness: how, lost: lost}
	return func() { m.deafness = nil }
}

// A network is that of a process. Its connections to controllers can lose responses.
type network struct {
	vnet.Network
	machine *machine
}

func (n network) Dial(ctx context.Context, kind, addr string) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, kind, addr)
	if err != nil || !strings.HasSuffix(addr, fmt.Sprint(":", sim.ControllerPort)) {
		return conn, err
	}
	return &controllerConn{Conn: conn, machine: n.machine}, nil
}

type controllerConn struct {
	net.Conn
	machine *machine
	// Once the response to request is to be lost, nothing more is read from the connection.
	deafness *deafness
	request  string
}

// Write relies on the client to write whole frames.
func (c *controllerConn) Write(p []byte) (int, error) {
	for rest, d := p, c.machine.deafness; d != nil && c.deafness == nil; {
		req, size, err := remoting.DecodeFrame(rest)
		if err != nil || req == nil {
			break
		}
		// A broker that misses the response to a heartbeat connects again, and is taken for dead.
		if slices.Contains(controllerChanges, req.Code) || d.Lasts && d.hasLost && req.Code != remoting.ReqBrokerHeartbeat {
			c.deafness, c.request = d, remoting.RequestName(req.Code)
		}
		rest = rest[size:]
	}
	return c.Conn.Write(p)
}

func (c *controllerConn) Read(p []byte) (int, error) {
	for {
		n, err := c.Conn.Read(p)
		if c.deafness == nil {
			return n, err
		}
		if err != nil {
			return 0, err
		}
		c.deafness.hasLost = true
		c.tell()
		if c.deafness.Resets {
			return 0, syscall.ECONNRESET
		}
	}
}

func (c *controllerConn) tell() {
	defer outside.Join().Join() // the story goes by the true clock
	c.deafness.lost(c.request)
}
