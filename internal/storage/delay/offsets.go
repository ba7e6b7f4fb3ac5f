package delay

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// delayOffsets is delayOffset.json (docs/internals/format/config.md).
type delayOffsets struct {
	DataVersion struct {
		Counter int64 `json:"counter"`
	} `json:"dataVersion"`
	OffsetTable map[int]int64 `json:"offsetTable"`
}

// Load reads the offsets and compares them with the queues. The file may be
// older or newer than the log, or come from another broker.
func Load(env Env, warn func(format string, args ...any)) *Scheduler {
	d := &Scheduler{env: env, arrived: make(chan struct{}, 1)}
	d.offsets, d.saved = make(map[int]message.QueueOffset), make(map[int]message.QueueOffset)
	d.doubts, d.seen, d.startEnd = make(map[int]*doubt), make(map[int]sighting), d.env.LogEnd()
	d.file = statefile.DelayOffsets.In(env.FS, env.Dir)
	err := statefile.Load(d.file, nil, func(v delayOffsets) {
		d.version = v.DataVersion.Counter
		for level, off := range v.OffsetTable {
			d.saved[level] = message.QueueOffset(off)
		}
	})
	if err != nil {
		warn("offsets of delayed messages, read from %s: %v", cmp.Or(d.file.Used, "no file"), err)
	}
	d.levels = d.findLevels()
	var misfits []string
	for _, level := range d.levels {
		off, known := d.saved[level]
		q := d.queue(level)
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
		isWrong := known && !fits
		if !isWrong && d.env.CleanStop {
			// A clean stop saves every offset. If one is missing, or its next message has been delivered,
			// the file is an older one, and going by it would deliver messages again.
			isWrong = !known || (from < q.Max() && d.trace(q, from, anyCopy) == Delivered)
		}
		if isWrong || !d.env.CleanStop {
			d.doubts[level] = d.newDoubt(q, from, !isWrong)
		}
		// A follower's file lags, also behind the start of its log. Its leader knows what was delivered there.
		if !env.Follows {
			d.next(level, q)
		}
	}
	if len(misfits) > 0 {
		warn("%s disagrees with the queues of delayed messages; what was not delivered yet will be: %s", d.file.Path, strings.Join(misfits, "; "))
	}
	if env.Idle { // the file stays as it is until a start that delivers
		d.saved = maps.Clone(d.offsets)
	}
	return d
}

// Replace sets all offsets. Nothing is being delivered.
func (d *Scheduler) Replace(offsets map[int]message.QueueOffset) {
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.offsets)
	maps.Copy(d.offsets, offsets)
}

// Resume compares the offsets of a follower with its log, which may lack the last
// deliveries that they count, or have later ones.
func (d *Scheduler) Resume() {
	levels := d.findLevels()
	d.mu.Lock()
	d.levels, d.startEnd = levels, d.env.LogEnd()
	claimed := maps.Clone(d.offsets)
	d.mu.Unlock()
	clear(d.doubts)
	clear(d.seen)
	offsets := make(map[int]message.QueueOffset)
	for _, level := range levels {
		q := d.queue(level)
		if q == nil {
			continue
		}
		off, known := claimed[level]
		from, fits := d.start(q, off)
		if known {
			offsets[level] = from
		}
		d.doubts[level] = d.newDoubt(q, from, fits)
	}
	d.Replace(offsets)
}

// findLevels returns the levels of the table, and those above it that have a
// queue: the table may have been longer.
func (d *Scheduler) findLevels() []int {
	var levels []int
	for level := 1; level <= d.env.Levels.Max(); level++ {
		levels = append(levels, level)
	}
	for q := range d.env.Queues.Topic(message.ScheduleTopic) {
		if level := int(q.ID()) + 1; level > d.env.Levels.Max() {
			levels = append(levels, level)
		}
	}
	slices.Sort(levels)
	return levels
}

// Snapshot returns the offsets when they differ from the file, else nil. What
// was delivered below them is in the log by then: save them after flushing it.
func (d *Scheduler) Snapshot() map[int]message.QueueOffset {
	d.mu.Lock()
	defer d.mu.Unlock()
	if maps.Equal(d.offsets, d.saved) {
		return nil
	}
	return maps.Clone(d.offsets)
}

// Save writes offsets that Snapshot returned.
func (d *Scheduler) Save(offsets map[int]message.QueueOffset) error {
	if offsets == nil {
		return nil
	}
	out := fmt.Appendf(nil, "{\n\t\"dataVersion\":{\n\t\t\"counter\":%d,\n\t\t\"stateVersion\":0,\n\t\t\"timestamp\":%d\n\t},\n\t\"offsetTable\":{", d.version+1, d.env.Now())
	for i, level := range slices.Sorted(maps.Keys(offsets)) {
		if i > 0 {
			out = append(out, ',')
		}
		out = fmt.Appendf(out, "%d:%d", level, offsets[level])
	}
	out = append(out, "\n\t}\n}"...)
	if err := d.file.Save(out); err != nil {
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
func (d *Scheduler) next(level int, q *consumequeue.Queue) message.QueueOffset {
	d.mu.Lock()
	off, known := d.offsets[level]
	first := q.Min()
	if known && off < first {
		d.offsets[level] = first
	}
	d.mu.Unlock()
	if known && off < first {
		d.env.Deleted(int64(first - off))
	}
	return max(off, first)
}

// PendingFrom returns the position of the oldest message that waits for its
// time, or MaxInt64.
func (d *Scheduler) PendingFrom() message.PhysicalOffset {
	first := message.PhysicalOffset(math.MaxInt64)
	if d.env.Idle {
		return first
	}
	d.mu.Lock()
	levels, offsets := d.levels, maps.Clone(d.offsets)
	d.mu.Unlock()
	for _, level := range levels {
		q := d.queue(level)
		if q == nil {
			continue
		}
		off := max(offsets[level], q.Min())
		if u, err := q.PlaceAt(off); err == nil && u.Valid() {
			first = min(first, u.Physical)
		}
	}
	return first
}

// Progress says how far the messages of one level were delivered.
type Progress struct {
	Level     int
	Next, End message.QueueOffset
}

// Progress returns each level that was ever used, and the version of the file.
func (d *Scheduler) Progress() (levels []Progress, version int64) {
	d.mu.Lock()
	for level, next := range d.offsets {
		levels = append(levels, Progress{Level: level, Next: next})
	}
	version = d.version
	d.mu.Unlock()
	slices.SortFunc(levels, func(a, b Progress) int { return a.Level - b.Level })
	for i := range levels {
		if q := d.queue(levels[i].Level); q != nil {
			levels[i].End = q.Max()
		}
	}
	return levels, version
}
