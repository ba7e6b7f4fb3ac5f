package mappedfile

import (
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/base"
)

// EnsureAllocated reserves the blocks of the file up to position upTo, and
// some more: the next reserveStep bytes, so that it seldom has work to do. No
// space is an error that wraps base.ErrDiskFull; then nothing has changed and
// the call may be repeated. Stage calls it itself; a caller that must not
// fail half way calls it before it begins.
func (f *File) EnsureAllocated(upTo int64) error {
	if upTo <= f.reserved.Load() {
		return nil
	}
	if upTo > f.size {
		return fmt.Errorf("reserve up to %d of %s: %w", upTo, f.path, ErrFull)
	}
	f.reserveMu.Lock()
	defer f.reserveMu.Unlock()
	from := f.reserved.Load()
	if upTo <= from {
		return nil
	}
	v, err := f.acquireWritable()
	if err != nil {
		return err
	}
	defer v.unpin()
	// Whole pages: the writer must not store into a page while its block is
	// being made.
	upTo = min(f.size, (upTo+PageSize-1)&^(PageSize-1))
	to := min(f.size, max(from+f.sh.reserveStep, upTo))
	err = v.file.Allocate(from, to-from)
	if errors.Is(err, base.ErrDiskFull) && to > upTo {
		// The disk is nearly full: take only what is needed now.
		to = upTo
		err = v.file.Allocate(from, to-from)
	}
	if err != nil {
		return fmt.Errorf("reserve [%d, %d) of %s: %w", from, to, f.path, err)
	}
	f.reserved.Store(to)
	return nil
}
