package doctor

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/namesrv"
	"github.com/gantrymq/gantry/remoting"
)

// This file lets a rig live in the bubble's time: no clock is shifted, applications continue working,
// and the doctor has its default options.

func (r *rig) live() *rig {
	r.present.Store(true)
	return r
}

func (r *rig) examineLive() Report {
	r.Helper()
	return must(Examine(r.Context(), r.Admin, Options{}))(r)
}

// every calls do at an interval until the test ends.
func (r *rig) every(interval time.Duration, do func()) {
	var running sync.WaitGroup
	running.Go(func() { base.Every(r.Context().Done(), interval, do) })
	r.Cleanup(running.Wait)
}

// produce has a producer of the group shop send a message to a topic at an interval. Its sends may fail.
func (r *rig) produce(topic string, interval time.Duration, properties ...string) {
	p := must(client.NewProducer(r.connect(client.Options{ClientID: "till"}), client.ProducerOptions{Group: "shop"}))(r)
	r.every(interval, func() {
		_, _ = p.Send(r.Context(), &message.Message{Topic: topic, Body: []byte("x"), Properties: message.NewProperties(properties...)})
	})
}

// consume is join with the usual interval between rebalances.
func (r *rig) consume(id string, o options) *client.Consumer {
	o.RebalanceInterval = 20 * time.Second
	return r.join(id, o)
}

// taking returns a listener that needs some time for each message.
func taking(d time.Duration) client.Handler {
	return func(ctx context.Context, _ message.Ext) client.Result {
		base.Sleep(ctx, d)
		return client.Consumed()
	}
}

// A plug is the network of one process. Pulling it closes the connections that the process has made, as SIGKILL does.
type plug struct {
	vnet.Network
	mu     sync.Mutex
	conns  []net.Conn
	pulled bool
}

func (p *plug) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	p.mu.Lock()
	pulled := p.pulled
	p.mu.Unlock()
	if pulled {
		return nil, errors.New("killed")
	}
	conn, err := p.Network.Dial(ctx, network, addr)
	if err == nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.conns = append(p.conns, conn)
	}
	return conn, err
}

func (p *plug) pull() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pulled = true
	for _, conn := range p.conns {
		conn.Close()
	}
}

// startMortal starts a broker, and returns also the func that kills it.
func (r *rig) startMortal(name string, settings ...string) (*broker.Broker, func()) {
	p := &plug{Network: r.network}
	b := r.startBroker(name, func(o *broker.Options) { o.Network = p }, settings...)
	return b, func() {
		time.Sleep(2 * time.Second)
		p.pull()
		r.stop(b)
	}
}

func (r *rig) stop(b *broker.Broker) { r.check(b.Shutdown(context.Background())) }

// second starts broker-b with the topic T.
func (r *rig) second(settings ...string) (b *broker.Broker, kill func()) {
	b, kill = r.startMortal("broker-b", settings...)
	r.topic(b, "T", 2, 2)
	return b, kill
}

// slave starts a slave of broker-a, and waits until it follows.
func (r *rig) slave() (b *broker.Broker, kill func()) {
	b, kill = r.startMortal("broker-a", "brokerId=1", "brokerRole=SLAVE")
	time.Sleep(10 * time.Second)
	return b, kill
}

// restartNameServer runs meanwhile while the name server is down.
func (r *rig) restartNameServer(meanwhile func()) {
	r.check(r.nameServer.Shutdown(context.Background()))
	meanwhile()
	servertest.Start(r, namesrv.Start, namesrv.Options{Listen: r.names, Network: r.network, FS: r.namesFS, Dir: "/names"})
}

func (r *rig) permit(b *broker.Broker, topic string, perm int32) {
	r.check(r.UpdateTopic(r.Context(), b.Addr(), remoting.TopicConfig{TopicName: topic, ReadQueueNums: 2, WriteQueueNums: 2, Perm: perm, TopicFilterType: "SINGLE_TAG"}))
}

func (r *rig) set(b *broker.Broker, setting string) {
	r.check(r.Do(r.Context(), b.Addr(), remoting.ReqUpdateBrokerConfig, nil, []byte(setting+"\n")))
}

// asJava returns a func that asks for routes as RocketMQ's clients do, without saying why.
func (r *rig) asJava() func(topics ...string) {
	c := r.connect(client.Options{})
	return func(topics ...string) {
		for _, topic := range topics {
			_, _ = c.InvokeNameServer(r.Context(), remoting.NewRequest(remoting.ReqGetRouteInfoByTopic, &remoting.RouteInfoRequest{Topic: topic}))
		}
	}
}
