package vfs

import "golang.org/x/sys/unix"

// renameNoReplace serves file systems without hard links, such as exFAT and some SMB shares.
func renameNoReplace(oldName, newName string) error {
	return unix.Renameat2(unix.AT_FDCWD, oldName, unix.AT_FDCWD, newName, unix.RENAME_NOREPLACE)
}
