package grpctransport

import (
	"cmp"
	"context"
	"maps"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

// These limits are for the bytes of all connections that have no loan. A small budget lowers them.
const (
	// maxBuffered bounds what connections hold: read buffers, open calls with their headers and
	// requests, and responses that are not written. No rejection frees those, so beyond it the connection
	// that holds most is closed. The calls of a closed connection are orphans until they are finished.
	// While those take as much again, new calls are rejected.
	maxBuffered = 1 << 30
	// maxRunning bounds the calls that have a worker. Requests up to smallRequest may go beyond it, so
	// that heartbeats and acks continue. A connection with fewer than fewWorkers may go further still, so
	// that one peer cannot have all others rejected.
	maxRunning, smallRequest, fewWorkers = 256 << 20, 1 << 10, 8
)

// What things take besides their bytes.
const (
	callCost   = 2 << 10 // with what its handler keeps while it waits
	workerCost = 8 << 10 // a stack
	duplexCost = 2 * workerCost
	connCost   = 16 << 10 // a stack, the smallest read buffer and the tables of HPACK
	pieceCost  = 64
	// usedConnCost is what a connection that has made calls adds to the fdlimit.ConnCost of its port.
	usedConnCost = 38 << 10
	trackedCost  = 256
)

// memory has the counts of a server.
type memory struct {
	budget                  *base.Budget
	connections             *base.Meter
	maxBuffered, maxRunning int64
	window                  int // how much of a request a client may send before the server asks for it
	connWindow              int // how much a connection may have on its way, and so may still send after it was narrowed

	buffered, orphaned, running atomic.Int64
	resumed                     atomic.Int64 // the workers of Server.Go
	duplex                      atomic.Int64 // open streams of Duplex methods
	waiting                     atomic.Int64 // requests that wait for a loan
}

// setBudget derives the limits, each a fraction of the budget and at most its constant.
func (m *memory) setBudget(b *base.Budget) {
	share := func(fraction, most int64) int64 { return min(cmp.Or(b.Size()/fraction, most), most) }
	m.budget, m.maxBuffered, m.maxRunning = b, share(1, maxBuffered), share(4, maxRunning)
	m.connections = b.Quota().Meter(base.ForConnections, "gRPC")
	m.window = int(max(share(1024, maxStreamWindow), minStreamWindow))
	m.connWindow = int(max(share(64, maxConnWindow), minConnWindow))
}

// maxConnections gives connections a bound of their own, so that idle ones take no room from calls.
func (m *memory) maxConnections() int { return int(min(m.maxBuffered/connCost, maxConnections)) }

func (m *memory) isOver() bool            { return m.buffered.Load() > m.maxBuffered }
func (m *memory) hasTooManyOrphans() bool { return m.orphaned.Load() > m.maxBuffered }

// isPlentiful reports whether buffers may grow only to save system calls.
func (m *memory) isPlentiful() bool { return m.buffered.Load() < m.maxBuffered/4 }

func (m *memory) isHalfFree() bool { return m.buffered.Load()+m.orphaned.Load() < m.maxBuffered/2 }

// takesRuns reports whether there is room for calls that may wait without a worker, and then continue on one. Beyond
// that they get a worker at once, and so are rejected before their connection would have to be closed.
func (m *memory) takesRuns() bool { return m.isHalfFree() && m.resumed.Load() < m.maxRunning/2 }

// beginRunning counts a worker with a request of size bytes, unless there is no room for it.
func (c *Conn) beginRunning(size int) bool {
	m, isModest := &c.server.memory, c.workers.Add(1) <= fewWorkers
	limit := m.maxRunning
	switch isSmall := size <= smallRequest; {
	case isModest && isSmall:
		limit *= 3
	case isModest:
		limit = limit * 5 / 2
	case isSmall:
		limit *= 2
	}
	if m.running.Add(int64(size+workerCost)) > limit {
		c.endRunning(size)
		return false
	}
	return true
}

func (c *Conn) endRunning(size int) {
	c.workers.Add(-1)
	c.server.memory.running.Add(-int64(size + workerCost))
}

// beginDuplex counts a stream, unless there is no room for it. Streams last as long as their clients,
// so they have a bound of their own and take no room from calls. Its last quarter is for connections
// that have few.
func (c *Conn) beginDuplex() bool {
	m := &c.server.memory
	limit := m.maxBuffered
	if c.duplex.Add(1) > fewWorkers {
		limit -= limit / 4
	}
	if m.duplex.Add(duplexCost) > limit {
		c.endDuplex()
		return false
	}
	return true
}

func (c *Conn) endDuplex() {
	c.duplex.Add(-1)
	c.server.memory.duplex.Add(-duplexCost)
}

// maxPatience bounds how long a call with a deadline waits for a loan. It waits longer than others
// if it may, because a request that is rejected has to be transferred twice.
const maxPatience = 10 * time.Second

// Borrow waits for a loan of n bytes, and leaves the call half of its time. Each request that waits has
// filled its window, so only as many wait as take a quarter of maxBuffered.
func (c *Call) Borrow(n int64) (*base.Loan, error) {
	m, patience := &c.conn.server.memory, base.Patience
	if deadline, ok := c.Deadline(); ok {
		patience = min(maxPatience, max(time.Until(deadline)/2, 0))
	}
	defer m.waiting.Add(-1)
	if m.waiting.Add(1)*int64(m.window) > m.maxBuffered/4 {
		patience = 0
	}
	loan, err := m.budget.Borrow(c.Done(), &c.conn.borrower, n, patience)
	if c.Err() == context.Canceled {
		loan.Return()
		return nil, ErrAborted
	}
	return loan, err
}

// holdLocked adds n to the bytes that the connection holds. A closed one holds none.
func (c *Conn) holdLocked(n int) {
	if n != 0 && !c.closed {
		c.held += int64(n)
		c.server.memory.buffered.Add(int64(n))
	}
}

// holdForCallLocked is holdLocked for bytes that a call keeps until it is finished, even if its
// connection is closed before.
func (c *Conn) holdForCallLocked(n int) {
	c.heldForCalls += int64(n)
	if c.closed {
		c.server.memory.orphaned.Add(int64(n))
	}
	c.holdLocked(n)
}

// addCostLocked changes what the call counts until it is both closed and finished.
func (c *Call) addCostLocked(n int) {
	c.cost += n
	c.conn.holdForCallLocked(n)
}

// shrinkLocked gives back the tables of a burst of calls that is over. Go's maps never shrink.
func (c *Conn) shrinkLocked() {
	const smallTable = 64
	if c.mostCalls > smallTable && len(c.calls) < c.mostCalls/4 {
		c.calls, c.mostCalls = maps.Collect(maps.All(c.calls)), len(c.calls)
	}
	if len(c.withheld) == 0 {
		c.withheld = nil
	}
	if len(c.trackedByID) == 0 {
		c.awaitingAck, c.awaitingReset, c.trackedByID = nil, nil, nil
	}
}

func (c *Conn) heldBytes() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.held
}

// watchStall closes the connection if it stalls with a loan that others wait for.
func (c *Conn) watchStall() *base.Watch {
	return c.server.memory.budget.WatchShared(&c.movedOnLoan, func() {
		c.server.warn(c, "it has stalled within a large message, and others wait for that memory")
		c.Close()
	})
}
