package grpctransport

import (
	"io"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

const (
	minReadBuffer, maxReadBuffer = 4 << 10, 256 << 10
	// A read buffer is halved after so many reads in a row have left most of it empty.
	shrinkAfter = 64
)

// A reader is the state of the goroutine that reads a connection. Its buffer grows while the peer fills
// it, so that one read fetches many requests, and shrinks when the peer does not.
type reader struct {
	buf   []byte
	r, w  int // buf[r:w] has not been consumed
	spare int // reads in a row that left most of the buffer empty; -1: the last one filled it

	framer  *http2.Framer
	decoder *hpack.Decoder
	block   headerBlock // that is arriving
	taken   int         // bytes of the connection's window that the peer has not been granted again

	scratch int // bytes that framer and decoder have allocated for the largest frame and block so far

	run  []*Call // complete requests for one method, which lie in buf
	lent []*Call // the copy of run that its handler gets
}

func (c *Conn) initReader() {
	in := &c.in
	in.buf = make([]byte, minReadBuffer)
	in.framer = http2.NewFramer(nil, in)
	in.framer.SetMaxReadFrameSize(maxFrameSize)
	in.decoder = hpack.NewDecoder(headerTableSize, c.addField)
	in.decoder.SetMaxStringLength(maxHeaderBlock)
}

// holdScratchLocked counts the buffers of framer and decoder, which grow and never shrink. connCost
// has those for ordinary headers.
func (c *Conn) holdScratchLocked(size int) {
	const ordinary = 1 << 10
	if more := size - ordinary - c.in.scratch; more > 0 {
		c.in.scratch += more
		c.holdLocked(more)
	}
}

func (in *reader) buffered() []byte { return in.buf[in.r:in.w] }

// Read gives the framer what is buffered. The framer is called only when its whole frame is.
func (in *reader) Read(p []byte) (int, error) {
	if in.r == in.w && len(p) > 0 {
		return 0, io.EOF
	}
	n := copy(p, in.buffered())
	in.r += n
	return n, nil
}

// frameSize returns the bytes of the next frame, or those of a frame's header if it has not arrived.
// A frame that is too large counts as its header, which is enough to reject it.
func (in *reader) frameSize() int {
	if b := in.buffered(); len(b) >= frameHeaderSize {
		if n := int(b[0])<<16 | int(b[1])<<8 | int(b[2]); n <= maxFrameSize {
			return frameHeaderSize + n
		}
	}
	return frameHeaderSize
}

// readFrames serves the frames of each read, and then writes what they have caused.
func (c *Conn) readFrames() error {
	for {
		c.Cork()
		var err error
		for err == nil && c.in.frameSize() <= len(c.in.buffered()) {
			err = c.readFrame()
		}
		c.serveRun()
		c.Uncork()
		if err != nil {
			return err
		}
		c.awaitWritten(maxUnwritten)
		if err := c.fill(); err != nil {
			return err
		}
	}
}

// fill reads once. No request may lie in the buffer any more.
func (c *Conn) fill() error {
	in := &c.in
	rest, grown := in.buffered(), c.nextBufferSize()-len(in.buf)
	if grown != 0 {
		in.buf, in.spare = make([]byte, len(in.buf)+grown), 0
		c.mu.Lock()
		c.holdLocked(grown)
		c.mu.Unlock()
		c.server.shed()
	}
	in.r, in.w = 0, copy(in.buf, rest)
	n, err := c.nc.Read(in.buf[in.w:])
	if n == 0 {
		return err
	}
	in.w += n
	switch {
	case in.w == len(in.buf):
		in.spare = -1
	case in.w < len(in.buf)/4:
		in.spare = max(in.spare, 0) + 1
	default:
		in.spare = 0
	}
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.heard, c.probed = now, false
	return nil
}

func (c *Conn) nextBufferSize() int {
	in := &c.in
	size := len(in.buf)
	switch {
	case in.frameSize() > size:
		return 2 * maxFrameSize
	case in.spare < 0 && size < maxReadBuffer && c.server.memory.isPlentiful():
		return 2 * size
	case in.spare >= shrinkAfter && size/2 >= max(in.frameSize(), minReadBuffer):
		return size / 2
	}
	return size
}
