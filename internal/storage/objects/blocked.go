package objects

import (
	"context"
	"fmt"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

const (
	// maxCalls bounds the threads that one directory can block.
	maxCalls = 64
	// blockedAfter is how long a call may outlast its context before its caller continues.
	blockedAfter = time.Second
)

// UnlessBlocked runs a call of a file system that may be a share, as a directory runs its own.
func UnlessBlocked(ctx context.Context, op func() error) error {
	return unlessBlocked(ctx, make(base.Semaphore, 1), op)
}

// unlessBlocked returns the result of op, or an error soon after ctx has ended. A hard-mounted share
// whose server is away blocks system calls without a limit, which would keep a broker from stopping.
// op then continues alone, like a request to a bucket that arrives late.
func unlessBlocked(ctx context.Context, calls base.Semaphore, op func() error) error {
	if calls.Acquire(ctx.Done()) {
		result := make(chan error, 1)
		go func() {
			defer calls.Release()
			result <- op()
		}()
		select {
		case err := <-result:
			return err
		case <-ctx.Done():
		}
		select {
		case err := <-result:
			return err
		case <-time.After(blockedAfter):
		}
	}
	return fmt.Errorf("the file system does not respond: %w", ctx.Err())
}
