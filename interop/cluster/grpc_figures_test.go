//go:build interop && linux

package cluster

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	headers "google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gantrymq/gantry/interop/artifacts"
)

var grpcWarmUp = flag.Duration("grpc-warm-up", 90*time.Second, "how long BenchmarkGRPCCPU lets the JVM compile under load")

// BenchmarkGRPCCPU measures the CPU time of servers for a message of 1 KiB that the
// official Go client sends, receives and acknowledges. Java's proxy runs in both its
// modes, with the broker inside ("local") and beside it ("cluster"). It listens on all
// addresses. The name server counts for Gantry only.
func BenchmarkGRPCCPU(b *testing.B) {
	p, endpoint := startGRPCPair(b, "--set", "flushDiskType=ASYNC_FLUSH") // as Java's broker has
	ours := grpcCPU(b, p, endpoint, time.Second)
	for _, mode := range []string{"local", "cluster"} {
		b.Run(mode, func(b *testing.B) {
			p, endpoint := startJavaProxy(b, mode, true)
			b.ReportMetric(float64(ours)/float64(grpcCPU(b, p, endpoint, *grpcWarmUp)), "of-java-5.4.0")
		})
	}
}

func grpcCPU(t testing.TB, p *pair, endpoint string, warmUp time.Duration) time.Duration {
	const window = 5 * time.Second
	for _, s := range p.servers {
		defer s.kill(t)
	}
	createGRPCScenarios(t, p.broker, "go", "1", "load")
	topic, group := grpcNames("go", "load", "1")
	ctx, service := grpcService(t, endpoint) // a JVM's first answer is too slow for the official client
	await(t, time.Minute, "the route", func() (bool, error) {
		route, err := service.QueryRoute(ctx, &pb.QueryRouteRequest{Topic: &pb.Resource{Name: topic}})
		return len(route.GetMessageQueues()) > 0, err
	})
	_, env := grpcProgram(t, "go")
	var consumed atomic.Int64
	log := logFile(t, "load", endpoint)
	t.Cleanup(func() { logTail(t, "load", log) })
	load, _, err := start("load", log, []string{grpcGoProgram(t, "load"), endpoint, topic, group}, env, func(line string) bool {
		if n, err := strconv.ParseInt(line, 10, 64); err == nil {
			consumed.Store(n)
		}
		return consumed.Load() > 0
	})
	if err != nil {
		t.Fatal(err)
	}
	defer load.kill()
	if _, err := load.waitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	time.Sleep(warmUp)
	if p.kind != gantry { // on a busy machine the time alone leaves the JVM cold, and the comparison too kind
		await(t, 20*time.Minute, "a warm JVM", func() (bool, error) { return consumed.Load() >= 150_000, nil })
	}
	work := func() (sum time.Duration) {
		for _, s := range p.servers {
			if s.kind == p.kind {
				sum += workOf(t, s.p.cmd.Process.Pid)
			}
		}
		return sum
	}
	cpu, n := work(), consumed.Load()
	time.Sleep(window)
	if cpu, n = work()-cpu, consumed.Load()-n; n == 0 {
		t.Fatalf("%s: nothing was consumed", p.kind)
	}
	t.Logf("%s: %v of CPU a message, %.0f messages/s, %d in all", p.kind, cpu/time.Duration(n), float64(n)/window.Seconds(), consumed.Load())
	return cpu / time.Duration(n)
}

func grpcService(t testing.TB, endpoint string, opts ...grpc.DialOption) (context.Context, pb.MessagingServiceClient) {
	conn, err := grpc.NewClient("passthrough:///"+endpoint, append(opts, grpc.WithNoProxy(), grpc.WithTransportCredentials(insecure.NewCredentials()))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return headers.AppendToOutgoingContext(t.Context(), "x-mq-client-id", "test"), pb.NewMessagingServiceClient(conn)
}

// workOf is the CPU time of a process without that of a JVM's compiler threads.
func workOf(t testing.TB, pid int) time.Duration {
	cpu := cpuOf(t, pid)
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid)) // the pattern is valid
	for _, dir := range threads {
		if name, _ := os.ReadFile(dir + "/comm"); bytes.Contains(name, []byte("Compiler")) {
			cpu -= cpuIn(t, dir)
		}
	}
	return cpu
}

// startJavaProxy starts the genuine proxy and broker, and our name server. Their JVMs are small unless they are measured.
func startJavaProxy(t testing.TB, mode string, measured bool) (p *pair, endpoint string) {
	names := newNamesrv(t, gantry)
	b := newBroker(t, java540, brokerConfig{namesrv: names.namesrvs})
	if measured {
		b.asInProduction(t)
		b.argv = slices.Insert(b.argv, 1, "-XX:-UseDynamicNumberOfCompilerThreads") // for workOf
	}
	proxy, endpoint := newJavaProxy(t, mode, b)
	p = &pair{java540, names.namesrvs[0], b.broker, []*server{names}}
	if mode == "cluster" {
		p.servers = append(p.servers, b)
	}
	p.servers = append(p.servers, proxy)
	p.start(t)
	return p, endpoint
}

func javaProxyJars(t testing.TB) string {
	lib, err := artifacts.Jars(t.Context(), "proxy", "proxy", java540.version())
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Join(lib, "*")
}

// newJavaProxy makes the genuine proxy with the JVM of a genuine broker. In the mode "local" it has that broker inside.
func newJavaProxy(t testing.TB, mode string, b *server) (_ *server, endpoint string) {
	endpoint = fmt.Sprint("127.0.0.1:", freePort(t))
	config := filepath.Join(t.TempDir(), "proxy.json")
	text := fmt.Sprintf(`{"rocketMQClusterName":%q,"namesrvAddr":%q,"localServeAddr":"127.0.0.1","useEndpointPortFromRequest":true,"grpcServerPort":%s,"remotingListenPort":%d}`,
		defaultCluster, b.namesrvs[0], port(endpoint), freePort(t))
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	proxy, brokerConf := *b, b.argv[len(b.argv)-1]
	proxy.name, proxy.log, proxy.p = "Java proxy", logFile(t, "proxy", endpoint), nil
	proxy.argv = slices.Concat(b.argv[:slices.Index(b.argv, "-cp")+1], []string{
		javaProxyJars(t), "org.apache.rocketmq.proxy.ProxyStartup", "-pm", mode, "-n", b.namesrvs[0], "-bc", brokerConf, "-pc", config,
	})
	proxy.isReady = func(line string) bool { return strings.Contains(line, "startup successfully") }
	return proxy.made(t), endpoint
}

// BenchmarkGRPCIdle measures what a thousand waiting receives cost in one polling time,
// from the calls to their answers.
func BenchmarkGRPCIdle(b *testing.B) {
	const polling = 20 * time.Second
	p, endpoint := startGRPCPair(b)
	createGRPCScenarios(b, p.broker, "go", "1", "idle")
	topic, group := grpcNames("go", "idle", "1")
	ctx, service := grpcService(b, endpoint)
	req := &pb.ReceiveMessageRequest{
		Group: &pb.Resource{Name: group}, MessageQueue: &pb.MessageQueue{Topic: &pb.Resource{Name: topic}},
		BatchSize: 32, AutoRenew: true, LongPollingTimeout: durationpb.New(polling),
	}
	pid := p.last().p.cmd.Process.Pid
	before := cpuOf(b, pid)
	var wg sync.WaitGroup
	for range 1000 {
		wg.Go(func() {
			var answer *pb.ReceiveMessageResponse
			stream, err := service.ReceiveMessage(ctx, req)
			if err == nil {
				answer, err = stream.Recv()
			}
			if answer.GetStatus().GetCode() != pb.Code_MESSAGE_NOT_FOUND {
				b.Error(answer, err)
			}
		})
	}
	wg.Wait()
	b.ReportMetric(100*float64(cpuOf(b, pid)-before)/float64(polling), "%-of-a-core")
}
