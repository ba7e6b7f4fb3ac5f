//go:build !unix

package vfs

import "io/fs"

// allocatedOf assumes that the file has no holes.
func allocatedOf(fi fs.FileInfo) int64 { return fi.Size() }
