package vfs

// IsCached reports whether a range of m is known to be in memory, so that ReadAt will not wait for
// a disk. A mapping tells that by a method of this name; one that has none may always wait.
func IsCached(m Mapping, off, n int64) bool {
	c, ok := m.(interface{ IsCached(off, n int64) bool })
	return ok && c.IsCached(off, n)
}

// IsQuick reports whether the disk of a File or Mapping is known to be so quick that a read costs about as much
// CPU as time. They tell that by a method of this name.
func IsQuick(fileOrMapping any) bool {
	q, ok := fileOrMapping.(interface{ IsQuick() bool })
	return ok && q.IsQuick()
}
