// Package diskstat counts the writes that reach the disk of a directory, and the syncs of files on it.
// It needs Linux. For the syncs it also needs ext4, root, and a mount namespace that the process may change.
package diskstat

// Counts grow with the work of all processes. What the kernel does not tell stays 0.
type Counts struct {
	// Writes includes the empty requests that flush a disk's volatile cache.
	Writes, Bytes int64
	// Syncs are the calls of fsync, fdatasync and msync, and the writes with O_DSYNC.
	Syncs int64
}

// A Disk is counted until Close.
type Disk struct {
	stat  string // its file in /sys
	syncs []int  // a perf event for each processor
}
