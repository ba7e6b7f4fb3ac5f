//go:build !race

package rawio

import (
	"os"
	"sync"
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

// maxVector is the most pieces that Linux takes in one call (IOV_MAX).
const maxVector = 1024

var vectors = sync.Pool{New: func() any { return new([maxVector]unix.Iovec) }}

// writeAll is write for head and pieces, without the bound of maxWrite. A longer call tells the scheduler.
func writeAll(fd uintptr, head []byte, pieces [][]byte) (int, error) {
	all := vectors.Get().(*[maxVector]unix.Iovec)
	defer vectors.Put(all)
	vec, size := all[:min(1+len(pieces), maxVector)], 0
	defer clear(vec)
	for i := range vec {
		p := head
		if i > 0 {
			p = pieces[i-1]
		}
		vec[i].Base, size = unsafe.SliceData(p), size+len(p)
		vec[i].SetLen(len(p))
	}
	if size > maxWrite {
		return written(unix.Syscall(unix.SYS_WRITEV, fd, uintptr(unsafe.Pointer(all)), uintptr(len(vec))))
	}
	return written(unix.RawSyscall(unix.SYS_WRITEV, fd, uintptr(unsafe.Pointer(all)), uintptr(len(vec))))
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
