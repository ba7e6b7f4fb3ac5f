package metadata

import (
	"cmp"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// maxOffsetsSize bounds the consumer offsets that one broker keeps, in bytes:
// some 4 million queues. The file stays below javajson.MaxSize with it.
const maxOffsetsSize = 128 << 20

// What counts against maxOffsetsSize: at least the bytes in the file, and about
// half of the memory.
const (
	pairCost  = 128 // and the names
	queueCost = 32
)

// offsetShards is how many parts the table of offsets has, each with a lock.
const offsetShards = 64

// Offsets are how far consumer groups have come in each queue, the content of
// consumerOffset.json: the queue offset of the next message to consume
// (upstream: ConsumerOffsetManager).
//
// An administrator's reset of a queue is pending until the group's next pull
// takes it: meanwhile Query answers the target, and commits are ignored.
// Pending resets are not saved, but the target is an offset like others.
type Offsets struct {
	file   file
	light  bool // the file is statefile.LightOffsets
	seed   maphash.Seed
	shards [offsetShards]offsetShard
	size   atomic.Int64 // of everything, as maxOffsetsSize counts
	meter  *base.Meter  // see Charge
	resets atomic.Int64 // that are pending
	logEnd func() int64 // see TrackLog
	clock  atomic.Pointer[servingClock]
	lost   []string // groups whose offsets were lost with the file, sorted; set by Reconcile

	// mu guards version. It is not held while a file is written.
	mu      sync.Mutex
	version remoting.DataVersion
	kept    offsetsKept // not changed after opening
}

// pair is a topic and a group that consumes it.
type pair struct{ topic, group string }

func (p pair) String() string { return p.topic + "@" + p.group }

func (p pair) valid() bool {
	if topic, _, _ := base.SplitOffsetKey(p.String()); topic != p.topic {
		return false
	}
	return (servable(p.topic) || ValidLightName(p.topic)) && (p.group != "" && isPlain(p.group) || isLightGroup(p.group))
}

func (p pair) cost() int64 { return int64(len(p.topic) + len(p.group) + pairCost) }

type offsetShard struct {
	sync.RWMutex
	pairs map[pair]*groupOffsets
	lists [sides]map[string]*groupOffsets // the first entry of each topic and of each group
	// deleted has the latest deletions of pairs, oldest first.
	deleted []deletion
	// These are Offsets.Changes after the last change, and after the last deletion that deleted lacks.
	changedAt, forgottenAt uint64
}

// groupOffsets are the offsets of a group in one topic, guarded by its shard's
// lock.
type groupOffsets struct {
	pair pair
	in   [sides]neighbours // its place in offsetShard.lists

	queues []queueOffset   // sorted by queue id
	resets map[int32]int64 // pending, by queue id
	since  int64           // the end of the commit log at the first commit; 0 if that was before the start

	changedAt uint64 // Offsets.Changes after the last change

	// These need the lock only for reading; see Use.
	readAt  atomic.Int64 // Offsets.Served at the last read; negative if that was before the start
	wasSeen atomic.Bool

	isOfApplication atomic.Bool // see NoteReader
}

type queueOffset struct {
	id     int32
	offset int64
}

func (g *groupOffsets) cost() int64 { return queueCost * int64(len(g.queues)) }

// find returns the place of a queue.
func (g *groupOffsets) find(id int32) (int, bool) {
	return slices.BinarySearchFunc(g.queues, id, func(q queueOffset, id int32) int { return cmp.Compare(q.id, id) })
}

// shard returns the part of the table that has p. The revive group is in the first one,
// with which every copy begins: its offsets hide the notes about earlier pops, so the
// other offsets in a copy must be at least as new. All other groups of an LMQ share a part, so
// that finding them does not take a walk through the offsets of all LMQs.
func (o *Offsets) shard(p pair) *offsetShard { return &o.shards[o.shardIndex(p)] }

func (o *Offsets) shardIndex(p pair) uint64 {
	if p.group == ReviveGroup {
		return 0
	}
	if message.IsLight(p.topic) {
		p.group = ""
	}
	return (maphash.String(o.seed, p.topic) + 31*maphash.String(o.seed, p.group)) % offsetShards
}

// shardsOf returns the parts that can have offsets in a topic.
func (o *Offsets) shardsOf(topic string) []offsetShard {
	if message.IsLight(topic) {
		return o.shards[o.shardIndex(pair{topic: topic}):][:1]
	}
	return o.shards[:]
}

// Committed is the result of Commit.
type Committed int

const (
	// Stored: the offset is kept, also when it is smaller than the last one.
	Stored Committed = iota
	// ResetPending: the queue waits for a pull to take an administrator's
	// reset; the commit was ignored.
	ResetPending
	// NoOffset: the offset is negative. Some clients commit -1 for queues that
	// they have not read. What was stored stays.
	NoOffset
	// Refused: there is no such queue id, or there is no room for one more.
	Refused
)

// Commit notes the offset of a group in a queue. Whether the group and the
// topic exist is the caller's to check.
func (o *Offsets) Commit(group, topic string, queueID int32, offset int64) Committed {
	switch {
	case offset < 0:
		return NoOffset
	case !validQueueID(queueID):
		return Refused
	}
	p := pair{topic, group}
	s := o.shard(p)
	s.Lock()
	defer s.Unlock()
	g := s.pairs[p]
	if g != nil && g.resets != nil {
		if _, pending := g.resets[queueID]; pending {
			return ResetPending
		}
	}
	if !o.storeLocked(s, p, g, queueID, offset) {
		return Refused
	}
	return Stored
}

// Advance is Commit for one who has read a queue from the offset from, or from 0 if the group had none.
// It reports false, and changes nothing, if the offset has been moved meanwhile or there is no room.
func (o *Offsets) Advance(group, topic string, queueID int32, from, to int64) bool {
	p := pair{topic, group}
	s := o.shard(p)
	s.Lock()
	defer s.Unlock()
	g := s.pairs[p]
	var now int64
	if g != nil {
		if _, pending := g.resets[queueID]; pending {
			return false
		}
		if i, found := g.find(queueID); found {
			now = g.queues[i].offset
		}
	}
	return now == from && validQueueID(queueID) && o.storeLocked(s, p, g, queueID, to)
}

func validQueueID(id int32) bool { return id >= 0 && id < MaxQueueNums }

// storeLocked sets an offset in a shard whose lock is held for writing; g is
// what it has for p.
func (o *Offsets) storeLocked(s *offsetShard, p pair, g *groupOffsets, id int32, offset int64) bool {
	i, found := 0, false
	if g != nil {
		if i, found = g.find(id); found {
			if g.queues[i].offset != offset {
				g.queues[i].offset = offset
				o.endAbsence(g)
				o.changedLocked(s, g)
			}
			return true
		}
	}
	cost := int64(queueCost)
	if g == nil {
		if !p.valid() {
			return false
		}
		cost += p.cost()
	}
	if !o.grow(cost) {
		return false
	}
	if g == nil {
		g = &groupOffsets{since: o.logEnd()}
		g.readAt.Store(int64(o.Served()))
		s.addLocked(p, g)
	}
	g.queues = slices.Insert(g.queues, i, queueOffset{id, offset})
	o.changedLocked(s, g)
	return true
}

// Forget removes the offset of a group in one queue, unless a reset of it is pending.
func (o *Offsets) Forget(group, topic string, queueID int32) {
	p := pair{topic, group}
	s := o.shard(p)
	s.Lock()
	defer s.Unlock()
	g := s.pairs[p]
	if g == nil {
		return
	}
	i, found := g.find(queueID)
	if _, pending := g.resets[queueID]; pending || !found {
		return
	}
	g.queues = slices.Delete(g.queues, i, i+1)
	o.grow(-queueCost)
	if len(g.queues) == 0 {
		o.deleteLocked(s, p)
	} else {
		o.changedLocked(s, g)
	}
}

// Query returns where a group continues in a queue: the target of a pending
// reset, or the last commit. ok says whether there is either.
func (o *Offsets) Query(group, topic string, queueID int32) (offset int64, ok bool) {
	p := pair{topic, group}
	s := o.shard(p)
	s.RLock()
	defer s.RUnlock()
	g := s.pairs[p]
	if g == nil {
		return 0, false
	}
	if target, pending := g.resets[queueID]; pending {
		return target, true
	}
	i, found := g.find(queueID)
	if !found {
		return 0, false
	}
	return g.queues[i].offset, true
}

// AssignReset makes the group continue at offset target in a queue: it is stored
// as the offset, and pending for the next pull. It reports whether it was
// possible: the target is not negative, and Commit would not have rejected it.
func (o *Offsets) AssignReset(group, topic string, queueID int32, target int64) bool {
	if target < 0 || !validQueueID(queueID) {
		return false
	}
	p := pair{topic, group}
	s := o.shard(p)
	s.Lock()
	defer s.Unlock()
	if !o.storeLocked(s, p, s.pairs[p], queueID, target) {
		return false
	}
	g := s.pairs[p]
	if g.resets == nil {
		g.resets = make(map[int32]int64)
	}
	before := len(g.resets)
	g.resets[queueID] = target
	o.endAbsence(g)
	o.resets.Add(int64(len(g.resets) - before))
	return true
}

// TakeReset ends the pending reset of a queue and returns its target, which the
// pull has to answer. It costs next to nothing while no reset is pending.
func (o *Offsets) TakeReset(group, topic string, queueID int32) (target int64, pending bool) {
	if o.resets.Load() == 0 {
		return 0, false
	}
	p := pair{topic, group}
	s := o.shard(p)
	s.RLock()
	g := s.pairs[p]
	any := g != nil && len(g.resets) > 0
	s.RUnlock()
	if !any {
		return 0, false
	}
	s.Lock()
	defer s.Unlock()
	if g = s.pairs[p]; g == nil {
		return 0, false
	}
	if target, pending = g.resets[queueID]; pending {
		delete(g.resets, queueID)
		o.resets.Add(-1)
	}
	return target, pending
}

// TopicsByGroup is Topics for all groups, in one walk through the table.
func (o *Offsets) TopicsByGroup() map[string][]string {
	all := make(map[string][]string)
	eachIn(o.shards[:], func(p pair, _ *groupOffsets) { all[p.group] = append(all[p.group], p.topic) })
	for _, topics := range all {
		slices.Sort(topics)
	}
	return all
}

// eachIn calls visit with the offsets of each topic and group, while their shard is locked for reading.
func eachIn(shards []offsetShard, visit func(pair, *groupOffsets)) {
	for i := range shards {
		s := &shards[i]
		s.RLock()
		walked.Add(int64(len(s.pairs)))
		for p, g := range s.pairs {
			visit(p, g)
		}
		s.RUnlock()
	}
}

func namesIn(shards []offsetShard, of func(pair) (string, bool)) (names []string) {
	eachIn(shards, func(p pair, _ *groupOffsets) {
		if name, ok := of(p); ok {
			names = append(names, name)
		}
	})
	slices.Sort(names)
	return names
}

// Queues returns the committed offsets of a group in a topic by queue id. The
// map is the caller's; it is empty if there are none.
func (o *Offsets) Queues(group, topic string) map[int32]int64 {
	p := pair{topic, group}
	s := o.shard(p)
	s.RLock()
	defer s.RUnlock()
	return s.pairs[p].byID()
}

func (g *groupOffsets) byID() map[int32]int64 {
	if g == nil {
		return map[int32]int64{}
	}
	m := make(map[int32]int64, len(g.queues))
	for _, q := range g.queues {
		m[q.id] = q.offset
	}
	return m
}

// Clone copies the offsets in a topic from one group to another, replacing that
// group's offsets and pending resets. It reports whether there were any and
// there was room (upstream: cloneOffset).
func (o *Offsets) Clone(from, to, topic string) bool {
	source, target := pair{topic, from}, pair{topic, to}
	s := o.shard(source)
	s.RLock()
	g := s.pairs[source]
	var c *groupOffsets
	if g != nil {
		c = &groupOffsets{queues: slices.Clone(g.queues), since: g.since}
	}
	s.RUnlock()
	if g == nil || from == to {
		return g != nil
	}
	if to == "" || !isPlain(to) {
		return false
	}
	s = o.shard(target)
	s.Lock()
	defer s.Unlock()
	cost := target.cost() + c.cost()
	if !o.grow(cost) {
		return false
	}
	o.deleteLocked(s, target)
	s.addLocked(target, c)
	o.endAbsence(c)
	o.changedLocked(s, c)
	return true
}

func (o *Offsets) deleteAll(match func(pair) bool) {
	for i := range o.shards {
		s := &o.shards[i]
		s.Lock()
		walked.Add(int64(len(s.pairs)))
		for p := range s.pairs {
			if match(p) {
				o.deleteLocked(s, p)
			}
		}
		s.Unlock()
	}
}

func (o *Offsets) deleteLocked(s *offsetShard, p pair) bool {
	g := s.pairs[p]
	if g == nil {
		return false
	}
	s.removeLocked(g)
	o.grow(-p.cost() - g.cost())
	o.resets.Add(-int64(len(g.resets)))
	o.deletedLocked(s, p)
	return true
}

// Version is the version of the file: it counts how often it was written.
func (o *Offsets) Version() remoting.DataVersion {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.version
}

// Table returns a copy of all offsets. Commits continue meanwhile, so the copy is
// not a snapshot of one moment.
func (o *Offsets) Table() *remoting.ConsumerOffsets {
	version := o.Version()
	table := make(map[string]map[int32]int64)
	eachIn(o.shards[:], func(p pair, g *groupOffsets) { table[p.String()] = g.byID() })
	return &remoting.ConsumerOffsets{DataVersion: &version, OffsetTable: table}
}

// Save writes the file if an offset changed since the last Save.
// Commits wait at most while a 64th of the table is copied.
func (o *Offsets) Save() error { return o.file.save(o.encode) }

// BeforeSave makes Save call fn after it has copied the offsets, and write them only
// if fn succeeds. Call it before o is shared.
func (o *Offsets) BeforeSave(fn func() error) { o.file.beforeWrite = fn }

// Changes counts the changes of offsets.
func (o *Offsets) Changes() uint64 { return o.file.changes.Load() }
