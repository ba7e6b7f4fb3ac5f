package remoting

import (
	"bytes"
	"errors"

	"github.com/gantrymq/gantry/internal/base"
)

// This file writes a response whose body lies in a mapped file. Such a body never waits in the queue
// of a connection, where a slow peer would pin its file. The goroutine that answers offers it to the
// socket once, copies what the socket does not take, and releases it.

// errBodyLost is the error for a mapped body with a page that the disk or the file no longer has.
var errBodyLost = errors.New("the body of a response cannot be read from its file")

// TakesMapped reports whether a mapped body can leave the connection without a copy. That takes a
// socket on Linux, without TLS.
func (c *Conn) TakesMapped() bool { return c.in.sock != nil }

// SetMapped gives a response without a Body the body m, unless m is nil. The connection releases m
// without waiting for the peer. Only this module can call it.
func (c *Command) SetMapped(m *base.Mapped) { c.mapped = m }

// withCopiedBody returns the response that stands in for resp, and releases its mapped body.
func withCopiedBody(resp *Command) *Command {
	buf := base.GetBufferFor(resp.mapped.Len())
	var ok bool
	buf.B, ok = resp.mapped.AppendTo(buf.B, 0)
	resp.mapped.Release()
	if !ok {
		buf.Release()
		resp.loan.Return()
		return Response(errBodyLost)
	}
	own := *resp
	own.Body, own.release, own.mapped = buf.B, buf.Release, nil
	return &own
}

// answerMapped is answer for a response with a mapped body. It reports false, and has done nothing,
// if the response has to take its turn in the queue.
func (c *Conn) answerMapped(in *inbound, resp *Command) bool {
	if !c.TakesMapped() || in.cmd.IsOneway() {
		return false
	}
	body, reply := resp.mapped, *resp
	reply.answerTo(in.cmd.Opaque, in.cmd.Header, in.cmd.isFromOldPeer())
	out, ok := c.beginMapped(&reply)
	if !ok {
		return false
	}
	head := *out.tail
	n := len(head) + body.Len() // a frame that is dropped counts as written
	_, _, dropped := c.settle(in, &reply, false)
	var err error
	if dropped == nil {
		n, err = c.writeMapped(&out, head, body)
	}
	body.Release()
	if err != nil { // a part of the frame may have left, so nothing can follow it
		c.shut(err)
	}
	c.continueWrite(out, n)
	return true
}

// beginMapped makes the caller the writer, if nothing has to be written before reply and no limit
// rejects it. The whole frame then counts as queued, and the result has its head as the tail.
func (c *Conn) beginMapped(reply *Command) (out outQueue, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	q := &c.mu.out
	if c.mu.closed || c.mu.writing || q.bytes > 0 {
		return out, false
	}
	if q.tail == nil {
		q.tail = outBuffers.Get().(*[]byte)
	}
	head, err := appendHead(*q.tail, reply)
	n := int64(len(head) + reply.mapped.Len())
	if err != nil || c.ep.queued.Load()+n > c.ep.limits.MaxQueuedTotal {
		return out, false
	}
	q.bytes = n
	c.ep.queued.Add(n)
	c.keepLoanLocked(reply)
	c.mu.writing = true
	c.ep.wg.Add(1)
	out = c.takeQueuedLocked()
	*out.tail = head
	return out, true
}

// writeMapped offers a frame to the socket, and gives out a copy of what is left.
func (c *Conn) writeMapped(out *outQueue, head []byte, body *base.Mapped) (n int, err error) {
	n, err = c.in.sock.tryWriteAll(head, body.Pieces())
	left := len(head) + body.Len() - n
	if err != nil || left == 0 {
		return n, err
	}
	buf := base.GetBufferFor(left)
	rest, ok := body.AppendTo(append(buf.B, head[min(n, len(head)):]...), max(n-len(head), 0))
	buf.B = rest
	switch {
	case !ok:
		buf.Release()
		return n, errBodyLost
	case c.wastesMemory(rest):
		rest = bytes.Clone(rest)
		buf.Release()
	default:
		out.releases = append(out.releases, buf.Release)
	}
	out.pieces = append(out.pieces, rest)
	return n, nil
}
