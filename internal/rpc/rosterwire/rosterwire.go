// Package rosterwire has the roster of a Gantry name server: the brokers that have registered
// with it and were not retired. Routes drop a broker that dies, so only the roster tells that one
// is missing.
//
// A request 106 GET_BROKER_CLUSTER_INFO with the field [ownfield.Roster] gets a [Roster] as JSON in the same
// field of its response. Other name servers ignore the field. Times are ms since 1970, by the name
// server's clock.
package rosterwire

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/rpc/nameservers"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

// A Departure says how a member has left.
type Departure string

const (
	Stopped      Departure = "stopped"      // it has unregistered
	Disconnected Departure = "disconnected" // its connection has closed, or another broker has taken its id
	Silent       Departure = "silent"       // it has missed its time-out
	Unseen       Departure = "unseen"       // it has not registered since the name server's start
)

// A Member is a master or a slave.
type Member struct {
	Addr  string    `json:"brokerAddr"`
	ID    int64     `json:"brokerId"`
	Gone  Departure `json:"gone,omitempty"` // "": it is registered
	Since int64     `json:"goneTimestamp,omitempty"`
}

// IsGone reports whether the member is not registered.
func (m Member) IsGone() bool { return m.Gone != "" }

// A Broker is the members that share a name.
type Broker struct {
	Cluster string   `json:"clusterName"`
	Name    string   `json:"brokerName"`
	Members []Member `json:"members"`
	// Topics has the first of the TopicCount topics of applications, sorted. A response lists them
	// only for a broker that has vanished.
	Topics     []string `json:"topics,omitempty"`
	TopicCount int      `json:"topicCount,omitempty"`
}

// HasVanished reports whether no member is registered.
func (b Broker) HasVanished() bool {
	return !slices.ContainsFunc(b.Members, func(m Member) bool { return !m.IsGone() })
}

// MayHave reports whether a topic is on the broker, or may be among those that are not listed.
func (b Broker) MayHave(topic string) bool {
	return len(b.Topics) < b.TopicCount || slices.Contains(b.Topics, topic)
}

// A Roster has the brokers of one name server, ordered by name.
type Roster struct {
	Now     int64    `json:"timestamp"`
	Brokers []Broker `json:"brokers"`
	// Began is when the name server last started without a roster. A broker that has been down since
	// then is missing from it. It is 0 if that time is unknown.
	Began int64 `json:"beganTimestamp,omitempty"`
	// Problem says why brokers may be missing from the roster, now or after a restart.
	Problem string `json:"problem,omitempty"`
}

// Age returns how long ago a time of the roster was.
func (r *Roster) Age(ms int64) time.Duration { return time.Duration(r.Now-ms) * time.Millisecond }

// Encode returns the value of ownfield.Roster.
func (r *Roster) Encode() string {
	text, _ := json.Marshal(r) // strings and integers cannot fail
	return string(text)
}

// Request returns a request for the registered brokers and the roster.
func Request() *remoting.Command {
	req := nameservers.ClusterRequest()
	req.Ext.Set(ownfield.Roster, "true")
	return req
}

// Decode reads the value of ownfield.Roster. It returns nil for "", which is a name server without a roster.
func Decode(text string) (*Roster, error) {
	if text == "" {
		return nil, nil
	}
	r := new(Roster)
	if err := json.Unmarshal([]byte(text), r); err != nil {
		return nil, fmt.Errorf("the roster of brokers: %w", err)
	}
	r.Brokers = slices.DeleteFunc(r.Brokers, func(b Broker) bool { return len(b.Members) == 0 })
	return r, nil
}

// ShrinkTime is how long after a Retirement with Shrink the members have to stop.
const ShrinkTime = 15 * time.Minute

// A Retirement is a request GANTRY_RETIRE_BROKER. It takes the member at Addr off the roster, or
// the whole broker if Addr is "". What is still registered is rejected. A broker without a controller
// takes it too, and forgets the member of its group at Addr.
//
// With Shrink, it says that the broker is to have Members members. Those beyond that number are
// taken off as they stop, within ShrinkTime.
type Retirement struct {
	Broker, Addr string
	Shrink       bool
	Members      int
}

const fieldBroker, fieldAddr, fieldMembers = "brokerName", "brokerAddr", "members"

// Encode puts r into a request.
func (r Retirement) Encode(req *remoting.Command) {
	req.Ext.Set(fieldBroker, r.Broker)
	if r.Shrink {
		req.Ext.Set(fieldMembers, strconv.Itoa(r.Members))
	} else if r.Addr != "" {
		req.Ext.Set(fieldAddr, r.Addr)
	}
}

// Decode is the inverse of Encode.
func (r *Retirement) Decode(req *remoting.Command) (err error) {
	r.Broker, r.Addr = req.Ext.Value(fieldBroker), req.Ext.Value(fieldAddr)
	if r.Broker == "" {
		return malformed.In(fieldBroker, fmt.Errorf("%s is missing", fieldBroker))
	}
	members, shrink := req.Ext.Get(fieldMembers)
	if !shrink {
		return nil
	}
	r.Shrink, r.Addr = true, ""
	if r.Members, err = strconv.Atoi(members); err != nil || r.Members < 0 {
		return malformed.In(fieldMembers, fmt.Errorf("%s is %.20q, not a number of members", fieldMembers, members))
	}
	return nil
}
