package vfs

// IsCached reports whether a range of m is known to be in memory, so that ReadAt will not wait for
// a disk. A mapping tells that by a method of this name; one that has none may always wait.
func IsCached(m Mapping, off, n int64) bool {
	c, ok := m.(interface{ IsCached(off, n int64) bool })
	return ok && c.IsCached(off, n)
}
