package vfs

import (
	"math"
	"os"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// Reading ahead suits a slave, or a group that reads all queues of the only busy topic:
// they use every byte, and small requests would waste the disk's operations. For the
// consumer of one queue among many it wastes the bandwidth instead. The kernel cannot
// tell these apart, so it is told to read exactly, and reading ahead has to be earned.
const (
	// aheadPerUsed bytes may be read ahead for each byte that was read ahead and then
	// used. Reading ahead thus goes on while half of it is used.
	aheadPerUsed = 2
	// One byte may be read ahead on trial for missedPerTrial bytes that were not cached.
	missedPerTrial = 16
	// firstCreditShare is the share of a file that may be read ahead at first.
	firstCreditShare = 1024

	aheadChunks  = 4  // how far reading ahead reaches
	creditChunks = 16 // bounds what is wasted when the readers change
	// adviceStep is the least that Linux reads for one advice, whatever the device.
	adviceStep = 128 << 10
)

// coldReader reads the pages of a mapping that are not in the page cache. It has a
// descriptor only while it is in use, because a store maps thousands of files.
type coldReader struct {
	credit atomic.Int64 // bytes that may be read ahead
	exact  atomic.Bool  // NoReadAhead was advised
	pace   pace

	mu       sync.Mutex
	identity os.FileInfo // of the mapped file
	file     *osFile     // nil: closed
	used     bool        // since the last closeIfIdle
}

// readCold fills p by pread, and reports whether it could. If not, the mapping has to
// be read: it outlives the name of the file, and knows the error of a bad page.
func (m *mapping) readCold(p []byte, off int64) bool {
	f := m.disk.open(m.name)
	if f == nil {
		return false
	}
	m.expireLater()
	if !m.disk.exact.Load() {
		m.fillShared(f, off, int64(len(p)))
		m.disk.earn(int64(len(p)) / missedPerTrial)
		// A chunk that is more than half read could not earn what it costs, so the next one is the first.
		m.readAhead(f, uint64((off+int64(len(p))-1+1<<chunkShift/2)>>chunkShift))
	}
	turnover.Add(max(int64(len(p)), 1<<pageShift))
	return f.preadPaced(p, off, &m.disk.pace) == len(p)
}

// IsQuick implements the function of that name.
func (m *mapping) IsQuick() bool { return m.disk.pace.isQuick() }

// readAhead starts to read the chunks from first on, as far as the credit lasts.
func (m *mapping) readAhead(f *osFile, first uint64) {
	size := int64(1) << chunkShift
	last := min(first+aheadChunks, uint64(len(m.data)-1)>>chunkShift)
	for chunk := first; chunk <= last && m.disk.credit.Load() >= size; chunk++ {
		r, bit := m.regionOf(chunk), uint64(1)<<(chunk%regionChunks)
		if r.ahead.Load()&bit != 0 || m.hasPages(r, chunk, math.MaxUint64) || r.ahead.Or(bit)&bit != 0 {
			continue
		}
		m.disk.credit.Add(-size)
		adviseChunk(f, chunk)
	}
}

func adviseChunk(f *osFile, chunk uint64) {
	size := int64(1) << chunkShift
	turnover.Add(size)
	for at := int64(0); at < size; at += adviceStep {
		fadvise(f, int64(chunk)*size+at, adviceStep, unix.FADV_WILLNEED)
	}
}

// fadvise gives a hint, whose failure changes no result.
func fadvise(f *osFile, off, n int64, advice int) {
	_ = f.control(func(fd int) error { return unix.Fadvise(fd, off, n, advice) })
}

func (c *coldReader) earn(n int64) {
	if room := creditChunks<<chunkShift - c.credit.Load(); room > 0 {
		c.credit.Add(min(n, room))
	}
}

// open returns the descriptor, or nil if name does not lead to the mapped file.
func (c *coldReader) open(name string) *osFile {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.used = true
	if c.file != nil {
		return c.file
	}
	f, err := openOS(name, os.O_RDONLY|nonBlock, 0)
	if err != nil {
		return nil
	}
	if now, err := f.Stat(); err != nil || !os.SameFile(now, c.identity) {
		f.Close()
		return nil
	}
	c.file = newOSFile(f, name, false)
	fadvise(c.file, 0, 0, unix.FADV_RANDOM)
	return c.file
}

// closeIfIdle closes the descriptor unless it was used since the last call, and reports
// whether it is still open. A read that is under way finishes first.
func (c *coldReader) closeIfIdle() (open bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.used {
		c.closeLocked()
	}
	c.used = false
	return c.file != nil
}

func (c *coldReader) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closeLocked()
}

func (c *coldReader) closeLocked() {
	if c.file != nil {
		c.file.Close() // opened for reading: nothing can be lost
		c.file = nil
	}
}
