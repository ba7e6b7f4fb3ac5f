package base

import (
	"errors"
	"io/fs"
	"syscall"
	"time"
)

// IsShortage reports whether a call has failed for lack of descriptors, or of memory for opening or
// mapping a file. Such a call has neither read nor changed the file, so its error tells nothing about
// the data, and the call may be repeated. A sync that has failed is no shortage, whatever its cause.
func IsShortage(err error) bool {
	if !errors.Is(err, syscall.EMFILE) && !errors.Is(err, syscall.ENFILE) && !errors.Is(err, syscall.ENOMEM) {
		return false
	}
	if e, ok := errors.AsType[*fs.PathError](err); ok && (e.Op == "sync" || e.Op == "msync" || e.Op == "syncfs") {
		return false
	}
	return !errors.Is(err, ErrReadOnly)
}

// ShortagePause is the interval between two attempts during a shortage.
const ShortagePause = 100 * time.Millisecond

// AwaitRetry reports whether the call that has returned err is to be repeated. That is so if err is a
// shortage and stop, which may be nil, stays open for a ShortagePause. It is for a caller that cannot
// report an error, and would take the file for missing or corrupt.
func AwaitRetry(stop <-chan struct{}, err error) bool {
	if !IsShortage(err) {
		return false
	}
	select {
	case <-stop:
		return false
	case <-time.After(ShortagePause):
		return true
	}
}
