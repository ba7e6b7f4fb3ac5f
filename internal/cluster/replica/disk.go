package replica

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/vfs"
)

// diskCheckInterval is the longest interval between two checks of the disk.
const diskCheckInterval = time.Second

var errDiskHangs = errors.New("the disk hangs: a write or a flush of the log takes more than twice haMaxTimeSlaveNotCatchup")

// Healthy returns why the broker cannot store messages, or nil.
func (n *Node) Healthy() error {
	if began := n.diskCheck.Load(); began != nil && time.Since(*began) > 2*settings.HAMaxLag.Of(n.env.Config().Settings) {
		return errDiskHangs
	}
	if err := n.promotionErr.Load(); err != nil {
		return *err
	}
	return n.env.Log.Failure()
}

// watchDisk lets Healthy detect a disk whose operations hang instead of failing. It
// flushes the log at intervals and publishes in n.diskCheck when the current check began.
//
// Flushing a log without new bytes causes no I/O. A promotion can hang on other files
// while the log is idle, so during a promotion the check also writes a small file.
func (n *Node) watchDisk(ctx context.Context) {
	sleep := func() bool {
		return base.Sleep(ctx, min(diskCheckInterval, settings.HAMaxLag.Of(n.env.Config().Settings)))
	}
	for sleep() {
		n.diskCheck.Store(new(time.Now()))
		_ = n.env.Log.Flush(ctx) // Failure reports an error that lasts
		if name := filepath.Join(n.env.Dir, "diskCheck"); n.promoting.Load() {
			_, _ = vfs.WriteFileAtomic(n.env.FS, name, []byte{0}), n.env.FS.Remove(name) // only the duration matters
		}
		for n.env.Log.Busy() && sleep() {
		}
		n.diskCheck.Store(nil)
	}
}
