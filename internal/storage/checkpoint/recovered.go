package checkpoint

import (
	"encoding/json"
	"errors"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"math"
	"path/filepath"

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
	// IsClean says that there was no crash. The directory may be on an older snapshot of its volume all the same.
	IsClean bool `json:"clean,omitempty"`
	// Checkpoint is the change time of the checkpoint file after a clean stop, or 0. No program can give
	// that time to a copy of the file.
	Checkpoint int64 `json:"checkpoint,omitempty"`
}

// NoteRecoveredEnd saves the end after a crash if the store in dir has consumers. A noted end before it stays.
func NoteRecoveredEnd(fsys vfs.FS, dir string, at message.PhysicalOffset) error {
	return noteEnd(fsys, dir, RecoveredEnd{At: at})
}

// NoteCleanEnd is NoteRecoveredEnd after a clean stop.
func NoteCleanEnd(fsys vfs.FS, dir string, at message.PhysicalOffset) error {
	return noteEnd(fsys, dir, RecoveredEnd{At: at, IsClean: true, Checkpoint: changeTime(fsys, dir)})
}

// NoteStop prepares IsCopy, on a system that tells change times. Call it after the last write of the checkpoint.
func NoteStop(fsys vfs.FS, dir string, at message.PhysicalOffset) error {
	if changeTime(fsys, dir) == 0 {
		return nil
	}
	return NoteCleanEnd(fsys, dir, at)
}

// IsCopy reports whether the checkpoint is not the very file that the last clean stop has left. The original of a
// copied directory may have run on, and consumers may have read further there, so a copy counts as a crash.
func IsCopy(fsys vfs.FS, dir string) bool {
	noted, ok := ReadRecoveredEnd(fsys, dir, nil)
	return ok && noted.Checkpoint != 0 && noted.Checkpoint != changeTime(fsys, dir)
}

// changeTime returns that of the checkpoint file, or 0 if it is not known.
func changeTime(fsys vfs.FS, dir string) int64 {
	e, err := fsys.Stat(filepath.Join(dir, FileName))
	if err != nil {
		return 0
	}
	return e.Changed
}

func noteEnd(fsys vfs.FS, dir string, e RecoveredEnd) error {
	noted, ok := ReadRecoveredEnd(fsys, dir, nil)
	isCrashNoted := !noted.IsClean && statefile.RecoveredEnd.In(fsys, dir).Exists() // a corrupt note may be of a crash
	// Neither a clean stop nor a later end may replace the note of a crash. Consumers that are ahead of
	// that end would not be set back, and would skip messages.
	notedIsEarlier := ok && noted.At <= e.At
	if isCrashNoted && (e.IsClean || notedIsEarlier) {
		return nil
	}
	sum, hasConsumers, err := sumOfOffsets(fsys, dir)
	if err != nil || !hasConsumers {
		return err
	}
	e.Offsets = sum
	// With other offsets, a broker that does not know the note has served consumers since.
	if ok && noted.Offsets == sum {
		e.At = min(e.At, noted.At)
	}
	if ok && e == noted {
		return nil
	}
	return e.save(fsys, dir)
}

func (e RecoveredEnd) save(fsys vfs.FS, dir string) error {
	data, err := json.Marshal(e)
	if err != nil {
		return err
	}
	return statefile.RecoveredEnd.In(fsys, dir).Save(data)
}

// KeepRecoveredEnd calls change, which adds consumer offsets and corrects none. A noted end for which
// HasSameOffsets was true then stays so.
func KeepRecoveredEnd(fsys vfs.FS, dir string, change func() error) error {
	noted, ok := ReadRecoveredEnd(fsys, dir, nil)
	isCurrent := ok && noted.HasSameOffsets(fsys, dir)
	err := change()
	if err != nil || !isCurrent {
		return err
	}
	if noted.Offsets, _, err = sumOfOffsets(fsys, dir); err != nil {
		return err
	}
	return noted.save(fsys, dir)
}

// ReadRecoveredEnd returns the end that is noted in dir. It logs corruption.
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
