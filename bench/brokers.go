package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cli/bench"
	"github.com/gantrymq/gantry/internal/cli/bench/wire"
)

// A broker is a program that is measured over the wire. bench/run pins the versions.
type broker struct {
	name     string
	protocol protocol
	promise  string // where an acknowledged message is, and what else is done for it
	jvm      bool
	servers  []server // in the order of their start; one listens on brokerAddr
}

// A server is one process of a broker.
type server struct {
	// command returns the command of a server with its files in dir.
	command func(ctx context.Context, r *runner, dir string, s setup) (*exec.Cmd, error)
	// isReady is asked until the next server, or the clients, may start.
	isReady func(ctx context.Context, r *runner) bool
}

// listens is the isReady of a server that is ready once it accepts connections.
func listens(addr string) func(context.Context, *runner) bool {
	return func(context.Context, *runner) bool {
		c, err := net.Dial("tcp", addr)
		return err == nil && c.Close() == nil
	}
}

// A setup is how a broker differs from its defaults.
type setup struct {
	queues    int
	syncFlush bool  // it syncs before it acknowledges; otherwise it does not, whatever its default is
	retention bool  // it deletes old files all the time
	space     int64 // bytes that it will store
	// The last so many servers store the messages; 0 means all.
	replicas     int
	onCloudDisks bool
	// For Gantry and RocketMQ:
	logFileSize int64 // 0: the default
	backup      bool  // Gantry backs itself up all the time
	profiles    bool  // Gantry's first server has them on profileAddr
	http        bool  // it also takes messages there
}

const (
	brokerHost = "127.0.0.1"
	brokerAddr = brokerHost + ":10911" // free, since bench/run makes a new network

	// keep is the age at which the peers delete messages. RocketMQ's settings know only
	// hours, so there a file is deleted once it is full.
	keep = 15 * time.Second
)

var (
	floorBroker     = broker{"floor", rocketMQ{}, "in the page cache; nothing is checked", false, []server{{floorCommand, listens(brokerAddr)}}}
	gantryBroker    = broker{ourName, rocketMQ{}, "in the page cache (`ASYNC_FLUSH`); keys are indexed", false, []server{{gantryCommand, listens(brokerAddr)}}}
	natsBroker      = broker{"NATS 2.15.3", nats{"default", 1}, "in the page cache; no keys", false, []server{{natsCommand, listens(brokerAddr)}}}
	natsAsyncBroker = broker{"NATS 2.15.3 async", nats{"async", 1}, "only in the process's memory; no keys", false, []server{{natsCommand, listens(brokerAddr)}}}
	kafkaBroker     = broker{"Kafka 4.4.0", kafka{}, "in the page cache; no keys", true, []server{{kafkaCommand, listens(brokerAddr)}}}
	rocketMQBroker  = broker{"RocketMQ 5.4.0", rocketMQ{}, "in the page cache (`ASYNC_FLUSH`); keys are indexed", true, []server{{rocketMQCommand, listens(brokerAddr)}}}

	brokers = []broker{gantryBroker, natsBroker, natsAsyncBroker, kafkaBroker, rocketMQBroker, floorBroker}
)

// conf returns the lines of a broker.conf.
func (s setup) conf() string {
	// The limits of a pull matter only to a consumer that asks for more than 32 messages.
	conf := "maxTransferCountOnMessageInMemory=1024\nmaxTransferBytesOnMessageInMemory=2097152\n" +
		"maxTransferCountOnMessageInDisk=1024\nmaxTransferBytesOnMessageInDisk=2097152\n"
	if s.syncFlush {
		conf += "flushDiskType=SYNC_FLUSH\n"
	} else {
		conf += "flushDiskType=ASYNC_FLUSH\n"
	}
	if s.logFileSize > 0 {
		conf += fmt.Sprintf("mappedFileSizeCommitLog=%d\n", s.logFileSize)
	}
	if s.retention {
		var hours []string
		for h := range 24 {
			hours = append(hours, fmt.Sprintf("%02d", h))
		}
		conf += "fileReservedTime=0\ndeleteWhen=" + strings.Join(hours, ";") + "\n"
		if s.logFileSize > 0 {
			conf += fmt.Sprintf("cleanResourceInterval=%d\n", fileTime.Milliseconds())
		}
	}
	return conf
}

func floorCommand(ctx context.Context, r *runner, dir string, s setup) (*exec.Cmd, error) {
	return exec.CommandContext(ctx, r.tool("floor"), "-dir", dir, "-listen", brokerAddr, fmt.Sprint("-size=", s.space), fmt.Sprint("-queues=", s.queues)), os.MkdirAll(dir, 0o755)
}

func gantryCommand(ctx context.Context, r *runner, dir string, s setup) (*exec.Cmd, error) {
	return r.gantryServer(ctx, dir, s, "serve", "--listen", brokerAddr)
}

// gantryServer adds the store and the setup to a command of Gantry.
func (r *runner) gantryServer(ctx context.Context, dir string, s setup, command ...string) (*exec.Cmd, error) {
	conf := filepath.Join(dir, "broker.conf")
	args := slices.Concat(command, []string{"--data", filepath.Join(dir, "store"), "--config", conf}, strings.Fields(r.gantryFlags))
	if s.backup {
		args = append(args, "--set", "backupLocation="+filepath.Join(dir, "backup"))
	}
	if (s.profiles || s.http) && command[0] == "serve" {
		args = append(args, "--pprof", "--http", profileAddr, fmt.Sprint("--http-messages=", s.http))
	}
	cmd := exec.CommandContext(ctx, r.gantry, args...)
	cmd.Env = append(cmd.Environ(), "GOTRACEBACK=crash") // or only root could read its counters in /proc
	return cmd, writeFile(conf, []byte(s.conf()))
}

func natsCommand(ctx context.Context, r *runner, dir string, s setup) (*exec.Cmd, error) {
	return r.natsServer(ctx, dir, s, fmt.Sprintf("listen: %q\n", brokerAddr))
}

// natsServer adds the store and the setup to some lines of a NATS server's configuration.
func (r *runner) natsServer(ctx context.Context, dir string, s setup, text string) (*exec.Cmd, error) {
	store := fmt.Sprintf("store_dir: %q", dir)
	if s.syncFlush {
		store += ", sync_interval: always"
	}
	conf := filepath.Join(dir, "nats.conf")
	return exec.CommandContext(ctx, r.tool("nats-server"), "--config", conf), writeFile(conf, []byte(text+"jetstream { "+store+" }\n"))
}

func rocketMQCommand(ctx context.Context, r *runner, dir string, s setup) (*exec.Cmd, error) {
	return r.rocketMQServer(ctx, dir, s.conf())
}

func (r *runner) rocketMQServer(ctx context.Context, dir, settings string) (*exec.Cmd, error) {
	conf, err := r.writeJavaBrokerConf(dir, settings)
	return r.java(ctx, "java-5.4.0", "2g", "org.apache.rocketmq.broker.BrokerStartup", "-c", conf), err
}

// writeJavaBrokerConf writes the broker.conf of a RocketMQ with its files in dir, and with more lines.
func (r *runner) writeJavaBrokerConf(dir, more string) (file string, err error) {
	file = filepath.Join(dir, "broker.conf")
	text := javaBrokerConf + more + "storePathRootDir=" + filepath.Join(dir, "store") + "\n"
	return file, errors.Join(r.silenceJava(), writeFile(file, []byte(text)))
}

// nameServer serves a RocketMQ whose clients need routes. It is Gantry's, so that it takes next to nothing from the broker.
var nameServer = server{func(ctx context.Context, r *runner, dir string, _ setup) (*exec.Cmd, error) {
	return exec.CommandContext(ctx, r.tool("gantry"), "namesrv", "--data", dir, "--listen", javaNameServer), nil
}, listens(javaNameServer)}

// kafkaFirstNode is a process that is broker and controller.
const kafkaFirstNode = "process.roles=broker,controller\nnode.id=1\nlisteners=PLAINTEXT://" + brokerAddr + ",CONTROLLER://127.0.0.1:10912\n"

// kafkaConf is for every node. Without the two socket settings, Kafka would keep the kernel from enlarging its buffers.
const kafkaConf = `controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:10912
socket.receive.buffer.bytes=-1
socket.send.buffer.bytes=-1
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
share.coordinator.state.topic.num.partitions=4
log.retention.check.interval.ms=10000
log.initial.task.delay.ms=10000
log.segment.delete.delay.ms=1000
`

func kafkaCommand(ctx context.Context, r *runner, dir string, _ setup) (*exec.Cmd, error) {
	return r.kafkaServer(ctx, dir, kafkaFirstNode)
}

func (r *runner) kafkaServer(ctx context.Context, dir, node string) (*exec.Cmd, error) {
	const jars, clusterID = "kafka-4.4.0", "R2FudHJ5QmVuY2hLYWZrYQ"
	conf := filepath.Join(dir, "server.properties")
	if err := writeFile(conf, []byte(node+kafkaConf+"log.dirs="+filepath.Join(dir, "store")+"\n")); err != nil {
		return nil, err
	}
	if out, err := r.java(ctx, jars, "256m", "-XX:TieredStopAtLevel=1", "kafka.tools.StorageTool", "format", "-t", clusterID, "-c", conf).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("format Kafka's directory: %w: %s", err, out)
	}
	return r.java(ctx, jars, "2g", "kafka.Kafka", conf), nil
}

// A running broker has the topic.
type running struct {
	broker
	setup
	dir    string // has a directory for each server
	output *os.File
	pids   []int // of its servers
	groups int   // that consumers have used

	kill func() // returns when the servers have ended
}

// start starts the servers in their directories, and waits until each is ready. The caller must call kill, also after an error.
func (b *running) start(ctx context.Context, r *runner) error {
	var started sync.WaitGroup
	alive, end := context.WithCancel(ctx) // its end kills the servers
	b.pids, b.kill = nil, func() {
		end()
		started.Wait()
	}
	for i, server := range b.servers {
		cmd, err := server.command(alive, r, b.serverDir(i), b.setup)
		if err != nil {
			return err
		}
		cmd.Stdout, cmd.Stderr = b.output, b.output
		if err := cmd.Start(); err != nil {
			return err
		}
		b.pids = append(b.pids, cmd.Process.Pid)
		started.Go(func() {
			_ = cmd.Wait() // it is killed
			end()
		})
		for !server.isReady(alive, r) {
			if !base.Sleep(alive, 50*time.Millisecond) {
				return errors.New("a server has ended before it was ready")
			}
		}
	}
	return nil
}

func (b *running) serverDir(i int) string { return filepath.Join(b.dir, strconv.Itoa(i)) }

// storeDirs returns the directories of the servers that store the messages.
func (b *running) storeDirs() (dirs []string) {
	for i := len(b.servers) - cmp.Or(b.replicas, len(b.servers)); i < len(b.servers); i++ {
		dirs = append(dirs, b.serverDir(i))
	}
	return dirs
}

// with runs f beside a new broker, on warm memory.
func (r *runner) with(ctx context.Context, b broker, s setup, f func(*running) error) error {
	output, err := os.Create(filepath.Join(r.dir, "output"))
	if err != nil {
		return err
	}
	defer output.Close()
	err = bench.InScratch(r.dir, func(dir string) error {
		run := &running{broker: b, setup: s, dir: dir, output: output}
		var cloudDirs []string
		if s.onCloudDisks {
			cloudDirs = run.storeDirs()
		}
		return r.withCloudDisks(cloudDirs, func() error {
			defer func() { run.kill() }() // that of the last start
			if err := run.start(ctx, r); err != nil {
				return err
			}
			if err := b.createTopic(s); err != nil {
				return err
			}
			return r.withRoom(ctx, s.space, func() error { return f(run) })
		})
	})
	if err != nil {
		said, _ := os.ReadFile(output.Name())
		os.Stderr.Write(said[max(len(said)-4096, 0):])
		return fmt.Errorf("%s: %w", b.name, err)
	}
	return nil
}

func (b broker) createTopic(s setup) error {
	c, err := dial(brokerAddr)
	if err != nil {
		return err
	}
	defer c.Close()
	if s.retention {
		return b.protocol.createTopic(c, s.queues, keep)
	}
	return b.protocol.createTopic(c, s.queues, 0)
}

// connect makes n clients. Those before an error stay open until their broker ends.
func connect[C any](addr string, n int, client func(c *wire.Conn, i int) (C, error)) ([]C, error) {
	return connectWithin(addr, usualTimeout, n, client)
}

// connectWithin is connect for clients whose reads and writes fail after timeout.
func connectWithin[C any](addr string, timeout time.Duration, n int, client func(c *wire.Conn, i int) (C, error)) ([]C, error) {
	all := make([]C, n)
	for i := range all {
		c, err := dialWithin(addr, timeout)
		if err == nil {
			all[i], err = client(c, i)
		}
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

func (b *running) producers(n int) ([]wire.Producer, error) {
	return connect(brokerAddr, n, func(c *wire.Conn, _ int) (wire.Producer, error) { return b.protocol.producer(c, b.queues) })
}

func (b *running) newGroup() string {
	b.groups++
	return fmt.Sprint("Bench", b.groups)
}
