//go:build interop && linux && (amd64 || arm64)

package cluster

import (
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/plugfs"
	"github.com/gantrymq/gantry/interop/artifacts"
)

// The test program also serves the file system of poweredDisks.
func init() { plugfs.Daemon() }

// poweredDiskSize leaves room for the files of a store with the default sizes. Unwritten blocks cost nothing.
const poweredDiskSize = 20 << 30

// poweredDisks are ext4 file systems on disks that share one power supply. Each disk is a loop device
// over a file of one plugfs. So a power loss takes the kernel's dirty pages, the open transactions of
// the journal, and what a disk has in its write cache, from all disks in the same moment.
type poweredDisks struct {
	t      *testing.T
	supply *plugfs.FS
	dirs   []string
}

func newPoweredDisks(t *testing.T, n int) *poweredDisks {
	supply, err := plugfs.Start(t.TempDir())
	d := &poweredDisks{t: t, supply: supply}
	d.check(err)
	t.Cleanup(func() { d.check(supply.Stop()) })
	for i := range n {
		d.dirs = append(d.dirs, t.TempDir())
		d.check(os.WriteFile(d.image(i), nil, 0o600))
		d.check(os.Truncate(d.image(i), poweredDiskSize))
		d.check(artifacts.Run(t.Context(), "", "mkfs.ext4", "-q", "-N", "20000", "-J", "size=32", "-E", "nodiscard,lazy_journal_init=1", d.image(i)))
	}
	images, err := os.Open(supply.Dir())
	d.check(err)
	defer images.Close()
	d.check(images.Sync()) // the disks themselves outlast a power loss
	d.mount()
	t.Cleanup(d.unmount)
	return d
}

func (d *poweredDisks) check(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *poweredDisks) image(i int) string { return filepath.Join(d.supply.Dir(), strconv.Itoa(i)) }

// mount replays the journals. The kernel frees each loop device when it is unmounted.
func (d *poweredDisks) mount() {
	for i, dir := range d.dirs {
		d.check(artifacts.Run(d.t.Context(), "", "mount", "-t", "ext4", "-o", "loop,noinit_itable,errors=continue", d.image(i), dir))
	}
}

func (d *poweredDisks) unmount() {
	for _, dir := range d.dirs {
		d.check(syscall.Unmount(dir, 0))
	}
}

// cutPower cuts the power while the servers run, calls kill to end them, and switches the disks on again.
// With keepsSome, the disks have written random blocks of their caches by then.
func (d *poweredDisks) cutPower(keepsSome bool, seed int64, kill func()) {
	policy := memfs.LoseUnsynced
	if keepsSome {
		policy = memfs.LoseRandomPages
	}
	d.check(d.supply.Pull(policy, seed))
	kill()
	d.unmount()
	d.check(d.supply.Plug())
	d.mount()
}
