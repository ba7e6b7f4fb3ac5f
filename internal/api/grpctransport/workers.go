package grpctransport

import (
	"sync"
	"sync/atomic"
)

// maxIdleWorkers bounds the workers that wait for a task. They keep their grown stacks, whose copying
// would cost a tenth of a call.
const maxIdleWorkers = 64

// workers run tasks at once. Their number is bounded by what the tasks count; see memory.go.
type workers struct {
	tasks chan func()
	stop  chan struct{}
	idle  atomic.Int32

	mu     sync.Mutex
	closed bool
	all    sync.WaitGroup
}

func (w *workers) start() {
	w.tasks, w.stop = make(chan func()), make(chan struct{})
}

func (w *workers) do(task func()) {
	select {
	case w.tasks <- task:
		return
	default:
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed { // a call may be woken after the close, and still has to be finished
		go task()
	} else {
		w.all.Go(func() { w.work(task) })
	}
}

func (w *workers) work(task func()) {
	for {
		task()
		task = nil // an idle worker must not keep the call alive
		if w.idle.Add(1) <= maxIdleWorkers {
			select {
			case task = <-w.tasks:
			case <-w.stop:
			}
		}
		w.idle.Add(-1)
		if task == nil {
			return
		}
	}
}

// dismiss ends the idle workers, so that a burst leaves none behind.
func (w *workers) dismiss() {
	for range w.idle.Load() {
		select {
		case w.tasks <- nil:
		default:
			return
		}
	}
}

func (w *workers) close() {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	close(w.stop)
	w.all.Wait()
}
