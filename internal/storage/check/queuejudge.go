package check

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/internal/storage/takeover"
	"github.com/gantrymq/gantry/message"
)

// judgeMissing reports the records of one queue that have no unit.
func (c *checker) judgeMissing(q *queue) {
	if q.notes == nil || len(q.notes.missing) == 0 {
		return
	}
	s, list := q.notes.sink, q.notes.missing
	dir := c.show(q.Dir)
	slices.SortFunc(list, func(a, b missing) int { return cmp.Compare(a.phy.From, b.phy.From) })
	// Runs that were found in different log files become one.
	runs := list[:1]
	for _, m := range list[1:] {
		if last := &runs[len(runs)-1]; last.kind == m.kind && last.to == m.from {
			last.to, last.phy.To, last.n = m.to, m.phy.To, last.n+m.n
			continue
		}
		runs = append(runs, m)
	}
	for _, m := range runs {
		if m.phy.From >= c.log.end {
			continue // old records behind the end of the log
		}
		f := Finding{Severity: Error, File: dir, Offset: m.from * q.unitSize(), Count: m.n}
		offsets := "queue offsets " + itoa(m.from) + " to " + itoa(m.to-1)
		if m.to-m.from == 1 {
			offsets = "queue offset " + itoa(m.from)
		}
		tail := m.kind == missEmpty && m.from >= q.max
		// Records before the queue's first unit are from before the queue was deleted and
		// created again. A first unit with a corrupt position proves nothing of the kind.
		older := m.phy.To-1 < q.firstPhy && m.from >= q.start && !c.isFirstUnitDamaged(q)
		switch {
		case tail && m.phy.From >= c.queues.end:
			c.undispatched(&f)
			s.put(ruleQueueMissing, f, "%s: %s at and behind position %d not yet dispatched", offsets, plural(m.n, "record"), m.phy.From)
		case older && m.kind != missFill:
			f.Severity, f.Repair = Info, repairNone
			f.Meaning = "the queue was deleted and made again; these messages are from before"
			s.put(ruleQueueMissing, f, "%s: %s older than the queue's first unit", offsets, plural(m.n, "record"))
		case tail && (c.abort || c.live):
			f.Severity, f.Repair = Info, repairOpen
			f.Meaning = "the units were not on disk when the store stopped; the next start makes them again"
			s.put(ruleQueueMissing, f, "%s: %s from position %d on have no unit; the queue ends at offset %d", offsets, plural(m.n, "record"), m.phy.From, q.max)
		case m.kind == missFill:
			s.put(ruleQueueMissing, f, "%s: a fill unit in the place of the record at %d", offsets, m.phy.From)
			s.addAs(ruleQueueFill, Error, dir, f.Offset, "%s: fill units where messages exist", offsets)
		case m.kind == missOther:
			s.put(ruleQueueMissing, f, "%s: the unit of another record in the place of the record at %d", offsets, m.phy.From)
		case m.from < q.start:
			s.put(ruleQueueMissing, f, "%s: the queue begins at offset %d, but the record at %d is still there", offsets, q.start, m.phy.From)
		default:
			s.put(ruleQueueMissing, f, "%s: no unit for %s from position %d on; the queue ends at offset %d", offsets, plural(m.n, "record"), m.phy.From, q.max)
		}
	}
}

// isFirstUnitDamaged reports whether the first unit of a queue points at something other than its
// record, or beyond the end of the log although a later unit points into the log.
func (c *checker) isFirstUnitDamaged(q *queue) bool {
	onlyFirstIsBeyondLog := q.firstPhy >= c.log.end && q.lastPhy >= 0
	return q.firstIsOff || onlyFirstIsBeyondLog
}

// undispatched makes f a finding about records behind the last unit of all queues.
func (c *checker) undispatched(f *Finding) {
	f.Severity, f.Repair, f.Meaning = Warning, repairOpen, "consumers get these messages after the next start"
	if c.abort || c.live {
		f.Severity = Info
	}
}

const lightQueueMissing = "enableMultiDispatch is off, or the light queue was deleted"

// judgeLost reports the records whose queue does not exist.
func (c *checker) judgeLost(s *sink) {
	cat := c.queues
	maps.DeleteFunc(cat.lost.list, func(_ string, g *ghost) bool { return g.phy.From >= c.log.end })
	keys := slices.Sorted(maps.Keys(cat.lost.list))
	if len(keys) == 0 {
		return
	}
	// Reading the log again is worth it only for a queue that nothing else explains. After an error the queue counts as lost.
	deleted := sync.OnceValue(func() removals.Table {
		table, _ := takeover.Scan(c.ctx, c.fs, c.dir, c.commitLogDirs())
		return table
	})
	isDeleted := func(g *ghost) bool { return deleted().Covers(g.topic, message.PhysicalOffset(g.phy.To-1)) }
	if len(cat.queues) == 0 && slices.ContainsFunc(keys, func(k string) bool { return !isDeleted(cat.lost.list[k]) }) {
		n := cat.lost.more + cat.lost.moreLight
		for _, k := range keys {
			n += cat.lost.list[k].n
		}
		f := Finding{Severity: Error, File: consumequeue.SimpleDir, Count: n}
		switch {
		case c.live:
			f.Severity, f.Repair, f.Meaning = Info, repairNone, "the store is in use and has not written them yet"
		case c.abort:
			f.Severity, f.Repair = Warning, repairOpen
		}
		s.put(ruleQueueMissing, f, "there are no consume queues, but %s in %s that need them", plural(n, "record"), plural(int64(len(keys)), "queue"))
		return
	}
	for _, k := range keys {
		g := cat.lost.list[k]
		f := Finding{Severity: Error, File: consumequeue.SimpleDir + "/" + g.topic + "/" + itoa(int64(g.id)), Count: g.n}
		_, known := c.config.topics[g.topic]
		switch {
		case message.IsLight(g.topic):
			f.Severity, f.Repair = Info, repairNone
			f.Meaning = lightQueueMissing
		case c.config.haveTopics && !known && !isSystemTopic(g.topic):
			f.Severity, f.Repair = Info, repairNone
			f.Meaning = "the topic was deleted"
		case isDeleted(g):
			f.Severity, f.Repair = Info, repairNone
			f.Meaning = "the Java broker has deleted the topic, so these messages are not delivered; if somebody else has removed the queues, gantry store rebuild --topic brings them back"
		case g.phy.From >= cat.end:
			c.undispatched(&f)
		case c.abort || c.live:
			f.Severity, f.Repair = Info, repairOpen
			f.Meaning = "the queue was not on disk when the store stopped; the next start makes it again"
		}
		s.put(ruleQueueMissing, f, "no such queue, but %s from position %d to %d belong to it", plural(g.n, "record"), g.phy.From, g.phy.To-1)
	}
	if n := cat.lost.moreLight; n > 0 {
		f := Finding{Severity: Info, File: consumequeue.SimpleDir, Count: n, Repair: repairNone, Meaning: lightQueueMissing}
		s.put(ruleQueueMissing, f, "%s belong to further light queues that are not there", plural(n, "record"))
	}
	if n := cat.lost.more; n > 0 {
		s.put(ruleQueueMissing, Finding{Severity: Error, File: consumequeue.SimpleDir, Count: n}, "%s belong to further queues that are not there", plural(n, "record"))
	}
}

// judgeOps checks that the half messages that op messages name exist.
func (c *checker) judgeOps(s *sink) {
	for i, r := range c.log.results {
		if r == nil || i >= c.log.live {
			continue
		}
		for id, op := range r.ops {
			end := c.queueEnd(message.HalfTopic, id)
			if op.offset >= end && !c.abort && !c.live && !c.rocksQueues && c.o.Level > Quick {
				s.add(ruleTransactionOp, r.file, op.phy-r.seg.Start, "names half message %d of queue %d, which ends at %d", op.offset, id, end)
			}
		}
	}
}

// judgeGaps reports missing log files, as an error if units point into them.
func (c *checker) judgeGaps(s *sink) {
	for _, g := range c.log.gaps {
		f := Finding{Severity: Warning, File: "commitlog/" + segmentName(g.From), Count: max((g.To-g.From)/max(c.log.fileSize, 1), 1)}
		n := c.queues.inLogGap.Load()
		if n > 0 {
			f.Severity = Error
			s.put(ruleLogGap, f, "no files for positions %d to %d; %s point there", g.From, g.To, plural(n, "unit"))
			continue
		}
		s.put(ruleLogGap, f, "no files for positions %d to %d", g.From, g.To)
	}
}
