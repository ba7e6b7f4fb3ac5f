//go:build interop && linux

package cluster

import (
	"flag"
	"slices"
	"strconv"
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/remoting"
)

var (
	heldMessages = flag.Int("held", 200_000, "how many messages the consumer of BenchmarkHeldMessages holds")
	heldTime     = flag.Duration("held-for", 45*time.Second, "how long it holds them")
)

// BenchmarkHeldMessages measures the log and the CPU time that it takes to keep messages invisible
// for a push consumer that has stalled, and then how long the server takes to start after a kill.
func BenchmarkHeldMessages(b *testing.B) {
	p, endpoint := startGRPCPair(b, "--set", "flushDiskType=ASYNC_FLUSH")
	createGRPCScenarios(b, p.broker, "raw", "1", "held")
	c := newRawClient(b, endpoint, "consumer", "held")
	for batch := range slices.Chunk(slices.Repeat([][]byte{[]byte("m")}, *heldMessages), 1000) {
		c.send(pb.MessageType_NORMAL, batch...)
	}
	for held := 0; held < *heldMessages; {
		held += len(c.receive())
	}
	logBefore, cpuBefore := logEnd(b, p.broker), cpuOf(b, p.last().p.cmd.Process.Pid)
	for end := time.Now().Add(*heldTime); time.Now().Before(end); time.Sleep(min(10*time.Second, time.Until(end))) {
		c.beat(pb.ClientType_PUSH_CONSUMER)
	}
	b.ReportMetric(float64(logEnd(b, p.broker)-logBefore)/1e6, "MB-of-log")
	b.ReportMetric((cpuOf(b, p.last().p.cmd.Process.Pid) - cpuBefore).Seconds(), "s-of-CPU")
	if again := c.receive(); len(again) > 0 {
		b.Fatalf("%d messages came again", len(again))
	}
	p.last().kill(b)
	began := time.Now()
	p.start(b)
	b.ReportMetric(time.Since(began).Seconds(), "s-to-restart")
}

func logEnd(t testing.TB, broker string) int64 {
	var info remoting.KVTable
	if err := remoting.DecodeBody(must(t, broker, remoting.ReqGetBrokerRuntimeInfo, nil, nil).Body, &info); err != nil {
		t.Fatal(err)
	}
	end, err := strconv.ParseInt(info.Table["commitLogMaxOffset"], 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return end
}
