package check

import (
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/message"
)

// quickFile looks at the first record of a file only, and takes it for full.
func (w *logWorker) quickFile(r *logFile) {
	r.full, r.end, r.validEnd = true, r.seg.Size, r.seg.End()
	if w.peek.enter(r.seg.Start) != nil {
		return // reported as empty or unreadable
	}
	if kind := w.peek.Frame(r.seg.Start).Kind; kind == logwalk.End {
		r.sink.add(ruleLogRecord, r.file, 0, "the file begins with zeros, but later ones do not")
	} else if info, err := w.peek.look(r.seg.Start); err == nil {
		t := info.StoreTimestamp
		r.records, r.firstTime, r.lastTime, r.maxTime, r.staleBefore = 1, t, t, t, t
	} else if kind != logwalk.Blank {
		r.sink.add(fieldRule(err), r.file, 0, "the first record: %v", err)
	}
}

// quick finds the end of a queue by halving its last file, and looks at the
// first and the last unit.
func (w *queueWalker) quick() {
	c, q := w.c, w.q
	if len(q.Files) == 0 {
		return
	}
	file, n := w.units.Tail(q.RawQueue)
	read := func(i int64) consumequeue.Slot { return w.units.In(q.RawQueue, file, i) }
	live := consumequeue.Search(0, n, func(i int64) bool { return !read(i).Fill && int64(read(i).Physical) >= c.log.end })
	w.ahead = unitCount{n: n - live, first: read(live)}
	w.ahead.last = w.ahead.first.Base + message.QueueOffset(w.ahead.n-1)
	q.max = q.Files[file].Start/q.unitSize() + live
	c.queues.units.Add(n)
	if u := read(max(live-1, 0)); live > 0 && u.Valid() {
		if w.setLast(u.BatchUnit); q.lastPhy < c.log.min {
			q.expired = n
		} else if !c.rocksQueues {
			w.verify(u)
		}
	}
	if u := w.units.In(q.RawQueue, 0, 0); u.Valid() {
		q.firstPhy = int64(u.Physical)
	}
	w.summarize()
}
