package grpctransport

import (
	"bytes"
	"encoding/binary"
	"io"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"

	"github.com/gantrymq/gantry/internal/base"
)

// prefixSize is the size of what comes before a message.
const prefixSize = 5

// A request is what the peer sends on a stream.
//
// The stream's window bounds data. Only Recv widens it, to the size of a message for which it has a loan.
type request struct {
	message []byte // the complete request of a method that is not Duplex
	inPlace bool   // message lies in the read buffer
	large   bool   // the message is above base.LargeRequest, so a worker reads it
	fault   error  // why the call is rejected
	ended   bool   // the peer has sent all
	length  int64  // what content-length still promises; -1 without that header

	data   []byte // what has arrived and has not been taken, with the prefixes
	taken  int    // bytes of the array of data that lie before it
	window int    // what the peer may still send
	wanted int    // the size of the message that is arriving, with its prefix; 0 unless it may arrive
	skip   int    // bytes that are dropped when they arrive

	held    int        // bytes that the connection holds for data or message
	last    int        // the size of the message that Recv has returned last, unless that has a loan
	loan    *base.Loan // for the message that is arriving or was taken last
	watch   *base.Watch
	arrived chan struct{} // wakes Recv

	pace pace
}

func (r *request) signal() {
	if r.arrived != nil {
		base.Signal(r.arrived)
	}
}

// Request returns the message of a call whose method is not Duplex. It is valid until the call is
// finished; in a run, only until ServeRun returns, unless it is kept.
func (c *Call) Request() []byte { return c.in.message }

// parsePrefix returns the size of the message at the start of data, with its prefix.
func parsePrefix(data []byte) (size int, err error) {
	switch n := binary.BigEndian.Uint32(data[1:]); {
	case data[0] != 0:
		return 0, errCompressed
	case n > MaxRequestSize:
		return 0, Errorf(codes.ResourceExhausted, "the request has %d bytes, at most %d", n, MaxRequestSize)
	default:
		return prefixSize + int(n), nil
	}
}

func isLarge(size int) bool { return size-prefixSize > base.LargeRequest }

// receiveLocked takes bytes of the peer, which lie in the read buffer. It returns the call if that has
// become ready for its handler.
func (c *Call) receiveLocked(data []byte, ends bool) *Call {
	r := &c.in
	r.ended = ends
	if r.length >= 0 {
		r.length -= int64(len(data))
		if r.length < 0 || ends && r.length > 0 {
			c.conn.streamErrorLocked(c.id, http2.ErrCodeProtocol)
			return nil
		}
	}
	switch {
	case c.rejection != nil && (ends || c.rejection.atOnce) && !c.finished:
		c.rejectLocked()
		return nil
	case c.isUnreadLocked():
		c.grantLocked()
		return nil
	case ends && len(r.data) == 0 && c.awaitsMessage(): // the usual case: one frame has the whole request
		c.startIfReadyLocked(data)
		r.inPlace = r.message != nil
		return c
	}
	c.appendLocked(data)
	ready := !c.started && c.startIfReadyLocked(r.data)
	c.updatePaceLocked()
	c.grantLocked()
	r.signal()
	if ready {
		return c
	}
	return nil
}

// isUnreadLocked reports whether nobody is going to read the rest of the request.
func (c *Call) isUnreadLocked() bool { return c.rejection != nil || c.finished || c.in.fault != nil }

func (c *Call) awaitsMessage() bool { return !c.started && c.method != nil && !c.method.Duplex }

// startIfReadyLocked reports whether the call can be served or rejected, given all its bytes so far.
func (c *Call) startIfReadyLocked(data []byte) bool {
	r := &c.in
	switch {
	case c.method == nil:
		r.fault = ErrUnknownMethod
	case c.method.Duplex:
	case len(data) < prefixSize && !r.ended:
		return false
	case len(data) < prefixSize:
		r.fault = errShortRequest
	default:
		var size int
		switch size, r.fault = parsePrefix(data); {
		case r.fault != nil:
		case len(data) < size && r.ended:
			r.fault = errShortRequest
		case len(data) < size && !r.pace.admitted:
			c.joinLineLocked(size)
			return false
		case isLarge(size):
			c.startLargeLocked()
		case len(data) > size:
			r.fault = errLongRequest
		case !r.ended:
			r.wanted = size
			return false
		default:
			r.message = data[prefixSize:size:size]
		}
	}
	c.started = true
	return true
}

// startLargeLocked readies a call for serveLarge.
func (c *Call) startLargeLocked() {
	c.started, c.in.large = true, true
	c.addCostLocked(workerCost)
}

// appendLocked keeps bytes. Memory grows with what has arrived, not with what was announced.
func (c *Call) appendLocked(data []byte) {
	r := &c.in
	r.watch.Moved(len(data))
	skipped := min(r.skip, len(data))
	r.skip, data = r.skip-skipped, data[skipped:]
	if need := len(r.data) + len(data); need > cap(r.data) {
		size := max(need, min(2*len(r.data), need+r.window))
		if r.wanted >= need {
			size = min(4*need, r.wanted)
		}
		r.data, r.taken = append(make([]byte, 0, size), r.data...), 0
	}
	r.data = append(r.data, data...)
	c.countDataLocked()
}

// countDataLocked makes the connection hold the part of data that no loan covers.
func (c *Call) countDataLocked() {
	n := max(c.in.taken, c.in.last) + cap(c.in.data)
	if c.in.loan != nil {
		n = max(n-c.in.wanted, 0)
	}
	c.holdRequestLocked(n)
}

func (c *Call) holdRequestLocked(n int) {
	c.conn.holdForCallLocked(n - c.in.held)
	c.in.held = n
}

// grantLocked widens the peer's window, when half of it is used or the message needs more.
func (c *Call) grantLocked() {
	r := &c.in
	if r.ended || c.closed || c.awaitsAdmissionLocked() {
		return
	}
	window := r.window - c.conn.narrowedByLocked() // as the peer sees it
	usual := c.conn.server.memory.window
	most := usual
	if r.wanted > 0 {
		most = max(usual, r.wanted+maxFrameSize) // the rest is for padding
	}
	more := most - len(r.data) - window
	needsMore := more > 0 && len(r.data)+window < r.wanted
	if more >= usual/2 || needsMore {
		r.window += more
		c.conn.queueWindowLocked(c.id, more)
	}
}

// awaitsAdmissionLocked reports whether the request has to do with its first window for now; see pacing.go.
func (c *Call) awaitsAdmissionLocked() bool {
	if c.isUnreadLocked() || c.in.pace.admitted {
		return false
	}
	sizeIsUnknown := c.awaitsMessage() && len(c.in.data) < prefixSize && c.conn.narrowed
	return c.in.pace.place != nil || sizeIsUnknown
}

// Keep takes the request of a call in a run out of the read buffer. What Request has returned before
// still points there.
func (c *Call) Keep() {
	c.conn.mu.Lock()
	defer c.conn.mu.Unlock()
	c.keepLocked()
}

func (c *Call) keepLocked() {
	if r := &c.in; r.inPlace {
		r.message, r.inPlace = bytes.Clone(r.message), false
		c.holdRequestLocked(cap(r.message))
	}
}

func (c *Call) dropRequestLocked() {
	r := &c.in
	c.leavePacerLocked()
	r.watch.Stop()
	r.loan.Return()
	r.message, r.data, r.loan, r.watch = nil, nil, nil, nil
	r.wanted, r.taken, r.last = 0, 0, 0
	c.holdRequestLocked(0)
	r.signal()
}

// Recv waits for the next message of a Duplex call. A large one has a loan until the next Recv or the
// end of the call. The error is io.EOF after the last message, base.ErrNoMemory for a message that was
// skipped, or an Error. Only one goroutine may call Recv.
func (c *Call) Recv() ([]byte, error) {
	r, conn := &c.in, c.conn
	conn.mu.Lock()
	defer conn.unlockAndFlush()
	r.loan.Return()
	r.loan, r.last = nil, 0
	c.countDataLocked()
	if err := c.awaitDataLocked(prefixSize); err != nil {
		return nil, err
	}
	size, err := parsePrefix(r.data)
	switch {
	case err != nil:
	case r.ended && len(r.data) < size:
		err = errShortRequest
	case isLarge(size):
		err = c.borrowLocked(size)
	}
	if err != nil {
		return nil, err
	}
	r.wanted = size
	c.countDataLocked()
	c.grantLocked()
	if err := c.awaitDataLocked(size); err != nil {
		return nil, err
	}
	message := r.data[prefixSize:size:size]
	r.watch.Stop()
	r.watch, r.wanted = nil, 0
	if r.loan == nil {
		r.last = size
	}
	c.takeLocked(size)
	return message, nil
}

// borrowLocked gets the loan for a message, or has the message skipped. It releases the lock meanwhile.
func (c *Call) borrowLocked(size int) error {
	r := &c.in
	c.conn.unlockAndFlush()
	loan, err := c.Borrow(base.Copies * int64(size))
	c.conn.mu.Lock()
	switch {
	case c.aborted || c.finished:
		loan.Return()
		return ErrAborted
	case err != nil:
		r.skip = max(size-len(r.data), 0)
		c.takeLocked(min(size, len(r.data)))
		return err
	}
	r.loan, r.watch = loan, c.conn.watchStall()
	return nil
}

// takeLocked removes the first n bytes of data, and lets the peer send more. The rest moves only when it
// is the smaller part of its array. Otherwise a window full of empty messages would be copied for each.
func (c *Call) takeLocked(n int) {
	r := &c.in
	r.data, r.taken = r.data[n:], r.taken+n
	if len(r.data) <= r.taken {
		r.data, r.taken = append([]byte(nil), r.data...), 0
	}
	c.countDataLocked()
	c.grantLocked()
}

// awaitDataLocked waits until data has n bytes. It releases the lock meanwhile.
func (c *Call) awaitDataLocked(n int) error {
	r := &c.in
	for {
		switch {
		case c.aborted || c.finished:
			return ErrAborted
		case len(r.data) >= n:
			return nil
		case r.ended && len(r.data)+r.skip == 0:
			return io.EOF
		case r.ended:
			return errShortRequest
		case r.arrived == nil:
			r.arrived = make(chan struct{}, 1)
		}
		c.conn.unlockAndFlush()
		<-r.arrived
		c.conn.mu.Lock()
	}
}

// awaitEnd waits for the end of the peer's stream, after its only message. A peer that withholds the
// end keeps the loan, so it is watched like one that stalls within the message.
func (c *Call) awaitEnd() error {
	c.conn.mu.Lock()
	defer c.conn.mu.Unlock()
	if c.in.loan != nil && !c.in.ended {
		defer c.conn.watchStall().Stop()
	}
	switch err := c.awaitDataLocked(1); err {
	case nil:
		return errLongRequest
	case io.EOF:
		return nil
	default:
		return err
	}
}
