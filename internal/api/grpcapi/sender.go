package grpcapi

import (
	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/messaging/transaction"
	"github.com/gantrymq/gantry/message"
)

// nameSender makes the message of a transaction name c, so that brokers ask c about it. Other
// messages stay as they are.
func (c *Client) nameSender(m *message.Message) {
	if m.SysFlag&message.TxPrepared != 0 {
		transaction.NameSender(m, c.memberID())
	}
}

// orSender returns the sender of a half message if it has a stream at this server, and otherwise c.
// A broker may ask any producer of the topic, as Java's does.
func (c *Client) orSender(half *message.Message) *Client {
	id, _ := half.Properties.Get(transaction.PropSender)
	cs := &c.server.clients
	cs.mu.RLock()
	sender := cs.ids[id]
	cs.mu.RUnlock()
	if sender == nil || sender.stream() == nil {
		return c
	}
	return sender
}

// noteProducer takes the type that a client has named for itself.
func (c *Client) noteProducer(t pb.ClientType) {
	if t == pb.ClientType_PRODUCER {
		c.produces.Store(true)
	}
}

// noteRoute takes a topic whose route a producer asks for as one of its own. Settings name only the
// topics that the producer was built with. After a restart of the server, the refresh of a route is
// the only sign of any other topic in which it has an open transaction.
func (c call) noteRoute(topic string) {
	if c.client.produces.Load() && c.caller.May(access.Topic(topic, access.Pub)) {
		_ = c.client.learn(func(r *roles) bool { return r.publish(topic) }) // the next heartbeat reports a failure
	}
}

// HasTerminated reports whether the client has said that it ends.
func (c *Client) HasTerminated() bool { return c.terminated.Load() }
