package undo

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/rpc/archivewire"
	"github.com/gantrymq/gantry/store"
)

// After ErrNothing and ErrRefused, a restore has changed nothing.
var (
	ErrNothing = archived.ErrNothingToUndo
	ErrRefused = errors.New("nothing was restored")
)

// A Request asks for a restore.
type Request struct {
	Topic string
	// ID chooses among the deleted topics of that name which the archive has. "" is the newest.
	ID string
	// DryRun only says what would come back. Force also takes back a purge or a deletion that has no record.
	DryRun, Force bool
}

// Restore takes back the purges, the deletion and a recent shortening of the retention of a topic.
// Only a master may call it.
func (k *Keeper) Restore(ctx context.Context, req Request) (archivewire.Restored, error) {
	p := &plan{Keeper: k, Request: req, record: k.recordOf(req.Topic)}
	p.now, _ = k.env.Topics.Get(req.Topic)
	inArchive := k.env.Archive.Deleted(req.Topic)
	p.chooseDeletion(inArchive)
	isOnlyInArchive := p.deletion == nil && p.now == nil && len(inArchive) > 0
	namesOtherGeneration := req.ID != "" && req.ID != p.generation
	if namesOtherGeneration || isOnlyInArchive {
		return k.restoreFromArchive(ctx, req)
	}
	if err := p.look(ctx); err != nil {
		return archivewire.Restored{}, err
	}
	report := p.report(inArchive)
	if len(report.Back)+len(report.Gaps)+len(report.Changes) == 0 && p.deletion == nil && !p.record.IsUnfinished {
		return archivewire.Restored{}, p.nothingFor(ctx, inArchive)
	}
	if !req.DryRun {
		if err := p.carryOut(ctx); err != nil {
			return archivewire.Restored{}, err
		}
	}
	report.Skipped = p.skipped(ctx, report.Back)
	err := p.restoreRetries(ctx, &report)
	if err == nil && !req.DryRun {
		err = p.end(ctx)
	}
	return report, err
}

// nothingFor is nothing for a topic that exists. The operator may be repeating a restore that the slaves
// had not confirmed, so it waits for those first.
func (p *plan) nothingFor(ctx context.Context, inArchive []archived.Deleted) error {
	if !p.DryRun && p.record.RestoredTo > 0 {
		if err := p.env.Administer(ctx, func() error { return nil }); err != nil {
			return err
		}
	}
	if last := len(inArchive) - 1; last >= 0 && p.refusal == nil {
		p.generation = inArchive[last].ID
		p.refuseDeletion("has not continued its offsets")
	}
	return p.nothing()
}

// restoreFromArchive brings back a deleted topic whose messages in the log cannot be told from those of
// a later one. They stay ended for good, or a second restore would mix the two.
func (k *Keeper) restoreFromArchive(ctx context.Context, req Request) (archivewire.Restored, error) {
	u := archived.Undoing{Topic: req.Topic, ID: req.ID, DryRun: true}
	restored, err := k.env.Archive.Undo(ctx, u)
	if errors.Is(err, archived.ErrNewerTopic) {
		err = fmt.Errorf("%w: %w", ErrRefused, err)
	}
	var notes []string
	if k.recordOf(req.Topic).Deletion != nil {
		notes = append(notes, "a later topic of this name was deleted too; after this restore, what only the log has of it cannot come back")
	}
	if restored.Notes = notes; err != nil || req.DryRun {
		return restored, err
	}
	if err := k.env.Change(k.BeginDeletion([]string{req.Topic}, true)); err != nil {
		return archivewire.Restored{}, err
	}
	u.DryRun = false
	restored, err = k.env.Archive.Undo(ctx, u)
	restored.Notes = notes
	return restored, err
}

// carryOut brings the messages back.
func (p *plan) carryOut(ctx context.Context) error {
	if p.deletion != nil && p.record.Deletion == nil {
		if err := p.env.Change(p.recordDeletion); err != nil {
			return err
		}
	}
	if err := p.log.Prepare(ctx); errors.Is(err, store.ErrOffsetsTaken) {
		p.refuseDeletion(whyTaken)
		return p.refusal
	} else if err != nil {
		return err
	}
	steps := []func() error{p.changing(p.begin)}
	inLog, inArchive := p.changing(func() error { return p.log.Finish(ctx) }), func() error {
		_, err := p.undoInArchive(ctx, false)
		return err
	}
	if p.generation != "" {
		// The archive must know which messages the log has, or it would give them up.
		steps = append(steps, inLog, inArchive)
	} else if p.now == nil {
		// A consumer that found the topic without its messages would skip them.
		steps = append(steps, inLog, p.changing(p.setConfig))
	} else {
		// A retention that is too short would end the messages again.
		steps = append(steps, p.changing(p.setConfig), inArchive, inLog)
	}
	for _, step := range append(steps, func() error { return p.env.Archive.CopyAgain(ctx, p.Topic) }) {
		if err := step(); err != nil {
			return fmt.Errorf("the restore of topic %s is incomplete; repeat the command: %w", p.Topic, err)
		}
	}
	return nil
}

func (p *plan) changing(change func() error) func() error {
	return func() error { return p.env.Change(change) }
}

// recordDeletion records a deletion that has had no record. The signs by which it was found do not outlast a restore.
func (p *plan) recordDeletion() error {
	removed, _ := p.env.Replication.Ended(p.Topic)
	p.change(p.Topic, p.record, func(r *record) {
		r.Deletion, r.Removal, r.UnrecordedRemoval = p.deletion, removed, min(p.record.UnrecordedRemoval, p.log.Position)
		r.UnrecordedPurge = p.record.UnrecordedPurge
	})
	return p.save()
}

// begin saves that the restore has begun, and gives the groups their offsets.
func (p *plan) begin() error {
	removed, purged := p.env.Replication.Ended(p.Topic)
	p.change(p.Topic, p.record, func(r *record) {
		r.RestoredTo, r.IsUnfinished = max(r.RestoredTo, removed, purged), true
		r.ErasedTo = max(r.ErasedTo, p.erasedTo) // the archive cannot tell a later restore about removed records
		r.UnrecordedRemoval = min(r.UnrecordedRemoval, p.log.Position)
		r.Purge, r.UnrecordedPurge = max(r.Purge, purged), min(p.record.UnrecordedPurge, p.log.Position)
	})
	if err := p.save(); err != nil || p.deletion == nil {
		return err
	}
	for _, group := range slices.Sorted(maps.Keys(p.deletion.Offsets)) {
		if _, exists := p.env.Groups.Get(group); !exists {
			continue
		}
		// A group that has read the newer topic is further on, and stays there.
		for _, id := range slices.Sorted(maps.Keys(p.deletion.Offsets[group])) {
			if err := p.env.RaiseOffset(group, p.Topic, id, p.deletion.Offsets[group][id]); err != nil {
				return err
			}
		}
	}
	return p.env.Offsets.Save()
}

// setConfig creates the topic, or gives it its former settings. A producer may have created it since the plan.
func (p *plan) setConfig() error {
	if now, ok := p.env.Topics.Get(p.Topic); ok && reflect.DeepEqual(*now, p.configFor(now)) {
		return p.env.Topics.Commit()
	}
	defer p.env.Archive.TopicsChanged()
	return errors.Join(p.env.Topics.Reinstate(p.Topic, p.configFor), p.env.Topics.Commit())
}

// restoreRetries restores the POP retry topics of a deleted topic. One that cannot come back is only named.
func (p *plan) restoreRetries(ctx context.Context, report *archivewire.Restored) error {
	if p.deletion == nil {
		return nil
	}
	for _, topic := range p.deletion.Retries {
		switch r, err := p.Restore(ctx, Request{Topic: topic, DryRun: p.DryRun}); {
		case errors.Is(err, ErrRefused):
			report.Notes = append(report.Notes, fmt.Sprintf("the retries in %s do not come back: %v", topic, err))
		case err == nil && len(r.Back) > 0:
			report.Changes = append(report.Changes, "the retries in "+topic+" come back too")
		case err != nil && !errors.Is(err, ErrNothing):
			return fmt.Errorf("topic %s is back without its retries; repeat the command: %w", p.Topic, err)
		}
	}
	return nil
}

// end waits for the name servers and the slaves, and then forgets what has been taken back. A slave
// that is promoted before it has repeated the restore still needs the whole record.
func (p *plan) end(ctx context.Context) error {
	if err := p.env.Administer(ctx, func() error { return nil }); err != nil {
		return err
	}
	return p.env.Administer(ctx, func() error {
		p.purging.Acquire(nil)
		defer p.purging.Release()
		removed, purged := p.env.Replication.Ended(p.Topic)
		start, _ := p.env.Store.Range() // a slave moves its removal back no further
		p.change(p.Topic, p.record, func(r *record) {
			r.Removal, r.Purge = min(r.Removal, max(removed, start)), purged
			if r.IsUnfinished, r.Shortening = false, nil; p.refusal == nil {
				r.Deletion, r.Unread, r.Retrying = nil, nil, nil
			}
		})
		p.env.Log.Info("topic restored", "topic", p.Topic, "physicalOffset", p.log.Position)
		return p.save()
	})
}
