package vfs

// AppendParts is m.WriteAt for n bytes that lie in several parts, by a writer that continues
// after them. A mapping of the operating system copies each part from where it is, in order.
func AppendParts(m Mapping, parts [][]byte, off, n int64) error {
	own, ok := m.(*mapping)
	if !ok {
		return storeJoined(m, parts, off)
	}
	err := own.store(parts, off, n)
	const page = 4096
	if n <= page { // the processor itself sees ahead only within a long copy
		own.prefetch(off+page, n)
	}
	return err
}
