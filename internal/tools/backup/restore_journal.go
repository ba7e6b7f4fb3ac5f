package backup

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"

	"github.com/gantrymq/gantry/internal/vfs"
)

const (
	journalFile    = "restore.journal"
	maxJournalSize = 1 << 30
)

// A journal says what the interrupted runs of a restore have done, so that the next one can continue.
// Each line has the hash of a key, a space and a value. The last line of a key counts.
//
// A lost or corrupt line only costs time: the log is compared with its checksums before it is
// kept, and a generation is read back. Its methods may be called concurrently.
type journal struct {
	earlier map[string]string // by hash
	file    vfs.File

	mu  sync.Mutex
	end int64
}

func openJournal(fsys vfs.FS, dir string) (*journal, error) {
	name := filepath.Join(dir, journalFile)
	data, err := vfs.ReadFile(fsys, name, maxJournalSize)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	j := new(journal)
	j.earlier, j.end = parseJournal(string(data))
	if j.file, _, err = openOrCreate(fsys, name); err != nil {
		return nil, err
	}
	if err := errors.Join(j.file.Truncate(j.end), fsys.SyncDir(dir)); err != nil {
		return nil, errors.Join(err, j.file.Close())
	}
	return j, nil
}

// parseJournal returns the values of the whole lines, and where those end.
func parseJournal(text string) (values map[string]string, end int64) {
	values, text = make(map[string]string), text[:strings.LastIndexByte(text, '\n')+1]
	for line := range strings.Lines(text) {
		hash, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		values[hash] = value
	}
	return values, int64(len(text))
}

func hashKey(key any) string {
	sum := sha256.Sum256(fmt.Append(nil, key))
	return hex.EncodeToString(sum[:16])
}

// get returns what an earlier run has noted for a key, or "".
func (j *journal) get(key any) string { return j.earlier[hashKey(key)] }

// note adds a line. It is durable after sync.
func (j *journal) note(key any, value string) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	n, err := j.file.WriteAt([]byte(hashKey(key)+" "+value+"\n"), j.end)
	j.end += int64(n)
	return err
}

func (j *journal) noteDurably(key any, value string) error {
	if err := j.note(key, value); err != nil {
		return err
	}
	return j.sync()
}

func (j *journal) sync() error { return j.file.Sync() }

func openOrCreate(fsys vfs.FS, name string) (f vfs.File, existed bool, err error) {
	if f, err = fsys.Open(name, vfs.ReadWrite); !errors.Is(err, fs.ErrNotExist) {
		return f, true, err
	}
	f, err = fsys.Create(name)
	return f, false, err
}
