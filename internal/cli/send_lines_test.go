package cli

import (
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/message"
)

// numberedLines returns the lines 1 to n in a format.
func numberedLines(format string, n int) string {
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, format+"\n", i+1)
	}
	return text.String()
}

// roundTrips returns how many fit into the time of f on a distant bench.
func roundTrips(f func()) int {
	began := time.Now()
	f()
	return int(time.Since(began) / (2 * time.Millisecond))
}

// storedNumbers returns the bodies of a topic with one queue, which are numbers.
func (r *running) storedNumbers(topic string) (numbers []int) {
	for _, m := range jsonLines[msgtext.Message](r.b.t, r.ask("receive", topic, "--peek", "--from-earliest", "--idle", "1s", "--json").stdout) {
		n, _ := strconv.Atoi(strings.TrimSpace(*m.Body))
		numbers = append(numbers, n)
	}
	return numbers
}

func TestManyMessagesShareARoundTrip(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	const count = 3000
	for name, c := range map[string]struct{ command, format string }{
		"lines":                 {"send T --lines --message-group g", "%d"},
		"lines with a property": {"send T --lines --property a=b", "%d"},
		"delayed lines":         {"send T --lines --delay 1s", "%d"},
		"import":                {"store import", `{"topic":"T","queueId":0,"body":"%d"}`},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				s := newDistantBench(t).serve()
				s.must(exitOK, "topic", "create", "T", "--queues", "1")
				if n := roundTrips(func() { s.mustIn(exitOK, numberedLines(c.format, count), strings.Fields(c.command)...) }); n > 50 {
					t.Errorf("%d messages took %d round trips", count, n)
				}
				time.Sleep(5 * time.Second)
				got := s.storedNumbers("T")
				if len(got) != count || name != "delayed lines" && numberRanges(got) != "1-3000" {
					t.Errorf("stored %s", numberRanges(got))
				}
			})
		})
	}
}

func TestPoppedMessagesShareTheRoundTripOfTheirAcks(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		s := newDistantBench(t).serve()
		s.mustIn(exitOK, numberedLines("%d", 640), "send", "T", "--lines")
		pop := strings.Fields("receive T --pop -g G --from-earliest --invisible 2s --idle 10s -n 640")
		if n := roundTrips(func() { s.must(exitOK, pop...) }); n > 120 {
			t.Errorf("20 pops took %d round trips", n)
		}
		s.must(exitFound, pop...)
	})
}

func TestATypedLineLeavesAtOnce(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for command, format := range map[string]string{"send T --lines": "%d\n", "store import --context local": `{"topic":"T","body":"%d"}` + "\n"} {
		inBubble(t, func(t *testing.T) {
			b, s := startOpen(t)
			b.says(exitOK, "topic create T --queues 1")
			in, typed := io.Pipe()
			a, code := b.app(io.Discard, io.Discard), make(chan int)
			a.stdin = in
			go func() { code <- a.main(t.Context(), strings.Fields(command)) }()
			for n := 1; n <= 3; n++ {
				fmt.Fprintf(typed, format, n)
				if got := s.storedNumbers("T"); len(got) != n {
					t.Errorf("%s: after line %d the topic has %v", command, n, got)
				}
			}
			typed.Close()
			<-code
		})
	}
}

func TestNoLineFollowsOneThatIsTooLarge(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve("--set", "maxMessageSize=1000")
		s.must(exitOK, "topic", "create", "T", "--queues", "1")
		got := s.askIn(numberedLines("%d", 500)+strings.Repeat("x", 2000)+"\n"+numberedLines("%d", 500), "send", "T", "--lines")
		if got.code != exitFailed || strings.Count(got.stdout, "SEND_OK") != 500 || !strings.HasPrefix(got.stderr, "gantry: line 501: ") {
			t.Errorf("exit code %d, %s", got.code, got.stderr)
		}
		if stored := numberRanges(s.storedNumbers("T")); stored != "1-500" {
			t.Errorf("stored %s", stored)
		}
	})
}

func TestLinesWaitForASendLimit(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		s.must(exitOK, "topic", "create", "T", "--queues", "1", "--send-rate", "10")
		s.mustIn(exitOK, numberedLines("%d", 100), "send", "T", "--lines", "--message-group", "g")
		if stored := numberRanges(s.storedNumbers("T")); stored != "1-100" {
			t.Errorf("stored %s", stored)
		}
	})
}

func TestAFullDiskInTheMiddleIsToldExactly(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for command, format := range map[string]string{"send T --lines --message-group g": "%300d", "store import": `{"topic":"T","queueId":0,"body":"%300d"}`} {
		inBubble(t, func(t *testing.T) {
			b := newBench(t)
			s, disk := b.serve(), b.fs.(*memfs.FS)
			s.must(exitOK, "topic", "create", "T", "--queues", "1")
			s.must(exitOK, "send", "T", "--body", "0")
			disk.SetCapacity(disk.Used() + 1<<20)
			got := s.askIn(numberedLines(format, 5000), strings.Fields(command)...)
			disk.SetCapacity(1 << 30)
			failed := regexp.MustCompile(`gantry: line (\d+): `).FindStringSubmatch(got.stderr)
			if got.code != exitFailed || failed == nil || strings.Contains(got.stderr, "may be stored") {
				t.Fatalf("%s: exit code %d, %s", command, got.code, got.stderr)
			}
			line, _ := strconv.Atoi(failed[1])
			want := fmt.Sprintf("0-%d", line-1)
			if later := regexp.MustCompile(`are stored: (.*)`).FindStringSubmatch(got.stderr); later != nil {
				want += ", " + later[1]
			}
			if stored := numberRanges(s.storedNumbers("T")); stored != want {
				t.Errorf("%s: stored %s after\n%s", command, stored, got.stderr)
			}
		})
	}
}

func TestLinesThatWereInFlightAreNamed(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b, network := newBench(t), memnet.New()
		server, sender := network.Host("10.0.0.1"), network.Host("10.0.0.2")
		b.network = server
		s := b.serve("--no-auth", "--listen", "10.0.0.1:10911", "--namesrv-listen", "10.0.0.1:9876")
		s.must(exitOK, "topic", "create", "T", "--queues", "1")
		in, typed := io.Pipe()
		var out lockedBuffer
		a, code := b.app(&out, &out), make(chan int)
		a.stdin, a.network = in, sender
		go func() { code <- a.main(t.Context(), strings.Fields("send T --lines -n 10.0.0.1:9876")) }()
		io.WriteString(typed, "1\n2\n3\n")
		time.Sleep(time.Second)
		defer network.Drop(server, sender)()
		io.WriteString(typed, "4\n5\n\n7\n8\n")
		typed.Close()
		if <-code != exitFailed || !strings.Contains(out.String(), "may be stored: 5, 7-8\ngantry: line 4: ") {
			t.Error(out.String())
		}
	})
}

func TestBatchesOfLinesAreSpreadAndToldOneByOne(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		s.must(exitOK, "topic", "create", "T", "--queues", "4")
		sent := jsonLines[sendJSON](t, s.mustIn(exitOK, numberedLines("%d", 400), "send", "T", "--lines", "--tag", "a", "--json"))
		inQueue := make(map[int32]int)
		for _, m := range jsonLines[msgtext.Message](t, s.must(exitOK, "receive", "T", "--from-earliest", "--tag", "a", "-n", "400", "--json")) {
			n, _ := strconv.Atoi(*m.Body)
			if told := sent[n-1]; told.QueueID != m.QueueID || told.QueueOffset != m.QueueOffset || told.OffsetMsgID != m.MsgID || told.MsgID != message.Properties(m.Properties).UniqKey() {
				t.Fatalf("told %+v of %+v", told, m)
			}
			inQueue[m.QueueID]++
		}
		if len(inQueue) != 4 {
			t.Errorf("the queues have %v", inQueue)
		}
	})
}
