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
	// own is the generation that the master writes; its ID is "" before there is one.
	generation     archive.Generation
	oldGenerations archive.Lineage

	queues          sync.Map                            // *queue by id
	description     atomic.Pointer[archive.Description] // of own, once that was found
	writable        atomic.Bool                         // the last call of prepare has succeeded
	needsGeneration atomic.Bool                         // own continues another log, so the topic needs a new generation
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
	own, inherited := metadata.SplitArchiveID(p.ids)
	t := &topic{policy: p, s: s, name: name, generation: s.generationOf(name, own)}
	for _, id := range slices.Backward(inherited) {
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
	archive archive.Queue // of the topic's own generation

	// work is held while the view is read from the archive, and while the archive is changed.
	work base.Semaphore
	view atomic.Pointer[view] // nil: not known yet
	// preferLogUntil is set when the archive of a compaction topic has failed, in ns since 1970.
	preferLogUntil atomic.Int64
	// doubted has the master read the view again, as after a reader has failed.
	mustReread atomic.Bool
	// missed is set when a reader has not found a segment, so that the patrol begins again.
	segmentWasMissing atomic.Bool
	// copying is set while a copy runs, which may have read messages that then leave the log.
	copying atomic.Bool
	// unconfirmed is set while the archive may have a segment that the view lacks.
	writeInDoubt atomic.Bool

	swept archive.State // only sweep uses it
	// warnedAsSlave stands in for the ledger's Withdrawn, which a slave may not change. The ledger's lock guards it.
	warnedAsSlave []offsetRange

	// work guards these.
	progress
	scan         holeScan
	repairedAt   time.Time
	unscanned    []archive.Gap       // ranges in which the next repair looks for holes
	wasAbsent    bool                // a check has failed because something was missing
	hasBeginNote bool                // the queue has its begin note
	reportedTo   message.QueueOffset // of a loss that is counted, and whose note has failed

	mu        sync.Mutex
	interrupt context.CancelFunc // of the background step that holds work, or nil
	holes     []archive.Gap      // replaced, and never changed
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

// storedQueues returns those that the store has.
func (t *topic) storedQueues() (queues []*queue) {
	for _, info := range t.s.Store.TopicQueues(t.name) {
		queues = append(queues, t.queue(info.QueueID))
	}
	return queues
}

func (q *queue) String() string { return fmt.Sprintf("%s/%d", q.name, q.id) }
