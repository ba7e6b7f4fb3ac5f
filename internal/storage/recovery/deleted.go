package recovery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/takeover"
	"github.com/gantrymq/gantry/message"
)

// This file keeps replay from bringing back the topics that a Java broker has deleted. Package takeover has the rules.

// watchForDeletedTopics has FindTail collect the records of each queue, if a Java broker has stopped cleanly.
func (p *Plan) watchForDeletedTopics(opts *commitlog.ScanOptions) (err error) {
	if p.checkpoint != checkpointAbsent {
		return nil
	}
	if p.javaDir, err = takeover.Open(p.env.FS, p.env.Dir); p.javaDir == nil {
		return err
	}
	p.javaRecords = takeover.NewRecords()
	checked := opts.Checked
	opts.NewNotes = func() commitlog.Notes { return takeover.NewRecords() }
	opts.Checked = func(piece commitlog.Piece) {
		p.javaRecords.Merge(piece.Notes.(*takeover.Records))
		piece.Notes = nil // the tally keeps the pieces
		if checked != nil {
			checked(piece)
		}
	}
	return nil
}

// findDeletedTopics plans a removal for each topic that the Java broker has deleted.
func (p *Plan) findDeletedTopics(ctx context.Context) error {
	if p.javaDir == nil || hasRecordsAfter(p.tail) { // the records after corruption were not collected
		return nil
	}
	if p.replayFrom < p.checkFrom { // a read-only opening has checked only the end of the log
		_, err := p.env.Log.Scan(ctx, p.replayFrom, p.checkFrom, commitlog.ScanOptions{}, func(v *message.View) error {
			p.javaRecords.Add(v)
			return nil
		})
		if err != nil && !errors.Is(err, base.ErrCorrupt) { // replay reports the corruption
			return err
		}
	}
	deleted, err := p.javaDir.Deleted(p.javaRecords)
	if err != nil {
		return fmt.Errorf("look for the topics that the previous broker has deleted: %w", err)
	}
	p.javaRecords = nil
	known := p.Topics.Removals.Table()
	maps.DeleteFunc(deleted, func(topic string, at message.PhysicalOffset) bool { return at <= known[topic] })
	p.deletedByJava = deleted
	return nil
}

// saveDeletedTopics comes before the abort file is created, after which the queues no longer say what exists.
func (p *Plan) saveDeletedTopics() error {
	if len(p.deletedByJava) == 0 {
		return nil
	}
	p.Topics.Removals.Move(p.deletedByJava)
	if err := p.Topics.Removals.Save(); err != nil {
		return fmt.Errorf("record the topics that the previous broker has deleted: %w", err)
	}
	names := slices.Sorted(maps.Keys(p.deletedByJava))
	p.env.Logger.Info("the messages of topics that the previous broker has deleted stay deleted", "topics", names[:min(len(names), 100)], "count", len(names))
	return nil
}
