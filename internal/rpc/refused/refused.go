// Package refused keeps track of the clients that a server turns away although their requests are
// well-formed, whatever the reason and the port. A client's own error seldom names the cause, so the
// doctor asks the servers. The record also has the brokers that cannot keep their place in the routes.
//
// A server only records. Whether a series of rejections is a fault is for the doctor to judge.
package refused

import (
	"cmp"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

// A Kind says why a client was turned away.
type Kind string

const (
	NoTopic     Kind = "no-topic"    // the topic does not exist
	NoQueue     Kind = "no-queue"    // the client got a route without a queue to write to
	Closed      Kind = "closed"      // the permission of the topic or of the broker forbids the send
	Denied      Kind = "denied"      // access control forbids it
	Rejected    Kind = "rejected"    // the broker never takes such a message
	Unavailable Kind = "unavailable" // the broker takes no message at present
	OverLimit   Kind = "over-limit"  // the topic gets more than its send.rate or send.bytes
	NoGroup     Kind = "no-group"    // a consumer's heartbeat names a group that does not exist
	LeftOut     Kind = "left-out"    // access control has taken a consumer out of its process's heartbeat
	Namespaced  Kind = "namespaced"  // the client is served, but without the namespace that it asks for
	Barred      Kind = "barred"      // a setting forbids a connection, or another request than a send
	Failed      Kind = "failed"      // another request than a send has failed, for a reason that may pass

	// These are about a broker.
	Duplicate Kind = "duplicate" // another one has its name and id
	Joined    Kind = "joined"    // it has registered on a new connection, as it does after each start
)

const (
	// Memory is how long a series is kept after its last rejection.
	Memory = 5 * time.Minute
	// pause ends a series of rejections that may have a passing cause, such as a switch of masters.
	pause = 30 * time.Second
	// longPause is that for requests which clients repeat only every 30 s.
	longPause = 45 * time.Second
	maxSeries = 256
	// Bounds of texts in bytes.
	maxName, maxReason = 255, 300
	maxEncoded         = 2 << 20
)

// A Refusal describes one request. Its texts may be the client's.
type Refusal struct {
	Kind   Kind           `json:"kind"`
	Topic  string         `json:"topic"`
	Group  string         `json:"group,omitempty"` // of producers; for NoGroup, LeftOut and a Consumer, of consumers
	Client string         `json:"client,omitempty"`
	Remote netip.AddrPort `json:"remote,omitzero"`
	// Both are false if the request does not tell what the client is, as one for a route.
	Producer bool `json:"producer,omitempty"`
	Consumer bool `json:"consumer,omitempty"`
	// Request is the name of a code or of a gRPC method, or Connection. It may be "".
	Request   string `json:"request,omitempty"`
	Login     bool   `json:"login,omitempty"` // for Denied: the credentials are refused, and not a right
	Reason    string `json:"reason,omitempty"`
	Namespace string `json:"namespace,omitempty"` // for Namespaced
	// AtProxy says that a proxy has rejected the client, and has reported that to this server.
	AtProxy bool `json:"atProxy,omitempty"`
	// OfProxy is for Denied: the client is a server that forwards gRPC calls under its own credentials.
	OfProxy bool `json:"ofProxy,omitempty"`
	// The name and the advertised address of the broker, for Duplicate and Joined.
	Broker string `json:"brokerName,omitempty"`
	Addr   string `json:"brokerAddr,omitempty"`
}

// A Series is the rejections of one kind, topic, group and host. It describes the last of them.
// Requests for routes name no group, so they have a series for each connection.
type Series struct {
	Refusal
	Count int64 `json:"count"`
	// Age is the time since the last rejection, and Lasted that from the first to the last.
	Age    time.Duration `json:"ageNanos"`
	Lasted time.Duration `json:"lastedNanos"`

	last time.Time
}

type key struct {
	kind                 Kind
	topic, group         string
	namespace            string
	broker, addr         string
	consumer, connection bool
	atProxy, ofProxy     bool
	remote               netip.AddrPort
}

func (n *Refusal) key() key {
	k := key{n.Kind, n.Topic, n.Group, n.Namespace, n.Broker, n.Addr, n.Consumer, n.Request == Connection, n.AtProxy, n.OfProxy, n.Remote}
	switch {
	case n.Kind == Namespaced, n.Broker != "":
		k.remote = netip.AddrPort{}
	case n.Group != "" || n.Kind != NoTopic && n.Kind != NoQueue:
		k.remote = netip.AddrPortFrom(n.Remote.Addr(), 0)
	}
	return k
}

// clean makes the texts bounded and printable copies.
func (n *Refusal) clean() {
	for _, name := range []*string{(*string)(&n.Kind), &n.Topic, &n.Group, &n.Client, &n.Namespace, &n.Request, &n.Broker, &n.Addr} {
		*name = malformed.Inert(*name, maxName)
	}
	reason, _, _ := strings.Cut(n.Reason, "\n") // a second line only refers to RocketMQ's FAQ
	n.Reason = malformed.Inert(reason, maxReason)
	n.Remote = netip.AddrPortFrom(n.Remote.Addr().WithZone("").Unmap(), n.Remote.Port())
}

// ConsumerLeftOut returns an element for the ownfield.Refused of a heartbeat. topic is "" if the group is rejected.
func ConsumerLeftOut(group, topic, reason string) Series {
	n := Refusal{Kind: LeftOut, Group: group, Topic: topic, Reason: reason}
	n.clean()
	return Series{Refusal: n}
}

// A Record has the rejections of one server. The zero value is ready for concurrent use.
type Record struct {
	namespaces base.RefusalLog

	mu     sync.Mutex
	total  int64
	series map[key]*Series
}

// Note records a rejection.
func (r *Record) Note(n Refusal) {
	n.clean()
	s := &Series{Refusal: n, Count: 1, last: time.Now()}
	gap := Memory
	switch n.Kind {
	case Unavailable, Closed, OverLimit:
		gap = pause
	case Failed, Barred:
		gap = longPause
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.total++
	if old := r.series[n.key()]; old != nil && s.last.Sub(old.last) < gap {
		s.Count, s.Lasted, s.Producer = old.Count+1, old.Lasted+s.last.Sub(old.last), old.Producer || n.Producer
	}
	r.putLocked(s)
}

// NoteNamespace records that the client of n asks for n.Namespace in a field of its requests, and
// warns of it at a bounded rate. No server of Apache's or ours keeps such namespaces apart. The
// series has no host, so that a fleet of clients does not fill the record.
func (r *Record) NoteNamespace(log *slog.Logger, n Refusal) {
	r.namespaces.Note(log, slog.LevelWarn, n.Namespace, "a client's namespace has no effect: it shares topics and groups with all other clients",
		"namespace", n.Namespace, "topic", n.Topic, "remote", n.Remote)
	n.Kind = Namespaced
	r.Note(n)
}

// putLocked makes room by dropping the series that tells least, so that a client which asks for
// ever new topics does not push out a producer that fails all the time.
func (r *Record) putLocked(s *Series) {
	if r.series == nil {
		r.series = make(map[key]*Series)
	}
	if r.series[s.key()] == nil && len(r.series) >= maxSeries {
		now := time.Now()
		weight := func(s *Series) int64 {
			switch {
			case now.Sub(s.last) >= Memory:
				return 0
			case s.Kind == Namespaced:
				return 1
			case s.Producer:
				return 100 * min(s.Count, 100)
			}
			return min(s.Count, 100)
		}
		var least *Series
		for _, other := range r.series {
			if least == nil || cmp.Or(cmp.Compare(weight(other), weight(least)), other.last.Compare(least.last)) < 0 {
				least = other
			}
		}
		delete(r.series, least.key())
	}
	r.series[s.key()] = s
}

// NoteProducer records that a connection has turned out to be a producer's, right after a request
// for a route that was of this kind.
func (r *Record) NoteProducer(remote netip.AddrPort, kind Kind) {
	remote = netip.AddrPortFrom(remote.Addr().WithZone("").Unmap(), remote.Port())
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.series {
		if s.Kind == kind && s.Remote == remote && time.Since(s.last) < time.Second {
			s.Producer = true
		}
	}
}

// Forget drops the series of a topic that has been deleted. Who asked for it before it was created is not failing now.
func (r *Record) Forget(topic string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.series, func(k key, _ *Series) bool { return k.topic == topic })
}

// Adopt keeps the series that a proxy has reported, in the place of earlier reports of them. They
// must come from Decode.
func (r *Record) Adopt(reported []Series) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range reported {
		s.last = time.Now().Add(-s.Age)
		s.AtProxy = s.Kind != Duplicate // a duplicate master reports itself
		r.putLocked(&s)
	}
}

// Total returns the number of rejections that were noted since the start.
func (r *Record) Total() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.total
}

// Recent returns the series with a rejection within Memory, the newest first.
func (r *Record) Recent() (recent []Series) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for k, s := range r.series {
		if s.Age = time.Since(s.last); s.Age < Memory {
			recent = append(recent, *s)
		} else {
			delete(r.series, k)
		}
	}
	slices.SortFunc(recent, func(a, b Series) int {
		return cmp.Or(cmp.Compare(a.Age, b.Age), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Group, b.Group), a.Remote.Compare(b.Remote), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Namespace, b.Namespace),
			cmp.Compare(a.Request, b.Request), cmp.Compare(a.Broker, b.Broker), cmp.Compare(a.Addr, b.Addr))
	})
	return recent
}

// Encode returns series as a JSON array, or "" if there are none.
func Encode(all []Series) string {
	if len(all) == 0 {
		return ""
	}
	text, _ := json.Marshal(all) // strings and integers cannot fail
	return string(text)
}

// Decode reads what Encode has written. The texts that it returns are bounded and printable.
func Decode(text string) (all []Series, err error) {
	if text == "" {
		return nil, nil
	}
	if len(text) > maxEncoded {
		return nil, fmt.Errorf("the list of rejected clients has %d bytes, at most %d", len(text), maxEncoded)
	}
	var slots [maxSeries]*Series // the elements beyond an array take no memory
	if err := json.Unmarshal([]byte(text), &slots); err != nil {
		return nil, fmt.Errorf("the list of rejected clients: %w", err)
	}
	for _, s := range slots {
		if s != nil {
			s.clean()
			s.Age, s.Lasted = min(max(s.Age, 0), Memory), max(s.Lasted, 0)
			all = append(all, *s)
		}
	}
	return all, nil
}

// The values of ownfield.Purpose.
const purposeLook, purposeSend = "look", "send"

// MarkLookUp says that a request for a route is not that of a producer in need, so it is not recorded.
func MarkLookUp(req *remoting.Command) *remoting.Command {
	req.Ext.Set(ownfield.Purpose, purposeLook)
	return req
}

// MarkSend says that a producer asks for a route because it has no queue to send to.
func MarkSend(req *remoting.Command, group, clientID string) *remoting.Command {
	req.Ext.Set(ownfield.Purpose, purposeSend)
	req.Ext.Set(ownfield.ProducerGroup, group)
	req.Ext.Set(ownfield.ClientID, clientID)
	return req
}

// MarkRelayed gives req the marks of the client's request that it passes on, and that client's address.
func MarkRelayed(req, original *remoting.Command, client netip.AddrPort) *remoting.Command {
	for _, name := range []string{ownfield.Purpose, ownfield.ProducerGroup, ownfield.ClientID} {
		req.Ext.Set(name, original.Ext.Value(name))
	}
	req.Ext.Set(ownfield.For, client.String())
	return req
}

// Asker describes the sender of a request for a route. ok is false if it is not to be recorded.
func Asker(req *remoting.Command, remote netip.AddrPort) (n Refusal, ok bool) {
	purpose := req.Ext.Value(ownfield.Purpose)
	if purpose == purposeLook {
		return n, false
	}
	if client, err := netip.ParseAddrPort(req.Ext.Value(ownfield.For)); err == nil {
		remote = client
	}
	return Refusal{Group: req.Ext.Value(ownfield.ProducerGroup), Client: req.Ext.Value(ownfield.ClientID), Remote: remote, Producer: purpose == purposeSend}, true
}
