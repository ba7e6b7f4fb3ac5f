// Package reads remembers which ranges of its queues each group has read, and with which filter. A
// consumer offset alone does not tell whether a message before it was delivered, skipped by a filter,
// or never read.
//
// Consecutive reads by one consumer with one filter are one span, so a healthy group needs one for
// each queue. The history is in memory and bounded. It knows what it has forgotten, so that no
// answer claims more than is known.
package reads

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/message"
)

const (
	maxSpans = 32      // of one queue and group
	maxBytes = 8 << 20 // of all
	// Estimates of the memory of a queue and of a span, besides their texts.
	queueCost, spanCost = 192, 192
	// maxText bounds the texts of a span. With longer ones it says only that the range was read.
	maxText = 2 << 10
)

// A Span is a range of offsets that a group has passed in one way.
type Span struct {
	From, To message.QueueOffset // To is not included
	Consumer netip.AddrPort      // of a pull
	waitwire.Read
}

func (s *Span) texts() int { return len(s.Expression) + len(s.OwnTags) + len(s.ClientID) }

// continues reports whether s can be merged into last.
func (s *Span) continues(last *Span) bool {
	return last.From <= s.From && s.From <= last.To && s.Kind == last.Kind && s.Consumer == last.Consumer &&
		s.Expression == last.Expression && s.ExpressionType == last.ExpressionType
}

// History holds the spans of a broker. Its methods may be called concurrently.
type History struct {
	now func() int64
	// identify returns the id and the tags of the member of a group at an address.
	identify func(q metadata.GroupQueue, consumer netip.AddrPort) (clientID, ownTags string)

	mu     sync.RWMutex // held for reading while a queue is locked
	since  int64        // no queue was dropped after this time
	queues map[metadata.GroupQueue]*queue
	bytes  int
}

type queue struct {
	sync.Mutex
	spans    []Span              // the oldest first
	forgotTo message.QueueOffset // spans before this offset may have been dropped
	bytes    int
}

// New returns an empty history.
func New(now func() int64, identify func(q metadata.GroupQueue, consumer netip.AddrPort) (clientID, ownTags string)) *History {
	return &History{now: now, identify: identify, since: now(), queues: make(map[metadata.GroupQueue]*queue)}
}

// Add records a span. Its ClientID and OwnTags are filled in here, and only for a new span.
func (h *History) Add(key metadata.GroupQueue, s Span) {
	if s.To <= s.From {
		return
	}
	if len(s.Expression) > maxText {
		s = Span{From: s.From, To: s.To, Read: waitwire.Read{Kind: waitwire.Unsure}}
	}
	if h.extend(key, &s) {
		return
	}
	if s.Consumer.IsValid() {
		s.ClientID, s.OwnTags = h.identify(key, s.Consumer)
	}
	s.Expression, s.ExpressionType = strings.Clone(s.Expression), strings.Clone(s.ExpressionType) // they may be parts of a request
	h.mu.Lock()
	defer h.mu.Unlock()
	q := h.queues[key]
	if q == nil {
		q = new(queue)
		h.queues[metadata.GroupQueueOf(strings.Clone(key.Group), strings.Clone(key.Topic), key.ID)] = q
		h.charge(q, queueCost+len(key.Group)+len(key.Topic))
	}
	if len(q.spans) == maxSpans {
		q.forgotTo = max(q.forgotTo, q.spans[0].To)
		h.charge(q, -spanCost-q.spans[0].texts())
		q.spans = slices.Delete(q.spans, 0, 1)
	}
	q.spans = append(q.spans, s)
	h.charge(q, spanCost+s.texts())
	for other, dropped := range h.queues { // in no particular order
		if h.bytes <= maxBytes {
			break
		}
		delete(h.queues, other)
		h.bytes -= dropped.bytes
		h.since = h.now()
	}
}

func (h *History) charge(q *queue, n int) {
	q.bytes += n
	h.bytes += n
}

// extend merges s into the last span of its queue, if it can.
func (h *History) extend(key metadata.GroupQueue, s *Span) bool {
	h.mu.RLock()
	defer h.mu.RUnlock()
	q := h.queues[key]
	if q == nil {
		return false
	}
	q.Lock()
	defer q.Unlock()
	last := &q.spans[len(q.spans)-1]
	if !s.continues(last) {
		return false
	}
	last.To = max(last.To, s.To)
	return true
}

// Of returns what is known of one offset.
func (h *History) Of(key metadata.GroupQueue, offset message.QueueOffset) waitwire.Reads {
	h.mu.RLock()
	defer h.mu.RUnlock()
	known := waitwire.Reads{CompleteSince: h.since}
	q := h.queues[key]
	if q == nil {
		return known
	}
	q.Lock()
	defer q.Unlock()
	if offset < q.forgotTo {
		known.CompleteSince = 0
	}
	for _, s := range slices.Backward(q.spans) {
		if s.From <= offset && offset < s.To {
			known.Events = append(known.Events, s.Read)
		}
	}
	return known
}

// DropTopics forgets topics whose queues were removed, because their offsets begin again.
func (h *History) DropTopics(topics []string) {
	sorted := slices.Sorted(slices.Values(topics))
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.queues, func(key metadata.GroupQueue, q *queue) bool {
		_, drop := slices.BinarySearch(sorted, key.Topic)
		if drop {
			h.bytes -= q.bytes
		}
		return drop
	})
}

// Restart forgets everything. It is for a change of role: groups have read at another broker, and
// offsets may have been given to other messages.
func (h *History) Restart() {
	h.mu.Lock()
	defer h.mu.Unlock()
	clear(h.queues)
	h.bytes = 0
	h.since = h.now()
}
