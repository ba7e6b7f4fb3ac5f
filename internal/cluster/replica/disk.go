package replica

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs"
)

// diskCheckInterval is the longest pause between two checks of the disk.
const diskCheckInterval = time.Second

var errDiskHangs = errors.New("the disk hangs: a write or a flush of the log takes more than twice haMaxTimeSlaveNotCatchup")

// Healthy returns why the broker cannot store messages, or nil.
func (n *Node) Healthy() error {
	if began := n.diskCheck.Load(); began != nil && time.Since(*began) > 2*n.env.Config().MaxLag {
		return errDiskHangs
	}
	if err := n.cannotLead.Load(); err != nil {
		return *err
	}
	return n.env.Log.Failure()
}

// watchDisk lets Healthy notice a disk that neither answers nor fails. A log without new
// bytes causes no I/O, so during a promotion, which writes other files, it writes one too.
func (n *Node) watchDisk(ctx context.Context) {
	pause := func() bool { return base.Sleep(ctx, min(diskCheckInterval, n.env.Config().MaxLag)) }
	for pause() {
		n.diskCheck.Store(new(time.Now()))
		_ = n.env.Log.Flush(ctx) // Failure reports an error that lasts
		if name := filepath.Join(n.env.Dir, "diskCheck"); n.promoting.Load() {
			_, _ = vfs.WriteFileAtomic(n.env.FS, name, []byte{0}), n.env.FS.Remove(name) // only the time counts
		}
		for n.env.Log.Busy() && pause() {
		}
		n.diskCheck.Store(nil)
	}
}
