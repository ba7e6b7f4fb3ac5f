package gantry

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/consumequeue"
	"github.com/gantrymq/gantry/internal/javajson"
	"github.com/gantrymq/gantry/message"
)

// delayOffsets is delayOffset.json (docs/format/config.md).
type delayOffsets struct {
	DataVersion struct {
		Counter int64 `json:"counter"`
	} `json:"dataVersion"`
	OffsetTable map[int]int64 `json:"offsetTable"`
}

func (d *scheduler) file() string {
	return filepath.Join(d.s.dir, "config", "delayOffset.json")
}

// load reads the offsets and compares them with the queues. The file may be
// older or newer than the log, or come from another broker.
func (d *scheduler) load(s *Store) error {
	d.s = s
	d.arrived = make(chan struct{}, 1)
	d.offsets, d.saved = make(map[int]message.QueueOffset), make(map[int]message.QueueOffset)
	d.doubts, d.startEnd = make(map[int]*doubt), s.log.End()
	used, cause, err := javajson.Load(s.fs, d.file(), func(v delayOffsets) {
		d.version = v.DataVersion.Counter
		for level, off := range v.OffsetTable {
			d.saved[level] = message.QueueOffset(off)
		}
	})
	if cause = errors.Join(cause, err); cause != nil {
		s.warn("offsets of delayed messages, read from %s: %v", cmp.Or(used, "no file"), cause)
	}
	d.levels = d.findLevels()
	var misfits []string
	for _, level := range d.levels {
		off, known := d.saved[level]
		q := s.queues.Get(message.ScheduleTopic, int32(level-1))
		if q == nil {
			if off > 0 { // a queue that is made later begins at 0
				misfits = append(misfits, fmt.Sprintf("level %d is at %d and has no queue", level, off))
			}
			continue
		}
		from, fits := q.Min(), false
		if known {
			from, fits = d.start(q, off)
		}
		if known && !fits {
			misfits = append(misfits, fmt.Sprintf("level %d is at %d, its queue has %d to %d and is delivered from %d", level, off, q.Min(), q.Max(), from))
		}
		if known || q.Max() > 0 {
			d.offsets[level] = from
		}
		// A crash alone is no reason to look for copies: it repeats few deliveries,
		// and the copy of an equal message of another level would cost a message.
		if known && !fits || s.recovery.CleanStop && (!known || from < q.Max() && d.trace(q, from, anyCopy) == wasDelivered) {
			d.doubts[level] = d.newDoubt(q, from)
		}
		d.next(level, q)
	}
	if len(misfits) > 0 {
		s.warn("%s disagrees with the queues of delayed messages; what was not delivered yet will be: %s", d.file(), strings.Join(misfits, "; "))
	}
	if s.opts.NoDelay || s.opts.NoDelivery { // the file stays as it is until a start that delivers
		d.saved = maps.Clone(d.offsets)
	}
	return nil
}

// replace sets all offsets. Nothing is being delivered.
func (d *scheduler) replace(offsets map[int]message.QueueOffset) {
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.offsets)
	maps.Copy(d.offsets, offsets)
}

// resume compares the offsets of a follower with its log, which may lack the last
// deliveries that they count.
func (d *scheduler) resume() {
	d.levels, d.startEnd = d.findLevels(), d.s.log.End()
	clear(d.doubts)
	offsets := make(map[int]message.QueueOffset)
	claimed, _ := d.s.Delays()
	for _, c := range claimed {
		if q := d.s.queues.Get(message.ScheduleTopic, int32(c.Level-1)); q != nil {
			from, fits := d.start(q, c.Next)
			if offsets[c.Level] = from; !fits {
				d.doubts[c.Level] = d.newDoubt(q, from)
			}
		}
	}
	d.replace(offsets)
}

// findLevels returns the levels of the table, and those above it that have a
// queue: the table may have been longer.
func (d *scheduler) findLevels() []int {
	var levels []int
	for level := 1; level <= d.s.delays.Max(); level++ {
		levels = append(levels, level)
	}
	for q := range d.s.queues.Topic(message.ScheduleTopic) {
		if level := int(q.ID()) + 1; level > d.s.delays.Max() {
			levels = append(levels, level)
		}
	}
	slices.Sort(levels)
	return levels
}

// start returns the offset at which a level resumes, and whether off, its offset
// in the file, is right. The file claims that all messages before off were
// delivered. That is checked for the last of them, and for the first unless it has
// expired. If the log lacks a copy, the level begins with its queue.
func (d *scheduler) start(q *consumequeue.Queue, off message.QueueOffset) (from message.QueueOffset, fits bool) {
	first, end := q.Min(), q.Max()
	if off <= first { // next tells what has expired meanwhile
		return max(off, 0), off >= 0
	}
	last := d.trace(q, min(off, end)-1, anyCopy)
	if first == 0 && last != noTrace {
		last = min(last, d.trace(q, first, anyCopy))
	}
	switch {
	case last == wasDelivered:
		return min(off, end), off <= end
	case last == unclear && off <= end:
		return off, true
	}
	return first, false
}

// trace is what the log tells about the delivery of a message.
type trace int

const (
	noTrace trace = iota
	unclear
	wasDelivered
)

// traceSearch bounds the messages that one search for a copy reads.
const traceSearch = 4096

// A doubt says that messages of a level may have been delivered before the start,
// whatever the file says. A level is delivered in order, so each message is
// matched with a copy behind that of its predecessor: equal messages need a copy
// each.
type doubt struct {
	end      message.QueueOffset // of the level's queue at the start
	lastCopy message.PhysicalOffset
}

// newDoubt returns the doubt about the messages of q from an offset on.
func (d *scheduler) newDoubt(q *consumequeue.Queue, from message.QueueOffset) *doubt {
	x := &doubt{end: q.Max()}
	if from > q.Min() && from < x.end {
		d.trace(q, from-1, func(c *message.Ext, _ int64) bool {
			x.lastCopy = max(x.lastCopy, c.PhysicalOffset) // any of them may be its copy
			return false
		})
	}
	return x
}

// deliveredBefore reports whether the log had a copy of a message at the start.
// Call it for the offsets of a level in rising order.
func (d *scheduler) deliveredBefore(level int, q *consumequeue.Queue, off message.QueueOffset) bool {
	x := d.doubts[level]
	if x == nil || off >= x.end {
		return false
	}
	return d.trace(q, off, func(c *message.Ext, due int64) bool {
		// Any message with the same body looks like an anonymous one. A crash
		// repeats few deliveries, so such a copy is not trusted after one.
		anonymous := c.BornTimestamp == 0 && c.Properties.UniqKey() == ""
		if anonymous && !d.s.recovery.CleanStop || c.PhysicalOffset <= x.lastCopy || c.StoreTimestamp < due {
			return false
		}
		x.lastCopy = c.PhysicalOffset
		return true
	}) == wasDelivered
}

func anyCopy(*message.Ext, int64) bool { return true }

// trace looks for the copy that the delivery of a message left in its own topic
// before the start. It passes the messages that look like one to accept, oldest
// first and with the time when the message was due, until that returns true.
func (d *scheduler) trace(q *consumequeue.Queue, off message.QueueOffset, accept func(c *message.Ext, due int64) bool) trace {
	u, err := placeAt(q, off)
	if err != nil || !u.Valid() {
		return unclear
	}
	m, err := d.s.MessageAt(u.Physical)
	if err != nil {
		return unclear
	}
	due := int64(d.s.unitTags(q, u.Unit))
	topic, _ := m.Properties.Get(message.PropRealTopic)
	id, _ := m.Properties.Get(message.PropRealQueueID)
	isCopy := func(rec []byte) bool {
		c, err := message.Decode(rec)
		return err == nil && c.PhysicalOffset > m.PhysicalOffset && c.PhysicalOffset < d.startEnd &&
			strconv.Itoa(int(c.QueueID)) == id && sameContent(&c.Message, &m.Message) && accept(&c, due)
	}
	if key := m.Properties.UniqKey(); key != "" && d.s.index != nil {
		return d.traceByKey(topic, key, m.StoreTimestamp, isCopy)
	}
	return d.traceByTime(topic, id, due, isCopy)
}

// sameContent compares the fields that no broker changes when it delivers a message.
func sameContent(a, b *message.Message) bool {
	for _, name := range []string{message.PropUniqKey, message.PropKeys, message.PropTags} {
		x, _ := a.Properties.Get(name)
		if y, _ := b.Properties.Get(name); x != y {
			return false
		}
	}
	return a.BornTimestamp == b.BornTimestamp && a.ReconsumeTimes == b.ReconsumeTimes && a.Flag == b.Flag && bytes.Equal(a.Body, b.Body)
}

// traceByKey searches the messages with a unique key that were stored from a time
// on. The index gives them newest first, so their positions are collected.
func (d *scheduler) traceByKey(topic, key string, from int64, isCopy func([]byte) bool) trace {
	var found []message.PhysicalOffset
	opts := QueryOptions{UniqueKey: true, From: from, Before: d.startEnd, Max: traceSearch}
	err := d.s.QueryRecords(context.Background(), topic, key, opts, func(rec []byte) error {
		h, err := message.ParseHeader(rec)
		found = append(found, h.PhysicalOffset)
		return err
	})
	for _, at := range slices.Backward(found) {
		if rec, err := d.s.RecordAt(at); err == nil && isCopy(rec) {
			return wasDelivered
		}
	}
	if err != nil || len(found) == traceSearch {
		return unclear
	}
	return noTrace
}

// traceByTime searches the queue of the copy from the due time on.
func (d *scheduler) traceByTime(topic, id string, due int64, isCopy func([]byte) bool) trace {
	queueID, err := strconv.ParseInt(id, 10, 32)
	d.s.dispatchMu.Lock()
	_, removed := d.s.removed[topic]
	d.s.dispatchMu.Unlock()
	if removed || err != nil {
		return unclear
	}
	at, _, err := d.s.OffsetByTime(topic, int32(queueID), due, Lower)
	if errors.Is(err, ErrNotFound) {
		return noTrace
	}
	for looked := 0; err == nil && looked < traceSearch; {
		if pos, err := d.s.PhysicalOffsetOf(topic, int32(queueID), at); err == nil && pos >= d.startEnd {
			return noTrace
		}
		var got GetResult
		if got, err = d.s.Get(topic, int32(queueID), at, GetOptions{}); err != nil {
			break
		}
		for _, r := range got.Records {
			if isCopy(r.Bytes) {
				return wasDelivered
			}
		}
		if got.NextOffset <= at {
			return noTrace
		}
		looked += int(got.NextOffset - at)
		at = got.NextOffset
	}
	return unclear
}

// snapshot returns the offsets when they differ from the file, else nil. What
// was delivered below them is in the log by then: save them after flushing it.
func (d *scheduler) snapshot() map[int]message.QueueOffset {
	d.mu.Lock()
	defer d.mu.Unlock()
	if maps.Equal(d.offsets, d.saved) {
		return nil
	}
	return maps.Clone(d.offsets)
}

// save writes offsets that snapshot returned.
func (d *scheduler) save(offsets map[int]message.QueueOffset) error {
	if offsets == nil {
		return nil
	}
	if err := d.s.fs.MkdirAll(filepath.Dir(d.file())); err != nil {
		return err
	}
	levels := make([]int, 0, len(offsets))
	for level := range offsets {
		levels = append(levels, level)
	}
	slices.Sort(levels)
	out := fmt.Appendf(nil, "{\n\t\"dataVersion\":{\n\t\t\"counter\":%d,\n\t\t\"stateVersion\":0,\n\t\t\"timestamp\":%d\n\t},\n\t\"offsetTable\":{", d.version+1, d.s.opts.Now())
	for i, level := range levels {
		if i > 0 {
			out = append(out, ',')
		}
		out = fmt.Appendf(out, "%d:%d", level, offsets[level])
	}
	out = append(out, "\n\t}\n}"...)
	if err := javajson.Save(d.s.fs, d.file(), out); err != nil {
		return fmt.Errorf("save the offsets of delayed messages: %w", err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.version++
	d.saved = offsets
	return nil
}

// next returns the next offset of a level to deliver. Messages whose files
// expired before they were due are reported.
func (d *scheduler) next(level int, q *consumequeue.Queue) message.QueueOffset {
	d.mu.Lock()
	off, known := d.offsets[level]
	first := q.Min()
	if known && off < first {
		d.offsets[level] = first
	}
	d.mu.Unlock()
	if known && off < first {
		d.s.reportDamage(fmt.Errorf("delayed message lost: %d of level %d went with the log's files before their time", first-off, level))
	}
	return max(off, first)
}

// DelayProgress says how far the messages of one delay level were delivered.
type DelayProgress struct {
	Level int
	Next  message.QueueOffset // the next to deliver, in queue Level-1 of the schedule topic
	End   message.QueueOffset // of that queue
}

// Delays returns the progress of each delay level that was ever used, and the
// version of the offsets as they were last saved.
func (s *Store) Delays() (levels []DelayProgress, version int64) {
	d := &s.scheduler
	d.mu.Lock()
	for level, next := range d.offsets {
		levels = append(levels, DelayProgress{Level: level, Next: next})
	}
	version = d.version
	d.mu.Unlock()
	slices.SortFunc(levels, func(a, b DelayProgress) int { return a.Level - b.Level })
	for i := range levels {
		if q := s.queues.Get(message.ScheduleTopic, int32(levels[i].Level-1)); q != nil {
			levels[i].End = q.Max()
		}
	}
	return levels, version
}

// pendingFrom returns the position of the oldest message that waits for its
// time, or MaxInt64.
func (d *scheduler) pendingFrom() message.PhysicalOffset {
	first := message.PhysicalOffset(math.MaxInt64)
	for _, level := range d.levels {
		q := d.s.queues.Get(message.ScheduleTopic, int32(level-1))
		if q == nil {
			continue
		}
		d.mu.Lock()
		off := max(d.offsets[level], q.Min())
		d.mu.Unlock()
		if u, err := placeAt(q, off); err == nil && u.Valid() {
			first = min(first, u.Physical)
		}
	}
	return first
}
