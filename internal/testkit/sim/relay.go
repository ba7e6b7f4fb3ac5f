package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// relaying is the promise that a relay's clients need no other address, and that brokers do not take them for the relay.
const relaying model.Promise = "relaying"

var (
	relayed           = reader{Topic: "Relayed", Group: steady}
	relayedTransacted = reader{Topic: "RelayedTransacted", Group: steady}
)

const relayedProducers = "relayed"

// openRelay gives the proxy a relay, which all brokers trust.
func (c *cluster) openRelay() {
	p := c.proxies[0]
	p.Relay = p.ip + ":8080"
	for _, g := range c.groups {
		for _, b := range g.machines {
			b.TrustedProxy = p.ip
		}
	}
}

// startRelayed starts clients outside, and one producer inside that shares their topic.
func startRelayed(g *group, c *crews) {
	second := g.sendEvery(4, func() (*model.Message, string) {
		m := g.newMessage(relayed)
		m.Producer += "-outside"
		return m, ""
	})
	c.producers.start(worker, g.sendTo(relayed), g.outside(nil, second), g.outside(nil, g.leaveOpen))
	c.consumers.start(worker, g.outside(nil, g.consumeAll(relayed, g.acceptRelayed)), g.outside(nil, g.consumeAll(relayedTransacted, g.accept)))
	c.helpers.start(worker, g.outside(namelessOutcomes(), g.reportAsProducer))
}

// outside returns w for a client that has the relay for its name server, and reaches nothing else. mux may be nil.
func (g *group) outside(mux *remoting.Mux, w work) work {
	relay := g.proxies[0].Relay
	opts := remoting.ClientOptions{Options: remoting.Options{Mux: mux}, Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr != relay {
			g.fail(relaying, fmt.Errorf("a client of the relay was told to connect to %s", addr))
			return nil, errors.New("no route to the host")
		}
		return g.world.Network().Dial(ctx, network, addr)
	}}
	opts.Sign = func(req *remoting.Command) *remoting.Command {
		named := *req
		if req.Code != remoting.ReqEndTransaction { // see namelessOutcomes
			named.Ext = append(remoting.Fields{{Name: "bname", Value: g.name}}, req.Ext...)
		}
		return worker.Sign(&named)
	}
	return func(ctx context.Context, _ *client) {
		c := &client{name: g.newClientName(), rpc: remoting.NewClient(opts), group: g, nameServer: relay}
		defer c.close()
		w(ctx, c)
	}
}

func (g *group) acceptRelayed(_ *client, _ string, r reader, m message.Ext) {
	if from := m.BornHost.Addr().String(); from == g.proxies[0].ip {
		g.fail(relaying, fmt.Errorf("the broker has taken %s for a message of the relay's machine, %s", idOf(m), from))
	}
	g.receive(r, idOf(m))
}

// leaveOpen sends half messages that only a check through the relay can end.
func (g *group) leaveOpen(ctx context.Context, c *client) {
	half := property(message.PropTransactionPrepared, true) + property(message.PropProducerGroup, relayedProducers)
	for g.rest(ctx, 12) {
		m := g.newIndirect(relayedTransacted)
		if rand.IntN(3) == 0 {
			m.ID, m.Readers = model.Unwanted+m.ID, nil
		}
		g.sendBesideFaults(c, m, half+property(message.PropUniqKey, m.ID))
	}
}

// namelessOutcomes answers checks as Apache's Go client does, without the broker's name.
func namelessOutcomes() *remoting.Mux {
	mux := remoting.NewMux()
	mux.Handle(func(_ context.Context, c *remoting.Conn, req *remoting.Command) (*remoting.Command, error) {
		var h remoting.CheckTransactionRequest
		if err := remoting.DecodeHeader(req.Ext, &h); err != nil {
			return nil, err
		}
		end := outcome(h.TransactionID, h.CommitLogOffset, h.TranStateTableOffset, true)
		end.ProducerGroup = relayedProducers
		base.Reached("transaction-is-checked-through-relay")
		return nil, c.InvokeOneway(remoting.NewRequest(remoting.ReqEndTransaction, end))
	}, remoting.ReqCheckTransactionState)
	return mux
}

func (g *group) reportAsProducer(ctx context.Context, c *client) {
	heartbeat := encode(&remoting.Heartbeat{ClientID: "outside@" + g.name, Producers: []remoting.ProducerData{{GroupName: relayedProducers}}})
	for g.rest(ctx, 30) {
		_ = c.ask(c.nameServer, remoting.ReqHeartBeat, nil, heartbeat, nil) // the next one follows
	}
}
