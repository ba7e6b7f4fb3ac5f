//go:build race

package rawio

import "syscall"

// The race detector learns from ordinary system calls that a read follows a write.
// Without them it would report false races between a handler and its client.

func read(fd uintptr, p []byte) (int, error) { return syscall.Read(int(fd), p) }

func write(uintptr, [][]byte) (int, error) { return 0, nil }

func writeAll(uintptr, []byte, [][]byte) (int, error) { return 0, nil }
