package base

import (
	"fmt"
	"io/fs"
	"syscall"
	"testing"
)

func TestIsShortage(t *testing.T) {
	for err, want := range map[error]bool{
		nil: false,
		&fs.PathError{Op: "open", Err: syscall.EMFILE}:    true,
		&fs.PathError{Op: "open", Err: syscall.ENFILE}:    true,
		&fs.PathError{Op: "map", Err: syscall.ENOMEM}:     true,
		&fs.PathError{Op: "open", Err: syscall.EIO}:       false,
		&fs.PathError{Op: "sync", Err: syscall.ENOMEM}:    false,
		&fs.PathError{Op: "msync", Err: syscall.ENOMEM}:   false,
		fmt.Errorf("%w: %w", ErrReadOnly, syscall.ENOMEM): false,
	} {
		if got := IsShortage(err); got != want {
			t.Errorf("%v: got %v", err, got)
		}
	}
}
