//go:build !linux

package bench

import (
	"context"
	"errors"
	"time"
)

// CPUTime returns 0: it is read on Linux only.
func CPUTime(int) time.Duration { return 0 }

// Warm runs f.
func Warm(_ int64, f func() error) error { return f() }

var mappedCopy, syncedWrites, sequentialWrite measurement = unsupported, unsupported, unsupported

func unsupported(context.Context, Case, string) (Result, error) {
	return Result{}, errors.ErrUnsupported
}

// Evict needs Linux.
func Evict([]string) error { return errors.ErrUnsupported }

// SequentialRead needs Linux.
func SequentialRead(context.Context, []string, int64, time.Duration) (Result, error) {
	return Result{}, errors.ErrUnsupported
}

func sleepExactly(d time.Duration) { time.Sleep(d) }
