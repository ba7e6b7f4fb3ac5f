package ops

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
)

// UnsafeBeginning is the warning for a first offset that a crash or a fail-over can still lose.
const UnsafeBeginning = "a group begins a queue before the disk and the slaves have its offset"

// maxRoundPause bounds the pause between two rounds of beginnings.
const maxRoundPause = 100 * time.Millisecond

// beginnings makes the first offset of a group in a queue as durable as a message.
//
// A later commit that a crash or a fail-over loses only repeats messages. But without its first
// offset the group is a new one, whose consumer may choose the end of the queue and skip what was
// sent in between. So a first offset is pending, and the requests for its queue wait, until a round
// has saved the table and the slaves have saved it too. One round runs at a time, and the next one
// takes all first offsets that have come meanwhile.
//
// Consuming must go on without a disk or a slave. A round therefore gives up after the timeouts of a
// send, and later rounds do not wait for that save or those slaves while they are still behind.
type beginnings struct {
	b        *Broker
	failures base.RefusalLog
	rounds   sync.WaitGroup
	anyWaits atomic.Bool // pending is not empty; it lets later requests skip the lock

	mu      sync.Mutex
	pending map[groupTopic]map[int32]*round
	next    *round // takes new first offsets; nil if there are none
	serial  uint64 // of the newest round
	running bool
	stuck   bool // the running round's save has timed out, and has not returned
	stopped bool

	late *replica.Change // the slaves have not saved it in time; only the running round uses it
}

// A round is one save and replication of the consumer offsets. beginnings.mu guards it.
type round struct {
	serial  uint64
	queues  []metadata.GroupQueue
	waiters []func()
}

var (
	errSaveIsLate    = errors.New("the consumer offsets are not saved within syncFlushTimeout")
	errSlavesAreLate = errors.New("the slaves still lack an earlier offset")
)

// add stores the first offset of a group in a queue, unless it has one. It reports false if the
// table refuses the offset. It starts no round, so that the caller can add more, and may hold locks.
func (s *beginnings) add(q metadata.GroupQueue, offset int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	offsets := s.b.env.Offsets
	if _, ok := offsets.Query(q.Group, q.Topic, q.ID); ok {
		return true
	}
	s.anyWaits.Store(true) // first, or a request could find the offset and take it for a durable one
	if !offsets.Begin(q.Group, q.Topic, q.ID, offset) {
		s.anyWaits.Store(len(s.pending) > 0)
		return false
	}
	s.b.undo.NoteBeginning(q, offset)
	s.markLocked(q)
	return true
}

// addGroup is called when a consumer has created a group. If that finds offsets, as after a deletion
// that has left them, they are pending until the group itself is durable.
func (s *beginnings) addGroup(group string) {
	if metadata.IsBuiltInGroup(group) || !s.b.IsMaster() {
		return
	}
	offsets := s.b.env.Offsets
	for _, topic := range offsets.Topics(group) {
		s.mu.Lock()
		for _, id := range base.SortedKeys(offsets.Queues(group, topic)) {
			s.markLocked(metadata.GroupQueueOf(group, topic, id))
		}
		s.anyWaits.Store(len(s.pending) > 0)
		s.mu.Unlock()
	}
}

func (s *beginnings) markLocked(q metadata.GroupQueue) {
	if s.next == nil {
		s.serial++
		s.next = &round{serial: s.serial}
	}
	key := groupTopic{q.Group, q.Topic}
	if s.pending[key] == nil {
		s.pending[key] = make(map[int32]*round)
	}
	s.pending[key][q.ID], s.next.queues = s.next, append(s.next.queues, q)
}

// isPending reports whether a request for a queue has to wait. A negative id stands for all queues.
func (s *beginnings) isPending(q metadata.GroupQueue) bool {
	if !s.anyWaits.Load() {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.roundOfLocked(q) != nil
}

// roundOfLocked returns the last round for which a request has to wait, or nil.
func (s *beginnings) roundOfLocked(q metadata.GroupQueue) (last *round) {
	queues := s.pending[groupTopic{q.Group, q.Topic}]
	if q.ID >= 0 {
		return queues[q.ID]
	}
	for _, r := range queues {
		if last == nil || r.serial > last.serial {
			last = r
		}
	}
	return last
}

// notify reports whether a request for a queue has to wait. If so, it calls done when that wait is
// over, perhaps before it returns. done must not block.
func (s *beginnings) notify(q metadata.GroupQueue, done func()) (waits bool) {
	if !s.anyWaits.Load() {
		return false
	}
	s.mu.Lock()
	r, stuck := s.roundOfLocked(q), s.stuck
	if waits = r != nil && !stuck; waits {
		r.waiters = append(r.waiters, done)
	}
	s.mu.Unlock()
	if r != nil && stuck {
		s.warn(q, errSaveIsLate)
	}
	if waits {
		s.start()
	}
	return waits
}

// await is notify for a caller that may block.
func (s *beginnings) await(ctx context.Context, q metadata.GroupQueue) {
	if !s.anyWaits.Load() {
		return
	}
	done := make(chan struct{})
	if s.notify(q, func() { close(done) }) {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
}

// start runs rounds until no first offset is left. After stop it does so on the caller's goroutine,
// because nobody would wait for another one.
func (s *beginnings) start() {
	s.mu.Lock()
	isDue, stopped := s.next != nil && !s.running, s.stopped
	s.running = s.running || isDue
	if isDue && !stopped {
		s.rounds.Go(s.run)
	}
	s.mu.Unlock()
	if isDue && stopped {
		s.run()
	}
}

// stop returns when the rounds that have begun are over.
func (s *beginnings) stop() {
	s.mu.Lock()
	s.stopped = true
	s.mu.Unlock()
	s.rounds.Wait()
}

func (s *beginnings) run() {
	for {
		s.mu.Lock()
		r := s.next
		s.next = nil
		s.mu.Unlock()

		began := time.Now()
		change, err := s.save(r)
		saving := time.Since(began)
		if change != nil {
			err = cmp.Or(err, s.awaitSlaves(change))
		}

		s.mu.Lock()
		release := s.endLocked(r, err)
		more := s.next != nil
		s.running, s.stuck = more, false
		s.mu.Unlock()
		release()
		if !more {
			return
		}
		// Each round writes the whole table, which may be large. While first offsets keep coming,
		// the pause lets more of them share a round, and leaves the disk to the log.
		time.Sleep(min(4*saving, maxRoundPause))
	}
}

// save saves the offsets with their groups, and makes the slaves copy them. The change is nil
// if no slave is to be waited for.
func (s *beginnings) save(r *round) (change *replica.Change, err error) {
	b, gaveUp := s.b, make(chan struct{})
	timeout := time.AfterFunc(b.env.Store.Tuning().SyncFlushTimeout, func() {
		defer close(gaveUp)
		s.giveUp(r)
	})
	defer func() {
		if !timeout.Stop() {
			<-gaveUp
		}
	}()
	b.undo.SaveBeginnings()
	err = cmp.Or(b.env.Groups.Save(), b.env.Offsets.Save())
	if b.env.BeginChange == nil {
		return nil, err
	}
	// A master that has not compared itself with its slaves may have older tables than they have.
	// A new version would make its tables look newer.
	if notYet := b.checkCaughtUp(); notYet != nil {
		return nil, cmp.Or(err, notYet)
	}
	b.changing.RLock()
	defer b.changing.RUnlock()
	change, notMaster := b.env.BeginChange()
	if notMaster != nil {
		return nil, cmp.Or(err, notMaster)
	}
	return change, cmp.Or(err, change.PublishOffsets()) // the slaves copy from memory, also if the disk is full
}

// giveUp lets all requests go on while the save of r hangs. The next round still takes place.
func (s *beginnings) giveUp(r *round) {
	s.mu.Lock()
	s.stuck = true
	releases := []func(){s.endLocked(r, errSaveIsLate)}
	if s.next != nil {
		releases = append(releases, s.endLocked(s.next, errSaveIsLate))
	}
	s.mu.Unlock()
	for _, release := range releases {
		release()
	}
}

func (s *beginnings) awaitSlaves(change *replica.Change) error {
	if s.late != nil && s.late.IsAwaited() {
		return errSlavesAreLate
	}
	s.late = nil
	err := change.Await(context.Background()) // it ends after slaveTimeout
	if errors.Is(err, ErrSlaveTimeout) {
		s.late = change
	}
	return err
}

// endLocked ends the wait for the first offsets that r has so far. The caller calls release without the lock.
func (s *beginnings) endLocked(r *round, err error) (release func()) {
	queues, waiters := r.queues, r.waiters
	r.queues, r.waiters = nil, nil
	unsafe := make(map[string]metadata.GroupQueue) // one of each group
	for _, q := range queues {
		key := groupTopic{q.Group, q.Topic}
		if s.pending[key][q.ID] == r { // it may have been deleted, and begun again
			delete(s.pending[key], q.ID)
		}
		if len(s.pending[key]) == 0 {
			delete(s.pending, key)
		}
		if err != nil {
			unsafe[q.Group] = q
		}
	}
	s.anyWaits.Store(len(s.pending) > 0)
	return func() {
		for _, group := range base.SortedKeys(unsafe) {
			s.warn(unsafe[group], err)
		}
		for _, done := range waiters {
			done()
		}
	}
}

func (s *beginnings) warn(q metadata.GroupQueue, err error) {
	s.failures.Note(s.b.env.Log, slog.LevelWarn, q.Group, UnsafeBeginning, "group", q.Group, "topic", q.Topic, "err", err)
}
