package vfs

import "runtime"

// FlushesRanges says that Mapping.Flush writes only its range. On other systems it syncs the whole file.
const FlushesRanges = runtime.GOOS == "linux"

// A Writeback starts to write the dirty pages of a range of one file, as the system itself may at any
// time, and does not wait for them. It makes nothing durable.
//
// It has no result. If a write fails, the next Sync or Flush of the file reports that. A second sync
// in its place could receive that report instead, and the first would then succeed without its pages.
type Writeback func(off, n int64)

// WritebackOf returns the Writeback of f. It returns nil unless the file system is known to overwrite
// blocks in place: where each write takes new blocks, as on btrfs and ZFS, writing them ahead gains nothing.
func WritebackOf(f File) Writeback {
	if f, ok := f.(interface{ Writeback() Writeback }); ok {
		return f.Writeback()
	}
	return nil
}
