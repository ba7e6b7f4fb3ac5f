// Package retries moves the retries of a consumer group to the retry topic that the group reads. It also knows which
// retries of a group that pulls a seek or a purge has ended; see [Endings].
//
// A group that pulls gets its retries from %RETRY%group, the pull retry topic. One that pops, as all
// gRPC consumers do, gets them from a POP retry topic for each of its topics. When a group changes
// from one way to the other, retries stay behind, and more follow for hours: from the delay levels,
// and from messages that were in flight. Neither kind of client can read the other's retry topic.
//
// A [Mover] therefore watches the retry topics that have unread messages. It moves them when the
// group has stopped reading them and reads the other kind. It judges by requests and not by
// heartbeats, because RocketMQ's proxy sends none, and because pulling members may assign a retry
// queue to a member that pops.
//
// A move copies a message, syncs the log, and only then advances the group's offset. A crash or a
// wrong judgement may so repeat a retry, and loses none. The mover keeps nothing on disk.
//
// All methods may be called concurrently, but Run only once at a time. Mover.mu is held across no call.
package retries

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

const (
	// interval is the time between two looks at a retry topic that has unread messages.
	interval = time.Second
	// surveyInterval is the time between two looks at all retry topics. They find messages that have
	// become unread because an offset was set back.
	surveyInterval = time.Minute
)

// Store is the part of store.Store that a mover reads.
type Store interface {
	Get(topic string, queueID int32, offset message.QueueOffset, opts store.GetOptions) (store.GetResult, error)
	QueueRange(topic string, queueID int32) (first, end message.QueueOffset, err error)
}

// Pops is the part of pop.Tracker that knows the retries which pops have left in place, before the group's offset.
type Pops interface {
	PullStart(group, topic string, queueID int32, offset message.QueueOffset) message.QueueOffset
	NotePulled(group, topic string, queueID int32, from, to message.QueueOffset)
	AckPulled(group, topic string, queueID int32, commit message.QueueOffset) error
}

// Env holds the dependencies of a mover. Every field must be set.
type Env struct {
	Store   Store
	Topics  *metadata.Topics
	Groups  *metadata.Groups
	Offsets *metadata.Offsets
	Members *membership.Members
	Endings *Endings
	Pops    Pops

	// Put stores a copy, and Sync makes all copies durable.
	Put  func(context.Context, *message.Message) error
	Sync func(context.Context) error
	// CreatePopRetry creates a POP retry topic with one queue, and saves it.
	CreatePopRetry func(topic string) error
	// CheckSkip returns an error if a group must not skip from an offset to the first message of a queue.
	CheckSkip func(group, topic string, queueID int32, off message.QueueOffset) error
	// PopWaits reports whether a pop or a notification of a group waits for a topic.
	PopWaits func(group, topic string) bool
	// IsSetToPop reports whether the broker tells the remoting members of a group to pop a topic.
	IsSetToPop func(group, topic string) bool
	Log        *slog.Logger
}

// Mover moves retries. It does so only while Run runs, which is on a master.
type Mover struct {
	env      Env
	arrived  chan struct{}
	failures base.RefusalLog
	moves    base.RefusalLog
	blocked  map[sourceQueue]blockage // Run owns it

	mu      sync.Mutex
	since   time.Time            // when Run began
	watched map[string]time.Time // the retry topics that may have unread messages, and since when
	readers map[string]*readers
}

// New returns a mover that does not run.
func New(env Env) *Mover {
	return &Mover{
		env: env, arrived: make(chan struct{}, 1), blocked: make(map[sourceQueue]blockage),
		watched: make(map[string]time.Time), readers: make(map[string]*readers),
	}
}

// Arrived is told of each new message in a retry topic. It does not wait.
func (m *Mover) Arrived(topic string) {
	m.watch(topic, time.Now())
	base.Signal(m.arrived)
}

func (m *Mover) watch(topic string, since time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if known, ok := m.watched[topic]; !ok || since.Before(known) {
		m.watched[strings.Clone(topic)] = since
	}
}

// takeWatched returns the watched topics, and watches none.
func (m *Mover) takeWatched() map[string]time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	topics := m.watched
	m.watched = make(map[string]time.Time)
	return topics
}

// Run moves retries until ctx ends. It writes nothing after it has returned.
func (m *Mover) Run(ctx context.Context) {
	m.mu.Lock()
	m.since = time.Now()
	m.mu.Unlock()
	clear(m.blocked) // the log may have been cut since the last Run
	surveys := time.NewTicker(surveyInterval)
	defer surveys.Stop()
	m.survey()
	for base.Sleep(ctx, interval) {
		if m.round(ctx) {
			base.Signal(m.arrived)
		}
		select {
		case <-ctx.Done():
		case <-m.arrived:
		case <-surveys.C:
			m.survey()
		}
	}
}

func (m *Mover) survey() {
	for _, topic := range m.env.Topics.RetryTopics() {
		m.watch(topic, time.Now())
	}
	m.forgetReaders()
	maps.DeleteFunc(m.blocked, func(_ sourceQueue, b blockage) bool { return time.Since(b.at) > surveyInterval })
}

// round looks at each watched topic once. It reports whether any had unread messages.
func (m *Mover) round(ctx context.Context) (unread bool) {
	moved := false
	watched := m.takeWatched()
	for _, name := range slices.Sorted(maps.Keys(watched)) {
		for _, from := range m.sourcesIn(name) {
			if !m.HasUnread(from.group, name) {
				continue
			}
			unread = true
			m.watch(name, watched[name])
			n, err := m.moveFrom(ctx, from, watched[name])
			if n > 0 {
				moved = true
				m.moves.Note(m.env.Log, slog.LevelInfo, name, "moved retries that the group no longer reads to the retry topic that it reads", "group", from.group, "topic", name, "count", n)
			}
			if err != nil && ctx.Err() == nil {
				m.failures.Note(m.env.Log, slog.LevelWarn, name, "cannot move retries that the group no longer reads", "group", from.group, "topic", name, "err", err)
			}
		}
	}
	// Until the offsets are saved, a crash would repeat the moves.
	if moved {
		if err := m.env.Offsets.Save(); err != nil {
			m.env.Log.Error("cannot save the consumer offsets", "err", err)
		}
	}
	return unread
}

// A source is a retry topic as one group reads it.
type source struct {
	group, name string
	topic       string // whose POP retry topic it is; "" for the pull retry topic
}

// sourcesIn returns the groups whose retries a topic may have. Its name is ambiguous: %RETRY%a_b
// serves a group a_b that pulls, and a group a that pops the topic b.
func (m *Mover) sourcesIn(name string) (sources []source) {
	rest := strings.TrimPrefix(name, message.RetryPrefix)
	for end := len(rest); end > 0; end = strings.LastIndexAny(rest[:end], "_+") {
		group := rest[:end]
		if _, exists := m.env.Groups.Get(group); !exists || message.IsLight(group) {
			continue
		}
		if topic, retry := popwire.Origin(group, name); retry == popwire.NotRetried {
			if group == rest {
				sources = append(sources, source{group, name, ""})
			}
		} else if m.queues(topic) > 0 {
			sources = append(sources, source{group, name, topic})
		}
	}
	return sources
}

// queues returns the number of read queues of a topic, 0 if there is no such topic.
func (m *Mover) queues(topic string) int32 {
	if t, ok := m.env.Topics.Get(topic); ok {
		return t.ReadQueueNums
	}
	return 0
}

// HasUnread reports whether a retry topic has messages after the offsets of a group, or in place before them.
func (m *Mover) HasUnread(group, topic string) bool {
	for id := range m.queues(topic) {
		first, end, _ := m.env.Store.QueueRange(topic, id) // a missing queue is empty
		off, _ := m.env.Offsets.Query(group, topic, id)
		if max(first, m.env.Pops.PullStart(group, topic, id, message.QueueOffset(off))) < end {
			return true
		}
	}
	return false
}
