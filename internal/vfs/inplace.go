package vfs

// InPlace returns [off, off+n) of a mapping without a copy, or nil. It does that only for a mapping
// of the page cache, and only if the pages are cached. The bytes are valid until Unmap, and may be
// read only by a system call or under base.GuardFaults.
func InPlace(m Mapping, off, n int64) []byte {
	if m, ok := m.(interface{ inPlace(off, n int64) []byte }); ok {
		return m.inPlace(off, n)
	}
	return nil
}
