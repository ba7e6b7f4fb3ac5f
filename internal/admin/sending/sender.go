// Package sending sends the messages of commands and console. A [Sender] chooses the queue that a message's
// topic and properties call for.
package sending

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/sharding"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A Sender sends messages to the queues that [sharding.Choose] gives them. It remembers what it
// learns about their topics, so it serves one action on one goroutine.
type Sender struct {
	// Note, unless it is nil, is told of each topic that a send has created, or in which a message group may not keep its order.
	Note func(format string, args ...any)
	// HasWholeKeys says that each message has keys, and none with a space, so that they can be arranged for their topic.
	HasWholeKeys bool

	a        *admin.Admin
	producer func() (*client.Producer, error)
	topics   map[string]*sendTopic
	lanes    map[laneKey]*lane
	// goesAlone says that a batch was rejected, so that no further one is made.
	goesAlone bool
}

// A sendTopic is what a Sender knows of a topic while that has one route.
type sendTopic struct {
	route        *client.Route // nil: the topic does not exist
	kind         sharding.Topic
	isHidden     bool  // the servers do not tell this user the kind
	vanished     error // why the route may lack queues, so that keys would move
	takesBatches bool  // it stores them as it does single messages, and has no limit that one could exceed
	hasDelays    bool  // Note has been told of one
	hasGroups    bool  // Note has been told that it is no FIFO topic
	isCreated    bool  // by this Sender; the name servers may not know it yet
}

// NewSender returns a Sender. If p is nil, it sends with the Admin's own producer.
func NewSender(a *admin.Admin, p *client.Producer) *Sender {
	s := &Sender{a: a.Everywhere(), producer: a.Producer, topics: make(map[string]*sendTopic), lanes: make(map[laneKey]*lane)}
	if p != nil {
		s.producer = func() (*client.Producer, error) { return p, nil }
	}
	return s
}

// An Outgoing is a message for SendSome.
type Outgoing struct {
	message.Message
	// HadQueue says that the message was in the queue QueueID. Without a message group or a compaction key, only that
	// queue tells which messages its producer has kept in order. Such a message goes to the queue of the same number.
	HadQueue bool
	// Bodies, unless it is nil, makes this a batch of messages that differ only in these. See BatchLength.
	Bodies [][]byte

	placed []*message.Message // the messages of a part of SendByQueue, as they are sent
}

func (o *Outgoing) isBatch() bool { return o.Bodies != nil || len(o.placed) > 1 }

// Send sends m, and does not change it.
func (s *Sender) Send(ctx context.Context, m *message.Message) (client.SendResult, error) {
	o := s.SendSome(ctx, slices.Values([]Outgoing{{Message: *m}}))[0]
	return o.SendResult, o.Err
}

// begin starts the first try of a message.
func (s *Sender) begin(ctx context.Context, o *Outgoing) (sent flying, err error) {
	sent.message = *o
	p, err := s.producer()
	if err != nil {
		return sent, err
	}
	m, t, choose, err := s.place(ctx, o)
	if err != nil {
		return sent, err
	}
	sent.topic, sent.isFixed = t, choose != nil
	switch {
	case !o.isBatch():
		sent.Sending, err = p.Begin(ctx, &m, choose)
	case o.Bodies != nil:
		sent.Sending, err = p.BeginBatch(ctx, withBodies(m, o.Bodies), choose)
	default:
		sent.Sending, err = p.BeginBatch(ctx, o.placed, choose)
	}
	return sent, err
}

// place returns a message as it is sent, its topic, and the choice of its queue, which is nil if any will do.
func (s *Sender) place(ctx context.Context, o *Outgoing) (m message.Message, t *sendTopic, choose client.Selector, err error) {
	m = o.Message
	// Each broker creates a new topic at its first message. A look-up would leave the producer with the
	// route of the first broker alone, so only an ordered message, which needs the true route, makes one.
	t = s.topics[m.Topic]
	if t == nil || !t.isCreated || t.choose(m.Properties, o.HadQueue).Fixed {
		if t, err = s.topic(ctx, m.Topic); err != nil {
			return m, nil, nil, err
		}
	}
	if s.HasWholeKeys {
		m.Properties = m.Properties.Set(message.PropKeys, strings.Join(t.kind.Arrange(sharding.KeysOf(m.Properties)), " "))
	}
	switch choice := t.choose(m.Properties, o.HadQueue); {
	case choice.Fixed:
		if t.vanished != nil {
			return m, nil, nil, fmt.Errorf("the queue of an ordered message depends on all brokers of topic %s: %v", m.Topic, t.vanished) // not wrapped: there is no partial result
		}
		if choice.Group != "" {
			m.Properties = m.Properties.Set(message.PropShardingKey, choice.Group)
		}
		if !o.HadQueue {
			s.noteNoFIFO(&m, t)
		}
		if t.kind.FIFO && IsDelayed(m.Properties) && !t.hasDelays && s.Note != nil {
			t.hasDelays = true
			s.Note("topic %q is a FIFO topic, but later messages overtake a delayed one", m.Topic)
		}
		choose = choice.Index
	case o.HadQueue:
		queueID := o.QueueID
		choose = func(queues int32) int32 { return queueID % queues }
	}
	return m, t, choose, nil
}

// noteCreation tells of a topic that a successful send has created.
func (s *Sender) noteCreation(ctx context.Context, name string, t *sendTopic) {
	if t.route == nil && !t.isCreated {
		t.isCreated, t.takesBatches = true, true
		if s.Note != nil {
			s.Note("topic %q did not exist, and was created%s", name, catalog.TopicKind.Suggest(ctx, s.a, name))
		}
	}
}

// noteNoFIFO tells of the first message group that is sent to a topic whose groups are unordered by default.
func (s *Sender) noteNoFIFO(m *message.Message, t *sendTopic) {
	if t.kind.FIFO || t.isHidden || t.hasGroups || s.Note == nil || sharding.GroupOf(m.Properties) == "" {
		return
	}
	t.hasGroups = true
	s.Note(`topic %q is not a FIFO topic, so only a consumer group that is ordered gets a message group in order; `+
		`create the group with "gantry group create GROUP --order key", or a topic with "gantry topic create TOPIC --type fifo"`, m.Topic)
}

// IsDelayed reports whether a message asks for a timer or a delay level.
func IsDelayed(p message.Properties) bool {
	r := p.Reserved()
	return r.Timed || r.Delay != "" && r.Delay != "0"
}

func (t *sendTopic) choose(p message.Properties, hadQueue bool) sharding.Choice {
	m := sharding.Message{Group: sharding.GroupOf(p), Keys: sharding.KeysOf(p)}
	m.LiteTopic, _ = p.Get(message.PropLiteTopic)
	kind := t.kind
	switch {
	case hadQueue:
		kind.FIFO = false
		m.Group, _ = p.Get(message.PropShardingKey) // Go's client has chosen the queue for its property by another hash
	case t.isHidden: // this keeps a key in one queue, whatever the topic is
		m.Keys = slices.DeleteFunc(m.Keys, sharding.IsDedupKey)
		kind.Compacted = m.Group == "" && m.LiteTopic == ""
	}
	choice := sharding.Choose(kind, m)
	if key := sharding.DedupKey(p.Reserved().Keys); key != "" && !kind.DedupOff && !hadQueue {
		return choice.OrByIdentity(key)
	}
	return choice
}

// topic asks for the kind of a topic whenever its route has changed.
func (s *Sender) topic(ctx context.Context, name string) (*sendTopic, error) {
	old := s.topics[name]
	if old == nil {
		s.a.Client().RenewRoute(ctx, name) // the client may be much older than the Sender
	}
	route, err := s.a.Client().Route(ctx, name)
	if admin.HasCode(err, remoting.CodeTopicNotExist) {
		err = catalog.TopicKind.Valid(name)
	}
	if err != nil || old != nil && old.route == route {
		return old, err
	}
	t := &sendTopic{route: route, vanished: s.a.CheckVanished(ctx, admin.Reach{Topic: name})}
	if admin.HasCode(t.vanished, remoting.CodeRequestCodeNotSupported) { // a relay does not list the brokers
		t.vanished = nil
	}
	t.hasGroups = old != nil && old.hasGroups
	if route != nil {
		if err := t.readKind(ctx, s.a); err != nil {
			return nil, fmt.Errorf("send to topic %s: %w", name, err)
		}
	}
	s.topics[name] = t
	return t, nil
}

// readKind asks one master after the other. If there is none, the send reports that.
func (t *sendTopic) readKind(ctx context.Context, a *admin.Admin) (failure error) {
	for _, broker := range t.route.Brokers() {
		addr, err := t.route.Master(broker)
		if err != nil {
			continue
		}
		switch config, exists, err := a.TopicConfigForSender(ctx, addr, t.route.Topic, broker); {
		case admin.HasCode(err, remoting.CodeNoPermission), admin.HasCode(err, remoting.CodeRequestCodeNotSupported):
			t.isHidden = true
			return nil
		case err != nil:
			failure = err
		case exists:
			t.kind = sharding.Topic{Compacted: lifetime.IsCompacted(&config), FIFO: metadata.IsFIFO(&config), DedupOff: metadata.IgnoresDedupKeys(&config)}
			t.takesBatches = config.Attributes[metadata.AttrQueueType] != metadata.QueueTypeBatch && metadata.SendLimitOf(config.Attributes) == metadata.SendLimit{}
			return nil
		}
	}
	return failure
}

// Send sends one message as a Sender does.
func Send(ctx context.Context, a *admin.Admin, m *message.Message) (client.SendResult, error) {
	return NewSender(a, nil).Send(ctx, m)
}
