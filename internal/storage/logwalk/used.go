package logwalk

import (
	"context"
	"sort"

	"github.com/gantrymq/gantry/internal/vfs"
)

// usedStep is the precision of Used.
const usedStep = 256 << 10

// Used estimates how many of the size bytes of a log file hold records, by a
// binary search for the zeros behind them. It serves progress reports only:
// corruption and large bodies of zeros mislead it.
func Used(fsys vfs.FS, path string, size int64) int64 {
	if size <= usedStep {
		return size
	}
	f, err := Open(fsys, path, nil)
	if err != nil {
		return 0
	}
	defer f.Close()
	empty := func(step int) bool {
		for range f.Data(context.Background(), int64(step)*usedStep, int64(step+1)*usedStep) {
			return false
		}
		return true
	}
	last := int((size - 1) / usedStep)
	if !empty(last) {
		return size
	}
	return int64(sort.Search(last, empty)) * usedStep
}
