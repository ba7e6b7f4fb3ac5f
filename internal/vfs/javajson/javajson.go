// Package javajson loads and saves RocketMQ's configuration files. They are JSON
// in the dialect of package jsonscan, and each has its previous content in a .bak.
// Gantry adds a checksum that RocketMQ ignores; see checksum.go.
package javajson

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"unicode/utf16"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/jsonscan"
	"github.com/gantrymq/gantry/internal/vfs"
)

// MaxSize is the largest file that Load reads, in bytes. The largest genuine
// ones, offsets of 100 000 queues, are some 10 MB.
const MaxSize = 256 << 20

// Unmarshal decodes data, in the dialect or in plain JSON, into v. Numbers
// meant for interface values become json.Number.
func Unmarshal(data []byte, v any) error {
	std, err := jsonscan.Normalize(data)
	if err != nil {
		return err
	}
	dec := json.NewDecoder(bytes.NewReader(std))
	dec.UseNumber()
	return dec.Decode(v)
}

// Text returns a file as UTF-8 without a byte order mark, since an operator may have edited it on
// Windows. It does the job of human.Text for the store, which links no module for that.
func Text(data []byte) []byte {
	var order binary.ByteOrder
	switch {
	case bytes.HasPrefix(data, []byte{0xFF, 0xFE}):
		order = binary.LittleEndian
	case bytes.HasPrefix(data, []byte{0xFE, 0xFF}):
		order = binary.BigEndian
	default:
		return bytes.TrimPrefix(data, []byte("\ufeff"))
	}
	units := make([]uint16, len(data)/2-1)
	_, _ = binary.Decode(data[2:], order, units) // data has that many
	return []byte(string(utf16.Decode(units)))
}

// Load decodes name, or name+".bak" when name is missing, empty or corrupt, and
// calls use with the first that decodes whole. A byte order mark is allowed. A file that
// does not match its checksum is corrupt, and use does not get the checksum.
//
// used is the file that was decoded; it is "" with a nil error when neither
// exists. When it is the .bak, cause says what is wrong with the main file, or is
// nil if that is missing. err names the files that exist but cannot be used.
func Load[T any](fsys vfs.FS, name string, use func(T)) (used string, cause, err error) {
	for _, n := range []string{name, name + ".bak"} {
		data, rerr := vfs.ReadFile(fsys, n, MaxSize)
		data, _, checksumErr := Verify(data)
		switch {
		case errors.Is(rerr, fs.ErrNotExist):
			continue
		case base.IsShortage(rerr): // the .bak is older than a file that may be good
			return "", nil, rerr
		case rerr != nil:
			cause = errors.Join(cause, rerr)
			continue
		case checksumErr != nil:
			cause = errors.Join(cause, &base.CorruptError{File: n, Reason: "not what was saved", Err: checksumErr})
			continue
		case len(bytes.TrimSpace(data)) == 0:
			cause = errors.Join(cause, fmt.Errorf("%s: empty", n))
			continue
		}
		var v T
		if uerr := Unmarshal(data, &v); uerr != nil {
			cause = errors.Join(cause, base.Corruptf(n, 0, "not the expected JSON: %v", uerr))
			continue
		}
		use(v)
		return n, cause, nil
	}
	return "", nil, cause
}

// Save replaces name by data so that every crash leaves the old or the new
// content: the new one is written to name+".tmp" and synced, the current file
// becomes name+".bak", the new one takes its place, and the directory is
// synced. Between the two renames only the .bak exists, which Load accepts, as
// Java does.
func Save(fsys vfs.FS, name string, data []byte) error {
	tmp := name + ".tmp"
	if err := fsys.Remove(tmp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := fsys.Create(tmp)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, 0)
	if err == nil {
		err = f.Sync() // step: sync-before-rename
	}
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", tmp, err)
	}
	if err := fsys.Rename(name, name+".bak"); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := fsys.Rename(tmp, name); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(name))
}

// A Saver saves one file that may be corrupted. It is for one goroutine at a time.
type Saver struct {
	// Damaged says that the file could not be used when it was loaded.
	Damaged bool
}

// Save replaces name as the func Save does, but first renames a corrupt file to
// name+".damaged". As the .bak it would replace the only good copy, and a crash
// could leave nothing readable.
func (s *Saver) Save(fsys vfs.FS, name string, data []byte) error {
	if s.Damaged {
		if err := fsys.Rename(name, name+".damaged"); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := fsys.SyncDir(filepath.Dir(name)); err != nil {
			return err
		}
		s.Damaged = false
	}
	return Save(fsys, name, data)
}
