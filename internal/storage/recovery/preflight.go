package recovery

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// preflight finds what would stop recovery halfway, while opening can still
// reject without having changed a byte. The costly checks run only for a store
// that is out of the ordinary.
func (p *Plan) preflight(ctx context.Context) error {
	if p.env.Lock == nil { // read-only, or a dry run: changes go to an overlay
		return nil
	}
	if err := p.checkWritable(); err != nil {
		return err
	}
	if err := p.checkReplayable(ctx); err != nil {
		return err
	}
	p.NeedsDryRun = p.mayBeObstructed()
	return nil
}

// checkWritable opens for writing the files that every store writes: the
// checkpoint and the end of the log. They may belong to another user.
func (p *Plan) checkWritable() error {
	names := []string{p.env.CheckpointPath}
	for _, f := range p.env.Log.Files() {
		inDir := func(dir string) bool { return filepath.Clean(dir) == filepath.Dir(f.Path) }
		hasEnd := f.Start <= p.tail.End && p.tail.End < f.End
		if hasEnd && !slices.ContainsFunc(p.env.ReadOnlyLogDirs, inDir) {
			names = append(names, f.Path)
		}
	}
	for _, name := range names {
		f, err := p.env.FS.Open(name, vfs.ReadWrite)
		if err == nil {
			err = f.Close()
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// checkReplayable reads the part of the log that replay needs and the search for
// the log's end has not read. There is one when queues or index were lost.
func (p *Plan) checkReplayable(ctx context.Context) error {
	if p.replayFrom >= p.checkFrom {
		return nil
	}
	opts := commitlog.ScanOptions{Progress: p.progress("checking the commit log")}
	// Only this CRC covers the fields that units and index entries are made from.
	opts.Check.PropertyCRC = p.env.Check.PropertyCRC || p.env.Check.RequirePropertyCRC
	at, err := p.env.Log.Scan(ctx, p.replayFrom, p.checkFrom, opts, func(*message.View) error { return nil })
	if errors.Is(err, base.ErrCorrupt) {
		err = fmt.Errorf("queues or index have to be rebuilt, but the commit log is corrupt at %d; repair the store: %w", at, err)
	}
	if err != nil {
		return &LogError{From: at, To: p.checkFrom, Err: err}
	}
	return nil
}

// mayBeObstructed reports whether a file stands where recovery may need a
// directory, or the reverse.
func (p *Plan) mayBeObstructed() bool {
	return p.hasStrayNames ||
		misshapen(p.env.FS, filepath.Join(p.env.Dir, "config"), 0) ||
		misshapen(p.env.FS, filepath.Join(p.env.Dir, quarantineDir), 0) ||
		misshapen(p.env.FS, filepath.Join(p.env.Dir, derive.QueueExtDir), 2)
}

// misshapen reports whether dir exists and is anything but depth levels of
// directories with files at the bottom.
func misshapen(fsys vfs.FS, dir string, depth int) bool {
	entries, err := fsys.List(dir)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	return slices.ContainsFunc(entries, func(e vfs.Entry) bool {
		if depth == 0 {
			return e.IsDir()
		}
		return misshapen(fsys, filepath.Join(dir, e.Name), depth-1)
	})
}
