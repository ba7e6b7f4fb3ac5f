package metadata

import (
	"maps"
	"reflect"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/remoting"
)

// A Copy says how the table of another replica is taken over.
type Copy int

const (
	Exactly     Copy = iota // entries are added, changed and removed
	OnlyMissing             // entries are added
)

// mirror takes theirs into a table and reports whether that changed it. Entries for which
// builtIn is true are not removed. The caller serialises writers.
func mirror[V any](t *table[V], theirs map[string]V, how Copy, same func(a, b V) bool, builtIn func(string) bool) bool {
	own := t.collect()
	for name, e := range own {
		other, ok := theirs[name]
		if how == OnlyMissing || ok && same(e, other) || !ok && builtIn(name) {
			theirs[name] = e
		}
	}
	if maps.EqualFunc(own, theirs, same) {
		return false
	}
	t.replace(theirs)
	return true
}

// Mirror takes over the topics of another replica.
func (t *Topics) Mirror(from remoting.TopicConfigTable, how Copy) {
	t.mu.Lock()
	defer t.mu.Unlock()
	theirs := make(map[string]*topicEntry, len(from.Topics))
	for name, c := range from.Topics {
		e := t.copiedEntry(name, c, from.DataVersion)
		if e.servable() == nil && len(theirs) < MaxTopics {
			theirs[name] = e
		}
	}
	// The master may have made a topic again that this broker deleted in an earlier role.
	clear(t.deleted)
	same := func(a, b *topicEntry) bool { return a == b || reflect.DeepEqual(a.config, b.config) }
	added := maps.Clone(theirs) // a Java master may have attributes that this broker would reject
	maps.DeleteFunc(added, func(name string, e *topicEntry) bool {
		own, ok := t.table.get(name)
		return ok && (how == OnlyMissing || maps.Equal(own.config.Attributes, e.config.Attributes))
	})
	t.warnOfIdleAttributes(added)
	if mirror(&t.table, theirs, how, same, t.IsSystem) {
		t.changedLocked()
	}
}

// MirrorAdded takes over the topics that another replica has created since the last copy.
// Its cost, and that of the following Commit, does not depend on the size of the table.
func (t *Topics) MirrorAdded(from remoting.TopicConfigTable) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, c := range from.Topics {
		e := t.copiedEntry(name, c, from.DataVersion)
		old, exists := t.table.get(name)
		if e.servable() != nil || exists && reflect.DeepEqual(old.config, e.config) || !exists && t.table.len() >= MaxTopics {
			continue
		}
		t.putLocked(e)
	}
}

func (t *Topics) copiedEntry(name string, c remoting.TopicConfig, version remoting.DataVersion) *topicEntry {
	if c.TopicName = name; c.Attributes == nil {
		c.Attributes = map[string]string{}
	}
	return &topicEntry{config: c, change: t.Changes() + 1, sizedAt: version.Timestamp}
}

// Mirror takes over the groups of another replica.
func (g *Groups) Mirror(from remoting.GroupConfigTable, how Copy) error {
	var theirs groupsContent
	if err := javajson.Unmarshal(remoting.EncodeBody(&from), &theirs); err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if how == OnlyMissing {
		maps.Copy(theirs.forbidden, *g.forbidden.Load())
	}
	before := g.forbidden.Swap(&theirs.forbidden)
	same := func(a, b *groupEntry) bool { return a == b || reflect.DeepEqual(a.config, b.config) }
	if mirror(&g.table, theirs.entries, how, same, IsSystemGroup) || !reflect.DeepEqual(*before, theirs.forbidden) {
		g.changedLocked()
	}
	return nil
}

// OffsetTable has offsets by topic@group and queue id.
type OffsetTable = map[string]map[int32]int64

// Mirror takes over the offsets of another replica. Of two offsets the larger stays, since
// consumers commit to a slave while the master is away. But what differs from before, the
// replica's previous table, was reset or deleted there on purpose and is copied as it is.
func (o *Offsets) Mirror(theirs, before OffsetTable) {
	o.deleteAll(func(p pair) bool { return before[p.String()] != nil && theirs[p.String()] == nil })
	for _, revive := range []bool{false, true} { // the revive group comes last; see shard
		for key, queues := range theirs {
			topic, group, _ := base.SplitOffsetKey(key)
			if (group == ReviveGroup) != revive {
				continue
			}
			for id, last := range before[key] {
				if offset, kept := queues[id]; last >= 0 && (!kept || offset < 0) {
					o.Forget(group, topic, id)
				}
			}
			for id, offset := range queues {
				own, known := o.Query(group, topic, id)
				if last, seen := before[key][id]; !known || offset > own || seen && offset != last {
					o.TakeReset(group, topic, id) // one from an earlier role would block the commit
					o.Commit(group, topic, id, offset)
				}
			}
		}
	}
}

// Part returns some of the offsets, for a table that is too large for one response. The first part
// is 0, and next is 0 after the last. Parts are numbered anew when the table is opened.
func (o *Offsets) Part(from int) (table OffsetTable, next int) {
	table = make(OffsetTable)
	var size int64
	for i := max(from, 0); i < offsetShards; i++ {
		if size > remoting.MaxFrameSize/4 {
			return table, i
		}
		s := &o.shards[i]
		s.RLock()
		for p, g := range s.pairs {
			table[p.String()] = g.byID()
			size += p.cost() + g.cost()
		}
		s.RUnlock()
	}
	return table, 0
}

// Replace makes the offsets equal to those of another replica, and ends all pending resets.
func (o *Offsets) Replace(theirs OffsetTable) {
	o.deleteAll(func(p pair) bool { return len(theirs[p.String()]) == 0 })
	o.ReplaceSome(theirs)
}

// ReplaceSome is Replace for a result of ChangedSince. It leaves the other offsets alone.
func (o *Offsets) ReplaceSome(theirs OffsetTable) {
	for _, revive := range []bool{false, true} { // the revive group comes last; see shard
		for key, queues := range theirs {
			if topic, group, _ := base.SplitOffsetKey(key); (group == ReviveGroup) == revive {
				o.replacePair(pair{topic, group}, queues)
			}
		}
	}
}

func (o *Offsets) replacePair(p pair, queues map[int32]int64) {
	s := o.shard(p)
	s.Lock()
	defer s.Unlock()
	if len(queues) == 0 {
		o.deleteLocked(s, p)
	}
	if g := s.pairs[p]; g != nil {
		o.resets.Add(-int64(len(g.resets)))
		g.resets = nil
		before := g.cost()
		g.queues = slices.DeleteFunc(g.queues, func(q queueOffset) bool { _, ok := queues[q.id]; return !ok })
		if freed := before - g.cost(); freed > 0 {
			o.size.Add(-freed)
			o.changedLocked(s, g)
		}
	}
	for id, offset := range queues {
		if offset >= 0 && validQueueID(id) {
			o.storeLocked(s, p, s.pairs[p], id, offset)
		}
	}
}

// PendingResets returns the targets of the resets that no pull has taken yet.
func (o *Offsets) PendingResets() OffsetTable {
	if o.resets.Load() == 0 {
		return nil
	}
	table := make(OffsetTable)
	eachIn(o.shards[:], func(p pair, g *groupOffsets) {
		if len(g.resets) > 0 {
			table[p.String()] = maps.Clone(g.resets)
		}
	})
	return table
}

// Rewind lowers the offsets to those of another replica, and to 0 where that has none.
func (o *Offsets) Rewind(theirs OffsetTable) {
	for key, queues := range o.Table().OffsetTable {
		topic, group, _ := base.SplitOffsetKey(key)
		for id := range queues {
			o.Lower(group, topic, id, theirs[key][id])
		}
	}
}

// Lower sets an offset back if it is above a limit.
func (o *Offsets) Lower(group, topic string, queueID int32, limit int64) {
	if own, known := o.Query(group, topic, queueID); known && own > limit {
		o.TakeReset(group, topic, queueID) // one from an earlier role would block the commit
		o.Commit(group, topic, queueID, limit)
	}
}

// ParseOffsets reads a response to GET_ALL_CONSUMER_OFFSET as a file, so that the result includes
// the table for the groups of LMQs, which a Java broker sends too.
func ParseOffsets(body []byte) (OffsetTable, error) {
	var c offsetsContent
	if err := javajson.Unmarshal(body, &c); err != nil {
		return nil, err
	}
	table := make(OffsetTable, len(c.pairs))
	for p, queues := range c.pairs {
		table[p.String()] = (&groupOffsets{queues: queues}).byID()
	}
	return table, nil
}
