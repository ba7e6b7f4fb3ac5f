package compat_test

import (
	"os"
	"path/filepath"
	"testing"
)

// checkKept serves a directory whose first messages are only in its archive, and reads them as
// clients do. kept has the bodies of the topic Kept.
func (r recorded) checkKept(t *testing.T, name string, kept ...string) {
	t.Helper()
	if _, err := os.Stat(filepath.Join(r.dir(name), "commitlog", "00000000000000000000")); err == nil {
		t.Fatalf("%s has its first log file, so nothing is read from the archive", name)
	}
	s := newMachine().serve(t, r.flags(name)...)
	s.receives(t, kept, "receive", "Kept")
	s.receives(t, kept[1:], "receive", "Kept", "--group", "keeping")
	s.receives(t, []string{"newest"}, "receive", "Prices")
	if found := decodeLines[any](t, s.ask(t, "query", "Kept", "kept", "--json")); len(found) != len(kept) {
		t.Errorf("found %d messages by their key, want %d", len(found), len(kept))
	}
	s.stop()
	s.run(t, "archive", "verify", r.dir(name))
}

// restore checks the backup, and restores its newest copy as a directory of this name.
func (r recorded) restore(t *testing.T, name string) {
	t.Helper()
	m := newMachine()
	m.run(t, "store", "backups", "check", r.dir("backup"))
	m.run(t, "store", "restore", r.dir("backup"), "--out", r.dir(name), "--config", r.dir("broker.conf"))
}

func TestArchive(t *testing.T) {
	since(t, "a6646012", func(t *testing.T, r recorded) {
		r.checkWhole(t, "archived")
		r.checkExport(t, "archive", newMachine().run(t, "archive", "export", r.dir("archived")))
		r.checkKept(t, "archived", "1", "2", "3", "4")
	})
}

// The backup alone is enough: the directory that it was made of is gone, with its archive.
func TestBackupIsRestored(t *testing.T) {
	since(t, "a6646012", func(t *testing.T, r recorded) {
		if err := os.RemoveAll(r.dir("archived")); err != nil {
			t.Fatal(err)
		}
		r.restore(t, "archived")
		r.checkWhole(t, "archived")
		r.checkKept(t, "archived", "1", "2", "3", "4")
	})
}

// An upgraded broker adds its copies to the backup that the release has begun.
func TestBackupIsContinued(t *testing.T) {
	since(t, "a6646012", func(t *testing.T, r recorded) {
		s := newMachine().serve(t, r.flags("archived", "--set", "backupLocation="+r.dir("backup"))...)
		s.ask(t, "send", "Kept", "--key", "kept", "--body", "5")
		s.stop()
		r.restore(t, "restored")
		r.checkKept(t, "restored", "1", "2", "3", "4", "5")
	})
}
