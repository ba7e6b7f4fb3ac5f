package grpcapi

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/gantrymq/gantry/internal/base"
)

// Large requests and answers borrow from Options.Memory. These limits are for the rest, in
// bytes, of all connections. A small budget lowers them.
const (
	// maxRunning bounds the requests of running calls. Beyond it only those up to
	// smallRequest are served, so that heartbeats and acks go on.
	maxRunning, smallRequest = 256 << 20, 1 << 10
	// maxBuffered bounds what waits for peers: incomplete requests and unread answers. No
	// refusal frees those, so beyond it the connection that has most is closed.
	maxBuffered = 1 << 30
)

// share returns a fraction of the budget, and at most so many bytes.
func (cs *connections) share(fraction, most int64) int64 {
	return min(cmp.Or(cs.memory.Size()/fraction, most), most)
}

func (cs *connections) maxRunning() int64  { return cs.share(4, maxRunning) }
func (cs *connections) maxBuffered() int64 { return cs.share(1, maxBuffered) }

// window returns how much of a request a client may send before it is read.
func (cs *connections) window() int {
	return int(max(cs.share(1024, maxStreamWindow), minStreamWindow))
}

// runWithinBudget calls f unless a request of size bytes exceeds maxRunning.
func (c call) runWithinBudget(size int, f func(call) error) error {
	if size > base.LargeRequest { // it has a loan
		return f(c)
	}
	all := c.conn.owner
	c.conn.claim(size)
	defer all.running.Add(-int64(size))
	if all.running.Add(int64(size)) > all.maxRunning() && size > smallRequest {
		return refuse(pb.Code_TOO_MANY_REQUESTS, "running requests take %d MiB, the limit of a server; try again later", all.maxRunning()>>20)
	}
	return f(c)
}

// borrow waits for a loan for a request. Each request that waits has filled its window, so
// only as many wait as take a quarter of maxBuffered.
func (c *connection) borrow(ctx context.Context, n int64, patience time.Duration) (*base.Loan, error) {
	all := c.owner
	defer all.waiting.Add(-1)
	if all.waiting.Add(1)*int64(all.window()) > all.maxBuffered()/4 {
		patience = 0
	}
	return all.memory.Borrow(ctx.Done(), &c.borrower, n, patience)
}

// watch closes the connection if it stalls with a loan that others wait for.
func (c *connection) watch() *base.Watch {
	return c.owner.memory.Watch(func() { c.Close() }) // The calls on this connection fail.
}

// buffers counts the bytes of a connection against maxBuffered.
type buffers struct {
	sync.Mutex
	unclaimed int64 // read, and not yet the request of an authenticated call
	expected  int64 // of requests that are read on loan
	unsent    int64 // of messages for consumers
	closed    bool
}

func (b *buffers) sizeLocked() int64 {
	if b.closed {
		return 0
	}
	return max(b.unclaimed-b.expected, 0) + b.unsent
}

func (b *buffers) size() int64 {
	b.Lock()
	defer b.Unlock()
	return b.sizeLocked()
}

// account applies change to the counts of c and to the sum of all connections.
func (c *connection) account(change func(*buffers)) {
	c.buffers.Lock()
	defer c.buffers.Unlock()
	before := c.buffers.sizeLocked()
	change(&c.buffers)
	c.owner.buffered.Add(c.buffers.sizeLocked() - before)
}

// shed closes the connection with the largest buffers if all have more than maxBuffered.
func (cs *connections) shed() {
	if cs.buffered.Load() <= cs.maxBuffered() {
		return
	}
	if all := cs.all(); len(all) > 0 {
		largest := slices.MaxFunc(all, func(a, b *connection) int { return cmp.Compare(a.buffers.size(), b.buffers.size()) })
		if cs.buffered.Load() > cs.maxBuffered() { // another goroutine may have closed one meanwhile
			largest.Close() // The calls on this connection fail.
		}
	}
}

// Read counts what it reads: gRPC buffers a whole request before its caller can be
// authenticated.
func (c *connection) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.account(func(b *buffers) { b.unclaimed += int64(n) })
	c.owner.shed()
	return n, err
}

// claim stops counting a request of size bytes. gRPC does not tell the size of its
// metadata and frames, so claim assumes the most.
func (c *connection) claim(size int) { c.skipped(size + maxHeaderSize) }

// skipped stops counting n bytes of a request, and the frames that brought them.
func (c *connection) skipped(n int) {
	c.account(func(b *buffers) { b.unclaimed = max(b.unclaimed-int64(n+n/64), 0) })
}

// expect leaves a request of size bytes uncounted while it arrives, and claims it at done.
func (c *connection) expect(size int) (done func()) {
	c.account(func(b *buffers) { b.expected += int64(size) })
	return func() {
		c.claim(size)
		c.account(func(b *buffers) { b.expected -= int64(size) })
	}
}

// holdUnsent counts n bytes of messages until releaseUnsent.
func (c *connection) holdUnsent(n int) {
	c.account(func(b *buffers) { b.unsent += int64(n) })
	c.owner.shed()
}

func (c *connection) releaseUnsent(n int) { c.account(func(b *buffers) { b.unsent -= int64(n) }) }

func returnAll(loans []*base.Loan) {
	for _, l := range loans {
		l.Return()
	}
}
