package metadata

import (
	"errors"
	"fmt"
	"hash/maphash"
	"io/fs"
	"log/slog"
	"path/filepath"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// OpenOffsets reads consumerOffset.json in dir, the directory config of a store. Without that
// file it takes the offsets over from lmqConsumerOffset.json, which it never writes.
func OpenOffsets(fsys vfs.FS, dir string, logger *slog.Logger) (*Offsets, error) {
	o := newOffsets(fsys, dir, statefile.Offsets, logger)
	if err := load(&o.file, o.use); err != nil {
		return nil, err
	}
	var light file
	light.init(fsys, dir, statefile.LightOffsets, nil)
	if !o.file.missing {
		if _, err := fsys.Stat(light.Path); err == nil {
			o.file.warn("offsets of a broker with light queues are ignored in favour of this file", "ignored", light.Path)
		}
		return o, nil
	}
	err := load(&light, func(c offsetsContent) {
		o.use(c)
		o.file.missing = false
		o.file.warn("offsets are taken over from a broker with light queues", "from", light.Path)
	})
	if err != nil {
		return nil, err
	}
	return o, nil
}

// OpenLightOffsets is OpenOffsets for a broker with LMQs, which writes lmqConsumerOffset.json.
// RocketMQ reads only the file that its settings name, and so loses its offsets when they change.
// A consumerOffset.json is taken over if it is the newer file, and the first Save renames it.
func OpenLightOffsets(fsys vfs.FS, dir string, logger *slog.Logger) (*Offsets, error) {
	o := newOffsets(fsys, dir, statefile.LightOffsets, logger)
	o.light = true
	var plainFile file
	plainFile.init(fsys, dir, statefile.Offsets, logger)
	var light, plain offsetsContent
	err := errors.Join(load(&o.file, func(c offsetsContent) { light = c }), load(&plainFile, func(c offsetsContent) { plain = c }))
	if err != nil {
		return nil, err
	}
	if plainFile.missing {
		if !o.file.missing {
			o.use(light)
		}
		return o, nil
	}
	if o.file.missing || isNewer(&plainFile, plain, &o.file, light) {
		if err := plain.addLightGroups(light); err != nil {
			return nil, fmt.Errorf("%s with %s: %w", o.file.Path, plainFile.Path, err)
		}
		o.use(plain)
		o.file.logger.Info("offsets are taken over into the file of a broker with light queues", "file", o.file.Path, "from", plainFile.Path)
	} else {
		o.use(light)
		o.file.warn("older offsets are ignored in favour of this file", "ignored", plainFile.Path)
	}
	o.file.missing = false
	o.file.afterFirstWrite = func() error { return retirePlainOffsets(fsys, dir) }
	o.file.changes.Add(1)
	return o, nil
}

// addLightGroups adds the offsets of the groups of LMQs that c lacks. A Java broker that has run with LMQs
// switched off has written the plain file without them.
func (c *offsetsContent) addLightGroups(light offsetsContent) error {
	for p, queues := range light.pairs {
		if _, ok := c.pairs[p]; !ok && message.IsLight(p.group) {
			if err := c.set(p, queues); err != nil {
				return err
			}
		}
	}
	return nil
}

// isNewer reports whether the plain file was written after the light one. It prefers the times in
// the content, which survive a copy of the directory. Only RocketMQ 4 writes none, and a plain file
// of that version is from before LMQs were switched on.
func isNewer(plainFile *file, plain offsetsContent, lightFile *file, light offsetsContent) bool {
	if plain.version.Timestamp == 0 || light.version.Timestamp != 0 {
		return plain.version.Timestamp > light.version.Timestamp
	}
	p, _ := plainFile.FS.Stat(plainFile.Path) // a file of which only the backup is left counts as old
	l, _ := lightFile.FS.Stat(lightFile.Path)
	return p.ModTime >= l.ModTime
}

// retirePlainOffsets renames the plain file and its backup. A broker without LMQs
// would otherwise prefer their outdated offsets.
func retirePlainOffsets(fsys vfs.FS, dir string) error {
	for _, suffix := range []string{".bak", ""} {
		err := fsys.Rename(filepath.Join(dir, statefile.Offsets.Name+suffix), filepath.Join(dir, statefile.ReplacedOffsets.Name+suffix))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return fsys.SyncDir(dir)
}

func newOffsets(fsys vfs.FS, dir string, row *statefile.Row, logger *slog.Logger) *Offsets {
	o := &Offsets{seed: maphash.MakeSeed(), logEnd: func() int64 { return 0 }}
	o.file.init(fsys, dir, row, logger)
	o.clock.Store(new(servingClock))
	for i := range o.shards {
		o.shards[i].pairs = make(map[pair]*groupOffsets)
		for side := range sides {
			o.shards[i].lists[side] = make(map[string]*groupOffsets)
		}
	}
	o.version.Timestamp = nowMillis()
	return o
}

// use fills the empty table from a file.
func (o *Offsets) use(c offsetsContent) {
	for p, queues := range c.pairs {
		o.shard(p).addLocked(p, &groupOffsets{queues: queues})
	}
	o.size.Store(c.size)
	if len(c.absences) > 0 {
		o.SetAbsences(c.absences)
	}
	o.SetReadByApplications(c.applications)
	o.version, o.kept = c.version, c.kept
	for _, key := range c.negative {
		o.file.warn("negative offset is ignored, the group begins with the oldest message of that queue", "key", key)
	}
	for _, key := range sortedKeys(o.kept.unserved) {
		o.file.warn("offsets in the file belong to no topic and group", "key", key)
	}
}
