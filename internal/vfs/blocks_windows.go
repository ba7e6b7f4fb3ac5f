package vfs

import (
	"io/fs"
	"math"
	"path/filepath"
	"syscall"
	"unsafe"

	"golang.org/x/sys/windows"
)

// minSparseSize is the length from which holes save enough to be worth their bookkeeping.
const minSparseSize = 1 << 20

// allowHoles marks a file as sparse before it gets a length. Otherwise NTFS gives it
// blocks for all of that length, and an empty store takes gigabytes. A file system
// without sparse files rejects, and the file is an ordinary one.
func (f *osFile) allowHoles(size int64) {
	if size < minSparseSize {
		return
	}
	_ = f.conn.Control(func(fd uintptr) {
		var returned uint32
		_ = windows.DeviceIoControl(windows.Handle(fd), windows.FSCTL_SET_SPARSE, nil, 0, nil, 0, &returned, nil)
	})
}

func isSparse(fi fs.FileInfo) bool {
	data, ok := fi.Sys().(*syscall.Win32FileAttributeData)
	return ok && data.FileAttributes&windows.FILE_ATTRIBUTE_SPARSE_FILE != 0
}

// allocate has work only in a sparse file: any other has blocks for its whole length.
func (f *osFile) allocate(off, n int64) error {
	fi, err := f.stat()
	if err != nil || !isSparse(fi) {
		return err
	}
	return f.allocateByWriting(off, n)
}

var getCompressedFileSize = windows.NewLazySystemDLL("kernel32.dll").NewProc("GetCompressedFileSizeW")

// allocatedOf returns the bytes of the blocks of a regular file in dir.
func allocatedOf(dir string, fi fs.FileInfo) int64 {
	if !isSparse(fi) {
		return fi.Size()
	}
	path, err := longPath(filepath.Join(dir, fi.Name()))
	if err != nil {
		return fi.Size()
	}
	var high uint32
	low, _, _ := getCompressedFileSize.Call(uintptr(unsafe.Pointer(path)), uintptr(unsafe.Pointer(&high)))
	if uint32(low) == math.MaxUint32 { // the call failed: blocks never come to an odd number of bytes
		return fi.Size()
	}
	return int64(high)<<32 | int64(uint32(low))
}
