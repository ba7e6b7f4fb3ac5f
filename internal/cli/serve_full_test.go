package cli

import (
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

// largeBody fills a small disk quickly. Its text is random, because producers compress it.
var largeBody = func() (text string) {
	for len(text) < 40<<10 {
		text += rand.Text()
	}
	return text
}()

// limitDisk leaves a disk room for some dozens of largeBody.
func limitDisk(disk *memfs.FS) { disk.SetCapacity(disk.Used()*4/3 + 1<<20) }

// sendUntilRejected sends to Orders, and returns how many messages were acknowledged, and the error.
func (r *running) sendUntilRejected() (acked int, rejection string) {
	r.b.t.Helper()
	for ; acked < 500; acked++ {
		if got := r.ask("send", "Orders", "--body", largeBody); got.code != exitOK {
			return acked, got.stderr
		}
		time.Sleep(time.Second)
	}
	r.b.t.Fatal("the disk does not fill")
	return 0, ""
}

// followAdvice runs the command that an error names, and waits until sends succeed.
func (r *running) followAdvice(rejection string) {
	r.b.t.Helper()
	command := regexp.MustCompile(`"gantry ([^"]+)"`).FindStringSubmatch(rejection)
	if command == nil {
		r.b.t.Fatalf("no command in %q", rejection)
	}
	r.must(exitOK, strings.Fields(command[1])...)
	for began := time.Now(); r.ask("send", "Orders", "--body", "x").code != exitOK; time.Sleep(time.Second) {
		if time.Since(began) > 30*time.Second {
			r.b.t.Fatalf("after %s: %s", command[0], r.ask("send", "Orders", "--body", "x").stderr)
		}
	}
}

// postTo makes a request to the HTTP API.
func (b *bench) postTo(url, content string) (status int, body string) {
	b.t.Helper()
	resp, err := b.httpClient(nil).Post(url, "text/plain", strings.NewReader(content))
	if err != nil {
		b.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(text)
}

// wantRejections checks the errors of a send over gRPC and over HTTP.
func (b *bench) wantRejections(grpcAddr, httpAddr, text string) {
	b.t.Helper()
	if status, body := b.postTo("http://"+httpAddr+"/topics/Orders/messages", "x"); status != http.StatusServiceUnavailable || !strings.Contains(body, text) {
		b.t.Errorf("HTTP at %s: %d %s", httpAddr, status, body)
	}
	// Apache's gRPC clients retry every status but TOO_MANY_REQUESTS at once.
	if status := b.statusOfSend(grpcAddr, "", "Orders"); status.Code < 50000 || !strings.Contains(status.Message, text) {
		b.t.Errorf("gRPC at %s: %v", grpcAddr, status)
	}
}

func TestFullDiskNamesTheCommandThatFreesIt(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	const seek = "gantry group seek billing --topic Orders --to latest --force"
	receive := func(s *running, group string) {
		s.must(exitOK, "receive", "Orders", "--group", group, "--from-earliest", "-n", "1")
	}
	pop := func(s *running) (receipt string) {
		status, body := s.b.postTo("http://"+s.at.HTTP+"/topics/Orders/groups/billing/receive", "")
		found := regexp.MustCompile(`"receipt": ?"([^"]+)"`).FindStringSubmatch(body)
		if found == nil {
			s.b.t.Fatalf("pop: %d %s", status, body)
		}
		return found[1]
	}
	popAndThen := func(s *running, verb string) {
		if status, body := s.b.postTo("http://"+s.at.HTTP+"/topics/Orders/groups/billing/"+verb+"?receipt="+pop(s), ""); status/100 != 2 {
			s.b.t.Errorf("%s: %d %s", verb, status, body)
		}
	}
	for name, c := range map[string]struct {
		consume func(*running) // before the disk fills, and when it is full
		advice  string
	}{
		"a group that pulls": {func(s *running) { receive(s, "billing") }, seek},
		"a group that pops":  {func(s *running) { popAndThen(s, "ack") }, seek},
		"its retries":        {func(s *running) { popAndThen(s, "nack") }, "gantry group seek billing --topic"},
		"no group":           {func(*running) {}, "gantry topic purge Orders --force"},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				b := newBench(t)
				s := b.serve("--http", "127.0.0.1:0", "--http-messages", "--set", "cleanResourceInterval=1000")
				s.must(exitOK, "send", "Orders", "--body", "first")
				c.consume(s)
				limitDisk(b.fs.(*memfs.FS))
				_, rejection := s.sendUntilRejected()
				if !strings.Contains(rejection, c.advice) {
					t.Fatalf("want %s in %s", c.advice, rejection)
				}
				b.wantRejections(s.at.GRPC, s.at.HTTP, c.advice)
				c.consume(s)
				if strings.Contains(s.stderr.String(), "removed commit log file") {
					t.Fatalf("messages were deleted:\n%s", s.stderr)
				}
				time.Sleep(time.Minute)
				_, rejection = s.sendUntilRejected() // the group may just have consumed the last message of a file
				s.followAdvice(rejection)
			})
		})
	}
}

func TestDiskThatKeepsUnexpiredFilesNamesItsSetting(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		s := b.serve("--set", "cleanResourceInterval=1000", "--set", "cleanFileForciblyEnable=false")
		s.must(exitOK, "send", "Orders", "--body", "first")
		limitDisk(b.fs.(*memfs.FS))
		acked, rejection := s.sendUntilRejected()
		s.must(exitOK, "receive", "Orders", "--group", "billing", "--from-earliest", "-n", fmt.Sprint(acked+1))
		time.Sleep(time.Minute)
		if got := s.ask("send", "Orders", "--body", "x"); got.code == exitOK {
			t.Fatal("consumed messages were deleted before they expired")
		}
		s.followAdvice(rejection)
	})
}

func TestSmallestOfThreeMachinesDecides(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	inRack(t, func(t *testing.T, s *rack) {
		s.flags = append(s.flags, "--http", "0.0.0.0:5557", "--http-messages", "--set", "cleanResourceInterval=1000")
		s.joinAll()
		o := s.operator
		receive := func(n int) {
			t.Helper()
			if out := o.must(exitOK, "receive", "Orders", "--group", "billing", "--from-earliest", "-n", fmt.Sprint(n), "--json"); strings.Count(out, "\n") != n {
				t.Fatalf("received %d messages, want %d", strings.Count(out, "\n"), n)
			}
		}
		o.must(exitOK, "send", "Orders", "--body", "first")
		receive(1)
		master, small := s.three[0], s.three[2]
		s.elect(master)
		time.Sleep(time.Minute)
		limitDisk(small.disk)

		acked, rejection := o.sendUntilRejected()
		if !strings.Contains(rejection, "the slave at "+small.ip) || !strings.Contains(rejection, "group billing keeps") {
			t.Fatal(rejection)
		}
		for _, m := range s.three {
			o.b.wantRejections(m.ip+":8081", m.ip+":5557", "gantry group seek billing")
		}

		// No failover takes a message from the group, and what it has consumed makes room.
		master.die(master.process.Kill)
		time.Sleep(30 * time.Second)
		master.join()
		time.Sleep(30 * time.Second)
		receive(acked)
		time.Sleep(15 * time.Second)
		for range 2 * acked {
			o.must(exitOK, "send", "Orders", "--body", largeBody)
			receive(1)
			time.Sleep(time.Second)
		}

		_, rejection = o.sendUntilRejected()
		o.followAdvice(rejection)
	})
}

func TestFullDiskNamesThePurgeOfDeadLetters(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		s := b.serve("--set", "cleanResourceInterval=1000")
		s.must(exitOK, "group", "create", "billing", "--keep-unread")
		s.must(exitOK, "topic", "create", "%DLQ%billing", "--queues", "1")
		s.must(exitOK, "send", "Orders", "--body", "first")
		s.must(exitOK, "topic", "purge", "Orders", "--force")
		limitDisk(b.fs.(*memfs.FS))
		for range 500 {
			s.must(exitOK, "send", "%DLQ%billing", "--body", largeBody)
			time.Sleep(2 * time.Second)
			if got := s.ask("send", "Orders", "--body", "x"); got.code != exitOK {
				if !strings.Contains(got.stderr, "gantry deadletter purge billing") {
					t.Fatal(got.stderr)
				}
				s.followAdvice(got.stderr)
				return
			}
			s.must(exitOK, "topic", "purge", "Orders", "--force")
		}
		t.Fatal("the disk does not fill")
	})
}

func TestClusterWithThreeFullDisksSurvivesAFailover(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	inRack(t, func(t *testing.T, s *rack) {
		s.flags = append(s.flags, "--set", "cleanResourceInterval=1000")
		s.joinAll()
		o := s.operator
		receive := func() { o.must(exitOK, "receive", "Orders", "--group", "billing", "--from-earliest", "-n", "1") }
		o.must(exitOK, "send", "Orders", "--body", "first")
		receive()
		s.elect(s.three[0])
		time.Sleep(time.Minute)
		for _, m := range s.three {
			limitDisk(m.disk)
		}
		acked, _ := o.sendUntilRejected()
		for _, m := range s.three {
			m.disk.SetCapacity(m.disk.Used() * 100 / 92)
		}
		time.Sleep(30 * time.Second)
		for _, m := range s.three {
			m.die(m.process.Kill)
			time.Sleep(time.Minute)
			receive()
			m.join()
			time.Sleep(time.Minute)
		}
		if lag := o.must(exitOK, "lag", "--group", "billing", "--json"); !strings.Contains(lag, fmt.Sprintf(`"lag":%d,`, acked-len(s.three))) {
			t.Fatalf("%d messages were sent and %d received, but the lag is %s", acked, len(s.three), lag)
		}
		// The group may have received just the messages of the oldest file, which then has made room.
		o.sendUntilRejected()
		// The replicas notice their full disks one after the other, and until then one may take over.
		time.Sleep(10 * time.Second)
		_, rejection := o.sendUntilRejected()
		o.followAdvice(rejection)
	})
}
