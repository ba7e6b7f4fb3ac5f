package indexfile

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

// Index is the key index of a store (RocketMQ: IndexService). Put,
// TruncateFrom and DeleteBefore are called by one goroutine each at most; Put
// must not run beside TruncateFrom. Everything may run beside lookups.
type Index struct {
	opt Options

	// files is an immutable snapshot, oldest first: sorted by the physical
	// offset where they end, which need not be the order of names. Readers pin
	// the file they use; writers replace the snapshot while holding mu.
	files atomic.Pointer[[]*file]
	// monotoneFrom is State.MonotoneFrom.
	monotoneFrom atomic.Int64
	closed       atomic.Bool
	// impaired is set by the first outage or failure. Until then Degraded, which
	// every query calls, does not wait for the writer.
	impaired atomic.Bool

	// syncMu is held across everything that syncs, removes or rewrites files,
	// so that at most one such operation runs. It comes before mu.
	syncMu sync.Mutex

	// mu serialises changes of the index. It is not held across a sync, except
	// by TruncateFrom.
	mu struct {
		sync.Mutex
		cur        *writer                // the newest file; nil: none, or not opened for writing
		unsynced   []*writer              // full files on their way to stable storage, oldest first
		flushing   bool                   // the goroutine for them runs
		made       int                    // files made so far, and removals that await a sync
		durable    int                    // … whose names are on stable storage
		dirMissing bool                   // the directory is not there yet
		lastName   string                 // largest name ever seen
		lastPhy    message.PhysicalOffset // of the newest message, counted or only collected
		lastTime   int64

		outage  *outage
		missing bool // entries were left out from missingFrom on
		from    message.PhysicalOffset

		broken error // a store or a sync failed; final
	}
	flusher sync.WaitGroup
}

// damaged reports corruption of a file that was found after Open, once.
func (x *Index) damaged(f *file, reason string) {
	if f.reported.Swap(true) {
		return
	}
	x.opt.Logger.Warn("index file is corrupt, its entries are searched one by one", "file", f.path, "reason", reason)
	if x.opt.OnDamage != nil {
		x.opt.OnDamage(f.path, reason)
	}
}

// failLocked makes a failed store or sync final.
func (x *Index) failLocked(err error) error {
	if x.mu.broken == nil {
		x.impaired.Store(true)
		x.mu.broken = fmt.Errorf("index: %w: %w", base.ErrReadOnly, err)
		x.opt.Logger.Error("index takes no more entries", "dir", x.opt.Dir, "err", err)
		if x.opt.OnDegraded != nil {
			x.opt.OnDegraded(x.mu.broken)
		}
	}
	return x.mu.broken
}

// failUnlessShortLocked is failLocked for work that opens a file or directory. If that was not possible
// for now, nothing has been lost, and the work is repeated.
func (x *Index) failUnlessShortLocked(err error) error {
	if base.IsShortage(err) {
		return err
	}
	return x.failLocked(err)
}

func (x *Index) list() []*file {
	if p := x.files.Load(); p != nil {
		return *p
	}
	return nil
}

func (x *Index) setListLocked(fs []*file) {
	for i, f := range fs {
		f.setAge(len(fs) - 1 - i)
	}
	x.files.Store(&fs)
}

// Last returns store time and position of the newest indexed message, 0 and -1
// for an empty index.
func (x *Index) Last() (storeTime int64, phy message.PhysicalOffset) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.lastCountedLocked()
}

func (x *Index) lastCountedLocked() (storeTime int64, phy message.PhysicalOffset) {
	for _, f := range slices.Backward(x.list()) {
		if h := f.header(); h.HasEntries() {
			return h.EndTime, h.EndPhy
		}
	}
	return 0, -1
}

// Files describes the files, oldest first.
func (x *Index) Files() []FileInfo {
	x.mu.Lock()
	defer x.mu.Unlock()
	var infos []FileInfo
	for _, f := range x.list() {
		infos = append(infos, FileInfo{Path: f.path, Size: f.size, Geometry: f.geo, Header: f.header()})
	}
	return infos
}

// Geometry is that of new files.
func (x *Index) Geometry() Geometry { return x.opt.geometry() }

// Degraded returns why the index leaves messages out, or nil.
func (x *Index) Degraded() error {
	if !x.impaired.Load() {
		return nil
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	switch {
	case x.mu.broken != nil:
		return x.mu.broken
	case x.mu.outage != nil:
		return x.mu.outage.cause
	}
	return nil
}
