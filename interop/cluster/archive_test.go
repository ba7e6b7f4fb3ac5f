//go:build interop

package cluster

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/gantrymq/gantry/internal/base"
	goclient "github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/interop/bucket"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

var (
	withArchive = flag.Bool("archive", false, "run TestArchive; needs micromamba")
	archiveSize = flag.String("archive.size", "64MB", "bytes of bodies in the topic of TestArchive")
	archiveBody = flag.Int("archive.body", 1000, "bytes of each body in TestArchive")
)

const (
	archivedTopic  = "Archived"
	archivedQueues = 8
	archiveBatch   = 50
)

// TestArchive reads a topic whole from a warm log, and again from its archive after the log files
// have gone. Both times the clients also continue from a time, and Java's finds messages by key.
// It prints a table. Gantry's own client is in it because it is the least of a bottleneck.
func TestArchive(t *testing.T) {
	if !*withArchive {
		t.Skip("needs -archive")
	}
	size, err := humanize.ParseBytes(*archiveSize)
	if err != nil || *archiveBody < 16 || size < uint64(20*archiveBatch**archiveBody) {
		t.Fatalf("-archive.size must hold %d bodies of at least 16 bytes: %v", 20*archiveBatch, err)
	}
	bucket.Setenv()
	batches := int(size) / *archiveBody / archiveBatch
	table := fmt.Sprintf("%s in bodies of %d bytes\n%-10s %-7s %8s %8s %9s %6s %6s %9s %10s %10s %12s", humanize.Bytes(size), *archiveBody,
		"archive", "client", "time", "MB/s", "log MB/s", "ratio", "CPU s", "log CPU s", "peak MiB", "log MiB", "requests/GB")
	for _, where := range []string{"directory", "bucket"} {
		t.Run(where, func(t *testing.T) {
			a := &archiveRun{t: t, dir: t.TempDir(), count: batches * archiveBatch, late: batches * 19 / 20 * archiveBatch}
			a.start(where == "bucket", size)
			a.fill()
			warm := a.readAll("log")
			a.expire()
			for i, cold := range a.readAll("archive") {
				requests := "-"
				if a.proxy != nil {
					requests = fmt.Sprintf("%.0f", float64(cold.requests)/float64(size)*1e9)
				}
				table += fmt.Sprintf("\n%-10s %-7s %7.1fs %8.0f %9.0f %6.2f %6.1f %9.1f %10d %10d %12s", where, cold.client, cold.took.Seconds(),
					float64(size)/1e6/cold.took.Seconds(), float64(size)/1e6/warm[i].took.Seconds(), float64(warm[i].took)/float64(cold.took),
					cold.cpu.Seconds(), warm[i].cpu.Seconds(), cold.peak>>20, warm[i].peak>>20, requests)
			}
		})
	}
	t.Log(table)
}

// An archiveRun is a broker with a topic of count messages. Each body begins with its number and
// the CRC-32 of the rest, half of which is random.
type archiveRun struct {
	*pair
	t        *testing.T
	dir      string
	location string
	endpoint string // for gRPC
	proxy    *bucket.Proxy
	client   *goclient.Client
	java     *javaClient

	count, late int    // late is the number of a message near the end
	lateTime    int64  // when it was stored, and none before it
	logFile     uint64 // its size
	logEnd      message.PhysicalOffset
}

func (a *archiveRun) check(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatal(err)
	}
}

func (a *archiveRun) admin(format string, args ...any) {
	a.t.Helper()
	if runLine(a.t, "gantry admin "+fmt.Sprintf(format, args...)+" -n "+a.namesrv); a.t.Failed() {
		a.t.FailNow()
	}
}

func (a *archiveRun) start(inBucket bool, size uint64) {
	t := a.t
	a.endpoint, a.location = fmt.Sprint("127.0.0.1:", freePort(t)), a.dir
	a.logFile = min(max(size>>24, 8), 1024) << 20
	set := map[string]string{"grpcServerPort": port(a.endpoint), "mappedFileSizeCommitLog": fmt.Sprint(a.logFile)}
	if inBucket {
		a.proxy = bucket.NewProxy(t, bucket.Start(t))
		a.location = a.proxy.URL("archive")
		set["archiveLocation"] = a.location
	}
	a.pair = newPair(t, gantry, brokerConfig{dir: a.dir, set: set})
	a.pair.start(t)
	var err error
	a.client, err = goclient.New(goclient.Options{NameServers: []string{a.namesrv}, Timeout: time.Minute})
	a.check(err)
	t.Cleanup(func() { a.client.Close() })
	a.java = newJavaClient(t, "5.4.0", a.namesrv, "-Xmx1g", "-Dcom.rocketmq.remoting.client.connect.timeout=30000")
	a.admin("updateTopic -b %s -t %s -r %d -w %[3]d", a.broker, archivedTopic, archivedQueues)
	a.admin("updateTopic -b %s -t Filler", a.broker)
}

func (a *archiveRun) send(topic string, from, to, bodySize int) {
	p, err := goclient.NewProducer(a.client, goclient.ProducerOptions{Group: "fill"})
	a.check(err)
	defer p.Close()
	random, batch := rand.NewChaCha8([32]byte{0: byte(from)}), make([]*message.Message, archiveBatch)
	for i := range batch {
		batch[i] = &message.Message{Topic: topic, Body: []byte(strings.Repeat("lorem ipsum ", bodySize))[:bodySize]}
	}
	for n := from; n < to; n += len(batch) {
		for i, m := range batch {
			_, _ = random.Read(m.Body[bodySize/2:])
			binary.BigEndian.PutUint32(m.Body, uint32(n+i))
			binary.BigEndian.PutUint32(m.Body[4:], crc32.ChecksumIEEE(m.Body[8:]))
			m.Properties = message.NewProperties(message.PropKeys, fmt.Sprint("k", n+i))
		}
		_, err := p.SendBatch(a.t.Context(), batch)
		a.check(err)
	}
}

// stored returns the message with a number.
func (a *archiveRun) stored(n int) (m message.Ext) {
	await(a.t, time.Minute, "the index", func() (bool, error) {
		found, err := a.client.Query(a.t.Context(), archivedTopic, fmt.Sprint("k", n), goclient.QueryOptions{})
		if len(found.Messages) > 0 {
			m = found.Messages[0]
		}
		return len(found.Messages) > 0, err
	})
	return m
}

func (a *archiveRun) fill() {
	a.send(archivedTopic, 0, a.late, *archiveBody)
	before := a.stored(a.late - 1).StoreTimestamp
	await(a.t, time.Minute, "a later time", func() (bool, error) { return time.Now().UnixMilli() > before+10, nil })
	a.send(archivedTopic, a.late, a.count, *archiveBody)
	a.lateTime, a.logEnd = a.stored(a.late).StoreTimestamp, a.stored(a.count-1).PhysicalOffset
}

// logStart returns the position at which the first log file begins.
func (a *archiveRun) logStart() message.PhysicalOffset {
	files, err := filepath.Glob(filepath.Join(a.dir, "commitlog", "0*"))
	a.check(err)
	n, err := strconv.ParseInt(filepath.Base(files[0]), 10, 64)
	a.check(err)
	return message.PhysicalOffset(n)
}

// expire asks for the archive and expires the log at once, so that retention must wait for the copy.
func (a *archiveRun) expire() {
	const fillerSize = 64 << 10
	a.send("Filler", 0, int(a.logFile/fillerSize), fillerSize) // only a full file is copied and deleted
	began := time.Now()
	peak := a.watchMemory()
	a.admin("updateTopic -b %s -t %s -r %d -w %[3]d -a +reserve.time=9999999999", a.broker, archivedTopic, archivedQueues)
	a.admin("updateBrokerConfig -b %s -k fileReservedTime -v 0", a.broker)
	a.admin("updateBrokerConfig -b %s -k deleteFileBatchMax -v 1000", a.broker)
	await(a.t, 30*time.Minute, "the copy", func() (bool, error) {
		out, err := exec.CommandContext(a.t.Context(), gantryBinary(a.t), "archive", "ls", "--json", a.location).Output()
		copied := 0
		for line := range strings.Lines(string(out)) {
			var queue struct{ MaxOffset int }
			a.check(json.Unmarshal([]byte(line), &queue))
			copied += queue.MaxOffset
		}
		return copied == a.count, errors.Join(err, fmt.Errorf("%d messages are in the archive", copied))
	})
	a.t.Logf("copied in %v, with at most %d MiB", time.Since(began).Round(time.Millisecond), peak()>>20)
	await(a.t, 30*time.Minute, "the log files to go", func() (bool, error) {
		a.admin("deleteExpiredCommitLog -b %s", a.broker)
		first := a.logStart()
		return first > a.logEnd, fmt.Errorf("the log begins at %d, and the topic ends at %d", first, a.logEnd)
	})
	a.admin("updateBrokerConfig -b %s -k fileReservedTime -v 72", a.broker)
	a.t.Logf("the log has gone after %v", time.Since(began).Round(time.Millisecond))
	out, err := exec.CommandContext(a.t.Context(), gantryBinary(a.t), "archive", "verify", a.location).Output()
	if a.t.Logf("%s", out); err != nil || !strings.Contains(string(out), humanize.Comma(int64(a.count))+" intact messages") {
		a.t.Fatalf("archive verify: %v", err)
	}
}

func (a *archiveRun) requests() int {
	if a.proxy == nil {
		return 0
	}
	return a.proxy.Counts().Requests()
}

var anonymousMemory = regexp.MustCompile(`RssAnon:\s*(\d+)`)

// watchMemory samples the broker's memory until peak is called. It leaves out mapped files,
// which are the kernel's cache.
func (a *archiveRun) watchMemory() (peak func() int64) {
	ctx, stop := context.WithCancel(a.t.Context())
	status := fmt.Sprintf("/proc/%d/status", a.last().p.cmd.Process.Pid)
	var most atomic.Int64
	go base.Every(ctx.Done(), 20*time.Millisecond, func() {
		text, _ := os.ReadFile(status)
		if m := anonymousMemory.FindSubmatch(text); m != nil {
			kib, _ := strconv.ParseInt(string(m[1]), 10, 64)
			most.Store(max(most.Load(), kib<<10))
		}
	})
	return func() int64 {
		stop()
		return most.Load()
	}
}

// A readPass is one client's pass over the whole topic.
type readPass struct {
	client   string
	took     time.Duration
	cpu      time.Duration // of the broker
	peak     int64
	requests int
}

// readAll lets each client read a broker that has just started. The pass from a time warms it up.
func (a *archiveRun) readAll(source string) (readings []readPass) {
	for _, c := range []struct {
		name string
		read func(group string, from int) time.Duration
	}{{"Java", a.readWithJava}, {"gRPC", a.readWithGRPC}, {"Gantry", a.readWithGantry}} {
		a.pair.stop(a.t)
		a.pair.start(a.t)
		peak := a.watchMemory()
		pass := func(from int, since int64) time.Duration {
			group := fmt.Sprint(c.name, "-", source, "-", from)
			a.admin("updateSubGroup -b %s -g %s", a.broker, group)
			a.admin("resetOffsetByTime -g %s -t %s -s %d", group, archivedTopic, since)
			a.requests()
			return c.read(group, from)
		}
		pass(a.late, a.lateTime)
		pid := a.last().p.cmd.Process.Pid
		cpu := cpuOf(a.t, pid)
		took := pass(0, 0)
		readings = append(readings, readPass{c.name, took, cpuOf(a.t, pid) - cpu, peak(), a.requests()})
	}
	a.java.run(a.t, "backlog-query", newSuffix(), nil, archivedTopic, "0", fmt.Sprint(a.count/2), fmt.Sprint(a.count-1)).check(a.t)
	return readings
}

func (a *archiveRun) readWithJava(group string, from int) time.Duration {
	r := a.java.run(a.t, "backlog-numbered", newSuffix(), nil, archivedTopic, group, fmt.Sprint(from), fmt.Sprint(a.count))
	if r.check(a.t); r.fact("repeats") != "0" {
		a.t.Fatalf("%s: %s repeats", group, r.fact("repeats"))
	}
	return time.Duration(r.Facts["ms"].(float64)) * time.Millisecond
}

var drained = regexp.MustCompile(`drained (\d+) (\d+)`)

// readWithGRPC allows repeats: on a slow machine a message may outlast its invisible time.
func (a *archiveRun) readWithGRPC(group string, from int) time.Duration {
	cmd := exec.CommandContext(a.t.Context(), grpcGoProgram(a.t, "drain"), a.endpoint, archivedTopic, group, fmt.Sprint(from), fmt.Sprint(a.count))
	_, env := grpcProgram(a.t, "go")
	cmd.Env = append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	m := drained.FindSubmatch(out)
	if err != nil || m == nil {
		a.t.Fatalf("%s: %v\n%s", group, err, out)
	}
	a.t.Logf("%s: %s ms, %s repeats", group, m[1], m[2])
	ms, _ := strconv.Atoi(string(m[1]))
	return time.Duration(ms) * time.Millisecond
}

// readWithGantry pulls each queue from the group's offset to its end.
func (a *archiveRun) readWithGantry(group string, from int) time.Duration {
	ctx, began := a.t.Context(), time.Now()
	var read atomic.Int64
	a.check(base.Parallel(ctx, archivedQueues, archivedQueues, func(_, id int) error {
		q := remoting.MessageQueue{Topic: archivedTopic, BrokerName: defaultBroker, QueueID: int32(id)}
		next, _, err := a.client.ConsumerOffset(ctx, group, q)
		for got := (goclient.PullResult{Max: next + 1}); err == nil && next < got.Max; next = got.Next {
			got, err = a.client.Pull(ctx, goclient.PullRequest{Group: group, Queue: q, Offset: next, Max: 1024, Hold: time.Second})
			if len(got.Messages) > 0 && int64(got.Messages[0].QueueOffset) != next {
				return fmt.Errorf("queue %d: a pull at %d begins at %d", id, next, got.Messages[0].QueueOffset)
			}
			read.Add(int64(len(got.Messages)))
		}
		return err
	}))
	if read.Load() != int64(a.count-from) {
		a.t.Fatalf("%s has read %d messages, want %d", group, read.Load(), a.count-from)
	}
	return time.Since(began)
}
