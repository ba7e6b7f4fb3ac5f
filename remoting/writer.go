package remoting

import (
	"bytes"
	"errors"
	"net"
	"sync"

	"github.com/gantrymq/gantry/internal/base"
)

const (
	// copiedBody is the largest body that is copied behind its header. Larger ones are
	// written in place.
	copiedBody = 8 << 10
	// maxPiece bounds the bytes handed to one system call, so that progress
	// on a slow connection can be seen.
	maxPiece = base.StallBytes
	// maxInlineQueued is how many bytes of inline answers force a write while further
	// requests are buffered.
	maxInlineQueued = 64 << 10
	// While more than maxLentQueued bytes wait on all connections, a reusable body with
	// much spare capacity is copied: the limits count only its length.
	maxLentQueued = 1 << 20
)

// An outQueue is what waits to be written, in order.
type outQueue struct {
	pieces   [][]byte
	tail     *[]byte      // from outBuffers; small frames gather here
	filled   []*[]byte    // earlier tails, which are among pieces
	bytes    int64        // waiting, with what is being written
	releases []func()     // of the bodies among pieces; see Command.SetRelease
	loans    []*base.Loan // of the bodies; see Command.SetLoan
}

// outBuffers are buffers for small frames. Idle connections have none.
var outBuffers = sync.Pool{New: func() any { b := make([]byte, 0, minReadBuffer); return &b }}

const (
	// A tail of fullTail bytes is followed by another. One that grew to megabytes would be copied
	// again and again under the connection's lock, and then be garbage.
	fullTail = 96 << 10
	// maxKeptBuffer bounds buffers that return to the pool.
	maxKeptBuffer = 256 << 10
)

// recycle returns a buffer, which may be nil, to outBuffers.
func recycle(b *[]byte) {
	if b != nil && cap(*b) <= maxKeptBuffer {
		*b = (*b)[:0]
		outBuffers.Put(b)
	}
}

// queueLocked appends a frame. The errors are ErrTooLarge and ErrBusy, with
// nothing queued, and ErrSlowReader, on which the connection has to be closed.
func (c *Conn) queueLocked(cmd *Command) error {
	q := &c.mu.out
	if q.tail != nil && len(*q.tail) >= fullTail {
		q.endTail()
	}
	if q.tail == nil {
		q.tail = outBuffers.Get().(*[]byte)
	}
	before := len(*q.tail)
	b, err := appendHead(*q.tail, cmd)
	if errors.Is(err, ErrTooLarge) && cmd.IsResponse() {
		// The peer waits for an answer, so it gets an error instead.
		tooLarge := NewResponse(CodeSystemError, err.Error())
		tooLarge.Opaque, tooLarge.Flag, tooLarge.Header, tooLarge.Language = cmd.Opaque, cmd.Flag, cmd.Header, cmd.Language
		cmd = tooLarge
		b, err = appendHead(*q.tail, cmd)
	}
	if err != nil {
		return err
	}
	n := int64(len(b) - before + len(cmd.Body))
	full := c.ep.queued.Load()+n > c.ep.limits.MaxQueuedTotal
	switch {
	case q.bytes > 0 && q.bytes+n > c.ep.limits.MaxQueued, q.bytes > copiedBody && full:
		// Over the total limit, a connection that already has more than copiedBody
		// queued is closed. Less may be in a write to a healthy peer that is about to
		// return.
		*q.tail = b[:before]
		return ErrSlowReader
	case full && n > copiedBody && !cmd.IsResponse():
		*q.tail = b[:before]
		return ErrBusy
	case full && n > copiedBody:
		// Otherwise each connection could have one long answer waiting.
		*q.tail = b[:before]
		busy := NewResponse(CodeSystemBusy, "too many bytes wait to be written")
		busy.Opaque, busy.Flag, busy.Header = cmd.Opaque, cmd.Flag, cmd.Header
		return c.queueLocked(busy)
	}
	q.bytes += n
	c.ep.queued.Add(n)
	c.keepLoanLocked(cmd)
	switch {
	case len(cmd.Body) <= copiedBody:
		*q.tail = append(b, cmd.Body...)
	case cmd.release == nil:
		q.addLarge(b, cmd.Body)
	case c.wastesMemory(cmd.Body):
		q.addLarge(b, bytes.Clone(cmd.Body))
	default:
		q.addLarge(b, cmd.Body)
		q.releases = append(q.releases, cmd.release)
		return nil
	}
	if cmd.release != nil {
		cmd.release()
	}
	return nil
}

// wastesMemory reports whether a reusable body has to be copied before it waits; see maxLentQueued.
func (c *Conn) wastesMemory(body []byte) bool {
	return cap(body) > 2*len(body) && c.ep.queued.Load() > maxLentQueued
}

// withOwnBody copies a body that would be written in place and may be part of a read
// buffer: an inline handler can pass its request's body on to any connection.
func withOwnBody(cmd *Command) *Command {
	if n := len(cmd.Body); n <= copiedBody || n > maxReadBuffer {
		return cmd
	}
	own := *cmd
	own.Body = bytes.Clone(cmd.Body)
	return &own
}

// addLarge queues a body in place. head is the tail with the body's header appended.
func (q *outQueue) addLarge(head, body []byte) {
	*q.tail = head
	q.endTail()
	q.pieces = append(q.pieces, body)
}

// endTail makes the tail a piece. The limits count only the length of a piece, so the bytes of a
// tail that is mostly empty are copied, and its buffer stays for the next frames.
func (q *outQueue) endTail() {
	b := *q.tail
	if len(b) < cap(b)/3 {
		q.pieces, *q.tail = append(q.pieces, bytes.Clone(b)), b[:0]
		return
	}
	q.pieces, q.filled, q.tail = append(q.pieces, b), append(q.filled, q.tail), nil
}

// becomeWriterLocked reports whether bytes are queued and no goroutine is writing.
// If so, the caller has to call writeAll.
func (c *Conn) becomeWriterLocked() bool {
	if c.mu.out.bytes == 0 || c.mu.writing || c.mu.closed {
		return false
	}
	c.mu.writing = true
	return true
}

// writeOnly is writeAll on a goroutine of its own, counted in endpoint.wg.
func (c *Conn) writeOnly() {
	defer c.ep.wg.Done()
	c.writeAll()
}

// Flush writes what QueueReply has queued, as far as the socket takes it at once. It leaves the rest
// to another goroutine, and so never waits for the peer.
func (c *Conn) Flush() {
	c.mu.Lock()
	if !c.becomeWriterLocked() {
		c.mu.Unlock()
		return
	}
	c.ep.wg.Add(1)
	out := c.takeQueuedLocked()
	c.mu.Unlock()
	n, err := c.in.sock.tryWrite(out.pieces)
	if out.pieces = skipBytes(out.pieces, n); len(out.pieces) > 0 && err == nil {
		go c.continueWrite(out, n)
		return
	}
	c.endWrite(&out, err)
	c.mu.Lock()
	c.wroteLocked(n)
	c.mu.writing = false
	more := c.becomeWriterLocked()
	c.finishLocked()
	c.mu.Unlock()
	if more {
		go c.writeOnly()
	} else {
		c.ep.wg.Done()
	}
}

// continueWrite is writeOnly after a write that did not wait, and has written n bytes.
func (c *Conn) continueWrite(out outQueue, n int) {
	n, err := c.writePieces(out.pieces, n)
	c.endWrite(&out, err)
	c.wrote(n)
	c.writeOnly()
}

// writeAll writes until nothing is queued.
func (c *Conn) writeAll() {
	c.mu.Lock()
	for !c.mu.closed && c.mu.out.bytes > 0 {
		out := c.takeQueuedLocked()
		c.mu.Unlock()
		n, err := c.in.sock.tryWrite(out.pieces)
		if err == nil {
			n, err = c.writePieces(skipBytes(out.pieces, n), n)
		}
		c.endWrite(&out, err)
		c.mu.Lock()
		c.wroteLocked(n)
	}
	c.mu.writing = false
	c.finishLocked()
	c.mu.Unlock()
}

// takeQueuedLocked gives the writer all that is queued. The tail is the last of the result's pieces.
func (c *Conn) takeQueuedLocked() outQueue {
	out := c.mu.out
	c.mu.out = outQueue{bytes: out.bytes}
	if out.pieces == nil {
		out.pieces = c.onePiece[:0]
	}
	if out.tail != nil && len(*out.tail) > 0 {
		out.pieces = append(out.pieces, *out.tail)
	}
	return out
}

// endWrite gives back the memory of what was written, or has failed with err.
func (c *Conn) endWrite(out *outQueue, err error) {
	c.onePiece[0] = nil
	c.writeSince.Store(0)
	for _, release := range out.releases {
		release()
	}
	c.returnLoans(out.loans)
	recycle(out.tail)
	for _, b := range out.filled {
		recycle(b)
	}
	if err != nil {
		c.shut(err)
	}
	c.active.Store(c.ep.clock.Load())
}

// writePieces writes pieces, several small ones at a time. n, and its result, are the bytes that
// were written and not yet counted.
func (c *Conn) writePieces(pieces [][]byte, n int) (_ int, err error) {
	for len(pieces) > 0 && err == nil {
		c.wrote(n)
		k, size := 0, 0
		for k < len(pieces) && size+len(pieces[k]) <= maxPiece {
			size += len(pieces[k])
			k++
		}
		if k <= 1 {
			n, err = c.writePiece(pieces[0])
			pieces = pieces[1:]
			continue
		}
		c.writeSince.Store(c.ep.clock.Load())
		bufs := net.Buffers(pieces[:k])
		_, err = bufs.WriteTo(c.nc)
		n = size
		pieces = pieces[k:]
	}
	return n, err
}

// skipBytes cuts the first n bytes off pieces.
func skipBytes(pieces [][]byte, n int) [][]byte {
	for i, p := range pieces {
		if n < len(p) {
			pieces[i] = p[n:]
			return pieces[i:]
		}
		n -= len(p)
	}
	return nil
}

// writePiece writes one piece in portions.
func (c *Conn) writePiece(b []byte) (n int, err error) {
	for len(b) > 0 && err == nil {
		c.wrote(n)
		n = min(len(b), maxPiece)
		c.writeSince.Store(c.ep.clock.Load())
		_, err = c.nc.Write(b[:n])
		b = b[n:]
	}
	return n, err
}

// wrote counts n bytes as written.
func (c *Conn) wrote(n int) {
	if n == 0 {
		return
	}
	c.active.Store(c.ep.clock.Load())
	c.mu.Lock()
	c.wroteLocked(n)
	c.mu.Unlock()
}

func (c *Conn) wroteLocked(n int) {
	if !c.mu.closed {
		c.mu.out.bytes -= int64(n)
		c.ep.queued.Add(-int64(n))
		c.mu.room.Signal()
	}
}
