package forward

import (
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

func TestMasterServesItsClientsItself(t *testing.T) {
	withGroup(t, func(t *testing.T, g *group) {
		g.b.lead(2)
		g.want(g.begin(reqStore, "m"), "b")
		if g.b.requests()[0].conn.Forwarded() || len(g.a.requests()) > 0 {
			t.Error("the request has gone through a tunnel")
		}
	})
}

// The member signs the opening of a tunnel. Its rights must not count for the client's requests.
func TestMasterSeesTheClientsAddressAndSignature(t *testing.T) {
	withGroup(t, func(t *testing.T, g *group) {
		g.want(g.begin(reqStore, "signed", "signer", "client"), "a")
		g.want(g.begin(reqRead, "unsigned"), "a")
		got := g.a.requests()
		if got[0].signer != "client" || got[1].signer != "" || got[0].conn != got[1].conn || got[0].conn.RemoteAddr() != g.conn.LocalAddr() {
			t.Errorf("the master has served %v, for the client %v", got, g.conn.LocalAddr())
		}
	})
}

func TestRequestsThatAreNotForwarded(t *testing.T) {
	withGroup(t, func(t *testing.T, g *group) {
		took := g.want(g.begin(reqStore, "direct", ownfield.Direct, "true"), "b as a slave")
		g.b.follow("", 1)
		took += g.want(g.begin(reqStore, "no master"), "b as a slave")
		if took > 0 || len(g.a.requests()) > 0 {
			t.Errorf("after %v the master has %v", took, g.a.bodies())
		}
	})
}

func TestBeginForwarding(t *testing.T) {
	withGroup(t, func(t *testing.T, g *group) {
		open := func(client string, epoch int32) remoting.Call {
			req := remoting.NewRequest(remoting.ReqBeginForwarding, &remoting.BeginForwardingRequest{ClientAddr: client, Epoch: epoch})
			req.Ext.Set("signer", "member")
			return must(g.conn.Begin(req))
		}
		const client = "10.9.9.9:1"
		g.want(open("nowhere", 1), "clientAddr is")
		g.b.stranger.Store(true)
		g.want(open(client, 1), "only a replica")
		g.b.stranger.Store(false)
		if took := g.want(open(client, 2), replica.ErrNotMaster.Error()); took < replica.SwitchTime || g.b.refreshes.Load() == 0 {
			t.Errorf("it has waited %v for the epoch, and asked the controller %d times", took, g.b.refreshes.Load())
		}

		early := open(client, 2)
		time.Sleep(time.Second)
		g.b.lead(2)
		g.want(early, "")
		g.want(g.begin(reqStore, "m"), "b")
		g.want(open("10.8.8.8:1", 2), "this connection is a client's already")
		if got := g.b.requests()[0].conn.RemoteAddr().String(); got != client {
			t.Errorf("the request is from %s, want %s", got, client)
		}
	})
}
