package ops

import (
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

const (
	// maxWakers bounds the goroutines that resume held pulls.
	maxWakers = MaxPulls
	// A waker counts as stalled when it resumes fewer than stalledBelow pulls in stallInterval.
	stallInterval = 2 * time.Millisecond
	stalledBelow  = 4
	// A waker sleeps for wakerPause after wakerTurn pulls. Go polls the network only when a
	// processor has nothing to run, so yielding would not be enough to let new sends in.
	wakerTurn  = 32
	wakerPause = 5 * time.Microsecond
)

// usualWakers leaves half of the processors to sends and the dispatcher.
var usualWakers = min(max(runtime.GOMAXPROCS(0)/2, 1), maxWakers)

// wakers are the goroutines that resume woken pulls, in the order of their waking.
//
// A consumer of many queues has many pulls woken at once. With a goroutine for each, they would
// queue at the lock of the consumer's connection and keep the processors from reading sends.
// So there are only usualWakers. A read may wait for the disk, though, and must not hold up the
// others for long: while pulls wait and the wakers are stalled, their number doubles.
type wakers struct {
	wg sync.WaitGroup

	mu      sync.Mutex
	woken   []*pull // woken[next:] wait to be resumed
	next    int
	running int
	extra   int // wakers that are allowed beyond usualWakers
	resumed int // pulls since the watch was set

	watch    *time.Timer // calls adjust
	watching bool
}

// add has p resumed.
func (w *wakers) add(p *pull) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.woken = append(w.woken, p)
	w.startLocked(1)
}

// wait waits until every pull has been resumed. No more may be added.
func (w *wakers) wait() { w.wg.Wait() }

// startLocked starts n wakers. If fewer are allowed, it watches the progress of those that run.
func (w *wakers) startLocked(n int) {
	for ; n > 0 && w.running < usualWakers+w.extra; n-- {
		w.running++
		w.wg.Go(w.run)
	}
	if n == 0 || w.watching {
		return
	}
	w.watching, w.resumed = true, 0
	if w.watch == nil {
		w.watch = time.AfterFunc(stallInterval, w.adjust)
	} else {
		w.watch.Reset(stallInterval)
	}
}

// adjust changes the number of wakers by their progress.
func (w *wakers) adjust() {
	w.mu.Lock()
	defer w.mu.Unlock()
	waiting := len(w.woken) - w.next
	if waiting > 0 && w.resumed < stalledBelow*w.running {
		w.extra = min(2*w.extra+usualWakers, maxWakers-usualWakers)
	} else {
		w.extra /= 2
	}
	w.watching = false
	w.startLocked(waiting)
}

func (w *wakers) run() {
	var outbox base.Outbox
	for n := 1; ; n++ {
		p, isLast := w.take()
		switch {
		case p == nil:
			return
		case isLast:
			p.resume(&outbox)
			outbox.Flush()
		default: // the next read may wait for the disk, so another goroutine writes
			p.resume(nil)
		}
		if n%wakerTurn == 0 {
			time.Sleep(wakerPause)
		}
	}
}

// take returns the next pull, or nil if the calling waker has to end.
func (w *wakers) take() (p *pull, isLast bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.next == len(w.woken) || w.running > usualWakers+w.extra {
		w.running--
		if w.running == 0 {
			w.extra = 0
		}
		return nil, false
	}
	p = w.woken[w.next]
	w.next++
	w.resumed++
	if w.next > len(w.woken)/2 {
		w.woken, w.next = slices.Delete(w.woken, 0, w.next), 0
	}
	return p, w.next == len(w.woken)
}
