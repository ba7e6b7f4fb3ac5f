// Package plugfs is a mounted file system whose power tests can cut. A store runs
// on it through the operating system, with real mappings, page cache and msync. A
// cut loses the kernel's dirty pages; package memfs decides which written but
// unsynced data survives.
//
// It is a FUSE file system that a process of its own serves: a page fault holds
// up the thread that it happens on, and a Go process that serves its own page
// faults would soon have no thread left to do it with. That process is the test
// binary once more, so a package that uses this one calls Daemon first thing in
// its TestMain.
//
// It needs Linux on 64 bits (go-fuse does not compile for others), /dev/fuse and
// the right to mount.
package plugfs
