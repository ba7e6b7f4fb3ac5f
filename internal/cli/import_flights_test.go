package cli

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

const firstBorn = 1796000000000

// mixedExport returns the messages 1 to n, which take turns in the four queues of the topics T0 and T1.
// Now and then one does not fit a batch.
func mixedExport(n int) string {
	var text strings.Builder
	for i := 1; i <= n; i++ {
		retries, width := 0, 100+i/100
		switch i % 211 {
		case 7:
			retries = 2
		case 8:
			width = 5000
		}
		fmt.Fprintf(&text, `{"topic":"T%d","queueId":%d,"flag":%d,"bornTimestamp":%d,"reconsumeTimes":%d,"properties":{"KEYS":"k%[3]d","own":"%[3]d"},"body":"%[6]s"}`+"\n",
			i%2, i/2%4, i, firstBorn+i, retries, fmt.Sprintf("%*d", width, i))
	}
	return text.String()
}

// importedNumbers returns those of a mixedExport, sorted. It checks that each message is whole, and in its queue and its order.
func (r *running) importedNumbers() (numbers []int) {
	t := r.b.t
	t.Helper()
	for _, topic := range []string{"T0", "T1"} {
		last := make(map[int32]int)
		for _, m := range jsonLines[msgtext.Message](t, r.ask("receive", topic, "--peek", "--from-earliest", "--idle", "1s", "--json").stdout) {
			n, _ := strconv.Atoi(strings.TrimSpace(*m.Body))
			props := message.Properties(m.Properties).Map()
			isWhole := int(m.Flag) == n && m.BornTimestamp == firstBorn+int64(n) && (m.ReconsumeTimes == 2) == (n%211 == 7) &&
				props["own"] == strconv.Itoa(n) && props[message.PropCluster] != "" && props[message.PropUniqKey] != ""
			if !isWhole || topic != fmt.Sprint("T", n%2) || int(m.QueueID) != n/2%4 || n <= last[m.QueueID] {
				t.Fatalf("after %d came %+v", last[m.QueueID], m)
			}
			numbers, last[m.QueueID] = append(numbers, n), n
		}
	}
	slices.Sort(numbers)
	return numbers
}

func (r *running) createMixedTopics() {
	for _, topic := range []string{"T0", "T1"} {
		r.must(exitOK, "topic", "create", topic, "--queues", "4")
	}
}

func TestImportSendsTheMessagesOfAQueueTogether(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	for name, prepare := range map[string]func(*running){"known topics": (*running).createMixedTopics, "new topics": func(*running) {}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				s := newBench(t).serve("--http", "127.0.0.1:0")
				prepare(s)
				s.mustIn(exitOK, mixedExport(6000), "store", "import")
				if got := numberRanges(s.importedNumbers()); got != "1-6000" {
					t.Errorf("stored %s", got)
				}
				if n := s.requests("SEND_MESSAGE_V2") + s.requests("SEND_BATCH_MESSAGE"); n == 0 || n > 3000 {
					t.Errorf("it took %d requests", n)
				}
			})
		})
	}
}

func TestImportGoesOnWhenBatchesAreTooLarge(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve("--set", "maxMessageSize=6000")
		s.createMixedTopics()
		s.mustIn(exitOK, mixedExport(4000), "store", "import")
		if got := numberRanges(s.importedNumbers()); got != "1-4000" {
			t.Errorf("stored %s", got)
		}
	})
}

func TestImportOfSeveralQueuesTellsAFullDiskExactly(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		s, disk := b.serve(), b.fs.(*memfs.FS)
		s.createMixedTopics()
		const before = 16 // they create the files of the queues
		s.mustIn(exitOK, mixedExport(before), "store", "import")
		disk.SetCapacity(disk.Used() + 1<<20)
		got := s.askIn(mixedExport(9000), "store", "import", "--from-line", strconv.Itoa(before+1))
		disk.SetCapacity(1 << 30)
		failed := regexp.MustCompile(`--from-line (\d+) continues`).FindStringSubmatch(got.stderr)
		if got.code != exitFailed || failed == nil || strings.Contains(got.stderr, "may be stored") {
			t.Fatalf("exit code %d, %s", got.code, got.stderr)
		}
		line, _ := strconv.Atoi(failed[1])
		want := fmt.Sprintf("1-%d", line-1)
		if later := regexp.MustCompile(`are stored: (.*)`).FindStringSubmatch(got.stderr); later != nil {
			want += ", " + later[1]
		}
		if stored := numberRanges(s.importedNumbers()); stored != want {
			t.Errorf("stored %s after\n%s", stored, got.stderr)
		}
	})
}

// Each flight takes one round trip, so these interrupts meet the first dozen.
func TestAnInterruptedImportLeavesNoGap(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	export := mixedExport(6000)
	for after := 17 * time.Millisecond; after < 45*time.Millisecond; after += 4 * time.Millisecond {
		inBubble(t, func(t *testing.T) {
			s := newDistantBench(t).serve()
			s.createMixedTopics()
			ctx, interrupt := context.WithCancel(t.Context())
			defer time.AfterFunc(after, interrupt).Stop()
			got := s.b.runIn(ctx, export, "store", "import", "--namesrv", s.at.NameServer)
			if next := regexp.MustCompile(`--from-line (\d+) continues`).FindStringSubmatch(got.stderr); next != nil {
				s.mustIn(exitOK, export, "store", "import", "--from-line", next[1])
			}
			if stored := numberRanges(s.importedNumbers()); stored != "1-6000" {
				t.Errorf("after %v: stored %s\n%s", after, stored, got.stderr)
			}
		})
	}
}

func TestFlightsAndPopsThroughAProxy(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	inBubble(t, func(t *testing.T) {
		s := newDistantBench(t).serve()
		s.createMixedTopics()
		s.must(exitOK, "topic", "create", "Lines", "--queues", "1")
		proxy := s.b.server("proxy", "--namesrv", s.at.NameServer, "--listen", "127.0.0.1:0", "--relay-listen", "127.0.0.1:0", "--data", t.TempDir())
		relayed := &running{b: s.b, at: readyJSON{NameServer: proxy.at.Relay}}
		within := func(most int, stdin, line string) (stdout string) {
			t.Helper()
			if n := roundTrips(func() { stdout = relayed.mustIn(exitOK, stdin, strings.Fields(line)...) }); n > most {
				t.Errorf("%s took %d round trips", line, n)
			}
			return stdout
		}
		within(100, numberedLines("%d", 3000), "send Lines --lines --property a=b")
		if got := numberRanges(s.storedNumbers("Lines")); got != "1-3000" {
			t.Errorf("sent %s", got)
		}
		within(200, mixedExport(6000), "store import")
		if got := numberRanges(s.importedNumbers()); got != "1-6000" {
			t.Errorf("imported %s", got)
		}
		const pop = "receive T0 -g G --pop --from-earliest --body-only --invisible 2s --idle 10s"
		popped := strings.Fields(within(250, "", pop+" -n 3000"))
		if slices.Sort(popped); len(slices.Compact(popped)) != 3000 {
			t.Errorf("popped %d different messages", len(slices.Compact(popped)))
		}
		relayed.must(exitFound, strings.Fields(pop)...) // all were acknowledged
	})
}

// requests returns how many requests of a kind the broker has answered.
func (r *running) requests(name string) (sum int) {
	resp, err := r.b.httpClient(nil).Get("http://" + r.at.HTTP + "/metrics")
	if err != nil {
		r.b.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body) // a short text has too few requests
	for _, found := range regexp.MustCompile(`(?mi)^\w+_count\{.*"`+name+`".*\} (\d+)$`).FindAllSubmatch(text, -1) {
		n, _ := strconv.Atoi(string(found[1]))
		sum += n
	}
	return sum
}
