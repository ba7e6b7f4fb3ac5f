package vfs

import "sort"

// dataEndStep is the precision of DataEnd.
const dataEndStep = 1 << 20

// DataEnd returns a position in [from, to] after which f has only zeros before to. nextData is
// File.NextData, and returns its argument if it cannot tell.
//
// A search of reserved blocks asks for that before it reads any. The system counts cached
// zeros as data, and reads ahead of the search, so the data would end only with the blocks.
func DataEnd(nextData func(off int64) int64, from, to int64) int64 {
	steps := int(max(to-from-1, 0) / dataEndStep)
	n := sort.Search(steps, func(i int) bool { return nextData(from+int64(i+1)*dataEndStep) >= to })
	return min(from+int64(n+1)*dataEndStep, to)
}
