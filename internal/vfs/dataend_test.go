package vfs

import "testing"

func TestDataEnd(t *testing.T) {
	const from, to = 100, 40*dataEndStep + 7
	for _, last := range []int64{-1, 0, from, from + dataEndStep - 1, from + dataEndStep, 17 * dataEndStep, to - 1, to, to + 5} {
		// The file has one byte of data, at last.
		got := DataEnd(func(off int64) int64 {
			if off <= last {
				return last
			}
			return 2 * to
		}, from, to)
		end := int64(from)
		if from <= last && last < to {
			end = last + 1
		}
		if got < end || got > min(end+dataEndStep, to) {
			t.Errorf("data at %d ends at %d", last, got)
		}
	}
	if got := DataEnd(func(off int64) int64 { return off }, from, to); got != to {
		t.Errorf("a file that cannot tell ends at %d", got)
	}
}
