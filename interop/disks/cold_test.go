//go:build interop && linux

package disks

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

var bodySize = flag.Int("disks.body", 4096, "the bytes in a message of the backlog")

const (
	// The disk has both limits of a small cloud disk, for a second. Reading ahead spends bytes to
	// save requests, so the bytes say nothing about it on a disk whose requests are free.
	readRate, requestRate = 125_000_000, 3000

	backlogBytes  = 3 << 29
	backlogQueues = 256
	perKey        = 16 // messages
	readerCount   = 16

	sendPause   = 2 * time.Millisecond
	measureTime = 6 * time.Second

	// The aim is 2, which the table shows. The median of a few seconds varies too much to insist on it.
	maxSlowdown      = 4
	maxAmplification = 3
)

// backlogSettings has log files that the scrub takes for closed. Without syncs, the time of a send shows only what the readers cost it.
var backlogSettings = []string{"mappedFileSizeCommitLog=" + strconv.Itoa(backlogBytes/3), "flushDiskType=ASYNC_FLUSH", "brokerRole=ASYNC_MASTER"}

func backlogMessages() int { return backlogBytes / (*bodySize + 200) }

func backlogKeys() int { return backlogMessages() / perKey }

// writeBacklog fills the queues of the topic Old in turn. The messages of a key lie far apart.
func writeBacklog(t *testing.T, dir string) {
	s, err := store.Open(t.Context(), dir, &store.Options{Flush: store.FlushAsync, CommitLogFileSize: backlogBytes / 3})
	must(t, err)
	body := make([]byte, *bodySize)
	rand.NewChaCha8([32]byte{}).Read(body)
	for i := range backlogMessages() {
		m := keyed("Old", strconv.Itoa(i%backlogKeys()), body)
		m.QueueID = int32(i % backlogQueues)
		_, err := s.Put(t.Context(), m)
		must(t, err)
	}
	must(t, s.Close())
}

// A reader starts to read the backlog of s. stop ends that, and returns the bytes delivered.
type reader func(t *testing.T, s *server) (stop func() (delivered float64))

// Consumers of a backlog that is not in the page cache must neither slow sends,
// nor make the disk read far more than they get.
func TestColdReaders(t *testing.T) {
	d := newDisk(t, "ext4", 2*backlogBytes, "-q", "-E", "lazy_itable_init=0")
	writeBacklog(t, d.path("store"))
	procs := d.limitReads(readRate, requestRate)
	startCold := func(t *testing.T, settings ...string) *server {
		d.evict()
		s := serve(t, d.path("store"), slices.Concat(backlogSettings, settings)...)
		must(t, os.WriteFile(procs, []byte(strconv.Itoa(s.cmd.Process.Pid)), 0))
		output(t, s.updateTopic("New", 1))
		return s
	}
	table := fmt.Sprintf("%-28s %10s %10s %6s %10s %10s %13s %6s", "reader", "send alone", "beside", "ratio", "p99 beside", "MB/s", "read per byte", "CPU")
	for _, c := range []struct {
		name     string
		read     reader
		settings []string
	}{
		{"consumers of 16 queues", consumers(readerCount), nil},
		{"consumers of all queues", consumers(backlogQueues), nil},
		{"consumers without mmap", consumers(readerCount), []string{"writeWithoutMmap=true"}},
		{"consumers that pop", pops, nil},
		{"key queries", keyQueries, nil},
		{"scrub", scrub, []string{"scrubRate=2000000000"}},
		{"slave", slave, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := startCold(t, append(slices.Clone(c.settings), "scrubRate=0")...)
			alone, _ := sendTimes(t, s, measureTime/2)
			s.stop()

			s = startCold(t, c.settings...)
			stop := c.read(t, s)
			before, began := s.diskReads(), time.Now()
			beside, tail := sendTimes(t, s, measureTime)
			delivered := stop()
			read, took := s.diskReads()-before, time.Since(began)
			s.stop()

			cpu := s.cmd.ProcessState.UserTime() + s.cmd.ProcessState.SystemTime()
			slowdown, amplification := float64(beside)/float64(alone), read/delivered
			table += fmt.Sprintf("\n%-28s %10v %10v %6.2f %10v %10.1f %13.2f %5.2fs",
				c.name, alone, beside, slowdown, tail, delivered/took.Seconds()/1e6, amplification, cpu.Seconds())
			if read < delivered/2 {
				t.Errorf("the backlog was not cold: %.0f bytes were read for %.0f", read, delivered)
			}
			if !(amplification <= maxAmplification) || slowdown > maxSlowdown && !testing.Short() {
				t.Errorf("sends take %.2f times as long, and %.2f bytes are read for each one delivered", slowdown, amplification)
			}
		})
	}
	t.Log("\n" + table)
}

// sendTimes sends small messages one at a time, and returns the median and the 99th percentile.
func sendTimes(t *testing.T, s *server, lasts time.Duration) (median, tail time.Duration) {
	c, p := s.connect()
	q := s.queues(c, "New")[0]
	var times []time.Duration
	for end := time.Now().Add(lasts); time.Now().Before(end); time.Sleep(sendPause) {
		began := time.Now()
		_, err := p.SendTo(t.Context(), &message.Message{Topic: "New", Body: make([]byte, 1024)}, q)
		must(t, err)
		times = append(times, time.Since(began).Round(time.Microsecond))
	}
	slices.Sort(times)
	return times[len(times)/2], times[len(times)*99/100]
}

// repeat has each of readerCount goroutines call read with its number and a count of its calls.
func repeat(t *testing.T, read func(ctx context.Context, reader, turn int) ([]message.Ext, error)) (stop func() float64) {
	var group sync.WaitGroup
	var delivered atomic.Int64
	var stopped atomic.Bool
	for i := range readerCount {
		group.Go(func() {
			for turn := 0; !stopped.Load(); turn++ {
				got, err := read(t.Context(), i, turn)
				if err != nil || len(got) == 0 {
					t.Errorf("reader %d got %d messages: %v", i, len(got), err)
					return
				}
				for _, m := range got {
					delivered.Add(int64(m.StoreSize))
				}
			}
		})
	}
	t.Cleanup(group.Wait)
	return func() float64 {
		stopped.Store(true)
		group.Wait()
		return float64(delivered.Load())
	}
}

// consumers share n queues that lie evenly among the others. A consumer that has come to
// the end of a queue continues with the next one.
func consumers(n int) reader {
	return func(t *testing.T, s *server) func() float64 {
		c, _ := s.connect()
		all := s.queues(c, "Old")
		queues, next := make([]remoting.MessageQueue, n), make([]int64, n)
		for i := range queues {
			queues[i] = all[i*backlogQueues/n]
		}
		return repeat(t, func(ctx context.Context, reader, turn int) ([]message.Ext, error) {
			i := (reader + turn*readerCount) % n
			res, err := c.Pull(ctx, client.PullRequest{Group: "readers", Queue: queues[i], Offset: next[i]})
			if next[i] = res.Next; next[i] >= int64(backlogMessages()/backlogQueues) {
				queues[i], next[i] = all[(queues[i].QueueID+3)%backlogQueues], 0
			}
			return res.Messages, err
		})
	}
}

// pops are consumers of one group that take messages of any queue, as gRPC clients do.
func pops(t *testing.T, s *server) func() float64 {
	c, _ := s.connect()
	return repeat(t, func(ctx context.Context, _, _ int) (got []message.Ext, _ error) {
		res, err := c.Pop(ctx, s.Broker, "broker-a", &remoting.PopMessageRequest{
			ConsumerGroup: "poppers", Topic: "Old", QueueID: -1, MaxMsgNums: 32, InvisibleTime: time.Hour.Milliseconds(),
		})
		for _, m := range res.Messages {
			got = append(got, message.Ext{StoreSize: int32(len(m.Record))})
		}
		return got, err
	})
}

func keyQueries(t *testing.T, s *server) func() float64 {
	c, _ := s.connect()
	return repeat(t, func(ctx context.Context, reader, turn int) ([]message.Ext, error) {
		const stride = 7919 // a prime: no key repeats, and neighbours are far apart in time
		key := strconv.Itoa((reader + turn*readerCount) * stride % backlogKeys())
		res, err := c.QueryAt(ctx, s.Broker, "Old", key, client.QueryOptions{})
		return res.Messages, err
	})
}

func scrub(_ *testing.T, s *server) func() float64 {
	const verified = "gantry_store_scrub_bytes"
	before := s.metric(verified)
	return func() float64 { return s.metric(verified) - before }
}

func slave(t *testing.T, master *server) func() float64 {
	const lag = "gantry_replica_lag_bytes"
	cmd := gantry(t, "broker", "--data", t.TempDir(), "--namesrv", master.NameServer)
	s := start(t, cmd, slices.Concat(backlogSettings, []string{"brokerId=1", "brokerRole=SLAVE"})...)
	var before float64
	eventually(t, func() error {
		if before = master.metric(lag); before == 0 {
			return errors.New("the slave does not connect")
		}
		return nil
	})
	return func() float64 {
		defer s.kill()
		return before - master.metric(lag)
	}
}
