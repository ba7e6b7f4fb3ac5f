package store

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/mappedfile"
	"github.com/gantrymq/gantry/message"
)

// PutItem is one put of a run: what to store, and what became of it. See PutRun.
type PutItem struct {
	Message *message.Message   // stored as by Put
	Batch   []*message.Message // stored as by PutBatch, if Message is nil

	Result PutResult // valid if Err is nil
	Err    error     // why nothing of the item was stored
	// AwaitsFlush says that Put would not have returned yet: the item is stored, but
	// must not be acknowledged before NotifyFlushed has reported on it.
	AwaitsFlush bool
}

// PutRun stores independent items, of any topics and queues, in their order, and sets
// Result, Err and AwaitsFlush of each. An item that fails does not affect the others.
// The items share the append lock and the store time as far as they can, which costs
// much less than a Put for each. PutRun neither changes nor keeps the messages.
//
// PutRun does not wait for stable storage. It returns the end of the last item that
// AwaitsFlush, for NotifyFlushed, or 0 if there is none.
func (s *Store) PutRun(items []PutItem) (flushTo message.PhysicalOffset) {
	return s.putRun(items, sent, loudly)
}

// PutRunAndDispatch is PutRun for a few messages for which readers wait. It makes them readable on the
// caller's goroutine if that needs no wait, and then calls Events.Arrived and Events.AfterArrivals there.
// That spares the readers the time in which another thread wakes.
func (s *Store) PutRunAndDispatch(items []PutItem) (flushTo message.PhysicalOffset) {
	flushTo = s.putRun(items, sent, quietly)
	if slices.ContainsFunc(items, func(it PutItem) bool { return it.Err == nil }) {
		s.dispatcher.Assist()
	}
	return flushTo
}

// NotifyFlushed calls done once, perhaps before it returns: with nil when the log is on
// stable storage up to end, or with the error that Put returns when its wait fails,
// ErrFlushTimeout or ErrReadOnly. No goroutine waits meanwhile. done may run on the
// goroutine that syncs, so it must neither block nor call the store.
func (s *Store) NotifyFlushed(end message.PhysicalOffset, done func(error)) {
	s.NotifyFlushedBy(end, time.Time{}, done)
}

// NotifyFlushedBy is NotifyFlushed with a deadline, which ends the wait with ErrFlushTimeout if it
// comes before Options.SyncFlushTimeout is over. The zero time is no deadline.
func (s *Store) NotifyFlushedBy(end message.PhysicalOffset, deadline time.Time, done func(error)) {
	s.log.NotifyFlushed(end, deadline, func(err error) { done(flushError(err)) }) // step: notify-flush
}

// An origin says where the messages of a run come from, and so which checks they need.
type origin int

const (
	sent       origin = iota // new messages
	sentAgain                // see PutAgain
	afterDelay               // delivered by the store itself; they were checked when they were sent
	correction               // see CorrectTimes
)

// isOwn reports whether the store itself has made the messages. They are not checked, and a full disk
// does not reject them while they fit.
func (o origin) isOwn() bool { return o == afterDelay || o == correction }

// A put that is made quietly does not wake the dispatcher.
const loudly, quietly = false, true

// maxAppend is the size from which a run continues in another append. It bounds the time
// for which other puts wait, and keeps a body in the cache from its CRC to its copy.
const maxAppend = 256 << 10

// putRun is the one way into the log for all puts.
func (s *Store) putRun(items []PutItem, from origin, quiet bool) (flushTo message.PhysicalOffset) {
	p := s.newPending(from)
	p.quiet = quiet
	for rest := items; len(rest) > 0; {
		rest = rest[s.putSome(p, rest):]
		p.reset()
	}
	if p.syncs {
		flushTo = s.flushEnd(items)
	}
	p.release()
	return flushTo
}

// flushEnd returns the end of the last item that AwaitsFlush. It starts a flush if
// stored items follow, for which nobody will wait.
func (s *Store) flushEnd(items []PutItem) (flushTo message.PhysicalOffset) {
	unawaited := false
	for i := range items {
		if it := &items[i]; it.AwaitsFlush {
			flushTo, unawaited = it.Result.PhysicalOffset+message.PhysicalOffset(it.Result.Size), false
		} else if it.Err == nil {
			unawaited = true
		}
	}
	if unawaited {
		s.log.RequestFlush()
	}
	return flushTo
}

// putSome stores the first items in one append, and returns how many have their result.
// The others have to begin again, perhaps all.
func (s *Store) putSome(p *pendingRun, items []PutItem) (done int) {
	s.cleaner.BeforeAppend()
	if !p.from.isOwn() {
		if err := s.mayPut(p.from == sentAgain); err != nil {
			return failAll(items, err)
		}
	}
	n := 0
	for ; n < len(items) && p.wantsMore(); n++ {
		if err := s.encode(p, items, n); err != errCarriesOffsets {
			continue
		}
		if n == 0 {
			return s.putWithOffsets(p, items[:1])
		}
		break
	}
	return s.append(p, items, n)
}

// append stores the puts in p, which were encoded from the first n items, and returns
// what putSome does.
func (s *Store) append(p *pendingRun, items []PutItem, n int) (done int) {
	if len(p.puts) == 0 {
		return n
	}
	first := p.puts[0].item
	switch err := s.appendToLog(p); {
	case err == nil:
		p.report(items)
		return min(n, p.leftOut)
	case err == errRetired:
		return first // the new queues of a topic may be of the other kind
	case err == ErrClosed || err == ErrFollower:
		return first + failAll(items[first:], err)
	case errors.Is(err, commitlog.ErrBehind) || errors.Is(err, mappedfile.ErrCreateTimeout):
		// The append has waited for seconds, and that of each later item would do so again.
		return first + failAll(items[first:], err)
	case len(p.puts) > 1:
		// Any of the puts may be the cause, as one that is too large for the space left.
		p.singly = true
		return first
	default:
		if PutStatusOf(err) == UnknownError {
			s.stats.writeErrors.Add(1) // an I/O error
		}
		q := p.Items[0].Queue
		items[first].fail(fmt.Errorf("put to %s/%d: %w", q.Topic, q.ID, err))
		return min(n, p.leftOut)
	}
}

// appendToLog appends the first put of p, and those after it that fit into the same file.
func (s *Store) appendToLog(p *pendingRun) error {
	// Fill asks again under the append lock. Asking here spares a follower's copies that lock.
	err := s.takesPuts()
	if err != nil {
		return err
	}
	switch size := p.puts[0].size; {
	case p.from == correction:
		_, _, err = s.log.AppendAtClock(size, p)
	case p.quiet:
		_, _, err = s.log.AppendQuietly(size, p)
	default:
		_, _, err = s.log.Append(size, p)
	}
	return err
}

// errRetired tells a put to begin again, because its queue was removed.
var errRetired = errors.New("the queue was removed meanwhile")

// takesPuts returns an error if the store is closed or follows. That changes only under lockAppends.
func (s *Store) takesPuts() error {
	switch {
	case s.closed.Load():
		return ErrClosed
	case s.role.IsFollowing():
		return ErrFollower
	}
	return nil
}

// lockAppends waits for the running append, of a put or of a follower, and keeps later ones waiting
// until unlockAppends. A put then sees what has changed meanwhile, in pendingRun.Refusal.
func (s *Store) lockAppends() {
	s.copying.Lock()
	s.log.LockAppends()
}

func (s *Store) unlockAppends() {
	s.log.UnlockAppends()
	s.copying.Unlock()
}

// withoutPuts calls f at a moment when no put, not even one with offsets in its properties, is under way.
func (s *Store) withoutPuts(f func()) {
	s.offsetsMu.Lock()
	defer s.offsetsMu.Unlock()
	s.lockAppends()
	defer s.unlockAppends()
	f()
}

func (it *PutItem) fail(err error) { it.Result, it.Err, it.AwaitsFlush = PutResult{}, err, false }

// failAll gives err to all items and returns their number.
func failAll(items []PutItem, err error) int {
	for i := range items {
		items[i].fail(err)
	}
	return len(items)
}
