package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cli/bench"
	"github.com/gantrymq/gantry/internal/vfs"
)

const maxDisk = 8_000_000_000

func diskUsed(dir string) int64 {
	u, _ := vfs.OS().DiskUsage(dir) // the measurement fails too if dir is gone
	return u.Used
}

// watchingDisk adds to the result of measure how much of the disk was used at most, beyond
// others, and how much was deleted. It ends the measurement above maxDisk. It asks the file
// system, because a walk through the broker's files would take a core from it for a while.
func watchingDisk(ctx context.Context, dir string, others int64, measure func(context.Context) (bench.Result, error)) (bench.Result, error) {
	ctx, fail := context.WithCancelCause(ctx)
	var most, deleted int64
	var watching sync.WaitGroup
	last := diskUsed(dir)
	watching.Go(func() {
		base.Every(ctx.Done(), 100*time.Millisecond, func() {
			now := diskUsed(dir)
			most, deleted, last = max(most, now-others), deleted+max(last-now, 0), now
			if most > maxDisk {
				fail(fmt.Errorf("the use of the disk has grown by %d bytes, the limit is %d", most, int64(maxDisk)))
			}
		})
	})
	res, err := measure(ctx)
	fail(nil)
	watching.Wait()
	res.Disk, res.Deleted = most, deleted
	return res, err
}
