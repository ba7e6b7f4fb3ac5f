// Package reads remembers which ranges of its queues each group has read, and with which filter. A
// consumer offset alone does not tell whether a message before it was delivered, skipped by a filter,
// or never read.
//
// Consecutive reads by one consumer with one filter are one entry, so a healthy group needs one for
// each queue. The history is in memory and bounded. It knows what it has forgotten, so that no
// answer claims more than is known.
package reads

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/message"
)

const (
	maxEntries = 32      // of one queue and group
	maxBytes   = 8 << 20 // of all
	// Estimates of the memory of a queue and of an entry, besides their texts.
	queueCost, entryCost = 192, 192
	// maxText bounds the texts of an entry. With longer ones it says only that the range was read.
	maxText = 2 << 10
)

// An Entry says in which way a group has passed a range of offsets.
type Entry struct {
	base.Range[message.QueueOffset]
	Consumer netip.AddrPort // of a pull
	waitwire.Read
}

func (e *Entry) texts() int { return len(e.Expression) + len(e.OwnTags) + len(e.ClientID) }

// continues reports whether e can be merged into last.
func (e *Entry) continues(last *Entry) bool {
	return last.From <= e.From && e.From <= last.To && e.Kind == last.Kind && e.hasReaderOf(last) && e.hasFilterOf(last)
}

func (e *Entry) hasReaderOf(other *Entry) bool {
	return e.Consumer == other.Consumer && e.ByCommand == other.ByCommand
}

func (e *Entry) hasFilterOf(other *Entry) bool {
	return e.Expression == other.Expression && e.ExpressionType == other.ExpressionType
}

func (e *Entry) isRead() bool { return e.Kind == waitwire.Pulled || e.Kind == waitwire.Popped }

// History holds the entries of a broker. Its methods may be called concurrently.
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
	entries  []Entry             // the oldest first
	forgotTo message.QueueOffset // entries before this offset may have been dropped
	// summary has the pulls and pops among the dropped entries; see History.Entries. Those from runStart on
	// cover one range without a gap.
	summary  []Entry
	runStart int
	bytes    int
}

// New returns an empty history.
func New(now func() int64, identify func(q metadata.GroupQueue, consumer netip.AddrPort) (clientID, ownTags string)) *History {
	return &History{now: now, identify: identify, since: now(), queues: make(map[metadata.GroupQueue]*queue)}
}

// Add records an entry, and returns its Read with ClientID and OwnTags. Those are looked up only for a new entry.
func (h *History) Add(key metadata.GroupQueue, e Entry) waitwire.Read {
	if e.To <= e.From {
		return waitwire.Read{}
	}
	if len(e.Expression) > maxText {
		e = Entry{Range: e.Range, Read: waitwire.Read{Kind: waitwire.Unsure}}
	}
	if h.extend(key, &e) {
		return e.Read
	}
	if e.Consumer.IsValid() {
		e.ClientID, e.OwnTags = h.identify(key, e.Consumer)
	}
	e.Expression, e.ExpressionType = strings.Clone(e.Expression), strings.Clone(e.ExpressionType) // they may be parts of a request
	h.mu.Lock()
	defer h.mu.Unlock()
	q := h.queues[key]
	if q == nil {
		q = new(queue)
		h.queues[metadata.GroupQueueOf(strings.Clone(key.Group), strings.Clone(key.Topic), key.ID)] = q
		h.charge(q, queueCost+len(key.Group)+len(key.Topic))
	}
	if len(q.entries) == maxEntries {
		q.forgotTo = max(q.forgotTo, q.entries[0].To)
		h.charge(q, -entryCost-q.entries[0].texts())
		h.summarize(q, &q.entries[0])
		q.entries = slices.Delete(q.entries, 0, 1)
	}
	q.entries = append(q.entries, e)
	h.charge(q, entryCost+e.texts())
	for other, dropped := range h.queues { // in no particular order
		if h.bytes <= maxBytes {
			break
		}
		delete(h.queues, other)
		h.bytes -= dropped.bytes
		h.since = h.now()
	}
	return e.Read
}

// Overrule is Add for an entry that only takes back what earlier reads would prove. It adds nothing
// unless the history has a read in its range.
func (h *History) Overrule(key metadata.GroupQueue, e Entry) {
	if slices.ContainsFunc(h.Entries(key), func(read Entry) bool { return read.From < e.To && e.From < read.To }) {
		h.Add(key, e)
	}
}

// summarize adds an entry that is dropped to the summary of its queue. A full summary keeps the oldest
// reads, because those are the ones that came before a latecomer; see package conflict.
func (h *History) summarize(q *queue, e *Entry) {
	if !e.isRead() {
		return
	}
	if !slices.ContainsFunc(q.summary[q.runStart:], func(s Entry) bool { return s.From <= e.From && e.From <= s.To }) {
		q.runStart = len(q.summary)
	}
	run := q.summary[q.runStart:]
	if i := slices.IndexFunc(run, func(s Entry) bool { return e.hasFilterOf(&s) }); i >= 0 {
		run[i].From, run[i].To = min(run[i].From, e.From), max(run[i].To, e.To)
	} else if len(q.summary) < maxEntries {
		q.summary = append(q.summary, *e)
		h.charge(q, entryCost+e.texts())
	}
}

func (h *History) charge(q *queue, n int) {
	q.bytes += n
	h.bytes += n
}

// extend merges e into the last entry of its queue if it can, and then gives e the member of that entry.
func (h *History) extend(key metadata.GroupQueue, e *Entry) bool {
	h.mu.RLock()
	defer h.mu.RUnlock()
	q := h.queues[key]
	if q == nil {
		return false
	}
	q.Lock()
	defer q.Unlock()
	last := &q.entries[len(q.entries)-1]
	if !e.continues(last) {
		return false
	}
	last.To, e.Read = max(last.To, e.To), last.Read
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
	for _, e := range slices.Backward(q.entries) {
		if e.From <= offset && offset < e.To {
			known.Events = append(known.Events, e.Read)
		}
	}
	return known
}

// Queues returns the groups and queues of which something is known.
func (h *History) Queues() []metadata.GroupQueue {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return slices.Collect(maps.Keys(h.queues))
}

// Entries returns the pulls and pops of a queue. Older reads in which filters took turns come as one entry
// for each filter, from its first read to its last, so that its range includes the turns of the others.
func (h *History) Entries(key metadata.GroupQueue) []Entry {
	h.mu.RLock()
	defer h.mu.RUnlock()
	q := h.queues[key]
	if q == nil {
		return nil
	}
	q.Lock()
	defer q.Unlock()
	return slices.DeleteFunc(slices.Concat(q.summary, q.entries), func(e Entry) bool { return !e.isRead() })
}

// DropTopics forgets topics whose queues were removed, because their offsets begin again.
func (h *History) DropTopics(topics []string) {
	sorted := slices.Sorted(slices.Values(topics))
	h.Drop(func(_, topic string) bool {
		_, found := slices.BinarySearch(sorted, topic)
		return found
	})
}

// Drop forgets the reads of deleted groups or topics. A new group of the same name has not made them.
func (h *History) Drop(match func(group, topic string) bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.queues, func(key metadata.GroupQueue, q *queue) bool {
		drop := match(key.Group, key.Topic)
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
