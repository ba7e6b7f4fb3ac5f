package contexts

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cli/userfile"
	"github.com/gantrymq/gantry/internal/vfs"
)

const (
	maxFileSize  = 1 << 20
	lockPatience = 30 * time.Second
	lockInterval = 10 * time.Millisecond
)

// Load reads the file. One that does not exist has no contexts.
func Load(file string) (Set, error) {
	info, err := os.Stat(file)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return Set{}, nil
	case err != nil:
		return Set{}, err
	case !info.Mode().IsRegular():
		return Set{}, fmt.Errorf("%s is not a regular file", file)
	case info.Mode().Perm()&0o077 != 0 && runtime.GOOS != "windows": // Windows has no such modes
		return Set{}, fmt.Errorf("%s holds credentials, but has mode %04o, which lets others in; run: chmod 600 %[1]s", file, info.Mode().Perm())
	}
	data, err := vfs.ReadSmallFile(file, maxFileSize)
	if err != nil {
		return Set{}, err
	}
	s, err := parse(data)
	if err != nil {
		return Set{}, fmt.Errorf("%s: %w", file, err)
	}
	return s, nil
}

// Update lets change alter the contexts, and saves them unless it fails. A file that Load rejects
// stays as it is.
func Update(ctx context.Context, file string, change func(*Set) error) error {
	if target, err := filepath.EvalSymlinks(file); err == nil { // the link stays a link
		file = target
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	held, err := lock(ctx, file+".lock")
	if err != nil {
		return err
	}
	defer held.Close()
	s, err := Load(file)
	if err != nil {
		return err
	}
	if s.Contexts == nil {
		s.Contexts = make(map[string]Context)
	}
	if err := change(&s); err != nil {
		return err
	}
	if err := s.check(); err != nil {
		return err
	}
	return userfile.Write(file, func(w io.Writer) error {
		e := yaml.NewEncoder(w)
		e.SetIndent(2)
		return errors.Join(e.Encode(s), e.Close())
	})
}

// lock waits for the lock on a file. The system releases it when its holder dies.
func lock(ctx context.Context, name string) (io.Closer, error) {
	// Anybody who can open the file can hold it locked, so it is created with the owner's mode.
	if f, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600); err == nil {
		f.Close()
	}
	for end := time.Now().Add(lockPatience); ; {
		held, err := vfs.OS().Lock(name)
		if !errors.Is(err, base.ErrLocked) {
			return held, err
		}
		if time.Now().After(end) {
			return nil, fmt.Errorf("another command has held %s for %v; end it and try again", name, lockPatience)
		}
		if !base.Sleep(ctx, lockInterval) {
			return nil, ctx.Err()
		}
	}
}
