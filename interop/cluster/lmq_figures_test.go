//go:build interop

package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// BenchmarkLMQs measures the broker's CPU time for a message that is sent to an LMQ, pulled and
// committed. The LMQs take turns, which is the worst case for every cache. The first message of
// each is measured apart, with a kill and a stop after it.
func BenchmarkLMQs(b *testing.B) {
	const messages = 1_000_000
	for _, queues := range []int{1000, 100_000} {
		b.Run(fmt.Sprint("queues=", queues), func(b *testing.B) {
			set := maps.Clone(withLMQs)
			set["flushDiskType"] = "ASYNC_FLUSH"
			p := newPair(b, gantry, brokerConfig{set: set})
			report := func(what string, began time.Time, cpu time.Duration) {
				b.Logf("%s: %v, %v of CPU time", what, time.Since(began).Round(time.Millisecond), cpu.Round(time.Millisecond))
			}
			start := func(what string) {
				began := time.Now()
				p.start(b)
				report(what, began, cpuOf(b, p.last().p.cmd.Process.Pid))
			}
			stop := func(what string) {
				process, began := p.last().p, time.Now()
				before := cpuOf(b, process.cmd.Process.Pid)
				process.cmd.Process.Signal(os.Interrupt)
				<-process.done // on a slow disk this exceeds stopLimit
				report(what, began, process.cmd.ProcessState.UserTime()+process.cmd.ProcessState.SystemTime()-before)
			}
			p.start(b)
			passThroughLMQs(b, p.broker, queues, 0, queues)
			p.last().kill(b)
			start("start after a kill, all queues new")
			stop("stop, all queues new")

			start("start after a stop")
			pid := p.last().p.cmd.Process.Pid
			before := cpuOf(b, pid)
			passThroughLMQs(b, p.broker, queues, queues, messages)
			after := cpuOf(b, pid)
			b.Logf("%v of CPU time for %d messages", after-before, messages)
			handles, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
			if err != nil {
				b.Fatal(err)
			}
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
			var size, resident, shared int
			fmt.Sscan(string(status), &size, &resident, &shared)
			b.ReportMetric(float64((after-before).Microseconds())/messages, "cpu-µs/msg")
			b.ReportMetric(float64(len(handles)), "handles")
			b.ReportMetric(float64((resident-shared)*os.Getpagesize()>>20), "MiB")
			p.last().kill(b)
			start("start after a kill, all queues changed")
			stop("stop, all queues changed")
		})
	}
}

// passThroughLMQs sends and pulls count messages, numbered from first on.
func passThroughLMQs(b *testing.B, broker string, queues, first, count int) {
	cl := remoting.NewClient(remoting.ClientOptions{})
	defer cl.Close()
	call := func(code int32, h remoting.Header, body []byte) error {
		req := remoting.NewRequest(code, h)
		req.Body = body
		ctx, cancel := context.WithTimeout(b.Context(), 50*time.Second)
		defer cancel()
		resp, err := cl.Invoke(ctx, broker, req)
		if err != nil {
			return err
		}
		return resp.Err()
	}
	body := make([]byte, 128)
	pass := func(i int) error {
		queue, offset := fmt.Sprint(message.LightPrefix, (first+i)%queues), int64((first+i)/queues)
		return cmp.Or(
			call(remoting.ReqSendMessage, &remoting.SendMessageRequest{
				ProducerGroup: "P", Topic: "T", DefaultTopic: "TBW102", DefaultTopicQueueNums: 1,
				Properties: string(message.NewProperties(message.PropInnerMultiDispatch, queue)),
			}, body),
			call(remoting.ReqPullMessage, &remoting.PullMessageRequest{
				ConsumerGroup: queue, Topic: queue, QueueOffset: offset, CommitOffset: offset, MaxMsgNums: 1, MaxMsgBytes: 1 << 20, Subscription: "*",
				SysFlag: remoting.PullSubscription | remoting.PullSuspend | remoting.PullCommitOffset, SuspendTimeoutMillis: 60_000,
			}, nil))
	}
	const workers = 50 // it divides the number of LMQs, so each has one worker
	err := base.Parallel(b.Context(), workers, workers, func(_, worker int) (err error) {
		for i := worker; i < count && err == nil; i += workers {
			err = pass(i)
		}
		return err
	})
	if err != nil {
		b.Fatal(err)
	}
}
