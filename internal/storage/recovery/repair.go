package recovery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/storage/topics"
)

// Repair is the second phase, and the first that changes files. Afterwards the log has its final end, and
// neither queues nor index hold anything that it does not confirm. A write that fails leaves the
// directory as a crash would.
func (p *Plan) Repair(ctx context.Context) error {
	if err := p.saveDeletedTopics(); err != nil {
		return err
	}
	// The abort file comes before every other change, so that a crash from here on leads to abnormal recovery.
	if err := checkpoint.CreateAbort(p.env.FS, p.env.Dir, os.Getpid()); err != nil { // step: create-abort
		return fmt.Errorf("create the abort file: %w", err)
	}
	if p.env.Lock != nil {
		if err := checkpoint.MarkLock(p.env.Lock); err != nil {
			return err
		}
	}
	if !p.env.ReadOnly {
		p.noteEnd()
	}
	if p.queuesDiffer {
		if err := p.env.Checkpoint.WithdrawFingerprint(); err != nil {
			return fmt.Errorf("write the checkpoint: %w", err)
		}
	}
	if err := p.repairLog(); err != nil {
		return err
	}
	if err := p.repairQueues(ctx); err != nil {
		return err
	}
	if err := p.repairTopics(); err != nil {
		return err
	}
	return p.repairIndex(ctx)
}

// noteEnd leaves notes for the broker about the end that recovery has found. It returns no error,
// because a full disk must not keep the store closed.
func (p *Plan) noteEnd() {
	fsys, dir := p.env.FS, p.env.Dir
	hasLostFlushedRecords := p.env.Report.Lost > 0
	if hasLostFlushedRecords {
		if err := checkpoint.NoteLostEnd(fsys, dir); err != nil {
			p.env.Warn("the loss cannot be noted for the other replicas: %v", err)
		}
	}
	// Consumers may have read past the end that recovery has found. Note that end, so that they are set back.
	mayHaveLostItsEnd := hasLostFlushedRecords || p.crashMayHaveLostLogEnd() || checkpoint.IsCopy(fsys, dir)
	if !mayHaveLostItsEnd {
		_ = checkpoint.NoteCleanEnd(fsys, dir, p.tail.End) // a disk that rejects this also rejects a tool's messages
		return
	}
	if err := checkpoint.NoteRecoveredEnd(fsys, dir, p.tail.End); err != nil {
		p.KeepsAbort = true
		p.env.Warn("the end of the log cannot be noted for the consumers: %v", err)
	}
}

// repairLog makes the log end at its last valid record, with only zeros after it.
func (p *Plan) repairLog() error {
	end := p.tail.End
	if p.quarantinesTail {
		if err := p.quarantineTail(); err != nil {
			return fmt.Errorf("keep the records behind %d: %w", end, err)
		}
	}
	if err := p.removeEmptyLogFiles(); err != nil {
		return err
	}
	if p.rewritesLog {
		if err := p.env.Log.Renew(p.flushedTo, end); err != nil { // step: rewrite-found
			return err
		}
	}
	p.env.Report.Truncated = int64(p.tail.DataEnd - end)
	if err := p.env.Log.SetEnd(end, p.lastStoreTime()); err != nil {
		return fmt.Errorf("truncate the commit log to %d: %w", end, err)
	}
	return nil
}

// quarantineDir, below the store, gets copies of what recovery cuts off the log.
const quarantineDir = "quarantine"

func (p *Plan) quarantineTail() error {
	copies, err := p.env.Log.Quarantine(p.tail.End, filepath.Join(p.env.Dir, quarantineDir))
	for _, c := range copies {
		p.env.Report.Quarantined = append(p.env.Report.Quarantined, c.Path)
	}
	return err
}

// removeEmptyLogFiles removes files without length: a Java broker before 5.1.3
// does not start with one.
func (p *Plan) removeEmptyLogFiles() error {
	for _, name := range p.env.EmptyLogFiles {
		if err := p.env.FS.Remove(name); err != nil {
			return err
		}
		if err := p.env.FS.SyncDir(filepath.Dir(name)); err != nil {
			return err
		}
	}
	return nil
}

// lastStoreTime returns the store time of the log's last record, from which new store times continue. It
// prefers the checkpoint's, which has a checksum. The one in the record has none.
func (p *Plan) lastStoreTime() int64 {
	tail := p.tail
	foundNoRecord := tail.Last < 0
	checkpointNamesLast := p.hasTrustedCheckpoint() && (foundNoRecord || tail.Last == p.trusted.LastRecord)
	if !checkpointNamesLast {
		return tail.StoreTime
	}
	if !foundNoRecord && tail.StoreTime != p.trusted.LastStoreTime {
		p.env.Warn("the last record, at %d, has the store time %d, but was stored at %d", tail.Last, tail.StoreTime, p.trusted.LastStoreTime)
	}
	return p.trusted.LastStoreTime
}

// repairQueues erases the units that Inspect has left out.
func (p *Plan) repairQueues(ctx context.Context) error {
	if p.removesAllQueues {
		if err := p.Queues.RemoveAll(); err != nil {
			return err
		}
	}
	if p.trimsQueues {
		if err := p.Queues.TrimAll(ctx); err != nil {
			return fmt.Errorf("trim consume queues: %w", err)
		}
	}
	return p.emptyMixedQueues()
}

// repairTopics makes removals and purges agree with the log and the queues.
func (p *Plan) repairTopics() error {
	removalsErr := p.finishRemovals()
	purgesErr := p.Topics.Purges.Recover(p.tail.End, p.crashMayHaveInterruptedSave(), p.env.Warn)
	if err := errors.Join(removalsErr, purgesErr); err != nil {
		return err
	}
	return p.keepLiteTopicsExpired()
}

// finishRemovals deletes the queues that an interrupted removal has left, and the entries that belong to another log.
func (p *Plan) finishRemovals() error {
	var left []string
	if p.finishesRemovals {
		left = p.Topics.Removals.Unfinished() // again, because repairQueues may have emptied some
	}
	if len(left) > 0 {
		p.repaired("topic %s was removed, its queues were not", topics.Describe(left))
		if err := p.Queues.RemoveTopic(left...); err != nil {
			return fmt.Errorf("remove topic %s: %w", topics.Describe(left), err)
		}
	}
	if p.savesRemovals {
		return p.Topics.Removals.Save()
	}
	return nil
}

// repairIndex drops the entries that the checkpoint does not vouch for, and opens the index.
func (p *Plan) repairIndex(ctx context.Context) error {
	if p.env.NoIndex {
		return p.env.CutUnusedIndex(ctx, p.trusted, p.tail.End)
	}
	index, report, err := p.index.Apply()
	if err != nil {
		return err
	}
	p.Index = index
	for _, name := range report.Foreign {
		p.env.Warn("%s is not an index file and is ignored", name)
	}
	for _, r := range report.Repairs {
		p.repaired("index file %s: %s", r.File, r.Reason)
	}
	return nil
}
