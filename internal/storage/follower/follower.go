// Package follower is the side of a store that copies another store's log (RocketMQ: what a slave's
// DefaultMessageStore does in appendToCommitLog and truncateFiles). It appends the leader's bytes, cuts
// the log where the two have diverged, and repeats what the leader has done outside the log: removals,
// purges, restores and the ends of queues. It also changes the store's role.
//
// It knows no network. The methods are described with their public forms on store.Replication, and
// the order of the writes in docs/internals/crash-safety.md, "A replica's log".
package follower

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/dispatch"
	"github.com/gantrymq/gantry/internal/storage/topics"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// ErrLeading rejects what only a follower may do.
var ErrLeading = errors.New("the store takes puts: call Follow first")

// State is what the rest of the store asks about the follower. Puts read it, and so does recovery, which
// runs before the Follower exists. The zero value is that of a leader.
type State struct {
	following   atomic.Bool                  // changes within Env.WithoutPuts
	interrupted atomic.Pointer[interruption] // changes under Follower.mu and the checkpoint lock
}

// Init sets the role with which a store is opened.
func (s *State) Init(following bool) { s.following.Store(following) }

// IsFollowing reports whether the store takes a leader's bytes instead of puts.
func (s *State) IsFollowing() bool { return s.following.Load() }

// Timers is what a Follower needs of the timer engine.
type Timers interface {
	SetSlave(on bool)
	QueueRestarted()
	// Cut calls cut, which shortens the log to end, while no timer is read or delivered.
	Cut(end message.PhysicalOffset, cut func() error) error
}

// Scheduler is what a Follower needs of the scheduler of delayed messages.
type Scheduler interface {
	Replace(next map[int]message.QueueOffset)
	Resume()
}

// A Task is background work of the store that can be stopped and started again.
type Task interface {
	Start()
	Stop() // returns when the work has ended
}

// Env is what a Follower gets from the store.
type Env struct {
	State *State

	FS         vfs.FS
	Dir        string
	Log        *commitlog.Log
	Queues     *derive.Queues
	Checkpoint *checkpoint.File
	Dispatcher *dispatch.Dispatcher
	Topics     *topics.Topics
	Timers     Timers
	Scheduler  Scheduler
	Now        func() int64 // ms
	Logger     *slog.Logger

	Dispatching, Delivery Task // Delivery delivers delayed messages

	RetentionLock, CheckpointLock sync.Locker
	CopyLock                      sync.Locker  // is held while records are checked and appended
	WithoutPuts                   func(func()) // calls a function while nothing is appended

	Check      message.CheckOptions // what a copied record must pass
	SyncsPuts  func() bool          // the store runs with synchronous flush
	MayChange  func() error         // returns the reason for which every change is rejected, or nil
	MayAppend  func() error         // is MayChange, and also knows of a full or busy disk
	HasStopped func() bool          // the store is closed, or has failed for good
	// CheckRemovable and CheckPurgeable reject illegal names and the store's own topics.
	CheckRemovable, CheckPurgeable func(topic string) error

	WriteCheckpoint func(context.Context) error // takes CheckpointLock
	// CutLog is Log.Cut, at a moment when no corrupt record is being replaced.
	CutLog func(end message.PhysicalOffset, storeTime int64, asideDir string) error
	// CutIndex and CutTimes drop what the index and the corrected store times have from a position on.
	CutIndex, CutTimes func(end message.PhysicalOffset) error
	// LowerIndexTime returns the checkpoint's time of the index for a log that is cut at end.
	LowerIndexTime func(ms int64, end message.PhysicalOffset) int64

	QueueRestarted func(topic string, id int32) // a queue begins again at offset 0
	WriteFailed    func(what string, err error) // a write that is tried again
	Fail           func(error)                  // makes the store read-only until it is opened again
}

// A Follower copies a leader's log into a store. All methods may be called concurrently.
type Follower struct {
	env Env

	mu      sync.Mutex       // serialises appending, cutting and changes of the role
	partial []byte           // the beginning of the record that follows the log's end
	copier  *dispatch.Copier // made by the first append
	// endsUnsaved is set while the queues have ends that could not be saved.
	endsUnsaved bool
}

// New returns the follower of a store that has been recovered.
func New(env Env) *Follower { return &Follower{env: env} }

// Lock waits for the running append, cut or change of role, and lets none begin until Unlock.
func (f *Follower) Lock() { f.mu.Lock() }

// Unlock undoes Lock.
func (f *Follower) Unlock() { f.mu.Unlock() }

// mayChange returns the reason for which the store cannot repeat a change of its leader, or nil.
func (f *Follower) mayChange() error {
	if err := f.env.MayChange(); err != nil {
		return err
	}
	if !f.env.State.IsFollowing() {
		return ErrLeading
	}
	return nil
}

// Follow stops puts and the delivery of delayed messages.
func (f *Follower) Follow() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.env.Delivery.Stop()
	f.env.Timers.SetSlave(true)
	f.setFollowing(true)
}

// Lead makes all whole records readable, and then lets the store take puts. After an error it still follows.
func (f *Follower) Lead(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.env.MayChange(); err != nil {
		return err
	}
	if !f.env.State.IsFollowing() {
		return nil
	}
	f.partial = nil
	if f.env.Log.Confirmed() < f.env.Log.End() {
		if err := f.env.Log.Flush(ctx); err != nil {
			return err
		}
	}
	// Puts take their offsets from the ends of the queues, so those must have all copied records.
	if err := f.env.Dispatcher.Drain(ctx); err != nil {
		return err
	}
	f.env.Dispatcher.Table.Reset()
	f.env.Scheduler.Resume()
	f.setFollowing(false)
	f.env.Delivery.Start()
	f.env.Timers.SetSlave(false)
	return nil
}

func (f *Follower) setFollowing(on bool) {
	f.env.WithoutPuts(func() { f.env.State.following.Store(on) })
}

// Received returns the position of the next byte that Append expects.
func (f *Follower) Received() message.PhysicalOffset {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.env.Log.End() + message.PhysicalOffset(len(f.partial))
}

// Append checks and stores the whole records in p, and keeps the rest in memory for the next call.
func (f *Follower) Append(at message.PhysicalOffset, p []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	partial := f.partial
	f.partial = partial[:0]
	if err := f.env.MayAppend(); err != nil {
		return err
	}
	switch end := f.env.Log.End(); {
	case !f.env.State.IsFollowing():
		return ErrLeading
	case at == end: // the leader begins a record again, so its first part is dropped
	case at == end+message.PhysicalOffset(len(partial)):
		p = append(partial, p...)
		f.partial = p[:0]
	default:
		if err := f.beginLogAt(at); err != nil {
			return err
		}
	}
	n, err := f.appendLocked(p)
	if n > 0 && f.env.SyncsPuts() {
		f.env.Log.RequestFlush()
	}
	if err != nil {
		return fmt.Errorf("append a copy at %d: %w", f.env.Log.End(), err)
	}
	f.partial = append(f.partial, p[n:]...)
	return nil
}

// appendLocked stores the whole records at the beginning of p and returns their length.
func (f *Follower) appendLocked(p []byte) (int, error) {
	if f.copier == nil {
		f.copier = f.env.Dispatcher.NewCopier()
	}
	defer f.copier.Drop()
	f.env.CopyLock.Lock()
	defer f.env.CopyLock.Unlock()
	return f.env.Log.AppendCopy(p, f.env.Check, f.copier)
}

// beginLogAt moves an empty log to the start of another file.
func (f *Follower) beginLogAt(start message.PhysicalOffset) error {
	return f.withoutDispatcher(func() error {
		err := f.env.Log.BeginAt(start)
		if first, end := f.env.Log.Min(), f.env.Log.End(); first == end {
			f.env.Dispatcher.MoveTo(dispatch.Position{To: end, Last: -1})
		}
		return err
	})
}

// SetFileSize gives an empty log the file size of its leader.
func (f *Follower) SetFileSize(size int64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.mayChange(); err != nil {
		return err
	}
	f.partial = nil
	return f.withoutDispatcher(func() error { return f.env.Log.SetFileSize(size) })
}

// SetDelayOffsets tells the scheduler how far the leader has delivered each delay level.
func (f *Follower) SetDelayOffsets(next map[int]message.QueueOffset) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.env.State.IsFollowing() {
		f.env.Scheduler.Replace(next)
	}
}

// withoutDispatcher calls change while neither dispatcher nor checkpoints run. The caller holds f.mu.
func (f *Follower) withoutDispatcher(change func() error) error {
	f.env.Dispatching.Stop()
	defer func() {
		// Log and queues disagree after an interrupted change, so nothing is dispatched until Resume.
		if f.env.State.interrupted.Load() == nil {
			f.env.Dispatching.Start()
		}
	}()
	f.env.CheckpointLock.Lock()
	defer f.env.CheckpointLock.Unlock()
	f.env.Dispatcher.Lock()
	defer f.env.Dispatcher.Unlock()
	return change()
}

// awaitCheckpoint waits for a running checkpoint, which takes long with many queues, and reports
// whether the store may still be changed. Waiting under f.mu would stop the appends.
func (f *Follower) awaitCheckpoint() error {
	f.env.CheckpointLock.Lock()
	defer f.env.CheckpointLock.Unlock()
	return f.env.MayChange()
}
