package archived

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/message"
)

// A topic is what the broker knows of the archive of a topic. A change of the topic's retention
// attributes replaces this value, and work on the old one ends with errReplaced.
type topic struct {
	policy
	s    *Store
	name string
	// generation is the newest one, which the master writes. Its ID is "" before there is one.
	generation     archive.Generation
	oldGenerations archive.Lineage // the oldest first

	queues          sync.Map                            // *queue by id
	description     atomic.Pointer[archive.Description] // of generation, once that was found
	writable        atomic.Bool                         // the last call of prepare has succeeded
	needsGeneration atomic.Bool                         // a queue has diverged from generation
	witness         atomic.Pointer[witness]             // see awaitPutBack
	// listedIn is Store.promotions plus 1 when reportUnstoredQueues last succeeded. Only listTopics uses it.
	listedIn uint64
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
	t := s.newTopic(config.TopicName, p)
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

func (s *Store) newTopic(name string, p policy) *topic {
	newest, old := metadata.SplitArchiveID(p.ids)
	t := &topic{policy: p, s: s, name: name, generation: s.generationOf(name, newest)}
	for _, id := range slices.Backward(old) {
		t.oldGenerations = append(t.oldGenerations, s.generationOf(name, id))
	}
	return t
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
	archive archive.Queue // in the newest generation

	// work is held while the view is read from the archive, and for each change of the archive that changes the view.
	// A sweep deletes only what is erased, and needs no lock.
	work base.Semaphore
	view atomic.Pointer[view] // nil: not known yet
	// preferLogUntil is set when the archive of a compaction topic has failed, in ns since 1970.
	preferLogUntil atomic.Int64
	// mustReread makes the master read the view again, as after a reader has failed.
	mustReread atomic.Bool
	// segmentWasMissing is set when a reader has not found a segment. The scan for holes then begins again.
	segmentWasMissing atomic.Bool
	// copying is set while a copy runs, which may have read messages that then leave the log.
	copying atomic.Bool
	// writeInDoubt is set from the write of a segment until the view has it. After a failed write, the archive may have
	// the segment all the same.
	writeInDoubt atomic.Bool

	swept archive.State // the state at the last sweep; only sweep uses it
	// warnedAsSlave is a slave's substitute for the ledger's EndedAtOriginal, which only the master may change. The
	// ledger's lock guards it.
	warnedAsSlave []offsetRange

	// work guards these.
	progress
	scan         holeScan
	repairedAt   time.Time
	unscanned    []archive.Gap // ranges in which the next repair looks for holes
	nameSearch   nameSearch
	returns      returnSearch
	wasAbsent    bool                // the last check has failed because an object was missing or corrupt
	hasBeginNote bool                // the queue has its begin note
	reportedTo   message.QueueOffset // the end of a loss that is reported already, but whose note could not be written

	// work guards these too. They outlast a new view, or a queue whose copies fail would never erase.
	eraseBarrier, compactBarrier barrier

	mu        sync.Mutex
	interrupt context.CancelFunc // of the background step that holds work, or nil
	holes     []archive.Gap      // the slice is replaced, and never changed
	reading   *viewRead
	watched   map[Wait]bool
	times     map[message.QueueOffset]int64 // see storeTime
}

func (t *topic) queue(id int32) *queue {
	q, ok := t.queues.Load(id)
	if !ok {
		q, _ = t.queues.LoadOrStore(id, &queue{topic: t, id: id, archive: t.generation.Queue(id), work: make(base.Semaphore, 1)})
	}
	return q.(*queue)
}

// storedQueues returns the queues of the topic that the store has.
func (t *topic) storedQueues() (queues []*queue) {
	for _, info := range t.s.Store.TopicQueues(t.name) {
		queues = append(queues, t.queue(info.QueueID))
	}
	return queues
}

func (q *queue) String() string { return fmt.Sprintf("%s/%d", q.name, q.id) }
