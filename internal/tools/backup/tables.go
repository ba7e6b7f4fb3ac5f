package backup

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"strings"

	"github.com/gantrymq/gantry/internal/base/jsonscan"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

const (
	bakSuffix = ".bak"

	// After strictSnapshots attempts to find a moment at which no table changes, only the removals must be unchanged.
	strictSnapshots = 4
	maxSnapshots    = 20
)

// restoredMark is the content of statefile.Restored.
type restoredMark struct {
	archive.Restore
	LogEnd int64 `json:"logEnd"`
	// ID is the same in all stores that were restored to one moment of one backup.
	ID string `json:"id"`
	// Newest is the id of the restore point that was the newest of the backup during the restore.
	Newest string `json:"newest,omitempty"`
}

// readRestoredMark returns the mark of the store in dir, or the zero value if it was not restored.
func readRestoredMark(fsys vfs.FS, dir string) (mark restoredMark, err error) {
	data, err := statefile.Restored.In(fsys, dir).Bytes()
	if data == nil && err == nil {
		return mark, nil
	}
	if json.Unmarshal(data, &mark) != nil || mark.ID == "" {
		mark = restoredMark{ID: "unknown"} // a corrupt mark still protects the original's backup
	}
	return mark, err
}

func isTableName(name string) bool {
	return filepath.IsLocal(name) && name != "." && !strings.ContainsAny(name, "/\\\x00")
}

func newTable(name string, content []byte) Table {
	sum := sha256.Sum256(content)
	return Table{Name: name, Length: int64(len(content)), SHA256: hex.EncodeToString(sum[:]), content: content}
}

// snapshotTables returns the tables of the store in dir as they were at a moment when it called now.
// Those that head has too keep their frames; the others have their content. head may be nil.
func snapshotTables(fsys vfs.FS, dir string, head *Point, now func() error) ([]Table, error) {
	dir = filepath.Join(dir, statefile.Dir)
	for attempt := range maxSnapshots {
		var before, after []Table
		removed, err := hashFile(fsys, filepath.Join(dir, statefile.Removals.Name))
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			before, err = readTables(fsys, dir, head)
		}
		if err == nil {
			if err := now(); err != nil {
				return nil, err
			}
			after, err = readTables(fsys, dir, &Point{Tables: before})
		}
		switch first, second := hashes(before), hashes(after); {
		case errors.Is(err, fs.ErrNotExist): // a file is being replaced
		case err != nil:
			return nil, err
		case maps.Equal(first, second), attempt >= strictSnapshots && second[statefile.Removals.Name] == removed && second[statefile.Removals.Name+bakSuffix] == "":
			return before, nil
		}
	}
	return nil, errors.New("the files in " + dir + " change all the time; try again later")
}

func hashes(tables []Table) map[string]string {
	m := make(map[string]string, len(tables))
	for _, t := range tables {
		m[t.Name] = t.SHA256
	}
	return m
}

// readTables reads the files in the directory config. It keeps in memory only those that differ from known.
func readTables(fsys vfs.FS, dir string, known *Point) (tables []Table, err error) {
	entries, err := fsys.List(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	hidden := !isOpenToAll(fsys, dir) || !isOpenToAll(fsys, filepath.Dir(dir))
	usable := make(map[string]bool) // the files that need no .bak, which comes later in the list
	for _, e := range entries {
		main, isBak := strings.CutSuffix(e.Name, bakSuffix)
		ext := path.Ext(e.Name)
		isLeft := main == catalogFile || statefile.Of(main).Backup == statefile.Left
		if !isFile(fsys, dir, e) || !isTableName(e.Name) || ext == ".tmp" || ext == ".damaged" || isLeft || isBak && usable[main] {
			continue
		}
		t, changed, err := readTable(fsys, dir, e.Name, known)
		if err != nil {
			return nil, err
		}
		if changed {
			usable[e.Name] = ext != ".json" || isIntactJSON(t.content)
		} else {
			usable[e.Name] = known.table(e.Name+bakSuffix) == nil
		}
		t.Private = hidden || !e.IsRegular() || e.Mode.Perm()&0o004 == 0
		tables = append(tables, t)
	}
	return tables, nil
}

// isOpenToAll reports whether everybody may reach the files in a directory.
func isOpenToAll(fsys vfs.FS, dir string) bool {
	e, err := fsys.Stat(dir + string(filepath.Separator) + ".") // the dot follows a symbolic link
	return err == nil && e.Mode.Perm()&0o001 != 0
}

// isFile reports whether an entry is a file, or a link to something that is no directory.
func isFile(fsys vfs.FS, dir string, e vfs.Entry) bool {
	if e.Mode&fs.ModeSymlink == 0 {
		return e.IsRegular()
	}
	_, err := fsys.List(filepath.Join(dir, e.Name))
	return err != nil && !errors.Is(err, fs.ErrNotExist)
}

// isIntactJSON reports whether a table is well-formed, and matches its checksum if it has one.
func isIntactJSON(content []byte) bool {
	content, _, err := javajson.Verify(content)
	if err != nil {
		return false
	}
	std, err := jsonscan.Normalize(content)
	return err == nil && len(std) > 0
}

func readTable(fsys vfs.FS, dir, name string, known *Point) (_ Table, changed bool, err error) {
	file := filepath.Join(dir, name)
	if old := known.table(name); old != nil {
		if sum, err := hashFile(fsys, file); err != nil || sum == old.SHA256 {
			return *old, false, err
		}
	}
	content, err := vfs.ReadFile(fsys, file, maxTableSize)
	return newTable(name, content), true, err
}

func hashFile(fsys vfs.FS, name string) (string, error) {
	f, err := fsys.Open(name, vfs.ReadOnly)
	if err != nil {
		return "", err
	}
	defer f.Close()
	h := sha256.New()
	_, err = io.Copy(h, io.NewSectionReader(f, 0, maxTableSize+1))
	return hex.EncodeToString(h.Sum(nil)), err
}
