package storetime

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

// state is the content of statefile.StoreTimes.
type state struct {
	Bounds    Bounds    `json:"bounds,omitempty"`
	Sightings sightings `json:"sightings,omitempty"`
	Ran       int64     `json:"ran,omitempty"` // as in a sighting, when the file was written
	// CRC is that of the file without it. A changed digit could make all messages expire.
	CRC uint32 `json:"crc,omitempty"`
}

func (s state) encode() []byte {
	s.CRC = 0
	data, _ := json.Marshal(s) // integers cannot fail
	s.CRC = crc32.ChecksumIEEE(data)
	data, _ = json.Marshal(s)
	return data
}

func decodeState(data []byte) (s state, err error) {
	if err := json.Unmarshal(data, &s); err != nil {
		return state{}, err
	}
	var sealed state
	if err := json.Unmarshal(s.encode(), &sealed); err != nil || sealed.CRC != s.CRC {
		return state{}, errors.New("its checksum is wrong")
	}
	return s, nil
}

// load reads the file of the store in dir. Without a file the state is empty.
func load(fsys vfs.FS, dir string) (s state, err error) {
	err = statefile.StoreTimes.In(fsys, dir).Read(nil, func(data []byte) (err error) {
		s, err = decodeState(data)
		return err
	})
	if err != nil {
		return state{}, fmt.Errorf("read %s: %w", statefile.StoreTimes.Rel(), err)
	}
	return s, nil
}

// save replaces the file. An empty state deletes it, which a full disk allows.
func save(fsys vfs.FS, dir string, s state) error {
	file := statefile.StoreTimes.In(fsys, dir)
	if len(s.Bounds) == 0 && len(s.Sightings) == 0 {
		return file.Remove()
	}
	return file.Save(s.encode())
}

// MayFall reports whether the store times may fall in the log of the store in dir. A record after
// corruption is then no leftover of an older log just because its time is earlier.
func MayFall(fsys vfs.FS, dir string) bool {
	// A slave or a restored store has the queue of the corrections before it has written the file.
	return slices.ContainsFunc([]string{statefile.StoreTimes.Rel(), "consumequeue/" + Topic}, func(name string) bool {
		_, err := fsys.Stat(filepath.Join(dir, name))
		return !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR)
	})
}
