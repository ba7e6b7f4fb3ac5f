//go:build interop && linux

package cluster

import (
	"flag"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

var backlog = flag.Int("backlog", 200_000, "how many messages BenchmarkPopRate reads in each round")

// BenchmarkPopRate lets Java's push consumer read a backlog of 1 KiB messages from Gantry,
// pulling and popping in turns. The client pauses when it holds too many messages, so it
// runs with its default limits and without them.
func BenchmarkPopRate(b *testing.B) {
	p := newPair(b, gantry, brokerConfig{set: map[string]string{"mappedFileSizeCommitLog": "1073741824", "flushDiskType": "ASYNC_FLUSH"}})
	p.start(b)
	client := newJavaClient(b, java540.version(), p.namesrv, "-XX:TieredStopAtLevel=4")
	const topic = "Backlog"
	client.run(b, "backlog-fill", newSuffix(), nil, topic, strconv.Itoa(*backlog)).check(b)

	rate := func(mode, limits string) float64 {
		group, pid := "G_"+newSuffix(), p.last().p.cmd.Process.Pid
		must(b, p.broker, remoting.ReqUpdateAndCreateSubscriptionGroup, nil, remoting.EncodeBody(new(remoting.NewGroupConfig(group))))
		must(b, p.broker, remoting.ReqSetMessageRequestMode, nil, remoting.EncodeBody(&remoting.RequestMode{Topic: topic, ConsumerGroup: group, Mode: mode, PopShareQueueNum: 8}))
		ours, theirs := cpuOf(b, pid), workOf(b, client.p.cmd.Process.Pid)
		r := client.run(b, "backlog-drain", newSuffix(), nil, topic, strconv.Itoa(*backlog), group, limits)
		r.check(b)
		n := time.Duration(r.Facts["messages"].(float64))
		b.Logf("%s, %s: %.0f messages/s; CPU a message: broker %v, client %v", mode, limits, r.Facts["rate"], (cpuOf(b, pid)-ours)/n, (workOf(b, client.p.cmd.Process.Pid)-theirs)/n)
		return r.Facts["rate"].(float64)
	}
	for _, limits := range []string{"unlimited", "default"} {
		var shares []float64
		for range 3 {
			shares = append(shares, rate("POP", limits)/rate("PULL", limits))
		}
		slices.Sort(shares)
		b.ReportMetric(shares[1], "pop/pull-"+limits)
	}
}
