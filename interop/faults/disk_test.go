//go:build interop && linux

package faults

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/testkit/sim"
	"github.com/gantrymq/gantry/internal/vfs"
)

const diskSize = "size=512m"

func (m *machine) data() string { return filepath.Join(m.disk, "data") }

func (m *machine) Disk() (vfs.FS, string) { return vfs.OS(), m.data() }

func (m *machine) EmptyDisk() { must(m.t, os.RemoveAll(m.data())) }

// FillDisk shrinks the disk, which costs no memory, and fills the rest. It then lets the
// disk grow until it is used to some percent.
func (m *machine) FillDisk(percent int64) (undo func()) {
	resize := func(size string) error { return syscall.Mount("tmpfs", m.disk, "tmpfs", syscall.MS_REMOUNT, size) }
	var size int64
	// The kernel rejects a size that the server has outgrown meanwhile.
	err := error(syscall.EINVAL)
	for try := 0; errors.Is(err, syscall.EINVAL) && try < 100; try++ {
		usage, usageErr := vfs.OS().DiskUsage(m.disk)
		must(m.t, usageErr)
		size = usage.Used + (101-percent)<<20 // with a small remainder, a nearly full disk would soon be full
		err = resize(fmt.Sprint("size=", size))
	}
	must(m.t, err)
	ballast, err := os.Create(filepath.Join(m.disk, "ballast"))
	must(m.t, err)
	defer ballast.Close()
	for block := make([]byte, 64<<10); err == nil; {
		_, err = ballast.Write(block)
	}
	must(m.t, resize(fmt.Sprint("size=", size*100/percent)))
	return func() { must(m.t, errors.Join(os.Remove(ballast.Name()), resize(diskSize))) }
}

// CutPower kills a broker and zeroes some bytes at the end of its log. What the last checkpoint
// calls synced stays. Under SYNC_FLUSH more is synced than that, so the log stays whole.
func (m *machine) CutPower(r *rand.Rand) {
	m.Kill()
	starts := sim.LogFiles(m.Disk())
	if len(starts) == 0 || m.syncsAll {
		return
	}
	file, err := checkpoint.Open(vfs.OS(), filepath.Join(m.data(), checkpoint.FileName), nil)
	must(m.t, err)
	defer file.Close()
	synced := 0
	if _, ext := file.Load(); ext != nil {
		synced = int(ext.FlushedTo)
	}
	for _, start := range slices.Backward(starts) {
		name := sim.LogFile(m.data(), start)
		data, err := os.ReadFile(name)
		must(m.t, err)
		if end := len(bytes.TrimRight(data, "\x00")); end > 0 {
			clear(data[min(end, max(0, end-1-r.IntN(32<<10), synced-int(start))):])
			must(m.t, os.WriteFile(name, data, 0o600))
			return
		}
	}
}
