package gateway

import (
	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/messaging/transaction"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// nameSender makes the message of a transaction name its client, so that brokers ask that client about it. In a topic
// whose window covers ids, any message does, because two clients can make the same id. Other messages stay as they are.
func (c Caller) nameSender(m *message.Message, route Route) {
	switch {
	case m.SysFlag&message.TxPrepared != 0:
		transaction.NameSender(m, c.Client.memberID())
		if user := c.Client.key.User.Name; user != "" {
			transaction.NameSenderUser(m, user)
		}
	case route.Dedup && c.Client.hasTwin():
		transaction.NameSender(m, c.Client.key.ID+" at "+c.From.String())
	case route.Dedup:
		transaction.NameSender(m, c.Client.key.ID)
	}
}

// hasTwin reports whether several producers may have the id of c. The worker threads of Node.js get the same
// client id if they start in the same millisecond. Only their connections tell them apart.
func (c *Client) hasTwin() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.Language() == remoting.LanguageNodeJS && len(c.channels) > 1
}

// orSender returns the sender of a half message if it has a channel at this server, and otherwise c.
// A broker may ask any producer of the topic, as Java's does.
func (c *Client) orSender(half *message.Message) *Client {
	id, _ := half.Properties.Get(transaction.PropSender)
	cs := &c.gateway.clients
	cs.mu.RLock()
	sender := cs.ids[id]
	cs.mu.RUnlock()
	if sender == nil || sender.Channel() == nil {
		return c
	}
	return sender
}

// NoteProducer is called when c has said that it is a producer.
func (c *Client) NoteProducer() { c.produces.Store(true) }

// noteRoute takes a topic whose route a producer asks for as one of its own. Settings name only the
// topics that the producer was built with. After a restart of the server, the refresh of a route is
// the only sign of any other topic in which it has an open transaction.
func (c Caller) noteRoute(topic string) {
	if c.Client.produces.Load() && c.Rights.May(access.Topic(topic, access.Pub)) {
		c.Client.publish(topic)
	}
}

// HasTerminated reports whether the client has said that it ends.
func (c *Client) HasTerminated() bool { return c.terminated.Load() }
