// Package removals reads and writes config/removedTopics.json, which says whose
// records belong to no queue any more:
//
//	{"removedTopics":{"T":4711},"seals":{"T":2739518604}}
//
// The queues of topic T were removed when the log ended at 4711. The seal ties
// the entry to that log, so that the file of another store hides no messages.
// An entry has no seal if its file of the log had expired or was corrupt when it was saved. The optional
// member "formerEnds" has where the queues of recently removed topics ended; see [Former].
//
// config/purgedTopics.json has the same form, with the member "purgedTopics". The records
// of T before that position keep their places in the queues, but no reader gets them.
package removals

import (
	"cmp"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// Table has for each removed topic the end of the log at the time of the removal.
type Table map[string]message.PhysicalOffset

// Covers reports whether the record of a topic at a position was removed with
// the topic's queues.
func (t Table) Covers(topic string, at message.PhysicalOffset) bool { return at < t[topic] }

// With returns t with the entries of more that are later than its own, and whether there are any.
func (t Table) With(more Table) (_ Table, changed bool) {
	all := make(Table, len(t)+len(more))
	maps.Copy(all, t)
	for topic, at := range more {
		if at > all[topic] {
			all[topic], changed = at, true
		}
	}
	return all, changed
}

// Until returns t for a log that ends at end, and whether that changes an entry.
func (t Table) Until(end message.PhysicalOffset) (_ Table, changed bool) {
	cut := make(Table, len(t))
	for topic, at := range t {
		if end > 0 {
			cut[topic] = min(at, end)
		}
	}
	return cut, !maps.Equal(cut, t)
}

// WithoutExpired returns a copy of t that has only the newest n of the entries which cover no
// record of a log that begins at first.
func (t Table) WithoutExpired(first message.PhysicalOffset, n int) Table {
	kept := make(Table, len(t))
	var expired []string
	for topic, at := range t {
		if kept[topic] = at; at <= first {
			expired = append(expired, topic)
		}
	}
	slices.SortFunc(expired, func(a, b string) int { return cmp.Or(cmp.Compare(t[b], t[a]), cmp.Compare(a, b)) })
	for _, topic := range expired[min(n, len(expired)):] {
		delete(kept, topic)
	}
	return kept
}

// Content is what the file says about one log.
type Content struct {
	Table Table `json:"removedTopics"`
	// Seals has an element for each entry that is known to belong to the log.
	Seals   map[string]uint32 `json:"seals,omitempty"`
	Formers Formers           `json:"formerEnds,omitempty"`
	// Foreign are the topics, sorted, whose entries do not belong to the log.
	// They are not in Table.
	Foreign []string `json:"-"`
}

// LastUpTo returns the last known removal of a topic that does not cover the record at a position, or 0.
func (c Content) LastUpTo(topic string, at message.PhysicalOffset) (last message.PhysicalOffset) {
	if end := c.Table[topic]; end <= at {
		return end
	}
	for _, end := range c.Formers[topic].Earlier {
		if end <= at {
			last = max(last, end)
		}
	}
	return last
}

// purgedContent is Content under the names of the other file.
type purgedContent struct {
	Table   Table             `json:"purgedTopics"`
	Seals   map[string]uint32 `json:"seals,omitempty"`
	Formers Formers           `json:"-"`
	Foreign []string          `json:"-"`
}

// Load reads the removed topics of the store in dir whose log is in logDirs, from the file or its
// .bak. The content can be used beside an error, which says what could not be read.
func Load(fsys vfs.FS, dir string, logDirs []string) (Content, error) {
	return load[Content](statefile.Removals.In(fsys, dir), logDirs)
}

// LoadPurged is Load for the purged topics.
func LoadPurged(fsys vfs.FS, dir string, logDirs []string) (Content, error) {
	return load[purgedContent](statefile.Purges.In(fsys, dir), logDirs)
}

func load[F Content | purgedContent](file *statefile.File, logDirs []string) (c Content, err error) {
	err = statefile.Load(file, nil, func(read F) { c = Content(read) })
	c.Formers = c.Formers.Valid()
	if len(c.Table) == 0 {
		return Content{Formers: c.Formers}, err
	}
	log := listLog(vfs.Patient(file.FS, nil), logDirs)
	for _, topic := range slices.Sorted(maps.Keys(c.Table)) {
		end := int64(c.Table[topic])
		stated, sealed := c.Seals[topic]
		actual, known := log.seal(topic, end)
		fits := stated == actual
		if !sealed || !known {
			delete(c.Seals, topic)
			fits = log.mayHaveEndedAt(end)
		}
		if !fits {
			delete(c.Table, topic)
			delete(c.Seals, topic)
			delete(c.Formers, topic)
			c.Foreign = append(c.Foreign, topic)
		}
	}
	return c, err
}

// Save replaces the removed topics in their file, and keeps its former ends. The log must be flushed
// up to the positions in t.
func Save(fsys vfs.FS, dir string, logDirs []string, t Table) error {
	var old Content
	_ = statefile.Load(statefile.Removals.In(fsys, dir), nil, func(c Content) { old = c }) // a corrupt file is replaced
	return SaveWithFormers(fsys, dir, logDirs, t, old.Formers)
}

// SaveWithFormers is Save that also replaces the former ends.
func SaveWithFormers(fsys vfs.FS, dir string, logDirs []string, t Table, formers Formers) error {
	return save[Content](statefile.Removals.In(fsys, dir), logDirs, t, formers)
}

// SavePurged is Save for the purged topics.
//
// It saves twice, so that the .bak has the same table. If the previous one had to stand in for a
// corrupt file, it would bring messages back, or after a cut of the log hide new ones.
func SavePurged(fsys vfs.FS, dir string, logDirs []string, t Table) (err error) {
	for i := 0; i < 2 && err == nil; i++ {
		err = save[purgedContent](statefile.Purges.In(fsys, dir), logDirs, t, nil)
	}
	return err
}

func save[F Content | purgedContent](file *statefile.File, logDirs []string, t Table, formers Formers) error {
	c := Content{Table: t, Formers: formers, Seals: make(map[string]uint32, len(t))}
	log := listLog(file.FS, logDirs)
	for topic, end := range t {
		if seal, ok := log.seal(topic, int64(end)); ok {
			c.Seals[topic] = seal
		}
	}
	if log.shortage != nil { // an entry without its seal may be dropped after a crash
		return log.shortage
	}
	data, err := json.Marshal(F(c))
	if err != nil {
		return err
	}
	_, cause, err := javajson.Load(file.FS, file.Path, func(F) {})
	if base.IsShortage(err) {
		return err
	}
	file.Damaged = cause != nil || err != nil // Save sets such a file aside
	return file.Save(append(data, '\n'))
}

// logFiles are the files of a commit log. A part that cannot be read is no
// evidence against an entry, so errors are not passed on.
type logFiles struct {
	fsys     vfs.FS
	dirs     []string
	segments []logwalk.Segment
	heads    map[logwalk.Segment][]byte // the bytes that seals cover, once they were read
	shortage error                      // of a call that base.IsShortage has kept from the files
}

func (l *logFiles) note(err error) {
	if base.IsShortage(err) {
		base.Reached("removal-without-descriptors")
		l.shortage = err
	}
}

func listLog(fsys vfs.FS, dirs []string) *logFiles {
	l := &logFiles{fsys: fsys, dirs: dirs, heads: make(map[logwalk.Segment][]byte)}
	l.segments = logwalk.List(dirs, func(dir string) []vfs.Entry {
		entries, err := fsys.List(dir)
		l.note(err)
		return entries
	}, nil)
	return l
}

// read returns n bytes of a segment from pos on, fewer at its end, or nil.
func (l *logFiles) read(g logwalk.Segment, pos, n int64) []byte {
	f, err := l.fsys.Open(g.Path(l.dirs...), vfs.ReadOnly)
	if err != nil {
		l.note(err)
		return nil
	}
	defer f.Close()
	b := make([]byte, min(n, g.End()-pos))
	if got, _ := f.ReadAt(b, pos-g.Start); got < len(b) {
		return nil
	}
	return b
}

// head returns the beginning of a segment's first record, or nil if that record
// is corrupt.
func (l *logFiles) head(g logwalk.Segment) []byte {
	f, err := logwalk.Open(l.fsys, g.Path(l.dirs...), nil)
	if err != nil {
		l.note(err)
		return nil
	}
	defer f.Close()
	w := logwalk.Walker{Options: logwalk.Options{Check: logwalk.Checksums}}
	if w.Reset(f, g.Start, g.Size); w.At(g.Start).Kind != logwalk.Record {
		return nil
	}
	return l.read(g, g.Start, message.MinRecordSize)
}

// seal returns the checksum of an entry and of the beginning of the file in which
// the log ended. That is a record's header, with its times, hosts and body CRC.
func (l *logFiles) seal(topic string, end int64) (seal uint32, ok bool) {
	i := logwalk.Find(l.segments, end-1)
	if i < 0 {
		return 0, false
	}
	g := l.segments[i]
	if l.heads[g] == nil {
		l.heads[g] = l.head(g)
	}
	head := l.heads[g]
	if head == nil {
		return 0, false
	}
	return crc32.ChecksumIEEE(fmt.Appendf(nil, "%s %d %s", topic, end, head)), true
}

// mayHaveEndedAt is false for a position within a record or behind the log's data.
func (l *logFiles) mayHaveEndedAt(pos int64) bool {
	// A record ends in its properties, or in its topic and two zeros.
	const tail = 3
	i := logwalk.Find(l.segments, pos-1)
	if i < 0 { // expired, or in a file that is missing
		return len(l.segments) == 0 || pos < l.segments[len(l.segments)-1].End()
	}
	g := l.segments[i]
	if pos-g.Start < message.MinRecordSize {
		return false
	}
	b := l.read(g, pos-tail, tail+logwalk.FrameSize)
	if b == nil || pos == g.End() {
		return true
	}
	return logwalk.TrimZeros(b[:tail]) > 0 && logwalk.Frame(b[tail:], pos, g.End()).Kind != logwalk.Damage
}
