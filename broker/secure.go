package broker

import (
	"errors"
	"slices"

	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/store"
)

// secureState calls statefile.File.Secure for the files in config/, after their last save by the broker.
// A failure is only logged, because the state itself has been saved.
func (b *Broker) secureState() {
	if b.opts.Store.ReadOnly {
		return
	}
	fsys, dir := b.opts.FS, b.opts.Dir
	rewrite := map[string]func() error{b.topics.Path(): b.topics.Rewrite, b.groups.Path(): b.groups.Rewrite, b.offsets.Path(): b.offsets.Rewrite}
	err := checkpoint.KeepRecoveredEnd(fsys, dir, func() (err error) {
		for _, row := range statefile.All {
			file := row.In(fsys, dir)
			// The time of the file of offsets that is not in use may decide one day which of the two counts.
			isUnused := (row == statefile.Offsets || row == statefile.LightOffsets) && file.Path != b.offsets.Path()
			if !row.Checksum || isUnused || row == statefile.RecoveredEnd || slices.Contains(statefile.OfStore, row) {
				continue
			}
			fileErr := file.Secure()
			if errors.Is(fileErr, store.ErrCorrupt) && rewrite[file.Path] != nil {
				b.log.Warn("a file has become corrupt while the broker ran, and is written again from memory", "err", fileErr)
				if fileErr = rewrite[file.Path](); fileErr == nil {
					fileErr = file.Secure()
				}
			}
			err = errors.Join(err, fileErr)
		}
		return err
	})
	if err != nil {
		b.log.Warn("cannot bring the checksums and the .bak files in config/ up to date", "err", err)
	}
}
