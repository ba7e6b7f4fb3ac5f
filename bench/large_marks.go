package main

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/gantrymq/gantry/internal/cli/bench"
	"github.com/gantrymq/gantry/internal/cli/bench/wire"
)

// keeperGroup has keep.unread for markerTopic.
const keeperGroup = "BenchKeeper"

// ends has, for each queue of each topic, the offset after its last confirmed message.
type ends map[string][]int64

// A mark is a moment without sends in flight, at which a marker was sent.
type mark struct {
	ends   ends // before the marker
	logEnd int64
}

// marks keeps the log of a large store at a size. No setting does that. But a file expires as soon as it is full, and
// one unread marker keeps all later messages of every topic. So keeperGroup stands at the marker from which the log has its size.
// That also tells a replay which messages may be missing: those before that marker, and no others.
type marks struct {
	ends ends // the present ones, which only the sending goroutine uses

	mu   sync.Mutex
	kept []mark // from that of keeperGroup to the newest
}

// count adds n messages that went to the queues of a topic in turn, beginning with the first.
func (m *marks) count(topic string, n int) {
	queues := slices.Clone(m.ends[topic]) // marks share the former slice
	for i := range queues {
		queues[i] += int64((n - i + len(queues) - 1) / len(queues))
	}
	m.ends[topic] = queues
}

// span returns the first and the last mark that are kept.
func (m *marks) span() (first, last mark) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.kept[0], m.kept[len(m.kept)-1]
}

func (m *marks) keptBytes() int64 {
	first, last := m.span()
	return last.logEnd - first.logEnd
}

func (m *marks) add(k mark) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.kept = append(m.kept, k)
}

// trim drops the oldest marks while the others span size bytes, and returns the first that stays.
func (m *marks) trim(size int64) mark {
	m.mu.Lock()
	defer m.mu.Unlock()
	for len(m.kept) > 1 && m.kept[len(m.kept)-1].logEnd-m.kept[1].logEnd >= size {
		m.kept = m.kept[1:]
	}
	return m.kept[0]
}

// mark sends a marker. No other send may be in flight.
func (l *largeRun) mark(ctx context.Context) error {
	k := mark{ends: maps.Clone(l.marks.ends)}
	if _, err := l.send(ctx, markerTopic, 1); err != nil {
		return err
	}
	return withTopic("", "", func(c wire.Remoting) (err error) {
		if k.logEnd, err = c.LogEnd(); err == nil {
			l.marks.add(k)
		}
		return err
	})
}

// release lets retention delete what the log has beyond its size. keeperGroup reads the markers that it
// passes, because after a kill the broker takes no commit beyond what it has delivered.
func (l *largeRun) release(ctx context.Context) error {
	first, _ := l.marks.span()
	from, to := first.ends[markerTopic][0], l.marks.trim(int64(l.large.size)).ends[markerTopic][0]
	err := withTopic(keeperGroup, markerTopic, func(c wire.Remoting) error {
		_, err := bench.Consume(ctx, 0, 0, bench.Share{Consumer: c.Puller([]wire.Position{{Offset: from}}, popSize, false), Messages: int(to - from)})
		return err
	})
	if err != nil {
		return err
	}
	return withTopic(keeperGroup, markerTopic, func(c wire.Remoting) error { return c.Commit(wire.Position{Offset: to}) })
}
