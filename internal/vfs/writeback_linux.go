package vfs

import "golang.org/x/sys/unix"

// Writeback implements WritebackOf with sync_file_range(2), on ext4 and XFS.
func (f *osFile) Writeback() Writeback {
	var st unix.Statfs_t
	if err := f.control(func(fd int) error { return unix.Fstatfs(fd, &st) }); err != nil {
		return nil
	}
	if kind := uint32(st.Type); kind != unix.EXT4_SUPER_MAGIC && kind != unix.XFS_SUPER_MAGIC {
		return nil
	}
	return func(off, n int64) {
		// The flags that wait are left out, because they would take the report of a failed write.
		_ = f.control(func(fd int) error { return unix.SyncFileRange(fd, off, n, unix.SYNC_FILE_RANGE_WRITE) })
	}
}
