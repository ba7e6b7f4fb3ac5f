package stats

import (
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// Lining up the keys of one queue may use a keyShares-th of what is left of keyBudget, and a record costs
// keyRecordCost besides its size. The first queue can so be read as far as pops would read it ahead.
const keyShares, keyRecordCost = 8, 256

// pullerPatience is how long after its last request a group without members is taken to be online. Some consumers pull without heartbeats.
const pullerPatience = 30 * time.Second

type offsetRange = base.Range[message.QueueOffset]

// A reader is a group in one topic, with what decides the states of its messages there.
type reader struct {
	*LagMeter
	group, topic    string
	committed       map[int32]int64
	filter          store.Filter // nil passes every message
	byTag           bool
	isOnline, byKey bool
}

func (m *LagMeter) readerOf(group, topic string) *reader {
	r := &reader{LagMeter: m, group: group, topic: topic, committed: m.Offsets.Queues(group, topic)}
	if union, tagsOnly, ok := m.Conflicts.AnyVersion(group, topic); ok {
		r.filter, r.byTag = union, tagsOnly
	} else if sub := m.Clients.Members.Subscription(group, topic); sub != nil {
		r.filter, _ = m.Filter(topic, sub) // with a broken expression all messages wait
		r.byTag = sub.IsTag()
	}
	if sieve := m.Endings.Sieve(topic, r.filter); sieve != nil {
		r.filter, r.byTag = sieve, false
	}
	_, hasMembers := m.Clients.Members.Group(group)
	unused, wasUsed := m.Groups.SinceUse(group)
	r.isOnline = hasMembers || wasUsed && unused < pullerPatience
	r.byKey = !m.OnlyTotals && m.goesByKey(group, topic)
	return r
}

// goesByKey reports whether pops of a group would take a topic, which may be a retry topic, by key.
func (m *LagMeter) goesByKey(group, stored string) bool {
	topic, _ := popwire.Origin(group, stored)
	config, ok := m.Groups.Get(group)
	if !ok || metadata.IsRetryTopic(topic) {
		return false
	}
	if t, ok := m.Topics.Get(topic); ok {
		return metadata.IsOrderedByKeyIn(config, t)
	}
	return metadata.IsOrderedByKey(config)
}

// pulled returns the offsets of a queue that consumers have pulled and not committed. The unread ones begin
// at its end. What an offline group has pulled is unread again, because the next member gets it.
func (r *reader) pulled(id int32) (pulled offsetRange, end message.QueueOffset) {
	first, end := r.report.QueueRange(r.topic, id)
	pulled.From = max(message.QueueOffset(r.committed[id]), first)
	pulled.To = pulled.From
	if r.isOnline {
		pulled.To = max(pulled.From, min(message.QueueOffset(r.Counters.PulledUpTo(r.group, r.topic, id)), end))
	}
	return pulled, end
}

// given counts the messages of a queue that pops and pulls have taken, and returns the range of the others.
func (r *reader) given(id int32) (q QueueLag, unread offsetRange) {
	q = QueueLag{ID: id, Census: r.Pops.Census(r.group, r.topic, id)}
	pulled, end := r.pulled(id)
	if q.End > 0 {
		return q, offsetRange{From: max(pulled.From, q.End), To: end}
	}
	q.Add(waitwire.StateInFlight, r.between(r.topic, id, pulled.From, pulled.To, r.filter, r.byTag))
	return q, offsetRange{From: pulled.To, To: end}
}

// addUnread counts the messages of a range that nobody has read. It returns the state of the last one.
func (r *reader) addUnread(q *QueueLag, unread offsetRange) (last waitwire.MessageState) {
	all := r.between(r.topic, q.ID, unread.From, unread.To, r.filter, r.byTag)
	switch {
	case q.IsBlocked || q.IsFull:
		last = waitwire.StateBehind
	case all.Count > 0 && r.byKey && !r.pulls(q.ID):
		return r.lineUp(q, offsetRange{From: all.First, To: unread.To}, all.Count)
	default:
		last = waitwire.StateReady
	}
	q.Add(last, all)
	return last
}

// pulls reports whether the group pulls a queue. Order by key does not apply to it then.
func (r *reader) pulls(id int32) bool {
	return r.Counters.PulledUpTo(r.group, r.topic, id) > 0 && !r.Pops.Pops(r.group, r.topic)
}

// lineUp is addUnread for count messages that are ordered by key. If the budget ends before them, the rest
// is taken to bring new keys as often as the last messages that were read.
func (r *reader) lineUp(q *QueueLag, unread offsetRange, count int64) (last waitwire.MessageState) {
	share := r.keyBudget / keyShares
	c := keyCounter{census: &q.Census, filter: r.filter, end: unread.To, left: count, budget: share, next: unread.From, last: waitwire.StateReady}
	for at := unread.From; at < unread.To && !c.done(); {
		got, err := r.Store.Get(r.topic, q.ID, at, store.GetOptions{Filter: &c})
		if err != nil || got.NextOffset <= at {
			break
		}
		at = got.NextOffset
	}
	r.keyBudget -= share - c.budget
	ready := c.left
	if q.IsFull {
		ready = 0
	} else if c.seen > 0 {
		ready = c.left * c.recentlyReady() / (c.seen - c.earlier.seen)
	}
	q.Add(waitwire.StateReady, pop.Share{Count: ready, First: c.next})
	q.Add(waitwire.StateBehind, pop.Share{Count: c.left - ready, First: c.next})
	if c.left > 0 && ready < c.left {
		return waitwire.StateBehind
	}
	return c.last
}

// A keyCounter is a store.Filter that adds to a census what another filter chooses, and chooses nothing itself.
type keyCounter struct {
	census       *pop.Census
	filter       store.Filter // may be nil
	next, end    message.QueueOffset
	left, budget int64
	last         waitwire.MessageState

	readiness
	// These are the counts at the last two times that seen was a power of two. Since earlier, at least
	// half of all messages were seen.
	earlier, later readiness
}

type readiness struct{ seen, ready int64 }

func (c *keyCounter) recentlyReady() int64 { return c.ready - c.earlier.ready }

func (c *keyCounter) done() bool { return c.left <= 0 || c.budget <= 0 || c.census.IsFull }

// OnlyEstimates keeps the store from reading records to check the units, which the budget would not cover.
func (c *keyCounter) OnlyEstimates() {}

func (c *keyCounter) MatchUnit(code message.TagsCode) bool {
	c.budget -= lagUnitCost
	return !c.done() && (c.filter == nil || code == store.AnyTags || c.filter.MatchUnit(code))
}

func (c *keyCounter) MatchRecord(v *message.View) bool {
	c.budget -= keyRecordCost + int64(v.Size)
	if c.left <= 0 || v.QueueOffset >= c.end || c.filter != nil && !c.filter.MatchRecord(v) {
		return false
	}
	c.last, c.next = c.census.AddUnread(v), v.QueueOffset+1
	c.left, c.seen = c.left-1, c.seen+1
	if c.last == waitwire.StateReady {
		c.ready++
	}
	if c.seen&(c.seen-1) == 0 {
		c.earlier, c.later = c.later, c.readiness
	}
	return false
}

// StandingOf returns the state of one message for a group. It agrees with Measure, which counts by that state.
func (m *LagMeter) StandingOf(group, topic string, id int32, off message.QueueOffset) waitwire.Standing {
	if s := m.Pops.StandingOf(group, topic, id, off); s.State != "" {
		return s
	}
	r := m.readerOf(group, topic)
	m.lineUps.Lock()
	defer m.lineUps.Unlock()
	q, unread := r.given(id)
	switch pulled, _ := r.pulled(id); {
	case off >= unread.From:
		return waitwire.Standing{State: r.addUnread(&q, offsetRange{From: unread.From, To: off + 1})}
	case off >= pulled.From && q.End == 0:
		return waitwire.Standing{State: waitwire.StateInFlight}
	}
	return waitwire.Standing{State: waitwire.StateFinished}
}
