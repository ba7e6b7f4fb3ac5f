// Package throttle limits how fast a broker delivers to a consumer group, and how fast it takes
// messages for a topic.
//
// Each limit is a token bucket that holds a second's worth, and is full when the limit is set or the
// broker starts. Nothing is stored. A bucket may go into debt, so that a batch or a message that is
// larger than the bucket passes too; those after it wait until the debt is paid.
//
// A pull or pop asks its [Group] for a [Turn], reads no more messages than that grants, and
// returns the rest. It is never rejected. A send enters its [Topic], where it passes, waits in line
// for [Patience] at most, or is rejected.
//
// All methods may be called concurrently. The lock order is Limits.mu, then Group.mu or Topic.mu,
// then room.mu. None is held while a request is woken or a send is stored.
package throttle

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
)

// Limits has the groups and topics of one broker that have a limit.
type Limits struct {
	groups index[Group]
	topics index[Topic]
	room   room
	lines  sync.WaitGroup // the goroutines of topics in which sends wait

	mu      sync.Mutex // serialises changes of the limits
	stopped bool
}

// New returns limits without a group or topic. budget is the memory for the process's requests in
// bytes, or 0 if that has no bound.
func New(budget int64) *Limits {
	return &Limits{room: room{size: min(cmp.Or(budget/roomShare, maxRoom), maxRoom)}}
}

// Group returns nil for a group without a limit. While no group has one, that costs one load.
func (l *Limits) Group(name string) *Group { return l.groups.get(name) }

// Topic is Group for a topic.
func (l *Limits) Topic(name string) *Topic { return l.topics.get(name) }

// SetGroup changes the limit of a group, also for the requests that wait.
func (l *Limits) SetGroup(name string, limit metadata.ConsumeLimit) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch g, none := l.groups.get(name), limit == (metadata.ConsumeLimit{}); {
	case g != nil:
		if none {
			l.groups.remove(name, g)
		}
		g.set(limit)
	case !none:
		g = &Group{name: name, served: make(map[Reader]int64)}
		g.set(limit)
		l.groups.add(name, g)
	}
}

// SetTopic changes the limit of a topic, also for the sends that wait.
func (l *Limits) SetTopic(name string, limit metadata.SendLimit) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch t := l.topics.get(name); {
	case l.stopped:
	case t != nil:
		t.set(limit)
		l.dropIfUnusedLocked(t)
	case limit != metadata.SendLimit{}:
		t = &Topic{limits: l, name: name, changed: make(chan struct{}, 1)}
		t.set(limit)
		l.topics.add(name, t)
	}
}

// dropIfUnusedLocked forgets a topic without a limit once its line is empty. Until then new sends
// have to find the line, or they would overtake those that wait.
func (l *Limits) dropIfUnusedLocked(t *Topic) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.limit == (metadata.SendLimit{}) && !t.serving {
		l.topics.remove(t.name, t)
	}
}

// Stop ends the limits of topics for good, and returns when the sends that waited have passed.
// Remoting clients would not repeat a send that a shutdown has rejected for its rate.
func (l *Limits) Stop() {
	l.mu.Lock()
	l.stopped = true
	for _, t := range l.topics.all() {
		t.set(metadata.SendLimit{})
	}
	l.mu.Unlock()
	l.lines.Wait()
}

// Groups returns the status of each group that has a limit, ordered by name.
func (l *Limits) Groups() (all []GroupStatus) {
	for _, g := range l.groups.all() {
		all = append(all, g.Status())
	}
	slices.SortFunc(all, func(a, b GroupStatus) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// Topics is Groups for topics.
func (l *Limits) Topics() (all []TopicStatus) {
	for _, t := range l.topics.all() {
		all = append(all, t.Status())
	}
	slices.SortFunc(all, func(a, b TopicStatus) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// An index is a map by name whose reads take no lock. Limits.mu serialises its writers.
type index[T any] struct {
	count   atomic.Int64
	entries sync.Map
}

func (x *index[T]) get(name string) *T {
	if x.count.Load() == 0 {
		return nil
	}
	entry, _ := x.entries.Load(name)
	v, _ := entry.(*T)
	return v
}

func (x *index[T]) add(name string, v *T) {
	x.entries.Store(name, v)
	x.count.Add(1)
}

func (x *index[T]) remove(name string, v *T) {
	if x.entries.CompareAndDelete(name, v) {
		x.count.Add(-1)
	}
}

func (x *index[T]) all() (all []*T) {
	for _, v := range x.entries.Range {
		all = append(all, v.(*T))
	}
	return all
}

// A bucket fills with rate tokens a second, up to rate. The zero value has no limit.
type bucket struct {
	limited      bool
	rate, tokens float64
}

// shortestWait keeps a high rate from costing a timer for each message. The tokens of a longer
// wait are not lost.
const shortestWait = time.Millisecond

// setRate keeps the tokens or the debt of a bucket that had a limit, and fills one that had none.
func (b *bucket) setRate(rate int64, limited bool) {
	if !b.limited {
		b.tokens = float64(rate)
	}
	b.limited, b.rate = limited, float64(rate)
	b.add(0)
}

// add takes tokens if n is negative.
func (b *bucket) add(n float64) { b.tokens = min(b.tokens+n, b.rate) }

func (b *bucket) fill(elapsed time.Duration) { b.add(b.rate * elapsed.Seconds()) }

// whole returns how many tokens can be taken without debt.
func (b *bucket) whole() int64 {
	const rounding = 1e-6
	if !b.limited {
		return math.MaxInt64
	}
	return int64(math.Floor(b.tokens + rounding))
}

// until returns when to look again for n tokens. The rate of a bucket with a limit must not be 0.
func (b *bucket) until(n int64) time.Duration {
	if b.whole() >= n {
		return 0
	}
	seconds := min((float64(n)-b.tokens)/b.rate, time.Hour.Seconds())
	return max(time.Duration(math.Ceil(seconds*float64(time.Second))), shortestWait)
}
