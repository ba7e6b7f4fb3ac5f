package archive

import (
	"container/list"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

const (
	maxLoads        = 8
	maxSpan         = 4 << 20 // bytes of records in one request
	segmentsOfQueue = 8       // heads that are kept
	loadTimeout     = time.Minute
	// RetryAfter is how long a load that has failed stands in for another attempt.
	RetryAfter = time.Second
	// A queue counts as being read for so long after a read.
	idleAfter = 30 * time.Second
)

// A Cache has the blocks that readers need now or next, within a bound of memory. Its methods
// never wait for an object. They may be called concurrently.
type Cache struct {
	limit int64
	loads base.Semaphore
	ctx   context.Context
	stop  context.CancelFunc
	wg    sync.WaitGroup

	mu     sync.Mutex
	queues map[string]*cachedQueue // by folder
	order  list.List               // of *cachedBlock; the last is evicted first
	size   int64
}

type cachedQueue struct {
	blocks   []*cachedBlock // the latest last
	segments []*Segment     // the latest last
	loads    map[message.QueueOffset]*Load
	readAt   time.Time
}

type cachedBlock struct {
	Block
	queue    *cachedQueue
	element  *list.Element
	size     int64
	visited  bool
	loadedAt time.Time
}

// A Load is a request for blocks.
type Load struct {
	done     chan struct{}
	err      error
	failedAt time.Time // guarded by Cache.mu
}

// Done is closed when the load has ended.
func (l *Load) Done() <-chan struct{} { return l.done }

// Err may be called after that.
func (l *Load) Err() error { return l.err }

// ReadsAtOnce returns how many reads of blocks fit into so much memory: at least two, and at most
// most. A read has a span or a large message, before and after decompression.
func ReadsAtOnce(memory int64, most int) int {
	return int(min(max(memory/(2*maxSpan), 2), int64(most)))
}

// NewCache returns a cache of limit bytes.
func NewCache(limit int64) *Cache {
	c := &Cache{limit: limit, loads: make(base.Semaphore, ReadsAtOnce(limit, maxLoads)), queues: make(map[string]*cachedQueue)}
	c.ctx, c.stop = context.WithCancel(context.Background())
	return c
}

// Close ends the loads. Later ones fail.
func (c *Cache) Close() {
	c.mu.Lock()
	c.stop()
	c.mu.Unlock()
	c.wg.Wait()
}

// Block returns the block of h that covers an offset before its end. If that is not in memory,
// it returns the load that brings it instead. With ahead, the blocks that follow are loaded too.
func (c *Cache) Block(h History, off message.QueueOffset, ahead bool) (Block, *Load) {
	p, _ := h.partOf(off)
	if off < p.From {
		return Block{From: off, To: p.From}, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	q := c.queues[p.Queue.folder]
	if q == nil {
		q = &cachedQueue{loads: make(map[message.QueueOffset]*Load)}
		c.queues[p.Queue.folder] = q
	}
	q.readAt = time.Now()
	b := q.blockOf(off)
	if b == nil {
		return Block{}, c.loadLocked(p.Queue, q, off, 0)
	}
	c.order.MoveToFront(b.element)
	if ahead && !b.visited {
		b.visited = true
		c.readAheadLocked(p, q, b)
	}
	within := b.Block
	within.To = min(within.To, p.To)
	within.Records = within.Records[:len(within.Records)-len(b.After(within.To))]
	return within, nil
}

func (q *cachedQueue) blockOf(off message.QueueOffset) *cachedBlock {
	for _, b := range q.blocks {
		if b.From <= off && off < b.To {
			return b
		}
	}
	return nil
}

// readAheadLocked loads a span of blocks unless one is in memory after b. The queues that are being
// read share half of the cache, so that blocks are not evicted before their turn.
func (c *Cache) readAheadLocked(p Part, q *cachedQueue, b *cachedBlock) {
	if before := q.blockOf(b.From - 1); before != nil {
		c.order.MoveToBack(before.element)
	}
	span := min(c.limit/4/int64(len(c.queues)), maxSpan)
	next := b.To
	for ahead := int64(0); next < p.To && ahead < span && span >= b.size/2; next = b.To {
		if b = q.blockOf(next); b == nil {
			c.loadLocked(p.Queue, q, next, span)
			return
		}
		ahead += b.size
	}
}

func (c *Cache) loadLocked(queue Queue, q *cachedQueue, off message.QueueOffset, span int64) *Load {
	if l := q.loads[off]; l != nil && (l.failedAt.IsZero() || time.Since(l.failedAt) < RetryAfter) {
		return l
	}
	l := &Load{done: make(chan struct{}), err: c.ctx.Err()}
	if l.err != nil {
		close(l.done)
		return l
	}
	q.loads[off] = l
	var known *Segment
	if i := slices.IndexFunc(q.segments, func(s *Segment) bool { return s.covers(off) }); i >= 0 {
		known = q.segments[i]
	}
	c.wg.Go(func() {
		defer close(l.done)
		s, blocks, err := c.fetch(queue, known, off, span)
		c.mu.Lock()
		defer c.mu.Unlock()
		q.segments = slices.DeleteFunc(q.segments, func(s *Segment) bool { return s.covers(off) })
		if l.err = err; err != nil {
			l.failedAt = time.Now()
			return
		}
		delete(q.loads, off)
		q.segments = append(q.segments[max(len(q.segments)+1-segmentsOfQueue, 0):], s)
		for _, b := range slices.Backward(blocks) {
			c.addLocked(q, b)
		}
	})
	return l
}

// fetch reads the blocks from an offset on. known is the segment that had the offset, or nil.
func (c *Cache) fetch(queue Queue, known *Segment, off message.QueueOffset, span int64) (s *Segment, blocks []Block, err error) {
	ctx, cancel := context.WithTimeout(c.ctx, loadTimeout)
	defer cancel()
	if !c.loads.Acquire(ctx.Done()) {
		return nil, nil, ctx.Err()
	}
	defer c.loads.Release()
	if known != nil {
		if blocks, err = known.ReadBlocks(ctx, known.blockOf(off), span); err == nil || !isReplaced(err) {
			return known, blocks, err
		}
	}
	if s, err = queue.Locate(ctx, off); err == nil {
		blocks, err = s.ReadBlocks(ctx, s.blockOf(off), span)
	}
	return s, blocks, err
}

func (c *Cache) addLocked(q *cachedQueue, b Block) {
	if old := q.blockOf(b.From); old != nil && old.To >= b.To {
		return
	}
	const overhead = 64 // of a record or a block
	cached := &cachedBlock{Block: b, queue: q, size: overhead, loadedAt: time.Now()}
	for _, r := range b.Records {
		cached.size += int64(len(r.Bytes)) + overhead
	}
	for c.size+cached.size > c.limit && c.order.Len() > 0 {
		c.evictLocked(c.order.Back().Value.(*cachedBlock))
	}
	cached.element, q.blocks = c.order.PushFront(cached), append(q.blocks, cached)
	c.size += cached.size
}

func (c *Cache) evictLocked(b *cachedBlock) {
	c.order.Remove(b.element)
	c.size -= b.size
	b.queue.blocks = slices.DeleteFunc(b.queue.blocks, func(other *cachedBlock) bool { return other == b })
}

// Forget drops what the cache has of a queue.
func (c *Cache) Forget(queue Queue) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropLocked(queue.folder)
}

// ForgetOlder drops the blocks of a queue that were loaded more than age ago. Loads continue, and
// their readers get the result.
func (c *Cache) ForgetOlder(queue Queue, age time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for q := c.queues[queue.folder]; q != nil && len(q.blocks) > 0 && time.Since(q.blocks[0].loadedAt) > age; {
		c.evictLocked(q.blocks[0])
	}
}

// ForgetIdle drops the queues that are not being read.
func (c *Cache) ForgetIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for folder, q := range c.queues {
		if time.Since(q.readAt) > idleAfter {
			c.dropLocked(folder)
		}
	}
}

func (c *Cache) dropLocked(folder string) {
	for q := c.queues[folder]; q != nil && len(q.blocks) > 0; {
		c.evictLocked(q.blocks[0])
	}
	delete(c.queues, folder)
}

// Cached returns the record of h with a position in the log, if it is in memory.
func (c *Cache) Cached(h History, at message.PhysicalOffset) (Record, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range h {
		q := c.queues[p.Queue.folder]
		for i := 0; q != nil && i < len(q.blocks); i++ {
			if r, found := p.recordAt(&q.blocks[i].Block, at); found {
				return r, true
			}
		}
	}
	return Record{}, false
}
