package gateway

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/remoting"
)

const (
	// MaxTopics is how many topics of a client are remembered.
	MaxTopics        = 1024
	maxVersionLength = 64
)

// A Client is a client id of one user, whatever connections its requests use. It takes the
// place of a remoting connection among the members of a broker.
type Client struct {
	gateway *Gateway
	key     ClientKey
	id      string // under which it is a member of groups; memberID chooses it under clients.mu
	naming  sync.Once
	number  uint64
	ctx     context.Context // ends when the client is gone
	cancel  context.CancelFunc

	session    Session
	presence   presence
	lite       liteState
	pace       pace  // leases.mu guards it
	places     int64 // the sum of its receives' places; watches.mu guards it
	solitude   solitude
	from       atomic.Pointer[netip.AddrPort]
	language   atomic.Uint32 // a remoting.Language
	version    atomic.Pointer[string]
	terminated atomic.Bool                // it has said that it ends
	leasing    atomic.Bool                // it has had a lease
	receiving  atomic.Bool                // it has made a receive on a topic that exists
	produces   atomic.Bool                // it has said that it is a producer
	order      atomic.Pointer[groupOrder] // of its group

	// announcing is held across Announce and Withdraw, and taken before mu.
	announcing  base.Mutex
	announced   remoting.Heartbeat
	announcedAt time.Time

	yields atomic.Int64 // receives that have yielded since the last delivery; see othertopics.go

	mu       sync.Mutex
	roles    roles
	channels []Channel      // questions go to the last
	turns    map[string]int // by topic; see nextTurn
}

// roles is what settings and requests have shown of a client.
type roles struct {
	publishes     map[string]bool // topics
	group         string
	push          bool
	subscriptions map[string]remoting.Subscription // by topic
}

func noRoles() roles {
	return roles{publishes: make(map[string]bool), subscriptions: make(map[string]remoting.Subscription)}
}

var lastClientNumber atomic.Uint64

func newClient(gw *Gateway, key ClientKey) *Client {
	c := &Client{gateway: gw, key: key, number: lastClientNumber.Add(1), roles: noRoles(), turns: make(map[string]int)}
	c.presence.since = time.Now()
	c.ctx, c.cancel = context.WithCancel(context.Background())
	if gw.IsStopping() {
		c.cancel()
	}
	return c
}

// Key returns the user and the client id.
func (c *Client) Key() ClientKey { return c.key }

// A Session is what the edge of a client keeps about it. The gateway does not look at it.
type Session any

// Session returns the session that the edge has given c at its first request.
func (c *Client) Session() Session { return c.session }

// ID is unique among the gateways' clients of the process.
func (c *Client) ID() uint64 { return c.number }

// RemoteAddr is the address from which the client made its last call.
func (c *Client) RemoteAddr() netip.AddrPort { return *c.from.Load() }

// Context ends when the client is gone.
func (c *Client) Context() context.Context { return c.ctx }

// Close does nothing: the gateway removes silent clients itself.
func (c *Client) Close() error { return nil }

// Language is the language of the client's library.
func (c *Client) Language() remoting.Language { return remoting.Language(c.language.Load()) }

// SetLanguage takes what the client says about its library.
func (c *Client) SetLanguage(l remoting.Language) { c.language.Store(uint32(l)) }

// Version is the version of the client's library, or "".
func (c *Client) Version() string {
	if v := c.version.Load(); v != nil {
		return *v
	}
	return ""
}

// SetVersion keeps the version that is known if text is empty.
func (c *Client) SetVersion(text string) {
	if text != "" {
		c.version.Store(new(strings.Clone(base.Clip(text, maxVersionLength))))
	}
}

// IsUpTo reports whether the client's library is that of a language, in a version up to this one. An
// unknown version is treated as an old one.
func (c *Client) IsUpTo(language remoting.Language, major, minor, patch int) bool {
	if c.Language() != language {
		return false
	}
	var own [3]int
	_, _ = fmt.Sscanf(c.Version(), "%d.%d.%d", &own[0], &own[1], &own[2]) // what cannot be read stays 0
	return slices.Compare(own[:], []int{major, minor, patch}) <= 0
}

// Kind is that of remoting.Library.
func (c *Client) Kind() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch isLite := c.lite.declared.Load(); {
	case c.roles.group == "":
		return remoting.KindProducer
	case c.key.Protocol == malformed.HTTP:
		return remoting.KindWorker
	case c.roles.push && isLite:
		return remoting.KindLitePushConsumer
	case c.roles.push:
		return remoting.KindPushConsumer
	case isLite:
		return remoting.KindLiteSimpleConsumer
	}
	return remoting.KindSimpleConsumer
}

// publishes reports whether c is known as a producer of a topic, or can be known for no more topics.
func (c *Client) publishes(topic string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.roles.publishes[topic] || len(c.roles.publishes) >= MaxTopics
}

// learn applies change to the roles of c, and announces c if it returns true.
func (c *Client) learn(change func(*roles) bool) error {
	c.mu.Lock()
	changed := change(&c.roles)
	c.mu.Unlock()
	if !changed {
		return nil
	}
	return c.announce()
}

// publish makes c a producer of a topic. The next heartbeat reports a failure.
func (c *Client) publish(topic string) {
	_ = c.learn(func(r *roles) bool { return r.publish(topic) })
}

// subscribe makes c a member of a group with a subscription. The next heartbeat reports a failure.
func (c *Client) subscribe(group string, push bool, sub remoting.Subscription) {
	_ = c.learn(func(r *roles) bool {
		joined := r.join(group, push)
		return r.subscribe(sub) || joined
	})
}

// Unsubscribe ends the subscription of c to a topic. The brokers learn of that at its next heartbeat.
func (c *Client) Unsubscribe(topic string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.roles.subscriptions, topic)
}

// A Declaration is what a client says that it does. The edge has checked the names and the rights.
type Declaration struct {
	Publishes     []string // topics
	Group         string   // "" for a producer
	Push          bool
	Subscriptions []remoting.Subscription
}

// Declare replaces what is known of the caller's client. Producers need not declare their topics,
// so it keeps those to which the caller may still send. The next heartbeat reports a failure.
func (c Caller) Declare(d Declaration) {
	declared := noRoles()
	for _, topic := range d.Publishes {
		declared.publish(topic)
	}
	declared.join(d.Group, d.Push)
	for _, sub := range d.Subscriptions {
		declared.subscribe(sub)
	}
	_ = c.Client.learn(func(r *roles) bool {
		for topic := range r.publishes {
			if c.Rights.Check(access.Topic(topic, access.Pub)) == nil {
				declared.publish(topic)
			}
		}
		*r = declared
		return true
	})
}

// Beat keeps c in its groups. Unless group is "", c is a consumer of that group from now on.
func (c *Client) Beat(group string, push bool) error {
	return c.learn(func(r *roles) bool {
		if group != "" {
			r.join(group, push || r.push)
		}
		return true
	})
}

// publish, join, subscribe and expect report whether they have changed r.
func (r *roles) publish(topic string) bool {
	if r.publishes[topic] || len(r.publishes) >= MaxTopics {
		return false
	}
	r.publishes[topic] = true
	return true
}

func (r *roles) join(group string, push bool) bool {
	if r.group != group {
		clear(r.subscriptions)
	}
	changed := r.group != group || r.push != push
	r.group, r.push = group, push
	return changed
}

func (r *roles) subscribe(sub remoting.Subscription) bool {
	old, known := r.subscriptions[sub.Topic]
	if old.SubString == sub.SubString && old.ExpressionType == sub.ExpressionType && old.SubVersion != 0 || !known && len(r.subscriptions) >= MaxTopics {
		return false
	}
	sub.SubVersion = max(time.Now().UnixMilli(), old.SubVersion+1)
	r.subscriptions[sub.Topic] = sub
	return true
}

// expect notes a topic of which the expression is not known. The version 0 keeps brokers
// from replacing the subscription that another server has told them.
func (r *roles) expect(topic string) bool {
	if _, known := r.subscriptions[topic]; known || len(r.subscriptions) >= MaxTopics {
		return false
	}
	r.subscriptions[topic] = remoting.Subscription{Topic: topic, SubString: "*", ExpressionType: remoting.ExpressionTag}
	return true
}

// Heartbeat describes the groups of c as a remoting client would describe them. The producer
// group of a topic has the topic's name. A producer is a member of that only while it has a
// channel on which it can be asked about transactions. The inner group tells brokers that it is
// still there, so that they do not ask another producer in its place.
func (c *Client) Heartbeat() remoting.Heartbeat {
	var hb remoting.Heartbeat
	if c.ctx.Err() != nil {
		return hb
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	canBeAsked := len(c.channels) > 0 && c.presence.silence() < producerSilenceLimit
	if c.produces.Load() && (canBeAsked || !c.IsGone()) {
		hb.Producers = append(hb.Producers, remoting.ProducerData{GroupName: membership.InnerProducers})
	}
	if canBeAsked {
		for topic := range c.roles.publishes {
			hb.Producers = append(hb.Producers, remoting.ProducerData{GroupName: topic})
		}
	}
	if r := &c.roles; r.group != "" && !c.IsGone() {
		consumer := remoting.ConsumerData{GroupName: r.group, Model: remoting.Clustering, Subscriptions: slices.Collect(maps.Values(r.subscriptions))}
		if r.push {
			consumer.Type = remoting.ConsumePassively
		}
		hb.Consumers = append(hb.Consumers, consumer)
	}
	return hb
}

// announce tells the cluster which groups c is in and which it has left.
func (c *Client) announce() error {
	c.announcing.Lock()
	defer c.announcing.Unlock()
	now, left := c.Heartbeat(), c.announced
	if len(now.Producers)+len(now.Consumers) > 0 {
		now.ClientID = c.memberID()
	}
	c.announced, c.announcedAt = now, time.Now()
	left.Producers = slices.DeleteFunc(slices.Clone(left.Producers), func(p remoting.ProducerData) bool { return slices.Contains(now.Producers, p) })
	if len(left.Consumers) > 0 && len(now.Consumers) > 0 && left.Consumers[0].GroupName == now.Consumers[0].GroupName {
		left.Consumers = nil
	}
	if len(left.Producers)+len(left.Consumers) > 0 {
		c.gateway.opts.Cluster.Withdraw(c, &left)
	}
	if len(now.Producers)+len(now.Consumers) == 0 {
		return nil
	}
	return c.gateway.opts.Cluster.Announce(c, &now)
}

// IsPushConsumer reports whether c has said that it is one.
func (c *Client) IsPushConsumer() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.roles.push
}

// HasReceived reports whether c has made a receive at this server.
func (c *Client) HasReceived() bool { return c.receiving.Load() }

// BeatIfDue stands in for the heartbeats of a consumer that sends none.
func (c *Client) BeatIfDue() {
	c.announcing.Lock()
	isDue := time.Since(c.announcedAt) >= announceInterval
	c.announcing.Unlock()
	if isDue {
		c.reannounce()
	}
}
