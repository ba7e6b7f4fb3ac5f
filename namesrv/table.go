package namesrv

import (
	"cmp"
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/remoting"
)

// bounds limit what peers can make a routeTable hold.
type bounds struct {
	brokers          int   // names
	members          int   // of all brokers
	membersPerBroker int   //
	topics           int   //
	queues           int   // pairs of a topic and a broker
	queueNums        int32 // queues of one topic on one broker
	filterServers    int   // of one member
	mappingBytes     int   // of static topics
	cachedBytes      int64 // encoded routes
}

// defaultBounds keep a full table below about 1 GiB, an answer to 106 and most
// lists of topics below the frame limit.
var defaultBounds = bounds{
	brokers:          4096,
	members:          8192,
	membersPerBroker: 64,
	topics:           1 << 18,
	queues:           1 << 21,
	queueNums:        1 << 17, // as many as a broker may have stored
	filterServers:    64,
	mappingBytes:     32 << 20,
	cachedBytes:      64 << 20,
}

// An owner is the connection by which a member registered.
type owner interface{ Close() error }

// A routeTable knows all brokers and topics (upstream: RouteInfoManager). It
// does no I/O under its lock.
//
// Always: a broker has at least one member; a topic has at least one queue, and
// each of its queues belongs to a broker that knows the topic.
type routeTable struct {
	log    *slog.Logger
	now    func() time.Time
	bounds bounds

	rosterChanged chan struct{} // capacity 1

	expired     atomic.Uint64 // members that were silent for too long
	cachedBytes atomic.Int64  // in topic.route

	mu struct {
		sync.RWMutex
		brokers  map[string]*broker
		clusters map[string]map[string]*broker // by cluster and name
		topics   map[string]*topic
		owners   map[owner]map[*member]struct{}
		roster   map[string]*rosterEntry // by name
		stopping bool                    // see freezeRoster
		logs     []func()                // of the change in progress; unlock runs them

		// The totals that bounds limits.
		members      int
		queues       int
		mappingBytes int
	}
}

// A broker is a master and its replicas, which share a name.
type broker struct {
	name    string
	cluster string
	zone    string
	acting  bool      // a slave may act as the master
	wiped   bool      // by 205: no topic is writable until 327, or until the master restarts
	members []*member // by id
	topics  map[string]*topic

	isFromStandby bool // its topics
}

// A member is one process of a broker.
type member struct {
	broker        *broker
	id            int64
	addr          string
	haAddr        string
	follows       string // the master that a standby names; see routedMaster
	followsEpoch  int64
	from          netip.Addr           // the source of the last registration
	version       remoting.DataVersion // of the topics it registered last
	filterServers []string
	owner         owner // nil: only the timeout removes the member
	timeout       time.Duration
	seen          time.Time
	conn          uint64 // of the last registration
}

// A topic lists its queues on each broker. Its name is the key in the table.
type topic struct {
	queues []queue // by broker name

	// route is the encoded answer to the last 105, nil when something of it
	// has changed. It is set under the read lock, removed under the lock.
	route atomic.Pointer[route]
}

// A queue holds the queue counts and permission of a topic on one broker.
type queue struct {
	remoting.QueueData
	mapping []byte // of a static topic, as JSON
}

func newRouteTable(log *slog.Logger, now func() time.Time, b bounds) *routeTable {
	t := &routeTable{log: log, now: now, bounds: b, rosterChanged: make(chan struct{}, 1)}
	t.mu.roster = make(map[string]*rosterEntry)
	t.mu.brokers = make(map[string]*broker)
	t.mu.clusters = make(map[string]map[string]*broker)
	t.mu.topics = make(map[string]*topic)
	t.mu.owners = make(map[owner]map[*member]struct{})
	return t
}

// logLocked queues a log line until unlock, so that a log on a slow disk or a
// full pipe delays no route.
func (t *routeTable) logLocked(level slog.Level, msg string, args ...any) {
	t.mu.logs = append(t.mu.logs, func() { t.log.Log(context.Background(), level, msg, args...) })
}

// unlock releases the write lock and writes the queued log lines.
func (t *routeTable) unlock() {
	logs := t.mu.logs
	t.mu.logs = nil
	t.mu.Unlock()
	for _, write := range logs {
		write()
	}
}

const masterID = 0

// master returns the member with id 0, or nil.
func (b *broker) master() *member {
	if len(b.members) > 0 && b.members[0].id == masterID {
		return b.members[0]
	}
	return nil
}

func (b *broker) find(id int64) (int, bool) {
	return slices.BinarySearchFunc(b.members, id, func(m *member, id int64) int { return cmp.Compare(m.id, id) })
}

// member returns the member with id, or nil.
func (b *broker) member(id int64) *member {
	if i, ok := b.find(id); ok {
		return b.members[i]
	}
	return nil
}

func (b *broker) at(addr string) *member {
	for _, m := range b.members {
		if m.addr == addr {
			return m
		}
	}
	return nil
}

func (tp *topic) find(broker string) (int, bool) {
	return slices.BinarySearchFunc(tp.queues, broker, func(q queue, name string) int { return strings.Compare(q.BrokerName, name) })
}

// changedLocked forgets the encoded route of a topic.
func (t *routeTable) changedLocked(tp *topic) {
	if r := tp.route.Swap(nil); r != nil {
		t.cachedBytes.Add(-r.size())
	}
}

// brokerChangedLocked forgets the encoded routes that name b.
func (t *routeTable) brokerChangedLocked(b *broker) {
	for _, tp := range b.topics {
		t.changedLocked(tp)
	}
}

// setQueueLocked sets the queues of a topic on b. It reports whether there was room.
func (t *routeTable) setQueueLocked(b *broker, name string, q remoting.QueueData) bool {
	q.BrokerName = b.name
	if b.wiped {
		q.Perm &^= remoting.PermWrite
	}
	tp := t.mu.topics[name]
	if tp != nil {
		if i, ok := tp.find(b.name); ok {
			if tp.queues[i].QueueData != q {
				tp.queues[i].QueueData = q
				t.changedLocked(tp)
			}
			return true
		}
	}
	if t.mu.queues >= t.bounds.queues || tp == nil && len(t.mu.topics) >= t.bounds.topics {
		return false
	}
	name = strings.Clone(name) // it may be part of a large body
	if tp == nil {
		tp = &topic{}
		t.mu.topics[name] = tp
	}
	i, _ := tp.find(b.name)
	tp.queues = slices.Insert(tp.queues, i, queue{QueueData: q})
	t.mu.queues++
	b.topics[name] = tp
	base.Signal(t.rosterChanged)
	t.changedLocked(tp)
	return true
}

// removeQueueLocked removes the topic from b, and from the table if no other broker
// has it.
func (t *routeTable) removeQueueLocked(b *broker, name string) bool {
	tp := b.topics[name]
	if tp == nil {
		return false
	}
	i, _ := tp.find(b.name)
	t.mu.mappingBytes -= len(tp.queues[i].mapping)
	tp.queues = slices.Delete(tp.queues, i, i+1)
	t.mu.queues--
	delete(b.topics, name)
	base.Signal(t.rosterChanged)
	t.changedLocked(tp)
	if len(tp.queues) == 0 {
		delete(t.mu.topics, name)
	}
	return true
}

// setMappingLocked sets the queue mapping of a static topic that b has.
func (t *routeTable) setMappingLocked(b *broker, name string, mapping []byte) bool {
	tp := b.topics[name]
	if tp == nil {
		return false
	}
	i, _ := tp.find(b.name)
	q := &tp.queues[i]
	if string(q.mapping) == string(mapping) {
		return true
	}
	if t.mu.mappingBytes-len(q.mapping)+len(mapping) > t.bounds.mappingBytes {
		return false
	}
	t.mu.mappingBytes += len(mapping) - len(q.mapping)
	q.mapping = slices.Clone(mapping)
	t.changedLocked(tp)
	return true
}

// counts are figures of a routeTable.
type counts struct{ clusters, brokers, members, topics, queues int }

func (t *routeTable) counts() counts {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return counts{len(t.mu.clusters), len(t.mu.brokers), t.mu.members, len(t.mu.topics), t.mu.queues}
}
