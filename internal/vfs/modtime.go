package vfs

import (
	"os"
	"time"
)

// SetModTime sets the modification time of a file, in ms since 1970. It does nothing in
// another file system than the operating system's.
func SetModTime(fsys FS, name string, ms int64) error {
	if _, ok := fsys.(osFS); !ok {
		return nil
	}
	return os.Chtimes(name, time.Time{}, time.UnixMilli(ms))
}
