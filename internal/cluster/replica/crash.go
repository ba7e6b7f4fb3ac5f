package replica

import (
	"context"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

// crashFile returns an empty marker file that makes MayLack true after the
// next startup. The store's abort file is not enough for that: any program that opens and
// closes the store, such as an offline tool, removes it.
func (n *Node) crashFile() *statefile.File { return statefile.MayLack.In(n.env.FS, n.env.Dir) }

// NoteCrash makes the next Node in dir report MayLack.
func NoteCrash(fsys vfs.FS, dir string) error { return statefile.MayLack.In(fsys, dir).Save(nil) }

// MayLack reports whether the log may lack messages that this broker acknowledged before
// a crash. It becomes false when the node has caught up with a master or has become one.
func (n *Node) MayLack() bool { return n.crashed && !n.caughtUp.Load() }

// loadCrash sets n.crashed if the log may have lost acknowledged bytes before this run:
//   - the marker file exists, so the last run crashed or had not yet caught up after a
//     crash;
//   - the store was not closed cleanly and flushes asynchronously, or a Java broker has
//     written it, whose flush mode is unknown;
//   - the log is shorter than the store's checkpoint says;
//   - the log is empty although there are epochs, so its files may have been deleted
//     together with the checkpoint.
func (n *Node) loadCrash() {
	emptied := len(n.epochs.get()) > 0 && isEmpty(n.env.Log)
	mayHaveLostUnflushed := n.env.Crashed && (n.env.FromJava || !n.env.Log.SyncFlush())
	n.crashed = n.crashFile().Exists() || mayHaveLostUnflushed || n.env.Shrunk || emptied
}

// updateCrashFile writes the marker file in advance if a crash from now on could lose
// acknowledged bytes, that is, on a member of a group under ASYNC_FLUSH. It also keeps
// the file while MayLack holds, and removes it otherwise. An error is only logged, so
// that a broker with a full disk still starts and serves consumers.
func (n *Node) updateCrashFile() {
	needsMarker := n.env.InGroup && (n.MayLack() || !n.env.Log.SyncFlush())
	if err := n.saveCrash(needsMarker); err != nil {
		n.env.Logger.Warn("cannot update the crash marker file", "file", n.crashFile().Path, "err", err)
	}
}

// saveCrash creates the marker file if mayLack is set. Otherwise it flushes the log and
// then removes the file.
func (n *Node) saveCrash(mayLack bool) error {
	switch {
	case mayLack == n.crashFile().Exists():
		return nil
	case mayLack:
		return NoteCrash(n.env.FS, n.env.Dir)
	default:
		if err := n.env.Log.Flush(context.Background()); err != nil {
			return err
		}
		return n.crashFile().Remove()
	}
}
