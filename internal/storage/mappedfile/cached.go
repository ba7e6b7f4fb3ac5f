package mappedfile

import "github.com/gantrymq/gantry/internal/vfs"

// IsCached reports whether the bytes of a range that the file has are known to be in memory.
func (f *File) IsCached(off, n int64) bool {
	v, err := f.acquire()
	if err != nil {
		return false
	}
	defer v.unpin()
	return v.mapping != nil && vfs.IsCached(v.mapping, off, max(min(n, v.length-off), 0))
}

// IsQuick is vfs.IsQuick for the file's reads.
func (f *File) IsQuick() bool {
	v, err := f.acquire()
	if err != nil {
		return false
	}
	defer v.unpin()
	if v.mapping != nil {
		return vfs.IsQuick(v.mapping)
	}
	return vfs.IsQuick(v.file)
}
