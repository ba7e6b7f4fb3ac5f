// Package topics keeps what a store knows about its topics that the commit log does not tell:
//
//   - A removal ([Removals]) is a position in the log. The topic's records before it belong to no queue.
//   - A purge ([Purges]) is such a position too. The records keep their units, but no reader gets them.
//   - An end ([Ends]) is the next offset of a queue that has no record in the log.
//   - A former end is where a removed queue ended, so that a new topic of that name can continue from there.
//   - A restore ([RestorePlan]) moves a removal and a purge back.
//
// Packages removals and queueends have the formats of the files. Package follower copies all of this from
// a leader. The order of the writes is explained in docs/internals/crash-safety.md, from statement 37a on.
//
// Three locks of the store guard the state, and are taken in this order: the retention lock, the
// checkpoint lock, and the dispatcher. A method says which of them its caller holds. Recovery runs
// alone and needs none.
package topics

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"strings"
	"sync"

	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/dispatch"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// ErrFollower rejects what only a leader may do.
var ErrFollower = errors.New("the store is a replica and takes no messages")

// A TimeOf returns the time in ms for which the record at a position counts, given its store time.
type TimeOf = func(at message.PhysicalOffset, stored int64) int64

// Env is what the topics get from the store.
type Env struct {
	FS      vfs.FS
	Dir     string
	LogDirs []string // all directories of the log, also those that are only read
	Log     *commitlog.Log
	Queues  *derive.Queues
	Now     func() int64 // ms
	Logger  *slog.Logger
	Damage  func(error)
	// IsCorruptUnit compares a unit with its record. It may be nil.
	IsCorruptUnit func(*consumequeue.Queue, consumequeue.Place) bool

	// Removed is the table of removals, which the dispatcher reads for each record. Only Removals
	// writes it, under the checkpoint lock and while the dispatcher is held.
	Removed *removals.Table

	Delays      message.DelayLevels
	LightQueues bool
	IsBatch     func(topic string) bool
	ForgetBatch func(topic string) // lets a new topic of this name have simple queues
	// CheckRemovable and CheckPurgeable reject illegal names and the store's own topics.
	CheckRemovable, CheckPurgeable func(topic string) error

	IsReplica bool        // the store was opened as a follower
	Following func() bool // the store follows now
	KeepEnds  func() bool // a store that is no replica is asked to save ends; may be nil
	MayChange func() error
	IsClosed  func() bool

	CheckpointLock  sync.Locker
	WriteCheckpoint func(context.Context) error // takes CheckpointLock
	// LockAppends waits for the running append, and keeps later ones waiting until UnlockAppends.
	LockAppends, UnlockAppends func()
	// WaitDispatched waits until the records before a position are in their queues.
	WaitDispatched func(ctx context.Context, to message.PhysicalOffset) error

	// Times returns the times by which a purge goes; see Purge.ByAge.
	Times func(byAge bool) TimeOf
	// SplitByTime returns the end of a queue's last message from before a time in ms, or 0, and the position of
	// its first message from that time on, or the highest position. It looks at the offsets from first on.
	SplitByTime func(q *consumequeue.Queue, first message.QueueOffset, ms int64, timeOf TimeOf) (oldTo, keptFrom message.PhysicalOffset, err error)
	// Purging is told the queues that a purge is about to shorten. done is called afterwards.
	Purging func(iter.Seq[*consumequeue.Queue]) (done func())
}

// runningEnv is Env with the parts of the store that exist only after recovery.
type runningEnv struct {
	Env
	dispatcher    *dispatch.Dispatcher
	retentionLock sync.Locker
}

// Topics has the three kinds of state, and the operations that change several of them.
type Topics struct {
	Removals Removals
	Purges   Purges
	Ends     Ends

	env *runningEnv
}

// New returns topics that have read no file yet. Recovery loads them, and then the store calls Start.
func New(env Env) *Topics {
	t := &Topics{env: &runningEnv{Env: env}}
	t.Removals.env, t.Removals.ends = t.env, &t.Ends
	t.Ends.env, t.Ends.removals = t.env, &t.Removals
	t.Purges.env = t.env
	return t
}

// Start supplies what is made after recovery. retentionLock excludes retention passes and cuts of the log.
func (t *Topics) Start(dispatcher *dispatch.Dispatcher, retentionLock sync.Locker) {
	t.env.dispatcher, t.env.retentionLock = dispatcher, retentionLock
}

// Ended returns the positions of a topic's removal and purge, each 0 if there is none.
func (t *Topics) Ended(topic string) (removed, purged message.PhysicalOffset) {
	return t.Removals.Current()[topic], t.Purges.Table()[topic]
}

// PurgeRemoved purges topics up to their removals, so that those messages are not found by id or key either.
func (t *Topics) PurgeRemoved(ctx context.Context, names []string) error {
	t.env.retentionLock.Lock()
	defer t.env.retentionLock.Unlock()
	if err := t.env.mayChangeAsLeader(); err != nil {
		return err
	}
	moved := make(removals.Table)
	for _, topic := range names {
		removed, purged := t.Ended(topic)
		if removed > purged && t.env.CheckPurgeable(topic) == nil {
			moved[topic] = removed
		}
	}
	return t.Purges.MoveLocked(ctx, moved)
}

func (e *Env) mayChangeAsLeader() error {
	if err := e.MayChange(); err != nil {
		return err
	}
	if e.Following() {
		return ErrFollower
	}
	return nil
}

func (e *Env) hasQueues(topic string) bool {
	for range e.Queues.Topic(topic) {
		return true
	}
	return false
}

// hasBegun reports whether a queue exists and has given an offset, or was told where it ends.
func hasBegun(q *consumequeue.Queue) bool { return q != nil && q.Max() > 0 }

// Describe names a list of topics that may be long, for messages.
func Describe(names []string) string {
	if len(names) <= 3 {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d others", names[0], len(names)-1)
}
