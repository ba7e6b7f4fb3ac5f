//go:build interop

package cluster

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/cli/bench"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

var replicatedBody = flag.Int("replication-body", 128, "bytes of a body in BenchmarkReplication")

const (
	measuredProducers = 64
	measuredMessages  = measuredProducers * 2000 // in each round of sends
	measuredRounds    = 5
	backlogSize       = 512 << 20
)

// sendRate returns how many messages a second producers get confirmed over one connection.
func (h *logHolder) sendRate() float64 {
	h.sendUntilOK("", 1)
	client := remoting.NewClient(remoting.ClientOptions{Timeout: time.Minute})
	defer client.Close()
	req := remoting.NewRequest(remoting.ReqSendMessageV2, &remoting.SendMessageRequestV2{SendMessageRequest: *copiedHeader("")})
	req.Body = make([]byte, *replicatedBody)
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
func timeToWrite(t testing.TB, size int64) time.Duration {
	began, block := time.Now(), make([]byte, 1<<20)
	f, err := os.Create(filepath.Join(t.TempDir(), "plain"))
	for ; size > 0 && err == nil; size -= int64(len(block)) {
		_, err = f.Write(block)
	}
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		t.Fatal(err)
	}
	defer os.Remove(f.Name())
	return time.Since(began)
}

// stopAndCPU stops the broker and returns the CPU time of its whole run.
func (h *logHolder) stopAndCPU() (user, system time.Duration) {
	p := h.p
	h.stop(h.t)
	return p.cmd.ProcessState.UserTime(), p.cmd.ProcessState.SystemTime()
}

// fillBacklog stores backlogSize bytes of messages with a unique key each, and returns their number.
func (h *logHolder) fillBacklog() (count int) {
	header, body := copiedHeader(""), make([]byte, *replicatedBody)
	header.Batch = true
	for h.figure("commitLogMaxOffset") < backlogSize {
		var batch []byte
		for ; len(batch) < 1<<20; count++ {
			var err error
			key := message.Properties("").Set(message.PropUniqKey, fmt.Sprintf("%032X", count))
			if batch, err = message.AppendBatchItem(batch, message.BatchItem{Body: body, Properties: key}); err != nil {
				h.t.Fatal(err)
			}
		}
		must(h.t, h.broker, remoting.ReqSendMessage, header, batch)
	}
	return count
}

// BenchmarkReplication logs speed and cost of catching up, and the rate of synchronous sends.
func BenchmarkReplication(b *testing.B) {
	for name, measure := range map[string]func(t testing.TB, master, slave *logHolder){"catch-up": measureCatchUp, "sync": measureSyncRate} {
		b.Run(name, func(b *testing.B) {
			names := newNamesrv(b, gantry)
			names.start(b)
			set := map[string]string{"mappedFileSizeCommitLog": "1GiB", "maxMessageSize": "4MiB", "flushDiskType": "ASYNC_FLUSH"}
			measure(b, newLogHolder(b, gantry, names, set), newLogHolder(b, gantry, names, set))
		})
	}
}

// measureCatchUp counts the slave's whole run, with its start and its stop.
func measureCatchUp(t testing.TB, master, slave *logHolder) {
	count := time.Duration(master.runAs("ASYNC_MASTER").fillBacklog())
	master.stop(t) // its writes must not compete for the disk
	master.start(t)
	size := master.figure("commitLogMaxOffset")
	for range measuredRounds {
		var disk, copied, all, user, system time.Duration
		// Each has its own Warm: the memory of a removed file does not stay warm.
		err := bench.Warm(size, func() error { disk = timeToWrite(t, size); return nil })
		err = errors.Join(err, bench.Warm(2*size, func() error {
			began := time.Now()
			slave.runAs("SLAVE")
			for slave.figure("commitLogMaxOffset") < size && time.Since(began) < copyLimit {
				time.Sleep(25 * time.Millisecond)
			}
			copied = time.Since(began)
			user, system = slave.stopAndCPU()
			all = time.Since(began)
			return os.RemoveAll(slave.config.dir)
		}))
		if err != nil || copied >= copyLimit {
			t.Fatalf("after %v: %v", copied, err)
		}
		mb := float64(size) / 1e6
		t.Logf("catch-up: %.0f MB/s, with queues, index and sync %.0f MB/s; disk: %.0f MB/s", mb/copied.Seconds(), mb/all.Seconds(), mb/disk.Seconds())
		t.Logf("slave CPU per message of %d bytes: %v, %v of it in the kernel", size/int64(count), (user+system)/count, system/count)
	}
}

func measureSyncRate(t testing.TB, master, slave *logHolder) {
	for range measuredRounds {
		alone := master.runAs("ASYNC_MASTER").sendRate()
		master.stop(t)
		master.runAs("SYNC_MASTER")
		slave.runAs("SLAVE")
		replicated := master.sendRate()
		slave.stop(t)
		master.stop(t)
		t.Logf("%d producers: %.0f/s alone, %.0f/s with a synchronous slave (%.0f %%)", measuredProducers, alone, replicated, 100*replicated/alone)
	}
}
