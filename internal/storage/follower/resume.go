package follower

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
// every other change is rejected. The files are then as after a crash in that change.
type interruption struct {
	cause error
	// repeat does the change again from its beginning, under Follower.mu.
	repeat func() error
}

// CheckNotInterrupted returns an error that wraps its cause while a change waits for Resume.
func (s *State) CheckNotInterrupted() error {
	if change := s.interrupted.Load(); change != nil {
		return fmt.Errorf("an interrupted change waits for room on the disk: %w", change.cause)
	}
	return nil
}

// Resume finishes an interrupted change, if there is one.
func (f *Follower) Resume(ctx context.Context) error {
	if f.env.State.interrupted.Load() == nil {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	change := f.env.State.interrupted.Load()
	if change == nil || f.env.HasStopped() {
		return f.env.MayChange()
	}
	f.env.RetentionLock.Lock()
	defer f.env.RetentionLock.Unlock()
	if err := change.repeat(); err != nil {
		return err
	}
	f.env.Logger.Info("the disk has room again, and the interrupted change is finished")
	return f.env.WriteCheckpoint(ctx)
}

// endChange notes the result of a change that cannot be taken back, and returns err. If the error
// can pass, Resume calls repeat. Any other error leaves the store read-only until it is opened again.
// The caller is within withoutDispatcher, so that no checkpoint comes in between.
func (f *Follower) endChange(err error, repeat func() error) error {
	switch {
	case err == nil:
		f.env.State.interrupted.Store(nil)
	case canPass(err):
		earlier := f.env.State.interrupted.Swap(&interruption{err, repeat})
		if earlier == nil {
			f.env.Logger.Error("the store takes no changes until its disk has room, or a file can be opened", "err", err)
		}
	default:
		f.env.Fail(err)
	}
	return err
}

// canPass reports whether a change that has failed with err may be repeated. A failed sync is final even
// if a full disk was its cause: the pages may have been dropped, and a second sync would prove nothing.
func canPass(err error) bool {
	lacksResource := errors.Is(err, base.ErrDiskFull) || base.IsShortage(err)
	return lacksResource && !errors.Is(err, base.ErrReadOnly)
}
