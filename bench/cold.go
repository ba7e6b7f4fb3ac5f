package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gantrymq/gantry/bench/cgroup"
	"github.com/gantrymq/gantry/internal/cli/bench"
	"github.com/gantrymq/gantry/internal/cli/bench/wire"
)

const (
	// A step for a shape fills coldLog bytes, of which the broker can cache less than a quarter.
	coldLog    = 4_200_000_000
	coldMemory = 1 << 30
	// coldHeap is RocketMQ's heap, which it gets on top of coldMemory.
	coldHeapMiB = 512
	// liveRate is the messages a second of the load beside a replay.
	liveRate = 1000

	// The mode of a shape on the cloud disk is its name. These are the endings of its other modes.
	onLocalDisk, besideLive = "-local", "-live"

	replayedTopic, otherTopic = "BenchReplayed", "BenchOther"
)

// cloudDisk has the limits of a small network volume. It lacks that volume's latency.
var cloudDisk = cgroup.ReadLimit{Requests: 3000, Bytes: 125_000_000}

// A shape is a backlog that is not in memory. A group replays all queues of one topic.
type shape struct {
	name, about string
	queues      int
	share       float64 // of the log; another topic has the rest
	isSkewed    bool    // queue n gets 1/n of the first one's messages
}

var shapes = []shape{
	{"cold-a", "16 queues that are 90 % of the log", 16, 0.9, false},
	{"cold-b", "8 queues that are a tenth of the log", 8, 0.1, false},
	{"cold-c", "1000 queues", 1000, 1, false},
	{"cold-skew", "64 queues of very different sizes", 64, 1, true},
	{"cold-wide", "10 000 queues", 10_000, 1, false},
}

func coldSteps() (all []step) {
	for _, s := range shapes {
		all = append(all, step{s.name, s.run})
	}
	return all
}

// isOnCloudDisk reports whether a mode is a replay that the disk limits, and not the broker's code.
func isOnCloudDisk(mode string) bool {
	return slices.ContainsFunc(shapes, func(s shape) bool { return s.name == mode })
}

// A shapeProducer draws the topic and the queue of each message at random, as keys do.
type shapeProducer struct {
	wire.Producer
	other  wire.Producer // on the same connection
	random *rand.Rand
	upTo   []float64 // the share of the log that the queues up to each one have
}

func (s shape) producer(c wire.Remoting) *shapeProducer {
	other := c
	other.Topic = otherTopic
	p := &shapeProducer{inTurnTo(c, s.queues), inTurnTo(other, 1), rand.New(rand.NewPCG(1, 1)), make([]float64, s.queues)}
	sum := 0.0
	for i := range p.upTo {
		if s.isSkewed {
			sum += 1 / float64(i+1)
		} else {
			sum++
		}
		p.upTo[i] = sum
	}
	for i := range p.upTo {
		p.upTo[i] = p.upTo[i] / sum * s.share
	}
	return p
}

func (p *shapeProducer) Append(dst []byte, s wire.Send) []byte {
	s.Queue, _ = slices.BinarySearch(p.upTo, p.random.Float64())
	if s.Queue == len(p.upTo) {
		return p.other.Append(dst, s)
	}
	return p.Producer.Append(dst, s)
}

// A coldRun is the step of one shape. All its brokers run on the same files, one after the other.
type coldRun struct {
	*runner
	shape
	broker *running
	ranges []wire.Range // of the queues that have messages
}

// run lets Gantry fill a store and replay it. RocketMQ comes last, so that Gantry reads its own files.
func (s shape) run(ctx context.Context, r *runner) error {
	size := int64(coldLog * r.scale)
	if err := bench.CheckSpace(r.dir, size+spareRoom); err != nil {
		return err
	}
	return r.with(ctx, stoppedCleanly(gantryBroker, nil), setup{queues: steadyLoads[0].queues}, func(b *running) error {
		c := &coldRun{runner: r, shape: s, broker: b}
		if err := c.fill(ctx, int(size/recordSize)); err != nil {
			return fmt.Errorf("fill: %w", err)
		}
		for range r.rounds {
			for _, mode := range []string{"", besideLive, onLocalDisk} {
				if err := c.measure(ctx, gantryBroker, coldMemory, mode); err != nil {
					return err
				}
			}
		}
		if r.withoutPeers || r.withoutJVMs {
			return nil
		}
		apache := rocketMQBroker
		apache.servers = []server{{smallRocketMQCommand, listens(brokerAddr)}}
		return c.measure(ctx, apache, coldMemory+coldHeapMiB<<20, "")
	})
}

func smallRocketMQCommand(ctx context.Context, r *runner, dir string, s setup) (*exec.Cmd, error) {
	// By default RocketMQ rejects a pull after 5 s, and the pulls of 10 000 queues wait longer than that.
	conf, err := r.writeJavaBrokerConf(dir, s.conf()+"waitTimeMillsInPullQueue=600000\n")
	return r.java(ctx, "java-5.4.0", fmt.Sprint(coldHeapMiB, "m"), "org.apache.rocketmq.broker.BrokerStartup", "-c", conf), err
}

// stoppedCleanly returns b with one server that is asked to stop, so that the next start recovers
// nothing. Unless group is nil, the server runs in it.
func stoppedCleanly(b broker, group *cgroup.Group) broker {
	plain := b.servers[0]
	command := func(ctx context.Context, r *runner, dir string, s setup) (*exec.Cmd, error) {
		cmd, err := plain.command(ctx, r, dir, s)
		if group != nil {
			args := group.Command(cmd.Args)
			cmd = exec.CommandContext(ctx, args[0], args[1:]...)
		}
		cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(syscall.SIGTERM) }, time.Minute
		return cmd, err
	}
	b.servers = []server{{command, plain.isReady}}
	return b
}

func (c *coldRun) fill(ctx context.Context, messages int) error {
	for name, queues := range map[string]int{replayedTopic: c.queues, otherTopic: 1} {
		if err := withTopic("", name, func(conn wire.Remoting) error { return conn.CreateTopic(queues) }); err != nil {
			return err
		}
	}
	err := withTopic(steadyGroup, replayedTopic, func(conn wire.Remoting) error {
		sends := manyInFlight.sends
		sends.Messages = messages
		_, err := sends.Run(ctx, c.producer(conn))
		return err
	})
	c.broker.kill()
	return err
}

// measure starts b in a cgroup with so much memory, and measures one replay. ending is that of the mode.
func (c *coldRun) measure(ctx context.Context, b broker, memory int64, ending string) (err error) {
	group, err := cgroup.NewWithDisk(memory, c.dir)
	if err != nil {
		return fmt.Errorf("make a cgroup, which needs root: %w", err)
	}
	defer func() {
		c.broker.kill()
		err = errors.Join(err, group.Remove())
	}()
	if err := c.evict(); err != nil { // pages that the last broker has cached would not count for this one
		return err
	}
	c.broker.broker = stoppedCleanly(b, &group)
	if err := c.broker.start(ctx, c.runner); err != nil {
		return err
	}
	if err := c.prepare(ctx); err != nil {
		return err
	}
	scan := bench.Result{Bytes: cloudDisk.Bytes, Seconds: 1}
	if ending == onLocalDisk {
		scan, err = bench.SequentialRead(ctx, c.files("commitlog"), int64(coldLog*c.scale/2), 2*time.Second)
	} else {
		err = group.LimitReads(cloudDisk)
	}
	if err != nil {
		return err
	}

	res, err := c.replay(ctx, group, ending == besideLive)
	if err != nil {
		return err
	}
	res.Name, res.Mode = b.name, c.name+ending
	res.Limits = []bench.Result{{Name: "a scan of the log", Mode: res.Mode, Bytes: int64(float64(scan.Bytes) * c.share), Seconds: scan.Seconds}}
	c.keep(res)
	return group.LimitReads(cgroup.NoLimit) // for a quick stop
}

// prepare lets the group begin its queues, and leaves nothing of them in the page cache.
func (c *coldRun) prepare(ctx context.Context) error {
	c.ranges = nil
	err := withTopic("", replayedTopic, func(conn wire.Remoting) error {
		for queue := range int32(c.queues) {
			end, err := conn.QueueEnd(queue)
			if err != nil {
				return err
			}
			if end > 0 {
				c.ranges = append(c.ranges, wire.Range{Queue: queue, To: end})
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := readRanges(ctx, replayedTopic, lastMessages(c.ranges), 0, new(tally)); err != nil {
		return err
	}
	bench.AwaitIdle(ctx, c.broker.pids[0], 5*time.Second)
	return c.evict()
}

// replay reads the topic from its beginning, for coldTime at most. With isLive, the latencies of the
// result are those of an everyday load meanwhile.
func (c *coldRun) replay(ctx context.Context, group cgroup.Group, isLive bool) (res bench.Result, err error) {
	var live bench.Result
	liveEnds := make(chan error, 1)
	if isLive {
		clients, err := c.connectLive()
		if err != nil {
			return res, err
		}
		defer clients.Close()
		go func() {
			var err error
			live, err = clients.run(ctx, c.coldTime)
			liveEnds <- err
		}()
	} else {
		liveEnds <- nil
	}

	pid, read := c.broker.pids[0], new(tally)
	began, cpu, diskRead, requests := time.Now(), bench.CPUTime(pid), bench.DiskRead(pid), group.Reads()
	err = readRanges(ctx, replayedTopic, c.ranges, c.coldTime, read)
	seconds, messages := time.Since(began).Seconds(), float64(read.messages.Load())
	res = bench.Result{
		Messages: int(messages), Bytes: read.bytes.Load(), Seconds: seconds, PerSecond: messages / seconds,
		CPU:      ratio((bench.CPUTime(pid)-cpu).Seconds()*1e6, messages),
		DiskRead: bench.DiskRead(pid) - diskRead, DiskRequests: group.Reads() - requests,
	}
	err = cmp.Or(err, <-liveEnds)
	res.P50, res.P99 = live.P50, live.P99
	return res, err
}

// connectLive connects the clients of an everyday load, whose consumer begins after the earlier rounds.
func (c *coldRun) connectLive() (steadyClients, error) {
	queues := c.broker.queues
	followers, err := connect(brokerAddr, 1, func(conn *wire.Conn, _ int) (wire.Consumer, error) {
		client, from := rocketMQ{}.of(conn, c.broker.newGroup()), make([]wire.Position, queues)
		for queue := range int32(queues) {
			end, err := client.QueueEnd(queue)
			if err != nil {
				return nil, err
			}
			from[queue] = wire.Position{Queue: queue, Offset: end}
		}
		return client.Puller(from, popSize, true), nil
	})
	if err != nil {
		return nil, err
	}
	return leanClients{bench.Follow(followers...), brokerAddr, rocketMQ{}, queues, c.broker.steadySends(liveRate, 1024)}, nil
}

// files returns the files under a directory of the store, the oldest first.
func (c *coldRun) files(dir string) (all []string) {
	_ = filepath.WalkDir(filepath.Join(c.broker.serverDir(0), "store", dir), func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			all = append(all, path)
		}
		return nil
	})
	return all
}

func (c *coldRun) evict() error {
	return bench.Evict(slices.Concat(c.files("commitlog"), c.files("consumequeue")))
}

// A tally is the witness of a replay from which nothing may be missing.
type tally struct{ messages, bytes atomic.Int64 }

func (t *tally) Read(size int) {
	t.messages.Add(1)
	t.bytes.Add(int64(size))
}

func (*tally) Skipped(r wire.Range) error {
	return fmt.Errorf("%w: the offsets from %d to %d of queue %d", bench.ErrMissing, r.From, r.To-1, r.Queue)
}

// ColdModes lists the modes of all shapes that have an ending.
func (*report) ColdModes(ending string) (modes string) {
	for _, s := range shapes {
		modes += s.name + ending + " "
	}
	return modes
}

// Shapes shows a line for each shape that was measured.
func (p *report) Shapes() string {
	text := "| backlog | gantry | " + rocketMQBroker.name + " | limit | gantry beside a live load | p99 of that load | gantry, local disk |\n|---|--:|--:|--:|--:|--:|--:|"
	p.noteLosses(p.ColdModes(""), []string{"rate"})
	lines := ""
	for _, s := range shapes {
		rows := p.Records.rows(s.name)
		if len(rows) == 0 {
			continue
		}
		lines += fmt.Sprintf("\n| `%s`: %s | %s | %s | %s | %s | %s | %s |", s.name, s.about,
			p.our(s.name, "throughput"), find(rows, rocketMQBroker.name).figure("throughput"), rows[len(rows)-1].figure("throughput"),
			p.our(s.name+besideLive, "throughput"), p.our(s.name+besideLive, "p99"), p.our(s.name+onLocalDisk, "throughput"))
	}
	if lines == "" {
		return "Not measured."
	}
	return text + lines
}
