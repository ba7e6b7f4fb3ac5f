package dispatch

import (
	"sync"

	"golang.org/x/sys/cpu"

	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/message"
)

// Item is what queues and index need to know of one record (RocketMQ:
// DispatchRequest).
type Item struct {
	Queue     *Queue
	Light     []Light
	Physical  message.PhysicalOffset
	Offset    message.QueueOffset
	StoreTime int64
	Tags      message.TagsCode // for a delayed message the time of its delivery
	Size      int32
	Count     int16  // queue offsets that the record takes: 0, 1, or those of an inner batch
	Keys      uint16 // its share of Run.Hashes
}

// Light is the place of a record in a light queue.
type Light struct {
	Queue    *Queue
	Offset   message.QueueOffset
	Tags     message.TagsCode
	Doubtful bool // see derive.LightUnit
}

func (it *Item) end() message.PhysicalOffset {
	return it.Physical + message.PhysicalOffset(it.Size)
}

func (it *Item) unit() derive.Unit {
	return derive.Unit{Physical: it.Physical, Size: it.Size, Tags: it.Tags, StoreTime: it.StoreTime, Base: it.Offset, Count: it.Count}
}

func (it *Item) lightUnit(l Light) derive.Unit {
	u := it.unit()
	u.Tags, u.Base, u.Count = l.Tags, l.Offset, 1
	return u
}

// Run is a sequence of records in the order of the log.
type Run struct {
	Items  []Item
	Hashes []int32 // of the keys of all items
}

// Reset empties the run and keeps its memory.
func (r *Run) Reset() { r.Items, r.Hashes = r.Items[:0], r.Hashes[:0] }

// AssignOffsets gives the items the next offsets of their queues. The queues keep
// those offsets free until TakeOffsets. Both need the log's append lock, held throughout.
func (r *Run) AssignOffsets() {
	for i := range r.Items {
		q := r.Items[i].Queue
		q.assigned = q.Next()
	}
	for i := range r.Items {
		if it := &r.Items[i]; it.Count > 0 {
			it.Offset = it.Queue.assigned
			it.Queue.assigned += message.QueueOffset(it.Count)
		}
	}
}

// TakeOffsets moves the queues past the items, which are in the log now.
func (r *Run) TakeOffsets() {
	for i := range r.Items {
		it := &r.Items[i]
		if q := it.Queue; q.Next() != q.assigned {
			q.SetNext(q.assigned)
		}
		for _, l := range it.Light {
			l.Queue.SetNext(l.Offset + 1)
		}
	}
}

// skip removes the first n items.
func (r *Run) skip(n int) {
	keys := 0
	for i := range r.Items[:n] {
		keys += int(r.Items[i].Keys)
	}
	r.Items, r.Hashes = r.Items[n:], r.Hashes[keys:]
}

// The limits of a feed: some 30 ms of puts at full speed.
const (
	maxFedItems  = 1 << 16
	maxFedHashes = 8 * maxFedItems
)

// feed carries items from puts to the dispatcher in two buffers that change places.
// A full feed drops items: the dispatcher sees the hole and reads the log.
type feed struct {
	_       cpu.CacheLinePad
	mu      sync.Mutex
	filling Run
	// Puts are counted here because each of them has this lock anyway. Counters of their own
	// would be one more cache line that moves between the cores.
	puts, putBytes int64

	_     cpu.CacheLinePad
	taken Run // the other buffer
	rest  Run // the part of taken that is not dispatched yet
}

func (f *feed) push(r *Run, arePuts bool) {
	f.mu.Lock()
	if n := len(r.Items); arePuts && n > 0 {
		f.puts += int64(n)
		f.putBytes += int64(r.Items[n-1].end() - r.Items[0].Physical)
	}
	if len(f.filling.Items) < maxFedItems && len(f.filling.Hashes) < maxFedHashes {
		if len(f.filling.Items)%claimAhead == 0 {
			claim(f.filling.Items, claimAhead)
			claim(f.filling.Hashes, claimAhead*4)
		}
		f.filling.Items = append(f.filling.Items, r.Items...)
		f.filling.Hashes = append(f.filling.Hashes, r.Hashes...)
	}
	f.mu.Unlock()
}

const claimAhead = 32

// claim writes to the next n free elements. The dispatcher's core has read them last,
// and taking their cache lines back together costs little more than taking one.
func claim[T any](s []T, n int) { clear(s[len(s):min(len(s)+n, cap(s))]) }

// from drops the items in front of a position and returns the next ones. The
// caller skips those that it has dispatched.
func (f *feed) from(at message.PhysicalOffset) *Run {
	for {
		for len(f.rest.Items) > 0 && f.rest.Items[0].Physical < at {
			f.rest.skip(1)
		}
		if len(f.rest.Items) > 0 || !f.swap() {
			return &f.rest
		}
	}
}

// swap reports whether there are new items.
func (f *feed) swap() bool {
	f.taken.Reset()
	f.mu.Lock()
	f.filling, f.taken = f.taken, f.filling
	f.mu.Unlock()
	f.rest = f.taken
	return len(f.rest.Items) > 0
}
