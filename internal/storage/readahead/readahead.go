// Package readahead reads records of the commit log before they are needed, many at once.
//
// A loop that reads one record after the other waits for the disk once for each. If it knows the
// positions beforehand, it names them to [Reader.Start] and then reads as usual. Goroutines read
// the records meanwhile, with one request for neighbours, and the log's own reads ask [Reader.Take]
// first. The Reader holds the bytes itself, because a file system need not have a page cache.
//
// Nothing depends on a Reader for being right. A record that it has refused, dropped or failed to
// read is read by the caller, who then meets any error. The caller also verifies what it takes.
//
// All methods of a Reader may be called concurrently.
package readahead

import (
	"bytes"
	"encoding/binary"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

// Batch is how many records a loop should name at a time.
const Batch = 256

// A Span is the place of a record. Size is 0 if it is not known; a wrong one only costs time.
type Span struct {
	At   message.PhysicalOffset
	Size int32
}

// A Lane has its own goroutines and memory, so that a replay cannot make timers late.
type Lane int

// The lanes.
const (
	Asked Lane = iota // for pulls and queries
	Due               // for the broker's own deliveries and copies, which are under way
	Early             // for timers that are due within Lead
)

// Lead is how long before their use the records of the lane Early may be named.
const Lead = 5 * time.Second

const (
	guessedSize = 2 << 10
	entryCost   = 160 // the memory of an entry without its record
	// maxGap is the most that is read between two records to save a request. A network disk
	// transfers about that much in the time of one request.
	maxGap = 32 << 10
	// Records this near to one that is not cached count as not cached. To ask is a system call.
	likeNeighbours = 256 << 10
	sweepInterval  = time.Second
	// busyProcessors are taken by the loops themselves, and by sends.
	busyProcessors = 2
)

// Env is what a Reader gets from the log.
type Env struct {
	// Read fills p from a position on, or as much of p as the log has, and returns that part.
	Read func(at message.PhysicalOffset, p []byte) ([]byte, error)
	// IsCached reports whether a range is known to be in the page cache.
	IsCached func(at message.PhysicalOffset, n int) bool
	// IsQuick is vfs.IsQuick at a position.
	IsQuick func(at message.PhysicalOffset) bool
	// Memory bounds the bytes of the records that are held. The buffers of the reads in flight
	// take about as much again at most.
	Memory int64
	// Exact forbids reading the bytes between two records.
	Exact bool
}

// A Reader holds the records that were read ahead. It has goroutines only while it reads.
type Reader struct {
	env       Env
	blockSize int64        // the records of one request begin in one block
	end       atomic.Int64 // no entry is at or after it, so readers of new messages take no lock
	workers   sync.WaitGroup

	mu      sync.Mutex // not held across I/O
	lanes   [Early + 1]lane
	entries map[message.PhysicalOffset]*entry
	sweeper *time.Timer // nil while there is no entry
	closed  bool
}

type lane struct {
	maxWorkers int
	hold       time.Duration // for how long a record stays after it was read or named again
	// rereads says that a record stays after its use, as long as its memory is not needed. A timer
	// is read when it is scheduled, when its slot is loaded, and when it is delivered.
	rereads bool

	room    int64 // bytes that are free
	workers int
	waiting []*request
	open    map[int64][]*request // by block, oldest first: those that can still serve more entries
	used    []*entry             // oldest first
}

// An entry is a record that has been named.
type entry struct {
	at      message.PhysicalOffset
	lane    *lane
	cost    int64
	request *request // nil once it has ended
	record  []byte
	expires time.Time
	used    bool
}

// A request is one read of the log.
type request struct {
	from, to message.PhysicalOffset
	entries  []*entry
	started  bool
	done     chan struct{}
}

// New returns a Reader that holds nothing.
func New(env Env) *Reader {
	r := &Reader{env: env, blockSize: min(max(env.Memory/128, 32<<10), 256<<10)}
	r.lanes[Asked] = lane{maxWorkers: 32, room: env.Memory / 2, hold: 4 * time.Second}
	r.lanes[Due] = lane{maxWorkers: 64, room: env.Memory / 4, hold: 4 * time.Second, rereads: true}
	r.lanes[Early] = lane{maxWorkers: 64, room: env.Memory / 4, hold: 2 * Lead, rereads: true}
	return r
}

func (s Span) size() int64 {
	if s.Size <= 0 {
		return guessedSize
	}
	return int64(s.Size)
}

// IsCached reports whether a record is known to be in the page cache. Start skips such a record.
func (r *Reader) IsCached(s Span) bool {
	return r.env.IsCached(s.At, max(int(s.Size), message.MinRecordSize))
}

// Start begins to read records, in their order, and does not wait. It skips negative positions.
// It returns how many of them it has dealt with. The lane has no memory for the next one until
// earlier ones have been used.
func (r *Reader) Start(in Lane, spans []Span) int {
	workers := r.workersFor(in, spans)
	if workers <= 0 {
		return len(spans)
	}
	var cold []int
	var missed message.PhysicalOffset
	for i, s := range spans {
		switch {
		case s.At < 0:
		case len(cold) > 0 && max(s.At-missed, missed-s.At) < likeNeighbours:
			cold = append(cold, i)
		case !r.IsCached(s):
			cold, missed = append(cold, i), s.At
		}
	}
	if len(cold) == 0 {
		return len(spans)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return len(spans)
	}
	l, now := &r.lanes[in], time.Now()
	defer r.addWorkersLocked(l, workers)
	for _, i := range cold {
		if !r.addLocked(l, spans[i], now) {
			return i
		}
	}
	return len(spans)
}

// workersFor returns how many reads a lane may have in flight.
//
// The reads of a quick disk are mostly work of the kernel, which Go's scheduler does not see. Many at once gain
// nothing, and keep every processor busy, so that sends wait for milliseconds. Consumers therefore get only the
// processors that are spare.
func (r *Reader) workersFor(in Lane, spans []Span) int {
	limit := r.lanes[in].maxWorkers
	if in == Asked && len(spans) > 0 && r.env.IsQuick(spans[0].At) {
		return min(limit, runtime.GOMAXPROCS(0)-busyProcessors)
	}
	return limit
}

// Next is Start for a loop that is about to read spans[0]. It names up to Batch records, and
// returns after how many of them, at least one, the loop should call it again.
func (r *Reader) Next(in Lane, spans []Span) int {
	return max(r.Start(in, spans[:min(len(spans), Batch)]), 1)
}

// addLocked makes an entry for s, and returns false if the lane is full.
func (r *Reader) addLocked(l *lane, s Span, now time.Time) bool {
	expires := now.Add(l.hold)
	if e := r.entries[s.At]; e != nil {
		if e.expires.Before(expires) {
			e.expires = expires
		}
		return true
	}
	if s.size() > r.env.Memory/8 { // it would leave no room for others, or never fit
		return true
	}
	e := &entry{at: s.At, lane: l, expires: expires}
	if !r.chargeLocked(e, s.size()) {
		return false
	}
	if r.entries == nil {
		r.entries, r.sweeper = make(map[message.PhysicalOffset]*entry), time.AfterFunc(sweepInterval, r.sweep)
	}
	r.entries[s.At] = e
	r.end.Store(max(r.end.Load(), int64(s.At)+1))
	e.request = r.requestForLocked(l, s.At, s.At+message.PhysicalOffset(s.size()))
	e.request.entries = append(e.request.entries, e)
	return true
}

// chargeLocked sets the cost of e to that of size bytes, if its lane has them or can free them.
func (r *Reader) chargeLocked(e *entry, size int64) bool {
	l, more := e.lane, size+entryCost-e.cost
	for l.room < more && len(l.used) > 0 {
		r.dropLocked(l.used[0])
		l.used = l.used[1:]
	}
	if l.room < more {
		return false
	}
	l.room, e.cost = l.room-more, e.cost+more
	return true
}

// requestForLocked returns a request that reads a range. The consumers of interleaved queues name
// different records of the same bytes, and so share their requests.
func (r *Reader) requestForLocked(l *lane, from, to message.PhysicalOffset) *request {
	block, gap := int64(from)/r.blockSize, message.PhysicalOffset(maxGap)
	if r.env.Exact {
		gap = 0
	}
	for _, q := range l.open[block] {
		if q.from <= from && to <= q.to {
			return q
		}
		if !q.started && from <= q.to+gap && q.from-gap <= to {
			q.from, q.to = min(q.from, from), max(q.to, to)
			return q
		}
	}
	if l.open == nil {
		l.open = make(map[int64][]*request)
	}
	q := &request{from: from, to: to, done: make(chan struct{})}
	l.open[block], l.waiting = append(l.open[block], q), append(l.waiting, q)
	return q
}

// closeRequest ends the sharing of q.
func (l *lane) closeRequest(block int64, q *request) {
	if rest := slices.DeleteFunc(l.open[block], func(x *request) bool { return x == q }); len(rest) > 0 {
		l.open[block] = rest
	} else {
		delete(l.open, block)
	}
}

func (r *Reader) addWorkersLocked(l *lane, limit int) {
	for range min(len(l.waiting), limit-l.workers) {
		l.workers++
		r.workers.Go(func() { r.work(l) })
	}
}

func (r *Reader) work(l *lane) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(l.waiting) > 0 {
		q := l.waiting[0]
		l.waiting = l.waiting[1:]
		if !q.started {
			r.serveLocked(l, q)
		}
	}
	l.waiting = nil
	l.workers--
}

// serveLocked makes the read of q and ends its entries. It releases r.mu meanwhile.
func (r *Reader) serveLocked(l *lane, q *request) {
	defer close(q.done)
	q.started = true
	r.mu.Unlock()
	buf := base.GetBuffer()
	defer buf.Release()
	buf.B = slices.Grow(buf.B, int(q.to-q.from))
	data, err := r.env.Read(q.from, buf.B[:q.to-q.from])
	// A record that is used once is better left in the page cache, from where pulls take it anyway.
	keeps := err == nil && (l.rereads || !r.env.IsCached(q.from, len(data)))
	r.mu.Lock()
	l.closeRequest(int64(q.from)/r.blockSize, q)
	for _, e := range q.entries {
		if keeps {
			r.fillLocked(e, data[min(int(e.at-q.from), len(data)):])
		}
		e.request = nil
		if e.record == nil {
			r.dropLocked(e)
		}
	}
	q.entries = nil
}

// fillLocked gives e the record that begins with data. If that is longer than was thought, it
// releases r.mu and reads it again.
func (r *Reader) fillLocked(e *entry, data []byte) {
	if len(data) < message.MinRecordSize || r.entries[e.at] != e {
		return
	}
	size := int64(binary.BigEndian.Uint32(data)) // a record begins with its size
	if size < message.MinRecordSize || size > r.env.Memory/8 || !r.chargeLocked(e, size) {
		return
	}
	if size <= int64(len(data)) {
		e.record = bytes.Clone(data[:size])
	} else {
		r.mu.Unlock()
		record, err := r.env.Read(e.at, make([]byte, size))
		r.mu.Lock()
		if err == nil && r.entries[e.at] == e {
			e.record = record
		}
	}
	if expires := time.Now().Add(e.lane.hold); e.expires.Before(expires) {
		e.expires = expires
	}
}

// IsIdle reports whether no record is held or being read, or was within the last second.
func (r *Reader) IsIdle() bool { return r.end.Load() == 0 }

// MayHave reports whether Take may return a record at a position.
func (r *Reader) MayHave(at message.PhysicalOffset) bool { return int64(at) < r.end.Load() }

// Take returns the bytes that were read ahead at a position, or nil. It waits for a read that is
// in flight. The bytes have not been verified, and must not be changed.
func (r *Reader) Take(at message.PhysicalOffset) []byte {
	if !r.MayHave(at) {
		return nil
	}
	return r.take(at)
}

func (r *Reader) take(at message.PhysicalOffset) []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.entries[at]
	if e == nil {
		return nil
	}
	switch q := e.request; {
	case q == nil:
	case q.started:
		r.mu.Unlock()
		<-q.done
		r.mu.Lock()
	default: // waiting in line could take longer than without a Reader
		r.serveLocked(e.lane, q)
	}
	record := e.record
	switch {
	case !e.lane.rereads:
		r.dropLocked(e)
	case !e.used && record != nil:
		e.used, e.lane.used = true, append(e.lane.used, e)
	}
	return record
}

// dropLocked may be called again for the same entry.
func (r *Reader) dropLocked(e *entry) {
	if r.entries[e.at] == e {
		delete(r.entries, e.at)
	}
	e.lane.room += e.cost
	e.cost, e.record = 0, nil
}

// sweep drops the records that nobody has come for.
func (r *Reader) sweep() {
	r.mu.Lock()
	defer r.mu.Unlock()
	now, end := time.Now(), int64(0)
	for at, e := range r.entries {
		if e.request == nil && now.After(e.expires) {
			r.dropLocked(e)
		} else {
			end = max(end, int64(at)+1)
		}
	}
	if len(r.entries) == 0 {
		r.forgetLocked()
		return
	}
	for i := range r.lanes {
		l := &r.lanes[i]
		l.used = slices.DeleteFunc(l.used, func(e *entry) bool { return e.record == nil })
	}
	r.end.Store(end)
	r.sweeper.Reset(sweepInterval)
}

// Forget drops all records, also those of the reads in flight. Call it after bytes of the log have
// changed, and before other records can be read at their positions.
func (r *Reader) Forget() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.forgetLocked()
}

func (r *Reader) forgetLocked() {
	for _, e := range r.entries {
		r.dropLocked(e)
	}
	for i := range r.lanes {
		l := &r.lanes[i]
		l.waiting, l.open, l.used = nil, nil, nil // nobody waits for a request that has not started
	}
	if r.sweeper != nil {
		r.sweeper.Stop()
	}
	r.entries, r.sweeper = nil, nil
	r.end.Store(0)
}

// Close drops all records and waits for the reads in flight.
func (r *Reader) Close() {
	r.mu.Lock()
	r.closed = true
	r.forgetLocked()
	r.mu.Unlock()
	r.workers.Wait()
}
