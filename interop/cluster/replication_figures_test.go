//go:build interop

package cluster

import (
	"errors"
	"flag"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

var measureReplication = flag.Int("replication-figures", 0, "measure replication with bodies of this many bytes")

const (
	measuredProducers = 64
	measuredMessages  = measuredProducers * 6000
)

// sendRate returns how many messages a second producers get confirmed over one connection.
func (h *logHolder) sendRate() float64 {
	h.sendUntilOK("", 1)
	client := remoting.NewClient(remoting.ClientOptions{Timeout: time.Minute})
	defer client.Close()
	req := remoting.NewRequest(remoting.ReqSendMessageV2, &remoting.SendMessageRequestV2{SendMessageRequest: *copiedHeader("")})
	req.Body = make([]byte, *measureReplication)
	var producers sync.WaitGroup
	began := time.Now()
	for range measuredProducers {
		producers.Go(func() {
			for range measuredMessages / measuredProducers {
				if resp, err := client.Invoke(h.t.Context(), h.broker, req); err != nil || resp.Err() != nil {
					h.t.Error(resp, err)
					return
				}
			}
		})
	}
	producers.Wait()
	return measuredMessages / time.Since(began).Seconds()
}

// timeToWrite returns how long the disk takes for a file of that size, sync included.
func timeToWrite(t *testing.T, size int64) time.Duration {
	began, block := time.Now(), make([]byte, 1<<20)
	f, err := os.Create(filepath.Join(t.TempDir(), "plain"))
	for ; size > 0 && err == nil; size -= int64(len(block)) {
		_, err = f.Write(block)
	}
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		t.Fatal(err)
	}
	return time.Since(began)
}

// stopAndCPU stops the broker and returns the CPU time of its whole run.
func (h *logHolder) stopAndCPU() (user, system time.Duration) {
	p := h.p
	h.stop(h.t)
	return p.cmd.ProcessState.UserTime(), p.cmd.ProcessState.SystemTime()
}

// TestReplicationFigures logs the rate of synchronous sends, and speed and cost of catching up.
func TestReplicationFigures(t *testing.T) {
	if *measureReplication == 0 {
		t.Skip("needs -replication-figures")
	}
	names := newNamesrv(t, gantry)
	names.start(t)
	set := map[string]string{"mappedFileSizeCommitLog": "1GiB"}
	master, slave := newLogHolder(t, gantry, names, set).runAs("ASYNC_MASTER"), newLogHolder(t, gantry, names, set)
	alone := master.sendRate()
	master.stop(t)
	size := master.runAs("SYNC_MASTER").figure("commitLogMaxOffset")
	disk := timeToWrite(t, size)

	slave.runAs("SLAVE")
	began := time.Now()
	for slave.figure("commitLogMaxOffset") < size && time.Since(began) < copyLimit {
		time.Sleep(10 * time.Millisecond)
	}
	copied := time.Since(began)
	user, system := slave.stopAndCPU()
	mb := float64(size) / 1e6
	t.Logf("catch-up: %.0f MB/s, with queues, index and sync %.0f MB/s; disk: %.0f MB/s", mb/copied.Seconds(), mb/time.Since(began).Seconds(), mb/disk.Seconds())
	t.Logf("slave CPU per message: %v user, %v system", user/measuredMessages, system/measuredMessages)

	slave.start(t)
	replicated := master.sendRate()
	t.Logf("%d producers: %.0f/s alone, %.0f/s with a synchronous slave (%.0f %%)", measuredProducers, alone, replicated, 100*replicated/alone)
}
