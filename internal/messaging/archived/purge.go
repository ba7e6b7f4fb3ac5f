package archived

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// A Purge says which messages of a topic end.
type Purge struct {
	Topic string
	// Before is a store time in ms. Messages from that time on stay.
	Before int64
	// DryRun only counts. Erase deletes the segments at once, so that nothing can bring them back.
	DryRun, Erase bool
}

// rescuePatience is how long a purge or a deletion copies messages from the log, so that they can be
// brought back too. It is below the timeout of RocketMQ's tools.
const rescuePatience = 2 * time.Second

// PurgeArchive ends a topic's archived messages, and returns the number of those that the log no
// longer has. Only a master may call it.
func (s *Store) PurgeArchive(ctx context.Context, p Purge) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if s.Covers(p.Topic) {
		s.lookAtDisk(ctx)
	}
	var counts sync.Map // by queue id, because a queue is purged again if its topic changes meanwhile
	rescueUntil := time.Now().Add(rescuePatience)
	err := s.eachQueue(ctx, p.Topic, func(q *queue) error {
		n, err := q.purge(ctx, p, rescueUntil)
		if n > 0 {
			counts.Store(q.id, n)
		}
		return err
	})
	s.saveChangedLedger() // the change that follows takes it to the slaves
	var messages int64
	for _, n := range counts.Range {
		messages += n.(int64)
	}
	return messages, err
}

// purge is PurgeArchive for one queue. The caller holds q.work.
func (q *queue) purge(ctx context.Context, p Purge, rescueUntil time.Time) (messages int64, err error) {
	if err := q.check(ctx); err != nil {
		return 0, err
	}
	v, isFull := q.view.Load(), q.s.isFull()
	uncopied, err := q.uncopiedCommon(ctx, v.state)
	if err != nil {
		return 0, err
	}
	to, err := q.purgedTo(ctx, v, uncopied, p, isFull)
	if err != nil {
		return 0, err
	}
	e, inOld := q.onlyArchived(v, to), store.Expiry{Topic: q.name, QueueID: q.id, Purged: true}
	inOld.From, inOld.To = uncopied.Within(0, to).Range()
	messages = int64(e.To - e.From + inOld.To - inOld.From)
	n := archive.Note{Kind: archive.Purged, To: to, Ran: q.s.ran()}
	if p.Erase || isFull {
		n.Ran = archive.Erased
	}
	// A message that has only expired may come back by itself, so it needs this note too.
	isDone := slices.ContainsFunc(v.state.Notes.Of(archive.Purged), func(old archive.Note) bool { return old.To >= to && old.Ran <= n.Ran })
	if p.DryRun || to <= v.state.Kept {
		return messages, nil
	}
	if isDone {
		return messages, q.finishPurge(ctx, n)
	}
	// The note must not pass what a crash can take from the log.
	if err := q.s.Replication().Flush(ctx); err != nil {
		return 0, err
	}
	if n.Ran != archive.Erased && q.s.undoTime() != 0 {
		if err := q.rescue(ctx, to, rescueUntil); err != nil {
			return 0, err
		}
	}
	if err = q.end(ctx, n); q.s.noteIfFull(err) {
		n.Ran = archive.Erased
		q.endInLedger(n)
	} else if err != nil {
		return 0, err
	}
	if inOld.From < inOld.To {
		q.s.env.Expired([]store.Expiry{inOld})
	}
	q.rememberPurge(q.view.Load().state)
	return messages, q.finishPurge(ctx, n)
}

// finishPurge erases what is due, and makes sure that the purge lasts. A full place is no failure:
// the messages have ended, and a later pass sets the mark.
func (q *queue) finishPurge(ctx context.Context, n archive.Note) error {
	err := q.erase(ctx)
	if err == nil && n.Ran == archive.Erased {
		err = q.archive.Sweep(ctx, q.view.Load().state.Kept) // the purge of the log may need the room
	}
	if err != nil && !q.s.noteIfFull(err) {
		return err
	}
	if v := q.view.Load(); v.lacksPurge && v.state.Kept < n.To {
		return q.s.publishLedger(ctx, func(*ledgerContent) {})
	}
	return nil
}

// purgedTo returns the offset of the first message that a purge keeps. uncopied is the result of uncopiedCommon.
func (q *queue) purgedTo(ctx context.Context, v *view, uncopied archive.History, p Purge, isFull bool) (message.QueueOffset, error) {
	inLog, _, _ := q.s.Store.QueueRange(q.name, q.id)
	to, _, err := q.s.Store.OffsetByTime(q.name, q.id, p.Before, store.Lower)
	// What an earlier purge has taken from the log may be young. That matters if it is back, or is to be erased.
	allIsOlder := q.s.logBeginsBefore(p.Before) && !(q.s.HasPurged(q.name) && p.Erase) && !q.logHadYounger(v)
	if err != nil || to > inLog || p.Before == math.MaxInt64 || allIsOlder {
		return to, err
	}
	// What is not copied yet could not be brought back. But a full archive cannot finish its copy from
	// the old generations, and needs the purge for room.
	if _, awaited := q.awaitedCommon(v.state); (v.hasJava || awaited && !isFull) && v.state.End < inLog {
		return 0, errNotCopied
	}
	if uncopied, err = q.withAbsences(ctx, uncopied, v.state.End); err != nil {
		return 0, err
	}
	h := append(q.historyOf(v, v.state.WithEnded()).Within(0, inLog), uncopied...)
	to, _, err = q.endOfOlder(ctx, h, p.Before, q.s.SearchTimes())
	return to, err
}

// logHadYounger reports whether the archive may serve messages from before the queue's part in the
// log that are younger than the log's first record. That is so after a purge or a deletion was undone.
func (q *queue) logHadYounger(v *view) bool {
	inLog, _, _ := q.s.Store.QueueRange(q.name, q.id)
	start, _ := q.s.Store.Range()
	return v.state.First < inLog && (v.isRestored(v.state.First) || q.s.Replication().Removals()[q.name] > start)
}

// logBeginsBefore reports whether the log's first record is from before a store time. All that has
// expired in the log is then older too, so a purge need not search the archive, which may lack a segment.
func (s *Store) logBeginsBefore(ms int64) bool {
	earliest, err := s.Store.EarliestTime()
	return err == nil && earliest < ms
}

// rescue copies the messages before an offset that only the log has, as far as it comes until a
// deadline. It fails only if the state of the archive is not known afterwards.
func (q *queue) rescue(ctx context.Context, to message.QueueOffset, deadline time.Time) error {
	v := q.view.Load()
	if inLog, _, _ := q.s.Store.QueueRange(q.name, q.id); !q.copies || v.state.End >= to || v.state.End < inLog {
		return nil
	}
	limited, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	if _, err := q.copyRecords(limited, q.archive.NewWriter(v.state, q.s.env.Limits), q.flushedBefore(to), math.MaxInt, q.flush); err != nil {
		q.checked = false
		return q.check(ctx)
	}
	return nil
}

// Rescue copies the messages of topics that are about to be deleted from the log to the archive, for a
// short time. What it does not reach is a gap if the deletion is undone.
func (s *Store) Rescue(ctx context.Context, topics []string) {
	topics = slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return !s.Covers(name) })
	if len(topics) == 0 || !s.env.MayWrite() || s.undoTime() == 0 || s.isFull() {
		return
	}
	deadline := time.Now().Add(rescuePatience)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	_ = s.Store.WaitDispatched(ctx)
	_ = s.Replication().Flush(ctx)
	for _, name := range topics {
		_ = s.eachQueue(ctx, name, func(q *queue) error {
			if err := q.check(ctx); err != nil {
				return err
			}
			return q.rescue(ctx, noOffset, deadline)
		})
	}
}
