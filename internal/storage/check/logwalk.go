package check

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/message"
)

// progressStep is how many bytes of a file go by between two progress reports.
const progressStep = 256 << 10

// logWorker walks log files, one at a time. It keeps its buffers, and the
// units that it still has to look up, from one file to the next.
type logWorker struct {
	logwalk.Walker
	c     *checker
	r     *logFile
	props propScan // of the View

	topic  *topic      // of the View; nil without a queue
	recent [256]*topic // cache, by a cheap hash of the name
	expect expectations
	cursor *indexCursor
	peek   logReader // for looking at other records
}

func newLogWorker(c *checker) *logWorker {
	w := &logWorker{c: c}
	w.Check, w.KeepStale, w.Protected = logwalk.Checksums, c.timesFall, c.log.protected
	w.expect.init(c)
	w.peek.c = c
	return w
}

// finish looks up the remaining units and closes files.
func (w *logWorker) finish() {
	w.expect.flush()
	w.expect.close()
	w.peek.close()
}

// walkFile reads one file from its start.
func (w *logWorker) walkFile(r *logFile) {
	c, start := w.c, r.seg.Start
	in := c.open(r.sink, r.path)
	if in == nil {
		r.stop = stop{why: "the file cannot be opened", rule: ruleLogRecord}
		return
	}
	defer in.close()
	w.Reset(in.File, start, c.log.fileSize)
	w.r, w.Limit, w.cursor = r, min(w.Limit, c.log.limit), &indexCursor{}
	tell := func(int64) {}
	if !w.expect.again {
		w.cursor, tell = c.index.cursor(c, r.sink, start), c.progress.add
	}
	defer w.cursor.close()
	told := start
	it := w.Next(c.ctx)
	for ; it.Kind == logwalk.Record || it.Kind == logwalk.Damage; it = w.Next(c.ctx) {
		if it.Kind == logwalk.Record {
			w.accept(it)
		} else if rest := w.damagedRecords(it); rest.From < it.To {
			w.lost(rest, it.To)
		}
		if it.To-told >= progressStep {
			tell(it.To - told)
			if told = it.To; c.ctx.Err() != nil {
				return
			}
		}
	}
	w.endFile(it)
	w.cursor.reach(r, start+r.end)
	tell(r.seg.Start + r.end - told)
}

// walkAgain compares the records of log file i with the units of the queues
// whose sums differ. Its other findings were reported by the first walk.
func (w *logWorker) walkAgain(i int) {
	l := w.c.log
	w.expect.again, w.expect.group = true, w.c.sums.group(i)
	w.walkFile(&logFile{seg: l.files[i], path: l.files[i].Path(l.dirs...), sink: discard()})
}

// endFile notes the item that ended the walk of a file.
func (w *logWorker) endFile(it logwalk.Item) {
	r := w.r
	r.validEnd, r.staleBefore = w.Pos, w.History.StaleBefore
	if it.Kind == logwalk.End {
		it = w.damagedRecords(it)
		r.stop = w.describe(it)
		r.stop.looksTorn = r.stop.complete && commitlog.LooksTorn(w.File, it.From-r.seg.Start, w.c.log.fileSize)
		r.stop.Passed = w.Passed
		r.stop.Data.From = min(max(w.Passed.Data.From, it.From), w.Passed.Data.To)
		if it.Kind == logwalk.Damage {
			r.maxTime = max(r.maxTime, w.View.StoreTimestamp)
		}
	}
	if r.end = it.From - r.seg.Start; it.Kind != logwalk.Blank {
		return
	}
	if it.From == it.To {
		r.sink.addAs(ruleLogRecord, Warning, r.file, r.end, "the file is filled with records to its end, without the blank record that writers leave")
	} else if it.To > r.seg.End() {
		r.sink.add(ruleLogRecord, r.file, r.end, "the blank record says %d bytes; to the end of the file are %d", it.To-it.From, r.seg.Size-r.end)
	}
	r.end, r.full = r.seg.Size, true
}

// damagedRecords reports the records at the start of a corrupt range whose
// header and topic are intact, and expects their units. It returns the item
// that follows them.
func (w *logWorker) damagedRecords(damage logwalk.Item) logwalk.Item {
	r := w.r
	for it := w.At(damage.From); ; it = w.At(it.To) {
		if !it.Whole || it.From >= damage.To || it.To > r.seg.End() {
			return it
		}
		torn, next := it.Reason == logwalk.ErrTorn, w.Frame(it.To).Kind
		nextIsIntact := next == logwalk.Record || next == logwalk.Blank
		onlyBodyIsCorrupt := func() bool { return w.describe(it).rule == ruleLogBodyCRC && nextIsIntact }
		if !torn && !onlyBodyIsCorrupt() {
			return it
		}
		r.broken++
		r.addDamaged(span{From: it.From, To: it.To})
		r.maxTime = max(r.maxTime, w.View.StoreTimestamp)
		w.scanView()
		w.props.torn = torn
		w.expect.record(&w.View, &w.props, w.topic)
		if torn {
			w.c.log.traces.add(it.From, func(t *trace) { t.torn = true })
			w.cursor.record(w, it.From-r.seg.Start)
		} else {
			r.sink.add(ruleLogBodyCRC, r.file, it.From-r.seg.Start, "record of %d bytes: %s", it.To-it.From, it.Why())
		}
	}
}

func (r *logFile) addDamaged(d span) {
	if len(r.damaged) < maxDamaged {
		r.damaged = append(r.damaged, d)
	}
}

// describe names the rule that the item read last violates.
func (w *logWorker) describe(it logwalk.Item) stop {
	if end := w.r.seg.End(); it.Whole && it.To > end { // the walker reads zeros behind a short file
		return stop{why: fmt.Sprintf("record size %d, but %d bytes are left in the file", it.To-it.From, end-it.From), rule: ruleLogSize}
	}
	st := stop{why: it.Why(), rule: fieldRule(it.Reason)}
	if st.rule == ruleLogBodyCRC && w.View.HasPropertyCRC() && !w.ProvesAllButBody() {
		st.rule = ruleLogPropCRC // other fields are corrupt too
	}
	// Java itself writes version 1 records with a topic of 128 to 255 bytes,
	// whose length reads as negative. Without the sign the fields add up.
	var e *message.FormatError
	if v := &w.View; errors.As(it.Reason, &e) && e.Field == "topicLength" && e.Got < 0 && v.Magic == message.MagicV1 {
		topicLen := int64(uint8(e.Got))
		at := int64(v.BodyOffset+v.BodyLen) + 1 + topicLen
		propsLen := binary.BigEndian.Uint16(w.File.Window(it.From-w.r.seg.Start+at, 2, 0))
		if at+2+int64(propsLen) == int64(v.Size) {
			st.rule, st.why = ruleLogTopic, fmt.Sprintf("version 1 record with a topic of %d bytes: its length field reads as %d", topicLen, e.Got)
		}
	}
	st.complete = w.View.Size > 0 && st.rule != ruleLogSize && st.rule != ruleLogRecord
	return st
}

// lost reports the range from the item read last to the valid record at next.
func (w *logWorker) lost(it logwalk.Item, next int64) {
	r, d := w.r, span{From: it.From, To: next}
	r.broken++
	r.addDamaged(d)
	r.lost = append(r.lost, d)
	pos, found := d.From-r.seg.Start, d.To-r.seg.Start
	switch st := w.describe(it); {
	case it.Kind == logwalk.End:
		r.sink.add(st.rule, r.file, pos, "%d zero bytes, then valid records continue at %d: pages that never reached the disk", d.To-d.From, found)
	case st.complete && int64(w.View.Size) == d.To-d.From:
		r.sink.add(st.rule, r.file, pos, "record of %d bytes: %s", d.To-d.From, st.why)
	default:
		r.sink.add(st.rule, r.file, pos, "%s; the next valid record is at %d, %d bytes are lost", cmp.Or(st.why, "leftovers of an older log"), found, d.To-d.From)
	}
}

// scanView scans the properties of the View and looks up its topic.
func (w *logWorker) scanView() {
	w.props.scan(w.View.PropsBytes())
	name := w.View.TopicBytes()
	hash := len(name)
	for _, b := range name[max(0, len(name)-3):] { // names often differ in a number at the end
		hash = hash*10 + int(b)
	}
	r := &w.recent[hash%len(w.recent)]
	if w.topic = *r; w.topic == nil || w.topic.name != string(name) {
		w.topic = w.c.queues.topics[string(name)]
		*r = w.topic
	}
}
