// Package migrate brings a store directory to the one format that the rest of Gantry knows.
//
// The file config/format.json has the number of the format:
//
//	{"format":4}
//
// A directory without that file has format 1: it is new, or RocketMQ or a release up to 0.4.0 has written it.
// store.Open calls [Check] before it changes anything, and [Run] when recovery has ended. Every tool that reads
// a directory without opening its store calls Check too.
//
// To change the format, add a function to the table steps. It must keep these rules:
//
//   - It is harmless to repeat, also on a directory that has run in the new format since. A crash or a full disk
//     can keep the number from being saved, and an operator may remove the file.
//   - It saves what is new before it removes what is old, so that a crash at any write loses nothing.
//   - It writes nothing if it has nothing to convert, so that such a directory opens on a full disk.
//   - It changes nothing that recovery reads, because it runs after recovery.
//   - It saves consumer offsets inside [checkpoint.KeepRecoveredEnd]. Otherwise the broker would not correct them
//     after a crash.
//   - It uses only Env.FS, which is an overlay for a read-only store.
//   - It has its own types for the files that it changes. Those of the other packages follow later formats.
//
// What RocketMQ can leave in a directory is no matter for a step, because a Java broker may run there at any
// time and ignores the number. The readers check for that at every opening.
package migrate

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// A step converts a directory from the format before it.
type step struct {
	to  int
	run func(Env) error
	// removes has the files in config/ that the new format no longer has.
	removes []string
	// mayWait lets the store open without this step and the later ones while the disk is full. The next opening takes them.
	mayWait bool
}

// steps is ordered by format. docs/internals/format/README.md lists them for operators.
var steps = []step{
	{to: 2, run: mergeFirstOffsets, removes: []string{firstOffsetsFile}},
	{to: 3, run: pendingGroupsBecomeForks, removes: []string{absentGroupsFile, lostGroupsFile}},
	{to: 4, run: absentBytesBecomeAFork, mayWait: true},
	{to: 5, run: allowChecksums},
}

// allowChecksums converts nothing, because a state file gets its checksum when it is saved. The number keeps release 0.5.0
// away, which would save other content with the checksum that it has read.
func allowChecksums(Env) error { return nil }

// unnumbered is the format of a directory that has no number.
const unnumbered = 1

// Current returns the format that this release reads and writes.
func Current() int { return steps[len(steps)-1].to }

// Env is what the steps get from a store that has been recovered, and serves nobody yet.
type Env struct {
	FS     vfs.FS
	Dir    string
	Logger *slog.Logger

	// DispatchedTo is the position in the log up to which the queues have all records.
	DispatchedTo message.PhysicalOffset
	// These are the store's methods of the same names.
	QueueRange       func(topic string, queueID int32) (first, end message.QueueOffset, err error)
	PhysicalOffsetOf func(topic string, queueID int32, offset message.QueueOffset) (message.PhysicalOffset, error)
}

// Check fails for a directory that this release must leave alone. The error wraps base.ErrUnsupported if the
// format is a later one, and base.ErrCorrupt if the file has no number. The directory need not exist.
func Check(fsys vfs.FS, dir string) error {
	_, err := formatOf(fsys, dir)
	return err
}

// CheckContent is Check for the content of statefile.Format. The error calls that file name.
func CheckContent(name string, data []byte) error {
	_, err := parse(name, data)
	return err
}

// Run takes the steps that the directory lacks, and then saves its new number. After an error the store must not
// be used for writing.
func Run(env Env) error { return takeSteps(env, steps) }

func takeSteps(env Env, steps []step) error {
	from, err := formatOf(env.FS, env.Dir)
	if err != nil || from == Current() {
		return err
	}
	for _, s := range steps {
		if s.to <= from {
			continue
		}
		err := s.run(env)
		isFull := errors.Is(err, base.ErrDiskFull)
		switch {
		case isFull && s.mayWait:
			env.Logger.Warn("the disk is full, so the next start finishes the migration of the directory", "format", s.to, "err", err)
			return nil // the later steps rely on this one
		case isFull:
			return fmt.Errorf("migrate to format %d: %w; free some space, and start again", s.to, err)
		case err != nil:
			return fmt.Errorf("migrate to format %d: %w", s.to, err)
		}
	}
	if err := statefile.Format.In(env.FS, env.Dir).Save(fmt.Appendf(nil, "{\"format\":%d}\n", Current())); err != nil {
		env.Logger.Warn("cannot save the number of the directory's format; the next start tries again", "err", err)
	}
	return nil
}

// Removes reports whether a step takes over the file of this name in config/.
func Removes(name string) bool {
	return slices.ContainsFunc(steps, func(s step) bool { return slices.Contains(s.removes, name) })
}

func formatOf(fsys vfs.FS, dir string) (int, error) {
	file := statefile.Format.In(fsys, dir)
	data, err := readIfExists(fsys, file.Path)
	if err != nil {
		return 0, err
	}
	if data == nil {
		return unnumbered, nil
	}
	return parse(file.Path, data)
}

func parse(name string, data []byte) (int, error) {
	var content struct {
		Format int `json:"format"`
	}
	// The steps would be harmless, but the lost number may have been a later one.
	if json.Unmarshal(javajson.Text(data), &content) != nil || content.Format < unnumbered {
		return 0, fmt.Errorf("%w; %s", base.Corruptf(name, 0, "it has no format number"), statefile.Format.Text)
	}
	if content.Format > Current() {
		return 0, fmt.Errorf("%s: format %d is %w: a later release of Gantry has written it, and this one knows formats up to %d; "+
			"use that release, or restore a backup from before the upgrade", name, content.Format, base.ErrUnsupported, Current())
	}
	return content.Format, nil
}
