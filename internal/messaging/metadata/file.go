package metadata

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/remoting"
)

// ErrFull says that a table has as many entries as it may have.
var ErrFull = errors.New("too many entries")

// file is a configuration file, with its .bak, and how far it is behind the
// content in memory.
type file struct {
	*statefile.File
	logger *slog.Logger
	// missing says that opening found neither the file nor its .bak.
	missing bool
	// mayBeBehind says that opening found the file corrupt and has used the .bak, which after a crash lacks the last save.
	mayBeBehind bool
	// beforeWrite, if set, runs between encoding the content and writing it.
	beforeWrite func() error
	// afterFirstWrite, if set, is part of each save until it has succeeded.
	afterFirstWrite func() error

	// changes counts the changes of the content. A change is counted after it
	// was made, so that a content read after the counter has all it counts.
	changes atomic.Uint64

	saving struct {
		sync.Mutex        // held across the writing
		saved      uint64 // the changes that the file has
	}
}

func (f *file) init(fsys vfs.FS, dir string, row *statefile.Row, logger *slog.Logger) {
	f.File, f.logger = row.InDir(fsys, dir), base.LoggerOrDiscard(logger)
}

// warn logs a warning that names the file.
func (f *file) warn(msg string, args ...any) {
	f.logger.Warn(msg, append([]any{"file", f.Path}, args...)...)
}

// load reads the file, or its .bak, and hands the content to use. It does not
// call use when neither exists.
func load[T any](f *file, use func(T)) error {
	switch err := statefile.Load(f.File, f.logger, use); {
	case err != nil:
		return err
	case f.IsMissing():
		f.missing = true
		f.logger.Debug("no such file yet", "file", f.Path)
	case f.Used == f.Path:
		f.logger.Info("configuration file read", "file", f.Path)
	case f.Used != "":
		if !f.Damaged {
			f.warn("configuration file is missing, its backup is used", "used", f.Used)
		}
		f.mayBeBehind = f.Damaged
		f.changes.Add(1) // so that there is a main file again
	}
	return nil
}

// save writes what encode returns, unless the file has all changes that were made before the call.
// So the callers that come during one write share the next.
//
// After an error the file has its old content or the new one, and the next save
// writes again: it begins with a new file, so pages that a failed sync lost do
// not matter.
func (f *file) save(encode func() []byte) error { return f.saveUpTo(f.changes.Load(), encode) }

// saveUpTo is save for the changes up to a count.
func (f *file) saveUpTo(want uint64, encode func() []byte) error {
	s := &f.saving
	s.Lock()
	defer s.Unlock()
	if s.saved >= want {
		return nil
	}
	n := f.changes.Load()
	data := encode()
	if len(data)+javajson.ChecksumSize > javajson.MaxSize {
		return fmt.Errorf("save %s: %d bytes are more than the %d that could be read again", f.Path, len(data), javajson.MaxSize)
	}
	if f.beforeWrite != nil {
		if err := f.beforeWrite(); err != nil {
			return fmt.Errorf("save %s: %w", f.Path, err)
		}
	}
	err := f.Save(data)
	f.HasDir = err == nil
	if err != nil {
		return fmt.Errorf("save %s: %w", f.Path, err)
	}
	if f.afterFirstWrite != nil {
		if err := f.afterFirstWrite(); err != nil {
			return fmt.Errorf("save %s: %w", f.Path, err)
		}
		f.afterFirstWrite = nil
	}
	s.saved = n
	return nil
}

// has reports whether the file was replaced after the change with this count.
func (f *file) has(change uint64) bool {
	f.saving.Lock()
	defer f.saving.Unlock()
	return f.saving.saved >= change
}

func nowMillis() int64 { return time.Now().UnixMilli() }

// advance makes v the next version.
func advance(v *remoting.DataVersion) {
	v.Counter++
	v.Timestamp = nowMillis()
}
