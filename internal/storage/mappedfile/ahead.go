package mappedfile

// This file is the work that an Allocator does ahead of a writer. It is best
// effort: the writer does what is left undone, and sees any error.

const (
	// reserveStrides is how far ahead of the writer blocks are reserved. A reservation may
	// have to read the file system's map of free blocks, and during a flush that read waits
	// for 100 ms or more. A writer that has used up its blocks waits with it. So a burst
	// gets its full lead within its first few MiB, while the disk is still idle.
	reserveStrides = 64
	// maxReserveSteps limits that lead.
	maxReserveSteps = 16
	// freeSpaceShare: beyond one step, at most this fraction of the free space is
	// reserved ahead.
	freeSpaceShare = 16
	// maxReadAhead is how far beyond a populated range the kernel may make huge pages.
	maxReadAhead = 4 * hugePage
)

// kick tells the workers that the writer of f has moved, and returns the position
// at which to tell them again. It never blocks.
func (a *Allocator) kick(f *File) (next int64) {
	wrote := f.Wrote()
	stride := f.stride(wrote)
	if wrote+f.reserveLead(stride) > f.reserved.Load() {
		offer(a.toReserve, f)
	}
	lead := a.populateLead(stride)
	wantsPages := stride >= longStride || f.populated.Load() < wrote+lead/2
	if wantsPages && !f.sh.awaited.Load() {
		offer(a.toPopulate, f)
	}
	return wrote + min(lead/4, 2*hugePage)
}

// flushing tells the workers that a flush of f begins. Puts that wait for it leave
// the cores idle, so pages are best made now.
func (a *Allocator) flushing(f *File, v *view) {
	wrote := f.Wrote()
	due := f.populated.Load() < wrote+a.populateLead(f.stride(wrote))/8*7
	if f.sh.awaited.Load() {
		due = v.writeback != nil && f.wantsZeros()
	}
	if due {
		offer(a.toPopulate, f)
	}
}

func offer(work chan<- *File, f *File) {
	select {
	case work <- f:
	default:
	}
}

// serve is a worker that calls do for each file offered to it.
func (a *Allocator) serve(work <-chan *File, do func(*File)) {
	for {
		select {
		case <-a.quit:
			return
		case f := <-work:
			a.logPanic(f, do)
		}
	}
}

func (a *Allocator) logPanic(f *File, do func(*File)) {
	defer func() {
		if r := recover(); r != nil {
			a.opt.Logger.Error("work ahead of the writer: panic", "file", f.path, "err", r)
		}
	}()
	do(f)
}

// reserveLead is how many bytes ahead of the writer should have blocks.
func (f *File) reserveLead(stride int64) int64 {
	return min(max(reserveStrides*stride, f.sh.reserveStep), maxReserveSteps*f.sh.reserveStep)
}

// populateLead is how many bytes ahead of the writer should have pages.
func (a *Allocator) populateLead(stride int64) int64 {
	return min(4*max(stride, firstStride), a.opt.populateDistance)
}

// ahead calls do for the lead bytes after the writer's position in f, which may
// reach into the next file. to is their end within the file given.
func (a *Allocator) ahead(f *File, lead int64, do func(f *File, to int64) error) {
	to := f.Wrote() + lead
	err := do(f, min(to, f.size))
	if err == nil && to > f.size {
		if next := a.successor(f); next != nil {
			err = do(next, min(to-f.size, f.size))
		}
	}
	if err != nil {
		f.sh.log.Debug("work ahead of the writer", "file", f.path, "err", err)
	}
}

// reserveAhead reserves blocks ahead of the writer of f, step by step.
func (a *Allocator) reserveAhead(f *File) {
	lead := f.reserveLead(f.stride(f.Wrote()))
	if lead > f.sh.reserveStep {
		usage, _ := f.sh.fs.DiskUsage(f.dir) // unknown space counts as none
		lead = max(min(lead, usage.Free/freeSpaceShare), f.sh.reserveStep)
	}
	a.ahead(f, lead, func(part *File, to int64) error {
		for part.reserved.Load() < to && !part.Full() && !a.stopping() {
			if err := part.EnsureAllocated(min(to, part.reserved.Load()+f.sh.reserveStep)); err != nil {
				return err
			}
			offer(a.toPopulate, f)
		}
		return nil
	})
}

// populateAhead makes pages present ahead of the writer of f, and has them written if that is awaited.
func (a *Allocator) populateAhead(f *File) {
	if !f.sh.mapped || f.buf.Load() != nil {
		return
	}
	if f.sh.awaited.Load() {
		a.zeroAhead(f)
		return
	}
	if f.inBulk() {
		return
	}
	stride := f.stride(f.Wrote())
	a.ahead(f, a.populateLead(stride), func(part *File, to int64) error {
		return part.populate(to, pagesFor(stride))
	})
}

// populate makes the reserved pages between the writer and to present.
func (f *File) populate(to int64, kind pageKind) error {
	if f.Full() || f.populated.Load() >= to {
		return nil
	}
	v, err := f.acquireWritable()
	if err != nil {
		return err
	}
	defer v.unpin()
	if v.mapping == nil {
		return nil
	}
	// A store needs blocks for all of its page, so large pages keep a distance from
	// the end of the reserved blocks. On a nearly full disk the pages are small.
	limit := f.reserved.Load()
	if f.sh.random || limit < min(f.Wrote()+maxReadAhead, f.size) {
		kind = smallPages
	} else if limit < f.size {
		limit -= maxReadAhead
	}
	for to = min(to, limit); ; {
		from := max(f.populated.Load(), f.Wrote()&^(PageSize-1))
		if from >= to {
			return nil
		}
		if !f.locked.Load() { // a locked file has all its pages
			v.choosePages(from, kind)
		}
		// In portions: the call keeps other threads from changing the address space.
		n := min(to-from, hugePage)
		if err := v.mapping.Populate(from, n); err != nil {
			return err
		}
		f.populated.Store(from + n)
	}
}
