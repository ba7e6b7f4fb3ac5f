package grpctransport

import (
	"runtime/debug"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
)

// dispatch passes a call that has been started and pinned to its handler. It runs on the goroutine that reads.
func (c *Conn) dispatch(call *Call) {
	s := c.server
	switch m := call.method; {
	case call.in.fault != nil:
		call.refuse(call.in.fault)
	case s.memory.hasTooManyOrphans():
		call.refuse(ErrBusy)
	case m.Duplex:
		if !c.beginDuplex() {
			call.refuse(ErrBusy)
			return
		}
		s.workers.do(func() {
			defer c.endDuplex()
			call.guarded(m.Serve)
		})
	case call.in.large:
		s.workers.do(func() { call.guarded((*Call).serveLarge) })
	case m.ServeRun == nil || !s.memory.takesRuns():
		call.Keep()
		call.onWorker(m.Serve)
	default:
		if len(c.in.run) > 0 && c.in.run[0].method != m {
			c.serveRun()
		}
		c.in.run = append(c.in.run, call)
		if len(c.in.run) == maxRun {
			c.serveRun()
			c.Uncork()
			c.Cork()
		}
	}
}

// serveRun serves the requests that have been gathered.
func (c *Conn) serveRun() {
	if run := c.in.run; len(run) > 0 {
		c.in.lent = append(c.in.lent, run...)
		c.guardedRun(run, c.in.lent, run[0].method.ServeRun)
		clear(run)
		clear(c.in.lent)
		c.in.run, c.in.lent = run[:0], c.in.lent[:0]
	}
}

// guardedRun calls f with lent, a copy of a pinned run that f may change. If f panics, nobody knows which
// of the calls others will finish, so it closes the connection: a later response then counts as lost.
func (c *Conn) guardedRun(run, lent []*Call, f func([]*Call)) {
	defer func() {
		if p := recover(); p != nil {
			c.server.logPanic(p)
			c.Close()
			for _, call := range run {
				call.Finish(Piece{}, errPanic)
			}
		}
		c.unpin(run...)
	}()
	f(lent)
}

// Go keeps the request and continues with the call on a worker. If the server has no room, Options.Refuse
// gets the call instead.
func (c *Call) Go(f func(*Call)) {
	c.conn.keepAndPin(c)
	c.onWorker(f)
}

// GoRun is Call.Go for the calls of a run, which stay together on one worker.
func GoRun(run []*Call, f func([]*Call)) {
	conn := run[0].conn
	size := conn.keepAndPin(run...)
	if !conn.beginRunning(size) {
		for _, c := range run {
			c.refuse(ErrBusy)
		}
		return
	}
	kept, lent := slices.Clone(run), slices.Clone(run)
	conn.server.workers.do(func() {
		defer conn.endRunning(size)
		conn.guardedRun(kept, lent, f)
	})
}

// keepAndPin readies calls for another handler, and returns the size of their largest request.
func (c *Conn) keepAndPin(calls ...*Call) (largest int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, call := range calls {
		call.keepLocked()
		call.pins++
		largest = max(largest, len(call.in.message))
	}
	return largest
}

// onWorker passes a pinned call to f, or rejects it.
func (c *Call) onWorker(f func(*Call)) {
	conn, size := c.conn, len(c.Request())
	if isLarge(prefixSize + size) { // it has a loan
		size = 0
	}
	if !conn.beginRunning(size) {
		c.refuse(ErrBusy)
		return
	}
	conn.server.workers.do(func() {
		defer conn.endRunning(size)
		c.guarded(f)
	})
}

// dispatchLarge is dispatch for a large request that has waited in line. It runs on a worker.
func (c *Call) dispatchLarge() {
	if c.conn.server.memory.hasTooManyOrphans() {
		c.refuse(ErrBusy)
	} else {
		c.guarded((*Call).serveLarge)
	}
}

// serveLarge reads a large request on a loan, and serves it.
//
// The peer decides how long the reading takes, so the connection holds the worker until then. If the
// worker counted as running, one peer that never completes its requests would have all others rejected.
func (c *Call) serveLarge() {
	conn := c.conn
	message, err := c.Recv()
	if err == nil || err == base.ErrNoMemory {
		// Some clients and proxies drop a response that comes before their request has left.
		if end := c.awaitEnd(); end != nil {
			err = end
		}
	}
	conn.mu.Lock()
	c.in.message = message
	c.addCostLocked(-workerCost)
	conn.mu.Unlock()
	switch {
	case err == ErrAborted:
		c.Finish(Piece{}, err)
	case err != nil:
		conn.server.opts.Refuse(c, err)
	case !conn.beginRunning(0):
		conn.server.opts.Refuse(c, ErrBusy)
	default:
		defer conn.endRunning(0)
		c.method.Serve(c)
	}
}

// refuse passes a pinned call to Options.Refuse.
func (c *Call) refuse(why error) {
	c.guarded(func(c *Call) { c.conn.server.opts.Refuse(c, why) })
}

// guarded passes a pinned call to f, and finishes the call if f panics.
func (c *Call) guarded(f func(*Call)) {
	defer func() {
		if p := recover(); p != nil {
			c.conn.server.logPanic(p)
			c.Finish(Piece{}, errPanic)
		}
		c.conn.unpin(c)
	}()
	f(c)
}

func (s *Server) logPanic(p any) {
	s.log.Error("panic in a gRPC call", "panic", p, "stack", string(debug.Stack()))
}
