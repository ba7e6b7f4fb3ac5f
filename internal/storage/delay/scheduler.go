// Package delay delivers the messages of the schedule topic when the delay of their
// level is over (RocketMQ: ScheduleMessageService). Package timer does the same for
// any delay; the store wakes both and takes their deliveries in the same way.
package delay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/readahead"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// ErrErased says that a delayed message was erased with its topic, and is not to be delivered.
var ErrErased = errors.New("the delayed message was erased")

// Env is what a Scheduler gets from the store.
type Env struct {
	FS        vfs.FS
	Dir       string // of the store
	Queues    *derive.Queues
	Levels    message.DelayLevels
	DropLevel bool // deliver without the properties of the delay
	CleanStop bool // the store was closed in order
	Idle      bool // Run will not be called
	Follows   bool // the store begins as a follower

	Now    func() int64 // ms
	LogEnd func() message.PhysicalOffset
	// Read returns the message of a unit. base.ErrCorrupt and base.ErrNotFound say that it is lost.
	// After ErrErased, the message is skipped and no copy of it is expected.
	Read      func(*consumequeue.Queue, consumequeue.Place) (message.Ext, error)
	Ahead     *readahead.Reader // is told of the records that Read will be asked for
	StoreTime func(message.PhysicalOffset) (int64, error)
	Put       func(context.Context, *message.Message) error
	Search    func(Search) Trace
	// IsCorrected reports whether the store time of a record is known to be too late.
	IsCorrected func(at message.PhysicalOffset, stored int64) bool

	Damage  func(error)
	Deleted func(count int64) // messages whose log files were deleted before they were due
	Failed  func(error)       // a delivery that is tried again
}

// Scheduler delivers at least once: a copy that a power loss takes back is made again.
type Scheduler struct {
	env     Env
	arrived chan struct{}   // a message has come into the schedule topic
	file    *statefile.File // only Load and Save use it

	mu      sync.Mutex
	levels  []int                       // those that have a queue, or may get one; fixed during Run
	offsets map[int]message.QueueOffset // level -> the next to deliver
	saved   map[int]message.QueueOffset // the offsets in the file
	version int64                       // of the file

	// During Run only its goroutine uses these.
	doubts   map[int]*doubt         // by level
	seen     map[int]sighting       // by level
	named    map[int]named          // by level
	latest   sighting               // at the highest time that the clock has shown
	startEnd message.PhysicalOffset // the end of the log at the start
}

// queue returns the queue of a level, or nil.
func (d *Scheduler) queue(level int) *consumequeue.Queue {
	return d.env.Queues.Get(message.ScheduleTopic, int32(level-1))
}

const (
	// retryPause is the pause after a delivery that failed.
	retryPause = 100 * time.Millisecond
	// clockCheck bounds the time that a change of the system clock goes
	// unnoticed.
	clockCheck = time.Second
)

// Notify wakes the scheduler for a new message in the schedule topic.
func (d *Scheduler) Notify() {
	base.Signal(d.arrived)
}

// Run delivers until ctx ends.
func (d *Scheduler) Run(ctx context.Context) {
	d.named = make(map[int]named)
	alarm := time.NewTimer(0)
	defer alarm.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-d.arrived:
		case <-alarm.C:
		}
		wait := d.deliverDue(ctx)
		if wait < 0 {
			alarm.Stop() // nothing is waiting: the next arrival wakes the loop
			continue
		}
		alarm.Reset(min(wait, clockCheck))
	}
}

// deliverDue delivers the due messages of all levels and returns the time until
// the next one is due; negative if none is waiting.
func (d *Scheduler) deliverDue(ctx context.Context) time.Duration {
	if now := (sighting{d.env.LogEnd(), d.env.Now()}); now.time >= d.latest.time {
		d.latest = now
	}
	next := time.Duration(-1)
	for _, level := range d.levels {
		wait, err := d.deliverLevel(ctx, level)
		if err != nil {
			if ctx.Err() != nil {
				return -1
			}
			d.env.Failed(err)
			wait = retryPause
		}
		if wait >= 0 && (next < 0 || wait < next) {
			next = wait
		}
	}
	return next
}

// deliverLevel is deliverDue for one level.
func (d *Scheduler) deliverLevel(ctx context.Context, level int) (time.Duration, error) {
	q := d.queue(level)
	if q == nil {
		return -1, nil
	}
	off := d.next(level, q)
	units := consumequeue.Cursor{Queue: q, Next: off, Cached: true}
	for ; off < q.Max(); off++ {
		if ctx.Err() != nil {
			return -1, ctx.Err()
		}
		u, ok, err := units.Read()
		if !ok {
			return -1, cmp.Or(err, base.ErrNotFound)
		}
		if u.Valid() {
			d.readAhead(level, q, u)
			if wait := d.wait(level, q, u); wait > 0 {
				d.set(level, off)
				return time.Duration(wait) * time.Millisecond, nil
			}
			if !d.deliveredBefore(level, q, off) {
				if err := d.deliver(ctx, q, u); err != nil {
					return -1, err
				}
			}
			d.set(level, off+1)
		}
	}
	d.set(level, off)
	return -1, nil
}

// wait returns the remaining delay of a message in ms. If that exceeds the
// message's whole delay, the clock was set back, and a message from before that step or
// the start is due at once. Later ones look the same, because store times never fall;
// they wait from when they were seen.
func (d *Scheduler) wait(level int, q *consumequeue.Queue, u consumequeue.Place) int64 {
	tags, err := q.ReadTags(u.Unit)
	if base.IsShortage(err) {
		return base.ShortagePause.Milliseconds()
	}
	due := int64(tags)
	wait := due - d.env.Now()
	if wait <= 0 || wait <= d.env.Levels.Delay(level) {
		return wait
	}
	// The level may have had a longer delay when the message was stored.
	stored, err := d.env.StoreTime(u.Physical)
	earlier := u.Physical < d.startEnd || (u.Physical < d.latest.end && stored <= d.latest.time)
	switch {
	case base.IsShortage(err):
		return base.ShortagePause.Milliseconds()
	case err != nil || (wait > due-stored && earlier):
		return 0
	case wait > due-stored:
		return due - stored - d.sinceSeen(level, u.Physical)
	}
	if (due-stored)%1000 != 0 { // all levels are whole seconds; it would hold up the later messages
		if wait = min(wait, stored+d.env.Levels.Delay(level)-d.env.Now()); wait <= 0 {
			d.env.Damage(fmt.Errorf("delayed message at %d has a corrupt time, %d; its level counts: %w", u.Physical, due, base.ErrCorrupt))
		}
	}
	return wait
}

// A sighting says that the messages before end were in the log at a time.
type sighting struct {
	end  message.PhysicalOffset
	time int64
}

// sinceSeen returns for how many ms a message of a level is known to have waited.
func (d *Scheduler) sinceSeen(level int, at message.PhysicalOffset) int64 {
	if x := d.seen[level]; at >= x.end || d.env.Now() < x.time {
		d.seen[level] = sighting{d.env.LogEnd(), d.env.Now()}
	}
	return d.env.Now() - d.seen[level].time
}

func (d *Scheduler) set(level int, off message.QueueOffset) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now, known := d.offsets[level]; !known || off > now {
		d.offsets[level] = off
	}
}

// deliver appends the message of a unit to its own topic. A message that
// cannot be read, or never could have been stored, is reported and skipped: it
// must not hold up the others.
func (d *Scheduler) deliver(ctx context.Context, q *consumequeue.Queue, u consumequeue.Place) error {
	at := u.Physical
	m, err := d.env.Read(q, u)
	if errors.Is(err, ErrErased) {
		return nil
	}
	if errors.Is(err, base.ErrNotFound) {
		d.env.Deleted(1)
		return nil
	}
	if errors.Is(err, base.ErrCorrupt) {
		d.env.Damage(fmt.Errorf("delayed message lost: %w", err))
		return nil
	}
	if err != nil {
		return err
	}
	real := m.Message
	topic, _ := m.Properties.Get(message.PropRealTopic)
	id, _ := m.Properties.Get(message.PropRealQueueID)
	queueID, err := strconv.ParseInt(id, 10, 32)
	if err != nil {
		d.env.Damage(fmt.Errorf("delayed message at %d names no topic to deliver to: %s=%q %s=%q", at, message.PropRealTopic, topic, message.PropRealQueueID, id))
		return nil
	}
	real.Topic, real.QueueID = topic, int32(queueID)
	if err = d.put(ctx, real); isUnstorable(err) {
		d.env.Damage(fmt.Errorf("delayed message at %d cannot be delivered: %w", at, err))
		return nil
	}
	return err
}

// put stores the copy of a delayed message. The message was accepted if it fits into its own
// topic without the properties of the delay, so it goes without them if it is too large with them.
func (d *Scheduler) put(ctx context.Context, m message.Message) error {
	if !d.env.DropLevel {
		if err := d.env.Put(ctx, new(m)); !isUnstorable(err) {
			return err
		}
	}
	m.Properties = m.Properties.Delete(message.PropDelay).Delete(message.PropRealTopic).Delete(message.PropRealQueueID)
	return d.env.Put(ctx, &m)
}

func isUnstorable(err error) bool {
	return errors.Is(err, message.ErrMessageIllegal) || errors.Is(err, message.ErrPropertiesSizeExceeded)
}
