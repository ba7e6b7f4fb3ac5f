package cli

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

func TestReceiveSaysWhyItWaits(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		s.must(exitOK, "send", "Orders", "--body", "one")
		receive := func(terminal bool, until ...string) string {
			var stderr strings.Builder
			a := s.b.app(io.Discard, &stderr)
			a.terminal = terminal
			a.main(t.Context(), append([]string{"receive", "Orders", "--from-earliest", "--namesrv", s.at.NameServer}, until...))
			return stderr.String()
		}
		const hint = "has consumed everything"
		if got := receive(true, "-n", "1"); strings.Contains(got, hint) {
			t.Errorf("the first time: %s", got)
		}
		if got := receive(true, "--idle", "1ms"); !strings.Contains(got, hint) || !strings.Contains(got, "--group") {
			t.Errorf("the second time: %q", got)
		}
		if got := receive(false, "--idle", "1ms"); strings.Contains(got, hint) {
			t.Errorf("without a terminal: %s", got)
		}
	})
}

func TestNewGroupKeepsItsStartInACrash(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for _, mode := range []string{"--pop=false", "--pop"} {
		t.Run(mode, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				b, disk := newBench(t), memfs.NewCrashable(1)
				b.fs = disk
				s := b.serve("--set", "flushConsumerOffsetInterval=3600000")
				s.must(exitOK, "admin", "updateTopic", "-c", "DefaultCluster", "-t", "Orders")
				s.ask("receive", "Orders", mode, "--idle", "1ms")
				s.must(exitOK, "send", "Orders", "--body", "one")
				image := disk.CrashClone(memfs.LoseUnsynced)
				s.stop()
				b.fs, b.now = image, time.Now().Add(time.Minute)
				b.serve().must(exitOK, "receive", "Orders", mode, "-n", "1", "--idle", "20s")
			})
		})
	}
}

// slowWriter takes its time over each write, like a full pipe.
type slowWriter struct{ pause time.Duration }

func (w slowWriter) Write(p []byte) (int, error) {
	time.Sleep(w.pause)
	return len(p), nil
}

func TestSlowReaderDoesNotMakeReceiveIdle(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const idle = 10 * time.Millisecond
		r := &receiver{a: &app{console: newConsole(slowWriter{2 * idle}, io.Discard), now: time.Now}, more: make(chan struct{}, 1), done: make(chan struct{})}
		r.mu.Lock() // a message is being printed when the wait begins
		began := time.Now()
		go func() {
			defer r.mu.Unlock()
			r.printLocked(message.Ext{})
		}()
		r.wait(t.Context(), idle)
		if took := time.Since(began); took != 3*idle {
			t.Errorf("the wait ends after %v, of which printing took %v", took, 2*idle)
		}
	})
}

func TestReceiveReportsARefusedGroup(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve("--set", "autoCreateSubscriptionGroup=false")
		s.must(exitOK, "send", "Orders", "--body", "one")
		s.must(exitOK, "admin", "updateSubGroup", "-c", "DefaultCluster", "-g", "disabled", "-s", "false")
		for _, group := range []string{"unknown", "disabled"} {
			if got := s.ask("receive", "Orders", "--group", group, "--idle", "1ms"); got.code != exitFailed || !strings.Contains(got.stderr, group) {
				t.Errorf("%s: exit code %d, %q", group, got.code, got.stderr)
			}
		}
	})
}

func TestReceiveSaysThatATopicIsWriteOnly(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		s.must(exitOK, "admin", "updateTopic", "-c", "DefaultCluster", "-t", "Orders", "-p", "2")
		for _, mode := range []string{"--pop=false", "--pop"} {
			if got := s.ask("receive", "Orders", mode, "--idle", "1ms"); !strings.Contains(got.stderr, "no queue that may be read") {
				t.Errorf("%s: %+v", mode, got)
			}
		}
	})
}

// stoppingWriter stops a server before it takes any output.
type stoppingWriter struct{ s *running }

func (w stoppingWriter) Write(p []byte) (int, error) {
	w.s.cancel()
	<-w.s.done
	return len(p), nil
}

func TestReceiveReportsAFailedLastCommit(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		s.must(exitOK, "send", "Orders", "--body", "one")
		var stderr strings.Builder
		a := s.b.app(stoppingWriter{s}, &stderr)
		code := a.main(t.Context(), []string{"receive", "Orders", "--from-earliest", "-n", "1", "--namesrv", s.at.NameServer})
		if code != exitOK || !strings.Contains(stderr.String(), "may be delivered again") {
			t.Errorf("exit code %d, %q", code, stderr.String())
		}
	})
}

func TestReceiveReportsAMissingArchive(t *testing.T) {
	tier.Slow(t, "waits for an archive, and restarts its server")
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		args := []string{"--data", "/s", "--set", "mappedFileSizeCommitLog=65536"}
		s := b.serve(args...)
		s.must(exitOK, "admin", "updateTopic", "-c", "DefaultCluster", "-t", "Orders", "-r", "1", "-w", "1", "-a", "+reserve.time=720")
		s.mustIn(exitOK, strings.Repeat(strings.Repeat("x", 3000)+"\n", 30), "send", "Orders", "--lines")
		s.pollUntil("the archive", func() bool { return strings.Contains(b.run("archive", "ls", "/s", "--json").stdout, "queueId") })
		s.stop()
		if err := b.fs.Remove("/s/commitlog/00000000000000000000"); err != nil {
			t.Fatal(err)
		}
		for _, command := range []string{"get /s Orders 0 0", "query /s Orders k", "grep /s --key k"} {
			if got := b.run(strings.Fields("store " + command)...); got.code != exitFound || !strings.Contains(got.stderr, "archive export") {
				t.Errorf("%s: %+v", command, got)
			}
		}
		s = b.serve(append(args, "--set", "archiveLocation=/elsewhere")...)
		got := s.ask("receive", "Orders", "--group", "z", "--from-earliest", "--idle", "1s")
		if got.code != exitFailed || got.stdout != "" || !strings.Contains(got.stderr, "archive") || strings.Count(got.stderr, "trying again") != 1 {
			t.Errorf("%+v", got)
		}
	})
}

// The pull by which receive tries its group must not be logged as malformed.
func TestReceiveSendsNothingMalformed(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		s.must(exitOK, "send", "Orders", "--body", "x")
		s.must(exitOK, "receive", "Orders", "--from-earliest", "-n", "1")
		if log := s.stderr.String(); strings.Contains(log, "malformed") {
			t.Errorf("the server has logged\n%s", log)
		}
	})
}
