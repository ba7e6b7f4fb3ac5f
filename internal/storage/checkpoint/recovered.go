package checkpoint

import (
	"encoding/json"
	"errors"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"math"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// A RecoveredEnd is where the log ended after a crash. Consumers may have read further, and their saved
// offsets may say so. A tool or a failed start can add messages and remove the abort file, and the
// broker would then let consumers skip those. So the end stays in statefile.RecoveredEnd until a broker
// has dealt with it.
type RecoveredEnd struct {
	At message.PhysicalOffset `json:"at"`
	// Offsets is the checksum of the consumer offsets that the crash has left.
	Offsets uint32 `json:"offsets"`
}

// NoteRecoveredEnd saves an end if the store in dir has consumers, unless an end before it is noted.
func NoteRecoveredEnd(fsys vfs.FS, dir string, at message.PhysicalOffset) error {
	if noted, ok := ReadRecoveredEnd(fsys, dir, nil); ok && noted.At <= at {
		return nil
	}
	sum, hasConsumers, err := sumOfOffsets(fsys, dir)
	if err != nil || !hasConsumers {
		return err
	}
	data, err := json.Marshal(RecoveredEnd{at, sum})
	if err != nil {
		return err
	}
	return statefile.RecoveredEnd.In(fsys, dir).Save(data)
}

// ReadRecoveredEnd returns the end that is noted in dir. It logs damage.
func ReadRecoveredEnd(fsys vfs.FS, dir string, log *slog.Logger) (e RecoveredEnd, ok bool) {
	file := statefile.RecoveredEnd.In(fsys, dir)
	_ = file.Read(log, func(data []byte) error { return json.Unmarshal(data, &e) })
	return e, !file.IsMissing() && !file.Damaged
}

// HasSameOffsets reports whether no broker has saved other consumer offsets since e was noted. One
// that has, and has left the note, has corrected them by itself.
func (e RecoveredEnd) HasSameOffsets(fsys vfs.FS, dir string) bool {
	sum, _, err := sumOfOffsets(fsys, dir)
	return err == nil && sum == e.Offsets
}

// sumOfOffsets returns the checksum of the saved consumer offsets, and whether there are any.
func sumOfOffsets(fsys vfs.FS, dir string) (sum uint32, exists bool, _ error) {
	fsys = vfs.Patient(fsys, nil) // an error counts as other offsets
	for _, row := range []*statefile.Row{statefile.Offsets, statefile.LightOffsets} {
		data, err := vfs.ReadFile(fsys, row.PathIn(dir), math.MaxInt32)
		if errors.Is(err, fs.ErrNotExist) { // a crash while they are saved can leave only the backup
			data, err = vfs.ReadFile(fsys, row.PathIn(dir)+".bak", math.MaxInt32)
		}
		if err == nil {
			sum, exists = crc32.Update(sum, crc32.IEEETable, data), true
		} else if !errors.Is(err, fs.ErrNotExist) {
			return 0, false, err
		}
	}
	return sum, exists, nil
}
