package replica

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/vfs"
)

// crashFile is an empty file that makes the next start report MayLack. The store's own
// signs of a crash are not enough: any program that opens and closes it removes them.
func crashFile(dir string) string { return filepath.Join(dir, checkpoint.MayLackName) }

// NoteCrash makes the next Node in dir report MayLack.
func NoteCrash(fsys vfs.FS, dir string) error { return checkpoint.NoteMayLack(fsys, dir) }

// MayLack reports whether a crash may have cost the broker messages that it
// had acknowledged. That ends when it has caught up with a master or has become one.
func (n *Node) MayLack() bool { return n.crashed && !n.whole.Load() }

func (n *Node) hasCrashFile() bool {
	_, err := n.env.FS.Stat(crashFile(n.env.Dir))
	return err == nil
}

// loadCrash finds out whether the last run crashed, or ended before it had made up for a
// crash. A log that has shrunk since counts as a crash. So does an empty log with epochs,
// because its files may have been removed together with the checkpoint.
func (n *Node) loadCrash() {
	emptied := len(n.epochs.get()) > 0 && isEmpty(n.env.Log)
	n.crashed = n.hasCrashFile() || n.env.Crashed && !n.env.Log.SyncFlush() || n.env.Shrunk || emptied
}

// expectCrash keeps crashFile while a member of a group acknowledges bytes before they
// are flushed. A full disk must not keep consumers from their messages, so an error is only logged.
func (n *Node) expectCrash() {
	if err := n.saveCrash(n.env.InGroup && (n.MayLack() || !n.env.Log.SyncFlush())); err != nil {
		n.env.Logger.Warn("cannot update the note of a possible crash", "file", crashFile(n.env.Dir), "err", err)
	}
}

// saveCrash writes crashFile, or removes it once the log is flushed.
func (n *Node) saveCrash(mayLack bool) error {
	switch name := crashFile(n.env.Dir); {
	case mayLack == n.hasCrashFile():
		return nil
	case mayLack:
		return NoteCrash(n.env.FS, n.env.Dir)
	default:
		if err := n.env.Log.Flush(context.Background()); err != nil {
			return err
		}
		return errors.Join(n.env.FS.Remove(name), n.env.FS.SyncDir(filepath.Dir(name)))
	}
}
