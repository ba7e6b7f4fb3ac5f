package remoting

import (
	"io"
)

const (
	minReadBuffer = 4 << 10
	maxReadBuffer = 256 << 10
	// Buffers grow beyond largeReadBuffer only within half of maxReadBuffers.
	largeReadBuffer = 64 << 10

	// smallPart is how much of a frame is read without asking the request
	// budget, and the first piece of memory for a larger part.
	smallPart = 4 << 10
	// A connection is busy after busyFrames frames without a wait. After a read with
	// manyFrames frames, a busy connection waits for crowds; see socket.
	busyFrames = 8
	manyFrames = 24
	// urgentReads is how long Run.MarkUrgent lasts.
	urgentReads = 256
	// A request counts as one more frame for each frameUnit of its body, up to maxFrameUnits.
	frameUnit     = 8 << 10
	maxFrameUnits = 3

	// growth is the factor by which memory for a part of a frame grows
	// while its bytes arrive.
	growth = 4
)

// bodyUnits returns how many more frames a request counts as for its body.
func (h frameHead) bodyUnits() int { return min(h.bodyLen/frameUnit, maxFrameUnits) }

// A frameReader reads frames from a connection. Its buffer grows while the
// peer fills it, so that one read fetches many pipelined requests, and shrinks
// when it does not. It belongs to the goroutine that reads.
type frameReader struct {
	src   io.Reader // see from
	sock  *socket   // reads src, unless nil
	conn  *Conn
	buf   []byte
	r, w  int // buf[r:w] has not been consumed
	spare int // reads in a row that left most of the buffer empty; -1: the last one filled it

	frames  int  // read since the last wait
	before  int  // of those, before the last read
	last    int  // bytes of the last read
	moved   int  // bytes of large parts, up to base.StallBytes
	urgent  int  // reads that will wait for no crowd; see Run.MarkUrgent
	inFrame bool // part of a frame has been consumed, and the rest has to come in time
}

func (f *frameReader) buffered() []byte { return f.buf[f.r:f.w] }

// fill reads until n bytes are buffered; n is at most minReadBuffer or the size of
// the buffer.
func (f *frameReader) fill(n int) error {
	for f.w-f.r < n {
		if rest := f.buffered(); f.resize(n) || f.r > 0 {
			f.r, f.w = 0, copy(f.buf, rest)
		}
		got, err := f.read(f.buf[f.w:], f.w > 0)
		f.w += got
		f.judge()
		if err != nil && f.w-f.r < n {
			if err == io.EOF && (f.inFrame || f.w > f.r) {
				err = io.ErrUnexpectedEOF
			}
			return err
		}
	}
	return nil
}

// read reads once. begun says that part of a frame is in the buffer.
func (f *frameReader) read(p []byte, begun bool) (int, error) {
	c := f.conn
	if (begun || f.inFrame) && c.frameSince.Load() == 0 {
		c.frameSince.Store(c.ep.clock.Load())
	}
	n, err := f.receive(p, begun)
	if n > 0 {
		c.active.Store(c.ep.clock.Load())
	}
	return n, err
}

func (f *frameReader) receive(p []byte, begun bool) (int, error) {
	if f.sock == nil {
		return f.src.Read(p)
	}
	if f.urgent > 0 {
		f.urgent, f.frames, f.before = f.urgent-1, 0, 0
	}
	if f.frames-f.before >= manyFrames {
		f.sock.sawMany(f.last)
	}
	n, waited, err := f.sock.read(p, f.frames >= busyFrames && !begun && !f.inFrame)
	if waited {
		f.frames = 0
	}
	f.before, f.last = f.frames, n
	return n, err
}

// from switches the reader to src.
func (f *frameReader) from(src io.Reader) { f.src, f.sock = src, newSocket(src) }

// resize replaces the buffer by an empty one of at least need bytes if another size
// suits the last reads better, and reports whether it did.
func (f *frameReader) resize(need int) bool {
	size, most := len(f.buf), f.conn.ep.maxReadBuffers
	switch total := &f.conn.ep.readBuffers; {
	case size == 0:
		size = minReadBuffer
	case f.spare < 0 && size < maxReadBuffer:
		if all := total.Add(int64(size)); all > most || size >= largeReadBuffer && all > most/2 {
			total.Add(-int64(size))
			return false
		}
		size *= 2
	case f.spare > size>>10 && size/2 >= max(need, minReadBuffer): // a read per KiB pays for the allocation
		size /= 2
		total.Add(-int64(size))
	default:
		return false
	}
	f.buf, f.spare = make([]byte, size), 0
	return true
}

// judge notes how full a read has made the buffer.
func (f *frameReader) judge() {
	switch {
	case f.w == len(f.buf):
		f.spare = -1
	case f.w < len(f.buf)/4:
		f.spare++
	default:
		f.spare = 0
	}
}

// release gives the buffer back.
func (f *frameReader) release() {
	if extra := len(f.buf) - minReadBuffer; extra > 0 {
		f.conn.ep.readBuffers.Add(-int64(extra))
	}
	f.buf, f.r, f.w = nil, 0, 0
}

// hasFrame reports whether a whole frame is buffered.
func (f *frameReader) hasFrame() bool {
	b := f.buffered()
	if len(b) < prefixLen {
		return false
	}
	h, err := parseHead(b)
	return err != nil || len(b) >= prefixLen+h.headerLen+h.bodyLen
}

// lend returns the next n bytes, which fit into the buffer, as a part of it. They are
// valid until the next read.
func (f *frameReader) lend(n int) ([]byte, error) {
	if err := f.fill(n); err != nil {
		return nil, err
	}
	f.r += n
	return f.buf[f.r-n : f.r : f.r], nil
}

// part reads the next n bytes into memory of their own, which grows with what
// has arrived. Memory beyond smallPart is charged to in; nil is not charged.
func (f *frameReader) part(n int, in *inbound) ([]byte, error) {
	have := min(n, f.w-f.r)
	size := n
	if have < n {
		size = min(n, max(have, smallPart))
	}
	if size > smallPart {
		if err := f.conn.charge(in, int64(size-smallPart)); err != nil {
			return nil, err
		}
	}
	b := make([]byte, size)
	f.r += copy(b, f.buf[f.r:f.r+have])
	for at := have; ; {
		if err := f.readFull(b[at:]); err != nil {
			return nil, err
		}
		if len(b) == n {
			return b, nil
		}
		at = len(b)
		size = min(n, growth*len(b))
		if err := f.conn.charge(in, int64(size-len(b))); err != nil {
			return nil, err
		}
		larger := make([]byte, size)
		copy(larger, b)
		b = larger
	}
}

func (f *frameReader) readFull(p []byte) error {
	for len(p) > 0 {
		n, err := f.read(p, false)
		f.noteMoved(n)
		p = p[n:]
		if err != nil && len(p) > 0 {
			if err == io.EOF {
				err = io.ErrUnexpectedEOF
			}
			return err
		}
	}
	return nil
}

// discard skips the next n bytes.
func (f *frameReader) discard(n int) error {
	for n > 0 {
		have := min(n, f.w-f.r)
		f.r += have
		if n -= have; n == 0 {
			break
		}
		if err := f.fill(1); err != nil {
			return err
		}
	}
	return nil
}
