package vfs

import (
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// OpenVolume implements the function of that name with syncfs(2). That call reports all errors only
// from Linux 5.17 on, and does less than fsync on FUSE and some network file systems.
func (osFS) OpenVolume(dir string) Volume {
	var system unix.Utsname
	var st unix.Statfs_t
	if unix.Uname(&system) != nil || !reportsSyncfsErrors(unix.ByteSliceToString(system.Release[:])) || unix.Statfs(dir, &st) != nil {
		return nil
	}
	if kind := uint32(st.Type); kind != unix.EXT4_SUPER_MAGIC && kind != unix.XFS_SUPER_MAGIC && kind != unix.BTRFS_SUPER_MAGIC {
		return nil
	}
	d, err := os.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil
	}
	return osVolume{d}
}

func reportsSyncfsErrors(release string) bool {
	var major, minor int
	_, err := fmt.Sscanf(release, "%d.%d", &major, &minor)
	return err == nil && (major > 5 || major == 5 && minor >= 17)
}

type osVolume struct{ dir *os.File }

func (v osVolume) Sync() error {
	err := control(v.dir, unix.Syncfs)
	if err == nil {
		// Without a journal, ext4 writes its last metadata after syncfs has flushed the disk's cache.
		err = control(v.dir, fsync)
	}
	if err != nil {
		return diskFull(&fs.PathError{Op: "syncfs", Path: v.dir.Name(), Err: err})
	}
	return nil
}

func (v osVolume) Close() error { return v.dir.Close() }
