package cli

import (
	"bytes"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

func TestReceivePop(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		bodies := []string{"alpha", "beta", "gamma"}
		for _, body := range bodies {
			s.must(exitOK, "send", "Orders", "--body", body, "--tag", "t"+body[:1])
		}
		pop := func(exit int, args ...string) string {
			return s.must(exit, slices.Concat([]string{"receive", "Orders", "--pop"}, args)...)
		}
		// The first run takes no more than it prints, so the second need not wait an hour.
		got := pop(exitOK, "--from-earliest", "-n", "1", "--invisible", "1h") + pop(exitOK, "-n", "2", "--idle", "1m")
		for _, body := range bodies {
			if strings.Count(got, body) != 1 {
				t.Errorf("%s did not come once:\n%s", body, got)
			}
		}
		if got := pop(exitOK, "--group", "tagged", "--from-earliest", "--tag", "tb", "-n", "1"); !strings.Contains(got, "beta") {
			t.Errorf("by tag: %s", got)
		}
		pop(exitFound, "--idle", "100ms")
		pop(exitFailed, "--sql", "a >")
		pop(exitUsage, "--invisible", "73h")
		s.must(exitUsage, "receive", "Orders", "--invisible", "1m")
	})
}

func TestPopOutlivesItsTopic(t *testing.T) {
	for code, after := range map[int]string{exitOK: "send Q --body x", exitFailed: "topic list"} {
		inBubble(t, func(t *testing.T) {
			b, _ := startOpen(t)
			b.says(exitOK, "topic create Q")
			popping := b.start(strings.Fields("receive Q -g pops --pop -n 1 --idle 40s")...)
			time.Sleep(time.Second)
			b.says(exitOK, "topic delete Q --force")
			time.Sleep(2 * popWait)
			b.says(exitOK, after)
			if got := popping.wait(); got.code != code || !strings.Contains(got.stderr, "trying again") {
				t.Errorf("after %s: %+v", after, got)
			}
		})
	}
}

func TestPopsOfABacklogAreWide(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		s := newDistantBench(t).serve()
		s.must(exitOK, "topic", "create", "T", "--queues", "8")
		s.mustIn(exitOK, numberedLines("%200d", 8000), "send", "T", "--lines")
		pop := strings.Fields("receive T --pop -g G --from-earliest --body-only --invisible 2s --idle 10s -n")
		var got string
		if n := roundTrips(func() { got = s.must(exitOK, append(pop, "7001")...) }); n > 130 {
			t.Errorf("it took %d round trips", n)
		}
		all := strings.Fields(got + s.must(exitOK, append(pop, "8000")...))
		printed := len(all)
		if slices.Sort(all); printed != 8000 || len(slices.Compact(all)) != 8000 {
			t.Errorf("printed %d messages", printed)
		}
	})
}

// A slowWorker reads lines from a pipe, and takes a second for each.
type slowWorker struct{ bytes.Buffer }

func (w *slowWorker) Write(p []byte) (int, error) {
	if w.Len() > 64<<10 {
		time.Sleep(time.Duration(bytes.Count(p, []byte("\n"))) * time.Second)
	}
	return w.Buffer.Write(p)
}

func TestASlowReaderGetsNoPoppedMessageTwice(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		s.must(exitOK, "topic", "create", "T", "--queues", "8")
		s.mustIn(exitOK, numberedLines("%1000d", 800), "send", "T", "--lines")
		var worker slowWorker
		a := s.b.app(&worker, io.Discard)
		a.main(t.Context(), strings.Fields("receive T --pop -g G --from-earliest --body-only --idle 2m -n 900 --namesrv "+s.at.NameServer))
		if n := len(strings.Fields(worker.String())); n != 800 {
			t.Errorf("printed %d messages", n)
		}
	})
}

func TestReceivePullsWhatAPopByKeyHasLeft(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		run := func(exit int, line string) string { return s.must(exit, strings.Fields(line)...) }
		run(exitOK, "topic create T --type fifo --queues 1")
		run(exitOK, "group create b")
		for _, body := range []string{"a:1", "a:2", "b:1", "b:2"} {
			run(exitOK, "send T --message-group "+body[:1]+" --body "+body)
		}
		bodies := regexp.MustCompile(`\b[ab]:[12]\b`)
		for _, step := range []struct{ flags, want string }{
			{"--pop -n 2", "a:1 b:1"},
			{"--idle 5s", "a:2 b:1 b:2"},
		} {
			if got := strings.Join(bodies.FindAllString(run(exitOK, "receive T -g b "+step.flags), -1), " "); got != step.want {
				t.Errorf("receive %s prints %q, want %q", step.flags, got, step.want)
			}
		}
		run(exitFound, "receive T -g b --idle 5s")
		run(exitFound, "receive T -g b --pop --idle 5s")
	})
}
