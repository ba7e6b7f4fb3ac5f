package timer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// Properties that a broker gives to the record of a timer.
const (
	propDue      = "TIMER_OUT_MS"
	propCancels  = "TIMER_DEL_UNIQKEY"
	propRolls    = "TIMER_ROLL_TIMES"
	propDequeued = "TIMER_DEQUEUE_MS"
)

// checkpointLag bounds, in ms, how long a broker went on delivering after its
// last checkpoint.
const checkpointLag = 60_000

var timerQueue = Queue{Topic: message.TimerTopic}

// Timer is a message that waits for its time.
type Timer struct {
	To       Queue
	Due      int64                  // ms, rounded down to the broker's precision
	Key      string                 // the message's unique key
	Physical message.PhysicalOffset // of its newest record in the timer topic

	rolls int64
}

// identity is what the record of a timer has in common with its rolled copies
// and with its delivery. The key is not enough: some clients send none.
type identity struct {
	to        Queue
	key       string
	due, born int64
	bodyCRC   uint32
}

func identify(m *message.Ext, to Queue) (id identity, isTimer bool) {
	due, ok := number(m, propDue)
	return identity{to: to, key: m.UniqKey(), due: due, born: m.BornTimestamp, bodyCRC: m.BodyCRC}, ok
}

func number(m *message.Ext, property string) (int64, bool) {
	text, _ := m.Properties.Get(property)
	n, err := strconv.ParseInt(text, 10, 64)
	return n, err == nil
}

// cancellation removes the timers with a key from one slot.
type cancellation struct {
	key string
	due int64
}

// ledger collects the timers that may be pending.
type ledger struct {
	timers    map[identity][]Timer // a producer may send one message several times
	cancelled map[cancellation]bool
}

// Pending returns the timers of the store in dir that are neither delivered nor
// cancelled, each once, in the order of the commit log. It needs neither the
// wheel nor a clock. Timer log and checkpoint only spare it the reading of
// records: without them the result is the same. r counts the damaged records,
// which may have been timers.
func Pending(ctx context.Context, fsys vfs.FS, dir string, r *Records) ([]Timer, error) {
	first, end := r.Range(timerQueue)
	if first == end {
		return nil, r.Err()
	}
	c, saved, err := readCheckpoint(fsys, filepath.Join(dir, CheckpointFile))
	if err != nil {
		return nil, err
	}
	log, err := readSchedule(ctx, fsys, filepath.Join(dir, LogDir), c.ReadTime)
	if err != nil {
		return nil, fmt.Errorf("read the timer log: %w", err)
	}
	l := ledger{timers: make(map[identity][]Timer), cancelled: make(map[cancellation]bool)}
	active := max(saved, c.ReadTime) // the last sign of the broker's life
	for off := log.firstOpen(r, first, min(end, c.QueueOffset, c.MasterOffset)); off < end && r.Err() == nil; off++ {
		scheduled := off < min(c.QueueOffset, c.MasterOffset)
		at, ok := r.Position(timerQueue, off)
		if !ok || scheduled && log.done(at) {
			continue
		}
		m, ok := r.At(ctx, at)
		if due, _ := number(&m, propDue); ok && (!scheduled || due >= c.ReadTime) {
			l.add(&m)
			active = max(active, m.StoreTimestamp)
		}
	}
	if c.ReadTime <= 0 {
		active = math.MaxInt64 - checkpointLag
	}
	// Damage in other topics is not counted: it hides no timer.
	others := &Records{Store: r.Store}
	l.dropDelivered(ctx, others, active+checkpointLag)
	return l.list(), cmp.Or(r.Err(), others.Err())
}

// readCheckpoint returns the checkpoint and when it was saved. A file that is
// missing or of the wrong length counts as one that has made no progress.
func readCheckpoint(fsys vfs.FS, name string) (c Checkpoint, saved int64, err error) {
	e, err := fsys.Stat(name)
	if errors.Is(err, fs.ErrNotExist) || err == nil && e.Size != CheckpointSize {
		return Checkpoint{}, 0, nil
	}
	data, err := vfs.ReadFile(fsys, name, CheckpointSize)
	c, _ = DecodeCheckpoint(data)
	return c, e.ModTime, err
}

// schedule is what the timer log says about the records at positions from
// first to last: all of them are done but the open ones.
type schedule struct {
	first, last message.PhysicalOffset
	open        []message.PhysicalOffset // sorted
}

func readSchedule(ctx context.Context, fsys vfs.FS, dir string, readTime int64) (*schedule, error) {
	s := &schedule{first: math.MaxInt64, last: -1}
	err := walkLog(ctx, fsys, dir, func(u Unit) {
		s.first, s.last = min(s.first, u.Physical), u.Physical
		if u.Due() >= readTime {
			s.open = append(s.open, u.Physical)
		}
	})
	slices.Sort(s.open)
	return s, err
}

func (s *schedule) done(at message.PhysicalOffset) bool {
	_, open := slices.BinarySearch(s.open, at)
	return !open && s.first <= at && at <= s.last
}

// firstOpen returns the first offset in [first, end) of the timer topic whose
// record is not known to be done.
func (s *schedule) firstOpen(r *Records, first, end message.QueueOffset) message.QueueOffset {
	if at, ok := r.Position(timerQueue, first); !ok || !s.done(at) {
		return first
	}
	return search(first, end, func(off message.QueueOffset) bool {
		at, ok := r.Position(timerQueue, off)
		return !ok || at > s.last || len(s.open) > 0 && at >= s.open[0]
	})
}

// add takes a record of the timer topic. A rolled copy replaces its original.
func (l *ledger) add(m *message.Ext) {
	topic, _ := m.Properties.Get(message.PropRealTopic)
	queueID, _ := number(m, message.PropRealQueueID)
	id, ok := identify(m, Queue{topic, int32(queueID)})
	if !ok || topic == "" {
		return
	}
	if key, ok := m.Properties.Get(propCancels); ok {
		l.cancelled[cancellation{key, id.due}] = true
		return
	}
	rolls, _ := number(m, propRolls)
	same := l.timers[id]
	if len(same) > 0 && same[0].rolls < rolls {
		same = same[1:]
	}
	l.timers[id] = append(same, Timer{To: id.to, Due: id.due, Key: id.key, Physical: m.PhysicalOffset, rolls: rolls})
}

// dropDelivered removes the timers that were delivered after the checkpoint. It
// reads their queues from the time when the first was due to the time until.
func (l *ledger) dropDelivered(ctx context.Context, r *Records, until int64) {
	earliest := make(map[Queue]int64)
	for id := range l.timers {
		if due, ok := earliest[id.to]; !ok || id.due < due {
			earliest[id.to] = id.due
		}
	}
	for q, due := range earliest {
		first, end := r.Range(q)
		first = search(first, end, func(off message.QueueOffset) bool {
			m, ok := r.Get(ctx, q, off)
			return !ok || m.StoreTimestamp >= due
		})
		for off := first; off < end && r.Err() == nil; off++ {
			m, ok := r.Get(ctx, q, off)
			if ok && m.StoreTimestamp > until {
				break
			}
			id, _ := identify(&m, q)
			if _, delivered := m.Properties.Get(propDequeued); delivered && len(l.timers[id]) > 0 {
				l.timers[id] = l.timers[id][1:]
			}
		}
	}
}

// list returns the timers that are not cancelled.
func (l *ledger) list() []Timer {
	var list []Timer
	for id, timers := range l.timers {
		// RocketMQ 5.3.2 and 5.3.3 put the topic before the key.
		if !l.cancelled[cancellation{id.key, id.due}] && !l.cancelled[cancellation{id.to.Topic + "+" + id.key, id.due}] {
			list = append(list, timers...)
		}
	}
	slices.SortFunc(list, func(a, b Timer) int { return cmp.Compare(a.Physical, b.Physical) })
	return list
}
