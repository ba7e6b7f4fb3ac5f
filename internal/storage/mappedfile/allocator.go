package mappedfile

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

// createTimeout is how long a writer waits for the file that it needs. After it
// the writer gets ErrCreateTimeout and may ask again.
const createTimeout = 5 * time.Second

// AllocatorOptions configure an Allocator. The zero value is ready for use.
type AllocatorOptions struct {
	// populateDistance is how many bytes ahead of the writer have their pages
	// present at most; 0 means 32 MiB.
	populateDistance int64
	Logger           *slog.Logger // nil: discard
}

func (o AllocatorOptions) withDefaults() AllocatorOptions {
	if o.populateDistance == 0 {
		o.populateDistance = 32 << 20
	}
	o.Logger = base.LoggerOrDiscard(o.Logger)
	return o
}

// Allocator makes the files of queues before they are needed (RocketMQ:
// AllocateMappedFileService). A request for one file also starts the file
// behind it. Two more workers reserve blocks and make pages present ahead of the
// writers. The three are separate because creating and reserving may wait for the
// disk for longer than the present pages last.
//
// A creation that fails, or panics, is an error for the calls that wait for it;
// the next request tries again. Unused prepared files are removed by Queue.Close
// and by Close. All methods may be called concurrently.
type Allocator struct {
	opt     AllocatorOptions
	wake    chan struct{} // capacity 1: there are jobs
	quit    chan struct{}
	workers sync.WaitGroup

	toReserve, toPopulate chan *File // files whose writers have moved

	mu struct {
		sync.Mutex
		closed bool
		jobs   []*job           // not begun, in order of arrival
		files  map[segment]*job // begun or not, until taken
	}
}

// segment names a file that is to be made. The directory is chosen when it is
// made, so the name of the file is not enough.
type segment struct {
	queue *Queue
	start int64
}

// job is one creation. file and err may be read under Allocator.mu, or after done
// is closed.
type job struct {
	segment
	done    chan struct{}
	file    *File
	err     error
	waiters int  // guarded by Allocator.mu
	dropped bool // guarded by Allocator.mu: the file is no longer needed
}

// NewAllocator starts an allocator. Close it after the queues that use it.
func NewAllocator(opt AllocatorOptions) *Allocator {
	a := &Allocator{
		opt:        opt.withDefaults(),
		wake:       make(chan struct{}, 1),
		quit:       make(chan struct{}),
		toReserve:  make(chan *File, 4),
		toPopulate: make(chan *File, 4),
	}
	a.mu.files = make(map[segment]*job)
	a.workers.Go(a.run)
	a.workers.Go(func() { a.serve(a.toReserve, a.reserveAhead) })
	a.workers.Go(func() { a.serve(a.toPopulate, a.populateAhead) })
	return a
}

// next returns the file that begins at start, waiting for it within the timeout,
// and starts creating the file at ahead (negative: none). On an error the next
// call starts over.
func (a *Allocator) next(q *Queue, start, ahead int64) (*File, error) {
	a.mu.Lock()
	if a.mu.closed {
		a.mu.Unlock()
		return nil, fmt.Errorf("allocator: %w", base.ErrClosed)
	}
	j := a.requestLocked(segment{q, start})
	if ahead >= 0 {
		a.requestLocked(segment{q, ahead})
	}
	j.waiters++
	a.mu.Unlock()

	t := time.NewTimer(createTimeout)
	defer t.Stop()
	select {
	case <-j.done:
	case <-t.C:
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	j.waiters--
	select {
	case <-j.done:
	default:
		return nil, fmt.Errorf("segment %d: %w after %v", start, ErrCreateTimeout, createTimeout)
	}
	if j.err != nil {
		return nil, j.err
	}
	delete(a.mu.files, j.segment)
	return j.file, nil
}

// prepare asks for the file that begins at start without waiting for it.
func (a *Allocator) prepare(q *Queue, start int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.mu.closed {
		a.requestLocked(segment{q, start})
	}
}

// requestLocked finds or queues the job for s. There are at most two jobs per
// queue, the file a writer waits for and the one behind it.
func (a *Allocator) requestLocked(s segment) *job {
	if j := a.mu.files[s]; j != nil {
		return j
	}
	j := &job{segment: s, done: make(chan struct{})}
	a.mu.files[s] = j
	a.mu.jobs = append(a.mu.jobs, j)
	base.Signal(a.wake)
	return j
}

// discard removes the unused files prepared for q, also one that is being made at
// the moment. It returns the first error of a removal.
func (a *Allocator) discard(q *Queue) error {
	var mine []*job
	a.mu.Lock()
	for s, j := range a.mu.files {
		if s.queue == q {
			j.dropped = true
			delete(a.mu.files, s)
			mine = append(mine, j)
		}
	}
	a.mu.jobs = slices.DeleteFunc(a.mu.jobs, func(j *job) bool {
		if !j.dropped {
			return false
		}
		j.err = fmt.Errorf("segment %d: %w", j.start, base.ErrClosed)
		close(j.done)
		return true
	})
	a.mu.Unlock()
	// Newest first, so that a crash leaves no hole.
	slices.SortFunc(mine, func(x, y *job) int {
		if x.start > y.start {
			return -1
		}
		return 1
	})
	var first error
	for _, j := range mine {
		<-j.done
		if j.file == nil {
			continue
		}
		if err := j.file.Remove(); err != nil && first == nil {
			first = err
		}
		_ = j.file.Close() // also if the removal failed: this is the only reference
	}
	return first
}

// successor returns the file that was made to follow f, nil if none is ready.
func (a *Allocator) successor(f *File) *File {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, j := range a.mu.files {
		if &j.queue.sh == f.sh && j.start == f.End() {
			return j.file
		}
	}
	return nil
}

// Close stops the workers, waits for them and removes unused prepared files. Calling
// it again does nothing.
func (a *Allocator) Close() error {
	a.mu.Lock()
	if a.mu.closed {
		a.mu.Unlock()
		a.workers.Wait()
		return nil
	}
	a.mu.closed = true
	owners := make(map[*Queue]bool)
	for s := range a.mu.files {
		owners[s.queue] = true
	}
	a.mu.Unlock()
	close(a.quit)
	var first error
	for q := range owners {
		if err := a.discard(q); err != nil && first == nil {
			first = err
		}
	}
	a.workers.Wait()
	return first
}

// run is the worker that creates files.
func (a *Allocator) run() {
	for {
		if j := a.take(); j != nil {
			a.finish(j)
			continue
		}
		select {
		case <-a.quit:
			return
		case <-a.wake:
		}
	}
}

// take returns the next job, nil when there is none.
func (a *Allocator) take() *job {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.mu.jobs) == 0 {
		return nil
	}
	j := a.mu.jobs[0]
	a.mu.jobs = slices.Delete(a.mu.jobs, 0, 1)
	return j
}

// finish makes the file of a job and publishes the outcome.
func (a *Allocator) finish(j *job) {
	f, err := a.create(j)
	a.mu.Lock()
	defer a.mu.Unlock()
	j.file, j.err = f, err
	if j.err != nil && !j.dropped {
		delete(a.mu.files, j.segment)
		if j.waiters == 0 {
			a.opt.Logger.Warn("prepare next segment", "start", j.start, "err", j.err)
		}
	}
	close(j.done)
}

// create turns a panic into an error, so that one bad creation does not end
// all later ones.
func (a *Allocator) create(j *job) (f *File, err error) {
	defer func() {
		if r := recover(); r != nil {
			f, err = nil, fmt.Errorf("create segment %d: panic: %v", j.start, r)
		}
	}()
	return j.queue.createFile(j.start, a.stopping)
}

// stopping reports whether Close was called.
func (a *Allocator) stopping() bool {
	select {
	case <-a.quit:
		return true
	default:
		return false
	}
}
