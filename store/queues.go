package store

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/message"
)

// queueDir names the consume queues in errors.
const queueDir = derive.QueueDir

// openQueues opens the consume queues without the units of records from
// discardFrom on. misfits says that a file had another length than the others.
func (s *Store) openQueues(ctx context.Context, discardFrom message.PhysicalOffset) (misfits bool, err error) {
	// Existing extensions are read whatever the options say.
	_, err = s.fs.Stat(filepath.Join(s.dir, derive.QueueExtDir))
	form := derive.Form{
		FileSize: s.opts.ConsumeQueueFileSize, BatchFileSize: s.opts.BatchConsumeQueueFileSize,
		ExtFileSize: s.opts.ConsumeQueueExtFileSize, Ext: s.opts.QueueExt || err == nil,
	}
	var reports []consumequeue.Report
	s.queues, reports, err = derive.OpenQueues(ctx, s.dir, form, consumequeue.Options{
		FS: s.fs, MaxOpenFiles: s.maxQueueFiles(), Logger: s.opts.Logger, CacheKey: s.queueCacheKey(s.recovery.CleanStop),
		OnGap: func(topic string, id int32, from, to message.QueueOffset) {
			s.reportDamage(fmt.Errorf("consume queue %s/%d: no messages at offsets %d to %d", topic, id, from, to-1))
		},
		Progress: func(done, total int) {
			s.opts.Progress(Progress{"opening consume queues", int64(done), int64(total), "queues"})
		},
	}, discardFrom)
	for _, report := range reports {
		s.strayNames = s.strayNames || len(report.Foreign) > 0
		for _, name := range report.Foreign {
			s.warn("%s is not part of a consume queue and is ignored", name)
		}
		for _, name := range report.Gaps {
			s.warn("consume queue file %s is missing", name)
		}
		misfits = misfits || len(report.Short)+len(report.Long) > 0
		for _, name := range report.Short {
			s.warn("consume queue file %s is shorter than its queue's files", name)
		}
		for _, name := range report.Long {
			s.warn("consume queue file %s is longer than its queue's files", name)
		}
		if report.ConfiguredSize != 0 {
			s.warn("consume queue files have %d bytes, not the %d configured: theirs is used", report.FileSize, report.ConfiguredSize)
		}
	}
	return misfits, err
}

// openQueuesWithoutLoggedUnits answers the damage that openQueues has found after a crash without a
// checkpoint. Nothing says which units had reached the disk, so a later file may have while an earlier
// one is still empty. The log has the records of all such units, and replay writes them again.
//
// It returns the damage where replay would give other queues: it would bring back the lite topics that
// a Java broker has let expire, and it writes light queues only if they are switched on.
func (s *Store) openQueuesWithoutLoggedUnits(ctx context.Context, plan *recoveryPlan, damage error) (misfits bool, err error) {
	if v, ours := s.checkpoint.Load(); ours == nil && v.LogicsTime != 0 {
		return false, damage
	}
	if misfits, err = s.openQueues(ctx, s.log.Min()); err != nil {
		return false, err
	}
	if !s.opts.LightQueues && s.queues.Simple.LightLen() > 0 {
		return false, damage
	}
	s.repaired("the consume queues are built from the log again, after a crash without a checkpoint: %v", damage)
	plan.replayFrom = s.log.Min()
	return misfits, nil
}

// cacheQueuesFrom is the number of queues from which Close leaves a consumequeue.CacheFile.
const cacheQueuesFrom = 1000

// queueCacheKey ties the cache of the queues to the checkpoint of a clean stop. It is 0
// for any other checkpoint.
func (s *Store) queueCacheKey(cleanStop bool) uint64 {
	if _, ext := s.checkpoint.Load(); cleanStop && ext != nil && ext.Clean {
		return ext.QueueHash
	}
	return 0
}

// saveQueueCache follows the last checkpoint. A failure only slows the next opening.
func (s *Store) saveQueueCache(ctx context.Context) {
	if s.queues.Simple.Len() < cacheQueuesFrom {
		return
	}
	if err := s.queues.Simple.SaveCache(ctx, s.queueCacheKey(true)); err != nil {
		s.opts.Logger.Warn("cannot save the cache of the consume queues", "err", err)
	}
}
