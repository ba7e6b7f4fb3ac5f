package stats

import (
	"math"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/conflict"
	"github.com/gantrymq/gantry/internal/messaging/lookup"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/messaging/retries"
	"github.com/gantrymq/gantry/internal/rpc/summarywire"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// A QueueLag is what a group has not consumed in one queue, by the states of the messages.
type QueueLag struct {
	ID int32
	pop.Census
	// These are what Measure keeps of the keys.
	hasKeys bool
	listed  []pop.Line
}

// What a LagMeter may read to apply filters, and again to line up keys, counted in bytes. Each range of a
// queue gets a share of what is left, so that a long one does not use it all.
const (
	lagBudget = 128 << 20
	lagShares = 64
	// lagTagBudget is for the records whose tag has the hash of a wanted one.
	lagTagBudget = 64 << 20

	lagUnitCost   = 20
	lagRecordCost = 1 << 10 // besides its size
)

// LagEnv is what a LagMeter reads.
type LagEnv struct {
	Counters  *Counters
	Store     *store.Store
	Topics    *metadata.Topics
	Groups    *metadata.Groups
	Offsets   *metadata.Offsets
	Clients   *membership.Registry
	Conflicts *conflict.Referee
	Pops      *pop.Tracker
	Retries   *retries.Mover
	Endings   *retries.Endings
	// Filter returns the filter of a subscription; nil passes every message.
	Filter func(topic string, sub *membership.Subscription) (store.Filter, error)
	// HasLeft reports whether a group is online and subscribes to other topics only.
	HasLeft func(group, topic string) bool

	// lineUps is held while the keys of a queue are in memory, which can take some MiB. The doctor asks about many groups at once.
	lineUps base.Mutex
}

// A LagMeter is the one place where a broker computes lag: for metrics, commands, console and doctor.
// It also decides the state of a message that no pop has read. It serves one response or one collection of metrics.
type LagMeter struct {
	*LagEnv
	// OnlyTotals saves the reads that tell which unread messages are behind their keys. They then count as ready.
	OnlyTotals bool

	report *lookup.Report
	// These are apart, or the backlogs of a few ordered groups would make all filtered groups seem to lag.
	budget, keyBudget, tagBudget int64
	named                        int // keys, by KeyLag
}

// NewLagMeter returns a meter that reads the queues through r.
func NewLagMeter(env *LagEnv, r *lookup.Report) *LagMeter {
	return &LagMeter{LagEnv: env, report: r, budget: lagBudget, keyBudget: lagBudget, tagBudget: lagTagBudget}
}

// TopicsOf returns in order the topics in which a group has a lag: those of committed, in which it
// has offsets, unless it has left them, those that it has subscribed to but not read yet, and its retry
// topic if that has messages.
func (m *LagMeter) TopicsOf(group string, committed []string) []string {
	topics := slices.Clone(committed)
	if config, ok := m.Groups.Get(group); ok {
		if _, lite := metadata.LiteGroupOf(config); !lite { // its offsets are in lite topics
			topics = append(topics, slices.DeleteFunc(m.Clients.Members.SharedTopics(group), metadata.IsRetryTopic)...)
		}
		if name := metadata.RetryTopic(group); !slices.Contains(committed, name) && m.Retries.HasUnread(group, name) && len(m.Offsets.Groups(name)) == 0 {
			topics = append(topics, name) // offsets of others would say that it is their POP retry topic
		}
	}
	slices.Sort(topics)
	return slices.DeleteFunc(slices.Compact(topics), func(name string) bool {
		_, exists := m.Topics.Get(name)
		return !exists || m.HasLeft(group, name)
	})
}

// StoredQueues returns the number of queues that includes all which the store has of a topic.
// It exceeds the topic's numbers after these were lowered.
func StoredQueues(s *store.Store, topic string) int32 {
	queues := s.TopicQueues(topic)
	if len(queues) == 0 {
		return 0
	}
	return min(queues[len(queues)-1].QueueID, metadata.MaxQueueNums-1) + 1
}

// Measure returns the queues of a topic in which messages wait for a group. In a queue without an
// offset, all do. Queues that can no longer be read count too, or lowering their number would look
// like progress. The filter of a group is known only while the group is online.
func (m *LagMeter) Measure(group, topic string) (lags []QueueLag) {
	config, ok := m.Topics.Get(topic)
	if !ok || m.readsLiteTopicsOf(group, topic) {
		return nil
	}
	r := m.readerOf(group, topic)
	for id := range max(config.ReadQueueNums, StoredQueues(m.Store, topic)) {
		if q := r.measure(id); q.Total().Count > 0 {
			lags = append(lags, q)
		}
	}
	return lags
}

func (r *reader) measure(id int32) QueueLag {
	if r.byKey {
		r.lineUps.Lock()
		defer r.lineUps.Unlock()
	}
	q, unread := r.given(id)
	r.addUnread(&q, unread)
	q.hasKeys, q.listed = q.HasKeys(), slices.Clone(q.Lines(summarywire.MaxKeysOfQueue))
	q.DropLines()
	return q
}

// readsLiteTopicsOf reports whether a group is bound to a parent topic. It never reads the parent's own queues.
func (m *LagMeter) readsLiteTopicsOf(group, parent string) bool {
	config, ok := m.Groups.Get(group)
	if !ok {
		return false
	}
	l, isLite := metadata.LiteGroupOf(config)
	return isLite && l.Parent == parent
}

// KeyLag describes a queue whose group is ordered by key, and returns nil for any other. It reads the first
// message of each key that it lists, to name that key. now is in ms.
func (m *LagMeter) KeyLag(topic string, q QueueLag, now int64) *summarywire.KeyLag {
	if !q.hasKeys {
		return nil
	}
	lag := &summarywire.KeyLag{IsFull: q.IsFull}
	for i, l := range q.listed {
		line := summarywire.KeyLine{KeyWaiting: l.Count, KeyOffset: int64(l.First), KeyDeliveries: l.Deliveries, KeyFailed: l.HasFailed(), KeyYields: l.Yields}
		if l.State == waitwire.StateRetrying {
			line.KeyRetryIn = max(l.Until-now, 1)
		}
		if m.named++; m.named <= summarywire.MaxKeys {
			if key, ok := m.Pops.MessageGroupAt(topic, q.ID, l.First); ok {
				line.Key = new(strings.ToValidUTF8(key[:min(len(key), summarywire.MaxKey)], ""))
			}
		}
		if i == 0 {
			lag.KeyLine = line
		} else if m.named <= summarywire.MaxKeys {
			lag.More = append(lag.More, line)
		}
	}
	return lag
}

// Age returns how many ms the first message of a share has waited, or 0 if that is unknown.
func (m *LagMeter) Age(topic string, id int32, b pop.Share) int64 {
	if b.Count == 0 {
		return 0
	}
	age, _ := m.report.AgeAt(topic, id, b.First)
	return age
}

// between returns the messages in a range of a queue that filter chooses.
// The archive is not read for that, so all of its messages count.
func (m *LagMeter) between(topic string, id int32, from, to message.QueueOffset, filter store.Filter, byTag bool) pop.Share {
	if from >= to {
		return pop.Share{}
	}
	inLog := from
	if filter != nil {
		first, _, _ := m.Store.QueueRange(topic, id) // after an error it is 0
		inLog = min(max(first, from), to)
	}
	first, count := m.matching(topic, id, inLog, to, filter, byTag)
	return pop.Share{Count: int64(inLog - from), First: from}.Join(pop.Share{Count: count, First: first})
}

// matching returns the first message in a range that filter chooses, and how many it
// chooses. If the budget ends before the range, the rest is estimated from what was read.
func (m *LagMeter) matching(topic string, id int32, from, to message.QueueOffset, filter store.Filter, byTag bool) (first message.QueueOffset, count int64) {
	count = int64(to - from)
	if share := m.budget / lagShares; filter != nil && share > lagRecordCost {
		tagShare := m.tagBudget / lagShares
		c := matchCounter{filter: filter, byTag: byTag, limit: count, budget: share, tagBudget: tagShare}
		for at := from; at < to && !c.done(); {
			got, err := m.Store.Get(topic, id, at, store.GetOptions{Filter: &c})
			if err != nil || got.NextOffset <= at {
				break
			}
			at = got.NextOffset
		}
		m.budget -= share - c.budget
		m.tagBudget -= tagShare - c.tagBudget
		if c.seen > 0 {
			count = int64(math.Round(float64(count) * c.matches() / float64(c.seen)))
			from += message.QueueOffset(c.skipped)
		}
	}
	return from, count
}

// A matchCounter is a store.Filter that counts what another filter chooses, and
// chooses nothing itself.
//
// Two tags can have the same hash, so a message whose hash matches is read too, while tagBudget lasts.
// The remaining ones are taken to match as often as those that were read.
type matchCounter struct {
	filter store.Filter
	byTag  bool  // the hash in the queue tells which messages cannot match
	limit  int64 // messages to look at
	budget int64

	seen, matched int64
	skipped       int64 // messages before the first match

	tagBudget int64
	// These count the messages whose hash matches: those that were read, the matches among those, and the others.
	compared, confirmed, uncompared int64
	isComparing                     bool // the next record is read for its tag
}

// matches returns how many of the messages that were seen match.
func (c *matchCounter) matches() float64 {
	share := 1.0
	if c.compared > 0 {
		share = float64(c.confirmed) / float64(c.compared)
	}
	return float64(c.matched) + share*float64(c.uncompared)
}

func (c *matchCounter) done() bool { return c.seen >= c.limit || c.budget <= 0 }

// OnlyEstimates keeps the store from reading records to check the units, which the budget would not cover.
func (c *matchCounter) OnlyEstimates() {}

func (c *matchCounter) MatchUnit(code message.TagsCode) bool {
	if c.done() {
		return false
	}
	c.budget -= lagUnitCost
	c.isComparing = false
	switch {
	case !c.byTag || code == store.AnyTags:
		c.budget -= lagRecordCost
		return true
	case !c.filter.MatchUnit(code):
		c.count(false)
	case c.tagBudget > 0:
		c.tagBudget -= lagRecordCost
		c.isComparing = true
		return true
	default:
		c.seen++
		c.uncompared++
	}
	return false
}

func (c *matchCounter) MatchRecord(v *message.View) bool {
	matches := c.filter.MatchRecord(v)
	c.count(matches)
	if !c.isComparing {
		c.budget -= int64(v.Size)
		return false
	}
	c.tagBudget -= int64(v.Size)
	c.compared++
	if matches {
		c.confirmed++
	}
	return false
}

func (c *matchCounter) count(matches bool) {
	c.seen++
	if matches {
		c.matched++
	} else if c.matched+c.uncompared == 0 {
		c.skipped++
	}
}
