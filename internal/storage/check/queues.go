package check

import (
	"cmp"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

const (
	unitSize  = consumequeue.UnitSize
	batchSize = consumequeue.BatchUnitSize
)

// catalog is all queues on disk.
type catalog struct {
	topics   map[string]*topic
	queues   []*queue // by topic, kind and id
	fileSize [2]int64 // by kind
	end      int64    // end of the last record that some queue has a unit for: how far dispatch got
	lost     ghosts
	units    atomic.Int64
	inLogGap atomic.Int64 // units that point where no file of the log is
	// lostUnits are these, those that lead into corruption, and those that point beyond
	// the end of the log and whose record is not in it.
	lostUnits atomic.Int64
}

// topic is the queues of one topic, and values that are needed for each of its
// records.
type topic struct {
	name   string
	queues []*queue // by kind and id
	own    []*queue // by id, if that is small: see queueFor

	legal bool // brokers accept the name
}

// maxOwn is the first queue id that is not in topic.own.
const maxOwn = 256

// queue is one directory of units. A store can have 100 000 of them: what only
// few need is in notes.
type queue struct {
	*consumequeue.RawQueue
	ext    *consumequeue.RawQueue // the files of its extension; nil without any
	hits   []int32                // for each file, units that a record was found to own; under mu
	live   []int32                // for each file, units that point into the log; if not summed
	idx    int32                  // in catalog.queues
	summed bool                   // compared by sums; if not, one by one: see sums

	mu    sync.Mutex
	notes *queueNotes // nil while there is nothing to note; see note

	// After walkQueues:
	start, max int64 // first slot on disk; slot behind the last live unit
	firstPhy   int64 // of the first unit that is no fill unit, -1
	lastPhy    int64 // of the last live unit, -1
	lastEnd    int64 // end of that unit's record
	expired    int64 // units below the log
	firstIsOff bool  // the position of the first unit is not that of its record
}

// queueNotes holds what comparing the records with a queue has found.
type queueNotes struct {
	sink    *sink
	missing []missing // records that have no unit here
	moved   int64     // units that stand in another slot than their record says
	movedAt int64
	shift   int64 // by how many slots the last of them was moved
	extLost bool  // the missing extension has been reported

	ahead    unitCount // units that point beyond the end of the log
	overshot []overshot

	delay              int64 // of a schedule queue, in ms, if it is not the default
	hasDelay, oddDelay bool  // delay is set; a unit with another one has been reported
}

// note returns the queue's notes. While the log is walked q.mu must be held.
func (q *queue) note(c *checker) *queueNotes {
	if q.notes == nil {
		q.notes = &queueNotes{sink: c.sink()}
	}
	return q.notes
}

// missing is a run of records without unit.
type missing struct {
	kind     missKind
	from, to int64 // slots
	phy      span  // first record, and last record + 1
	n        int64
}

// missKind says what stands in the slot.
type missKind uint8

const (
	missEmpty missKind = iota // nothing
	missFill                  // a fill unit
	missOther                 // the unit of another record
)

// maxMissing bounds the runs remembered for one queue; further ones are added
// to the last.
const maxMissing = 32

func (q *queue) unitSize() int64 { return int64(q.Kind.UnitSize()) }

// queueFile is the name of one file of a queue, for findings.
func (c *checker) queueFile(q *queue, file int) string { return c.show(q.Files[file].Path(q.Dir)) }

// unitReader returns a reader of queues that reports read errors to s.
func (c *checker) unitReader(s *sink) consumequeue.RawReader {
	return consumequeue.RawReader{Open: func(path string) *logwalk.File {
		if in := c.open(s, path); in != nil {
			return in.File
		}
		return nil
	}}
}

// folders lists the directories of queues below root, a path within the store.
func (c *checker) folders(s *sink, root string, kind consumequeue.Kind, other func(path string)) []*consumequeue.RawQueue {
	return consumequeue.Folders(c.path(root), kind, func(dir string) []vfs.Entry { return c.list(s, dir) }, other)
}

// find returns a queue of the topic, or nil. t may be nil.
func (t *topic) find(id int32, kind consumequeue.Kind) *queue {
	if t != nil {
		compare := func(q *queue, id int32) int { return cmp.Or(cmp.Compare(q.Kind, kind), cmp.Compare(q.ID, id)) }
		if i, ok := slices.BinarySearchFunc(t.queues, id, compare); ok {
			return t.queues[i]
		}
	}
	return nil
}

// queueFor returns the queue for the records of a topic and queue id. A topic
// has one kind; where the disk has both the configuration decides.
func (c *checker) queueFor(t *topic, id int32) *queue {
	if uint32(id) < uint32(len(t.own)) {
		return t.own[id]
	}
	simple, batch := t.find(id, consumequeue.Simple), t.find(id, consumequeue.Batch)
	isBatchByConfig := batch != nil && c.config.topics[t.name].batch
	if simple == nil || isBatchByConfig {
		return batch
	}
	return simple
}

// listQueues finds the queues and checks the names and lengths of their files.
func (c *checker) listQueues() error {
	cat := &catalog{topics: map[string]*topic{}}
	c.queues = cat
	cat.lost.list = map[string]*ghost{}
	s := c.sink()
	defer s.flush()
	for _, kind := range consumequeue.Kinds {
		other := func(path string) {
			if filepath.Dir(path) != c.path(kind.Dir()) {
				s.add(ruleLeftover, c.show(path), 0, "not a folder of a queue; it is not looked at")
			} else if !c.rocksQueues {
				s.add(ruleLeftover, c.show(path), 0, "not a folder of a topic")
			}
		}
		folders := c.folders(s, kind.Dir(), kind, other)
		if kind == consumequeue.Batch {
			cat.fileSize[kind] = c.listFiles(s, folders, 1) // a batch file need not be a multiple of its unit
		} else {
			cat.fileSize[kind] = cmp.Or(c.o.ConsumeQueueFileSize, c.listFiles(s, folders, unitSize))
		}
		for _, raw := range folders {
			cat.queues = append(cat.queues, &queue{RawQueue: raw, firstPhy: -1, lastPhy: -1})
		}
	}
	slices.SortFunc(cat.queues, func(a, b *queue) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.ID, b.ID))
	})
	for i, q := range cat.queues {
		t := cmp.Or(cat.topics[q.Topic], &topic{name: q.Topic})
		q.idx, t.queues, cat.topics[q.Topic] = int32(i), append(t.queues, q), t
	}
	c.checkQueueFiles(s)
	c.checkTypes(s)
	c.listExt(s)
	c.prepareSums()
	c.startProgress()
	return nil
}

// listFiles sets the files of queues and returns the length that they were
// created with, a multiple of unit.
func (c *checker) listFiles(s *sink, queues []*consumequeue.RawQueue, unit int64) int64 {
	var lists [][]segment
	for _, q := range queues {
		if c.ctx.Err() == nil {
			q.Files = c.listSegments(s, ruleQueueFiles, []string{q.Dir})
			lists = append(lists, q.Files)
		}
	}
	return logwalk.FileSize(unit, lists...)
}

// checkQueueFiles checks that all files of a kind have one size and leave no gaps.
func (c *checker) checkQueueFiles(s *sink) {
	cat := c.queues
	for _, q := range cat.queues {
		size := cat.fileSize[q.Kind]
		if size < q.unitSize() {
			for i := range q.Files {
				s.add(ruleQueueFiles, c.queueFile(q, i), 0, "%d bytes: no file size that holds whole units can be made out", q.Files[i].Size)
			}
			q.Files = nil
			continue
		}
		var gaps []span
		q.Files, gaps = c.checkSegments(s, ruleQueueFiles, ruleQueueFiles, []string{q.Dir}, q.Files, size)
		q.hits = make([]int32, len(q.Files))
		for _, g := range gaps {
			s.add(ruleQueueFiles, c.show(q.Dir), 0, "no files for the bytes from %d to %d of the queue: %s lost", g.From, g.To, plural((g.To-g.From)/q.unitSize(), "unit"))
		}
		q.start, _ = q.Slots()
	}
}

// prepareSums decides which queues are compared by sums: those whose units are
// certain from the record alone. In the schedule topic they depend on the
// broker's delays, of light queues on its settings, with an extension the tags
// code is an address, and units of batch queues hold more.
func (c *checker) prepareSums() {
	cat := c.queues
	for _, t := range cat.topics {
		t.legal = legalTopic([]byte(t.name))
		var own []*queue
		for _, q := range t.queues {
			q.summed = q.Kind == consumequeue.Simple && c.o.Level > Quick && !c.rocksQueues && t.name != message.ScheduleTopic &&
				!message.IsLight(t.name) && q.ext == nil
			if q.ID < 0 || q.ID >= maxOwn {
				continue
			}
			for int(q.ID) >= len(own) {
				own = append(own, nil)
			}
			own[q.ID] = c.queueFor(t, q.ID)
		}
		t.own = own
	}
	if c.o.Level > Quick {
		c.sums = newSums(len(c.log.files), len(cat.queues))
	}
}

// checkTypes compares the kind and id of each queue with its topic's configuration.
func (c *checker) checkTypes(s *sink) {
	for _, q := range c.queues.queues {
		t, name := c.queues.topics[q.Topic], q.Topic
		if q.Kind == consumequeue.Batch && t.find(q.ID, consumequeue.Simple) != nil {
			s.add(ruleQueueType, c.show(q.Dir), 0, "the queue also exists in %s", consumequeue.SimpleDir)
		}
		tc, known := c.config.topics[name]
		if !known || message.IsLight(name) {
			continue
		}
		if tc.batch != (q.Kind == consumequeue.Batch) {
			want := "SimpleCQ"
			if tc.batch {
				want = "BatchCQ"
			}
			s.addAs(ruleQueueType, Error, c.show(q.Dir), 0, "the topic's queue.type is %s: a Java broker does not start with this folder", want)
		}
		if n := max(tc.read, tc.write); q.ID >= n && n > 0 {
			s.add(ruleQueueType, c.show(q.Dir), 0, "queue id %d, but the topic has %d queues", q.ID, n)
		}
	}
}

// startProgress adds up what there is to read. The last file of a queue is
// mostly reserved space and does not count.
func (c *checker) startProgress() {
	if c.o.Progress == nil {
		return
	}
	total := int64(0)
	for _, g := range c.log.files {
		total += logwalk.Used(c.fs, g.Path(c.log.dirs...), g.Size)
	}
	for _, q := range c.queues.queues {
		for i := range len(q.Files) - 1 {
			total += q.Files[i].Size
		}
	}
	c.progress.start(c.o.Progress, max(total, 1))
}

func (cat *catalog) summarize(s *Summary) {
	s.Queues, s.Topics, s.Units = int64(len(cat.queues)), int64(len(cat.topics)), cat.units.Load()
}

// ghosts are records whose queue is not on disk at all.
type ghosts struct {
	mu   sync.Mutex
	list map[string]*ghost // by topic, a zero byte, and id
	more int64             // records of queues that did not fit into list
	// moreLight is more for light queues, which take at most half of list.
	moreLight int64
}

type ghost struct {
	topic string
	id    int32
	n     int64
	phy   span
}

// maxGhosts bounds the queues that are told apart.
const maxGhosts = 50_000

func (g *ghosts) add(topic string, id int32, phy int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	key := topic + "\x00" + strconv.Itoa(int(id))
	e := g.list[key]
	switch {
	case e == nil && message.IsLight(topic) && len(g.list) >= maxGhosts/2:
		g.moreLight++ // a Java broker may have let millions of lite topics expire
		return
	case e == nil && len(g.list) >= maxGhosts:
		g.more++
		return
	case e == nil:
		e = &ghost{topic: topic, id: id, phy: span{From: phy, To: phy + 1}}
		g.list[key] = e
	}
	e.n++
	e.phy.From, e.phy.To = min(e.phy.From, phy), max(e.phy.To, phy+1)
}

// miss notes that the record at phy has no unit in slot.
func (q *queueNotes) miss(kind missKind, slot, phy int64) {
	if n := len(q.missing); n > 0 {
		m := &q.missing[n-1]
		continuesLast := m.kind == kind && slot == m.to && phy > m.phy.To-1
		if continuesLast || n >= maxMissing {
			m.from, m.to = min(m.from, slot), max(m.to, slot+1)
			m.phy.From, m.phy.To = min(m.phy.From, phy), max(m.phy.To, phy+1)
			m.n++
			return
		}
	}
	q.missing = append(q.missing, missing{kind: kind, from: slot, to: slot + 1, phy: span{From: phy, To: phy + 1}, n: 1})
}
