package archived

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// A Purge says which messages of a topic end.
type Purge struct {
	Topic string
	// Before is a store time in ms. Messages from that time on stay.
	Before int64
	// DryRun only counts. Erase allows no undo, and deletes the segments as soon as mayErase allows it.
	DryRun, Erase bool
}

// lastCopyTimeout is how long a purge or a deletion copies messages from the log, so that they can be
// brought back too. It is below the timeout of RocketMQ's tools.
const lastCopyTimeout = 2 * time.Second

// PurgeArchive ends a topic's archived messages, and returns the number of those that the log no
// longer has. Only a master may call it.
func (s *Store) PurgeArchive(ctx context.Context, p Purge) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if s.Covers(p.Topic) {
		s.checkDiskUsage(ctx)
	}
	var counts sync.Map // by queue id, because a queue is purged again if its topic changes meanwhile
	copyUntil := time.Now().Add(lastCopyTimeout)
	err := s.eachQueue(ctx, p.Topic, func(q *queue) error {
		n, err := q.purge(ctx, p, copyUntil)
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

// purge is PurgeArchive for one queue. It copies from the log until copyUntil, so that the purge can be undone. The
// caller holds q.work.
func (q *queue) purge(ctx context.Context, p Purge, copyUntil time.Time) (messages int64, err error) {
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
	n := archive.Note{Kind: archive.Purged, To: to, Ran: q.s.runningTime()}
	if p.Erase || isFull {
		n.Ran = archive.Erased
	}
	// An earlier purge makes this note needless, unless it is erased later. An expiry does not, because it may be taken
	// back.
	isDone := slices.ContainsFunc(v.state.Notes.Of(archive.Purged), func(old archive.Note) bool { return old.To >= to && old.Ran <= n.Ran })
	if p.DryRun || to <= v.state.Kept {
		return messages, nil
	}
	if isDone {
		return messages, q.finishPurge(ctx, n)
	}
	// The log is flushed first. If a crash took purged messages from it, the note would end the new messages at their
	// offsets.
	if err := q.s.Replication().Flush(ctx); err != nil {
		return 0, err
	}
	mayBeUndone := n.Ran != archive.Erased && q.s.undoTime() != 0
	if mayBeUndone {
		if err := q.copyBeforeEnding(ctx, to, copyUntil); err != nil {
			return 0, err
		}
	}
	reportOld := q.s.env.Expiring([]store.Expiry{inOld})
	if err = q.endMessages(ctx, n); q.s.noteIfFull(err) {
		n.Ran = archive.Erased
		q.endInLedger(n)
		base.Reached("purge-on-full-share")
	} else if err != nil {
		return 0, err
	}
	if inOld.From < inOld.To {
		reportOld([]store.Expiry{inOld})
	}
	q.putLedgerPurge(q.view.Load().state)
	return messages, q.finishPurge(ctx, n)
}

// finishPurge erases what is due, and makes sure that the purge survives a failover. A full archive and a late
// listing are no failures: the messages have ended, and a later pass erases them.
func (q *queue) finishPurge(ctx context.Context, n archive.Note) error {
	err := q.erase(ctx)
	if err == nil && n.Ran == archive.Erased {
		// The purge of the log may need the room. Only segments before the mark go, and the mark is final.
		err = q.archive.Sweep(ctx, q.view.Load().state.Kept)
	}
	if err != nil && !isDelay(err) && !q.s.noteIfFull(err) {
		return err
	}
	v := q.view.Load()
	isOnlyInLedger := v.lacksPurgeNote && v.state.Kept < n.To
	if isOnlyInLedger {
		return q.s.publishLedger(ctx, func(*ledgerContent) {})
	}
	return nil
}

// purgedTo returns the offset of the first message that a purge keeps. uncopied is the result of uncopiedCommon.
func (q *queue) purgedTo(ctx context.Context, v *view, uncopied archive.History, p Purge, isFull bool) (message.QueueOffset, error) {
	firstInLog, _, _ := q.s.Store.QueueRange(q.name, q.id)
	to, _, err := q.s.Store.OffsetByTime(q.name, q.id, p.Before, store.Lower)
	// As a rule, all messages before the log are older than its first record, and the archive need not be searched. But
	// those that an earlier purge has taken from the log may be young. That matters if they are to be erased, or are back.
	allIsOlder := q.s.logBeginsBefore(p.Before) && !(q.s.HasPurged(q.name) && p.Erase) && !q.logHadYounger(v)
	if err != nil || to > firstInLog || p.Before == math.MaxInt64 || allIsOlder {
		return to, err
	}
	// Messages that are still to be copied from Java's compaction log or an old generation could not be brought back. But
	// a full archive cannot finish the copy from the old generations, and needs the purge for room.
	_, pending := q.pendingCommon(v.state)
	canCopyFromOld := pending && !isFull
	copyMustFinish := (v.hasJava || canCopyFromOld) && v.state.End < firstInLog
	if copyMustFinish {
		return 0, errNotCopied
	}
	if uncopied, err = q.withAbsences(ctx, uncopied, v.state.End); err != nil {
		return 0, err
	}
	h := append(q.historyOf(v, v.state.WithEnded()).Within(0, firstInLog), uncopied...)
	to, _, err = q.endOfOlder(ctx, h, p.Before, q.s.SearchTimes())
	return to, err
}

// logHadYounger reports whether the archive may serve messages from before the queue's part in the
// log that are younger than the log's first record. That is so after a purge or a deletion was undone.
func (q *queue) logHadYounger(v *view) bool {
	firstInLog, _, _ := q.s.Store.QueueRange(q.name, q.id)
	start, _ := q.s.Store.Range()
	return v.state.First < firstInLog && (v.isRestored(v.state.First) || q.s.Replication().Removals()[q.name] > start)
}

// logBeginsBefore reports whether the log's first record is from before a store time.
func (s *Store) logBeginsBefore(ms int64) bool {
	earliest, err := s.Store.EarliestTime()
	return err == nil && earliest < ms
}

// copyBeforeEnding copies the messages before an offset that only the log has, until a deadline. It fails only if the
// state of the archive is not known afterwards.
func (q *queue) copyBeforeEnding(ctx context.Context, to message.QueueOffset, deadline time.Time) error {
	v := q.view.Load()
	if firstInLog, _, _ := q.s.Store.QueueRange(q.name, q.id); !q.copies || v.state.End >= to || v.state.End < firstInLog {
		return nil
	}
	limited, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	if _, err := q.copyRecords(limited, q.archive.NewWriter(v.state, q.s.env.Limits), q.flushedBefore(to), leaveOut, math.MaxInt, q.flush); err != nil {
		q.checked = false
		return q.check(ctx)
	}
	return nil
}

// CopyBeforeDeletion copies the messages of topics that are about to be deleted from the log to the archive, for a
// short time. What it does not reach stays lost if the deletion is undone.
func (s *Store) CopyBeforeDeletion(ctx context.Context, topics []string) {
	topics = slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return !s.Covers(name) })
	if len(topics) == 0 || !s.env.MayWrite() || s.undoTime() == 0 || s.isFull() {
		return
	}
	deadline := time.Now().Add(lastCopyTimeout)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	_ = s.Store.WaitDispatched(ctx)
	_ = s.Replication().Flush(ctx)
	for _, name := range topics {
		_ = s.eachQueue(ctx, name, func(q *queue) error {
			if err := q.check(ctx); err != nil {
				return err
			}
			return q.copyBeforeEnding(ctx, noOffset, deadline)
		})
	}
}

// If the note of a purge went missing, or a lost mark were written again, purged messages would come back. So the
// ledger repeats the last purge of each queue for as long as the topic has its generation. While the archive has no
// room for the note, the ledger alone has the purge.

// ledgerPurge returns the queue's last purge in the newest generation.
func (q *queue) ledgerPurge() (n archive.Note, ok bool) {
	q.s.ledger.use(func(c *ledgerContent) { n, ok = c.Purges[q.generation.ID][q.id] })
	return n, ok && n.Kind == archive.Purged
}

// putLedgerPurge puts the highest purge of a state into the ledger. The purge that was there stays only if a mark has
// passed it; otherwise it was undone. The caller has the ledger saved.
func (q *queue) putLedgerPurge(state archive.State) {
	var last archive.Note
	if old, ok := q.ledgerPurge(); ok && old.To <= state.Kept {
		last = old
	}
	for _, n := range state.Notes.Of(archive.Purged) {
		isAsHighAndEarlier := n.To == last.To && n.Ran < last.Ran
		if n.To > last.To || isAsHighAndEarlier {
			last = n
		}
	}
	q.s.ledger.use(func(c *ledgerContent) { c.Purges.put(q.generation.ID, q.id, last, last.To > 0) })
	q.s.ledgerChanged.Store(true)
}

// endInLedger is endMessages for a purge whose note has found no room. The caller has the ledger published.
func (q *queue) endInLedger(n archive.Note) {
	v := q.view.Load()
	defer q.watchEnding(v, n.To)()
	n.Claim = q.s.ownership().claim
	q.putLedgerPurge(q.setState(v.state.With(q.completeEndingNote(v, n))).state)
	q.changeView(func(v *view) { v.lacksPurgeNote = true })
	q.s.ledger.use(func(c *ledgerContent) { c.Notifications++ }) // the slaves read their views again
	q.checked = false                                            // each check tries to write the note
}

// othersKnowPurge reports whether the next master will know that the purged messages have ended.
// Otherwise their segments must stay, or its readers would meet a hole.
func (q *queue) othersKnowPurge(ctx context.Context) bool {
	if !q.view.Load().lacksPurgeNote {
		return true
	}
	err := q.s.publishLedger(ctx, func(*ledgerContent) {})
	// A standalone broker's ledger may be on the same full disk, and only the segments can make room for it.
	isOnlyWayOut := errors.Is(err, base.ErrDiskFull) && !q.s.env.HasReplicas()
	if isOnlyWayOut {
		return true
	}
	return err == nil && q.s.env.ChangesReplicated(ctx)
}

// rewritePurgeNote creates the note of the ledger's purge, if the archive lacks it.
func (q *queue) rewritePurgeNote(ctx context.Context, v *view) error {
	if n, ok := q.ledgerPurge(); ok && v.lacksPurgeNote && slices.Contains(v.state.Notes, n) {
		return q.archive.AddNote(ctx, n)
	}
	return nil
}

// forgetGenerations drops the purges and marks of generations that neither a topic nor a deletion has.
func (s *Store) forgetGenerations(topics []*topic) {
	var ids []string
	s.ledger.use(func(c *ledgerContent) {
		ids = slices.AppendSeq(slices.Collect(maps.Keys(c.Purges)), maps.Keys(c.Marks))
	})
	if len(ids) == 0 || !s.env.MayWrite() {
		return
	}
	isNewest, isOld := make(map[string]bool), make(map[string]bool)
	for _, t := range topics {
		isNewest[t.generation.ID] = true
		for _, g := range t.oldGenerations {
			isOld[g.ID] = true
		}
	}
	s.ledger.use(func(c *ledgerContent) {
		for _, d := range c.Deleted {
			isNewest[d.ID] = true
			_, inherited := metadata.SplitArchiveID(d.Config.Attributes[metadata.AttrArchiveID]) // the deletion may be undone
			for _, id := range inherited {
				isOld[id] = true
			}
		}
		before := len(c.Purges) + len(c.Marks)
		for _, id := range ids {
			if !isNewest[id] {
				delete(c.Purges, id)
			}
			if !isNewest[id] && !isOld[id] {
				delete(c.Marks, id)
			}
		}
		if len(c.Purges)+len(c.Marks) < before {
			s.ledgerChanged.Store(true)
		}
	})
}
