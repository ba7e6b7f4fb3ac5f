package check

import (
	"math"
	"slices"
	"sort"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/indexfile"
	"github.com/gantrymq/gantry/message"
)

// indexCursor walks the index beside a log file. Entries and records are both in
// the order of positions, so comparing them needs no searching.
type indexCursor struct {
	c      *checker
	s      *sink
	from   int64         // where the log file begins
	wait   []*indexFile  // not reached yet
	active []*fileCursor // in the order of the files
	keys   recordKeys
}

// cursor begins at a position of the log.
func (x *indexSet) cursor(c *checker, s *sink, from int64) *indexCursor {
	return &indexCursor{c: c, s: s, from: from, wait: x.byPhy}
}

// reach moves to the entries at position phy of log file r, and reports those on
// the way: no record has claimed them.
func (ic *indexCursor) reach(r *logFile, phy int64) {
	for ; len(ic.wait) > 0 && ic.wait[0].minPhy() <= phy; ic.wait = ic.wait[1:] {
		if f := ic.wait[0]; f.maxPhy >= ic.from {
			ic.active = append(ic.active, f.cursor(ic.c, ic.s, ic.from))
		}
	}
	for _, fc := range ic.active {
		for ; int64(fc.Phy) < phy; fc.advance() {
			// In a corrupt range the index is right and the log is not.
			if !inSpans(r.damaged, int64(fc.Phy)) && len(r.damaged) < maxDamaged {
				ic.s.add(ruleIndexKey, fc.f.file, fc.pos(), "entry %d: no record begins at %d", fc.number, fc.Phy)
			}
		}
	}
	for len(ic.active) > 0 && ic.active[0].in == nil {
		ic.active = ic.active[1:]
	}
}

func (ic *indexCursor) close() {
	for _, fc := range ic.active {
		fc.close()
	}
}

// record compares the entries of the record in w.View with its keys.
func (ic *indexCursor) record(w *logWorker, pos int64) {
	phy := int64(w.View.PhysicalOffset)
	if ic.reach(w.r, phy); len(ic.active) == 0 {
		return
	}
	ic.keys.reset(&w.View, &w.props)
	covered := false // the entries of a file's first and last record may be in two files
	for _, fc := range ic.active {
		isInsideFile := fc.in != nil && fc.f.minPhy() < phy && phy < fc.f.maxPhy
		covered = covered || isInsideFile
		for ; int64(fc.Phy) == phy; fc.advance() {
			ic.entry(&w.View, fc)
		}
	}
	if missing := ic.keys.missing(); covered && missing > 0 && !zeroed(text(w.View.PropsBytes())) {
		if w.r.notIndexed == 0 {
			w.r.notIndexedAt = pos
		}
		w.r.notIndexed++
		if ic.c.o.Level == Deep {
			ic.s.add(ruleIndexMissing, w.r.file, pos, "the record is not found by %d of its %s", missing, base.Plural(ic.keys.required, "key"))
		}
	}
}

// entry compares the hash and the time of one entry with its record.
func (ic *indexCursor) entry(v *message.View, fc *fileCursor) {
	f, t := fc.f, v.StoreTimestamp
	const noKey = "entry %d for the record at %d: hash %d %s"
	switch {
	case ic.keys.match(fc.Hash):
	case zeroed(text(v.PropsBytes())):
		ic.c.log.traces.add(int64(fc.Phy), func(t *trace) { t.hashes = append(t.hashes, fc.Hash) })
	case v.SysFlag.Indexed():
		ic.s.add(ruleIndexKey, f.file, fc.pos(), noKey, fc.number, fc.Phy, fc.Hash, "fits none of its keys")
	default:
		ic.s.add(ruleIndexKey, f.file, fc.pos(), noKey, fc.number, fc.Phy, fc.Hash, "belongs to a rolled back message, which has no keys")
	}
	if fc.number == 1 {
		if f.hdr.BeginTime != t {
			ic.s.add(ruleIndexTimes, f.file, indexfile.PosBeginTime, "begin time %d, the first record has %d", f.hdr.BeginTime, t)
		}
		// Java counts the first entry from the end of the previous file.
		if want := indexfile.Seconds(t, f.previousEnd); fc.Seconds != 0 && f.previousEnd != 0 && fc.Seconds != want {
			ic.s.add(ruleIndexSeconds, f.file, fc.pos()+indexfile.PosSeconds, "entry 1: %d seconds, neither 0 nor the %d since the end of the file before", fc.Seconds, want)
		}
	} else if want := indexfile.Seconds(t, f.hdr.BeginTime); fc.Seconds != want {
		ic.s.add(ruleIndexSeconds, f.file, fc.pos()+indexfile.PosSeconds, "entry %d for the record at %d: %d seconds instead of %d", fc.number, fc.Phy, fc.Seconds, want)
	}
	if fc.number == f.last && f.hdr.EndTime != t {
		ic.s.add(ruleIndexTimes, f.file, indexfile.PosEndTime, "end time %d, the last record has %d", f.hdr.EndTime, t)
	}
}

// fileCursor stands on one entry of an ordered index file. Behind the last entry
// it is closed, and its position is beyond every log.
type fileCursor struct {
	indexfile.Entry
	number int32
	f      *indexFile
	in     *input  // nil when closed
	raw    []byte  // the following entries, as far as they are read
	bad    []int32 // the following entries that are out of order
}

// cursor returns a cursor on the first entry at or behind a position.
func (f *indexFile) cursor(c *checker, s *sink, from int64) *fileCursor {
	// The entries of a record may begin before the sample that has its position.
	i := sort.Search(len(f.samples), func(i int) bool { return f.samples[i].phy >= from })
	first := f.samples[max(i-1, 0)].entry
	skipped, _ := slices.BinarySearch(f.bad, first)
	fc := &fileCursor{number: first - 1, f: f, in: c.open(s, f.path), bad: f.bad[skipped:]}
	for fc.advance(); int64(fc.Phy) < from; {
		fc.advance()
	}
	return fc
}

// advance moves to the next entry that is in order.
func (fc *fileCursor) advance() {
	for fc.number++; len(fc.bad) > 0 && fc.bad[0] == fc.number; fc.number++ {
		fc.bad, fc.raw = fc.bad[1:], nil
	}
	if fc.in == nil || fc.number > fc.f.last {
		fc.close()
		return
	}
	if len(fc.raw) == 0 {
		fc.raw = fc.in.Window(fc.pos(), min(blockSize, fc.f.geo.EntryPos(fc.f.last+1)-fc.pos()), 0)
	}
	fc.Entry, fc.raw = indexfile.DecodeEntry(fc.raw), fc.raw[indexfile.EntrySize:]
}

func (fc *fileCursor) close() {
	fc.in.close()
	fc.in, fc.Phy = nil, math.MaxInt64
}

// pos is where the entry lies in the file.
func (fc *fileCursor) pos() int64 { return fc.f.geo.EntryPos(fc.number) }

// recordKeys ticks off the index entries of one record.
type recordKeys struct {
	hashes   []int32       // in the order in which they are written
	required int           // all but the last, that of the tags, which only some releases index
	inOrder  int           // the first so many were matched in turn, as nearly all are
	others   map[int32]int // how often each hash was matched out of turn
}

func (k *recordKeys) reset(v *message.View, p *propScan) {
	keys := message.Reserved{UniqKey: text(p.uniqKey), Keys: text(p.keys), Tags: text(p.tags)}
	k.hashes = keys.IndexHashes(k.hashes[:0], text(v.TopicBytes()), v.SysFlag, true)
	k.required, k.inOrder, k.others = len(k.hashes), 0, nil
	if p.tags != nil && k.required > 0 {
		k.required--
	}
}

// match reports whether hash is that of one of the keys.
func (k *recordKeys) match(hash int32) bool {
	if k.inOrder < len(k.hashes) && k.hashes[k.inOrder] == hash {
		k.inOrder++
		return true
	}
	if k.others == nil {
		k.others = make(map[int32]int, len(k.hashes))
		for _, h := range k.hashes {
			k.others[h] = 0
		}
	}
	n, ok := k.others[hash]
	if ok {
		k.others[hash] = n + 1
	}
	return ok
}

// missing counts the required keys that were not matched. It uses the matches up.
func (k *recordKeys) missing() (n int) {
	for _, h := range k.hashes[min(k.inOrder, k.required):k.required] {
		if k.others[h] == 0 {
			n++
		} else {
			k.others[h]--
		}
	}
	return n
}
