package offsets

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
	"github.com/gantrymq/gantry/internal/messaging/opserr"
	"github.com/gantrymq/gantry/internal/rpc/remark"
)

// BeginningRejected is the warning for first offsets that cannot be made durable.
const BeginningRejected = "a group cannot begin a new queue, because its first offset cannot be made durable"

// maxRoundPause bounds the pause between two rounds of beginnings.
const maxRoundPause = 100 * time.Millisecond

// beginnings makes the first offset of a group in a queue as durable as a message.
//
// A later commit that a crash or a failover loses only repeats messages. But without its first
// offset the group is a new one, whose consumer may choose the end of the queue and skip what was
// sent in between. So a first offset is pending, and the requests for its queue wait, until a round
// has saved the table and the slaves have saved it too. One round runs at a time, and the next one
// takes all first offsets that have come meanwhile.
//
// A round that fails rejects the waiting requests, as a send would fail. Its offsets stay pending, so the
// group still begins where it first asked. The next request repeats that round. Groups that have begun
// are not affected.
type beginnings struct {
	k        *Keeper
	failures base.RefusalLog
	rounds   sync.WaitGroup
	anyWaits atomic.Bool // pending is not empty; it lets later requests skip the lock

	mu      sync.Mutex
	pending map[groupTopic]map[int32]*round
	next    *round          // takes new first offsets; nil if there are none
	failed  *round          // is repeated before next; nil if there is none
	serial  uint64          // of the newest round
	untold  []lateBeginning // for the next round to log
	running bool
	stopped bool

	// Only the running round uses these.
	tables, version diskStep
}

type groupTopic struct{ group, topic string }

// A diskStep is a part of a round that may hang.
type diskStep struct{ busy atomic.Bool }

// A round is one save and replication of the consumer offsets. beginnings.mu guards it.
type round struct {
	serial  uint64
	queues  []metadata.GroupQueue
	waiters []func(refusal error)
	// change is the version of the tables that has these offsets, once they are saved. Only the
	// goroutine that runs the round uses it.
	change *replica.Change
}

var errSaveIsLate = errors.New("a save has not ended within syncFlushTimeout")

// cannotBegin returns the ErrCannotBegin that a client gets for a cause.
func cannotBegin(cause error) error {
	if errors.Is(cause, replica.ErrNotMaster) { // it keeps its kind, so that a gRPC call waits for the next master
		return fmt.Errorf("%w: %w; try again when the master is available", opserr.ErrCannotBegin, replica.ErrNotMaster)
	}
	why := remark.CannotWrite + "; see the broker's log"
	if opserr.Unreplicated(cause) != nil || errors.Is(cause, replica.ErrTooFewInSync) || errors.Is(cause, opserr.ErrCatchingUp) {
		why = "too few replicas have saved it; start the missing replicas"
	}
	return fmt.Errorf("%w: %s, and try again", opserr.ErrCannotBegin, why)
}

// add stores the first offset of a group in a queue, unless it has one. It reports false if the
// table has no room for the offset. It starts no round, so that the caller can add more, and may hold locks.
//
// Only a master stores a first offset. A slave would lose it with its next copy of the master's offsets.
func (s *beginnings) add(q metadata.GroupQueue, offset int64) (hasOffset bool, refusal error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	offsets := s.k.env.Offsets
	if _, ok := offsets.Query(q.Group, q.Topic, q.ID); ok {
		return true, nil
	}
	if !s.k.env.IsMaster() {
		base.Reached("group-begins-at-a-slave")
		s.warn(q, replica.ErrNotMaster)
		return false, cannotBegin(replica.ErrNotMaster)
	}
	if err := offsets.CheckRoom(q.Group, q.Topic, 0); err != nil {
		return false, fmt.Errorf("%w: %w", opserr.ErrCannotBegin, err)
	}
	isInDoubt := s.k.env.Forks.MayBeLostUnnoticed()
	s.anyWaits.Store(true) // first, or a request could find the offset and take it for a durable one
	if !offsets.Begin(q.Group, q.Topic, q.ID, offset) {
		s.anyWaits.Store(len(s.pending) > 0)
		return false, nil
	}
	s.k.env.NoteBeginning(q, offset)
	s.markLocked(q)
	if offset > 0 {
		s.untold = append(s.untold, lateBeginning{firstOffset{q, offset}, isInDoubt})
	}
	return true, nil
}

func (s *beginnings) warn(q metadata.GroupQueue, cause error) {
	s.failures.Note(s.k.env.Log, slog.LevelWarn, "", BeginningRejected, "group", q.Group, "topic", q.Topic, "err", cause)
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
	isDue, stopped := (s.next != nil || s.failed != nil) && !s.running, s.stopped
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
		r := s.takeRound()
		saving, err := s.makeDurable(r)
		if err != nil {
			time.Sleep(maxRoundPause) // consumers repeat a rejected request, and a round may encode the whole table
		}

		s.mu.Lock()
		waiters := r.waiters
		r.waiters = nil
		// A master that has become a slave takes the offsets of its successor, so its own are no longer pending.
		if err == nil || s.k.env.IsSlave() {
			s.endLocked(r)
		} else {
			s.failed = r
		}
		// After a failure, the next request or SavePending tries again. If the rounds continued by themselves,
		// consumers that keep trying would hold up a stop. So the requests of the next round are rejected too.
		if s.failed != nil && s.next != nil {
			waiters, s.next.waiters = append(waiters, s.next.waiters...), nil
		}
		more := s.failed == nil && s.next != nil
		s.running = more
		s.mu.Unlock()

		var refusal error
		if err != nil {
			s.warn(r.queues[0], err)
			refusal = cannotBegin(err)
		}
		for _, done := range waiters {
			done(refusal)
		}
		if !more {
			return
		}
		// Each round writes the whole table, which may be large. While first offsets keep coming,
		// the pause lets more of them share a round, and leaves the disk to the log.
		time.Sleep(min(4*saving, maxRoundPause))
	}
}

// takeRound returns the round that is due, and logs the groups that have begun since the last call.
func (s *beginnings) takeRound() *round {
	s.mu.Lock()
	r, untold := s.failed, s.untold
	if r == nil {
		r, s.next = s.next, nil
	}
	s.failed, s.untold = nil, nil
	s.mu.Unlock()
	if len(untold) > 0 {
		s.goUnlessStopped(func() { s.k.logBeginnings(untold) }) // it may wait for the store
	}
	return r
}

// makeDurable saves the offsets of a round, and waits for the slaves that a send would wait for. It also
// returns how long the save took.
//
// A round that is repeated waits for the version that it has already published. A slave that needs longer
// than slaveTimeout for a copy would never have the newest one if each attempt made another.
func (s *beginnings) makeDurable(r *round) (saving time.Duration, err error) {
	if r.change == nil || !r.change.IsOfPresentRole() {
		began := time.Now()
		err = s.inTime(&s.tables, s.save)
		saving = time.Since(began)
		if err != nil || s.k.env.Publish == nil {
			return saving, err
		}
		var published *replica.Change // a step that is late must not write to r
		err = s.inTime(&s.version, func() (err error) {
			published, err = s.k.env.Publish()
			return err
		})
		if err != nil {
			return saving, err
		}
		r.change = published
	}
	return saving, r.change.AwaitAsSend(context.Background()) // it ends after slaveTimeout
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
	timeout := time.NewTimer(s.k.env.SaveTimeout())
	defer timeout.Stop()
	select {
	case err := <-result:
		return err
	case <-timeout.C:
		return errSaveIsLate
	}
}

// save saves the offsets with their groups.
func (s *beginnings) save() error {
	s.k.env.SaveBeginnings()
	return cmp.Or(s.k.env.Groups.Save(), s.k.env.Offsets.Save())
}

// endLocked ends the wait for the first offsets of r.
func (s *beginnings) endLocked(r *round) {
	for _, q := range r.queues {
		key := groupTopic{q.Group, q.Topic}
		if s.pending[key][q.ID] == r { // it may have been deleted, and begun again
			delete(s.pending[key], q.ID)
		}
		if len(s.pending[key]) == 0 {
			delete(s.pending, key)
		}
	}
	s.anyWaits.Store(len(s.pending) > 0)
}
