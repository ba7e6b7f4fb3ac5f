package metadata

import (
	"bytes"
	"slices"

	"github.com/gantrymq/gantry/internal/base/jsonscan"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
)

// sectorSize is what a disk writes whole or not at all.
const sectorSize = 512

// room is a run of blanks behind the last member of an object in a JSON file. New
// members overwrite the blanks. Each begins with its comma and lies within one sector,
// so the file is valid JSON whichever sectors a crash keeps.
type room struct {
	from, to int // the blanks that are left
	fileSize int
}

// newRoom returns the room of size bytes that follows the first at bytes of a content. In the file, the
// checksum comes before both.
func newRoom(at, size, contentSize int) room {
	at += javajson.ChecksumSize
	return room{from: at, to: at + size, fileSize: contentSize + javajson.ChecksumSize}
}

// roomMember returns the member for a new topic or group. It has a checksum of its own, because that of the file stays.
func roomMember(name string, entry []byte) []byte {
	return slices.Concat(jsonscan.AppendQuoted([]byte{','}, name), []byte{':'}, javajson.AddEntryChecksum(name, entry))
}

func blanks(n int) []byte { return bytes.Repeat([]byte{' '}, n) }

// place appends a member to text, which will be written at r.from. ok is false if
// the member does not fit.
func (r *room) place(text, member []byte) (_ []byte, ok bool) {
	if left := sectorSize - (r.from+len(text))%sectorSize; len(member) > left {
		text = append(text, blanks(left)...)
	}
	text = append(text, member...)
	return text, len(member) <= sectorSize && r.from+len(text) <= r.to
}

// fill writes text from place into the file and reports whether it is durable. If it
// is not, the caller must replace the file.
func (r *room) fill(fsys vfs.FS, path string, text []byte) bool {
	f, err := fsys.Open(path, vfs.ReadWrite)
	if err != nil {
		return false
	}
	defer f.Close() // Sync reports lost writes.
	if !r.isIn(f, len(text)) {
		return false
	}
	if _, err := f.WriteAt(text, int64(r.from)); err != nil {
		return false
	}
	r.from += len(text)
	return f.Sync() == nil
}

// isIn reports whether f still has n bytes of the room. An administrator may have
// edited or replaced the file.
func (r *room) isIn(f vfs.File, n int) bool {
	if size, err := f.Size(); err != nil || size != int64(r.fileSize) {
		return false
	}
	found := make([]byte, 1+n)
	_, err := f.ReadAt(found, int64(r.from-1))
	return err == nil && found[0] == '}' && bytes.Equal(found[1:], blanks(n))
}
