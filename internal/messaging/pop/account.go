package pop

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// ErrStopped is the error of an account that is not started, as on a slave.
var ErrStopped = errors.New("this broker does not serve POP now; ask the master")

// Store is the part of store.Store that an account uses.
type Store interface {
	PutAgain(ctx context.Context, m *message.Message) (store.PutResult, error)
	Get(topic string, queueID int32, offset message.QueueOffset, opts store.GetOptions) (store.GetResult, error)
	AppendRecords(dst []byte, topic string, queueID int32, offset message.QueueOffset, opts store.GetOptions) ([]byte, store.GetResult, error)
	TopicQueues(topic string) []store.QueueInfo
	QueueRange(topic string, queueID int32) (first, end message.QueueOffset, err error)
	PhysicalOffsetOf(topic string, queueID int32, off message.QueueOffset) (message.PhysicalOffset, error)
	StoreTimeAt(topic string, queueID int32, off message.QueueOffset) (int64, error)
	PendingTimers(ctx context.Context, topic string, visit func(*message.Ext) error) error
	WaitDispatched(ctx context.Context) error
}

// Env is what an account works on. Every field must be set.
type Env struct {
	Store Store
	// Offsets must not reach the disk before the log does, up to Account.LastNote.
	Offsets *metadata.Offsets
	FS      vfs.FS
	Dir     string // of the store

	Cluster, Broker string
	// ReviveTopics returns the revive topic of the cluster, and those of its earlier names.
	ReviveTopics func() []string
	// Queues returns the number of read queues of a topic, 0 if there is no such topic.
	Queues func(topic string) int32
	// CreateRetry creates a retry topic with one queue, and saves it.
	CreateRetry func(topic string) error
	Now         func() int64 // ms since 1970
	Log         *slog.Logger
}

// Account knows which messages are in flight, and hands them out again in time.
type Account struct {
	env     Env
	journal journal
	waiting waiting

	ordersChanged atomic.Bool // since orderFile was written

	// life serialises Start, Stop and Settle. It is taken before a consumer's lock.
	life       sync.Mutex
	revive     []reviveQueue  // guarded by life: all queues that may get notes
	orderSaver javajson.Saver // guarded by life

	mu        sync.RWMutex       // taken after a consumer's lock
	consumers map[pair]*consumer // nil while the account is stopped
}

// New returns an account that is stopped.
func New(env Env) *Account {
	return &Account{env: env, journal: journal{store: env.Store, now: env.Now, own: reviveQueue{topic: metadata.RevivePrefix + env.Cluster}}}
}

// pair is a group and a topic that it pops.
type pair struct{ group, topic string }

// source is a queue of the topic or of a retry topic, as handles name it.
type source struct{ retry, id int32 }

// sourceOf returns the queue that holds the message of a handle.
func sourceOf(h popwire.Handle) source { return source{h.Retry, h.QueueID} }

// consumer is the account of one pair.
type consumer struct {
	a *Account
	pair
	stored [3]string // the topics that hold its messages, by Handle.Retry

	sync.Mutex
	retired bool   // it is no longer part of the account
	resets  uint64 // counts resets and drops, which outdate the pops in progress
	queues  map[source]*queue
	open    byVisibility
	alarm   *time.Timer
	alarmAt int64 // when redeliver is needed; 0: the alarm is not set
	used    int64 // time of the last request
	clock   int64 // time of the last watchClock
	turn    uint32
	// latest is the highest pop time so far, 0 before the first message. Pops after a
	// reset get notBefore at least, so that no earlier ack joins their check points.
	latest, notBefore int64
	counts            Counts
	// owed writes the notes that the store refused after their change had taken effect.
	owed []func() error
}

// queue holds the messages of one source that are in flight.
type queue struct {
	source
	topic string
	held  map[message.QueueOffset]*checkPoint
	order *orderedPop // nil unless an ordered pop has messages without an ack
	full  bool        // a pop found too many messages in flight

	reading bool      // a pop reads it without the consumer's lock
	read    sync.Cond // reading has ended
}

func (a *Account) newConsumer(p pair) *consumer {
	retry := popwire.RetryTopics(p.group, p.topic)
	return &consumer{a: a, pair: p, stored: [...]string{p.topic, retry[0], retry[1]}, queues: make(map[source]*queue), used: a.env.Now()}
}

func (c *consumer) queue(s source) *queue {
	q := c.queues[s]
	if q == nil {
		q = &queue{source: s, topic: c.stored[s.retry], held: make(map[message.QueueOffset]*checkPoint)}
		q.read.L, c.queues[s] = c, q
	}
	return q
}

// maxLead is how far, in ms, consumer.latest may be ahead of the clock. More means that
// the clock was set back, and new pops must not go on from the old time.
const maxLead = 1000

// lock returns the consumer of a pair, locked. It creates it if need be.
func (a *Account) lock(group, topic string) (*consumer, error) {
	for p := (pair{group, topic}); ; {
		c := a.find(p)
		if c == nil {
			a.mu.Lock()
			if c = a.consumers[p]; c == nil && a.consumers != nil {
				c = a.newConsumer(p)
				a.consumers[p] = c
			}
			a.mu.Unlock()
		}
		if c == nil {
			return nil, ErrStopped
		}
		if c.Lock(); !c.retired {
			if c.used = a.env.Now(); c.latest > c.used+maxLead {
				c.latest, c.notBefore = c.used, min(c.notBefore, c.used)
			}
			return c, nil
		}
		c.Unlock()
	}
}

func (a *Account) find(p pair) *consumer {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.consumers[p]
}

// each calls fn with each consumer, locked.
func (a *Account) each(fn func(*consumer)) {
	a.mu.RLock()
	all := slices.Collect(maps.Values(a.consumers))
	a.mu.RUnlock()
	for _, c := range all {
		if c.Lock(); !c.retired {
			fn(c)
		}
		c.Unlock()
	}
}

// Stop forgets the account and ends all waits. When it returns, nothing more is
// written until Start.
func (a *Account) Stop() {
	a.life.Lock()
	defer a.life.Unlock()
	a.mu.Lock()
	all := a.consumers
	a.consumers, a.revive = nil, nil
	a.mu.Unlock()
	for _, c := range all {
		c.Lock()
		c.retire()
		c.Unlock()
	}
	a.waiting.wakeAll(everyPair)
}

func (c *consumer) retire() {
	c.retired = true
	if c.alarm != nil {
		c.alarm.Stop()
	}
}

// KeepFrom returns the position of the oldest message in flight; see
// store.Options.KeepFrom. The notes about a message follow it in the log. A stopped
// account does not know what is in flight.
func (a *Account) KeepFrom() (from message.PhysicalOffset, known bool) {
	a.life.Lock() // waits for a start
	defer a.life.Unlock()
	from = message.PhysicalOffset(math.MaxInt64)
	a.each(func(c *consumer) {
		for _, q := range c.queues {
			if f := q.inFlight(); f.Count > 0 {
				first, _ := a.queueRange(q.topic, q.id)
				if at, err := a.env.Store.PhysicalOffsetOf(q.topic, q.id, max(f.First, first)); err == nil {
					from = min(from, at)
				}
			}
		}
	})
	return from, a.revive != nil
}

// queueRange returns the limits of a queue. A missing queue is empty.
func (a *Account) queueRange(topic string, id int32) (first, end message.QueueOffset) {
	first, end, _ = a.env.Store.QueueRange(topic, id)
	return first, end
}
