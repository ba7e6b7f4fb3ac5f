package consumequeue

import (
	"sync"
	"sync/atomic"
)

// bufferSizes are the sizes of the buffers for units that were put and not yet
// written. A queue starts with the smallest, so that very many queues with a
// few units each stay cheap.
var bufferSizes = [...]int{160, lightBuffer, 1024, maxBuffer, busyBuffer}

const (
	// lightBuffer is the size at which the buffer of a light queue is written out while memory is
	// scarce. The limit grows by this much for each of them: among very many, a write has to open
	// its file and often to read from the disk, and the dispatcher waits for that.
	lightBuffer = 20 * UnitSize
	// maxBuffer is the size at which a buffer is written out while memory is scarce.
	maxBuffer = 4096
	// busyBuffer is that size otherwise. It makes the system call a small part of a unit's cost.
	busyBuffer = 64 << 10
)

// pending is what a table has to hand to the operating system: the queues with
// buffered units, oldest first, and the runs with writes that were not synced.
// Its mutex is the innermost; nothing is called under it.
type pending struct {
	limit int64        // bytes of buffers
	light atomic.Int64 // the number of light queues

	mu       sync.Mutex
	bytes    int64 // of buffers that queues hold
	head     *Queue
	tail     *Queue
	queued   int // from head to tail
	unsynced []*run
	folders  map[string]bool // with names of folders that were not synced
	free     [len(bufferSizes)][][]byte
}

// get returns an empty buffer for at least n bytes in exchange for old, whose
// content it copies; old may be nil. When that would exceed the limit it returns
// how many bytes it would take: then the caller must first make room. With force,
// and when no queue has a buffer, it is always granted.
func (p *pending) get(q *Queue, n int, old []byte, force bool) (buf []byte, need int64) {
	class := 0
	for bufferSizes[class] < n {
		class++
	}
	size := bufferSizes[class]
	p.mu.Lock()
	defer p.mu.Unlock()
	if need := int64(size - cap(old)); !force && !p.roomLocked(need) {
		return old, need
	}
	if f := p.free[class]; len(f) > 0 {
		buf = f[len(f)-1]
		p.free[class] = f[:len(f)-1]
	} else {
		buf = make([]byte, 0, size)
	}
	p.bytes += int64(size)
	buf = append(buf[:0], old...)
	p.putLocked(old)
	p.enqueueLocked(q)
	return buf, 0
}

func (p *pending) roomLocked(need int64) bool {
	return p.bytes == 0 || p.bytes+need <= p.limit+lightBuffer*p.light.Load()
}

// room reports whether there is room for need more bytes.
func (p *pending) room(need int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.roomLocked(need)
}

// hasPlenty reports whether another queue may have a busyBuffer.
func (p *pending) hasPlenty() bool { return p.buffered()+busyBuffer <= p.limit/4 }

// put takes a buffer back.
func (p *pending) put(buf []byte) {
	p.mu.Lock()
	p.putLocked(buf)
	p.mu.Unlock()
}

func (p *pending) putLocked(buf []byte) {
	const keep = 1 << 20 // bytes of free buffers per size
	if cap(buf) == 0 {
		return
	}
	p.bytes -= int64(cap(buf))
	for class, size := range bufferSizes {
		if size == cap(buf) && (len(p.free[class])+1)*size <= keep {
			p.free[class] = append(p.free[class], buf[:0])
		}
	}
}

// enqueue makes q the youngest of the queues with buffers, if it is not there.
func (p *pending) enqueue(q *Queue) {
	p.mu.Lock()
	p.enqueueLocked(q)
	p.mu.Unlock()
}

func (p *pending) enqueueLocked(q *Queue) {
	if q.queued {
		return
	}
	q.queued = true
	p.queued++
	q.prev, q.next = p.tail, nil
	if p.tail != nil {
		p.tail.next = q
	} else {
		p.head = q
	}
	p.tail = q
}

// pop takes the oldest queue out, nil when there is none. The caller writes it
// out or enqueues it again.
func (p *pending) pop() *Queue {
	p.mu.Lock()
	defer p.mu.Unlock()
	q := p.head
	if q != nil {
		p.removeLocked(q)
	}
	return q
}

// takeAll takes all queues out.
func (p *pending) takeAll() (qs []*Queue) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.head != nil {
		q := p.head
		p.removeLocked(q)
		qs = append(qs, q)
	}
	return qs
}

// remove takes q out, if it is there.
func (p *pending) remove(q *Queue) {
	p.mu.Lock()
	if q.queued {
		p.removeLocked(q)
	}
	p.mu.Unlock()
}

func (p *pending) removeLocked(q *Queue) {
	if q.prev != nil {
		q.prev.next = q.next
	} else {
		p.head = q.next
	}
	if q.next != nil {
		q.next.prev = q.prev
	} else {
		p.tail = q.prev
	}
	q.prev, q.next, q.queued = nil, nil, false
	p.queued--
}

func (p *pending) addUnsynced(r *run) {
	p.mu.Lock()
	p.unsynced = append(p.unsynced, r)
	p.mu.Unlock()
}

func (p *pending) takeUnsynced() []*run {
	p.mu.Lock()
	defer p.mu.Unlock()
	rs := p.unsynced
	p.unsynced = nil
	return rs
}

// buffered is the number of bytes of buffers in use.
func (p *pending) buffered() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.bytes
}

// Unsynced returns a lower bound of the queues that the next Sync has to write or sync.
func (t *Table) Unsynced() int {
	t.pending.mu.Lock()
	defer t.pending.mu.Unlock()
	return max(t.pending.queued, len(t.pending.unsynced))
}
