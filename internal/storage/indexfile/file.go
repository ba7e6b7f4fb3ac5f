package indexfile

import (
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// file is one index file as readers see it.
type file struct {
	fs   vfs.FS
	path string
	name string
	geo  Geometry

	// The header. The writer stores count last: a reader that loads it first
	// finds all entries below it in the file and the other fields at least as
	// new. begin* are set once, before count exceeds 1, or by a truncation.
	count     atomic.Int32
	beginTime atomic.Int64
	endTime   atomic.Int64
	beginPhy  atomic.Int64
	endPhy    atomic.Int64

	sealed   atomic.Bool // full, and a newer file exists: slots do not change
	reported atomic.Bool // corruption was reported

	// Under Index.mu; readers do not need them.
	slotCount int32
	size      int64

	handle handle
}

func (f *file) setHeader(h Header) {
	f.beginTime.Store(h.BeginTime)
	f.beginPhy.Store(int64(h.BeginPhy))
	f.endTime.Store(h.EndTime)
	f.endPhy.Store(int64(h.EndPhy))
	f.slotCount = h.SlotCount
	f.count.Store(h.Count)
}

// header is exact only under Index.mu.
func (f *file) header() Header {
	return Header{
		Count:     f.count.Load(),
		BeginTime: f.beginTime.Load(),
		EndTime:   f.endTime.Load(),
		BeginPhy:  message.PhysicalOffset(f.beginPhy.Load()),
		EndPhy:    message.PhysicalOffset(f.endPhy.Load()),
		SlotCount: f.slotCount,
	}
}

func (f *file) full() bool { return f.count.Load() >= f.geo.Entries }
