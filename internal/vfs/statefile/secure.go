package statefile

import (
	"bytes"
	"errors"
	"io/fs"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/jsonscan"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
)

// OfStore has the rows with a checksum whose files the store saves, and secures when it is closed. A broker secures the others.
var OfStore = []*Row{Removals, Purges, DelayOffsets, QueueEnds}

// Secure prepares a file with a checksum for corruption, when nobody saves it any more. A file that RocketMQ or a
// person has saved gets its checksum. The .bak of a Rotated file gets the same content, because the previous
// content would stand in without the last change, such as a seek or a longer retention.
//
// Secure leaves a corrupt file and its .bak alone, and returns an error that wraps base.ErrCorrupt.
func (f *File) Secure() error {
	data, err := vfs.ReadFile(f.FS, f.Path, javajson.MaxSize)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	content, hasChecksum, err := javajson.Verify(data)
	if err == nil && !hasChecksum {
		_, err = jsonscan.Value(content)
	}
	if err != nil {
		return base.Corruptf(f.Path, 0, "%v", err)
	}
	if !hasChecksum {
		data = javajson.AddChecksum(content)
		if err := vfs.WriteFileAtomic(f.writingFS(), f.Path, data); err != nil {
			return err
		}
	}
	if f.row.Method == Atomic {
		return nil
	}
	if backup, err := vfs.ReadFile(f.FS, f.Path+".bak", javajson.MaxSize); err == nil && bytes.Equal(backup, data) {
		return nil
	}
	return vfs.WriteFileAtomic(f.writingFS(), f.Path+".bak", data)
}

// ReplaceMismatches puts an intact .bak in the place of each file in the store in dir that does not match its checksum.
// It is for a new store that a tool has made from a copy, so the corrupt file is not kept.
func ReplaceMismatches(fsys vfs.FS, dir string) error {
	for _, row := range All {
		f := row.In(fsys, dir)
		if !row.Checksum || vfs.IsMissing(fsys, f.Path+".bak") {
			continue
		}
		used, cause, _ := javajson.Load(fsys, f.Path, func(struct{}) {}) // the tool's check reports what stays corrupt
		if used == "" || !errors.Is(cause, javajson.ErrChecksum) {
			continue
		}
		backup, err := vfs.ReadFile(fsys, used, javajson.MaxSize)
		if err == nil {
			err = vfs.WriteFileAtomic(f.writingFS(), f.Path, backup)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
