package ops

import (
	"cmp"
	"container/heap"
	linked "container/list"
	"slices"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

const (
	// maxOrderedPlaces bounds the places of a line that are given in the order of the log.
	maxOrderedPlaces = MaxPulls - maxBacklogPulls
	// laggardBytes is how far a pull must be behind the others to count on cached records.
	laggardBytes = 4 << 20
	// overtakeFor bounds for how long later pulls may overtake one, so that its client does not time out.
	overtakeFor = 5 * time.Second
	// farAheadBytes is how far a pull must be ahead of the others to share no blocks with them.
	farAheadBytes = 128 << 20
)

// groupLines keep the pulls of one group from delaying those of all others, and keep its queues in step.
//
// A group has a pull under way for each of its queues, and readers are let in in the order of their arrival.
// Behind a replay of 10 000 queues, another consumer would wait for 10 000 reads of the disk with each
// pull, and never catch up. So a pull that may have to wait first takes a place in its group's line.
// That includes pulls near the end of a queue, which are just as cold if the queue is quiet.
//
// Queues that drift apart would each read the same blocks of the log again. So a line has a few
// ordered places, and the pull that is furthest back in the log gets the next one. A pull that will
// probably find its records cached must not wait for the reads of the others. It takes one of
// maxBacklogPulls plain places.
type groupLines struct {
	orderedPlaces int // of each line

	// empty has lines without a pull. A consumer with one pull at a time would otherwise allocate a line for each.
	empty sync.Pool

	mu    sync.Mutex
	lines map[string]*line // only those with a pull
}

type line struct {
	group   string
	pulls   int // that have a place or wait for one
	plain   base.Semaphore
	ordered []*place
	waiting waitingPlaces // for an ordered place
	byAge   linked.List   // the same pulls, the oldest first
	arrived int64         // counts the pulls
	// reached has base.ColdRead.Reached of each queue's last pull. A queue without an entry counts as
	// furthest back.
	reached map[lineQueue]int64
}

type lineQueue struct {
	topic string
	id    int32
}

// A place is that of one pull.
type place struct {
	line    *line
	queue   lineQueue
	isPlain bool

	// isOutOfTurn says that the pull is far ahead of others, and has its place only because it has
	// waited long. It should read one message. More would push the others' blocks out of the page cache.
	isOutOfTurn bool

	at, arrival int64 // the order of those that wait
	since       time.Time
	index       int             // in line.waiting
	age         *linked.Element // in line.byAge
	given       chan struct{}   // closed when the wait is over
}

func newGroupLines(processors int) *groupLines {
	g := &groupLines{orderedPlaces: min(2*processors, maxOrderedPlaces), lines: make(map[string]*line)}
	g.empty.New = func() any { return &line{plain: make(base.Semaphore, maxBacklogPulls)} }
	return g
}

// isFull reports whether a group has a crowd of pulls in its line.
func (g *groupLines) isFull(group string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	l := g.lines[group]
	return l != nil && l.pulls >= maxBacklogPulls
}

// enter waits for a place until done is closed. The caller passes the place to leave.
func (g *groupLines) enter(done <-chan struct{}, group string, q lineQueue) (_ *place, ok bool) {
	p := g.join(group, q)
	switch {
	case p.at == base.InMemory:
		ok = p.line.plain.Acquire(done)
	case p.given == nil:
		ok = true
	default:
		select {
		case <-p.given:
			ok = true
		case <-done:
		}
	}
	if !ok {
		g.remove(p, 0)
	}
	return p, ok
}

// join adds a pull to its line. Unless its queue is read from memory, the pull has its place at
// once if given is nil.
func (g *groupLines) join(group string, q lineQueue) *place {
	g.mu.Lock()
	defer g.mu.Unlock()
	l := g.lines[group]
	if l == nil {
		l = g.empty.Get().(*line)
		l.group = group
		g.lines[group] = l
	}
	l.pulls++
	l.arrived++
	p := &place{line: l, queue: q, at: l.reached[q], arrival: l.arrived}
	switch {
	case p.at == base.InMemory:
		p.isPlain = true
	case len(l.ordered) < g.orderedPlaces:
		l.ordered = append(l.ordered, p)
	case l.isLaggard(p.at) && l.plain.TryAcquire():
		// A crowd of laggards waits for ordered places. Otherwise nothing would hold the leaders back.
		p.isPlain = true
	default:
		p.since, p.given, p.age = time.Now(), make(chan struct{}), l.byAge.PushBack(p)
		heap.Push(&l.waiting, p)
	}
	return p
}

// isLaggard reports whether all pulls with an ordered place are well past a position that is known.
func (l *line) isLaggard(at int64) bool {
	return at > 0 && !slices.ContainsFunc(l.ordered, func(p *place) bool { return p.at < at+laggardBytes })
}

// leave gives a place to the next pull. reached is base.ColdRead.Reached of the pull that leaves.
func (g *groupLines) leave(p *place, reached int64) {
	if p.isPlain {
		p.line.plain.Release()
	}
	g.remove(p, reached)
}

func (g *groupLines) remove(p *place, reached int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	l := p.line
	l.pulls--
	if l.pulls == 0 {
		delete(g.lines, l.group)
		clear(l.ordered)
		*l = line{plain: l.plain, ordered: l.ordered[:0]}
		g.empty.Put(l)
		return
	}
	if reached != 0 {
		if l.reached == nil {
			l.reached = make(map[lineQueue]int64)
		}
		l.reached[p.queue] = reached
	}
	switch i := slices.Index(l.ordered, p); {
	case p.isPlain:
	case i < 0: // it was cancelled while it waited
		l.endWait(p)
	case len(l.waiting) == 0:
		l.ordered = slices.Delete(l.ordered, i, i+1)
	default:
		l.ordered[i] = l.next()
		close(l.ordered[i].given)
	}
}

// next ends the wait of the pull that gets the next ordered place.
func (l *line) next() *place {
	p := l.waiting[0]
	if oldest := l.byAge.Front().Value.(*place); time.Since(oldest.since) >= overtakeFor {
		oldest.isOutOfTurn = oldest.at > p.at+farAheadBytes
		p = oldest
	}
	l.endWait(p)
	return p
}

func (l *line) endWait(p *place) {
	heap.Remove(&l.waiting, p.index)
	l.byAge.Remove(p.age)
}

// waitingPlaces implements heap.Interface.
type waitingPlaces []*place

func (w waitingPlaces) Len() int { return len(w) }

func (w waitingPlaces) Less(i, j int) bool {
	a, b := w[i], w[j]
	return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.arrival, b.arrival)) < 0
}

func (w waitingPlaces) Swap(i, j int) {
	w[i], w[j] = w[j], w[i]
	w[i].index, w[j].index = i, j
}

func (w *waitingPlaces) Push(x any) {
	p := x.(*place)
	p.index = len(*w)
	*w = append(*w, p)
}

func (w *waitingPlaces) Pop() any {
	last := len(*w) - 1
	p := (*w)[last]
	(*w)[last], *w = nil, (*w)[:last]
	return p
}
