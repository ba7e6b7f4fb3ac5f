package check

import (
	"cmp"
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"

	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/message"
)

// logSet is the commit log: its files and what walking them found.
type logSet struct {
	dirs     []string
	fileSize int64
	files    []segment
	gaps     []span
	results  []*logFile // one for each file, after walkLog
	min, end int64      // of what is live; end after walkLog
	limit    int64      // what is written behind it is not looked at
	live     int        // files before this one have live records

	protected span // see logwalk.Options

	damaged []span // ranges whose records are lost, up to maxDamaged of them
	traces  traces
}

// maxDamaged bounds the corrupt ranges that are remembered.
const maxDamaged = 100_000

// logFile is the outcome of walking one file.
type logFile struct {
	seg  segment
	path string
	file string // for findings
	sink *sink

	records int64 // valid ones
	broken  int64 // corrupt ones
	full    bool  // the walk reached the file's end
	end     int64 // position in the file behind the last record or blank
	first   int64 // position in the file of the first valid record
	stop    stop  // why the walk ended, unless full

	validEnd int64 // in the log: end without the corrupt records that precede it

	firstTime, lastTime int64 // store times
	staleBefore         int64 // see logwalk.History
	maxTime             int64 // also of a last record that is not complete

	beginsCorrected bool  // the first record is a correction, at which the times may fall
	disorder        int64 // records older than their predecessor
	disorderAt      int64
	worstDisorder   int64  // ms
	damaged         []span // in the log: ranges without valid record
	lost            []span // those of them whose queue and offset are not known
	notIndexed      int64  // records that some key does not lead to
	notIndexedAt    int64
	keyed           int64 // records with keys while there is no index at all
	shortProps      int64 // records with properties that no reader sees
	shortPropsAt    int64
	ops             map[int32]opItem
}

// opItem is the highest half message offset that an op message of one queue
// names.
type opItem struct {
	offset int64
	phy    int64
}

// stop describes the place where a walk ended before the end of its file.
type stop struct {
	why            string // empty: eight zero bytes stand there
	rule           *rule
	complete       bool // the record's fields add up: only its content is corrupt
	looksTorn      bool // see commitlog.LooksTorn; it is only set for a complete record
	logwalk.Passed      // what follows
}

// commitLogDirs returns the folders of the commit log, writable ones first.
func (c *checker) commitLogDirs() []string {
	names := c.o.CommitLogDirs
	if len(names) == 0 {
		names = []string{"commitlog"}
	}
	var dirs []string
	for _, n := range append(slices.Clone(names), c.o.ReadOnlyDirs...) {
		n = strings.TrimSpace(n)
		if n == "" {
			continue
		}
		if !filepath.IsAbs(n) && !os.IsPathSeparator(n[0]) { // on Windows, a path from the root may lack its drive
			n = filepath.Join(c.dir, n)
		}
		if !slices.Contains(dirs, n) {
			dirs = append(dirs, n)
		}
	}
	return dirs
}

// listLog finds the files of the log and checks names, lengths and gaps.
func (c *checker) listLog() error {
	s := c.sink()
	defer s.flush()
	l := &logSet{dirs: c.commitLogDirs(), traces: traces{at: map[int64]*trace{}}}
	c.log = l
	segs := c.listSegments(s, ruleLogName, l.dirs)
	l.fileSize = c.o.CommitLogFileSize
	if l.fileSize == 0 {
		l.fileSize = logwalk.FileSize(1, segs)
	}
	if l.fileSize == 0 {
		for _, g := range segs {
			s.addAs(ruleLogLength, Warning, c.show(g.Path(l.dirs...)), 0, "the file is empty")
		}
		return nil
	}
	l.files, l.gaps = c.checkSegments(s, ruleLogName, ruleLogLength, l.dirs, segs, l.fileSize)
	l.limit, l.protected = math.MaxInt64, logwalk.LoadProtected(c.fs, c.dir, l.dirs)
	if len(l.files) > 0 {
		l.min = l.files[0].Start
		l.end = l.min
		if c.live {
			c.limitLog(l)
		}
	}
	return nil
}

// limitLog fixes the end of a log that is being written. If the end moved on
// during the walk, parts of the log would seem to be missing.
func (c *checker) limitLog(l *logSet) {
	last := c.lastUsedFile()
	l.files, l.limit = l.files[:last+1], l.files[last].Start
	r := logReader{c: c, sink: discard()}
	defer r.close()
	for r.enter(l.limit) == nil {
		it := r.Frame(l.limit)
		if it.To == it.From {
			break
		}
		l.limit = it.To
	}
}

// lastUsedFile returns the index of the last log file that does not begin with
// zeros, or 0.
func (c *checker) lastUsedFile() int {
	r := logReader{c: c, sink: discard()}
	defer r.close()
	for i, g := range slices.Backward(c.log.files) {
		if r.enter(g.Start) == nil && r.Frame(g.Start).Kind != logwalk.End {
			return i
		}
	}
	return 0
}

// top is the highest position that a file of the log covers.
func (l *logSet) top() int64 {
	if len(l.files) == 0 {
		return 0
	}
	return l.files[len(l.files)-1].Start + l.fileSize
}

// walkLog reads the log, files in parallel, compares each record with its unit
// and its index entries, and then decides where the log ends.
func (c *checker) walkLog() error {
	l := c.log
	workers := make([]*logWorker, c.o.Workers)
	l.results = make([]*logFile, len(l.files))
	first := 0
	if c.o.Level == Quick {
		first = c.lastUsedFile()
	}
	err := c.parallel(len(l.files), func(worker, i int) error {
		w := workers[worker]
		if w == nil {
			w = newLogWorker(c)
			workers[worker] = w
		}
		r := &logFile{seg: l.files[i], path: l.files[i].Path(l.dirs...), sink: c.sink()}
		r.file = c.show(r.path)
		l.results[i] = r
		if i < first {
			w.quickFile(r)
			return c.ctx.Err()
		}
		w.walkFile(r)
		w.expect.sums.settle(i)
		return c.ctx.Err()
	})
	for _, w := range workers {
		if w != nil {
			w.finish()
		}
	}
	if err != nil {
		// Not every file was read: nothing can be said about the end.
		for _, r := range l.results {
			if r != nil {
				r.sink.flush()
			}
		}
		return err
	}
	c.findEnd()
	keyed := int64(0)
	for _, r := range l.results {
		keyed += r.keyed
		r.sink.flush()
	}
	c.indexAheadOf()
	if keyed > 0 && c.o.Level > Quick {
		s := c.sink()
		s.put(ruleIndexMissing, Finding{Severity: Info, File: "index", Count: keyed,
			Meaning: "Java brokers find no message by key; Gantry makes the index anew when it opens the store"},
			"there are no index files, but %s keys", have(keyed))
		s.flush()
	}
	return nil
}

// findEnd puts the files' results together: which of them are live, where the
// log ends, and what stands behind.
func (c *checker) findEnd() {
	l := c.log
	// The last file with a live record. A file with older records than its
	// predecessor is a leftover when the log does not lead into it: because the
	// predecessor is not full, or because the file does not begin with them.
	last := -1
	lastTime := int64(math.MinInt64)
	for i, r := range l.results {
		if r.end == 0 && !r.full {
			continue
		}
		// A file with older records is a leftover, unless it continues the last live file without a gap.
		isOlder := last >= 0 && r.records > 0 && !c.timesFall && max(r.firstTime, r.lastTime) < lastTime
		followsGap := func() bool { return !l.results[last].full || last < i-1 || r.first > 0 }
		if isOlder && followsGap() {
			r.stop.Stale = span{From: r.seg.Start + r.first, To: r.seg.Start + r.end}
			r.stop.StaleRecords = r.records
			r.sink = c.sink() // drops the findings of a leftover
			continue
		}
		last = i
		if r.records > 0 {
			lastTime = r.staleBefore
		}
	}
	l.live = last + 1
	if last < 0 && len(l.results) > 0 {
		last = 0 // nothing valid at all: the end is the start
	}
	prevTime := int64(math.MinInt64)
	for i, r := range l.results {
		switch {
		case i > last:
			c.behindEnd(r)
			continue
		case i == last && r.full:
			l.end = r.seg.Start + l.fileSize
		case i == last:
			l.end = r.seg.Start + r.end
			c.lastFile(r)
		case !r.full:
			rest := span{From: r.seg.Start + r.end, To: r.seg.Start + l.fileSize}
			r.broken++
			r.lost = append(r.lost, rest)
			r.sink.add(cmp.Or(r.stop.rule, ruleLogRecord), r.file, r.end, "the records of this file end here (%s), but the log continues in the next one; %d bytes are lost", cmp.Or(r.stop.why, "zeros"), rest.To-rest.From)
		}
		if r.records > 0 {
			if r.firstTime < prevTime && !r.beginsCorrected {
				r.noteDisorder(0, prevTime-r.firstTime)
			}
			prevTime = r.lastTime
		}
		c.logFileFindings(r)
		if n := maxDamaged - len(l.damaged); n > 0 {
			l.damaged = append(l.damaged, r.lost[:min(n, len(r.lost))]...)
		}
	}
}

// logFileFindings reports what was only counted during the walk.
func (c *checker) logFileFindings(r *logFile) {
	if r.disorder > 0 {
		f := Finding{Severity: Warning, File: r.file, Offset: r.disorderAt, Count: r.disorder}
		if r.worstDisorder <= slightDisorder {
			f.Severity, f.Meaning = Info, "usual in a log that DLedger wrote, whose sends overtake each other; a query by time may be off by that much"
		}
		r.sink.put(ruleLogTime, f, "%s an earlier store time than the record before, by up to %d ms, the first one here", have(r.disorder), r.worstDisorder)
	}
	if r.shortProps > 0 {
		r.sink.put(ruleLogProperties, Finding{Severity: Info, File: r.file, Offset: r.shortPropsAt, Count: r.shortProps,
			Meaning: "readers do not see these properties; the bytes are as the sender sent them"},
			"%s pairs without value, without name or twice, the first one here", have(r.shortProps))
	}
	if r.notIndexed > 0 && c.o.Level < Deep {
		r.sink.put(ruleIndexMissing, Finding{Severity: Info, File: r.file, Offset: r.notIndexedAt, Count: r.notIndexed},
			"%s keys that no index file has, the first one here", have(r.notIndexed))
	}
}

func have(n int64) string {
	if n == 1 {
		return "1 record has"
	}
	return plural(n, "record") + " have"
}

// afterCrash lowers a severity by one step when the last stop was not clean.
func (c *checker) afterCrash(sev Severity) Severity {
	if c.abort {
		return sev - 1
	}
	return sev
}

// lastRecordSeverity is Error for an invalid last record unless a crash can have torn it. A record that
// had reached the disk, or of which no sector is missing, may have been acknowledged.
func (c *checker) lastRecordSeverity(r *logFile) Severity {
	ext := c.loadCheckpointExt("checkpoint")
	wasFlushed := ext != nil && int64(ext.FlushedTo) > r.seg.Start+r.end
	wasWrittenWhole := r.stop.complete && !r.stop.looksTorn
	if wasFlushed || wasWrittenWhole {
		return Error
	}
	return c.afterCrash(Error)
}

// lastFile reports how the log ends in its last file.
func (c *checker) lastFile(r *logFile) {
	st := &r.stop
	if st.StaleRecords > 0 {
		r.sink.put(ruleLogStale, Finding{Severity: Info, File: r.file, Offset: st.Stale.From - r.seg.Start, Count: st.StaleRecords},
			"behind the end of the log at %d stand %s up to %d, older than the log's last record", r.end, plural(st.StaleRecords, "valid record"), st.Stale.To-r.seg.Start)
	}
	isReportedAsStale := st.StaleRecords > 0 && (st.why == "" || st.Stale.From == st.Data.From)
	switch {
	case isReportedAsStale:
	case st.why == "":
		if st.Data.To > st.Data.From {
			r.sink.addAs(ruleLogTail, c.afterCrash(Warning), r.file, st.Data.From-r.seg.Start, "behind the end of the log at %d stand bytes that are not zero and no record, up to %d", r.end, st.Data.To-r.seg.Start)
		}
	case c.live:
		r.sink.put(ruleLogTorn, Finding{Severity: Info, File: r.file, Offset: r.end, Count: 1, Repair: repairNone,
			Meaning: "the store is in use: the record is being written"}, "the last record is not complete: %v", st.why)
	case st.complete:
		r.broken++
		r.sink.addAs(st.rule, c.lastRecordSeverity(r), r.file, r.end, "the last record is corrupt: %v; the log ends before it", st.why)
	default:
		r.broken++
		r.sink.addAs(ruleLogTorn, c.lastRecordSeverity(r), r.file, r.end, "the last record is not complete: %v; the log ends before it", st.why)
	}
	if st.GaveUp {
		r.sink.addAs(ruleLogTail, Info, r.file, r.end, "the bytes behind pretend to be records too often: not searched to the end")
	}
}

// behindEnd reports what is not zero in a file that lies behind the log's end.
func (c *checker) behindEnd(r *logFile) {
	switch {
	case r.stop.rule == ruleLogPosition:
		r.sink.add(ruleLogPosition, r.file, r.end, "%v: this is not the file of that name", r.stop.why)
	case r.stop.StaleRecords > 0:
		r.sink.put(ruleLogStale, Finding{Severity: Info, File: r.file, Offset: r.stop.Stale.From - r.seg.Start, Count: r.stop.StaleRecords},
			"a file behind the end of the log with %s, older than the log's last one", plural(r.stop.StaleRecords, "record"))
	case r.stop.Data.To > r.stop.Data.From:
		r.sink.addAs(ruleLogTail, c.afterCrash(Warning), r.file, r.stop.Data.From-r.seg.Start, "a file behind the end of the log with bytes that are not zero")
	}
}

func (l *logSet) summarize(s *Summary) {
	s.LogMin, s.LogEnd = message.PhysicalOffset(l.min), message.PhysicalOffset(l.min)
	for i, r := range l.results {
		isAfterEnd := i >= l.live && l.live > 0
		if r == nil || isAfterEnd {
			continue
		}
		s.Messages += r.records
		s.Damaged += r.broken
		if r.records > 0 {
			if s.FirstStoreTime == 0 {
				s.FirstStoreTime = r.firstTime
			}
			s.LastStoreTime = r.lastTime
		}
		isFullAndIntact := r.full && r.broken == 0
		if r.records > 0 || isFullAndIntact {
			s.LogEnd = message.PhysicalOffset(r.validEnd)
		}
	}
}

// fieldRule maps what message says about a record to a rule.
func fieldRule(err error) *rule {
	var fe *message.FormatError
	if !errors.As(err, &fe) {
		return ruleLogRecord
	}
	switch fe.Field {
	case "size", "bodyLength", "topicLength", "propertiesLength":
		return ruleLogSize
	case "physicalOffset":
		return ruleLogPosition
	case "bornHost port", "storeHost port":
		return ruleLogSysFlag
	case "bodyCRC":
		return ruleLogBodyCRC
	case "property CRC":
		return ruleLogPropCRC
	case "topic":
		return ruleLogTopic
	case "magic":
		return ruleLogRecord
	}
	return ruleLogProperties
}

// isDamaged reports whether a position lies in a corrupt range.
func (l *logSet) isDamaged(phy int64) bool { return inSpans(l.damaged, phy) }

// inSpans reports whether one of the sorted spans holds pos.
func inSpans(spans []span, pos int64) bool {
	i := sort.Search(len(spans), func(i int) bool { return spans[i].To > pos })
	return i < len(spans) && spans[i].From <= pos
}
