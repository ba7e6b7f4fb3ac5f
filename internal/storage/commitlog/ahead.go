package commitlog

import (
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/storage/readahead"
	"github.com/gantrymq/gantry/message"
)

// The bounds of the memory for records that are read ahead.
const minAheadMemory, maxAheadMemory = 4 << 20, 64 << 20

func (l *Log) newAhead() *readahead.Reader {
	memory := min(max(l.opts.AheadMemory, minAheadMemory), maxAheadMemory)
	return readahead.New(readahead.Env{Read: l.readUpTo, IsCached: l.isCached, IsQuick: l.isQuick, Memory: memory, Exact: l.opts.RandomAccess})
}

// Ahead returns the reader to which a loop names its next records. ReadRecord and Pass.Copy use
// what it has read.
func (l *Log) Ahead() *readahead.Reader { return l.ahead }

// readUpTo is Read for as much of p as the log has.
func (l *Log) readUpTo(phy message.PhysicalOffset, p []byte) ([]byte, error) {
	p = p[:max(min(int64(len(p)), int64(l.Confirmed()-phy)), 0)]
	return p, l.Read(phy, p)
}

// isCached reports whether reading a range is known not to wait for the disk. That includes a
// range that the log does not have.
func (l *Log) isCached(phy message.PhysicalOffset, n int) bool {
	f, err := l.find(phy, n)
	return err != nil || f.IsCached(int64(phy)-f.Start(), int64(n))
}

func (l *Log) isQuick(phy message.PhysicalOffset) bool {
	f, err := l.find(phy, 1)
	return err == nil && f.IsQuick()
}

// useAhead copies rec, which was read ahead at phy, into buf or a larger buffer, and makes v its
// view. It returns false if rec is not valid, or if retention or a cut has removed it since. The
// caller then reads the log, which gives the error.
func (l *Log) useAhead(v *message.View, rec []byte, phy message.PhysicalOffset, buf []byte, check message.CheckOptions) ([]byte, bool) {
	if f, err := l.find(phy, len(rec)); err != nil || int64(phy)+int64(len(rec)) > f.End() {
		return buf, false
	}
	buf = append(buf[:0], rec...)
	return buf, logwalk.Check(v, buf, int64(phy), check) == nil
}
