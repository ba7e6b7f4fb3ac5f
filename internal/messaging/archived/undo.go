package archived

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/archivewire"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// ErrNothingToUndo and ErrNewerTopic reject an Undo.
var (
	ErrNothingToUndo = errors.New("there is nothing to bring back")
	ErrNewerTopic    = errors.New("a newer topic has that name")
)

// An Undoing says what comes back.
type Undoing struct {
	Topic string
	// ID chooses among deleted topics of one name; "" is the newest.
	ID     string
	DryRun bool
	// After, unless it is nil, is the configuration that the topic is about to get.
	After *remoting.TopicConfig
	// Continue, unless it is nil, says that the queues continue from the ends of the deleted topic ID already,
	// and may have messages of a newer topic. It gives the topic that generation.
	Continue func() error
}

// Deleted is a deleted topic that the archive can bring back.
type Deleted struct {
	ID      string
	Time    int64 // of the deletion, in ms
	Config  *remoting.TopicConfig
	Ends    map[int32]message.QueueOffset
	Offsets map[string]map[int32]int64
	// MayHaveErased is false if none of its messages was erased before the deletion.
	MayHaveErased bool
}

// Deleted returns the deleted topics of a name, the newest last.
func (s *Store) Deleted(name string) (all []Deleted) {
	for _, d := range s.undoableDeletions(name, "") {
		deleted := Deleted{ID: d.ID, Time: d.Time, Config: &d.Config, Ends: d.Ends, Offsets: d.Offsets}
		s.ledger.use(func(c *ledgerContent) {
			for id := range d.Ends {
				deleted.MayHaveErased = deleted.MayHaveErased || c.Marks[d.ID][id] > 0 || c.Purges[d.ID][id].Ran == archive.Erased
			}
		})
		all = append(all, deleted)
	}
	return all
}

func (s *Store) undoableDeletions(name, id string) []deletion {
	return slices.DeleteFunc(s.deletions(), func(d deletion) bool {
		_, isBack := s.topicUses(d) // the topic may have begun a new generation since
		isMeant := d.Topic == name && (id == "" || d.ID == id)
		hasConfig := d.Config.TopicName != "" // an undo creates the topic from it
		isUndoable := hasConfig && d.Ran != archive.Erased && !d.Replaced
		return !isMeant || isBack || !isUndoable
	})
}

// Undo brings back what the archive still has of a topic's ended messages, or of a deleted topic.
// Only a master may call it.
func (s *Store) Undo(ctx context.Context, u Undoing) (archivewire.Restored, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if !s.undoing.Acquire(ctx.Done()) {
		return archivewire.Restored{}, ctx.Err()
	}
	defer s.undoing.Release()
	name, deleted := u.Topic, s.undoableDeletions(u.Topic, u.ID)
	if _, exists := s.env.Topics.Get(name); !exists || u.Continue != nil {
		switch {
		case len(deleted) > 0:
			return s.undoDeletion(ctx, deleted[len(deleted)-1], u)
		case u.Continue != nil && !u.DryRun:
			return archivewire.Restored{}, fmt.Errorf("the archive of the deleted topic %s has just been erased", name)
		}
		return archivewire.Restored{}, fmt.Errorf("%w: the archive has no deleted topic %s", ErrNothingToUndo, strings.TrimSpace(name+" "+u.ID))
	}
	var r archivewire.Restored
	var err error
	if u.ID == "" {
		r, err = s.undoEndings(ctx, u)
	}
	switch {
	case err != nil || len(r.Back)+len(r.Gaps)+len(r.Expired) > 0:
		return r, err
	case len(deleted) > 0:
		d := deleted[len(deleted)-1]
		return r, fmt.Errorf("%w, so the topic %s that was deleted at %s stays deleted; gantry archive export --generation %s reads its messages",
			ErrNewerTopic, name, time.UnixMilli(d.Time).UTC().Format(time.RFC3339), d.ID)
	}
	return r, fmt.Errorf("%w: the archive has no deleted messages of %s", ErrNothingToUndo, name)
}

// undoEndings takes back the purges of a topic that exists, and the expiries that were premature.
func (s *Store) undoEndings(ctx context.Context, u Undoing) (archivewire.Restored, error) {
	name, dryRun := u.Topic, u.DryRun
	// reachLog needs all queues compared with the log, and none is just after a change of the retention.
	if err := s.eachQueue(ctx, name, func(q *queue) error { return q.check(ctx) }); err != nil {
		return archivewire.Restored{}, err
	}
	var back, gaps, expired rangeList
	err := s.eachQueue(ctx, name, func(q *queue) error {
		q.checked = false
		if err := q.check(ctx); err != nil {
			return err
		}
		if err := q.reachLog(ctx); err != nil {
			return err
		}
		v := q.view.Load()
		firstInLog, _, _ := s.Store.QueueRange(name, q.id)
		hours := q.hours
		if u.After != nil {
			hours = lifetime.PolicyOf(u.After, s.Tuning().Reserved).Hours
		}
		undone := slices.DeleteFunc(v.state.Notes.Of(archive.Purged, archive.Expired), func(n archive.Note) bool {
			if n.Ran == archive.Erased {
				return true
			}
			isStillTooOld := n.Kind == archive.Expired && !q.isPrematureFor(hours, n)
			return isStillTooOld
		})
		state := v.state.Without(undone)
		// Readers begin at was now, and at first afterwards.
		was := v.state.First
		if first, _ := v.history.Range(); len(v.history) > 0 && first <= v.state.Began { // an old generation may have notes of its own
			was = first
		}
		inherited, first := q.oldEndingNotes(func(n archive.Note) bool { return !s.isDueForErasure(n.Ran) }), state.First
		for _, g := range q.oldGenerations {
			old := v.old.States[g.ID]
			for _, in := range inherited {
				old = old.Without(in.notes)
			}
			first = max(first, min(old.First, v.state.Began))
		}
		// A short reserve.time hides archived messages by a purge of the log, also before a note says so.
		if len(undone)+len(inherited) == 0 {
			hides, err := q.hidesLast(ctx, v, firstInLog)
			if err != nil {
				return err
			}
			was = first
			if hides {
				was = min(firstInLog, v.state.End)
			}
		}
		for _, n := range state.Notes.Of(archive.Lost) { // these were sent between the purge of the archive and that of the log
			if first < was && n.From == v.state.First {
				gaps.add(q, n.From, n.To, whyNotCopied)
			}
		}
		q.describeUndo(state, undone, first, was, &back, &gaps)
		if first < was && !q.copies {
			gaps.add(q, v.state.End, firstInLog, whyNotCopied)
		}
		erased := state.Without(state.Notes.Of(archive.Expired)).First
		expired.add(q, erased, state.First, "they are older than the topic's retention; raise that with gantry topic update")
		if dryRun || first >= was {
			return nil
		}
		if err := q.bringBack(ctx, undone, inherited); err != nil {
			return err
		}
		return q.check(ctx)
	})
	return archivewire.Restored{Back: back.sorted(), Gaps: gaps.sorted(), Expired: expired.sorted()}, err
}

// hidesLast reports whether a purge of the log hides the newest message of the archive.
func (q *queue) hidesLast(ctx context.Context, v *view, firstInLog message.QueueOffset) (bool, error) {
	if len(v.history) == 0 || !q.s.HasPurged(q.name) {
		return false, nil
	}
	seal := v.state.Seal
	if seal.Position < 0 { // the archive ends with offsets that were never copied
		last, found, err := v.history.Last(ctx)
		if err != nil || !found {
			return false, q.explain(err)
		}
		header, err := message.ParseHeader(last.Bytes)
		if err != nil {
			return false, err
		}
		seal = archive.Seal{Offset: last.Offset, Position: header.PhysicalOffset, Time: header.StoreTimestamp}
	}
	return seal.Time > 0 && seal.Offset >= v.state.First && seal.Offset < firstInLog && q.isPurged(seal.Offset, seal.Position), nil
}

const whyNotCopied = "they had not been archived, and the log cannot give them back"

// describeUndo adds the offsets in [from, to) that come back to back, and those that were never copied to gaps.
func (q *queue) describeUndo(state archive.State, undone archive.Notes, from, to message.QueueOffset, back, gaps *rangeList) {
	var skipped []archive.Gap
	for _, n := range slices.Concat(undone, state.Notes.Of(archive.Lost)) {
		skipped = append(skipped, archive.Gap{From: max(n.From, from), To: min(n.To, to)})
	}
	for _, g := range merged(skipped) {
		back.add(q, from, g.From, "")
		gaps.add(q, g.From, g.To, whyNotCopied)
		from = g.To
	}
	back.add(q, from, to, "")
}

// bringBack deletes notes that have ended messages. The offsets of such a note that were never copied get a lost note,
// or they would become a hole. The caller holds q.work, and has checked the queue.
func (q *queue) bringBack(ctx context.Context, notes archive.Notes, inherited []oldNotes) error {
	v := q.view.Load()
	firstInLog, _, _ := q.s.Store.QueueRange(q.name, q.id)
	if q.s.HasPurged(q.name) && !v.state.Notes.Of(archive.Restored).Cover(0, firstInLog) {
		if err := q.addNote(ctx, archive.Note{Kind: archive.Restored, To: firstInLog}); err != nil {
			return err
		}
	}
	for _, n := range notes {
		skipped := archive.Note{Kind: archive.Lost, From: n.From, To: n.To, Seal: n.Seal}
		if n.To > firstInLog { // the purge of the log has failed, so they can be copied
			skipped.Kind = archive.Wanted
		}
		if n.From < n.To {
			if err := q.addNote(ctx, skipped); err != nil {
				return err
			}
		}
	}
	if len(notes.Of(archive.Purged)) > 0 { // first, or the ledger would bring the purge back after a crash
		q.putLedgerPurge(v.state.Without(notes))
		if err := q.s.publishLedger(ctx, func(c *ledgerContent) { c.Notifications++ }); err != nil {
			return err
		}
	}
	if err := q.deleteNotes(ctx, notes); err != nil {
		return err
	}
	for _, old := range inherited {
		if err := old.takeBack(ctx); err != nil {
			return err
		}
	}
	q.scan.restart()
	if len(inherited) > 0 {
		q.oldest = 0
	}
	q.checked = false // the first record, and what the log must keep, have changed
	if first := q.view.Load().state.First; first < v.state.First {
		q.s.env.Log.Info("archived messages that were deleted are back; a group reads them after a seek", "topic", q.name, "queueID", q.id, "queueOffset", first, "messages", v.state.First-first)
	}
	return nil
}

// oldNotes are notes that this group has left in an old generation, and that end messages.
type oldNotes struct {
	queue archive.Queue
	notes archive.Notes
}

// oldEndingNotes returns this group's purged and expired notes in the old generations that no mark has passed, and for
// which choose is true.
func (q *queue) oldEndingNotes(choose func(archive.Note) bool) (all []oldNotes) {
	v := q.view.Load()
	for _, g := range q.oldGenerations {
		notes := slices.DeleteFunc(v.old.States[g.ID].Notes.Of(archive.Purged, archive.Expired), func(n archive.Note) bool {
			// A restored broker also reads its original's notes, and must neither erase by them nor take them back.
			hasOtherClaim := n.Claim != "" && !q.s.ledger.Has(n.Claim)
			isUnclaimedOfOriginal := n.Claim == "" && v.old.OfOriginal
			isOfOtherGroup := hasOtherClaim || isUnclaimedOfOriginal
			return isOfOtherGroup || n.To <= v.state.Kept || !choose(n)
		})
		if len(notes) > 0 {
			all = append(all, oldNotes{g.Queue(q.id), notes})
		}
	}
	return all
}

func (old oldNotes) takeBack(ctx context.Context) error {
	for _, n := range old.notes {
		if n.From < n.To {
			if err := old.queue.AddNote(ctx, archive.Note{Kind: archive.Lost, From: n.From, To: n.To, Claim: n.Claim, Seal: n.Seal}); err != nil {
				return err
			}
		}
	}
	return old.queue.DeleteNotes(ctx, old.notes)
}

// undoDeletion creates a deleted topic again. Its queues continue from their ends, so that the archive
// continues them and no offset is given twice.
func (s *Store) undoDeletion(ctx context.Context, d deletion, u Undoing) (archivewire.Restored, error) {
	t := s.newTopic(d.Topic, policy{ids: d.Config.Attributes[metadata.AttrArchiveID]})
	if _, err := t.findGeneration(ctx); err != nil {
		return archivewire.Restored{}, err
	}
	if err := s.awaitOwner(ctx); err != nil {
		return archivewire.Restored{}, err
	}
	var back, gaps rangeList
	d.Ends = maps.Clone(d.Ends)
	notes, hasPurges := make(map[int32]archive.Notes), false
	for _, id := range slices.Sorted(maps.Keys(d.Ends)) {
		q := t.queue(id)
		state, err := q.archive.State(ctx)
		if err != nil {
			return archivewire.Restored{}, t.explain(err)
		}
		end := max(d.Ends[id], state.End) // a send may have come between the note and the deletion
		d.Ends[id] = end
		if !state.Begun {
			continue // readers get an error, because its directory may be absent
		}
		purges := slices.DeleteFunc(state.Notes.Of(archive.Purged), func(n archive.Note) bool { return n.Ran == archive.Erased })
		hasPurges = hasPurges || len(purges) > 0
		q.describeUndo(state, purges, state.Without(purges).First, state.End, &back, &gaps)
		gaps.add(q, state.End, end, whyNotCopied)
		if first, logEnd, _ := s.Store.QueueRange(d.Topic, id); u.Continue != nil && logEnd > 0 {
			end = first // the log has the rest
		}
		for _, n := range append(purges, archive.Note{From: state.End, To: end}) {
			if to := min(n.To, end); n.From < to {
				notes[id] = append(notes[id], archive.Note{Kind: archive.Lost, From: n.From, To: to, Seal: lostSeal(to - 1)})
			}
		}
		// A later topic of that name has hidden all earlier records by a purge, here or on a slave.
		if to := max(end, state.End); to > 0 && (s.HasPurged(d.Topic) || u.Continue != nil) {
			notes[id] = append(notes[id], archive.Note{Kind: archive.Restored, To: to})
		}
	}
	r := archivewire.Restored{DeletedTimestamp: d.Time, Back: back.sorted(), Gaps: gaps.sorted()}
	if u.DryRun {
		return r, nil
	}
	for _, id := range slices.Sorted(maps.Keys(notes)) {
		for _, n := range notes[id] {
			n.Claim, n.Ran = s.ownership().claim, s.runningTime()
			if err := t.generation.Queue(id).AddNote(ctx, n); err != nil {
				return archivewire.Restored{}, err
			}
		}
	}
	defer s.TopicsChanged()
	create := func() error { return s.createAgain(d) }
	if u.Continue != nil {
		create = func() error { return s.continueWith(d, u.Continue) }
	}
	if err := s.env.AdministerTopics(ctx, create); err != nil {
		return r, err
	}
	if hasPurges {
		if _, err := s.undoEndings(ctx, Undoing{Topic: d.Topic}); err != nil {
			return r, fmt.Errorf("the topic is back, and its purges are not undone; repeat the command: %w", err)
		}
	}
	return r, nil
}

// continueWith lets setConfig give a topic the generation of a deleted one. A generation that the
// newer topic has begun is deleted after the time for an undo. The log has all of its messages.
func (s *Store) continueWith(d deletion, setConfig func() error) error {
	d.Undone, d.Ran = true, s.runningTime()
	newer, hasArchive := s.deletionOf(d.Topic)
	newer.Replaced = true
	if err := s.ledger.change(func(c *ledgerContent) {
		if c.putDeletion(d); hasArchive {
			c.putDeletion(newer)
		}
		c.Notifications++
	}); err != nil {
		return err
	}
	s.viewEpoch.Add(1) // a view from before the deletion lacks the new notes
	return setConfig()
}

// CopyAgain is called when the log has got messages of a topic back. If the archive has passed over
// some of those, the topic begins a new generation, which copies all of the log.
func (s *Store) CopyAgain(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if !s.creating.Acquire(ctx.Done()) { // a generation that is being created may begin after them
		return ctx.Err()
	}
	s.creating.Release()
	var hasPassed atomic.Bool
	err := s.eachQueue(ctx, name, func(q *queue) error {
		v, err := q.readView(ctx)
		if firstInLog, _, _ := s.Store.QueueRange(name, q.id); err == nil && q.copies && skipsFrom(v.state, firstInLog) {
			q.needsGeneration.Store(true)
			hasPassed.Store(true)
		}
		return err
	})
	if err == nil && hasPassed.Load() {
		_, err = s.prepared(ctx, name)
	}
	return err
}

// skipsFrom reports whether a generation will never have some messages from an offset on.
func skipsFrom(state archive.State, from message.QueueOffset) bool {
	isAfter := func(n archive.Note) bool { return n.To > from }
	return max(state.Kept, state.Began) > from || slices.ContainsFunc(state.Notes.Of(archive.Lost), isAfter)
}

// ErasedTo returns the position in the log before which the archive has erased a topic's messages, as
// far as the log has their records. The archive has begun at knownFrom, and cannot tell whether earlier
// messages were erased. Only a master may call it.
func (s *Store) ErasedTo(ctx context.Context, name string) (erasedTo, knownFrom message.PhysicalOffset, _ error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var mu sync.Mutex
	err := s.eachQueue(ctx, name, func(q *queue) error {
		if err := q.check(ctx); err != nil {
			return err
		}
		v := q.view.Load()
		var to, began message.QueueOffset = 0, noOffset
		for _, state := range q.states(v) {
			if state.Begun {
				began = min(began, state.Began)
			}
			if state.Kept > state.Began {
				to = max(to, state.Kept)
			}
			for _, n := range state.Notes.Of(archive.Purged) {
				if n.Ran == archive.Erased {
					to = max(to, n.To)
				}
			}
		}
		end, err := s.Replication().EndOfRecordBefore(name, q.id, to)
		start, startErr := s.Replication().EndOfRecordBefore(name, q.id, began)
		mu.Lock()
		defer mu.Unlock()
		erasedTo, knownFrom = max(erasedTo, end), max(knownFrom, start)
		return errors.Join(err, startErr)
	})
	return erasedTo, knownFrom, err
}

// createAgain gives the queues their ends before the topic exists, so that no send gets the offset 0.
func (s *Store) createAgain(d deletion) error {
	if _, exists := s.env.Topics.Get(d.Topic); exists {
		return fmt.Errorf("%w: a client has just created %s", ErrNewerTopic, d.Topic)
	}
	d.Undone, d.Ran = true, s.runningTime()
	if err := s.ledger.change(func(c *ledgerContent) {
		c.putDeletion(d)
		c.Notifications++
	}); err != nil {
		return err
	}
	s.viewEpoch.Add(1) // a view from before the deletion lacks the new notes
	// The store may have the ends of a later topic of that name, which the archive does not continue.
	if err := s.Replication().ForgetFormerEnds(d.Topic); err != nil {
		return err
	}
	if err := s.Replication().ContinueQueues(d.queueEnds()); err != nil {
		return err
	}
	if err := s.env.Topics.Recreate(d.Config); err != nil {
		return err
	}
	for group, queues := range d.Offsets {
		for id, offset := range queues {
			s.env.Offsets.Commit(group, d.Topic, id, offset)
		}
	}
	s.env.Log.Info("topic restored", "topic", d.Topic)
	return errors.Join(s.env.Topics.Commit(), s.env.Offsets.Save())
}

func (d deletion) queueEnds() (ends []store.QueueEnd) {
	for _, id := range slices.Sorted(maps.Keys(d.Ends)) {
		if d.Ends[id] > 0 {
			ends = append(ends, store.QueueEnd{Topic: d.Topic, QueueID: id, Offset: d.Ends[id], Batch: d.Config.Attributes[metadata.AttrQueueType] == metadata.QueueTypeBatch})
		}
	}
	return ends
}

// ContinueUndone gives the queues of topics whose deletion was undone their former ends. The log does not have those,
// so a slave calls it when it has repeated its master's deletions.
func (s *Store) ContinueUndone() (err error) {
	for _, d := range s.deletions() {
		if _, isRead := s.topicUses(d); d.Undone && isRead {
			err = errors.Join(err, s.Replication().ContinueQueues(d.queueEnds()))
		}
	}
	return err
}
