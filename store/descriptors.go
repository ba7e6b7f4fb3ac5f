package store

import (
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/fdlimit"
)

// otherDescriptors is what a store needs besides the open files of its queues: files of the log and
// the index that are being read, and those that a checkpoint or a save has open for a moment.
const otherDescriptors = 256

// maxQueueFiles is Options.MaxOpenQueueFiles, within a quarter of the largest reserve that the process can
// have. The rest is for the open files of the index, a few connections, and what is open for a moment.
func (s *Store) maxQueueFiles() int { return min(s.opts.MaxOpenQueueFiles, fdlimit.Limit()/16) }

// reserveDescriptors keeps the connections of the process from taking what the store needs.
func (s *Store) reserveDescriptors() (release func()) {
	return fdlimit.Reserve(s.maxQueueFiles() + otherDescriptors)
}

// looksAgain implements Options.AwaitDescriptors. It reports whether to repeat a look-up that has
// returned err, and waits before it says so.
func (s *Store) looksAgain(err error) bool {
	return err != nil && s.opts.AwaitDescriptors && s.stopped != nil && base.AwaitRetry(s.stopped, err)
}
