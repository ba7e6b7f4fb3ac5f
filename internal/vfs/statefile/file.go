package statefile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
)

// A File is the file of a Row in one store. Loading and saving are for one goroutine at a time.
type File struct {
	row  *Row
	FS   vfs.FS
	Path string
	// Used is the path that was given to a decoder, which may be that of the .bak, or "".
	Used string
	// HasDir lets Save rely on the directory, for a caller that saves often.
	HasDir bool
	// The Saver knows whether the file was corrupted when it was loaded, and sets a Rotated one aside.
	javajson.Saver
}

// In returns the file in the store whose directory is dir.
func (r *Row) In(fsys vfs.FS, dir string) *File { return r.InDir(fsys, filepath.Join(dir, Dir)) }

// InDir is In for a caller that knows only the directory of the file.
func (r *Row) InDir(fsys vfs.FS, dir string) *File {
	return &File{row: r, FS: fsys, Path: filepath.Join(dir, r.Name)}
}

// Load decodes the file or else its .bak, as javajson.Load does, and does not call use if neither
// exists. The row says whether corruption is logged or returned. log may be nil.
func Load[T any](f *File, log *slog.Logger, use func(T)) (err error) {
	var cause error
	f.Used, cause, err = javajson.Load(f.loadingFS(), f.Path, use)
	return f.judge(log, cause, err)
}

// loadingFS waits out a lack of descriptors, unless an error Stops the caller. Any other caller continues
// without the content, and would later overwrite a good file.
func (f *File) loadingFS() vfs.FS {
	if f.row.Damage == Stops {
		return f.FS
	}
	return vfs.Patient(f.FS, nil)
}

// Read is Load for a file that has no .bak, and whose reader checks it more strictly.
func (f *File) Read(log *slog.Logger, decode func(data []byte) error) error {
	data, err := f.bytesFrom(f.loadingFS())
	if err != nil && f.row.Damage == Stops {
		return err // the content may be good, so the row's advice to replace it would do harm
	}
	if data != nil {
		f.Used = f.Path
		if data, err = f.verify(data); err == nil {
			err = decode(data)
		}
	}
	return f.judge(log, nil, err)
}

// IsMissing reports whether loading has found no file, neither a valid nor a corrupt one.
func (f *File) IsMissing() bool { return f.Used == "" && !f.Damaged }

// judge does what the row says about corruption. cause is why the .bak was used, and err why nothing was.
func (f *File) judge(log *slog.Logger, cause, err error) error {
	if base.IsShortage(err) {
		return err
	}
	r, level := f.row, slog.LevelError
	if r.Damage == Warns {
		level = slog.LevelWarn
	}
	if err != nil && r.Damage == Stops {
		return f.Refusal(err)
	}
	f.Damaged = cause != nil || err != nil
	switch log = base.LoggerOrDiscard(log); {
	case r.Damage == Returned:
		return errors.Join(cause, err)
	case err != nil:
		log.Log(context.Background(), level, r.Text, "file", f.Path, "err", err)
	case cause != nil:
		log.Log(context.Background(), level, cmp.Or(r.BakText, "configuration file is corrupt, its backup is used"), "file", f.Path, "used", f.Used, "err", cause)
	}
	return nil
}

// Refusal returns the error with which corruption Stops a broker.
func (f *File) Refusal(damage error) error {
	if f.row.Text == "" {
		return fmt.Errorf("neither %s nor its .bak can be used: put a good copy in place of the first, or move both away to start without, by \"mv %s* %s\": %w",
			f.Path, f.Path, filepath.Dir(filepath.Dir(f.Path)), damage)
	}
	return fmt.Errorf("%s: %w; %s", f.Path, damage, f.row.Text)
}

// Bytes returns the content that was given to Save. It returns nil without an error if the file is missing.
func (f *File) Bytes() ([]byte, error) {
	data, err := f.bytesFrom(f.FS)
	if data == nil {
		return nil, err
	}
	return f.verify(data)
}

// verify returns data without its checksum.
func (f *File) verify(data []byte) ([]byte, error) {
	if !f.row.Checksum {
		return data, nil
	}
	content, _, err := javajson.Verify(data)
	if err != nil {
		return nil, base.Corruptf(f.Path, 0, "%v", err)
	}
	return content, nil
}

func (f *File) bytesFrom(fsys vfs.FS) ([]byte, error) {
	data, err := vfs.ReadFile(fsys, f.Path, cmp.Or(f.row.MaxSize, 1<<20))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return data, err
}

// Exists reports whether the file is known to exist.
func (f *File) Exists() bool {
	_, err := f.FS.Stat(f.Path)
	return err == nil
}

// Save replaces the file durably by the row's Method. A crash leaves the old content or data.
func (f *File) Save(data []byte) error {
	fsys := f.writingFS()
	if !f.HasDir {
		if err := f.FS.MkdirAll(filepath.Dir(f.Path)); err != nil {
			return err
		}
	}
	if f.row.Checksum {
		data = javajson.AddChecksum(data)
	}
	if f.row.Method == Rotated {
		return f.Saver.Save(fsys, f.Path, data)
	}
	if err := vfs.WriteFileAtomic(fsys, f.Path, data); err != nil || f.row.Method != Doubled {
		return err
	}
	return vfs.WriteFileAtomic(fsys, f.Path+".bak", data)
}

func (f *File) writingFS() vfs.FS {
	if f.row.Secret {
		return vfs.Private(f.FS)
	}
	return f.FS
}

// Remove deletes an Atomic file durably, which a full disk allows. The file may be missing.
func (f *File) Remove() error {
	if err := f.FS.Remove(f.Path); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return f.FS.SyncDir(filepath.Dir(f.Path))
}
