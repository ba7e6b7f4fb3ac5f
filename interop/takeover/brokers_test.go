//go:build interop && linux

package takeover

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/interop/artifacts"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// gantry stands in the place of a version of RocketMQ.
const gantry = "gantry"

// logWarnings puts Java's warnings into its output, which a failed test prints.
const logWarnings = `<configuration>
<appender name="out" class="ch.qos.logback.core.ConsoleAppender"><encoder><pattern>%d %p %t: %m%n</pattern></encoder></appender>
<root level="WARN"><appender-ref ref="out"/></root>
</configuration>`

// broker is a process that can be started several times on its store.
type broker struct {
	addr, store, conf, log string

	argv   []string
	ready  string // in its output
	cmd    *exec.Cmd
	client *remoting.Client
}

var portsTaken atomic.Int32

// newPort returns a port with free neighbours. The tests have the network to themselves.
func newPort() int32 { return 20000 + 10*portsTaken.Add(1) }

func newBroker(t *testing.T, kind, store string, settings ...string) *broker {
	home, port := t.TempDir(), newPort()
	b := &broker{
		addr: fmt.Sprint("127.0.0.1:", port), store: store, conf: filepath.Join(home, "broker.conf"), log: filepath.Join(home, "output"),
		client: remoting.NewClient(remoting.ClientOptions{}),
	}
	lines := append([]string{
		"brokerClusterName=GoldenCluster", "brokerName=broker-a", "brokerIP1=127.0.0.1", fmt.Sprint("listenPort=", port), "storePathRootDir=" + store,
		"fileReservedTime=500000", "transactionCheckInterval=3600000", "diskMaxUsedSpaceRatio=95",
		"waitTimeMillsInSendQueue=60000", "waitTimeMillsInPullQueue=60000", "osPageCacheBusyTimeOutMills=60000",
	}, settings...)
	must(t, os.WriteFile(b.conf, []byte(strings.Join(lines, "\n")), 0o600))
	b.argv, b.ready = []string{os.Getenv(binaryEnv), "serve", "--config", b.conf, "--listen", b.addr, "--namesrv-listen", fmt.Sprint("127.0.0.1:", newPort())}, b.addr
	if kind != gantry {
		lib, err := jars(kind)
		must(t, err)
		logback := filepath.Join(home, "conf", "logback_broker.xml")
		must(t, os.Mkdir(filepath.Dir(logback), 0o700))
		must(t, os.WriteFile(logback, []byte(logWarnings), 0o600))
		b.argv = artifacts.SmallJVM(home, "-Drocketmq.home.dir="+home, "-Drmq.logback.configurationFile="+logback,
			"-cp", filepath.Join(lib, "*"), "org.apache.rocketmq.broker.BrokerStartup", "-c", b.conf)
		b.ready = "boot success"
	}
	t.Cleanup(func() {
		end(os.Kill, b)
		b.client.Close()
		if out, _ := os.ReadFile(b.log); t.Failed() {
			t.Logf("%s at %s:\n%s", kind, b.addr, artifacts.Tail(string(out)))
		}
	})
	return b
}

// start returns when the brokers respond.
func start(t *testing.T, brokers ...*broker) {
	t.Helper()
	for _, b := range brokers {
		out, err := os.Create(b.log)
		must(t, err)
		cmd := exec.Command(b.argv[0], b.argv[1:]...)
		cmd.Stdout, cmd.Stderr = out, out
		must(t, errors.Join(cmd.Start(), out.Close()))
		b.cmd = cmd
	}
	for _, b := range brokers {
		await(t, "the broker at "+b.addr, func() error {
			if stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", b.cmd.Process.Pid)); strings.Contains(string(stat), ") Z ") {
				t.Fatalf("the broker at %s has ended", b.addr)
			}
			if out, _ := os.ReadFile(b.log); !strings.Contains(string(out), b.ready) {
				return errors.New("it is not ready")
			}
			_, err := b.ask(remoting.ReqGetAllConsumerOffset, nil)
			return err
		})
	}
}

// end sends all brokers a signal at once, and waits for them.
func end(signal os.Signal, brokers ...*broker) {
	for _, b := range brokers {
		if b.cmd != nil {
			b.cmd.Process.Signal(signal)
		}
	}
	for _, b := range brokers {
		if b.cmd != nil {
			b.cmd.Wait()
			b.cmd = nil
		}
	}
}

// ask sends a request whose header has the given names and values. Any code but success is an error.
func (b *broker) ask(code int32, body []byte, fields ...any) (*remoting.Command, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	req := remoting.NewRequest(code, nil)
	req.Body = body
	for i := 0; i < len(fields); i += 2 {
		req.Ext.Set(fields[i].(string), fmt.Sprint(fields[i+1]))
	}
	resp, err := b.client.Invoke(ctx, b.addr, req)
	if err != nil {
		return nil, err
	}
	return resp, resp.Err()
}

// offset returns the result of a request for an offset of a queue.
func (b *broker) offset(t *testing.T, code int32, topic string, queue int32, more ...any) int64 {
	t.Helper()
	resp, err := b.ask(code, nil, append(more, "topic", topic, "queueId", queue)...)
	must(t, err)
	n, err := strconv.ParseInt(resp.Ext.Value("offset"), 10, 64)
	must(t, err)
	return n
}

// send stores a batch, or a single message, and returns its queue offset.
func (b *broker) send(topic string, queue int32, items ...message.BatchItem) (offset int64, err error) {
	body, properties := items[0].Body, items[0].Properties
	if len(items) > 1 {
		body, properties = make([]byte, 0, 2*len(items)*len(body)), message.NewProperties("WAIT", "true")
		for _, item := range items {
			if body, err = message.AppendBatchItem(body, item); err != nil {
				return 0, err
			}
		}
	}
	resp, err := b.ask(remoting.ReqSendMessage, body, "producerGroup", "senders", "topic", topic, "defaultTopic", "TBW102", "defaultTopicQueueNums", queues,
		"queueId", queue, "sysFlag", 0, "bornTimestamp", time.Now().UnixMilli(), "flag", 0, "properties", properties, "batch", len(items) > 1)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(resp.Ext.Value("queueOffset"), 10, 64)
}

// pull returns some messages from an offset on, and at least one.
func (b *broker) pull(t *testing.T, topic string, queue int32, offset int64) (got []message.Ext) {
	t.Helper()
	resp, err := b.ask(remoting.ReqPullMessage, nil, "consumerGroup", "TOOLS_CONSUMER", "topic", topic, "queueId", queue, "queueOffset", offset,
		"maxMsgNums", 32, "sysFlag", 4, "commitOffset", 0, "suspendTimeoutMillis", 0, "subscription", "*", "subVersion", 0, "expressionType", "TAG")
	if err != nil || len(resp.Body) == 0 {
		t.Fatalf("pull %s/%d at %d: %v", topic, queue, offset, err)
	}
	got = decode(t, resp.Body)
	for i, m := range got {
		if want := offset + int64(i); int64(m.QueueOffset) != want && !message.IsLight(topic) {
			t.Fatalf("%s/%d: offset %d in the place of %d", topic, queue, m.QueueOffset, want)
		}
	}
	return got
}

func decode(t *testing.T, records []byte) (got []message.Ext) {
	for rest := records; len(rest) > 0; rest = rest[message.Size(rest):] {
		m, err := message.Decode(rest[:message.Size(rest)])
		must(t, err)
		got = append(got, m)
	}
	return got
}

// serve runs check against Gantry and against a plain Java broker, each on its own copy of a store.
func serve(t *testing.T, store, version string, settings []string, check func(*testing.T, *broker)) {
	for _, kind := range []string{gantry, version} {
		t.Run(kind, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "store")
			must(t, artifacts.Run(t.Context(), "", "cp", "-a", store, dir))
			b := newBroker(t, kind, dir, settings...)
			start(t, b)
			check(t, b)
		})
	}
}
