package dispatch

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/message"
)

// Events report the work of a Dispatcher. Each may be nil.
type Events struct {
	Arrived   func([]Item)                    // the records can be read; the dispatcher is held
	Restarted func(topic string, id int32)    // a follower's queue begins again at 0
	Moved     func(to message.PhysicalOffset) // never called concurrently
	Released  func()                          // after each Arrived, when the dispatcher is no longer held
}

// Dispatcher follows the end of the log. Puts feed it with their records, and it
// reads the log for the rest.
type Dispatcher struct {
	Table     *Table
	events    Events
	feed      feed
	unindexed unindexed

	mu sync.Mutex // held while records are dispatched; guards w
	w  writer

	to       atomic.Int64   // = w.at.To
	moving   sync.Mutex     // held while Events.Moved runs
	Progress base.Broadcast // woken when To has moved
	skipped  atomic.Int64

	confirmed atomic.Int64
	confirms  base.Broadcast
	hurry     chan struct{}
	followed  atomic.Bool // Followed was called since the last round
}

// New returns a dispatcher for a log that is dispatched up to at.
func New(env Env, events Events, at Position) *Dispatcher {
	d := &Dispatcher{Table: newTable(&env), events: events, hurry: make(chan struct{}, 1)}
	d.w = writer{Env: &env, placer: &live{&env, events.Restarted}, index: d.indexLater, table: d.Table, indexedTo: -1}
	d.unindexed.due = make(chan struct{}, 1)
	d.MoveTo(at)
	d.Confirm(math.MaxInt64)
	return d
}

// Feed copies the records of an append of puts. The log's append lock is held.
func (d *Dispatcher) Feed(r *Run) { d.feed.push(r, true) }

// Puts returns the number and the bytes of all records that Feed was given.
func (d *Dispatcher) Puts() (records, bytes int64) {
	d.feed.mu.Lock()
	defer d.feed.mu.Unlock()
	return d.feed.puts, d.feed.putBytes
}

// To returns the position before which every record is in its queues; see CatchUpIndex.
func (d *Dispatcher) To() message.PhysicalOffset { return message.PhysicalOffset(d.to.Load()) }

// SkippedBytes counts the corrupt bytes that were passed over.
func (d *Dispatcher) SkippedBytes() int64 { return d.skipped.Load() }

// Confirm stops dispatching at a position until the next call.
func (d *Dispatcher) Confirm(to message.PhysicalOffset) {
	d.confirmed.Store(int64(to))
	d.confirms.Wake()
}

// Snapshot returns the position, and the queues' fingerprint at that position. The index then has
// all records before it.
func (d *Dispatcher) Snapshot() (at Position, queueCount, queueHash uint64) {
	defer d.CatchUpIndex()
	d.mu.Lock()
	defer d.mu.Unlock()
	queueCount, queueHash = d.w.Queues.Fingerprint()
	return d.w.at, queueCount, queueHash
}

// Lock keeps the dispatcher between two records until Unlock. The index has all before them.
func (d *Dispatcher) Lock() {
	d.mu.Lock()
	d.CatchUpIndex()
}

// Unlock undoes Lock.
func (d *Dispatcher) Unlock() { d.mu.Unlock() }

// MoveTo sets the position of a dispatcher that is held.
func (d *Dispatcher) MoveTo(at Position) {
	d.w.at = at
	d.to.Store(int64(at.To))
}

// Forget makes a dispatcher that is held drop what it was fed and look its queues
// up again, because log and queues are being cut.
func (d *Dispatcher) Forget() {
	d.feed.from(math.MaxInt64)
	for _, q := range d.Table.all() {
		q.units = nil
	}
}

// Drain lifts the limit of Confirm and dispatches the rest of a log that is readable
// to its end.
func (d *Dispatcher) Drain(ctx context.Context) error {
	d.Confirm(math.MaxInt64)
	defer d.Progress.Wake()
	defer d.CatchUpIndex()
	for end := d.w.Log.End(); d.To() < end; {
		before := d.To()
		_, err := d.step(ctx, d.visibleEnd())
		if d.released(); err != nil {
			return fmt.Errorf("dispatch the last records: %w", err)
		}
		if d.To() == before && before < end {
			return fmt.Errorf("dispatch stopped at %d, the log ends at %d", before, end)
		}
	}
	return nil
}

// visibleEnd returns the position up to which records may be dispatched. Each
// record before it has been fed, or never will be.
func (d *Dispatcher) visibleEnd() message.PhysicalOffset {
	return min(d.w.Log.Confirmed(), message.PhysicalOffset(d.confirmed.Load()))
}

// step dispatches one run of records before limit, a result of visibleEnd, and
// returns their number.
func (d *Dispatcher) step(ctx context.Context, limit message.PhysicalOffset) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.w.at.To >= limit {
		return 0, nil
	}
	fed, n, limit := d.nextFed(limit)
	if n == 0 {
		return d.readLog(ctx, limit)
	}
	n, err := d.publish(Run{fed.Items[:n], fed.Hashes})
	fed.skip(n)
	return n, err
}

// nextFed returns the feed, and how many of its items follow the position without a hole and end
// before limit. If there is a hole, upTo is where the next item begins.
func (d *Dispatcher) nextFed(limit message.PhysicalOffset) (fed *Run, n int, upTo message.PhysicalOffset) {
	next := d.w.at.To
	for fed = d.feed.from(next); n < min(len(fed.Items), maxRun); n++ {
		it := &fed.Items[n]
		if it.Physical != next { // step: notice-hole (a blank record, or dropped items)
			return fed, n, min(limit, it.Physical)
		}
		if next = it.end(); next > limit {
			break
		}
	}
	return fed, n, limit
}

// publish writes records and announces those that it wrote.
func (d *Dispatcher) publish(r Run) (int, error) {
	written, err := d.w.write(r)
	d.announce(written)
	return len(written), err
}

func (d *Dispatcher) announce(written []Item) {
	d.MoveTo(d.w.at)
	if d.events.Arrived != nil {
		d.events.Arrived(written)
	}
}

var errRunFull = errors.New("the run is full")

// readLog is step for records that were not fed.
func (d *Dispatcher) readLog(ctx context.Context, limit message.PhysicalOffset) (int, error) {
	w := &d.w
	w.read.Reset()
	end, scanErr := w.Log.Scan(ctx, w.at.To, limit, commitlog.ScanOptions{}, func(v *message.View) error {
		if w.collect(v); len(w.read.Items) == maxRun {
			return errRunFull
		}
		return nil
	})
	n, err := d.publish(w.read)
	switch {
	case err != nil || scanErr == errRunFull:
		return n, err
	case errors.Is(scanErr, base.ErrCorrupt): // a record that was valid earlier
		next, err := w.Log.NextRecord(end, limit)
		if err != nil {
			return n, err
		}
		w.Damage(scanErr)
		d.skipped.Add(int64(next - end))
		end = next
	case scanErr != nil:
		return n, scanErr
	}
	d.MoveTo(Position{max(end, w.at.To), w.at.Last, w.at.StoreTime}) // past blanks and corruption
	return n, nil
}

// live places the units of new records, whose slots should be free.
type live struct {
	*Env
	restarted func(topic string, id int32)
}

// place replaces another unit only in a plain queue, and reports that as corruption.
func (l *live) place(q *Queue, u *derive.Unit, _ bool) error {
	// A follower may get the first record of a topic that was created again before it learns of the removal.
	leaderHasBegunAgain := u.Base == 0 && q.units.Max() > 0 && l.Following()
	if leaderHasBegunAgain {
		if err := q.units.TruncateTo(0); err != nil {
			return err
		}
		if l.restarted != nil {
			l.restarted(q.Topic, q.ID)
		}
	}
	ext := l.QueueExt && !message.IsLight(q.Topic)
	err := derive.Put(q.units, *u, ext)
	if err == nil {
		return nil
	}
	isPlain := !ext && q.units.Kind() != consumequeue.Batch
	if !isPlain || !errors.Is(err, base.ErrCorrupt) {
		return err
	}
	l.Damage(err)
	return derive.Ensure(q.units, *u, ext)
}
