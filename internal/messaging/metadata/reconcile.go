package metadata

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A Queue is a consume queue of the store. It has the offsets from First up to,
// but not including, End.
type Queue struct {
	ID         int32
	First, End int64
	Batch      bool
	// Unused says that the queue only continues the offsets of a deleted topic, and has had no message since.
	Unused bool
}

// hasMessages reports whether the queue has messages that have not expired.
func (q Queue) hasMessages() bool { return q.End > q.First }

// Store is the message store that the files are compared with.
type Store interface {
	// Queues returns the queues of a topic, sorted by id.
	Queues(topic string) []Queue
	// StoreTime returns when a message was stored, in ms since 1970, or 0.
	StoreTime(topic string, id int32, offset int64) int64
	// ClaimTopic reserves the name of a new topic, or says why the store cannot have it.
	ClaimTopic(topic string) error
}

// Attach makes every topic that is created from now on cover the queues that the
// store has for it. Call it once, before Reconcile and before t is shared.
func (t *Topics) Attach(store Store) { t.store = store }

// claim rejects a new topic whose messages the store would reject.
func (t *Topics) claim(name string) error {
	if t.store == nil {
		return nil
	}
	if err := t.store.ClaimTopic(name); err != nil {
		return invalid(err.Error())
	}
	return nil
}

// coverStored gives a new topic at least the queues that the store has for it,
// and their kind.
func (t *Topics) coverStored(c *remoting.TopicConfig) {
	if t.store == nil {
		return
	}
	for _, q := range t.store.Queues(c.TopicName) {
		if !validQueueID(q.ID) || q.Unused {
			continue
		}
		c.ReadQueueNums, c.WriteQueueNums = max(c.ReadQueueNums, q.ID+1), max(c.WriteQueueNums, q.ID+1)
		if q.Batch {
			c.Attributes[AttrQueueType] = QueueTypeBatch
		}
	}
}

// IsUnused reports whether the queues of a topic may be cleaned away: the topic
// does not exist, and it has no messages or was deleted since the start.
func (t *Topics) IsUnused(name string) bool {
	if _, ok := t.Get(name); ok || t.IsSystem(name) {
		return false
	}
	return t.wasDeleted(name) || !slices.ContainsFunc(t.store.Queues(name), Queue.hasMessages)
}

func (t *Topics) wasDeleted(name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.deleted[name]
}

// Reconcile makes the stored messages of a topic readable where its entry is
// certainly out of date, and reports whether it changed the entry.
//
// A missing topic is created from its queues. A topic gets more read queues if a
// message came into a queue beyond its range after the range was set. Older
// messages do not count, since an administrator may have shrunk the topic.
func (t *Topics) Reconcile(name string) (changed bool) {
	if message.IsLight(name) || strings.HasPrefix(name, message.SystemPrefix) {
		return false
	}
	queues := slices.DeleteFunc(t.store.Queues(name), func(q Queue) bool { return !q.hasMessages() || !validQueueID(q.ID) })
	e, ok := t.table.get(name)
	switch {
	case len(queues) == 0:
		return false
	case ok:
		return !t.IsSystem(name) && t.widen(e, queues)
	case t.wasDeleted(name):
		return false
	}
	c, created, _ := t.create(newTopic(name, 1, remoting.PermRead|remoting.PermWrite), false) // Report names a topic that cannot be created
	if created {
		t.file.warn("topic is missing from the file and is made from its queues", "topic", name, "queues", c.ReadQueueNums)
	}
	return created
}

// widen raises the read queues of e to cover queues, which all have messages, if
// one beyond the range of e has a message that is newer than e.
func (t *Topics) widen(e *topicEntry, queues []Queue) bool {
	old := &e.config
	outdated := slices.ContainsFunc(queues, func(q Queue) bool {
		return q.ID >= max(old.ReadQueueNums, old.WriteQueueNums) && t.store.StoreTime(old.TopicName, q.ID, q.End-1) > e.sizedAt
	})
	t.mu.Lock()
	defer t.mu.Unlock()
	if current, _ := t.table.get(old.TopicName); !outdated || current != e {
		return false
	}
	n := queues[len(queues)-1].ID + 1
	t.putLocked(e.with(func(c *remoting.TopicConfig) { c.ReadQueueNums = n }))
	t.file.warn("topic has messages in queues that are newer than the file and gets more read queues",
		"topic", old.TopicName, "before", old.ReadQueueNums, "readQueueNums", n, "writeQueueNums", old.WriteQueueNums)
	return true
}

// Report logs how the entry of a topic disagrees with the store, if it does.
func (t *Topics) Report(name string) {
	if message.IsLight(name) || t.IsSystem(name) {
		return
	}
	queues := t.store.Queues(name)
	if c, ok := t.Get(name); ok {
		if why := disagreement(c, queues); why != "" {
			t.file.warn("topic disagrees with its queues; change it with updateTopic unless that is intended", "topic", name, "reason", why)
		}
	} else if slices.ContainsFunc(queues, Queue.hasMessages) {
		t.file.warn("topic has messages but cannot be made; export them with the store commands", "topic", name, "err", ValidTopic(name))
	}
}

// disagreement says how the configuration of a topic does not fit the messages in
// its queues. It returns "" if it fits.
func disagreement(c *remoting.TopicConfig, queues []Queue) string {
	var all, beyond, needed int64
	otherKind := false
	for _, q := range queues {
		if !q.hasMessages() {
			continue
		}
		all += q.End - q.First
		otherKind = otherKind || q.Batch != isBatch(c)
		if q.ID >= c.ReadQueueNums {
			beyond += q.End - q.First
			needed = max(needed, int64(q.ID)+1)
		}
	}
	switch {
	case beyond > 0:
		return fmt.Sprintf("readQueueNums is %d, the store has %d queues: %d messages are out of reach", c.ReadQueueNums, needed, beyond)
	case otherKind:
		return "its attribute " + AttrQueueType + " names another kind of queues than the store has"
	case all > 0 && c.Perm&remoting.PermRead == 0 && !strings.HasPrefix(c.TopicName, message.DLQPrefix): // 4.x makes those write-only
		return fmt.Sprintf("perm %d does not allow reading: %d messages are out of reach", c.Perm, all)
	}
	return ""
}

// consumers returns the groups that have a retry topic, which a group gets when
// its first member connects.
func (t *Topics) consumers() (groups []string) {
	for name := range t.table.all() {
		if group, ok := strings.CutPrefix(name, message.RetryPrefix); ok {
			groups = append(groups, group)
		}
	}
	slices.Sort(groups)
	return groups
}

// Reconcile looks for groups that have consumed but are missing from the file.
// If the file was lost they are created with default values. Otherwise they are
// only logged, because deleting a group leaves its offsets behind.
func (g *Groups) Reconcile(topics *Topics, offsets *Offsets) {
	// Java's offsets of broadcasting groups have a second @ in their key.
	names := namesIn(offsets.shards[:], func(p pair) (string, bool) {
		return p.group, servable(p.group) && !IsSystemGroup(p.group) && !message.IsLight(p.group)
	})
	for _, name := range slices.Compact(names) {
		g.reconcile(name)
	}
	if g.file.missing {
		// A group comes before its retry topics for pops. One named after those would keep the log for its "retries".
		for _, name := range topics.consumers() {
			if !g.IsPopRetryTopic(topics, RetryTopic(name)) {
				g.reconcile(name)
			}
		}
	}
	for name, e := range g.table.all() {
		if e.config.RetryQueueNums <= 0 {
			g.file.warn("group has no retry queue, so messages that it sends back are dropped", "group", name, "retryQueueNums", e.config.RetryQueueNums)
		}
	}
}

func (g *Groups) reconcile(name string) {
	switch c, created := g.Find(name, g.file.missing); {
	case created:
		g.file.warn("group is missing from the file and is made with default values", "group", name)
	case c == nil:
		g.file.warn("group has offsets but is not in the file; make it with updateSubGroup unless it was deleted", "group", name)
	}
}

// IsPopRetryTopic reports whether a retry topic is named after an existing group and topic, as POP
// retry topics are, and not after a group alone.
func (g *Groups) IsPopRetryTopic(topics *Topics, topic string) bool {
	name := strings.TrimPrefix(topic, message.RetryPrefix)
	if _, isGroup := g.Get(name); isGroup {
		return false
	}
	for i, c := range name {
		if c != '_' && c != '+' {
			continue
		}
		_, isGroup := g.Get(name[:i])
		if _, isTopic := topics.Get(name[i+1:]); isGroup && isTopic {
			return true
		}
	}
	return false
}

// Reconcile corrects offsets beyond the end of their queue, and notes which
// groups have consumed before, for ConsumesSince. It reports whether an offset
// changed. Call it once, before o is shared.
//
// A crash can lose messages that were consumed already, so after one such an
// offset becomes the end of the queue. After a clean stop, or when it is ahead by
// more messages than the queue has, it is taken to stem from another queue, and the
// group begins with the first message.
func (o *Offsets) Reconcile(topics *Topics, store Store, crashed bool) (changed bool) {
	changed = o.Correct(store, crashed)
	if o.file.missing {
		o.lost = topics.consumers()
		for _, group := range o.lost {
			o.file.warn("file is missing, the group begins with the oldest messages", "group", group)
		}
	} else if o.file.mayBeBehind { // the last save may have had a group's first offset
		o.lost = topics.consumers()
	}
	return changed
}

// CreateFile writes the file if it is missing although no group has consumed. Call it after Reconcile.
//
// A group gets its retry topic before its first offset. If the broker stopped between the two and had no file,
// its next start would take the offsets for lost.
func (o *Offsets) CreateFile() error {
	if !o.file.missing || len(o.lost) > 0 {
		return nil
	}
	o.file.missing = false
	o.file.changes.Add(1)
	return o.Save()
}

// Correct is the part of Reconcile that a replica repeats when its role or its log changes.
func (o *Offsets) Correct(store Store, crashed bool) (changed bool) {
	for i := range o.shards {
		s := &o.shards[i]
		s.Lock()
		for p, g := range s.pairs {
			g.since = 0
			// The offsets of transactions never pass what a crash can lose.
			changed = o.correct(p, g, store.Queues(p.topic), crashed && p.group != TransactionGroup) || changed
		}
		s.Unlock()
	}
	return changed
}

// correct moves the offsets in g that are beyond their queue to its end or to its
// first message.
func (o *Offsets) correct(p pair, g *groupOffsets, queues []Queue, crashed bool) (changed bool) {
	byID := make(map[int32]Queue, len(queues))
	for _, q := range queues {
		byID[q.ID] = q
	}
	for i, at := range g.queues {
		q := byID[at.id] // a missing queue will begin at 0
		if at.offset <= q.End {
			continue
		}
		next := q.First
		if crashed && at.offset-q.End <= q.End-q.First {
			next = q.End
		}
		o.file.warn("consumer offset is beyond the end of its queue and is set back",
			"topic", p.topic, "queueID", at.id, "group", p.group, "offset", at.offset, "end", q.End, "next", next)
		g.queues[i].offset, changed = next, true
		o.changedLocked(o.shard(p), g)
	}
	return changed
}

// TrackLog gives o the end of the commit log, for ConsumesSince. Call it before o is shared.
func (o *Offsets) TrackLog(end func() int64) { o.logEnd = end }

// ConsumesSince returns the physical offset from which on the messages of a topic are owed
// to a group: where the log ended at the group's first commit. That is 0 if the group consumed
// the topic before the start, or may have and its offsets were lost. ok is false for a new group.
func (o *Offsets) ConsumesSince(group, topic string) (at int64, ok bool) {
	if _, lost := slices.BinarySearch(o.lost, group); lost {
		return 0, true
	}
	p := pair{topic, group}
	s := o.shard(p)
	s.RLock()
	defer s.RUnlock()
	if g := s.pairs[p]; g != nil {
		return g.since, true
	}
	return 0, false
}
