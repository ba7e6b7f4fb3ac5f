package vfs

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A goroutine in an ordinary system call keeps its P until the runtime's monitor has seen it there twice,
// which takes up to 10 ms. A few cold readers, or a flush and a worker that makes pages, would occupy all
// Ps that way, and the network is polled only when a P has nothing to run. A call that has to wait
// therefore hands its P over at once. The runtime promises to keep the two functions for that:
// https://go.dev/issue/67401.

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()

// slowCall makes a system call that takes milliseconds.
//
//go:nosplit
//go:norace
func slowCall(trap, a1, a2, a3 uintptr) error {
	entersyscallblock()
	_, _, errno := syscall.RawSyscall(trap, a1, a2, a3)
	exitsyscall()
	if errno != 0 {
		return errno
	}
	return nil
}

// onPages makes a call of the form (address, length, how) for mapped pages, which are no memory of Go's.
func onPages(trap uintptr, pages []byte, how int) error {
	return slowCall(trap, uintptr(unsafe.Pointer(unsafe.SliceData(pages))), uintptr(len(pages)), uintptr(how))
}

// slowAdvice is the number of bytes from which advice on them takes long.
const slowAdvice = 256 << 10

func madvise(pages []byte, advice int) error {
	if len(pages) < slowAdvice {
		return unix.Madvise(pages, advice)
	}
	return onPages(unix.SYS_MADVISE, pages, advice)
}

func msync(pages []byte) error { return onPages(unix.SYS_MSYNC, pages, unix.MS_SYNC) }
func fdatasync(fd int) error   { return slowCall(unix.SYS_FDATASYNC, uintptr(fd), 0, 0) }
func fsync(fd int) error       { return slowCall(unix.SYS_FSYNC, uintptr(fd), 0, 0) }
