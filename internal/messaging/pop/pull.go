package pop

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"sync"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
)

// A message that is redelivered in place lies before the consumer offset, and never reaches a retry topic.
// A group that changes to pulls would not get it. So a pull begins at the first such message, and the
// message is acknowledged when the group has pulled it and commits an offset after it.
//
// Until then it stays in flight. Nothing else is written, so a crash can only repeat it. A pop loses no
// message to a pull that may never be consumed, and a group that uses both gets duplicates.

type offsetRange = base.Range[message.QueueOffset]

// pulledRanges has for each queue the latest range that the group has pulled without a gap. It has a lock of
// its own, because a pull whose records pin the log must not wait for a write.
type pulledRanges struct {
	mu  sync.Mutex
	all map[source]offsetRange
}

func (p *pulledRanges) add(s source, read offsetRange) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if last, ok := p.all[s]; ok && read.From <= last.To && last.From <= read.To {
		read = offsetRange{From: min(last.From, read.From), To: max(last.To, read.To)}
	}
	if p.all == nil {
		p.all = make(map[source]offsetRange)
	}
	p.all[s] = read
}

func (p *pulledRanges) of(s source) offsetRange {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.all[s]
}

func (p *pulledRanges) forget(s source) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.all, s)
}

// inPlace yields the messages of a queue that only a read of that queue can deliver again. It leaves out
// those that have expired, and the leftovers of a seek, which have no retry.
func (g *groupTopic) inPlace(q *queue) iter.Seq[message.QueueOffset] {
	return func(yield func(message.QueueOffset) bool) {
		first, _ := g.tracker.queueRange(q.topic, q.id)
		for off, k := range q.inFlight {
			isInPlace := q.offered[off] || q.gate.has(off)
			if isInPlace && off >= first && !k.Leftover && !yield(off) {
				return
			}
		}
	}
}

// withInPlace calls fn under the lock, if a queue of the topic stored may have messages in place.
func (t *Tracker) withInPlace(group, stored string, queueID int32, fn func(*groupTopic, *queue)) {
	topic, retry := popwire.Origin(group, stored)
	g := t.find(groupTopicKey{group, topic})
	if g == nil {
		return
	}
	g.Lock()
	defer g.Unlock()
	if q := g.queues[source{retry, queueID}]; !g.retired && q != nil && (q.gate != nil || len(q.offered) > 0) {
		fn(g, q)
	}
}

// PullStart returns where a group with a consumer offset begins to pull a queue: at that offset, or at an
// earlier message in place.
func (t *Tracker) PullStart(group, stored string, queueID int32, start message.QueueOffset) message.QueueOffset {
	t.withInPlace(group, stored, queueID, func(g *groupTopic, q *queue) {
		for off := range g.inPlace(q) {
			start = min(start, off)
		}
	})
	return start
}

// FirstUnpulled returns the first message in place that a pull at an offset would skip, or else that offset.
func (t *Tracker) FirstUnpulled(group, stored string, queueID int32, at message.QueueOffset) message.QueueOffset {
	t.withInPlace(group, stored, queueID, func(g *groupTopic, q *queue) {
		pulled := g.pulled.of(q.source)
		for off := range g.inPlace(q) {
			if off < pulled.From || off >= pulled.To {
				at = min(at, off)
			}
		}
	})
	return at
}

// Knows reports whether the tracker has state of a group in the topic stored. It never waits for the store.
func (t *Tracker) Knows(group, stored string) bool {
	topic, _ := popwire.Origin(group, stored)
	return t.find(groupTopicKey{group, topic}) != nil
}

// NotePulled notes that a group has pulled a range of a queue. It never waits for the store.
func (t *Tracker) NotePulled(group, stored string, queueID int32, from, to message.QueueOffset) {
	topic, retry := popwire.Origin(group, stored)
	if g := t.find(groupTopicKey{group, topic}); g != nil && from < to {
		g.pulled.add(source{retry, queueID}, offsetRange{From: from, To: to})
	}
}

// AckPulled acknowledges the messages in place that a group has pulled, and that are before the offset which it
// has just committed. After an error, the next commit does so.
func (t *Tracker) AckPulled(group, stored string, queueID int32, commit message.QueueOffset) (err error) {
	t.withInPlace(group, stored, queueID, func(g *groupTopic, q *queue) {
		pulled := g.pulled.of(q.source)
		kept, _ := g.committed(q) // it is lower if the broker has not accepted the commit
		done := make(map[*checkPoint][]message.QueueOffset)
		for off := range g.inPlace(q) {
			if pulled.From <= off && off < min(pulled.To, commit, kept) {
				done[q.inFlight[off]] = append(done[q.inFlight[off]], off)
			}
		}
		for _, k := range slices.SortedFunc(maps.Keys(done), byStartAndTime) {
			slices.Sort(done[k])
			if err = g.acknowledge(k, done[k]...); err != nil {
				return
			}
		}
	})
	return err
}

func byStartAndTime(a, b *checkPoint) int {
	return cmp.Or(cmp.Compare(a.Start, b.Start), cmp.Compare(a.Time, b.Time))
}
