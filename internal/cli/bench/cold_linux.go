package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// Evict syncs files, and drops their pages from the page cache. Pages that a process has mapped stay.
func Evict(files []string) error {
	for _, name := range files {
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		if err := errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close()); err != nil {
			return fmt.Errorf("evict %s: %w", name, err)
		}
	}
	return nil
}

// SequentialRead measures the disk's own rate. It reads files one after the other, past the page cache,
// until it has about most bytes or has taken so long. The first most bytes must have been written.
func SequentialRead(ctx context.Context, files []string, most int64, longest time.Duration) (Result, error) {
	const block = 32 << 20
	data, err := anonymousMemory(block) // aligned, as O_DIRECT needs it
	if err != nil {
		return Result{}, err
	}
	defer unix.Munmap(data)
	var read int64
	before := ownUsage()
	goesOn := func() bool { return err == nil && read < most && time.Since(before.at) < longest && ctx.Err() == nil }
	for i := 0; i < len(files) && goesOn(); i++ {
		var f *os.File
		if f, err = os.OpenFile(files[i], os.O_RDONLY|unix.O_DIRECT, 0); err != nil {
			break
		}
		for n := block; n == block && goesOn(); read += int64(n) {
			if n, err = f.Read(data); err == io.EOF {
				err = nil
			}
		}
		err = errors.Join(err, f.Close())
	}
	return Result{Name: "sequential read", Bytes: read, Seconds: time.Since(before.at).Seconds()}, errors.Join(err, ctx.Err())
}
