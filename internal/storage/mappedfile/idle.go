package mappedfile

import (
	"slices"
	"sync"
	"time"
)

// A file that is only read keeps its view for a while, not for ever. Each mapping counts against
// vm.max_map_count, and before Linux 6.14 its page tables stay until it is unmapped: 2 MiB for each
// GiB that was read. A view without a mapping holds a descriptor instead.
const (
	// IdleTime is how often the views that were not used since the last time are closed.
	IdleTime = 10 * time.Second
	// MaxReadFiles bounds the files of a queue that are open only for reading, besides pinned ones.
	MaxReadFiles = 64
)

// readViews lists the read-only views of a queue. Its lock is held across no call.
type readViews struct {
	mu       sync.Mutex
	list     []readView // the next to be closed comes first; some may be closed already
	sweeping bool       // a timer will call sweep
}

type readView struct {
	file *File
	view *view
}

// add lists a new view, and closes another one if there are too many. No lock of a File is held.
func (r *readViews) add(f *File, v *view) {
	r.mu.Lock()
	var surplus readView
	r.list = slices.DeleteFunc(r.list, readView.isReleased)
	if len(r.list) >= MaxReadFiles {
		surplus = r.takeLeastUsedLocked()
	}
	r.list = append(r.list, readView{f, v})
	r.sweepLaterLocked()
	r.mu.Unlock()
	if surplus.file != nil {
		surplus.close()
	}
}

// takeLeastUsedLocked takes out the first view that was not used since it was last looked at, and
// moves those before it to the end (the clock algorithm).
func (r *readViews) takeLeastUsedLocked() readView {
	for spared := 0; ; spared++ {
		first := r.list[0]
		r.list = slices.Delete(r.list, 0, 1)
		if spared > len(r.list) || !first.view.used.Swap(false) {
			return first
		}
		r.list = append(r.list, first)
	}
}

func (r *readViews) sweepLaterLocked() {
	if !r.sweeping && len(r.list) > 0 {
		r.sweeping = true
		time.AfterFunc(IdleTime, r.sweep)
	}
}

// sweep closes the views that were not used since the last sweep. It may run after Queue.Close.
func (r *readViews) sweep() {
	var idle []readView
	r.mu.Lock()
	r.list = slices.DeleteFunc(r.list, func(rv readView) bool {
		if rv.view.used.Swap(false) {
			return rv.isReleased()
		}
		idle = append(idle, rv)
		return true
	})
	r.sweeping = false
	r.sweepLaterLocked()
	r.mu.Unlock()
	for _, rv := range idle {
		rv.close()
	}
}

func (rv readView) isReleased() bool { return rv.view.pins.Load()&1 != 0 }

// close lets go of the view unless its file has done so. A reader that has pinned the view finishes
// with it, and the next one opens the file anew.
func (rv readView) close() {
	if rv.isReleased() { // spares the wait for a file that is being removed
		return
	}
	f := rv.file
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.closed.Load() && f.view.Load() == rv.view {
		f.setViewLocked(nil)
	}
}
