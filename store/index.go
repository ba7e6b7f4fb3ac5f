package store

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/storage/indexfile"
	"github.com/gantrymq/gantry/message"
)

// prepareIndex reads the index of a log that ends at end, and returns the position
// from which records have to be indexed again. It changes nothing.
func (s *Store) prepareIndex(ctx context.Context, ext *checkpoint.Ext, end message.PhysicalOffset) (*indexfile.Plan, message.PhysicalOffset, error) {
	state := indexfile.OpenState{Clean: s.recovery.CleanStop, LogMin: s.log.Min(), LogEnd: end}
	if ext != nil {
		trusted := indexfile.State(ext.Index)
		state.Trusted = &trusted
	}
	v, _ := s.checkpoint.Load()
	state.FlushedTime = v.IndexTime
	geometry, err := indexfile.Geometry{Slots: s.opts.IndexSlots, Entries: s.opts.IndexEntries}.Complete(s.fs, filepath.Join(s.dir, indexDir))
	if err != nil {
		return nil, 0, err
	}
	if geometry.Entries == 0 && s.hasSmallFiles {
		geometry.Entries = indexfile.SmallGeometry.Entries
	}
	plan, err := indexfile.Prepare(ctx, indexfile.Options{
		FS: s.fs, Dir: filepath.Join(s.dir, indexDir),
		Slots: geometry.Slots, Entries: geometry.Entries,
		Now: s.opts.Now, Location: s.opts.IndexLocation, Logger: s.opts.Logger,
		OnDamage: func(file, reason string) { s.reportDamage(fmt.Errorf("index file %s: %s", file, reason)) },
		OnFull:   func(t int64) { s.indexFull.Store(max(t, s.indexFull.Load())) },
		Refill:   s.refillIndex,
		OnDegraded: func(cause error) {
			if cause != nil {
				s.opts.Logger.Error("the index takes no entries for the moment", "err", cause)
			} else {
				s.opts.Logger.Info("the index takes entries again")
			}
		},
		StoreTime: func(at message.PhysicalOffset) (int64, bool) {
			t, err := s.storeTime(at)
			return t, err == nil
		},
	}, state)
	if err != nil {
		return nil, 0, err
	}
	if plan.Intact { // all entries up to the checkpoint are there
		return plan, max(plan.ReplayFrom, ext.DispatchedTo), nil
	}
	return plan, plan.ReplayFrom, nil
}

// cutUnusedIndex drops the entries from a position on, in the files of an index that was kept before
// NoIndex was set. When the index is switched on again it continues after its last entry. If the
// log had been cut before that entry, the keys of the messages that took the place would be missing.
// It returns only an error that can pass.
func (s *Store) cutUnusedIndex(ctx context.Context, ext *checkpoint.Ext, end message.PhysicalOffset) error {
	if !s.opts.NoIndex || s.opts.ReadOnly {
		return nil
	}
	var index *indexfile.Index
	plan, _, err := s.prepareIndex(ctx, ext, end)
	if err == nil {
		var report indexfile.Report
		index, report, err = plan.Apply()
		base.ReachedIf(len(report.Repairs) > 0, "unused-index-cut")
	}
	if err == nil {
		err = index.Close()
	}
	if base.IsShortage(err) {
		return err
	}
	if err != nil { // an index that is not used must not keep the store from working
		s.opts.Logger.Warn("the unused index cannot be cut to the end of the log: delete its directory before you switch it on again",
			"dir", filepath.Join(s.dir, indexDir), "err", err)
	}
	return nil
}

// cutIndex drops the entries of the records from end on, whether the index is in use or not.
func (s *Store) cutIndex(end message.PhysicalOffset) (err error) {
	if s.index != nil {
		err = s.index.TruncateFrom(end)
	}
	return errors.Join(err, s.cutUnusedIndex(context.Background(), nil, end))
}

// lowerIndexTime returns the checkpoint's time of the index for a log that is cut at end. It must
// vouch for no file that the cut changes, and later checkpoints continue from it.
func (s *Store) lowerIndexTime(ms int64, end message.PhysicalOffset) int64 {
	if s.index == nil {
		return ms
	}
	untouched := int64(0)
	for _, f := range s.index.Files() {
		if f.Header.EndPhy < end {
			untouched = f.Header.EndTime
		}
	}
	ms = min(ms, untouched)
	s.indexFull.Store(ms)
	return ms
}

// healIndex adds the messages that the index has left out. Without it that would take another put.
func (s *Store) healIndex(ctx context.Context) {
	for more := s.index != nil && s.index.Degraded() != nil; more && ctx.Err() == nil; {
		s.checkpointMu.Lock() // no cut of the log runs meanwhile
		end := s.dispatcher.To()
		s.dispatcher.CatchUpIndex()
		more = s.mayChange() == nil && s.index.Heal(end)
		s.checkpointMu.Unlock()
	}
}
