package store

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"

	"github.com/gantrymq/gantry/internal/storage/recovery"
	"github.com/gantrymq/gantry/internal/vfs/overlayfs"
	"github.com/gantrymq/gantry/message"
)

// recover brings log, queues and index into agreement, and makes the parts that work on them. Package
// recovery has the three phases, and says how normal and abnormal recovery differ.
func (s *Store) recover(ctx context.Context) error {
	// Inspect only reads. If it rejects the store, the directory is as it was.
	plan, err := recovery.Inspect(ctx, s.recoveryEnv())
	if inLog, ok := errors.AsType[*recovery.LogError](err); ok {
		return s.restoreAtOpen(ctx, inLog.From, inLog.To, inLog.Err)
	}
	if err != nil {
		return err
	}
	s.queues, s.topics = plan.Queues, plan.Topics
	if plan.NeedsDryRun {
		if err := s.dryRun(ctx); err != nil {
			return err
		}
	}

	// Repair creates the abort file, and cuts off what the log does not confirm.
	if err := plan.Repair(ctx); err != nil {
		return err
	}
	s.index, s.keepsAbort = plan.Index, plan.KeepsAbort

	// Replay writes the units and index entries that are missing.
	dispatched, err := plan.Replay(ctx)
	if err != nil {
		return err
	}

	if err := s.openParts(dispatched); err != nil {
		return err
	}
	s.reportRecovery()
	s.checkpointOwed = plan.CheckpointMayWait() && !s.replayFailedToWrite()
	if s.checkpointOwed {
		return s.writeFlushedTime()
	}
	return s.writeCheckpoint(ctx, false)
}

func (s *Store) recoveryEnv() recovery.Env {
	return recovery.Env{
		FS: s.fs, Dir: s.dir, Log: s.log, Checkpoint: s.checkpoint, Lock: s.lock, Logger: s.opts.Logger,

		CheckpointPath: filepath.Join(s.dir, checkpointFileName),
		LogDirs:        s.opts.CommitLogDirs, ReadOnlyLogDirs: s.opts.ReadOnlyCommitLogDirs, EmptyLogFiles: s.emptyLogFiles,

		ReadOnly: s.opts.ReadOnly, AllowEmptyLog: s.opts.AllowEmptyLog, NoIndex: s.opts.NoIndex,
		QuarantineDamage: s.opts.Damage == QuarantineDamage,
		IsBesideWriter:   s.isBesideWriter(),
		Check:            s.recoveryCheck(),

		Dispatch:     s.dispatchEnv(),
		OpenQueues:   s.openQueues,
		NewTopics:    s.newTopics,
		PrepareIndex: s.prepareIndex, CutUnusedIndex: s.cutUnusedIndex,

		Report:   (*recovery.Report)(&s.recovery),
		Warn:     s.warn,
		Progress: func(step string, done, total int64) { s.opts.Progress(Progress{step, done, total, "bytes"}) },
	}
}

// dryRun recovers the store on an overlay and discards the changes. It leaves
// out the index, which recovery has read.
func (s *Store) dryRun(ctx context.Context) error {
	opts := s.opts
	opts.FS, opts.Logger, opts.Events = overlayfs.New(s.fs), nil, Events{}
	opts.RestoreFrom = nil
	opts.NoIndex, opts.WriteWithoutMmap = true, true
	opts.TransientStorePool, opts.WarmUpFiles, opts.LockMemory = false, false, false
	dry := newStore(s.dir, &opts)
	err := dry.openFiles()
	if err == nil {
		err = dry.recover(ctx)
	}
	return cmp.Or(err, dry.closeFiles())
}

// replayFailedToWrite reports whether replay has gone on after a failed write or sync, as it does
// for the index. Only the checkpoint turns such a failure into an error of Open. Without it, a large
// store would start read-only or with failing key queries where a small one is rejected.
func (s *Store) replayFailedToWrite() bool {
	indexHasFailed := s.index != nil && s.index.Degraded() != nil
	return s.failure() != nil || indexHasFailed
}

// isBesideWriter reports whether another process may append to the log. A dry run opens the store
// for writing, on an overlay, so there the file system tells instead of Options.Live.
func (s *Store) isBesideWriter() bool {
	overlay, ok := s.opts.FS.(interface{ HasOtherWriter() bool })
	return s.opts.Live || (ok && overlay.HasOtherWriter())
}

// recoveryCheck says what is verified of each record.
func (s *Store) recoveryCheck() message.CheckOptions {
	if s.opts.VerifyPropertyCRC {
		return message.CheckOptions{BodyCRC: true, RequirePropertyCRC: true}
	}
	return s.readCheck() // step: verify-checksums
}

// reportRecovery logs what recovery found and sends the Recovered event.
func (s *Store) reportRecovery() {
	r := s.recovery
	s.opts.Logger.Info("store opened", "dir", s.dir, "cleanStop", r.CleanStop, "min", r.MinOffset, "end", r.EndOffset,
		"replayed", r.Replayed, "truncated", r.Truncated, "queues", s.queues.Len())
	if r.TailReason != "" {
		s.opts.Logger.Warn("the log ended in bytes that are no record", "physicalOffset", r.EndOffset, "reason", r.TailReason)
	}
	for _, what := range r.Repaired {
		s.opts.Logger.Warn("repaired while opening", "what", what)
	}
	if s.opts.Events.Recovered != nil {
		s.opts.Events.Recovered(r)
	}
}
