package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

func TestWindowForDuplicates(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		at := b.serve("--relay-listen", "127.0.0.1:0").at
		b.server("broker", "--data", "/other", "--listen", "127.0.0.1:0", "--namesrv", at.NameServer, "--set", "brokerName=broker-b")
		n := " --namesrv " + at.NameServer
		b.says(exitOK, "topic create Orders --queues 1 --dedup 300s"+n)
		b.says(exitOK, "topic describe Orders"+n, "dedup", "5m")
		b.says(exitUsage, "topic update Orders --dedup 5s"+n, "from 10s to 24h")
		b.says(exitFailed, "topic create Prices --compaction --dedup 1m"+n, "is compacted")

		send := "send Orders --key dedup:k --body "
		b.says(exitOK, send+"first"+n, "!duplicate")
		for range 3 {
			b.says(exitOK, send+"again"+n, "duplicate")
			b.says(exitOK, send+"again --json --namesrv "+at.Relay, `"duplicate":true`)
		}
		b.says(exitOK, "topic update Orders --dedup off"+n)
		b.says(exitOK, send+"off"+n, "!duplicate")
		b.says(exitOK, "topic describe Orders"+n, "dedup", "off")
		b.says(exitOK, "topic update Orders --dedup default"+n)
		b.says(exitOK, send+"default"+n, "duplicate")
		b.says(exitUsage, "send Orders --key dedup:k --lines"+n, "every line but the first")
		wantBodies(t, b.says(exitOK, "receive Orders --from-earliest --idle 5s --json"+n), "first", "off")
	})
}

func TestCopiesOfAdministratorsAreNoDuplicates(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		at := b.serve().at
		n := " --namesrv " + at.NameServer
		b.says(exitOK, "topic create Orders --queues 1 --dedup 1h"+n)
		id := jsonLines[map[string]any](t, b.says(exitOK, "send Orders --key dedup:k --body m --json"+n))[0]["offsetMsgId"].(string)
		exported := b.says(exitOK, "receive Orders --from-earliest -n 1 --json"+n)
		b.mustIn(exitOK, exported, strings.Fields("store import"+n)...)
		b.says(exitOK, "admin queryMsgById -s true -t Orders -i "+id+" -n "+at.NameServer)

		b.says(exitOK, "send Orders --key dedup:timer --delay 5m --body timer"+n)
		b.server("broker", "--data", "/other", "--listen", "127.0.0.1:0", "--namesrv", at.NameServer, "--set", "brokerName=broker-b")
		b.says(exitOK, "topic create Orders"+n)
		for _, from := range []string{"broker-a", "broker-b"} { // it returns to the broker of its first copy
			b.says(exitOK, "topic move-timers Orders --from "+from+n, ": 1")
			time.Sleep(2 * time.Second)
		}
		time.Sleep(6 * time.Minute)
		wantBodies(t, b.says(exitOK, "receive Orders --group all --from-earliest --idle 5s --json"+n), "m", "m", "m", "timer")
	})
}

func TestDedupKeyMayStandAnywhere(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		n := " --namesrv " + b.serve().at.NameServer
		b.says(exitOK, "send Orders --key dedup:k --key trace1 --body b"+n, "!duplicate")
		b.says(exitOK, "send Orders --key dedup:k --key trace2 --body b"+n, "duplicate")
		b.says(exitOK, "topic create Prices --compaction"+n)
		b.says(exitOK, "send Prices --key dedup:k --key a --body b"+n)
		b.says(exitOK, "receive Prices --from-earliest -n 1 --json"+n, `"KEYS":"a"`) // all keys together are the compaction key

		b.says(exitOK, "topic create Steps --type fifo"+n)
		b.says(exitOK, "send Steps --key dedup:1 --key alice --body b"+n)
		b.mustIn(exitOK, `{"topic":"Steps","keys":"dedup:2 alice","body":"b"}`, strings.Fields("store import"+n)...)
		if got := b.says(exitOK, "receive Steps --from-earliest -n 2 --json"+n); strings.Count(got, `"__SHARDINGKEY":"alice"`) != 2 {
			t.Errorf("the message group is not the ordinary key:\n%s", got)
		}
	})
}
