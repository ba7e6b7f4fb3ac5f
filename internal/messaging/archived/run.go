package archived

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

const (
	passInterval = 2 * time.Second
	// A pass skips a queue that a compaction holds, and the reverse. With equal intervals they
	// could meet every time.
	compactInterval = passInterval - 70*time.Millisecond
	// retryInterval is how long work that has failed is left alone.
	retryInterval = 5 * time.Second
	// requestTimeout bounds a few small requests.
	requestTimeout = time.Minute
	// A slave reads a view every dueViewInterval while it expects a change, and otherwise every viewInterval.
	dueViewInterval = 3 * time.Second
	viewInterval    = time.Hour

	viewsAtOnce = 8

	// New generations rewrite all of topics.json. The interval between two batches of them grows with the number of
	// topics, so that the bytes written in a second do not.
	creationIntervalPerTopic = 5 * time.Millisecond
	maxCreationInterval      = time.Minute
)

// progress is what the background work remembers about a queue, until its view is read again.
type progress struct {
	checked bool  // check has succeeded, so the master may write
	oldest  int64 // in ms; expiry has nothing to do until this store time is too old
	// compactAt is when compaction looks at the queue next, in ms; 0 is at once.
	compactAt int64
	// The messages before oldCompactedTo have replaced their keys' values in the old generations. Later messages wait
	// until compactOldAt.
	oldCompactedTo message.QueueOffset
	compactOldAt   int64
}

// Run keeps the archive up to date until ctx ends. After that the archive cannot be read.
func (s *Store) Run(ctx context.Context) {
	p := &pass{Store: s, countedAt: time.Now()}
	// Compactions and deletions may take long or fail, and must not hold up the copies that retention waits for.
	var loops sync.WaitGroup
	var compacted, swept, scanned uint64
	loops.Go(func() {
		base.Every(ctx.Done(), compactInterval, func() { p.compactTopics(ctx, p.dueQueues(&compacted)) })
	})
	loops.Go(func() { base.Every(ctx.Done(), passInterval, func() { p.sweep(ctx, p.dueQueues(&swept)) }) })
	loops.Go(func() {
		var left []*queue
		base.Every(ctx.Done(), scanInterval, func() {
			if due := p.dueQueues(&scanned); due != nil || !p.idle.isIdle.Load() {
				left = due
			}
			left = p.scanQueues(ctx, left)
		})
	})
	loops.Go(func() { base.Every(ctx.Done(), passInterval, func() { s.watchClaims(ctx) }) })
	loops.Go(func() { base.Every(ctx.Done(), probeInterval, func() { p.probeAsStandby(ctx) }) })
	timer := time.NewTimer(0)
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-timer.C:
		case <-s.wake:
			p.idle.noteActivity()
		}
		for ctx.Err() == nil && p.run(ctx) {
			p.idle.noteActivity()
		}
		timer.Reset(passInterval)
	}
	loops.Wait()
	if err := s.ledger.change(s.addRunningTime); err != nil {
		s.env.Log.Warn("deleted messages stay in the archive for up to ten minutes longer", "err", err)
	}
	s.startMu.Lock()
	s.stop()
	s.startMu.Unlock()
	s.cache.Close()
	s.started.Wait()
}

// A pass has the state of Run's loops, each of which visits the queues in turn.
type pass struct {
	*Store
	pauses    sync.Map  // by the key of try, the time.Time until which that work is left alone
	countedAt time.Time // the running time is counted up to here
	createdAt time.Time // when generations were last created

	probeHasFailed bool // only probeAsStandby uses it
}

// run advances every queue once, and reports whether work is left.
func (p *pass) run(ctx context.Context) bool {
	p.cache.ForgetIdle()
	p.try(ctx, &p.countedAt, "", func() error { return p.countRunningTime(ctx) })
	topics := p.archivedTopics()
	if len(topics) > 0 && p.skipsQueues() {
		p.prepareTopics(ctx, topics[:1]) // this keeps the claim to the archive alive
		p.saveChangedLedger()
		return false
	}
	p.topics.Range(func(name, t any) bool {
		if !t.(*topic).isCurrent() {
			p.topics.CompareAndDelete(name, t)
		}
		return true
	})
	p.pauses.Range(func(key, until any) bool {
		if time.Now().After(until.(time.Time)) {
			p.pauses.Delete(key)
		}
		return true
	})
	var more atomic.Bool
	queues := p.prepareTopics(ctx, topics)
	_ = base.Parallel(ctx, p.queuesInPass(), len(queues), func(_, i int) error { // the tasks report their own errors
		q := queues[i]
		p.try(ctx, q, q.name, func() error {
			return q.step(ctx, func(ctx context.Context) error {
				left, err := q.advance(ctx)
				more.CompareAndSwap(false, left)
				p.noteIfFull(err)
				return err
			})
		})
		return nil
	})
	if p.mustNotifySlaves.Swap(false) && p.publishLedger(ctx, func(c *ledgerContent) { c.Notifications++ }) != nil {
		p.mustNotifySlaves.Store(p.env.IsMaster())
	}
	p.listTopics(ctx, topics)
	p.pruneLedger(topics)
	p.idle.endRound(len(queues))
	return more.Load()
}

// prepareTopics returns the queues to advance. On a master it omits the topics that cannot be written, and creates the
// generations that are needed.
func (p *pass) prepareTopics(ctx context.Context, topics []*topic) (queues []*queue) {
	var unnamed []*topic
	for _, t := range topics {
		if !p.env.MayWrite() {
			t.writable.Store(false)
		} else if !p.try(ctx, t, t.name, func() error {
			err := t.prepare(ctx)
			if errors.Is(err, errNeedsGeneration) {
				unnamed = append(unnamed, t)
			}
			return err
		}) {
			continue
		}
		queues = append(queues, t.storedQueues()...)
	}
	var interval time.Duration
	if n := p.env.Topics.Len(); n >= smallTable {
		interval = min(time.Duration(n)*creationIntervalPerTopic, maxCreationInterval)
	}
	if len(unnamed) > 0 && time.Since(p.createdAt) >= interval {
		p.try(ctx, &p.createdAt, "", func() error {
			return p.beginGenerations(ctx, unnamed, func(t *topic, begin func() error) error {
				p.try(ctx, t, t.name, begin)
				return nil
			})
		})
		p.createdAt = time.Now()
	}
	return queues
}

// listTopics calls reportUnstoredQueues once for each topic and promotion. It begins no request after
// passInterval, so that thousands of topics hold up no copy.
func (p *pass) listTopics(ctx context.Context, topics []*topic) {
	promotion, began := p.promotions.Load()+1, time.Now()
	due := slices.DeleteFunc(slices.Clone(topics), func(t *topic) bool { return t.listedIn == promotion || !t.writable.Load() })
	_ = base.Parallel(ctx, viewsAtOnce, len(due), func(_, i int) error { // the tasks report their own errors
		if t := due[i]; time.Since(began) > passInterval {
			p.idle.noteActivity()
		} else if p.try(ctx, &t.listedIn, t.name, func() error { return t.reportUnstoredQueues(ctx) }) {
			t.listedIn = promotion
		}
		return nil
	})
}

// smallTable is the number of topics below which a new generation waits for no interval.
const smallTable = 64

// pruneLedger drops the entries that nothing needs, and saves the ledger.
func (p *pass) pruneLedger(topics []*topic) {
	for _, t := range topics {
		if _, uncompared := t.uncomparedFrom(); uncompared && t.isCompared() {
			p.ledger.use(func(c *ledgerContent) { delete(c.Member.Uncompared, t.name) })
			p.ledgerChanged.Store(true)
		}
	}
	p.forgetGenerations(p.archivedTopics())
	var evicted []string
	p.ledger.use(func(c *ledgerContent) { evicted = slices.Collect(maps.Keys(c.Member.Evictions)) })
	for _, name := range slices.DeleteFunc(evicted, p.Covers) {
		p.ledger.use(func(c *ledgerContent) { delete(c.Member.Evictions, name) })
		p.ledgerChanged.Store(true)
	}
	p.shareEvictions()
	p.saveChangedLedger()
}

// writableQueues returns the queues whose archives this broker may change.
func (s *Store) writableQueues() (queues []*queue) {
	for _, t := range s.archivedTopics() {
		if t.writable.Load() && s.env.MayWrite() {
			queues = append(queues, t.storedQueues()...)
		}
	}
	return queues
}

// errReplaced ends the work on a topic that has got another generation.
var errReplaced = errors.New("the topic's archive has changed")

// try calls f unless the work with this key has just failed, and reports whether f has succeeded. It reports an error
// as one of the topic.
func (p *pass) try(ctx context.Context, key any, topic string, f func() error) bool {
	if _, paused := p.pauses.Load(key); paused {
		return false
	}
	err := f()
	if err != nil {
		p.idle.noteActivity()
	}
	switch {
	case errors.Is(err, errReplaced):
		p.TopicsChanged()
	case errors.Is(err, errNeedsGeneration), isDelay(err): // the next pass continues
	case err != nil && ctx.Err() == nil:
		p.fail(topic, err)
		p.pauses.Store(key, time.Now().Add(retryInterval))
	}
	return err == nil
}

// step runs f while it holds q.work. It skips f if q.work is taken. An operator's request interrupts f.
func (q *queue) step(ctx context.Context, f func(context.Context) error) error {
	if !q.work.TryAcquire() {
		return nil
	}
	defer q.work.Release()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	q.mu.Lock()
	q.interrupt = cancel
	q.mu.Unlock()
	err := f(ctx)
	if err != nil {
		q.checked = false // the archive may have changed all the same
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// eachQueue runs f for the queues of a topic that this master may write, for an operator's request.
// It holds q.work for f, and begins again if the topic gets another generation meanwhile.
func (s *Store) eachQueue(ctx context.Context, name string, f func(*queue) error) error {
	defer s.TopicsChanged()
	for {
		t, err := s.prepared(ctx, name)
		if t == nil || err != nil {
			return err
		}
		queues := t.storedQueues()
		err = base.Parallel(ctx, s.queuesInPass(), len(queues), func(_, i int) error { return queues[i].interruptFor(ctx, f) })
		if !errors.Is(err, errReplaced) || !s.env.MayWrite() || ctx.Err() != nil {
			return err
		}
	}
}

// interruptFor cancels the background step that holds q.work, and runs f while it holds q.work itself.
func (q *queue) interruptFor(ctx context.Context, f func(*queue) error) error {
	for !q.work.TryAcquire() {
		q.mu.Lock()
		if q.interrupt != nil {
			q.interrupt()
		}
		q.mu.Unlock()
		if !base.Sleep(ctx, 10*time.Millisecond) {
			return ctx.Err()
		}
	}
	defer q.work.Release()
	err := f(q)
	q.checked = q.checked && err == nil
	return err
}

// advance does what is due for a queue, and reports whether more is. The caller holds q.work.
func (q *queue) advance(ctx context.Context) (more bool, err error) {
	if !q.isCurrent() {
		return false, nil
	}
	if !q.s.env.MayWrite() || !q.writable.Load() {
		return false, q.follow(ctx)
	}
	wasChecked := q.checked
	if err := q.check(ctx); err != nil {
		return false, err
	}
	if err := q.erase(ctx); err != nil { // first, because a copy may need the room
		return false, err
	}
	if q.copies {
		if more, err = q.copy(ctx); err == errNotCompared {
			return !wasChecked, nil // as a rule, this pass compares the other queues
		} else if more || err != nil {
			return more, err
		}
	}
	if err := q.repair(ctx); err != nil {
		return false, err
	}
	if err := q.expire(ctx); err != nil {
		return false, err
	}
	return false, q.findReturned(ctx)
}

// follow is advance for a broker that may not write the archive. It keeps the view up to date.
func (q *queue) follow(ctx context.Context) (err error) {
	v := q.view.Load()
	if v == nil || v.viewEpoch != q.s.viewEpoch.Load() || time.Since(v.readAt) > q.viewInterval(v) {
		if v, err = q.readView(ctx); err != nil {
			return err
		}
	}
	if q.s.env.IsMaster() {
		return nil
	}
	return q.copyWantedOffsets(ctx, v)
}

func (q *queue) viewInterval(v *view) time.Duration {
	_, end, _ := q.s.Store.QueueRange(q.name, q.id)
	isCopyDue := func() bool { return q.copies && q.dueRecords(v, end) != nil }
	if v.aheadOfLog || v.suspectFrom != noOffset || isCopyDue() {
		return dueViewInterval
	}
	return viewInterval
}

// LastFileStart returns the position of the log file that is being written.
func (s *Store) LastFileStart() message.PhysicalOffset {
	_, end := s.Store.Range()
	return end - end%message.PhysicalOffset(s.Replication().FileSize())
}
