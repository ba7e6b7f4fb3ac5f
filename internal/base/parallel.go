package base

import (
	"context"
	"sync"
	"sync/atomic"
)

// Parallel runs task for i from 0 to n-1 on at most workers goroutines, which are
// numbered from 0. It starts no task after an error or the end of ctx, and returns
// the first error.
func Parallel(ctx context.Context, workers, n int, task func(worker, i int) error) error {
	var next atomic.Int64
	var first atomic.Pointer[error]
	var wg sync.WaitGroup
	for worker := range min(workers, n) {
		wg.Go(func() {
			for first.Load() == nil && ctx.Err() == nil {
				i := int(next.Add(1)) - 1
				if i >= n {
					return
				}
				if err := task(worker, i); err != nil {
					first.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	wg.Wait()
	if p := first.Load(); p != nil {
		return *p
	}
	if int(next.Load()) < n {
		return ctx.Err()
	}
	return nil
}
