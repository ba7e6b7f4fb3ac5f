//go:build interop && linux

package takeover

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/gantrymq/gantry/interop/artifacts"
	"github.com/gantrymq/gantry/interop/cgroup"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A Java broker writes queues into RocksDB. Its store is converted under a cgroup's limit at
// two sizes, of which the larger is more than twice the limit.
func TestMemoryOfRocksDBConversion(t *testing.T) {
	const (
		batch        = 1000
		small, large = 400_000, 2_400_000 // messages
		mostGrowth   = 32 << 20           // 16 bytes for each further message
	)
	// The conversion builds the index, whatever the source had.
	b := newBroker(t, java5, filepath.Join(t.TempDir(), "store"), "storeType=defaultRocksDB", "mappedFileSizeCommitLog=33554432", "messageIndexEnable=false")
	start(t, b)
	sent, body := 0, make([]byte, 100)
	fill := func(total int) {
		for items := make([]message.BatchItem, batch); sent < total; sent += batch {
			for i := range items {
				items[i] = message.BatchItem{Body: body, Properties: message.NewProperties(message.PropUniqKey, fmt.Sprintf("%032X", sent+i))}
			}
			await(t, "a send", func() error {
				_, err := b.send(loadTopic, int32(sent/batch%queues), items...)
				return err
			})
		}
	}
	fill(small)
	// A copy of a stopped process's store is what a kill would leave.
	early := filepath.Join(t.TempDir(), "store")
	must(t, b.cmd.Process.Signal(syscall.SIGSTOP))
	must(t, artifacts.Run(t.Context(), "", "cp", "-a", b.store, early))
	must(t, b.cmd.Process.Signal(syscall.SIGCONT))
	fill(large)
	await(t, "the queues", func() error {
		if end := b.offset(t, remoting.ReqGetMaxOffset, loadTopic, queues-1); end < large/queues {
			return fmt.Errorf("the last ends at %d", end)
		}
		return nil
	})
	end(syscall.SIGTERM, b)

	_, before := convertUnderLimit(t, early)
	out, after := convertUnderLimit(t, b.store)
	t.Logf("anonymous memory: %d MiB for %d messages, %d MiB for %d", before>>20, small, after>>20, large)
	if after > before+mostGrowth || after > memoryLimit {
		t.Error("the memory grows with the store")
	}
	served := newBroker(t, gantry, out)
	start(t, served)
	for queue := range int32(queues) {
		served.pull(t, loadTopic, queue, large/queues-1)
	}
}

// convertUnderLimit returns the new store and the peak of anonymous memory.
func convertUnderLimit(t *testing.T, source string) (out string, peak int64) {
	out = filepath.Join(t.TempDir(), "new")
	evict(t, source) // only pages that the conversion reads itself count against its limit
	args, _ := cgroup.Limit(t, memoryLimit, []string{os.Getenv(binaryEnv), "store", "convert", source, "--out", out})
	var output bytes.Buffer
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = &output, &output
	must(t, cmd.Start())
	var watched atomic.Int64
	ended := make(chan struct{})
	go cgroup.WatchPeak(cmd.Process.Pid, ended, &watched)
	err := cmd.Wait()
	close(ended)
	t.Logf("%s", &output)
	must(t, err)
	return out, watched.Load()
}
