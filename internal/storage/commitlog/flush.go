package commitlog

import (
	"context"
	"fmt"
	"math"
	"runtime"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

const (
	// fullFilesOnly is a number of least pages that no file reaches.
	fullFilesOnly = math.MaxInt32
	// gatherYields bounds gather. The scheduler runs up to 60 goroutines per yield.
	gatherYields = 4
	// gatherEnough waiters are worth a sync without another yield.
	gatherEnough = 256
)

// WaitFlushed waits until everything in front of end is on stable storage. All
// waiters share one sync (group commit). It returns ErrFlushTimeout after
// SyncFlushTimeout, or wrapped at once when writing out a transient pool has
// failed and will be tried again; ctx.Err() when ctx ends before; and an error
// that wraps base.ErrReadOnly when the sync failed: the records are in the log,
// but whether they survive is unknown. In a steady state it allocates nothing.
func (l *Log) WaitFlushed(ctx context.Context, end message.PhysicalOffset) error {
	return l.waitFlushed(ctx, end, time.Duration(l.syncTimeout.Load()))
}

// NotifyFlushed is WaitFlushed without a waiting goroutine. It calls done once, perhaps
// before it returns. done must neither block nor call the Log. A deadline that is not zero
// ends the wait with ErrFlushTimeout, if it comes before SyncFlushTimeout is over.
func (l *Log) NotifyFlushed(end message.PhysicalOffset, deadline time.Time, done func(error)) {
	if l.Flushed() >= end {
		done(nil)
		return
	}
	timeout := time.Duration(l.syncTimeout.Load())
	if !deadline.IsZero() {
		timeout = min(timeout, max(time.Until(deadline), time.Nanosecond)) // 0 would mean no timeout
	}
	l.flushWaiters.notify(int64(end), timeout, func(err error) {
		if l.Flushed() >= end {
			err = nil // the flush completed just in time
		}
		done(err)
	})
	// The flusher may have finished before the waiter was registered. Its next round
	// responds in that case too.
	l.RequestFlush()
}

// Flush brings everything appended so far to stable storage. It waits as long
// as ctx allows. Errors are those of WaitFlushed.
func (l *Log) Flush(ctx context.Context) error {
	return l.waitFlushed(ctx, l.End(), 0)
}

// SetFlush replaces Options.Flush and Options.SyncFlushTimeout. A change of the
// mode starts a flush of what has been appended so far.
func (l *Log) SetFlush(mode FlushMode, timeout time.Duration) {
	l.syncTimeout.Store(int64(timeout))
	l.mu.Lock()
	defer l.mu.Unlock()
	toSync := mode == FlushSync
	if toSync == l.syncMode.Load() {
		return
	}
	if toSync {
		l.asyncEnd.Store(l.end.Load())
	}
	l.syncMode.Store(toSync)
	l.files.SetAwaited(toSync)
	l.RequestFlush()
}

// RequestFlush starts a flush and does not wait for it: for a put that wants
// FlushSync but no confirmation.
func (l *Log) RequestFlush() { base.Signal(l.wakeFlusher) }

func (l *Log) waitFlushed(ctx context.Context, end message.PhysicalOffset, timeout time.Duration) error {
	if l.Flushed() >= end {
		return nil
	}
	w := l.flushWaiters.add(int64(end), timeout)
	// The flusher may have finished before the waiter was registered, so check
	// again.
	if l.Flushed() >= end {
		return l.flushWaiters.drop(w, nil)
	}
	if s := state(l.state.Load()); s == stateOpened {
		return l.flushWaiters.drop(w, l.stateError(s))
	}
	base.Signal(l.wakeFlusher)
	err := l.flushWaiters.wait(ctx, w)
	if err != nil && l.Flushed() >= end {
		return nil // the flush completed just in time
	}
	return err
}

// WaitConfirmed waits until Confirmed is above beyond. It returns ctx.Err() when
// ctx ends before and base.ErrClosed when the log is closed. It costs appends
// nothing while there is no waiter.
// Under FlushSync it has the records flushed that it waits for; see FlushIfAwaited.
func (l *Log) WaitConfirmed(ctx context.Context, beyond message.PhysicalOffset) error {
	return l.waitConfirmed(ctx, &l.confirmWaiters, beyond)
}

// FlushIfAwaited follows an append that starts no flush of its own. It starts one if a caller of
// WaitConfirmed, such as a slave that gets only what is flushed, would otherwise wait for the next interval.
func (l *Log) FlushIfAwaited() {
	if l.confirmWaiters.len() > 0 && l.syncMode.Load() && l.Confirmed() < l.End() {
		l.RequestFlush()
	}
}

// WaitAnnounced is WaitConfirmed, but may sleep through what AppendQuietly adds.
func (l *Log) WaitAnnounced(ctx context.Context, beyond message.PhysicalOffset) error {
	return l.waitConfirmed(ctx, &l.announceWaiters, beyond)
}

func (l *Log) waitConfirmed(ctx context.Context, list *waitList, beyond message.PhysicalOffset) error {
	if l.Confirmed() > beyond {
		return nil
	}
	w := list.add(int64(beyond)+1, 0)
	if l.Confirmed() > beyond {
		return list.drop(w, nil)
	}
	l.FlushIfAwaited() // an append before this waiter may have found none
	return list.wait(ctx, w)
}

// Announce wakes all that wait for Confirmed to be where it is.
func (l *Log) Announce() {
	l.wakeConfirmed(&l.confirmWaiters)
	l.wakeConfirmed(&l.announceWaiters)
}

// wakeConfirmed costs one load when there is no waiter.
func (l *Log) wakeConfirmed(list *waitList) {
	if list.armed.Load() > 0 {
		list.reached(int64(l.Confirmed()))
	}
}

// flushLoop is the flusher: the only goroutine that syncs, until Close does.
func (l *Log) flushLoop() {
	tick := time.NewTicker(l.opts.FlushInterval)
	defer tick.Stop()
	thorough := time.Now()
	for {
		pages := 0
		select {
		case <-l.quit:
			return
		case <-l.wakeFlusher:
			l.gather()
		case now := <-tick.C:
			if !l.syncMode.Load() && now.Sub(thorough) < l.opts.FlushThoroughInterval {
				pages = l.opts.FlushLeastPages
			}
		}
		if pages == 0 {
			thorough = time.Now()
		}
		if err := l.flush(pages); err != nil && l.Err() == nil {
			// Nothing is lost, and the next round may succeed; but what the
			// waiters asked for has not happened.
			l.opts.Logger.Error("flush commit log", "err", err)
			l.flushWaiters.fail(fmt.Errorf("%w: %w", ErrFlushTimeout, err))
		}
	}
}

// gather lets the puts that the last round answered run before the next round
// begins. Their callers often put again at once; without it the first would get a
// sync of its own while the others wait.
func (l *Log) gather() {
	for i := 0; i < gatherYields && l.flushWaiters.waking() && l.flushWaiters.len() < gatherEnough; i++ {
		runtime.Gosched()
	}
}

// flush is one round: one sync for all that wait at its beginning.
func (l *Log) flush(leastPages int) error {
	// In this order: then the record with this time is in front of end.
	storeTime := l.storeTime.Load()
	end := l.end.Load()
	before, began := l.files.Flushed(), time.Now()
	var err error
	if l.wakeCommitter != nil && leastPages == 0 {
		_, err = l.files.Commit(0)
	}
	if end-end%l.FileSize() > before {
		// An append may be waiting for a full file, and need not wait for the next.
		// An error comes again below.
		flushed, _ := l.files.Flush(fullFilesOnly)
		if flushed >= end { // the log ended with that file
			l.flushedTime.Store(storeTime)
		}
		l.flushWaiters.reached(flushed)
	}
	if _, flushErr := l.files.Flush(leastPages); err == nil {
		err = flushErr
	}
	if failure := l.Err(); failure != nil {
		l.fail(failure)
		return failure
	}
	flushed := l.files.Flushed()
	if flushed > before {
		l.syncs.Add(1)
		l.syncTime.Add(int64(time.Since(began)))
	}
	if flushed >= end {
		l.flushedTime.Store(storeTime)
	}
	l.flushWaiters.reached(flushed)
	l.Announce()
	return err
}

// fail reports that the log can no longer be written, to the waiters and to
// OnFailure.
func (l *Log) fail(err error) {
	l.failed.Do(func() {
		l.opts.Logger.Error("commit log is read-only from now on", "err", err)
		l.opts.OnFailure(err)
	})
	l.flushWaiters.shut(err)
}

// commitLoop is the committer: it writes what waits in the buffers of the
// transient pool to the files (RocketMQ: CommitRealTimeService).
func (l *Log) commitLoop() {
	tick := time.NewTicker(l.opts.CommitInterval)
	defer tick.Stop()
	thorough := time.Now()
	for {
		pages := commitLeastPages
		select {
		case <-l.quit:
			return
		case <-l.wakeCommitter:
		case <-tick.C:
		}
		if time.Since(thorough) >= l.opts.CommitThoroughInterval {
			pages = 0
			thorough = time.Now()
		}
		before := l.Confirmed()
		_, err := l.files.Commit(pages)
		switch {
		case err == nil:
		case l.Err() != nil:
			l.fail(l.Err())
		default:
			// The bytes are still in the buffers; the next round tries again.
			l.opts.Logger.Error("commit log: write buffered records", "err", err)
		}
		if l.Confirmed() > before {
			l.Announce()
		}
	}
}
