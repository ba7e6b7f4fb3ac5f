package archived

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// Env holds what a Store gets from the broker. Every field must be set.
type Env struct {
	Store    *store.Store
	Topics   *metadata.Topics
	Offsets  *metadata.Offsets
	Objects  objects.Store
	IsShared bool   // Objects is not within the store's directory
	Address  string // names the broker in its claims
	Limits   archive.Limits
	Memory   int64 // bytes for the cache, and about as many each for writing and searching
	Settings func() *settings.Values
	Now      func() int64 // ms since 1970
	Log      *slog.Logger

	// CheckShared returns an error if the broker has replicas that cannot reach Objects.
	CheckShared func() error
	HasReplicas func() bool
	IsMaster    func() bool
	// Slaves counts the other members that the broker knows of, without those of a standby site.
	Slaves func(context.Context) int
	Sites  func() replica.SiteState
	// MayWrite reports whether the broker is the master, consumers may see all of its queues, and it has recovered the
	// messages in flight.
	MayWrite func() bool
	// Replicated returns the position from which a failover may lose the log.
	Replicated func(context.Context) message.PhysicalOffset
	// ChangesReplicated reports whether no failover undoes the changes of the topics so far.
	ChangesReplicated func(context.Context) bool
	// MarkChanges returns a ChangesReplicated that ignores later changes.
	MarkChanges func() func(context.Context) bool
	// Administer makes a change of the topics, and waits for the slaves.
	// AdministerTopics also waits for the name servers.
	Administer, AdministerTopics func(ctx context.Context, change func() error) error
	// KeptFrom returns the first message of a queue that expiry must wait for.
	KeptFrom func(topic string, queueID int32) message.QueueOffset
	// LeftOut returns the offsets of a queue that this member has never had, and that have not ended.
	LeftOut func(topic string, queueID int32) base.Range[message.QueueOffset]
	// Unconsumed and ConsumedRetries are those of lifetime.Keeper. A reader must not call them, because they wait for running pops.
	Unconsumed      func(group, topic string, queueID int32) message.QueueOffset
	ConsumedRetries func(topic string, queueID int32) message.QueueOffset
	// Expired is told of archived messages that are lost, or have ended at another broker.
	Expired func([]store.Expiry)
	// Expiring is called before this broker ends some; see store.Events.Expiring.
	Expiring func(atMost []store.Expiry) (expired func([]store.Expiry))
	// Readable says that a read of the queue which had to wait may be repeated. It must not wait.
	Readable func(topic string, queueID int32)
}

// Store is a store.Store whose queues begin in the archive.
type Store struct {
	*store.Store
	env   Env
	fs    vfs.FS
	cache *archive.Cache

	topics     sync.Map      // *topic by name
	promotions atomic.Uint64 // how often this broker has become the master
	viewEpoch  atomic.Uint64 // raised when all views have to be read again, as after a promotion
	wake       chan struct{}
	// logEndAtPromotion is where the log ended when this broker became the master.
	logEndAtPromotion atomic.Int64

	ledger        *ledger
	ledgerChanged atomic.Bool // the ledger has changes that saveChangedLedger is to save

	masterIsJava atomic.Bool // see NoteMaster

	slaveLogs        slaveLogs
	mustNotifySlaves atomic.Bool // the next pass sends the ledger to the slaves, which then read their views again

	claiming      base.Semaphore // held while the claims are listed or changed
	lastOwnership atomic.Pointer[ownership]

	undoing            base.Semaphore            // held while ended messages come back, or a deletion becomes final
	unsavedRunningTime atomic.Int64              // ms of running time that the ledger lacks
	waitedAt           atomic.Pointer[time.Time] // when hasRun was last asked; running time counts only while it is
	diskIsFull         atomic.Bool
	idle               idleState
	refusedAt          atomic.Pointer[time.Time] // when the archive last had no room for a write
	deletionWaits      base.RefusalLog
	deletionBarriers   map[string]barrier // undoing guards it
	standbyWaits       standbyWaits

	// ctx ends with Run, and with it the goroutines that readers have started.
	ctx     context.Context
	stop    context.CancelFunc
	startMu sync.Mutex
	started sync.WaitGroup

	creating base.Semaphore // held while generations are created
	budget   *copyBudget
	searches base.Semaphore
	listed   topicList
	clock    lifetime.ClockWatch
	restored restoreCache

	failures base.RefusalLog
	errors   errorLog
	losses   losses
}

// New returns a store that has not looked at the archive yet.
func New(env Env) *Store {
	s := &Store{
		Store: env.Store, env: env, fs: env.Store.Options().FS, cache: archive.NewCache(env.Memory), wake: make(chan struct{}, 1),
		creating: make(base.Semaphore, 1), claiming: make(base.Semaphore, 1), undoing: make(base.Semaphore, 1),
		budget:   newCopyBudget(env.Memory),
		searches: make(base.Semaphore, archive.ReadsAtOnce(env.Memory/2, maxSearches)), losses: losses{now: env.Now},
	}
	s.slaveLogs.starts, s.slaveLogs.asked = make(map[string]slaveLog), make(map[string]*queue)
	var err error
	if s.ledger, err = loadLedger(s.fs, s.Dir()); err != nil {
		env.Log.Warn("the archives of deleted topics may stay, and this broker may have to be named as the owner of its archive", "err", err)
	}
	newest, _ := env.Store.Indexed()
	s.clock.StartAt(newest)
	s.ctx, s.stop = context.WithCancel(context.Background())
	return s
}

// start runs f on a goroutine that Run waits for. After Run it calls f itself, with an ended context.
func (s *Store) start(f func(ctx context.Context)) {
	s.startMu.Lock()
	running := s.ctx.Err() == nil
	if running {
		s.started.Go(func() { f(s.ctx) })
	}
	s.startMu.Unlock()
	if !running {
		f(s.ctx)
	}
}

// Promoted tells the store that the broker has become the master. The old master may have changed the archive, so
// every queue is read and compared with the log again.
func (s *Store) Promoted() error {
	_, end := s.Store.Range()
	topics := s.archivedTopics()
	s.ledger.use(func(c *ledgerContent) {
		uncompared := make(map[string]message.PhysicalOffset)
		for _, t := range topics {
			if earlier, ok := c.Member.Uncompared[t.name]; ok {
				uncompared[t.name] = min(earlier, end)
			} else if t.generation.ID != "" && s.env.IsShared {
				uncompared[t.name] = end
			}
		}
		c.Member.Uncompared = uncompared
	})
	for _, t := range topics {
		t.inheritEvictions()
	}
	s.ledgerChanged.Store(true)
	s.logEndAtPromotion.Store(int64(end))
	s.promotions.Add(1)
	s.viewEpoch.Add(1)
	s.TopicsChanged()
	return s.ContinueUndone()
}

// trustedNow returns the time in ms by which archived messages expire.
func (s *Store) trustedNow() int64 { return s.clock.Trusted(s.env.Now(), s.env.Log) }

// TopicsChanged wakes Run for a pass over the topics.
func (s *Store) TopicsChanged() { base.Signal(s.wake) }

// A policy is what a topic's attributes ask of the archive.
type policy struct {
	ids       string // the attribute archive.id
	copies    bool   // new messages are copied
	compacts  bool   // the topic is a compaction topic
	hours     int64  // after which archived messages end
	isShorter bool   // reserve.time is below fileReservedTime, so archived messages expire at that exact age
	// restoreVersion is restoreCache.changes. The topic's generations hold a copy of config/restored.json, so a change of
	// that file has to replace the topic too.
	restoreVersion uint64
}

// hasArchive reports whether the topic names a generation, be it only an old one.
func (p policy) hasArchive() bool { return p.ids != "" }

// policyOf returns false for a topic that has nothing to do with the archive.
func (s *Store) policyOf(c *remoting.TopicConfig) (p policy, ok bool) {
	if len(c.Attributes) == 0 {
		return p, false
	}
	life := lifetime.PolicyOf(c, s.Tuning().Reserved)
	p = policy{ids: c.Attributes[metadata.AttrArchiveID], compacts: life.Compacted, hours: life.Hours, isShorter: life.Shorter, restoreVersion: s.restored.changes.Load()}
	isCompactionOn := life.Compacted && settings.Compaction.Of(s.env.Settings())
	p.copies = life.Longer || isCompactionOn
	return p, (p.copies || p.hasArchive()) && !s.env.Topics.IsSystem(c.TopicName)
}

// Copies reports whether a topic with this configuration is copied into the archive.
func (s *Store) Copies(c *remoting.TopicConfig) bool {
	p, ok := s.policyOf(c)
	return ok && p.copies
}

// Covers reports whether a topic has an archive or needs one.
func (s *Store) Covers(topic string) bool { return s.topicOf(topic) != nil }

// InUse reports whether any topic has an archive or needs one.
func (s *Store) InUse() bool { return len(s.archivedTopics()) > 0 }
