package archived

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A deletion is a deleted topic whose generation is still in the archive. It can be undone until it is due;
// beginDeletions then sets Begun, and deleteGenerations deletes the objects and the entry.
type deletion struct {
	Topic string `json:"topic"`
	ID    string `json:"id"`
	// Ran is the running time of the deletion, or archive.Erased. Time is its time in ms, for operators.
	Ran  int64 `json:"ran,omitempty"`
	Time int64 `json:"time,omitempty"`
	// An undo creates the topic from these. Offsets are by group, and like Ends by queue id.
	Config  remoting.TopicConfig          `json:"config,omitzero"`
	Ends    map[int32]message.QueueOffset `json:"ends,omitempty"`
	Offsets map[string]map[int32]int64    `json:"offsets,omitempty"`
	// Undone says that the topic has come back. The entry stays until every slave has its Ends.
	Undone bool `json:"undone,omitempty"`
	// Replaced says that the topic continues with the generation of an earlier one, and has not been deleted.
	Replaced bool `json:"replaced,omitempty"`
	// Begun says that the generation was there when its objects began to be deleted. Until then an
	// absent generation may still arrive. AbsentAt is the running time at which it was first missed.
	Begun    bool   `json:"begun,omitempty"`
	AbsentAt *int64 `json:"absentAt,omitempty"`
}

func (s *Store) deletions() (all []deletion) {
	s.ledger.use(func(c *ledgerContent) { all = slices.Clone(c.Deleted) })
	return all
}

// putDeletion replaces the entry of d's generation.
func (g *groupLedger) putDeletion(d deletion) {
	g.dropDeletion(d.ID)
	g.Deleted = append(g.Deleted, d)
}

func (g *groupLedger) dropDeletion(id string) {
	g.Deleted = slices.DeleteFunc(g.Deleted, func(d deletion) bool { return d.ID == id })
}

// deletionOf returns the entry for a topic as it is now.
func (s *Store) deletionOf(name string) (d deletion, hasArchive bool) {
	t := s.topicOf(name)
	config, exists := s.env.Topics.Get(name)
	if t == nil || !exists || !archive.IsID(t.generation.ID) {
		return d, false
	}
	d = deletion{
		Topic: name, ID: t.generation.ID, Ran: s.runningTime(), Time: s.env.Now(), Config: *config,
		Ends: make(map[int32]message.QueueOffset), Offsets: make(map[string]map[int32]int64),
	}
	for _, info := range s.Store.TopicQueues(name) {
		d.Ends[info.QueueID] = info.MaxOffset
	}
	for _, group := range s.env.Offsets.Groups(name) {
		queues := make(map[int32]int64)
		for id := range s.env.Offsets.Queues(group, name) {
			queues[id] = int64(s.env.Unconsumed(group, name, id)) // the deletion forgets what is in flight
		}
		d.Offsets[group] = queues
	}
	return d, true
}

// NoteDeletion must be called before topics are deleted. Their archives then follow in the
// background, also after a crash. With erase they do not wait for archiveUndoTime, nor do those of
// earlier topics of these names.
func (s *Store) NoteDeletion(topics []string, erase bool) error {
	var noted []deletion
	for _, name := range topics {
		if d, hasArchive := s.deletionOf(name); hasArchive {
			noted = append(noted, d)
		}
	}
	err := s.ledger.change(func(c *ledgerContent) {
		for _, d := range noted {
			c.putDeletion(d)
		}
		for _, name := range topics {
			delete(c.Member.Evictions, name)
		}
		for i, d := range c.Deleted {
			if erase && slices.Contains(topics, d.Topic) {
				c.Deleted[i].Ran = archive.Erased
			}
		}
	})
	if errors.Is(err, base.ErrDiskFull) {
		return fmt.Errorf("%w; free some space first, as \"gantry topic purge\" does in the archive", err)
	}
	return err
}

const (
	// absentFor is how long the generation of a deleted topic is waited for, in running time.
	absentFor = 7 * 24 * time.Hour
	// deletionRound bounds the time for which a broker deletes without asking again whether it may.
	deletionRound = 10 * time.Second
)

// CheckErasable returns an error if the archive of a topic, or of a deleted one of that name, could
// not be erased now.
func (s *Store) CheckErasable(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, lastCopyTimeout)
	defer cancel()
	ids := make(map[string]bool)
	for _, d := range s.deletions() {
		ids[d.ID] = d.Topic == name && !d.Begun
	}
	if t := s.topicOf(name); t != nil && archive.IsID(t.generation.ID) {
		ids[t.generation.ID] = true
	}
	for id, isErased := range ids {
		if !isErased {
			continue
		}
		if _, err := s.generationOf(name, id).Describe(ctx); err != nil {
			return err
		}
		if err := s.awaitOwner(ctx); err != nil {
			return err
		}
	}
	return nil
}

// deleteGenerations deletes the archives of the deleted topics that are due.
func (s *Store) deleteGenerations(ctx context.Context) error {
	if err := s.beginDeletions(ctx); err != nil {
		return err
	}
	if !slices.ContainsFunc(s.deletions(), func(d deletion) bool { return d.Begun }) || !s.env.MayWrite() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := s.checkOwner(ctx); err != nil { // a new master may have no other topic with an archive
		return err
	}
	var done []string
	var err error
	for _, d := range s.deletions() {
		_, isRead := s.topicUses(d)
		isUnused := d.Begun && !isRead // a topic may have been given the generation's id since the deletion began
		if !isUnused || err != nil || !s.mayErase() {
			continue
		}
		round, cancel := context.WithTimeout(ctx, deletionRound)
		if err = s.deleteLineage(round, d); err == nil {
			done = append(done, d.ID)
		} else if round.Err() != nil && ctx.Err() == nil { // a large one takes several rounds
			err = nil
		}
		cancel()
	}
	if len(done) == 0 {
		return err
	}
	return errors.Join(err, s.publishLedger(ctx, func(c *ledgerContent) {
		c.Deleted = slices.DeleteFunc(c.Deleted, func(d deletion) bool { return slices.Contains(done, d.ID) })
	}))
}

// isDeletionDue reports whether advanceDeletion has to decide on a deletion now. A generation stays while a later
// topic of that name reads it as an old one, which happens if a tool has repeated its id.
func (s *Store) isDeletionDue(d deletion) bool {
	isNewest, isRead := s.topicUses(d)
	return !d.Begun && (isNewest || !isRead) && s.isDueForErasure(d.Ran)
}

// beginDeletions makes the deletions that are due final. It drops the entries of those that have failed or were
// undone.
func (s *Store) beginDeletions(ctx context.Context) error {
	all := s.deletions()
	if !s.env.MayWrite() || !slices.ContainsFunc(all, s.isDeletionDue) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if !s.undoing.Acquire(ctx.Done()) {
		return nil
	}
	defer s.undoing.Release()
	due := slices.DeleteFunc(s.deletions(), func(d deletion) bool { return !s.isDeletionDue(d) })
	// A failover to a slave that lacks the deletion would bring the topic back without its archive.
	if len(due) > 0 && !s.env.ChangesReplicated(ctx) {
		s.deletionWaits.Note(s.env.Log, slog.LevelInfo, due[0].Topic, "the archive of a deleted topic stays until the slaves have that change", "topic", due[0].Topic)
		return nil
	}
	due = s.passedByStandby(due)
	next := make(map[string]*deletion) // nil drops the entry
	for _, d := range due {
		if err := s.advanceDeletion(ctx, d, next); err != nil {
			return err
		}
	}
	if len(next) == 0 {
		return nil
	}
	if err := s.env.Topics.Commit(); err != nil { // otherwise a crash could bring the topic back without its archive
		return err
	}
	return s.publishLedger(ctx, func(c *ledgerContent) {
		for _, old := range due {
			d, decided := next[old.ID]
			i := slices.IndexFunc(c.Deleted, func(now deletion) bool { return now.ID == old.ID && now.Time == old.Time && now.Undone == old.Undone })
			switch {
			case !decided || i < 0: // the topic has just been deleted again
			case d == nil:
				c.dropDeletion(old.ID)
			default:
				c.Deleted[i] = *d
			}
		}
	})
}

// advanceDeletion puts the next state of a deletion that is due into next, unless it stays as it is.
func (s *Store) advanceDeletion(ctx context.Context, d deletion, next map[string]*deletion) error {
	if _, isRead := s.topicUses(d); isRead { // the deletion has failed, or was undone
		next[d.ID] = nil
		return nil
	}
	g := s.generationOf(d.Topic, d.ID)
	switch found, err := g.Describe(ctx); {
	case errors.Is(err, archive.ErrMissing) && d.AbsentAt == nil:
		s.env.Log.Warn("the archive of a deleted topic is not there; it is deleted if it arrives within a week", "topic", d.Topic, "err", err)
		d.AbsentAt = new(s.runningTime())
		next[d.ID] = &d
	case errors.Is(err, archive.ErrMissing):
		if s.hasRun(absentFor, *d.AbsentAt) {
			next[d.ID] = nil
		}
	case err != nil:
		return err
	case found.Created < g.RestoredAt: // the generation is the original's, which still needs it
		next[d.ID] = nil
	default:
		if err := s.checkOwner(ctx); err != nil || !s.mayErase() {
			return err
		}
		d.Begun, d.Ran = true, archive.Erased
		next[d.ID] = &d
	}
	return nil
}

// topicUses reports whether a topic has the generation of a deletion as its newest, and whether it has it at all.
func (s *Store) topicUses(d deletion) (isNewest, isRead bool) {
	c, ok := s.env.Topics.Get(d.Topic)
	if !ok {
		return false, false
	}
	id, _ := metadata.SplitArchiveID(c.Attributes[metadata.AttrArchiveID])
	return id == d.ID, metadata.NamesArchive(c, d.ID)
}

// deleteLineage deletes the generation of a deleted topic, the oldest first. An old generation stays if another group
// has created it, if a topic of that name reads it, or if undoing another deletion would need it.
func (s *Store) deleteLineage(ctx context.Context, d deletion) error {
	_, inherited := metadata.SplitArchiveID(d.Config.Attributes[metadata.AttrArchiveID])
	ids := append([]string{d.ID}, inherited...)
	others := slices.DeleteFunc(s.deletions(), func(other deletion) bool { return other.ID == d.ID || other.Topic != d.Topic })
	for _, id := range slices.Backward(ids) {
		g := s.generationOf(d.Topic, id)
		isOwn, err := s.hasCreated(ctx, g)
		_, isRead := s.topicUses(deletion{Topic: d.Topic, ID: id})
		isNeededForUndo := slices.ContainsFunc(others, func(other deletion) bool {
			hasInherited := metadata.NamesArchive(&other.Config, id)
			return !other.Begun && (other.ID == id || hasInherited)
		})
		oldMustStay := err == nil && id != d.ID && (isRead || isNeededForUndo || !isOwn)
		if errors.Is(err, archive.ErrMissing) || oldMustStay {
			continue
		}
		if err == nil {
			err = g.Delete(ctx)
		}
		if err != nil {
			return fmt.Errorf("delete the archive of topic %s: %w", g.Topic, err)
		}
		s.env.Log.Info("archive deleted", "topic", g.Topic, "location", g.Objects.String()+"/"+g.Folder())
	}
	return nil
}
