package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/message"
)

// A shop runs jobs over HTTP at one machine, and looks at them on every screen.
type shop struct {
	*rack
	at *rackMachine
}

// jobStates are the numbers of a group's messages in each state, under the names that all JSON has.
type jobStates struct{ Ready, WaitingForKey, InFlight, Retrying, Delayed, Dead int64 }

type shopJob struct{ ID, Body, Receipt string }

// inShop has the topic Jobs with one queue, and the group billing with some flags.
func inShop(t *testing.T, machines int, groupFlags string, test func(*shop)) {
	inRack(t, func(t *testing.T, r *rack) {
		s := &shop{r, r.three[0]}
		s.flags = append(s.flags, "--http", "0.0.0.0:5557", "--http-messages", "--set", "consoleUser=ann", "--set", "consolePassword=a long secret")
		if machines == 1 {
			s.operator.at.NameServer = s.at.ip + ":9876"
			s.serveAlone()
		} else {
			s.joinAll()
		}
		s.run(exitOK, "topic create Jobs --queues 1")
		s.run(exitOK, "group create billing "+groupFlags)
		test(s)
	})
}

func (s *shop) serveAlone() {
	s.at.launch(append([]string{"serve", "--listen", s.at.ip + ":10911", "--namesrv-listen", s.at.ip + ":9876"}, s.flags...)...)
	s.at.awaitReady()
}

func (s *shop) request(method, path, body string) string {
	s.t.Helper()
	req, _ := http.NewRequest(method, "http://"+s.at.ip+":5557"+path, strings.NewReader(body))
	req.SetBasicAuth("ann", "a long secret")
	resp, err := s.operator.b.httpClient(nil).Do(req)
	s.operator.b.check(err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		s.t.Fatalf("%s: %s, %v\n%.2000s", path, resp.Status, err, text)
	}
	return string(text)
}

func (s *shop) decode(text string, into any) {
	s.t.Helper()
	if err := json.Unmarshal([]byte(text), into); err != nil {
		s.t.Fatalf("%v in %.2000s", err, text)
	}
}

// send sends a job for each word, whose message group is its first letter. The word is also its key.
func (s *shop) send(words, query string) {
	s.t.Helper()
	for word := range strings.FieldsSeq(words) {
		s.request("POST", "/topics/Jobs/messages?key="+word+"&messageGroup="+word[:1]+query, word)
	}
}

// receive takes the jobs that are ready, which must be these. It returns them by their bodies.
func (s *shop) receive(want string) map[string]shopJob {
	s.t.Helper()
	var got struct{ Messages []shopJob }
	s.decode(s.request("POST", fmt.Sprintf("/topics/Jobs/groups/billing/receive?wait=2s&invisible=1h&max=%d", max(len(strings.Fields(want)), 1)), ""), &got)
	jobs, bodies := make(map[string]shopJob), []string{}
	for _, m := range got.Messages {
		jobs[m.Body], bodies = m, append(bodies, m.Body)
	}
	if strings.Join(bodies, " ") != want {
		s.t.Fatalf("received %q, want %q", bodies, want)
	}
	return jobs
}

func (s *shop) settle(verb string, j shopJob, query string) {
	s.t.Helper()
	s.request("POST", "/topics/Jobs/groups/billing/"+verb+"?"+query, `{"receipts":["`+j.Receipt+`"]}`)
}

// fail gives a job back twice, so that it then waits in the retry topic if the group has one.
func (s *shop) fail(body, delay string) {
	s.t.Helper()
	s.settle("nack", s.receive(body)[body], "delay=1s")
	s.settle("nack", s.receive(body)[body], "delay="+delay)
}

func (s *shop) has(text string, parts ...string) {
	s.t.Helper()
	for _, part := range parts {
		if absent, isNegated := strings.CutPrefix(part, "!"); strings.Contains(text, absent) == isNegated {
			s.t.Errorf("want %q in\n%s", part, text)
		}
	}
}

// metric returns the sum of a metric's series for the group.
func (s *shop) metric(text, name string) (sum int64) {
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, name+"{") && strings.Contains(line, `consumer_group="billing"`) {
			var n int64
			fmt.Sscan(line[strings.LastIndex(line, " "):], &n)
			sum += n
		}
	}
	return sum
}

// wantStates compares the counts of every screen. s.at must be the master, whose metrics count.
func (s *shop) wantStates(want jobStates) {
	s.t.Helper()
	lines := func(command string) int64 { return int64(strings.Count(s.run(exitOK, command+" --json"), "\n")) }
	// Each screen begins with the right counts, and replaces those that it shows.
	web, described, metrics, lists := want, want, want, want
	web.Ready, described.Ready = -1, -1
	s.decode(s.request("GET", "/topics/Jobs/groups/billing/lag", ""), &web)
	s.decode(s.run(exitOK, "group describe billing --json"), &described)
	text := s.request("GET", "/metrics", "")
	metrics.Ready, metrics.InFlight = s.metric(text, "rocketmq_consumer_ready_messages"), s.metric(text, "rocketmq_consumer_inflight_messages")
	metrics.Retrying, metrics.WaitingForKey = s.metric(text, "gantry_consumer_retrying_messages"), s.metric(text, "gantry_consumer_waiting_for_key_messages")
	lists.InFlight, lists.Retrying, lists.Delayed = lines("admin inFlight -g billing"), lines("admin delayed -g billing"), lines("message delayed --topic Jobs")
	var page struct{ Data struct{ Backlog jobStates } }
	s.decode(s.request("GET", "/group?format=json&name=billing", ""), &page)
	for screen, got := range map[string]jobStates{"HTTP": web, "group describe": described, "metrics": metrics, "lists": lists, "console": page.Data.Backlog} {
		if got != want {
			s.t.Errorf("%s: got %+v, want %+v", screen, got, want)
		}
	}
}

// wantTrace checks the state of a job in its trace, and a part of the explanation.
func (s *shop) wantTrace(key, state, detail string) {
	s.t.Helper()
	var trace struct {
		Groups []struct{ State, Detail string }
	}
	s.decode(s.run(exitOK, "message trace "+key+" --json"), &trace)
	if len(trace.Groups) != 1 || trace.Groups[0].State != state || !strings.Contains(trace.Groups[0].Detail, detail) {
		s.t.Errorf("%s: got %+v, want %s: %s", key, trace.Groups, state, detail)
	}
}

func TestEveryScreenShowsTheSameStates(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	for _, machines := range []int{1, 3} {
		inShop(t, machines, "--order key --retries 1", func(s *shop) {
			s.send("d1", "")
			s.fail("d1", "1s")
			s.send("f1 h1 r1", "")
			jobs := s.receive("f1 h1 r1")
			s.settle("ack", jobs["f1"], "")
			s.settle("nack", jobs["r1"], "delay=30m")
			s.wantTrace("f1", "consumed", "acknowledged")
			// No consumer asks after these.
			s.send("r2 n1 n2"+strings.Repeat(" h2", 48)+" h3", "")
			s.request("POST", "/topics/Jobs/messages?delay=1h", "later")
			s.has(s.request("GET", "/clients", ""), ">HTTP<", "!>gRPC<")

			check := func() {
				s.t.Helper()
				s.wantStates(jobStates{Ready: 1, WaitingForKey: 51, InFlight: 1, Retrying: 1, Delayed: 1, Dead: 1})
				s.wantTrace("n1", "waiting", "ahead of it")
				s.wantTrace("h3", "waiting", "earlier messages of its message group")
				s.wantTrace("h1", "delivered", "not acknowledged")
				s.wantTrace("r1", "retry scheduled", "gets it again in")
				s.wantTrace("d1", "dead letter", "")
				text := s.run(exitOK, "group describe billing")
				s.has(text, `key "r": 1 behind offset 3, deliveries 1, retry in`, `key "h": 49 behind`, `key "n": 1 behind`)
				if strings.Index(text, `key "r"`) > strings.Index(text, `key "h"`) {
					s.t.Errorf("the failing key is not the first:\n%s", text)
				}
			}
			check()
			if machines == 1 {
				s.at.stop()
				s.serveAlone()
			} else {
				s.at.die(s.at.process.Kill)
				s.at = s.three[1]
				time.Sleep(time.Minute)
				s.elect(s.at)
				s.three[0].join()
			}
			time.Sleep(3 * time.Minute)
			check()
			s.has(s.operator.ask("doctor").stdout, `holds up key "r"`, "Its next retry is in")
			s.receive("n1")
			s.receive("")
		})
	}
}

func TestTraceOfARejectedJobHasItsReason(t *testing.T) {
	inShop(t, 1, "--order key", func(s *shop) {
		s.send("a1", "")
		s.settle("reject", s.receive("a1")["a1"], "reason=invalid+order")
		s.wantTrace("a1", "dead letter", `given up on it, with the reason "invalid order"`)
	})
}

func TestResentJobsCountBehindTheJobThatHoldsTheirKey(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inShop(t, 1, "--order key", func(s *shop) {
		s.send("a1 a2 a3 a4", "")
		s.settle("reject", s.receive("a1")["a1"], "")
		s.settle("reject", s.receive("a2")["a2"], "")
		s.settle("nack", s.receive("a3")["a3"], "delay=10m")
		s.request("POST", "/groups/billing/dead-letters/resend", "")
		for range 2 { // before and after a receive has read the copies
			s.wantStates(jobStates{Retrying: 1, WaitingForKey: 3})
			s.has(s.run(exitOK, "lag -g billing"), "; 3 wait behind it", "In Jobs, 3 of the messages", `the most, 3, behind key "a"`, "!In %RETRY%")
			s.has(s.run(exitOK, "group describe billing"), `key "a": 3 behind offset 2, deliveries 1`, "!deliveries 0")
			s.receive("")
		}
		time.Sleep(10 * time.Minute)
		s.receive("a1")
		s.has(s.run(exitOK, "lag -g billing"), "In Jobs, 3 of the messages", `the most, 3, behind key "a"`, "in %RETRY%billing_Jobs.")

		s.send("b1 b2", "")
		s.settle("reject", s.receive("b1")["b1"], "")
		s.receive("b2")
		s.request("POST", "/groups/billing/dead-letters/resend", "")
		s.has(s.run(exitOK, "group describe billing"), `key "b": 1 behind a message in another`)
	})
}

func TestQueueThatIsBlockedHasNothingReady(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inShop(t, 1, "--order queue", func(s *shop) {
		s.send("a1 a2 b1", "")
		held := s.receive("a1")
		s.wantStates(jobStates{InFlight: 1, WaitingForKey: 2})
		s.settle("nack", held["a1"], "delay=10m")
		s.wantStates(jobStates{Retrying: 1, WaitingForKey: 2})
		time.Sleep(10 * time.Minute)
		s.wantStates(jobStates{Ready: 3})
	})
}

func TestTraceSaysConsumedOnlyOnEvidence(t *testing.T) {
	inShop(t, 1, "--retries 0", func(s *shop) {
		s.send("good bad", "")
		jobs := s.receive("good bad")
		s.settle("ack", jobs["good"], "")
		s.settle("nack", jobs["bad"], "")
		s.run(exitOK, "deadletter purge billing --force")
		s.wantTrace("good", "consumed", "acknowledged")
		s.wantTrace("bad", "purged", "it became a dead letter")
	})
}

// flood leaves three failing jobs: one waits in the retry topic, one is ready there, and one waits in the topic.
func (s *shop) flood() {
	s.send("a", "")
	s.fail("a", "10m")
	s.send("b c", "")
	jobs := s.receive("b c")
	s.settle("nack", jobs["b"], "delay=1s")
	s.settle("nack", jobs["c"], "delay=10m")
	time.Sleep(5 * time.Second)
	s.wantStates(jobStates{Ready: 1, Retrying: 2})
}

func TestSeekAndPurgeEndRetries(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	for command, counted := range map[string]string{
		"group seek billing --to latest": "3 skipped",
		"group seek billing --to -2s":    "3 skipped",
		"topic purge Jobs":               "and their retries: 2",
		"topic purge Jobs --before -2s":  "and their retries: 2",
	} {
		inShop(t, 1, "", func(s *shop) {
			s.flood()
			s.has(s.operator.ask(strings.Fields(command)...).stderr, "the retries of 2 messages")
			s.has(s.run(exitOK, command+" --force --dry-run"), counted)
			s.wantStates(jobStates{Ready: 1, Retrying: 2})
			s.has(s.run(exitOK, command+" --force"), counted)
			s.wantStates(jobStates{})
			s.at.stop()
			s.serveAlone()
			time.Sleep(11 * time.Minute)
			s.receive("")
		})
	}
}

func TestSeekBackAndPurgeKeepOtherRetries(t *testing.T) {
	inShop(t, 1, "", func(s *shop) {
		s.flood()
		s.settle("nack", s.receive("b")["b"], "delay=10m")
		s.send("d", "")
		s.fail("d", "10m")
		s.has(s.run(exitOK, "topic purge Jobs --before -4s --force"), "and their retries: 2")
		s.wantStates(jobStates{Retrying: 1})
		s.run(exitOK, "group seek billing --to earliest")
		s.wantStates(jobStates{Ready: 1, Retrying: 1})
	})
}

// pullAndFail starts a member of the group that pulls Jobs and Mails, and fails at the first attempt of each message.
// The retries wait for five minutes. It returns a func that takes the bodies of the retries that have come.
func (s *shop) pullAndFail() (retried func() string) {
	got := make(chan string, 100)
	consumer, err := client.NewConsumer(s.t.Context(), s.client(), client.ConsumerOptions{
		Group: "billing", Subscriptions: map[string]client.Expression{"Jobs": {}, "Mails": {}},
		Handler: func(_ context.Context, m message.Ext) client.Result {
			if m.ReconsumeTimes == 0 {
				return client.Retry(9)
			}
			got <- string(m.Body)
			return client.Consumed()
		},
	})
	s.operator.b.check(err)
	s.t.Cleanup(func() { consumer.Close() })
	return func() string {
		var bodies []string
		for len(got) > 0 {
			bodies = append(bodies, <-got)
		}
		slices.Sort(bodies)
		return strings.Join(bodies, " ")
	}
}

func TestSeekAndPurgeEndRetriesOfAGroupThatPulls(t *testing.T) {
	tier.Slow(t, "it runs clusters through the delays of retries")
	for _, c := range []struct {
		command, counted string
		machines         int
	}{
		{"group seek billing --topic Jobs --to latest", "2 skipped", 3},
		{"group seek billing --topic Jobs --to -2s", "2 skipped", 1},
		{"topic purge Jobs", "and their retries: 2", 1},
		{"topic purge Jobs --before -2s", "and their retries: 2", 3},
	} {
		inShop(t, c.machines, "", func(s *shop) {
			s.run(exitOK, "topic create Mails --queues 1")
			retried := s.pullAndFail()
			s.send("a b", "")
			s.request("POST", "/topics/Mails/messages", "mail")
			time.Sleep(time.Minute)
			s.has(s.operator.ask(strings.Fields(c.command)...).stderr, "the retries of 2 messages")
			s.has(s.run(exitOK, c.command+" --force --dry-run"), c.counted)
			s.wantTrace("a", "retry scheduled", "")
			s.has(s.run(exitOK, c.command+" --force"), c.counted)
			s.wantTrace("a", "passed over", "has ended its retry")
			s.send("c", "")
			time.Sleep(time.Minute)
			if listed := s.run(exitOK, "admin delayed -g billing --json"); strings.Count(listed, "\n") != 2 {
				t.Errorf("want the two retries that stay in\n%s", listed)
			}

			if c.machines == 1 {
				s.at.stop()
				s.serveAlone()
			} else {
				s.at.die(s.at.process.Kill)
				s.at = s.three[1]
				time.Sleep(time.Minute)
				s.elect(s.at)
				s.three[0].join()
			}
			time.Sleep(6 * time.Minute)
			if got := retried(); got != "c mail" {
				t.Errorf("after %q, the retries %q have come", c.command, got)
			}
			s.wantStates(jobStates{})
			s.wantTrace("a", "passed over", "")
			s.wantTrace("c", "consumed", "")
		})
	}
}

func TestEndedRetriesAreNoLag(t *testing.T) {
	inShop(t, 1, "", func(s *shop) {
		s.send("a", "")
		s.run(exitOK, "receive Jobs -g billing --join --from-earliest --number 1")
		for _, origin := range []string{"Mails", "Jobs", "Jobs"} {
			s.run(exitOK, "send %RETRY%billing m --property RETRY_TOPIC="+origin)
		}
		s.has(s.run(exitOK, "group seek billing --to latest --force"), "2 skipped")
		var got jobStates
		if s.decode(s.run(exitOK, "group describe billing --json"), &got); got != (jobStates{Ready: 1}) {
			t.Errorf("got %+v, want only the retry of the other topic", got)
		}
	})
}

func TestSeekBackMakesPulledMessagesReady(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inShop(t, 1, "", func(s *shop) {
		s.send("a b c d e f g h i", "")
		s.run(exitOK, "receive Jobs -g billing --join --from-earliest --number 9")
		s.run(exitOK, "group seek billing --to earliest")
		s.wantStates(jobStates{Ready: 9})
		s.wantTrace("a", "waiting", "0 ahead")
		time.Sleep(30 * time.Minute)
		s.has(s.operator.ask("doctor").stdout, "Group billing has no member")
	})
}

func TestPagesOfferOnlyWhatApplies(t *testing.T) {
	inShop(t, 1, "", func(s *shop) {
		send := func(query string) string {
			var stored struct{ Messages []shopJob }
			s.decode(s.request("POST", "/topics/Jobs/messages"+query, "x"), &stored)
			return stored.Messages[0].ID
		}
		s.receive("")
		page := "/message?topic=Jobs&id=" + send("")
		s.has(s.request("GET", page, ""), "billing", "!Deliver again")
		s.receive("x")
		s.has(s.request("GET", page, ""), "Deliver again")

		cancelled := send("?delay=1h")
		var timer struct{ OffsetMsgID string }
		s.decode(s.run(exitOK, "message delayed --topic Jobs --json"), &timer)
		send("?delay=1h")
		send("?delay=1h")
		page = "/message?id=" + timer.OffsetMsgID
		s.has(s.request("GET", page, ""), "Cancel…")
		s.run(exitOK, "message recall --topic Jobs --id "+cancelled)
		s.has(s.request("GET", page, ""), "!Cancel…")
		s.has(s.request("GET", "/delayed", ""), "<small>2 in all")
		s.has(s.run(exitOK, "admin delayed --summary --json"), `"count":2`)
	})
}

func TestStandaloneServerDoesNotWarnOfOtherBrokers(t *testing.T) {
	inShop(t, 1, "--subscription-conflict wait", func(s *shop) {
		s.send("a", "")
		s.receive("a")
		time.Sleep(time.Minute)
		s.has(s.at.stderr.String(), "!cannot learn from")
	})
}
