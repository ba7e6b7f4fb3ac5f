//go:build !race

package rawio

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

func read(fd uintptr, p []byte) (int, error) {
	n, _, errno := unix.RawSyscall(unix.SYS_READ, fd, uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// maxWrite bounds the bytes, and so the time, of one write.
const maxWrite = 512 << 10

// write returns how many bytes of pieces the socket has taken at once.
func write(fd uintptr, pieces [][]byte) (int, error) {
	if len(pieces) != 1 {
		return writeVector(fd, pieces)
	}
	p := pieces[0]
	return written(unix.RawSyscall(unix.SYS_WRITE, fd, uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(min(len(p), maxWrite))))
}

// writeVector is write for several pieces. Its frame is too large for the first stack
// of a goroutine, so a single piece avoids it.
func writeVector(fd uintptr, pieces [][]byte) (int, error) {
	var vec [32]unix.Iovec
	pieces, room := pieces[:min(len(pieces), len(vec))], maxWrite
	for i, p := range pieces {
		n := min(len(p), room)
		vec[i].Base, room = unsafe.SliceData(p), room-n
		vec[i].SetLen(n)
	}
	return written(unix.RawSyscall(unix.SYS_WRITEV, fd, uintptr(unsafe.Pointer(&vec)), uintptr(len(pieces))))
}

// written turns the results of a system call into those of write.
func written(n, _ uintptr, errno unix.Errno) (int, error) {
	switch errno {
	case 0:
		return int(n), nil
	case unix.EAGAIN, unix.EINTR:
		return 0, nil
	}
	return 0, os.NewSyscallError("write", errno)
}
