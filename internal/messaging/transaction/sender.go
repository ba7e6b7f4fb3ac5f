package transaction

import (
	"net/netip"
	"time"
	"unique"

	"github.com/gantrymq/gantry/message"
)

// Several applications may share a producer group, and all gRPC producers of a topic do. Only the
// sender is sure to know a transaction; another application that is asked will roll it back. So a
// half message names its sender, and others are asked only when the sender has gone. gRPC has no
// producer group by which to tell applications apart, so there the others must have the sender's user.

// PropSender is the property of a half message that has the client id of its sender. Checks and the
// committed message lack it, so clients see the properties that they see with RocketMQ.
// Package dedup reads it in the messages of a topic whose window covers ids.
const PropSender = "GANTRY_SENDER"

// PropSenderUser is the property of a half message that has the user of its gRPC sender, if there is one.
// Checks and the committed message lack it too.
const PropSenderUser = "GANTRY_SENDER_USER"

// maxPatience bounds the wait for a sender that is connected but cannot be asked. After a restart of
// their server, some gRPC clients take five minutes to open the stream for checks again.
const maxPatience = 6 * time.Minute

// A Sender is what a half message says about the producer that sent it.
type Sender struct {
	ID   string         // "" if the producer had sent no heartbeat on that connection
	Addr netip.AddrPort // of that connection
	// Restored is for how long this broker has been the master, if it has found the half message
	// in its log. It is negative if the message was sent since then.
	Restored time.Duration
}

// NameSender makes a message, such as a half message from Wrap, name its sender, unless the id does not fit.
func NameSender(half *message.Message, id string) { setIfItFits(half, PropSender, id) }

// NameSenderUser makes a transactional message name the user of its sender, unless the name does not fit.
func NameSenderUser(m *message.Message, user string) { setIfItFits(m, PropSenderUser, user) }

func setIfItFits(m *message.Message, name, value string) {
	named := m.Properties.Set(name, value)
	if message.CheckProperty(name, value) == nil && len(named) <= message.MaxPropertiesSize-copyPadding {
		m.Properties = named
	}
}

// withoutSender returns the properties of a half message without those that name its sender.
func withoutSender(p message.Properties) message.Properties {
	return p.Delete(PropSender).Delete(PropSenderUser)
}

// A senderName is what a half message says about its sender.
type senderName struct {
	id   string
	user string
	addr netip.AddrPort
}

func senderOf(m *message.Message) unique.Handle[senderName] {
	id, _ := m.Properties.Get(PropSender)
	user, _ := m.Properties.Get(PropSenderUser)
	return unique.Make(senderName{id, user, m.BornHost})
}

// whomToAsk returns the func that sends a check of the claimed h, or nil if nobody is to be asked now.
func (t *table) whomToAsk(h *half) func(Check) error {
	group, topic, name := h.group.Value(), h.topic.Value(), h.sender.Value()
	if t.env.FindSender == nil {
		return t.env.findProducer(group, topic, name.user)
	}
	sender := Sender{ID: name.id, Addr: name.addr, Restored: -1}
	if h.restored {
		sender.Restored = time.Since(t.since)
	}
	ask, isExpected := t.env.FindSender(group, topic, sender)
	if ask != nil || isExpected && (h.absentSince.IsZero() || time.Since(h.absentSince) < maxPatience) {
		return ask
	}
	return t.env.findProducer(group, topic, name.user)
}

// findProducer looks for a producer that may be asked in place of a sender. user is that of the sender, or "".
func (env *Env) findProducer(group, topic, user string) func(Check) error {
	if user == "" || env.FindProducerOfUser == nil {
		return env.FindProducer(group, topic)
	}
	return env.FindProducerOfUser(group, topic, user)
}

// HasProducer reports whether a producer is connected that may be asked about a half message of a
// producer group and a topic. half is nil if it could not be read.
func (c *Coordinator) HasProducer(group, topic string, half *message.Ext) bool {
	var user string
	if half != nil {
		user, _ = half.Properties.Get(PropSenderUser)
	}
	return c.env.findProducer(group, topic, user) != nil
}
