//go:build linux && (amd64 || arm64)

package main

import (
	"fmt"
	"time"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// The operations of FUSE that one open file gets; see linux/fuse.h.
const (
	opForget      = 2
	opGetattr     = 3
	opSetattr     = 4
	opOpen        = 14
	opRead        = 15
	opWrite       = 16
	opStatfs      = 17
	opRelease     = 18
	opFsync       = 20
	opFlush       = 25
	opInit        = 26
	opInterrupt   = 36
	opDestroy     = 38
	opBatchForget = 42
)

const (
	largestRequest = 256 << 10
	queueDepth     = 256
)

// A request has the layout in which the kernel sends a write. A read has the same head, and every
// other operation begins with its InHeader.
type request struct {
	fuse.WriteIn
	data [largestRequest + pageSize]byte
	due  time.Duration
}

// A server makes only raw system calls. With the ordinary ones, Go's monitor thread would take
// the processor away during each sleep, and wake thousands of times a second to do so.
type server struct {
	device  int
	content image
	limits  limits

	waiting     [queueDepth]*request // a ring of reads and writes, in the order in which they are due
	first, next uint
	unused      []*request
}

// serve returns nil when the file is unmounted or the standard input ends.
func (s *server) serve() error {
	// The limits begin with their burst saved up.
	origin := time.Now().Add(-burst)
	for {
		sleep := time.Second
		for s.first != s.next {
			r := s.waiting[s.first%queueDepth]
			if left := r.due - time.Since(origin); left > 0 {
				sleep = left
				break
			}
			if err := s.complete(r); err != nil {
				return err
			}
			s.first++
			s.unused = append(s.unused, r)
		}
		hasRequest, isOver := s.await(sleep)
		if isOver {
			return nil
		}
		if hasRequest {
			if err := s.receive(origin); err != nil {
				return err
			}
		}
	}
}

// await sleeps for at most so long. A signal ends it early.
func (s *server) await(d time.Duration) (hasRequest, isOver bool) {
	files := [...]unix.PollFd{{Fd: int32(s.device)}, {Fd: int32(unix.Stdin), Events: unix.POLLIN}}
	if s.next-s.first < queueDepth {
		files[0].Events = unix.POLLIN
	}
	timeout := unix.NsecToTimespec(int64(d))
	_, _, _ = unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&files)), uintptr(len(files)), uintptr(unsafe.Pointer(&timeout)), 0, 0, 0)
	return files[0].Revents&unix.POLLIN != 0, files[0].Revents&unix.POLLERR != 0 || files[1].Revents != 0
}

// receive queues a read or a write, and responds to any other request at once.
func (s *server) receive(origin time.Time) error {
	if len(s.unused) == 0 {
		s.unused = append(s.unused, new(request))
	}
	r := s.unused[len(s.unused)-1]
	_, _, errno := unix.RawSyscall(unix.SYS_READ, uintptr(s.device), uintptr(unsafe.Pointer(r)), unsafe.Offsetof(r.due))
	switch errno {
	case 0:
	case unix.EAGAIN, unix.EINTR, unix.ENOENT, unix.ENODEV: // the request was withdrawn, or await will see the unmount
		return nil
	default:
		return fmt.Errorf("read a request: %w", errno)
	}
	if r.Opcode != opRead && r.Opcode != opWrite {
		return s.describe(r)
	}
	r.due = s.limits.admit(time.Since(origin), r.Size)
	s.unused = s.unused[:len(s.unused)-1]
	s.waiting[s.next%queueDepth] = r
	s.next++
	return nil
}

// complete carries out a read or a write. The disk has no cache, so a write is durable when it completes.
func (s *server) complete(r *request) error {
	place := s.content.at(r.Offset, r.Size)
	if r.Opcode == opRead {
		return s.respond(r, 0, place)
	}
	if len(place) < int(r.Size) {
		return s.respond(r, unix.ENOSPC, nil)
	}
	s.content.write(int(r.Offset), r.data[:r.Size])
	return s.respond(r, 0, bytesOf(&fuse.WriteOut{Size: r.Size}))
}

// describe responds to the requests that move no data.
func (s *server) describe(r *request) error {
	switch r.Opcode {
	case opInit:
		return s.respond(r, 0, bytesOf(&fuse.InitOut{
			Major: 7, Minor: 31, Flags: fuse.CAP_ASYNC_READ | fuse.CAP_ASYNC_DIO | fuse.CAP_BIG_WRITES | fuse.CAP_MAX_PAGES,
			MaxWrite: largestRequest, MaxPages: largestRequest / pageSize, MaxBackground: queueDepth, CongestionThreshold: queueDepth,
		}))
	case opGetattr, opSetattr:
		file := fuse.Attr{Ino: 1, Mode: unix.S_IFREG | 0o600, Nlink: 1, Size: uint64(len(s.content.bytes)), Blksize: pageSize}
		return s.respond(r, 0, bytesOf(&fuse.AttrOut{AttrValid: 1 << 30, Attr: file}))
	case opOpen:
		return s.respond(r, 0, bytesOf(&fuse.OpenOut{OpenFlags: fuse.FOPEN_DIRECT_IO}))
	case opStatfs:
		return s.respond(r, 0, bytesOf(&fuse.StatfsOut{Bsize: pageSize, NameLen: 255}))
	case opFlush, opFsync, opRelease, opDestroy:
		return s.respond(r, 0, nil)
	case opForget, opBatchForget, opInterrupt: // these have no response
		return nil
	}
	return s.respond(r, unix.ENOSYS, nil)
}

func (s *server) respond(r *request, status unix.Errno, body []byte) error {
	head := fuse.OutHeader{Unique: r.Unique, Status: -int32(status)}
	head.Length = uint32(len(bytesOf(&head)) + len(body))
	parts := [...]unix.Iovec{iovec(bytesOf(&head)), iovec(body)}
	_, _, errno := unix.RawSyscall(unix.SYS_WRITEV, uintptr(s.device), uintptr(unsafe.Pointer(&parts)), uintptr(len(parts)))
	if errno != 0 && errno != unix.ENOENT { // nobody waits for that request any more
		return fmt.Errorf("respond to operation %d: %w", r.Opcode, errno)
	}
	return nil
}

func iovec(b []byte) unix.Iovec { return unix.Iovec{Base: unsafe.SliceData(b), Len: uint64(len(b))} }

func bytesOf[T any](v *T) []byte { return unsafe.Slice((*byte)(unsafe.Pointer(v)), unsafe.Sizeof(*v)) }
