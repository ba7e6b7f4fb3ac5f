package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
)

// UnsafeBeginning is the warning for a first offset that a fail-over can still lose.
const UnsafeBeginning = "a group begins a queue before the slaves have its offset"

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
// Consuming must go on without a slave. A round therefore gives up on it after the timeout of a send, and
// later rounds do not wait for it while it is still behind. If the table cannot be saved in time, a round
// writes to its reserve. If the disk takes nothing, the requests are refused, and their offsets stay pending.
type beginnings struct {
	b        *Broker
	failures base.RefusalLog
	rounds   sync.WaitGroup
	anyWaits atomic.Bool // pending is not empty; it lets later requests skip the lock

	mu      sync.Mutex
	pending map[groupTopic]map[int32]*round
	next    *round          // takes new first offsets; nil if there are none
	serial  uint64          // of the newest round
	untold  []lateBeginning // for the next round to log
	running bool
	stopped bool

	// Only the running round uses these.
	late                     *replica.Change // the slaves have not saved it in time
	tables, reserve, version diskStep
}

// A diskStep is a part of a round that may hang.
type diskStep struct{ busy atomic.Bool }

// A round is one save and replication of the consumer offsets. beginnings.mu guards it.
type round struct {
	serial  uint64
	queues  []metadata.GroupQueue
	waiters []func(refusal error)
}

var (
	errSaveIsLate    = errors.New("a save has not ended within syncFlushTimeout")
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
	isInDoubt := s.b.forks.MayBeLostUnnoticed(q)
	s.anyWaits.Store(true) // first, or a request could find the offset and take it for a durable one
	if !offsets.Begin(q.Group, q.Topic, q.ID, offset) {
		s.anyWaits.Store(len(s.pending) > 0)
		return false
	}
	s.b.undo.NoteBeginning(q, offset)
	if !s.b.IsMaster() && s.b.isOffered(q.Group, q.Topic) {
		s.b.forks.NoteBegunAtSlave(q, message.QueueOffset(offset))
	}
	s.markLocked(q)
	if offset > 0 {
		s.untold = append(s.untold, lateBeginning{firstOffset{q, offset}, isInDoubt})
	}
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
// over, perhaps before it returns. done must not block. Its error is nil or an ErrCannotBegin.
func (s *beginnings) notify(q metadata.GroupQueue, done func(refusal error)) (waits bool) {
	if !s.anyWaits.Load() {
		return false
	}
	s.mu.Lock()
	r := s.roundOfLocked(q)
	if r != nil {
		r.waiters = append(r.waiters, done)
	}
	s.mu.Unlock()
	if r != nil {
		s.start()
	}
	return r != nil
}

// await is notify for a caller that may block.
func (s *beginnings) await(ctx context.Context, q metadata.GroupQueue) error {
	if !s.anyWaits.Load() {
		return nil
	}
	done := make(chan error, 1)
	if !s.notify(q, func(refusal error) { done <- refusal }) {
		return nil
	}
	select {
	case refusal := <-done:
		return refusal
	case <-ctx.Done():
		return ctx.Err()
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
		r, untold := s.next, s.untold
		s.next, s.untold = nil, nil
		s.mu.Unlock()
		if len(untold) > 0 {
			s.goUnlessStopped(func() { s.b.logBeginnings(untold) }) // it may wait for the store
		}

		began := time.Now()
		unsaved := s.save(r)
		saving := time.Since(began)
		var uncopied error
		if unsaved == nil {
			uncopied = s.replicate()
		}
		if errors.Is(uncopied, errSaveIsLate) { // no slave is missing, but none has been told
			unsaved = uncopied
		}
		if unsaved != nil {
			time.Sleep(maxRoundPause) // consumers repeat a refused request, and each round encodes the whole table
		}

		s.mu.Lock()
		var release func()
		if unsaved == nil {
			release = s.endLocked(r, uncopied)
		} else {
			release = s.putOffLocked(r, unsaved)
		}
		more := s.next != nil && unsaved == nil // after a failure, the next request or Broker.Save tries again
		s.running = more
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

// goUnlessStopped runs a task in a goroutine for which stop waits, or after stop in that of the caller.
func (s *beginnings) goUnlessStopped(task func()) {
	s.mu.Lock()
	stopped := s.stopped
	if !stopped {
		s.rounds.Go(task)
	}
	s.mu.Unlock()
	if stopped {
		task()
	}
}

// inTime runs a step, and stops waiting for it after the timeout of a send. Until it has returned, later
// calls fail at once. After stop there is no timeout, because nobody would wait for another goroutine.
func (s *beginnings) inTime(step *diskStep, run func() error) error {
	if step.busy.Swap(true) {
		return errSaveIsLate
	}
	result := make(chan error, 1)
	s.goUnlessStopped(func() {
		err := run()
		step.busy.Store(false)
		result <- err
	})
	timeout := time.NewTimer(s.b.env.Store.Tuning().SyncFlushTimeout)
	defer timeout.Stop()
	select {
	case err := <-result:
		return err
	case <-timeout.C:
		return errSaveIsLate
	}
}

// save saves the offsets with their groups.
func (s *beginnings) save(r *round) error {
	b := s.b
	err := s.inTime(&s.tables, func() error {
		if !b.IsMaster() { // first, because a pull that finds its offset after a crash notes no lost group
			b.forks.SaveLost()
		}
		b.forks.SaveAbsentIfLost()
		b.undo.SaveBeginnings()
		return cmp.Or(b.env.Groups.Save(), b.env.Offsets.Save())
	})
	if err == nil {
		return nil
	}
	if reserveErr := s.inTime(&s.reserve, func() error { return b.env.Offsets.SaveFirst(r.queues, b.env.Groups) }); reserveErr != nil {
		return fmt.Errorf("%w; %w", err, reserveErr)
	}
	return nil
}

// replicate makes the slaves copy the offsets, and waits for those that a send would wait for.
func (s *beginnings) replicate() error {
	if s.b.env.BeginChange == nil {
		return nil
	}
	var change *replica.Change
	err := s.inTime(&s.version, func() (err error) {
		change, err = s.publish()
		return err
	})
	if err != nil || change == nil {
		return err
	}
	if s.late != nil && s.late.IsAwaited() {
		return errSlavesAreLate
	}
	s.late = nil
	err = change.Await(context.Background()) // it ends after slaveTimeout
	if errors.Is(err, ErrSlaveTimeout) {
		s.late = change
	}
	return err
}

// publish gives the tables a new version. The change is nil if no slave is to be waited for.
func (s *beginnings) publish() (*replica.Change, error) {
	// A master that has not compared itself with its slaves may have older tables than they have.
	// A new version would make its tables look newer.
	if err := s.b.checkCaughtUp(); err != nil {
		return nil, err
	}
	s.b.changing.RLock()
	defer s.b.changing.RUnlock()
	change, err := s.b.env.BeginChange()
	if err != nil {
		return nil, err
	}
	_ = change.PublishOffsets() // the slaves copy from memory, also if the version cannot be saved
	return change, nil
}

// endLocked ends the wait for the first offsets of r, which are saved. The caller calls release without the lock.
func (s *beginnings) endLocked(r *round, uncopied error) (release func()) {
	unsafe := make(map[string]metadata.GroupQueue) // one of each group
	for _, q := range r.queues {
		key := groupTopic{q.Group, q.Topic}
		if s.pending[key][q.ID] == r { // it may have been deleted, and begun again
			delete(s.pending[key], q.ID)
		}
		if len(s.pending[key]) == 0 {
			delete(s.pending, key)
		}
		if uncopied != nil {
			unsafe[q.Group] = q
		}
	}
	s.anyWaits.Store(len(s.pending) > 0)
	return func() {
		for _, group := range base.SortedKeys(unsafe) {
			s.failures.Note(s.b.env.Log, slog.LevelWarn, group, UnsafeBeginning, "group", group, "topic", unsafe[group].Topic, "err", uncopied)
		}
		for _, done := range r.waiters {
			done(nil)
		}
	}
}

// putOffLocked is endLocked for first offsets that are not saved. The next round takes them, but does not
// follow by itself, or consumers that keep trying would hold up a stop. So its requests are refused too.
func (s *beginnings) putOffLocked(r *round, unsaved error) (release func()) {
	for _, q := range r.queues {
		if s.pending[groupTopic{q.Group, q.Topic}][q.ID] == r {
			s.markLocked(q)
		}
	}
	waiters := r.waiters
	if s.next != nil {
		waiters, s.next.waiters = append(waiters, s.next.waiters...), nil
	}
	return func() {
		s.failures.Note(s.b.env.Log, slog.LevelWarn, "", "groups cannot begin new queues, because their first offsets cannot be saved", "err", unsaved)
		refusal := errorf(ErrCannotBegin, "the broker's disk cannot save where the group begins this queue; see the broker's log, and try again")
		for _, done := range waiters {
			done(refusal)
		}
	}
}
