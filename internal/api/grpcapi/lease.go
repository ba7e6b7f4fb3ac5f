package grpcapi

import (
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
)

const (
	leaseTime   = time.Minute // the invisible time of a pop
	maxLeaseAge = 3 * time.Hour
	maxLeased   = 1 << 20 // messages
)

// leases keeps messages invisible while push consumers work on them. Losing a lease
// loses no message: it comes again when its invisible time is over.
type leases struct {
	cluster Cluster
	log     *slog.Logger
	wake    chan struct{}

	mu     sync.Mutex
	all    map[leaseKey]*lease
	leased int // the messages of all
}

// A leaseKey names what one pop took from one queue.
type leaseKey struct {
	group, topic, lite string
	pop                popwire.Handle
}

func (r Receipt) key() leaseKey { return leaseKey{r.Group, r.Topic, r.Lite, r.Handle.Pop()} }

// A lease has the messages of one leaseKey that the client has not settled through this server.
type lease struct {
	leaseKey
	since time.Time
	until time.Time // of the invisible time; only the renewing uses it

	// leases.mu guards these.
	client   *Client   // nil if the messages did not reach it
	ends     time.Time // when renewing ends although the client is still there
	messages []*leased
}

// A leased is a message of a lease. Each has its own lock, so that the acks of one pop do not
// wait for each other's sync.
type leased struct {
	offset  message.QueueOffset
	counted *atomic.Int64 // liteState.held of its client, or nil

	mu      sync.Mutex     // held across calls of the broker, and taken before leases.mu
	handle  popwire.Handle // of the last renewal
	removed bool
}

func newLeases(cluster Cluster, log *slog.Logger) *leases {
	return &leases{cluster: cluster, log: log, wake: make(chan struct{}, 1), all: make(map[leaseKey]*lease)}
}

func (ls *leases) checkRoom() error {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.leased >= maxLeased {
		return refuse(pb.Code_TOO_MANY_REQUESTS, "push consumers hold %d unacknowledged messages, the limit of a server", maxLeased)
	}
	return nil
}

// add begins to renew a message for c. If c is nil, all messages of that lease are freed.
func (ls *leases) add(c *Client, r Receipt) {
	if c != nil {
		c.leasing.Store(true)
	}
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l, m := ls.findLocked(r)
	if l == nil {
		now := time.Now()
		l = &lease{leaseKey: r.key(), since: now, until: now.Add(leaseTime), ends: now.Add(maxLeaseAge)}
		ls.all[l.leaseKey] = l
	}
	l.client = c
	if m == nil {
		m = &leased{offset: r.Handle.Offset, handle: r.Handle}
		if c != nil && r.Lite != "" {
			m.counted = &c.lite.held
			m.counted.Add(1)
		}
		l.messages = append(l.messages, m)
		ls.leased++
	}
}

// abandon frees a message of an answer that did not reach its consumer.
func (ls *leases) abandon(r Receipt) {
	ls.add(nil, r)
	base.Signal(ls.wake)
}

// limit ends the present leases of c after d at the latest.
func (ls *leases) limit(c *Client, d time.Duration) {
	ends := time.Now().Add(d)
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, l := range ls.all {
		if l.client == c && ends.Before(l.ends) {
			l.ends = ends
		}
	}
}

// findLocked returns the lease and the message of a receipt. Either may be nil.
func (ls *leases) findLocked(r Receipt) (*lease, *leased) {
	l := ls.all[r.key()]
	if l == nil {
		return nil, nil
	}
	if i := slices.IndexFunc(l.messages, func(m *leased) bool { return m.offset == r.Handle.Offset }); i >= 0 {
		return l, l.messages[i]
	}
	return l, nil
}

// remove takes a locked message out of its lease, which ends with its last message.
func (ls *leases) remove(l *lease, m *leased) {
	if m.removed {
		return
	}
	m.removed = true
	if m.counted != nil {
		m.counted.Add(-1)
	}
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l.messages = slices.DeleteFunc(l.messages, func(other *leased) bool { return other == m })
	ls.leased--
	if len(l.messages) == 0 {
		delete(ls.all, l.leaseKey)
	}
}

// settle calls f with the renewed form of r, and stops renewing the message unless the
// client will try again.
func (ls *leases) settle(r Receipt, f func(Receipt) error) error {
	ls.mu.Lock()
	l, m := ls.findLocked(r)
	ls.mu.Unlock()
	if m == nil {
		return f(r)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	r.Handle = m.handle
	err := f(r)
	if err == nil || IsVoid(err) {
		ls.remove(l, m)
	}
	return err
}
