package archived

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/message"
)

// A topic is what the broker knows of the archive of a topic. Another policy makes another one.
type topic struct {
	policy
	s    *Store
	name string
	// own is the generation that the master writes; its ID is "" before there is one.
	own       archive.Generation
	inherited []archive.Generation // the oldest first

	queues   sync.Map     // *queue by id
	created  atomic.Int64 // the time of own, once that was found
	writable atomic.Bool  // see prepare
	// resumed says that the topic was not copied before this policy, so its archive may end before the log.
	resumed bool

	departures *sync.Map // *departure by queue id
}

// topicOf returns nil for a topic that has nothing to do with the archive.
func (s *Store) topicOf(name string) *topic {
	config, ok := s.env.Topics.Get(name)
	if !ok || len(config.Attributes) == 0 {
		return nil
	}
	p, ok := s.policyOf(config)
	if !ok {
		return nil
	}
	known, _ := s.topics.Load(name)
	if known != nil && known.(*topic).policy == p {
		return known.(*topic)
	}
	t := &topic{policy: p, s: s, name: config.TopicName, departures: new(sync.Map)}
	if old, ok := known.(*topic); ok {
		t.resumed = !old.copies
		if strings.HasSuffix(p.ids, old.ids) { // otherwise it may be another topic of that name
			t.departures = old.departures
		}
	}
	own, inherited := metadata.SplitArchiveID(p.ids)
	t.own = s.generation(t.name, own)
	for _, id := range slices.Backward(inherited) {
		t.inherited = append(t.inherited, s.generation(t.name, id))
	}
	if known == nil {
		known, _ = s.topics.LoadOrStore(t.name, t)
	} else if s.topics.CompareAndSwap(name, known, t) {
		return t
	}
	if known == any(t) {
		return t
	}
	return s.topicOf(name)
}

func (s *Store) generation(topic, id string) archive.Generation {
	return archive.Generation{Objects: s.env.Objects, Broker: settings.BrokerName.Of(s.env.Settings()), Topic: topic, ID: id}
}

// isCurrent reports whether the topic still has this policy.
func (t *topic) isCurrent() bool { return t.s.topicOf(t.name) == t }

// A topicList has the names of the topics with attributes that may concern the archive.
type topicList struct {
	mu      sync.Mutex
	changes uint64 // Topics.Changes plus 1
	names   []string
}

// archivedTopics returns the topics that have an archive or need one.
func (s *Store) archivedTopics() (topics []*topic) {
	l := &s.listed
	l.mu.Lock()
	if changes := s.env.Topics.Changes() + 1; changes != l.changes {
		l.changes, l.names = changes, s.env.Topics.WithRetention()
	}
	names := l.names
	l.mu.Unlock()
	for _, name := range names {
		if t := s.topicOf(name); t != nil {
			topics = append(topics, t)
		}
	}
	return topics
}

// A queue is one queue of a topic.
type queue struct {
	*topic
	id      int32
	archive archive.Queue // of the topic's own generation

	// work is held while the view is read from the archive, and while the archive is changed.
	work base.Semaphore
	view atomic.Pointer[view] // nil: not known yet
	// preferLogUntil is set when the archive of a compaction topic has failed, in ns since 1970.
	preferLogUntil atomic.Int64
	// doubted is set when a reader has failed. Another broker may have changed an old generation.
	doubted atomic.Bool
	// copying is set while a copy runs, which may have read messages that then leave the log.
	copying atomic.Bool
	// unconfirmed is set while the archive may have a segment that the view lacks.
	unconfirmed atomic.Bool

	swept    archive.State // only sweep uses it
	progress               // guarded by work

	mu        sync.Mutex
	interrupt context.CancelFunc // of the background step that holds work, or nil
	reading   *viewRead
	awaited   map[Wait]bool
	times     map[message.QueueOffset]int64 // see storeTime
}

func (t *topic) queue(id int32) *queue {
	q, ok := t.queues.Load(id)
	if !ok {
		q, _ = t.queues.LoadOrStore(id, &queue{topic: t, id: id, archive: t.own.Queue(id), work: make(base.Semaphore, 1)})
	}
	return q.(*queue)
}

// storedQueues returns those that the store has.
func (t *topic) storedQueues() (queues []*queue) {
	for _, info := range t.s.Store.TopicQueues(t.name) {
		queues = append(queues, t.queue(info.QueueID))
	}
	return queues
}

func (q *queue) String() string { return fmt.Sprintf("%s/%d", q.name, q.id) }

// A view is the extent of a queue's archive at some time. It is not changed.
type view struct {
	own       archive.State
	inherited archive.History
	history   archive.History // of all generations
	// inheritedEnd is how far the newest old generation has come, also if its messages have ended.
	inheritedEnd message.QueueOffset
	// firstKept is the offset of the first record of a compaction topic, and otherwise 0.
	firstKept message.QueueOffset
	// missing says that a generation from which the queue may have to be read is not there.
	missing error
	foreign bool // own is of another log, so it counts only for the offsets before this one
	// ahead says that own went beyond the log, as on a slave that lags. It may turn out to be foreign.
	ahead   bool
	hasJava bool // a Java broker has left a compaction log
	term    uint64
	readAt  time.Time
}

// setOwn publishes a change of the own generation. The caller holds q.work.
func (q *queue) setOwn(own archive.State) *view {
	v := *q.view.Load()
	q.assertAdvances(v.own, own)
	v.own, v.history = own, v.inherited.Extend(q.archive, own)
	if own.First >= own.Began {
		v.missing = nil
	}
	q.assertValid(&v)
	q.view.Store(&v)
	return &v
}

// slaveViewAge is how long a slave serves readers from a view. Its master may have purged since.
const slaveViewAge = 10 * time.Second

// currentView returns nil if readers have to wait for a new view.
func (q *queue) currentView() *view {
	v := q.view.Load()
	if v == nil || v.term != q.s.term.Load() || !q.s.env.IsMaster() && time.Since(v.readAt) > slaveViewAge {
		return nil
	}
	return v
}

// readView reads the view from the archive. The caller holds q.work.
func (q *queue) readView(ctx context.Context) (_ *view, err error) {
	v := &view{term: q.s.term.Load()}
	q.doubted.Store(false)
	if q.own.ID != "" {
		if err := q.findGeneration(ctx); err != nil {
			return nil, err
		}
		if v.own, err = q.ownState(ctx); err != nil {
			return nil, err
		}
	}
	for _, g := range q.inherited {
		if v.own.Begun && v.own.First >= v.own.Began {
			break
		}
		if _, err := g.Describe(ctx); errors.Is(err, archive.ErrMissing) {
			v.missing = fmt.Errorf("%w; put it back, or give its messages up with purgeTopic --before", err)
			continue
		} else if err != nil {
			return nil, err
		}
		state, err := g.Queue(q.id).State(ctx)
		if err != nil {
			return nil, err
		}
		v.inherited = v.inherited.Extend(g.Queue(q.id), state)
		if state.Begun {
			v.inheritedEnd = state.End
		}
	}
	v.history = v.inherited.Extend(q.archive, v.own)
	if q.compacts {
		files, err := q.javaFiles()
		if err != nil {
			return nil, err
		}
		v.hasJava = len(files) > 0
		v.findFirstKept(ctx)
		// Nothing tells a slave that its master has compacted. A block that is read all the time
		// would keep its old values, even after the message that deletes their key has ended.
		q.s.cache.ForgetOlder(q.archive, dueViewInterval)
	}
	_, logEnd, _ := q.s.Store.QueueRange(q.name, q.id) // before the comparison, which it must not outrun
	v.foreign = q.own.ID != "" && q.isForeign(v)
	v.ahead, v.readAt = v.own.End > logEnd, time.Now()
	q.assertValid(v)
	q.view.Store(v)
	q.unconfirmed.Store(false)
	q.progress = progress{}
	return v, nil
}

// ownState reads the extent of the own generation. If its newest segments are gone, it ends where
// the log can replace them. What is older stays a hole, at which readers get an error.
func (q *queue) ownState(ctx context.Context) (archive.State, error) {
	s, err := q.archive.State(ctx)
	inLog, _, _ := q.s.Store.QueueRange(q.name, q.id)
	s.End, s.Missing = min(max(inLog, s.End-s.Missing), s.End), 0
	return s, err
}

// findFirstKept leaves an error to the reader who meets it, so that copies go on.
func (v *view) findFirstKept(ctx context.Context) {
	r, found, err := v.history.Search(ctx, archive.ByTime, math.MinInt64)
	if _, v.firstKept = v.history.Range(); found || err != nil {
		v.firstKept = r.Offset
	}
}

// findGeneration keeps an archive that is not there from being taken for an empty one.
func (t *topic) findGeneration(ctx context.Context) error {
	if t.created.Load() > 0 {
		return nil
	}
	if !archive.IsID(t.own.ID) {
		return fmt.Errorf("%s=%s is no id of an archive; remove the attribute to begin a new archive", metadata.AttrArchiveID, t.ids)
	}
	d, err := t.own.Describe(ctx)
	if errors.Is(err, archive.ErrMissing) {
		return fmt.Errorf("%w; set archiveLocation to the place that has it, on all replicas, or give it up with updateTopic -a -%s", err, metadata.AttrArchiveID)
	}
	if err == nil {
		t.created.Store(max(d.Created, 1))
	}
	return err
}

// beginGeneration gives the topic a new generation to write to. It keeps the earlier ones for reading.
func (t *topic) beginGeneration(ctx context.Context) error {
	s := t.s
	if !s.naming.Acquire(ctx.Done()) {
		return ctx.Err()
	}
	defer s.naming.Release()
	if !t.isCurrent() {
		return nil
	}
	restoredAt, err := s.restoredAt()
	if err := cmp.Or(err, s.env.CheckShared()); err != nil {
		return err
	}
	g := s.generation(t.name, archive.NewID())
	if err := g.Create(ctx, max(s.env.Now(), restoredAt)); err != nil {
		return err
	}
	ids := strings.TrimSuffix(g.ID+metadata.ArchiveIDSeparator+strings.TrimPrefix(t.ids, metadata.ArchiveIDSeparator), metadata.ArchiveIDSeparator)
	return s.env.Administer(ctx, func() error {
		if s.env.Topics.ReplaceArchiveID(t.name, t.ids, ids) {
			s.env.Log.Info("archive begun", "topic", t.name, "location", g.Objects.String()+"/"+g.Folder())
		}
		return s.env.Topics.Commit()
	})
}
