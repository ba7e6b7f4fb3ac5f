package archived

import (
	"context"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// Messages end up to this much later than they are due, which saves requests.
const (
	expirySlack      = time.Hour
	exactExpirySlack = time.Minute
)

// isPremature reports whether an expiry has ended messages that are not too old by the present reserve.time and clock.
// One of the two was wrong, or has been changed since. Such a note is taken back, and never erased.
func (q *queue) isPremature(n archive.Note) bool { return q.isPrematureFor(q.hours, n) }

func (q *queue) isPrematureFor(hours int64, n archive.Note) bool {
	return n.Kind == archive.Expired && (hours >= lifetime.ForEver || n.Before > q.s.env.Now()-hours*time.Hour.Milliseconds()+expirySlack.Milliseconds())
}

// expire ends the archived messages that are older than the topic's time, and brings back those
// that have ended too early. The caller holds q.work, and has checked the queue.
func (q *queue) expire(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	v := q.view.Load()
	premature := slices.DeleteFunc(slices.Clone(v.state.Notes), func(n archive.Note) bool { return !q.isPremature(n) })
	if inherited := q.oldEndingNotes(q.isPremature); len(inherited) > 0 {
		return q.bringBack(ctx, nil, inherited) // the next pass ends again what is too old
	}
	if len(premature) == 0 {
		return q.endExpired(ctx, v.state)
	}
	// What is too old even now gets its own note first, so that it does not return for a moment.
	q.oldest = 0
	state := v.state.Without(premature)
	if err := q.endExpired(ctx, state); err != nil {
		return err
	}
	return q.bringBack(ctx, premature, nil)
}

// endExpired ends the messages of a state that are older than the topic's time. It stops at the first message that a
// group with keep.unread has not consumed.
func (q *queue) endExpired(ctx context.Context, state archive.State) error {
	h := q.historyOf(q.view.Load(), state)
	if q.hours >= lifetime.ForEver || len(h) == 0 {
		return nil
	}
	now := q.s.trustedNow()
	if restoredAt, err := q.s.RestoredAt(); err != nil || lifetime.PausesExpiry(restoredAt, now, q.hours, q.s.Tuning().Reserved) {
		return err
	}
	before, slack := now-q.hours*time.Hour.Milliseconds(), expirySlack
	if q.isShorter {
		slack = exactExpirySlack
	}
	if q.oldest > before-slack.Milliseconds() {
		return nil
	}
	to, nextTime, err := q.endOfOlder(ctx, h, before, q.s.ExpiryTimes())
	if err != nil {
		return err
	}
	if kept := q.s.env.KeptFrom(q.name, q.id); kept < to {
		to, nextTime = kept, 0
	}
	if first, _ := h.Range(); to > first {
		if err := q.endMessages(ctx, archive.Note{Kind: archive.Expired, To: to, Before: before, Ran: q.s.runningTime()}); err != nil {
			return err
		}
	}
	// What a group keeps is examined again after the slack. A wrong clock may have given nextTime a value in the future.
	q.oldest = max(before, min(nextTime, q.s.env.Now()))
	return nil
}

// endOfOlder returns the offset before which the messages of a history are known to be from before a
// store time. If the next message is there, it also returns its time.
//
// The age of a missing message is not known. It counts as older only if a later message is.
func (q *queue) endOfOlder(ctx context.Context, h archive.History, before int64, timeOf store.TimeOf) (to message.QueueOffset, nextTime int64, err error) {
	holes := slices.Concat(q.knownHoles(), h.Absences())
	first, to := h.Range()
	h = h.WithoutGaps(holes)
	r, found, err := h.Search(ctx, archive.ByTimeOf(timeOf), before)
	if err != nil {
		return 0, 0, q.explain(err)
	}
	if found {
		header, _ := message.ParseHeader(r.Bytes) // Search has parsed it
		to, nextTime = r.Offset, timeOf(header.PhysicalOffset, header.StoreTimestamp)
	}
	if !overlaps(holes, first, to) {
		if q.givenUp(q.view.Load()).Cover(to-1, to) { // those messages may be young, and may turn up
			_, to = h.Within(0, to).Range()
		}
		return to, nextTime, nil
	}
	last, found, err := h.Within(0, to).Last(ctx)
	if to = first; found {
		to = last.Next()
	}
	return to, 0, err
}

// endMessages ends the messages before n.To with a note, and reports them. The caller holds q.work, and has checked
// the queue.
func (q *queue) endMessages(ctx context.Context, n archive.Note) error {
	v := q.view.Load()
	report := q.watchEnding(v, n.To)
	if err := q.addNote(ctx, q.completeEndingNote(v, n)); err != nil {
		return err
	}
	report()
	return nil
}

// completeEndingNote gives a note that ends messages its seal, and the first offset that was never copied.
func (q *queue) completeEndingNote(v *view, n archive.Note) archive.Note {
	n.From, n.Seal = min(v.state.End, n.To), q.sealAt(n.To-1)
	return n
}

// watchEnding is called before the messages of a view end that are before an offset. The func that it returns reports
// them, unless the log does.
func (q *queue) watchEnding(v *view, to message.QueueOffset) (report func()) {
	atMost := store.Expiry{Topic: q.name, QueueID: q.id}
	atMost.From, atMost.To = v.history.Within(v.firstRecord, to).Range()
	expired := q.s.env.Expiring([]store.Expiry{atMost})
	return func() {
		if e := q.onlyArchived(v, to); e.From < e.To {
			expired([]store.Expiry{e})
		}
	}
}

// onlyArchived returns the offsets before to that a view has and the log has not.
func (q *queue) onlyArchived(v *view, to message.QueueOffset) store.Expiry {
	firstInLog, _, _ := q.s.Store.QueueRange(q.name, q.id)
	from, to := v.history.Within(v.firstRecord, min(to, firstInLog)).Range()
	return store.Expiry{Topic: q.name, QueueID: q.id, From: from, To: to, Purged: true}
}
