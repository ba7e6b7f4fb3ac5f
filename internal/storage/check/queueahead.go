package check

import (
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
)

// An overshot is a record whose slot holds a unit with a later position.
type overshot struct {
	record int64 // its position
	unit   consumequeue.Slot
}

// maxOvershot bounds the records remembered for one queue. The units of further ones count as lost.
const maxOvershot = 1024

func (n *queueNotes) noteOvershot(e *expectation, u consumequeue.Slot) {
	if int64(u.Physical) > e.phy && u.Size == e.size && len(n.overshot) < maxOvershot {
		n.overshot = append(n.overshot, overshot{e.phy, u})
	}
}

// judgeAhead reports the units of one queue that point beyond the end of the log. Either the log was
// cut, and their messages are lost. Or their positions are corrupt, and the log still has the records.
func (c *checker) judgeAhead(q *queue) {
	if q.notes == nil || q.notes.ahead.n == 0 {
		return
	}
	ahead := q.notes.ahead
	report := func(f Finding, u consumequeue.Slot, format string) {
		f.File, f.Offset = c.queueFile(q, u.File), u.Off
		q.notes.sink.put(ruleQueueAhead, f, format, plural(f.Count, "unit"), c.log.end)
	}
	severity, misdirected := Info, unitCount{}
	if !c.live {
		severity, misdirected = c.afterCrash(Error), c.misdirected(q)
		c.queues.lostUnits.Add(ahead.n - misdirected.n)
	}
	if n := ahead.n - misdirected.n; n > 0 {
		format := "%s from here on behind the end of the log at %d"
		if misdirected.n > 0 {
			format = "%s whose record is lost, among those from here on behind the end of the log at %d"
		}
		report(Finding{Severity: severity, Count: n}, ahead.first, format)
	}
	if misdirected.n > 0 {
		f := Finding{Severity: severity, Count: misdirected.n, Repair: repairQueues,
			Meaning: "the messages are intact in the log, but consumers do not get them until the queue is rebuilt"}
		report(f, misdirected.first, "%s with a corrupt position, beyond the end of the log at %d")
	}
}

// misdirected counts the units ahead of the log whose records are intact. It corrects q.firstPhy if the
// queue's first unit is among them.
//
// A record with the unit's queue offset is not proof enough, because it may be of a deleted topic of
// the same name, or have a unit in another slot. So the record must also follow all that the queue leads
// to, or something must rule out a cut: a later unit that points into the log, or the checkpoint.
func (c *checker) misdirected(q *queue) (units unitCount) {
	ahead, firstPhy := q.notes.ahead, q.firstPhy
	endsAsStopped := len(q.notes.overshot) > 0 && c.logEndsAsStopped()
	seen := make(map[int64]bool)
	for _, o := range q.notes.overshot {
		slot := int64(o.unit.Base)
		isAhead := int64(o.unit.Physical) >= c.log.end && ahead.first.Base <= o.unit.Base && o.unit.Base <= ahead.last
		isOwn := o.record > max(firstPhy, q.lastPhy) || slot < q.max || endsAsStopped
		if !isAhead || !isOwn || seen[slot] || !c.log.isIntact(o.record) {
			continue
		}
		seen[slot] = true
		units.add(o.unit)
		if o.unit.Base < units.first.Base { // the files of the log are read in any order
			units.first = o.unit
		}
		if int64(o.unit.Physical) == firstPhy {
			q.firstPhy = o.record
		}
	}
	return units
}

// logEndsAsStopped reports whether the log ends where a clean stop of Gantry has left it.
func (c *checker) logEndsAsStopped() bool {
	ext := c.loadCheckpointExt("checkpoint")
	return !c.abort && ext != nil && ext.Clean && int64(ext.FlushedTo) == c.log.end
}

// isIntact reports whether the record that the walk has found at a position is live and intact.
func (l *logSet) isIntact(phy int64) bool {
	i := logwalk.Find(l.files, phy)
	return i >= 0 && phy < l.end && !inSpans(l.results[i].damaged, phy)
}
