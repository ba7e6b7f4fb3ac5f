package controller

import (
	"maps"
	"sync"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

const (
	defaultBeatTimeout = 10 * time.Second
	maxBeatTimeout     = time.Hour
)

// A sender is a broker as its heartbeats name it. With the address and the cluster
// in it, a second process with the same id does not keep the first alive.
type sender struct {
	remoting.ReplicaGroup
	id   int64
	addr string
}

// A beat is the last heartbeat of a broker.
type beat struct {
	remoting.ReplicaHeartbeatRequest
	since   time.Time       // the broker has been alive, with this MayLack, since then
	expires time.Time       // the broker is dead from then on
	closed  <-chan struct{} // closed with the connection
	conn    uint64          // its id; later connections have larger ids
}

func (b beat) alive() bool {
	select {
	case <-b.closed:
		return false
	default:
		return time.Now().Before(b.expires)
	}
}

// heartbeats knows which brokers are alive.
type heartbeats struct {
	started time.Time
	mu      sync.Mutex
	last    map[sender]beat
}

func newHeartbeats() *heartbeats {
	return &heartbeats{started: time.Now(), last: make(map[sender]beat)}
}

// record notes a heartbeat. If the table is full of living brokers, those of further
// brokers are dropped.
func (h *heartbeats) record(req remoting.ReplicaHeartbeatRequest, conn uint64, closed <-chan struct{}) {
	const maxSenders = 16 * maxGroups
	timeout := defaultBeatTimeout
	if req.TimeoutMillis > 0 {
		timeout = time.Duration(min(req.TimeoutMillis, maxBeatTimeout.Milliseconds())) * time.Millisecond
	}
	from, now := sender{req.ReplicaGroup, req.BrokerID, req.BrokerAddr}, time.Now()
	b := beat{ReplicaHeartbeatRequest: req, since: now, expires: now.Add(timeout), closed: closed, conn: conn}
	h.mu.Lock()
	defer h.mu.Unlock()
	old, known := h.last[from]
	if old.alive() && conn < old.conn {
		return // delayed on a connection that the broker has given up
	}
	if old.alive() && old.MayLack == b.MayLack {
		b.since = old.since
	}
	if known || len(h.last) < maxSenders {
		h.last[from] = b
	}
}

// expire discards the last heartbeat of a broker.
func (h *heartbeats) expire(from sender) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.last[from] = beat{}
}

// justStarted reports whether a living broker may not have been heard yet.
func (h *heartbeats) justStarted() bool { return time.Since(h.started) < defaultBeatTimeout }

// prune forgets dead brokers.
func (h *heartbeats) prune() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.justStarted() {
		maps.DeleteFunc(h.last, func(_ sender, b beat) bool { return !b.alive() })
	}
}

// living returns the heartbeat of a broker and whether the broker is alive.
func (h *heartbeats) living(from sender) (beat, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	b := h.last[from]
	return b, b.alive()
}

func (h *heartbeats) alive(from sender) bool {
	_, ok := h.living(from)
	return ok
}

// dead is the opposite of alive, except for a broker that a controller which has
// just started has not heard: that one is neither.
func (h *heartbeats) dead(from sender) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	b, heard := h.last[from]
	return !b.alive() && (heard || !h.justStarted())
}
