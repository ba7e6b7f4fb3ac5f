package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cli/bench"
	"github.com/gantrymq/gantry/internal/cli/bench/wire"
	"github.com/gantrymq/gantry/internal/vfs"
)

const (
	maxDisk   = 8_000_000_000
	probeTime = 4 * time.Second
)

// mixed runs a producer and a consumer at once, at half the highest rate that the two reach together.
func mixed(peer broker) action {
	return func(ctx context.Context, r *runner) error {
		others := diskUsed(r.dir)
		s := setup{queues: r.mixedQueues, retention: true, space: 3 * int64(r.scaled(1<<30))}
		return r.with(ctx, peer, s, func(b *running) error {
			followers, err := connect(brokerAddr, 1, func(c *wire.Conn, _ int) (wire.Consumer, error) {
				return b.protocol.follower(c, b.newGroup(), r.mixedQueues, false)
			})
			if err != nil {
				return err
			}
			follower := bench.Follow(followers[0])
			defer follower.Close()
			run := func(ctx context.Context, rate float64, d time.Duration) (bench.Result, error) {
				producers, err := b.producers(1)
				if err != nil {
					return bench.Result{}, err
				}
				sends := bench.Sends{Messages: math.MaxInt32, Batch: 1, InFlight: 1024, Rate: rate, For: d, PIDs: b.pids}
				return follower.Measure(ctx, sends, producers[0])
			}
			warmUp := r.warmUp
			if !b.jvm { // with the probe, it lasts until Gantry's first checkpoint has created the files of the queues
				warmUp = min(warmUp, 2*probeTime)
			}
			var highest bench.Result
			for _, d := range []time.Duration{warmUp, probeTime} {
				if highest, err = run(ctx, 0, d); err != nil {
					return fmt.Errorf("find the highest rate: %w", err)
				}
			}
			rate := highest.PerSecond / 2
			if r.mixedRate > 0 {
				rate = r.mixedRate
			}
			bench.AwaitIdle(ctx, b.pids[0], time.Second)
			res, err := watchingDisk(ctx, r.dir, others, func(ctx context.Context) (bench.Result, error) { return run(ctx, rate, r.mixedTime) })
			if err != nil {
				return err
			}
			res.Name, res.Mode = b.name, "mixed"
			r.keep(res)
			if res.Deleted == 0 && r.mixedTime >= 2*time.Minute {
				return errors.New("retention has deleted nothing")
			}
			return nil
		})
	}
}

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
