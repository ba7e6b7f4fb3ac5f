//go:build interop && linux

package takeover

import (
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/interop/artifacts"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

var largeDir = flag.String("large", "", "measure a large conversion in this `directory`, which needs 12 GB")

const (
	largeBody    = 1024
	largeBatch   = 250
	largeBatches = 2200 // for each queue
	memoryLimit  = 256 << 20
)

// largeSource lets a Java broker write the store, unless an earlier run has left it.
func largeSource(t *testing.T) string {
	dir := filepath.Join(*largeDir, "source")
	must(t, artifacts.Made(dir, func(dir string) error {
		b := newGroup(t, java4, dir, 1)[0]
		start(t, b)
		defer end(syscall.SIGTERM, b)
		bodies := make([]byte, largeBatch*largeBody)
		rand.NewChaCha8([32]byte{}).Read(bodies)
		await(t, "a leader", func() error {
			_, err := b.send("Probe", 0, message.BatchItem{Body: bodies[:1]})
			return err
		})
		return base.Parallel(t.Context(), 4, queues*largeBatches, func(_, n int) (err error) {
			items := make([]message.BatchItem, largeBatch)
			for i := range items {
				items[i] = message.BatchItem{Body: bodies[i*largeBody:][:largeBody], Properties: message.NewProperties(message.PropUniqKey, fmt.Sprintf("%032X", n*largeBatch+i))}
			}
			for range 5 { // a busy DLedger times out
				if _, err = b.send(loadTopic, int32(n%queues), items...); err == nil {
					break
				}
			}
			return err
		})
	}))
	return filepath.Join(dir, "n0")
}

// evict drops the files below dir from the page cache, and returns the bytes that they occupy.
func evict(t *testing.T, dir string) (size int64) {
	must(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		var stat unix.Stat_t
		must(t, f.Sync())
		must(t, unix.Fstat(int(f.Fd()), &stat))
		size += 512 * stat.Blocks
		return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
	}))
	return size
}

func TestLarge(t *testing.T) {
	if *largeDir == "" {
		t.Skip("needs -large DIR")
	}
	source := largeSource(t)
	scratch, err := os.MkdirTemp(*largeDir, "out-")
	must(t, err)
	defer os.RemoveAll(scratch)
	out := filepath.Join(scratch, "new")
	measure := func(t *testing.T, work func()) {
		must(t, os.RemoveAll(out))
		must(t, artifacts.Run(t.Context(), "", "sync", "-f", scratch))
		size, begin := float64(evict(t, source)), time.Now()
		work()
		took := time.Since(begin).Seconds()
		t.Logf("%.2f GB in %.1f s, %.0f MB/s", size/1e9, took, size/1e6/took)
	}
	t.Run("copy", func(t *testing.T) {
		measure(t, func() {
			must(t, artifacts.Run(t.Context(), "", "cp", "-a", "--reflink=never", source, out))
			must(t, artifacts.Run(t.Context(), "", "sync", "-f", out))
		})
	})
	t.Run("convert", func(t *testing.T) {
		var state *os.ProcessState
		measure(t, func() { _, state = convert(t, source, "--out", out) })
		peak := int64(state.SysUsage().(*syscall.Rusage).Maxrss) << 10
		t.Logf("peak RSS %d MiB, CPU %v user and %v system", peak>>20, state.UserTime(), state.SystemTime())
		if size := evict(t, filepath.Join(out, "commitlog")); peak > memoryLimit || size < 5e9 {
			t.Errorf("%d bytes of memory for a log of %d", peak, size)
		}
		b := newBroker(t, gantry, out)
		start(t, b)
		for queue := range int32(queues) {
			b.pull(t, loadTopic, queue, max(largeBatch*largeBatches, b.offset(t, remoting.ReqGetMaxOffset, loadTopic, queue))-1)
		}
	})
}
