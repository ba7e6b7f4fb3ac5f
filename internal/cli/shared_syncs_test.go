package cli

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
)

// A syncedServer takes messages over HTTP, and each sync of its commit log takes syncTime.
type syncedServer struct{ *running }

const syncTime = 10 * time.Millisecond

func startSynced(t *testing.T) syncedServer {
	b := newBench(t)
	disk := faultfs.New(b.fs)
	disk.Inject(faultfs.Rule{
		Ops:   faultfs.OpSync | faultfs.OpMapFlush,
		Match: func(call faultfs.Call) bool { return strings.Contains(call.Name, "commitlog/") },
		Hook:  func(faultfs.Call) { time.Sleep(syncTime) },
	})
	b.fs = disk
	s := syncedServer{b.serve("--http", "127.0.0.1:0", "--http-messages", "--set", "mappedFileSizeCommitLog=4194304")}
	s.must(exitOK, "topic", "create", "T", "--queues", "1")
	return s
}

// within fails unless f waits for at least one sync after the other, and for no more than most.
func (s syncedServer) within(most time.Duration, what string, f func()) {
	s.b.t.Helper()
	began := time.Now()
	f()
	if syncs := time.Since(began) / syncTime; syncs < 1 || syncs > most {
		s.b.t.Errorf("%s has waited for %d syncs", what, syncs)
	}
}

func (s syncedServer) post(path, body string) string {
	s.b.t.Helper()
	status, text := s.b.postTo("http://"+s.at.HTTP+"/topics/T/"+path, body)
	if status != http.StatusOK {
		s.b.t.Fatalf("%s: %d %s", path, status, text)
	}
	return text
}

// receipts receives 32 messages, and returns the body that settles them.
func (s syncedServer) receipts(group string) string {
	var all []string
	for _, found := range regexp.MustCompile(`"receipt":("[^"]*")`).FindAllStringSubmatch(s.post("groups/"+group+"/receive?max=32&invisible=1h", ""), -1) {
		all = append(all, found[1])
	}
	if len(all) != 32 {
		s.b.t.Fatalf("%d messages were received", len(all))
	}
	return `{"receipts":[` + strings.Join(all, ",") + "]}"
}

func TestMessagesThatGoAloneShareTheirSyncs(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := startSynced(t)
		withKeys := numberedLines(`{"body":"%[1]d","keys":["dedup:%[1]d"]}`, 100)
		for range 2 {
			s.post("batch?envelope=true", withKeys)
		}
		if stored := numberRanges(s.storedNumbers("T")); stored != "1-100" {
			t.Errorf("stored %s", stored)
		}
		s.within(4, "a delayed batch", func() { s.post("batch?delay=1h", numberedLines("%d", 100)) })
	})
}

func TestNoDelayedMessageFollowsOneThatIsRejected(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := startSynced(t)
		url := "http://" + s.at.HTTP + "/topics/T/batch?envelope=true&delay=1s"
		send := func(body string) (int, string) {
			req, _ := http.NewRequest(http.MethodPost, url, strings.NewReader(body))
			req.Header.Set("Idempotency-Key", "k")
			resp, err := s.b.httpClient(nil).Do(req)
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			return resp.StatusCode, resp.Status
		}
		send(numberedLines(`{"body":"%d"}`, 2))
		if code, status := send(`{"body":"1"}` + "\n" + numberedLines(`{"body":"1%d"}`, 3)); code != http.StatusUnprocessableEntity {
			t.Error(status)
		}
		time.Sleep(5 * time.Second)
		if got := s.storedNumbers("T"); len(got) != 2 {
			t.Errorf("stored %v", got)
		}
	})
}

func TestTheReceiptsOfARequestShareTheirSyncs(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := startSynced(t)
		s.post("batch", numberedLines("%d", 32))
		for i, verb := range []string{"extend", "nack", "reject"} {
			group := fmt.Sprint("G", i)
			receipts := s.receipts(group)
			s.within(8, verb, func() { s.post("groups/"+group+"/"+verb, receipts) })
		}
	})
}

func TestResentCopiesShareTheirSyncs(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		s := startSynced(t)
		s.post("batch", numberedLines("%d", 96))
		for range 3 {
			s.post("groups/G/reject", s.receipts("G"))
		}
		for i, line := range []string{"deadletter resend G --to-topic", "deadletter resend G --again", "group resend-retries G --topic %RETRY%G_T --to-topic"} {
			time.Sleep(5 * time.Minute) // the group loses its member
			s.within(20, line, func() { s.must(exitOK, strings.Fields(line)...) })
			if got, want := len(s.storedNumbers("T")), 96*[]int{2, 2, 3}[i]; got != want {
				t.Errorf("after %s the topic has %d messages, want %d", line, got, want)
			}
		}
	})
}
