// Package rocksread lists the keys and values of a RocksDB database.
// It reads what RocketMQ's brokers write, and never changes a file.
// docs/internals/format/rocksdb.md describes the bytes.
//
// A scan merges the tables of a column family with the write-ahead logs. It holds the
// index and one block of each table that overlaps the current key, and a window of the
// logs, so its memory does not follow the size of the database.
//
// Damage is a *base.CorruptError with file and offset. A feature of RocksDB that this
// package does not read is named in an error that wraps base.ErrUnsupported.
//
// The package links compression modules, so the store must not import it.
package rocksread

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs"
)

// Default is the column family that every database has.
const Default = "default"

const (
	currentFile    = "CURRENT"
	manifestPrefix = "MANIFEST-"
	tableSuffix    = ".sst"
	logSuffix      = ".log"
)

// DB is a database as its manifest describes it. It holds no open file, and is safe for
// concurrent use.
type DB struct {
	fs  vfs.FS
	dir string
	manifest
	unlisted string   // a table that is newer than the manifest, if there is one
	logs     []uint64 // the numbers of the write-ahead logs, ascending
	window   int      // bytes of their entries that a scan holds at once
}

// Exists reports whether dir has files of a database, complete or not.
func Exists(fsys vfs.FS, dir string) (bool, error) {
	entries, err := fsys.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return slices.ContainsFunc(entries, func(e vfs.Entry) bool {
		return !e.IsDir() && (e.Name == currentFile || strings.HasPrefix(e.Name, manifestPrefix) || strings.HasSuffix(e.Name, tableSuffix))
	}), err
}

// Open reads the manifest of the database in dir. It takes no lock. While a broker runs, a
// scan may fail or give an older state, so a caller that needs all keys locks the store.
func Open(fsys vfs.FS, dir string) (*DB, error) {
	current := filepath.Join(dir, currentFile)
	text, err := vfs.ReadFile(fsys, current, 4096)
	if err != nil {
		return nil, missing(current, "it names the manifest", err)
	}
	name := strings.TrimSpace(string(text))
	if _, ok := parseFileName(name, manifestPrefix, ""); !ok {
		return nil, base.Corruptf(current, 0, "%.40q is not the name of a manifest", name)
	}
	db := &DB{fs: fsys, dir: dir, window: defaultWindow}
	name = filepath.Join(dir, name)
	if db.manifest, err = readManifest(fsys, name); err != nil {
		return nil, missing(name, currentFile+" names it", err)
	}
	if err := db.findLogs(); err != nil {
		return nil, err
	}
	return db, nil
}

// findLogs lists the write-ahead logs, and rejects a directory that would otherwise pass
// for an older state of the database.
//
// A table that is newer than the manifest is normal after a kill during a flush. But
// RocksDB deletes the flushed log only after the manifest lists the table, so without a
// log as old as the manifest, the manifest has lost its end.
func (db *DB) findLogs() error {
	entries, err := db.fs.List(db.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if n, ok := parseFileName(e.Name, "", logSuffix); ok {
			db.logs = append(db.logs, n)
		} else if n, ok := parseFileName(e.Name, "", tableSuffix); ok && n >= db.nextFile {
			db.unlisted = e.Name
		}
	}
	slices.Sort(db.logs)
	switch {
	case len(db.logs) == 0:
		return base.Corruptf(db.dir, 0, "the write-ahead log (NUMBER%s) is missing; it holds data, not text", logSuffix)
	case db.unlisted != "" && db.logs[0] >= db.nextFile:
		return db.lostEnd()
	}
	return nil
}

func (db *DB) lostEnd() error {
	return base.Corruptf(db.file, db.end, "the manifest ends before it lists the table %s", db.unlisted)
}

// CheckClosed fails if the manifest ends within the description of a table. Only a crash
// leaves that, so a caller that knows of a clean stop has found corruption. Open cannot tell if
// the database was written without its write-ahead log.
func (db *DB) CheckClosed() error {
	if db.torn && db.unlisted != "" {
		return db.lostEnd()
	}
	return nil
}

// Dir returns the directory of the database.
func (db *DB) Dir() string { return db.dir }

// Families returns the sorted names of the column families.
func (db *DB) Families() []string {
	var names []string
	for _, f := range db.families {
		names = append(names, f.name)
	}
	slices.Sort(names)
	return names
}

func (db *DB) fileName(number uint64, suffix string) string {
	return filepath.Join(db.dir, fmt.Sprintf("%06d%s", number, suffix))
}

func parseFileName(name, prefix, suffix string) (uint64, bool) {
	name, hasPrefix := strings.CutPrefix(name, prefix)
	name, hasSuffix := strings.CutSuffix(name, suffix)
	n, err := strconv.ParseUint(name, 10, 64)
	return n, hasPrefix && hasSuffix && err == nil
}
