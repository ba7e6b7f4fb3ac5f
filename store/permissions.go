package store

import (
	"slices"

	"github.com/gantrymq/gantry/internal/vfs"
)

// closeToOthers keeps the other accounts of the machine out of a store that was made readable for all, as
// RocketMQ makes it. The directories of the commit log show whether that is still to do, so they are closed
// last. An operator who then opens the top directory again is obeyed.
func (s *Store) closeToOthers() {
	isOpen := func(dir string) bool { return vfs.IsOpenToOthers(s.opts.FS, dir) }
	if s.opts.ReadOnly || !slices.ContainsFunc(s.opts.CommitLogDirs, isOpen) {
		return
	}
	for _, dir := range slices.Concat([]string{s.dir}, s.opts.CommitLogDirs) {
		if !isOpen(dir) {
			continue
		}
		if err := vfs.CloseToOthers(dir); err != nil {
			s.opts.Logger.Warn("other accounts can read this directory; close it with chmod o-rwx as its owner", "dir", dir, "err", err)
		} else {
			s.opts.Logger.Info("closed a directory to other accounts; add those that must read it to its group", "dir", dir)
		}
	}
}
