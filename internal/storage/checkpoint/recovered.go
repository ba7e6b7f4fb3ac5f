package checkpoint

import (
	"encoding/json"
	"log/slog"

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
}

// Note saves e if the store in dir has consumers, unless an end before it is noted.
func (e RecoveredEnd) Note(fsys vfs.FS, dir string) error {
	if _, ok := offsetsSavedAt(fsys, dir); !ok {
		return nil
	}
	if noted, ok := ReadRecoveredEnd(fsys, dir, nil); ok && noted.At <= e.At {
		return nil
	}
	data, err := json.Marshal(e)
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

// OffsetsPredateRecovery reports whether no broker has saved consumer offsets since the end was noted.
// One that has, and has left the note, has corrected them by itself.
func OffsetsPredateRecovery(fsys vfs.FS, dir string) bool {
	note, err := fsys.Stat(statefile.RecoveredEnd.PathIn(dir))
	saved, _ := offsetsSavedAt(fsys, dir)
	return err == nil && saved <= note.ModTime
}

// offsetsSavedAt returns when consumer offsets were last saved, in ms, and whether there are any.
func offsetsSavedAt(fsys vfs.FS, dir string) (at int64, ok bool) {
	for _, row := range []*statefile.Row{statefile.Offsets, statefile.LightOffsets} {
		// A crash while they are saved can leave only the backup.
		for _, suffix := range []string{"", ".bak"} {
			if file, err := fsys.Stat(row.PathIn(dir) + suffix); err == nil {
				at, ok = max(at, file.ModTime), true
			}
		}
	}
	return at, ok
}
