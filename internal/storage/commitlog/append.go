package commitlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/mappedfile"
	"github.com/gantrymq/gantry/message"
)

// Appender is one put, or a run of them: it completes its records with what is only
// known under the append lock. The methods must be quick. Of the Log they call only NoteWithoutCRC,
// which Fill must do for each record without a property CRC.
type Appender interface {
	// Refusal returns the error with which Fill would reject the append, or nil. The log asks
	// before it begins a file, so that an append that is rejected does not move the end.
	Refusal() error
	// Fill returns the bytes of records for position phy and store time storeTime (ms),
	// in any number of parts. They are at least as many as Append was told, and at most
	// room, which is what the file can take. An error rejects the append. Fill may be
	// called again for another position when an append is repeated after an error.
	Fill(phy message.PhysicalOffset, storeTime, room int64) ([][]byte, error)
	// Appended is called after the bytes are in the log and before readers can see
	// them: when it returns they are published.
	Appended(phy message.PhysicalOffset, storeTime int64)
}

// Append adds the records of a, at least size bytes, at the end of the log and
// returns the position and the store time that they got. It does not wait for
// stable storage: see WaitFlushed. All records of one call are in one file, which is
// a new one only if the current file has no room for size bytes.
//
// On an error nothing has been added: message.ErrMessageIllegal when the
// records can never fit into a file, base.ErrDiskFull,
// mappedfile.ErrCreateTimeout and ErrBehind when
// there is no room now, base.ErrReadOnly after a failed sync, base.ErrClosed,
// and what Refusal or Fill returned.
func (l *Log) Append(size int, a Appender) (message.PhysicalOffset, int64, error) {
	return l.append(size, a, plainly)
}

// AppendQuietly is Append without waking those in WaitAnnounced. They wake with the next Announce,
// which each other append and each round of the flusher includes.
func (l *Log) AppendQuietly(size int, a Appender) (message.PhysicalOffset, int64, error) {
	return l.append(size, a, quietly)
}

// AppendAtClock is Append with the clock's time, even if the last record has a later one. The store
// times then continue from there.
func (l *Log) AppendAtClock(size int, a Appender) (message.PhysicalOffset, int64, error) {
	return l.append(size, a, atClock)
}

// LockAppends waits for the append that is at work, and keeps all others waiting until
// UnlockAppends. Meanwhile the caller may change what makes an Appender reject. Of the
// Log it may only ask for positions.
func (l *Log) LockAppends() { l.mu.Lock() }

// UnlockAppends undoes LockAppends.
func (l *Log) UnlockAppends() { l.mu.Unlock() }

// An appendMode says which of the exported methods was called.
type appendMode int8

const (
	plainly appendMode = iota
	quietly
	atClock
)

func (l *Log) append(size int, a Appender, mode appendMode) (message.PhysicalOffset, int64, error) {
	if int64(size)+message.BlankSize > l.FileSize() {
		return 0, 0, &message.RejectError{
			Status: message.ErrMessageIllegal,
			Field:  "record",
			Reason: fmt.Sprintf("%d bytes do not fit into a commit log file of %d", size, l.FileSize()),
		}
	}
	for {
		phy, end, storeTime, err := l.tryAppend(size, a, mode)
		if err == nil {
			l.pace(int64(phy), end)
			return phy, storeTime, nil
		}
		if err := l.awaitRoom(err); err != nil {
			return 0, 0, err
		}
	}
}

// awaitRoom takes the error of an append. It returns nil if the append only had to
// wait for the flusher and can be repeated now.
func (l *Log) awaitRoom(err error) error {
	if failure := l.Err(); failure != nil {
		l.fail(failure)
	}
	if behind, ok := errors.AsType[*behindError](err); ok {
		return l.waitBehind(behind.flushed)
	}
	return err
}

// behindError: the file in front of the current one has to be flushed up to
// flushed before a new one is begun.
type behindError struct{ flushed int64 }

func (e *behindError) Error() string { return fmt.Sprintf("not flushed up to %d", e.flushed) }

// waitBehind waits outside the append lock for the flusher.
func (l *Log) waitBehind(end int64) error {
	err := l.WaitFlushed(context.Background(), message.PhysicalOffset(end))
	if errors.Is(err, ErrFlushTimeout) {
		// The error concerns earlier records; this append stored nothing.
		return fmt.Errorf("begin a commit log file before %d is flushed: %w", end, ErrBehind)
	}
	return err
}

// tryAppend is Append under the append lock.
func (l *Log) tryAppend(size int, a Appender, mode appendMode) (phy message.PhysicalOffset, end, storeTime int64, err error) {
	l.mu.Lock()
	// Deferred, so that a panic in a leaves the log usable.
	defer l.unlockAppend(mode)
	now := l.opts.Now()
	l.lockedAt.Store(now)
	if s := state(l.state.Load()); s != stateRunning {
		return 0, 0, 0, cmp.Or(a.Refusal(), l.stateError(s))
	}
	f := l.mu.file
	if f == nil || f.Size()-f.Wrote() < int64(size)+message.BlankSize {
		if err := a.Refusal(); err != nil {
			return 0, 0, 0, err
		}
		if f, err = l.rollLocked(size); err != nil {
			return 0, 0, 0, err
		}
	}
	if storeTime = now; mode != atClock {
		storeTime = max(now, l.storeTime.Load())
	}
	phy = message.PhysicalOffset(f.Start() + f.Wrote())
	room := f.Size() - f.Wrote() - message.BlankSize
	parts, err := a.Fill(phy, storeTime, room)
	if err != nil {
		return 0, 0, 0, err
	}
	var n int64
	for _, p := range parts {
		n += int64(len(p))
	}
	if n < int64(size) || n > room {
		return 0, 0, 0, fmt.Errorf("append %d to %d bytes: the records are %d bytes long", size, room, n)
	}
	if err := f.StageParts(parts, n); err != nil { // step: write-records
		return 0, 0, 0, err
	}
	a.Appended(phy, storeTime)
	f.Publish(n)
	l.end.Store(int64(phy) + n) // step: publish-end
	l.advanceTimeLocked(storeTime)
	return phy, int64(phy) + n, storeTime, nil
}

// advanceTimeLocked publishes the store time of the newest record, after its end. A blank record has
// the time 0. A copied log may have a correction, so the time can fall.
func (l *Log) advanceTimeLocked(storeTime int64) {
	if storeTime > 0 && storeTime != l.storeTime.Load() {
		l.storeTime.Store(storeTime)
	}
}

func (l *Log) unlockAppend(mode appendMode) {
	l.lockedAt.Store(0)
	l.mu.Unlock()
	if l.wakeCommitter != nil {
		base.Signal(l.wakeCommitter)
	}
	l.wakeWritten()
	// With FlushSync the flusher wakes those that wait for Confirmed.
	if mode == quietly {
		l.wakeConfirmed(&l.confirmWaiters)
	} else {
		l.Announce()
	}
}

// rollLocked ends the current file with a blank record and begins the next,
// with room for size bytes. Everything that can fail for want of space or time
// comes first, so that after an error the log is as it was.
func (l *Log) rollLocked(size int) (*mappedfile.File, error) {
	f := l.mu.file
	if f != nil {
		// A crash may lose any unflushed page. Recovery relies on their being
		// in two files at most: nothing is begun before all but the last file
		// are flushed.
		if l.files.Flushed() < f.Start() { // step: await-older-file
			return nil, &behindError{f.Start()}
		}
		if err := l.files.Prepare(int64(size)); err != nil {
			return nil, err
		}
		if rest := f.Size() - f.Wrote(); rest > 0 {
			var blank [message.BlankSize]byte
			if err := f.Stage(message.AppendBlank(blank[:0], int32(rest))); err != nil {
				return nil, err
			}
			// The rest of the file is zero: it was when the file was made,
			// and truncation keeps it so.
			f.Publish(rest)
			l.end.Store(f.End())
		}
	}
	next, err := l.files.Writable(l.end.Load())
	if err != nil {
		return nil, err
	}
	base.Assert(next.Start() == l.end.Load() && next.Wrote() == 0,
		"file %s begins at %d, wrote %d, log ends at %d", next.Path(), next.Start(), next.Wrote(), l.end.Load())
	l.mu.file = next
	if f != nil {
		base.Signal(l.wakeFlusher) // for the full file, while the next one is being written
	}
	return next, nil
}
