package convert

import (
	"cmp"
	"context"
	"path/filepath"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/check"
	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/internal/tools/outdir"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

func (c *conversion) newStoreOptions() store.Options {
	return outdir.StoreOptions(c.store, c.fileSize(), c.log.lastTime)
}

// amend appends the records that stand for open transactions and popped messages in the databases.
func (c *conversion) amend(ctx context.Context, dir string) error {
	return outdir.WithStore(ctx, dir, c.newStoreOptions(), func(s *store.Store) error {
		if err := c.rocks.transactions.appendHalves(ctx, s); err != nil {
			return err
		}
		return c.rocks.appendCheckpoints(ctx, s)
	})
}

func (c *conversion) buildTimerWheel(ctx context.Context, dir string) error {
	if c.queues.topics[message.TimerTopic] == nil {
		return nil
	}
	o := c.newStoreOptions()
	l := lister{fs: c.fs}
	files := logwalk.List([]string{filepath.Join(c.dir, timer.LogDir)}, l.list, nil)
	if l.err != nil {
		return l.err
	}
	o.TimerLogFileSize = cmp.Or(o.TimerLogFileSize, logwalk.FileSize(1, files))
	return outdir.BuildTimerWheel(ctx, dir, o)
}

// noteEnd tells the broker of the new store that consumers may have read beyond its log. That store
// looks cleanly stopped, so they would otherwise skip the messages that get those offsets again.
func (c *conversion) noteEnd(_ context.Context, dir string) error {
	if !c.crashed && !c.mayLag && len(c.report.Obstacles) == 0 {
		return nil
	}
	return checkpoint.NoteRecoveredEnd(c.fs, dir, message.PhysicalOffset(c.log.end))
}

func (c *conversion) verify(ctx context.Context, dir string) error {
	warnings := 0
	sum, err := outdir.Verify(ctx, dir, c.store, func(f check.Finding) {
		if f.Severity == check.Error {
			c.report.obstacle(obstacleFindings, "the new store does not pass verification: %s", f)
		}
		// A follower may have messages of a topic that its copy of the table lacks.
		if f.Severity == check.Warning && strings.HasPrefix(f.Rule, "config.") && warnings < maxListed {
			warnings++
			c.report.note("Verification: %s.", f)
		}
	})
	if err != nil {
		return err
	}
	if sum.Messages < c.report.Messages {
		return base.Corruptf(filepath.Join(dir, logDir), 0, "%d of %d messages were read back; check the disk", sum.Messages, c.report.Messages)
	}
	return c.report.blocked()
}
