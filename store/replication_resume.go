package store

import (
	"context"
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/base"
)

// An interruption is a change of a follower's log or queues that a full disk, or a lack of
// descriptors, has stopped half way.
//
// Log, queues and files disagree meanwhile. So the dispatcher stands, no checkpoint is written and
// every other change is refused. The files are then as after a crash in that change.
type interruption struct {
	cause error
	// repeat does the change again from its beginning, under Replication.mu.
	repeat func() error
}

// Resume finishes a Cut, Discard, AddRemovals or UndoRemovals that a full disk or a lack of descriptors
// has interrupted. Until it succeeds, the store refuses changes with that error. After nil, no change
// is half done.
func (r *Replication) Resume(ctx context.Context) error {
	if err := r.resume(ctx); err != nil {
		return err
	}
	return r.s.mayChange()
}

func (r *Replication) resume(ctx context.Context) error {
	if r.interrupted.Load() == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	s, change := r.s, r.interrupted.Load()
	if change == nil || s.closed.Load() || s.failure() != nil {
		return s.mayChange()
	}
	s.cleaner.Lock()
	defer s.cleaner.Unlock()
	if err := change.repeat(); err != nil {
		return err
	}
	s.opts.Logger.Info("the disk has room again, and the interrupted change is finished")
	return s.writeCheckpoint(ctx, false)
}

// endChange notes the result of a change that cannot be taken back, and returns err. If the error
// can pass, Resume calls repeat. Any other error leaves the store read-only until it is opened again.
// The caller is within withoutDispatcher, so that no checkpoint comes in between.
func (r *Replication) endChange(err error, repeat func() error) error {
	switch {
	case err == nil:
		r.interrupted.Store(nil)
	case !errors.Is(err, ErrDiskFull) && !base.IsShortage(err) || errors.Is(err, ErrReadOnly):
		r.s.fail(err)
	case r.interrupted.Swap(&interruption{err, repeat}) == nil:
		r.s.opts.Logger.Error("the store takes no changes until its disk has room, or a file can be opened", "err", err)
	}
	return err
}

// checkNotInterrupted returns an error that wraps its cause while a change waits for Resume.
func (r *Replication) checkNotInterrupted() error {
	if change := r.interrupted.Load(); change != nil {
		return fmt.Errorf("an interrupted change waits for room on the disk: %w", change.cause)
	}
	return nil
}
