package remoting

import (
	"context"
	"errors"
	"time"

	"github.com/gantrymq/gantry/internal/base/malformed"
)

// A RunHandler handles runs. A run is a sequence of requests that follow each other on a connection
// and have arrived together, so that what they have in common is done once. It never waits for
// more requests, and may have just one.
//
// A request that joins a run needs a Handler too. That gets it when its body is large, when the
// connection is at one of its Limits, and when ServeRun declines.
type RunHandler interface {
	// Joins chooses the requests that may be part of a run. It is called before the body is read.
	// before is the request that has joined the run last, or nil.
	Joins(req, before *Command) bool
	// ServeRun runs on the goroutine that reads the connection, and must not wait for anything.
	// Options.Admit is not called for the requests: ServeRun checks them itself. It must
	// not keep reqs or their bodies. Each request must get its answer by run.Reply, before
	// or after ServeRun returns.
	//
	// To decline, ServeRun returns false without having used run.
	ServeRun(ctx context.Context, c *Conn, reqs []*Command, run *Run) bool
	// ObserveRun takes the place of Options.Observe for n requests with the same code, flags
	// and code of the answer.
	ObserveRun(request int32, oneway bool, code int32, took time.Duration, n int)
}

// A Run is the open requests of one call of ServeRun. Any goroutine may use it.
type Run struct {
	conn  *Conn
	since time.Duration
	// These are of the first request. The others come from the same client.
	language Language
	version  int32

	// Guarded by conn.mu.
	members []runMember
	open    int   // members without an answer
	charge  int64 // of the request budget; kept to the last answer, as the handler's memory is
	held    bool  // the open members count as held, not as running
	serving bool  // the reading goroutine will write what is queued
}

// A runMember is what the answer to a request of a run needs.
type runMember struct {
	code, opaque int32
	header       HeaderType
	oneway       bool
	oldPeer      bool // see Command.isFromOldPeer
	answered     bool
}

// An outcome is what consecutive members of a run have in common for ObserveRun.
type outcome struct {
	request, code int32
	oneway        bool
	fault         *malformed.Error
}

type countedOutcome struct {
	outcome
	n int
}

// Reply calls respond with the index of each request that is still open, in order, and queues the
// results as Conn.Reply does. Later leaves a request open. respond must not block or use the
// connection. It may return the same memory each time, and Reply may change it.
func (r *Run) Reply(respond func(i int) *Command) {
	c := r.conn
	var few [4]countedOutcome
	outcomes, write, err := r.settle(respond, few[:0])
	if write {
		go c.writeOnly()
	}
	if errors.Is(err, ErrSlowReader) {
		c.shut(err)
	}
	if len(outcomes) == 0 {
		return
	}
	took := c.ep.now() - r.since
	for _, o := range outcomes {
		c.ep.opts.Runs.ObserveRun(o.request, o.oneway, o.code, took, o.n)
		for i := 0; o.fault != nil && i < o.n; i++ {
			c.noteMalformed(&Command{Code: o.request, Language: r.language, Version: r.version}, o.fault)
		}
	}
}

// settle is the part of Reply that needs the lock. It appends to outcomes. If write is set, the
// caller must call writeOnly.
func (r *Run) settle(respond func(int) *Command, outcomes []countedOutcome) (_ []countedOutcome, write bool, err error) {
	c := r.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	n := 0
	defer func() { r.releaseLocked(n) }() // also when respond panics
	for i := range r.members {
		m := &r.members[i]
		if m.answered {
			continue
		}
		resp := respond(i)
		if resp == Later {
			continue
		}
		m.answered = true
		n++
		o := outcome{m.code, CodeSuccess, m.oneway, nil}
		if resp != nil {
			o.code, o.fault = resp.Code, resp.fault
		}
		if len(outcomes) == 0 || outcomes[len(outcomes)-1].outcome != o {
			outcomes = append(outcomes, countedOutcome{o, 0})
		}
		outcomes[len(outcomes)-1].n++
		if resp != nil && !m.oneway && !c.mu.closed && err == nil {
			resp.Code = codeForSender(m.code, r.version, resp.Code)
			resp.answerTo(m.opaque, m.header, m.oldPeer)
			err = c.queueLocked(withOwnBody(resp))
		}
	}
	if write = !r.serving && c.becomeWriterLocked(); write {
		c.ep.wg.Add(1)
	}
	return outcomes, write, err
}

// releaseLocked gives back what n members have taken.
func (r *Run) releaseLocked(n int) {
	c := r.conn
	r.open -= n
	if r.held {
		c.mu.held -= n
	} else {
		c.mu.inFlight -= n
	}
	if c.mu.closed { // shut has given everything back
		return
	}
	if r.held {
		c.ep.held.Add(-int64(n))
	}
	if r.open == 0 {
		c.mu.charged -= r.charge
		c.ep.requests.give(r.charge, false)
		r.charge = 0
	}
	c.active.Store(c.ep.clock.Load())
	c.finishLocked()
	c.mu.room.Signal()
}

// Hold makes the open requests count as deferred with Later. Until then they count as running,
// so the connection is not read while Limits.MaxInFlight of them are open.
func (r *Run) Hold() {
	c := r.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.held || c.mu.closed {
		return
	}
	r.held = true
	c.mu.inFlight -= r.open
	c.mu.held += r.open
	c.ep.held.Add(int64(r.open))
	c.mu.room.Signal()
}

// MarkUrgent says that somebody has waited for these requests. For a while, the connection then reads
// each request at once, even if many are under way. Only ServeRun may call it, before it returns.
func (r *Run) MarkUrgent() { r.conn.in.urgent = urgentReads }
