package bench

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gantrymq/gantry/internal/base"
)

// The limits call the kernel directly, so that no change of the store moves them.

// reservedFile creates a file whose blocks are allocated.
func reservedFile(dir string, size int64) (*os.File, error) {
	f, err := os.Create(filepath.Join(dir, "limit"))
	if err != nil {
		return nil, err
	}
	for err = unix.EINTR; err == unix.EINTR; {
		err = unix.Fallocate(int(f.Fd()), 0, 0, size)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("allocate %s: %w", f.Name(), err), f.Close())
	}
	return f, nil
}

// mappedCopy copies the records of c into a mapped file. Pages are populated a MiB
// at a time and flushed every half second.
func mappedCopy(ctx context.Context, c Case, dir string) (Result, error) {
	if c.logBytes() > math.MaxInt/2 {
		return Result{}, errors.ErrUnsupported
	}
	f, err := reservedFile(dir, c.logBytes())
	if err != nil {
		return Result{}, err
	}
	defer f.Close()
	m, err := unix.Mmap(int(f.Fd()), 0, int(c.logBytes()), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return Result{}, fmt.Errorf("map %s: %w", f.Name(), err)
	}
	defer unix.Munmap(m)

	const different = 64
	size, populated := c.recordSize(), 0
	records := random(different * size)
	var end atomic.Int64
	stopFlushing := flushBehind(m, &end)
	c.Writers, c.Batch = 1, 1
	r, err := c.drive(ctx, nil, func() step {
		return func(i, _ int) error {
			for (i+1)*size > populated {
				next := min(len(m), populated+1<<20)
				// Kernels before 5.14 answer EINVAL.
				if err := unix.Madvise(m[populated:next], unix.MADV_POPULATE_WRITE); err != nil && err != unix.EINVAL {
					return fmt.Errorf("populate %s: %w", f.Name(), err)
				}
				populated = next
			}
			copy(m[i*size:], records[i%different*size:][:size])
			end.Store(int64((i + 1) * size))
			return nil
		}
	})
	r.Name = "mapped copy"
	return r, errors.Join(err, stopFlushing())
}

// flushBehind flushes the whole pages before end until stop is called.
func flushBehind(m []byte, end *atomic.Int64) (stop func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	var flushing sync.WaitGroup
	var err error
	flushing.Go(func() {
		for from := 0; err == nil && base.Sleep(ctx, 500*time.Millisecond); {
			if to := int(end.Load()) &^ (os.Getpagesize() - 1); to > from {
				err, from = unix.Msync(m[from:to], unix.MS_SYNC), to
			}
		}
	})
	return func() error {
		cancel()
		flushing.Wait()
		return err
	}
}

// syncedWrites writes one put of every writer at once and syncs it, again and again.
func syncedWrites(ctx context.Context, c Case, dir string) (Result, error) {
	f, err := reservedFile(dir, c.logBytes())
	if err != nil {
		return Result{}, err
	}
	defer f.Close()
	c.Writers, c.Batch = 1, min(c.Writers*c.Batch, c.Messages)
	size := c.recordSize()
	records := random(c.Batch * size)
	r, err := c.drive(ctx, nil, func() step {
		return func(first, n int) error {
			if _, err := f.WriteAt(records[:n*size], int64(first)*int64(size)); err != nil {
				return err
			}
			return unix.Fdatasync(int(f.Fd()))
		}
	})
	r.Name = "write + fdatasync"
	return r, err
}

// sequentialWrite writes as many bytes as the records of c have and syncs them. It
// bypasses the page cache where the file system allows that.
func sequentialWrite(ctx context.Context, c Case, dir string) (Result, error) {
	const block, sector = 32 << 20, 4096
	total := (c.logBytes() + sector - 1) / sector * sector
	f, err := reservedFile(dir, total)
	if err != nil {
		return Result{}, err
	}
	defer f.Close()
	_, _ = unix.FcntlInt(f.Fd(), unix.F_SETFL, unix.O_DIRECT)
	data, err := anonymousMemory(min(block, total)) // aligned, as O_DIRECT needs it
	if err != nil {
		return Result{}, err
	}
	defer unix.Munmap(data)
	rand.Read(data)
	before := ownUsage()
	for at := int64(0); at < total && ctx.Err() == nil; at += block {
		if _, err := f.WriteAt(data[:min(block, total-at)], at); err != nil {
			return Result{}, err
		}
	}
	err = f.Sync()
	r := before.result(c.Messages)
	r.Name, r.Bytes = "sequential write", total
	return r, errors.Join(err, ctx.Err())
}
