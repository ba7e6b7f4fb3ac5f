package vfs

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/windows"
)

const nonBlock = 0

// openOS is os.OpenFile, but lets the file be removed and renamed while it is
// open, as on other systems.
func openOS(name string, flag int, _ fs.FileMode) (*os.File, error) {
	fail := func(err error) (*os.File, error) {
		return nil, tellNotDir(&fs.PathError{Op: "open", Path: name, Err: err})
	}
	if name == "" {
		return fail(syscall.ENOENT)
	}
	path, err := windows.UTF16PtrFromString(name)
	if err != nil {
		return fail(err)
	}
	access := uint32(windows.GENERIC_READ)
	if flag&os.O_RDWR != 0 {
		access |= windows.GENERIC_WRITE
	}
	disposition := uint32(windows.OPEN_EXISTING)
	switch {
	case flag&(os.O_CREATE|os.O_EXCL) == os.O_CREATE|os.O_EXCL:
		disposition = windows.CREATE_NEW
	case flag&os.O_CREATE != 0:
		disposition = windows.OPEN_ALWAYS
	}
	h, err := windows.CreateFile(path, access,
		windows.FILE_SHARE_READ|windows.FILE_SHARE_WRITE|windows.FILE_SHARE_DELETE,
		nil, disposition, windows.FILE_ATTRIBUTE_NORMAL, 0)
	if err != nil {
		if disposition == windows.CREATE_NEW && isDir(name) {
			err = windows.ERROR_FILE_EXISTS // Windows says that access is denied
		}
		return fail(err)
	}
	return os.NewFile(uintptr(h), name), nil
}

func isDir(name string) bool {
	fi, err := os.Lstat(name)
	return err == nil && fi.IsDir()
}

func isNoSpace(err error) bool {
	return errors.Is(err, windows.ERROR_DISK_FULL) || errors.Is(err, windows.ERROR_HANDLE_DISK_FULL)
}

func duplicate(f *os.File) (*os.File, error) {
	self := windows.CurrentProcess()
	var h windows.Handle
	err := windows.DuplicateHandle(self, windows.Handle(f.Fd()), self, &h, 0, false, windows.DUPLICATE_SAME_ACCESS)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(h), f.Name()), nil
}

// renameOS is os.Rename, but returns only when the new name is on the disk.
func renameOS(oldName, newName string) error {
	from, err := longPath(oldName)
	to, toErr := longPath(newName)
	if err = cmp.Or(err, toErr); err == nil {
		flags := uint32(windows.MOVEFILE_WRITE_THROUGH)
		if !isDir(oldName) { // a directory must not replace a file
			flags |= windows.MOVEFILE_REPLACE_EXISTING
		}
		err = windows.MoveFileEx(from, to, flags)
	}
	if err == windows.ERROR_ACCESS_DENIED && replaceOpenFile(oldName, newName) {
		return osFS{}.SyncDir(filepath.Dir(newName))
	}
	if err != nil {
		return &os.LinkError{Op: "rename", Old: oldName, New: newName, Err: err}
	}
	return nil
}

// replaceOpenFile renames a file over another of the same directory, and reports whether it has.
// MoveFileEx rejects that while a reader has the other open; os.Root renames as POSIX does.
func replaceOpenFile(oldName, newName string) bool {
	dir := filepath.Dir(oldName)
	if dir != filepath.Dir(newName) || isDir(oldName) || isDir(newName) {
		return false
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return false
	}
	defer root.Close()
	return root.Rename(filepath.Base(oldName), filepath.Base(newName)) == nil
}

// longPath returns a name in the form that is not limited to 260 characters.
func longPath(name string) (*uint16, error) {
	path, err := filepath.Abs(name)
	switch {
	case err != nil:
		return nil, err
	case strings.HasPrefix(path, `\\?\`), strings.HasPrefix(path, `\\.\`):
	case strings.HasPrefix(path, `\\`):
		path = `\\?\UNC` + path[1:]
	default:
		path = `\\?\` + path
	}
	return windows.UTF16PtrFromString(path)
}

// SyncDir flushes the directory. NTFS keeps names in its journal, but writes that lazily.
func (osFS) SyncDir(dir string) error {
	fi, err := os.Stat(dir)
	if err != nil {
		return err
	}
	err = ErrNotDir
	if fi.IsDir() {
		err = flushDir(dir)
	}
	switch err {
	case nil, windows.ERROR_ACCESS_DENIED, windows.ERROR_INVALID_FUNCTION, windows.ERROR_NOT_SUPPORTED,
		windows.ERROR_INVALID_PARAMETER, windows.ERROR_SHARING_VIOLATION:
		return nil // shares and some file systems cannot flush a directory, nor can every user
	}
	return diskFull(&fs.PathError{Op: "sync", Path: dir, Err: err})
}

func flushDir(dir string) error {
	path, err := longPath(dir)
	if err != nil {
		return err
	}
	h, err := windows.CreateFile(path, windows.GENERIC_WRITE,
		windows.FILE_SHARE_READ|windows.FILE_SHARE_WRITE|windows.FILE_SHARE_DELETE,
		nil, windows.OPEN_EXISTING, windows.FILE_FLAG_BACKUP_SEMANTICS, 0)
	if err != nil {
		return err
	}
	defer windows.CloseHandle(h)
	return windows.FlushFileBuffers(h)
}

func (osFS) DiskUsage(dir string) (Usage, error) {
	path, err := windows.UTF16PtrFromString(dir)
	var free, total, allFree uint64
	if err == nil {
		err = windows.GetDiskFreeSpaceEx(path, &free, &total, &allFree)
	}
	if err != nil {
		return Usage{}, &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	return Usage{Total: int64(total), Free: int64(free), Used: int64(total - allFree)}, nil
}
