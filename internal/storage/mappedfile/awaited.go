package mappedfile

import "github.com/gantrymq/gantry/internal/vfs"

// This file is how a queue is written while its writers wait for each sync.
//
// The first write to a reserved block changes the file system's own records. A sync of such blocks takes
// three requests to the disk in a row on ext4, and a sync of blocks that were written before takes one. So
// the allocator has zeros written ahead of the writer, and only one sync in each step pays for the records.
//
// The appends are positional then. A store through the mapping would fault after every sync, and would
// make a whole page dirty, which can be 2 MiB.
const (
	zeroStep = 1 << 20
	zeroLead = 4 << 20
	// Zeroing doubles the bytes for the disk. While syncs are this long on average, that costs more time
	// than the requests that it saves.
	longSync = 128 << 10
)

// SetAwaited says whether writers wait for the sync of what they append. It may be called at any time.
func (q *Queue) SetAwaited(awaited bool) { q.sh.awaited.Store(awaited) }

// noteSync adds a sync of n bytes to the moving average. The one long sync after a stall must not stop
// the zeroing, so a sync counts only up to a limit.
func (sh *shared) noteSync(n int64) {
	const weight, limit = 16, 4 * longSync
	usual := sh.usualSync.Load()
	sh.usualSync.Store(usual + (min(n, limit)-usual)/weight)
}

// wantsZeros reports whether another step of zeros is due ahead of the writer of f.
func (f *File) wantsZeros() bool {
	return f.sh.usualSync.Load() < longSync && f.populated.Load()+zeroStep <= f.Wrote()+zeroLead
}

// zeroAhead has the next step of blocks written ahead of the writer of f, which may lie in the next file.
// It takes only one step, so that a sync never waits behind more.
func (a *Allocator) zeroAhead(f *File) {
	if !f.wantsZeros() {
		return
	}
	stepped := false
	a.ahead(f, zeroLead, func(part *File, to int64) error {
		from := max(part.populated.Load(), part.Wrote()&^(PageSize-1))
		end := min(from-from%zeroStep+zeroStep, part.size)
		if stepped || from >= end || end > to {
			return nil
		}
		stepped = true
		return part.writePages(from, end)
	})
}

// writePages makes the reserved pages of [from, to) dirty, and starts to write them. It stores no byte, so
// an append that overtakes it is not harmed. It must not sync; see vfs.Writeback.
func (f *File) writePages(from, to int64) error {
	v, err := f.acquireWritable()
	if err != nil {
		return err
	}
	defer v.unpin()
	if v.writeback == nil {
		return nil
	}
	if err := f.populate(to, smallPages); err != nil {
		return err
	}
	if to = f.populated.Load(); to > from {
		// The pages stay cached. If they stayed mapped, writing each would interrupt the other cores.
		v.advise(from, to, vfs.DontNeed)
		v.writeback(from, to-from) // step: start-zeros
	}
	return nil
}
