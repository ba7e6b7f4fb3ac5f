//go:build unix

package store

import (
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// useOnDisk stores a message in dir, and returns the log of the store.
func useOnDisk(t *testing.T, dir string, change func(*Options)) string {
	t.Helper()
	var log strings.Builder
	opts := smallOptions(nil, newClock()).with(change)
	opts.Logger = slog.New(slog.NewTextHandler(&log, nil))
	s, err := Open(t.Context(), dir, opts)
	must(t, err)
	if !opts.ReadOnly {
		_, err = s.Put(t.Context(), testMessage("secret"))
		must(t, err)
	}
	mustClose(t, s)
	return log.String()
}

func wantMode(t *testing.T, name string, want fs.FileMode) {
	t.Helper()
	info, err := os.Stat(name)
	must(t, err)
	if got := info.Mode() &^ fs.ModeDir; got != want {
		t.Errorf("%s has the mode %v, want %v", name, got, want)
	}
}

func TestNewStoreIsClosedToOthers(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new")
	if log := useOnDisk(t, dir, func(*Options) {}); strings.Contains(log, "other accounts") {
		t.Errorf("a new store logs:\n%s", log)
	}
	must(t, filepath.Walk(dir, func(name string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode()&0o027 != 0 {
			t.Errorf("%s has the mode %v", name, info.Mode())
		}
		return err
	}))
}

func TestExistingStoreIsClosedToOthersOnce(t *testing.T) {
	dir, logDir := t.TempDir(), t.TempDir()
	apart := func(o *Options) { o.CommitLogDirs = []string{logDir} }
	useOnDisk(t, dir, apart)
	must(t, os.Chmod(dir, 0o775))
	must(t, os.Chmod(logDir, 0o755))

	useOnDisk(t, dir, func(o *Options) { apart(o); o.ReadOnly = true })
	wantMode(t, dir, 0o775)

	if log := useOnDisk(t, dir, apart); !strings.Contains(log, "closed a directory to other accounts") {
		t.Errorf("the log does not say it:\n%s", log)
	}
	wantMode(t, dir, 0o770)
	wantMode(t, logDir, 0o750)

	must(t, os.Chmod(dir, 0o755))
	useOnDisk(t, dir, apart)
	wantMode(t, dir, 0o755)
}

func TestSharedDirectoryStaysOpen(t *testing.T) {
	dir := t.TempDir()
	useOnDisk(t, dir, func(*Options) {})
	must(t, os.Chmod(dir, 0o777|fs.ModeSticky))
	must(t, os.Chmod(filepath.Join(dir, "commitlog"), 0o755))
	useOnDisk(t, dir, func(*Options) {})
	wantMode(t, dir, 0o777|fs.ModeSticky)
	wantMode(t, filepath.Join(dir, "commitlog"), 0o750)
}
