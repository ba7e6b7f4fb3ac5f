package remoting

import (
	"bytes"
	"context"
	"errors"
	"io"
	"runtime"
	"runtime/debug"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/malformed"
)

// requestState is how far a request has been handled.
type requestState uint8

const (
	running  requestState = iota // its handler runs and it has no answer yet
	held                         // its handler has returned Later
	answered                     // answered, or finished without an answer
)

// What a request costs the budget besides its bytes: goroutine, command,
// fields. One that is held has no goroutine.
const (
	requestCost = 4 << 10
	heldCost    = 1 << 10
)

// tokenHurry divides FrameTimeout for the frame that holds the token, since other
// requests wait for it.
const tokenHurry = 6

// readLoop reads and dispatches frames until an error.
func (c *Conn) readLoop() error {
	if !c.client { // open has not seen what is behind a PROXY preamble or inside TLS
		if err := c.refuseHTTP(); err != nil {
			return err
		}
	}
	for {
		h, err := c.readHead()
		if err != nil {
			return err
		}
		c.in.inFrame = true
		c.in.frames++
		in := c.spare
		if c.spare = nil; in == nil {
			in = &inbound{conn: c}
		}
		if err := c.readHeader(h, in); err != nil {
			return noEOF(err)
		}
		if in.cmd.IsResponse() {
			err = c.readResponse(h, in)
		} else {
			err = c.readRequest(h, in)
		}
		if err != nil {
			return noEOF(err)
		}
	}
}

// noEOF tells an end within a frame from one between frames.
func noEOF(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}

// readHead reads the first words of a frame. A length that is out of bounds is
// rejected before anything else is waited for.
func (c *Conn) readHead() (frameHead, error) {
	if err := c.in.fill(wordLen); err != nil {
		return frameHead{}, err
	}
	if err := checkTotal(totalOf(c.in.buffered())); err != nil {
		return frameHead{}, err
	}
	if err := c.in.fill(prefixLen); err != nil {
		return frameHead{}, err
	}
	h, err := parseHead(c.in.buffered())
	c.in.r += prefixLen
	return h, err
}

func (c *Conn) readHeader(h frameHead, in *inbound) error {
	if h.headerLen > minReadBuffer {
		header, err := c.in.part(h.headerLen, in)
		if err != nil {
			return err
		}
		return c.headers.decode(h.typ, header, in)
	}
	header, err := c.in.lend(h.headerLen)
	if err != nil {
		return err
	}
	return c.headers.decode(h.typ, header, in)
}

// frameDone notes that a frame has arrived completely.
func (c *Conn) frameDone() {
	c.in.inFrame = false
	if c.frameSince.Load() != 0 {
		c.frameSince.Store(0)
		c.tokenSince.Store(0)
	}
}

// readResponse reads the rest of an answer and passes it to the waiting call. The
// body of an answer without a call takes no memory. Answers are not charged to the request
// budget, since handlers wait for them.
func (c *Conn) readResponse(h frameHead, in *inbound) (err error) {
	cmd := &in.cmd
	c.mu.Lock()
	c.unchargeLocked(in)
	call, ok := c.mu.calls[cmd.Opaque]
	delete(c.mu.calls, cmd.Opaque)
	var wanted context.Context
	if ok && c.ep.needsLoan(h.bodyLen) {
		var cancel context.CancelFunc
		wanted, cancel = context.WithCancel(c.ctx)
		defer cancel()
		c.mu.starved, c.mu.giveUp = cmd.Opaque, cancel
	}
	c.mu.Unlock()
	if !ok {
		c.ep.log.Debug("answer that nobody waits for", "conn", c.id, "code", cmd.Code, "opaque", cmd.Opaque)
		if err := c.in.discard(h.bodyLen); err != nil {
			return err
		}
	} else {
		if wanted != nil {
			cmd.Body, err = c.readLargeResponse(wanted, h.bodyLen)
		} else if h.bodyLen > 0 {
			cmd.Body, err = c.in.part(h.bodyLen, nil)
		}
		switch {
		case errors.Is(err, base.ErrNoMemory): // the caller has given up, or the connection is closed
			call <- noMemory(cmd)
		case err != nil:
			close(call)
			return err
		default:
			call <- cmd
		}
	}
	c.frameDone()
	c.mu.Lock()
	c.finishLocked()
	c.mu.Unlock()
	if c.unwritten {
		return c.afterInline()
	}
	return nil
}

// readRequest reads the rest of a request and dispatches it.
func (c *Conn) readRequest(h frameHead, in *inbound) (err error) {
	c.in.frames += h.bodyUnits()
	if served, err := c.tryRun(h, in); served || err != nil {
		return err
	}
	handler, ok := c.ep.handlers[in.cmd.Code]
	inline := ok && c.ep.opts.Inline(&in.cmd)
	switch {
	case h.bodyLen == 0:
	case inline && h.bodyLen <= len(c.in.buf):
		in.cmd.Body, err = c.in.lend(h.bodyLen)
		in.lent = true
	case c.ep.needsLoan(h.bodyLen):
		err = c.readLargeRequest(h.bodyLen, in)
	default:
		in.cmd.Body, err = c.in.part(h.bodyLen, in)
	}
	skipped := err != nil && errors.Is(err, base.ErrNoMemory)
	if err != nil && !skipped {
		in.loan.Return()
		return err
	}
	c.frameDone()
	c.notePeer(&in.cmd)
	in.cmd.in = in
	if c.ep.opts.Observe != nil {
		in.since = c.ep.now()
	}
	cost := int64(requestCost + min(h.headerLen, smallPart) + min(h.bodyLen, smallPart))
	had := in.token
	if !c.admit(in, cost) {
		in.loan.Return()
		return context.Cause(c.ctx)
	}
	c.mu.Lock()
	if !c.chargeLocked(in, cost, in.token && !had) {
		c.mu.Unlock()
		in.loan.Return()
		return c.mu.err
	}
	c.mu.inFlight++
	draining, pause := c.mu.draining, c.noRoomLocked()
	full := c.mu.held >= c.ep.limits.MaxHeld || c.ep.held.Load() >= int64(c.ep.limits.MaxHeldTotal)
	c.mu.Unlock()

	switch {
	case draining && !takesRejectionForNoOffset(&in.cmd): // after a timeout, a restarted server would tell C++ the queue's end
		c.answer(in, NewResponse(CodeServiceNotAvailable, "the server is shutting down"), false)
	case !ok:
		c.answer(in, notSupported(in.cmd.Code), false)
	case skipped:
		c.answer(in, noMemory(&in.cmd), false)
	case full:
		c.answer(in, NewResponse(CodeSystemBusy, "[REJECTREQUEST] too many requests are held"), false)
	case c.mayFollowFailedQuery(&in.cmd):
		c.answer(in, NewResponse(CodeServiceNotAvailable, "a consumer's offset query has just failed, and it would skip messages if it began here; try again"), false)
	case inline:
		in.inline = true
		if deferred := c.run(in, handler, false); !deferred {
			*in = inbound{conn: c}
			c.spare = in
		} else {
			c.in.frames, c.in.before = 0, 0 // the peer sends no crowd of long polls: each follows a response
		}
	default:
		c.ep.do(task{in, handler})
		if !pause && !c.unwritten {
			return nil
		}
	}
	return c.afterInline()
}

// admit takes the fixed cost of a request that has been read from the budget. It
// waits for it, and returns false if the connection closes first.
func (c *Conn) admit(in *inbound, cost int64) bool {
	b := &c.ep.requests
	if b.tryTake(cost, &in.token) {
		return true
	}
	c.mu.Lock()
	few := c.mu.inFlight < reserveInFlight
	c.mu.Unlock()
	return few && b.takeReserve(cost) || b.take(cost, &in.token, c.ctx.Done())
}

// noRoomLocked reports whether the connection is at a limit that pauses reading.
func (c *Conn) noRoomLocked() bool {
	return c.mu.inFlight >= c.ep.limits.MaxInFlight || c.mu.out.bytes > c.ep.limits.MaxQueued/4 ||
		c.mu.inFlight > 0 && c.mu.charged > c.ep.limits.MaxRequestTotal/connShare
}

// afterInline writes the answers of inline handlers unless another frame is
// buffered, and waits while the connection has no room. Answers left queued are
// written after the next frame is dispatched, whose own answer may take long.
func (c *Conn) afterInline() error {
	more := c.in.hasFrame()
	c.unwritten = more
	c.mu.Lock()
	defer c.mu.Unlock()
	for !c.mu.closed {
		wait := c.noRoomLocked()
		if (wait || !more || c.mu.out.bytes > maxInlineQueued) && c.becomeWriterLocked() {
			c.mu.Unlock()
			c.writeAll()
			c.mu.Lock()
			continue
		}
		if !wait {
			return nil
		}
		c.mu.room.Wait()
	}
	return c.mu.err
}

// run calls a handler and deals with its result. write says whether this
// goroutine may write it. Another goroutine may be using a request that was deferred.
func (c *Conn) run(in *inbound, h Handler, write bool) (deferred bool) {
	resp, err := c.call(h, &in.cmd)
	switch {
	case err != nil:
		if resp != nil {
			resp.loan.Return()
			resp.mapped.Release()
		}
		c.answer(in, Response(err), write)
	case resp == Later:
		c.hold(in)
		return true
	default:
		c.answer(in, resp, write)
	}
	return false
}

// call calls a handler; a panic becomes an error.
func (c *Conn) call(h Handler, req *Command) (resp *Command, err error) {
	defer func() {
		if p := recover(); p != nil {
			resp, err = nil, c.panicked(req, p)
		}
	}()
	if admit := c.ep.opts.Admit; admit != nil {
		if err := admit(c, req); err != nil {
			req.in.denied = true
			c.tellRefusal(req, err)
			return nil, err
		}
	}
	return h(c.ctx, c, req)
}

// panicked logs the panic of a handler and returns the error for its peer.
func (c *Conn) panicked(req *Command, p any) error {
	c.ep.log.Error("handler panicked", "conn", c.id, "remote", c.RemoteAddr(), "request", RequestName(req.Code),
		"panic", p, "stack", string(debug.Stack()))
	return Errorf(CodeSystemError, "internal error: %v", p)
}

// hold marks a request as deferred, unless it has been answered meanwhile.
func (c *Conn) hold(in *inbound) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if in.state == running && in.loan != nil { // after the end of the connection it may never be answered
		in.loan.Keep(int64(len(in.cmd.Body)))
		in.unwatch = context.AfterFunc(c.ctx, in.loan.Return)
	}
	if in.state != running || c.mu.closed {
		return
	}
	in.state = held
	c.mu.inFlight--
	c.mu.held++
	c.ep.held.Add(1)
	in.charge -= requestCost - heldCost
	c.mu.charged -= requestCost - heldCost
	c.ep.requests.give(requestCost-heldCost, false)
	// A long poll that kept the token would stop all large requests. It moves to the reserve.
	if b := &c.ep.requests; in.token && in.charge <= heldCost+2*smallPart && b.used.Load() <= b.max {
		in.token, c.mu.token = false, false
		b.give(0, true)
	}
	c.mu.room.Signal()
}

// Reply answers a request for which the handler returned Later. It does not wait for
// the peer. The body of resp must not be changed afterwards. A oneway request is
// finished without sending anything. Only the first answer counts; the error of
// further ones is ErrAnswered, that on a closed connection ErrClosed.
func (c *Conn) Reply(req, resp *Command) error { return c.reply(req, resp, true) }

// QueueReply is Reply for a caller that calls Flush soon. Several responses then leave in one write,
// and without a goroutine of their own.
func (c *Conn) QueueReply(req, resp *Command) error { return c.reply(req, resp, false) }

func (c *Conn) reply(req, resp *Command, write bool) error {
	if resp != nil && resp.mapped != nil {
		resp = withCopiedBody(resp)
	}
	if req.in == nil || req.in.conn != c {
		return ErrAnswered
	}
	if resp != nil && resp.release == nil {
		resp = withOwnBody(resp)
	}
	writer, _, err := c.settle(req.in, resp, write)
	if writer {
		go c.writeOnly()
	}
	return err
}

// answer settles a request and, if write is set, writes what is queued.
func (c *Conn) answer(in *inbound, resp *Command, write bool) {
	if resp != nil && resp.mapped != nil {
		if write && c.answerMapped(in, resp) {
			return
		}
		resp = withCopiedBody(resp)
	}
	writer, others, _ := c.settle(in, resp, write)
	if !writer {
		return
	}
	c.ep.wg.Done() // settle counted a writeOnly goroutine, which is not started
	if others {
		// Yielding lets handlers that are about to end add their answers to this write.
		runtime.Gosched()
	}
	c.writeAll()
}

// settle ends a request and queues its answer; nil is none. With write set it may
// make the caller the writer, which must then call writeOnly. others says whether
// handlers of the connection still run.
func (c *Conn) settle(in *inbound, resp *Command, write bool) (writer, others bool, err error) {
	req, code := &in.cmd, CodeSuccess
	var unqueued *base.Loan
	var fault *malformed.Error
	var remark string
	if resp != nil {
		code, unqueued, fault, remark = resp.Code, resp.loan, resp.fault, resp.Remark // resp may be released once it is queued
	}
	if c.withholds(req, resp) {
		c.noteWithheld(req, resp)
		resp = nil
	}
	if resp != nil && req.Code == ReqQueryConsumerOffset {
		resp = c.screenOffsetResponse(req, resp)
	}
	c.mu.Lock()
	switch in.state {
	case answered:
		c.mu.Unlock()
		return false, false, ErrAnswered
	case held:
		c.mu.held--
		if !c.mu.closed {
			c.ep.held.Add(-1)
		}
	default:
		c.mu.inFlight--
	}
	in.state = answered
	in.loan.Return()
	if in.unwatch != nil {
		in.unwatch()
	}
	if c.mu.closed {
		err = ErrClosed
	} else {
		c.unchargeLocked(in)
		if resp != nil && resp.mapped == nil && !req.IsOneway() { // answerMapped writes its response itself
			reply := *resp
			reply.Code = codeForSender(req.Code, req.Version, reply.Code)
			reply.answerTo(req.Opaque, req.Header, req.isFromOldPeer())
			if in.lent && len(reply.Body) > copiedBody { // it may be the request's
				reply.Body = bytes.Clone(reply.Body)
			}
			err = c.queueLocked(&reply)
			unqueued = reply.loan
			c.active.Store(c.ep.clock.Load())
			if writer = write && c.becomeWriterLocked(); writer {
				c.ep.wg.Add(1)
			}
		}
		others = c.mu.inFlight > 0
		c.finishLocked()
		c.mu.room.Signal()
	}
	c.mu.Unlock()
	unqueued.Return()
	if errors.Is(err, ErrSlowReader) {
		c.shut(err)
	}
	if fault != nil {
		c.noteMalformed(req, fault)
	} else if isFailure(code) && !in.denied {
		c.tellRefusal(req, &Error{Code: code, Remark: remark})
	}
	if f := c.ep.opts.Observe; f != nil {
		f(c, req, code, c.ep.now()-in.since)
	}
	return writer, others, err
}

// charge takes n bytes of the request budget for in, whose frame is being read, and
// waits until they are free.
func (c *Conn) charge(in *inbound, n int64) error {
	if in == nil || n == 0 {
		return nil
	}
	had := in.token
	if !c.ep.requests.take(n, &in.token, c.ctx.Done()) {
		return context.Cause(c.ctx)
	}
	if in.token && !had {
		c.tokenSince.Store(c.ep.clock.Load())
		c.frameSince.CompareAndSwap(0, c.ep.clock.Load())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.chargeLocked(in, n, in.token && !had) {
		return c.mu.err
	}
	return nil
}

// chargeLocked notes what was taken, and whether the token came with it, so that
// it is given back with the connection. On a closed one it is given back at
// once.
func (c *Conn) chargeLocked(in *inbound, n int64, token bool) bool {
	if c.mu.closed {
		c.ep.requests.give(n, token)
		return false
	}
	in.charge += n
	c.mu.charged += n
	c.mu.token = c.mu.token || token
	return true
}

// unchargeLocked gives back what in took.
func (c *Conn) unchargeLocked(in *inbound) {
	if !c.mu.closed {
		c.mu.charged -= in.charge
		c.mu.token = c.mu.token && !in.token
		c.ep.requests.give(in.charge, in.token)
	}
	in.charge, in.token = 0, false
}
