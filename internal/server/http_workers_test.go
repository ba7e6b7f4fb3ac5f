package server

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/doctor"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/remoting"
)

// workers are programs at one address that take the jobs of T for the group G, one at a time.
type workers struct {
	s       *webSite
	running sync.WaitGroup
	mu      sync.Mutex
	done    []string
}

// start runs a worker for so long. It rests after a receive without a job.
func (w *workers) start(query string, rest, life time.Duration) {
	end := time.Now().Add(life)
	w.running.Go(func() {
		for time.Now().Before(end) {
			r := w.s.try("T/groups/G/receive?"+query, "")
			if r.status != 200 {
				w.s.t.Errorf("%s: %d %s", query, r.status, r.Error)
				return
			}
			if len(r.Messages) == 0 {
				time.Sleep(rest)
				continue
			}
			time.Sleep(300 * time.Millisecond)
			w.s.try("T/groups/G/ack?receipt="+r.Messages[0].Receipt, "")
			w.mu.Lock()
			w.done = append(w.done, r.Messages[0].Body)
			w.mu.Unlock()
		}
	})
}

func (w *workers) expectJobs(n int) {
	w.s.t.Helper()
	w.running.Wait()
	slices.Sort(w.done)
	w.s.same([]int{len(w.done), len(slices.Compact(w.done))}, []int{n, n})
}

func (s *webSite) sendJobs(n int) {
	for i := range n {
		s.post(200, "T/messages?tag="+[]string{"email", "sms", "sms", "email", "sms"}[i%5], fmt.Sprint(i))
	}
}

// attributesAt returns how many attributes a group has at each of the brokers.
func (s *webSite) attributesAt(group string, brokers ...string) (counts []int) {
	s.t.Helper()
	for _, name := range brokers {
		var g remoting.GroupConfig
		resp := s.ask(name, remoting.ReqGetSubscriptionGroupConfig, &remoting.GroupRequest{Group: group}, nil)
		s.must(resp.Err())
		s.must(remoting.DecodeBody(resp.Body, &g))
		counts = append(counts, len(g.Attributes))
	}
	return counts
}

// findings returns what the doctor says about a cause.
func (s *webSite) findings(cause doctor.Cause) (text string) {
	s.t.Helper()
	report, err := doctor.Examine(s.ctx, admin.New(s.operator), doctor.Options{Window: time.Second, Patience: time.Minute})
	s.must(err)
	for _, f := range append(report.Findings, report.Notes...) {
		if f.Cause == cause {
			text += fmt.Sprintln(f.Severity, f.Summary, f.Evidence, f.Remedy, f.Commands)
		}
	}
	return text
}

func (s *webSite) says(text any, parts ...string) {
	s.t.Helper()
	for _, part := range parts {
		if !strings.Contains(fmt.Sprint(text), part) {
			s.t.Errorf("%q lacks %q", text, part)
		}
	}
}

func TestHTTPWorkersWithDifferentTagsGetAllJobs(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	for name, run := range map[string]func(*webSite, *workers){
		"topic, workers, jobs": func(s *webSite, w *workers) {
			s.topicT("", "a", "b")
			w.start("tag=email", 0, time.Minute)
			time.Sleep(3 * time.Second)
			w.start("sql=TAGS='sms'", 0, time.Minute)
			time.Sleep(3 * time.Second)
			s.sendJobs(40)
		},
		"a group that a command has created": func(s *webSite, w *workers) {
			s.topicT("", "a", "b")
			s.addGroup(remoting.NewGroupConfig("G"), "a", "b")
			w.start("tag=email", 0, time.Minute)
			w.start("tag=sms", 0, time.Minute)
			time.Sleep(3 * time.Second)
			s.sendJobs(40)
		},
		"one worker rests while the topic appears": func(s *webSite, w *workers) {
			w.start("tag=email", 0, time.Minute)
			w.start("tag=sms&wait=0s", 8*time.Second, 5*time.Minute)
			w.start("tag=email", 0, 5*time.Minute)
			time.Sleep(time.Second)
			s.sendJobs(40)
		},
		"workers start together behind a backlog": func(s *webSite, w *workers) {
			s.sendJobs(40)
			w.start("tag=email", 0, time.Minute)
			time.Sleep(500 * time.Millisecond)
			w.start("tag=sms", 0, time.Minute)
		},
	} {
		t.Run(name, func(t *testing.T) {
			atEachEdge(t, func(s *webSite) {
				w := &workers{s: s}
				run(s, w)
				w.expectJobs(40)
				s.same(s.attributesAt("G", "a", "b"), "[0 0]")
			})
		})
	}
}

func TestARestartSkipsNoJobOfAnHTTPWorkerThatReturnsLater(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		o := s.brokerOptions(brokerIPs["a"], "a")
		takingMessages(&o)
		s.url = "http://" + brokerIPs["a"]
		s.brokers["a"] = s.start(brokerIPs["a"], o)
		s.topicT("", "a")
		s.drain("G", "tag=email")
		s.drain("G", "tag=sms")
		s.post(200, "T/messages?tag=sms", "short")
		s.post(200, "T/messages?tag=email", "long")
		s.stop("a")
		s.brokers["a"] = s.start(brokerIPs["a"], o)
		var jobs []string
		for began := time.Now(); time.Since(began) < 40*time.Second; {
			jobs = append(jobs, s.drain("G", "tag=email")...)
		}
		jobs = slices.Concat(jobs, s.drain("G", "tag=sms"), s.drain("G", "tag=email"))
		slices.Sort(jobs)
		s.same(jobs, "[long short]")
	})
}

func TestHTTPFiltersThatDifferInAGroupThatSkipsAreReported(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		s.topicT("", "a", "b")
		s.addTopic("U", "NORMAL", "a")
		skips := remoting.NewGroupConfig("G")
		skips.Attributes = map[string]string{"+subscription.conflict": "skip"}
		s.addGroup(skips, "a", "b")
		s.post(200, "T/groups/G/receive?wait=0s&tag=email", "")
		s.same(s.post(200, "U/groups/G/receive?wait=0s&tag=sms", "").Warnings, "[]") // another topic is no conflict
		s.same(s.findings(doctor.SubscriptionsDiffer), "")
		s.says(s.post(200, "T/groups/G/receive?wait=0s&tag=sms", "").Warnings, "--subscription-conflict default")
		s.says(s.findings(doctor.SubscriptionsDiffer), "critical", `"email"`, `"sms"`, "--subscription-conflict default")
	})
}

func TestJobsOfAnHTTPWorkerThatIsAwayBecomeDeadLetters(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	atEachEdge(t, func(s *webSite) {
		s.topicT("", "b")
		s.addTopic("U", "NORMAL", "b")
		s.drain("G", "tag=sms")
		s.post(200, "T/batch?envelope=true", `[{"body":1,"tag":"sms"},{"body":2,"tag":"email"}]`)
		began := time.Now()
		poll := func() webReply {
			s.post(200, "U/groups/G/receive?wait=0s", "") // this keeps the first member at the address alive
			return s.post(200, "T/groups/G/receive?wait=10s&tag=email", "")
		}
		poll()
		s.says(poll().Warnings, "gantry group subscriptions G")
		for time.Since(began) < 150*time.Second {
			s.same(poll().Messages, "[]")
		}
		s.says(s.findings(doctor.SubscriptionsDiffer), "warning", "wait for a member", "forget-subscription G --topic T --tag sms")
		r := poll()
		for ; len(r.Messages) == 0; r = poll() {
			if time.Since(began) > 4*time.Minute {
				s.t.Fatal("the queue still waits")
			}
		}
		s.post(200, "T/groups/G/ack?receipt="+r.Messages[0].Receipt, "")
		sendAt := func(after time.Duration, job string) {
			for time.Since(began) < after {
				poll()
			}
			s.post(200, "T/messages?tag=sms", job)
			poll()
		}
		sendAt(11*time.Minute, "later")
		sendAt(15*time.Minute, "after the wait")
		var dead []string
		for _, m := range s.post(200, "%25DLQ%25G/groups/H/receive?wait=1s&max=10", "").Messages {
			dead = append(dead, m.Body)
			s.says(m.Reason, `worker with the filter "sms" is away`)
		}
		s.same(dead, "[1 later]")
	})
}

func TestHTTPWorkerInALongJobKeepsItsNextJob(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	atEachEdge(t, func(s *webSite) {
		s.topicT("", "b")
		s.drain("G", "tag=email")
		s.drain("G", "tag=sms")
		s.post(200, "T/batch?envelope=true", `[{"body":1,"tag":"sms"},{"body":2,"tag":"sms"}]`)
		job := s.post(200, "T/groups/G/receive?wait=1s&max=1&tag=sms&invisible=5m", "").Messages[0]
		pollFor := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); {
				s.same(s.post(200, "T/groups/G/receive?wait=10s&tag=email", "").Messages, "[]")
			}
		}
		pollFor(4 * time.Minute)
		s.post(200, "T/groups/G/extend?invisible=5m&receipt="+job.Receipt, "")
		pollFor(4 * time.Minute)
		s.same(len(s.post(200, "T/groups/G/receive?wait=1s&tag=sms", "").Messages), 1)
	})
}

func TestHTTPWorkerWaitsForItsTopic(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		began := time.Now()
		r := s.post(200, "T/groups/G/receive?wait=3s", "")
		s.same([]any{r.Messages, time.Since(began).Round(time.Second)}, "[[] 3s]")
		s.says(r.Warnings, "topic T does not exist yet")
		s.same(s.post(200, "%25DLQ%25G/groups/H/receive?wait=0s", "").Messages, "[]")

		ended := make(chan webReply, 1)
		go func() { ended <- s.try("T/groups/G/receive?wait=20s", "") }()
		time.Sleep(2 * time.Second)
		began = time.Now()
		s.post(200, "T/messages", "m")
		r = <-ended
		s.same([]any{len(r.Messages), r.Warnings, time.Since(began) < time.Second}, "[1 [] true]")
	})
}

func TestHTTPWorkerOutlivesTheDeletionOfItsTopic(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		s.topicT("", "a")
		s.drain("G", "")
		ended := make(chan webReply, 1)
		go func() { ended <- s.try("T/groups/G/receive?wait=10s", "") }()
		time.Sleep(time.Second)
		s.must(s.ask("a", remoting.ReqDeleteTopicInBroker, &remoting.TopicRequest{Topic: "T"}, nil).Err())
		for _, r := range []webReply{s.try("T/groups/G/receive?wait=1s", ""), <-ended} {
			s.same([]any{r.status, r.Error}, []any{200, ""})
		}
	})
}

func TestHTTPWorkerThatStartsLateIsToldOfSkippedJobs(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		s.sendJobs(10)
		s.same(len(s.drain("G", "tag=email")), 4)
		s.from = "10.0.0.98"
		s.same(s.post(200, "T/groups/G/receive?wait=0s&tag=email", "").Warnings, "[]") // that filter is not new
		s.says(s.post(200, "T/groups/G/receive?wait=0s&tag=sms", "").Warnings, "skipped", "gantry group seek G --topic T")
		s.same(s.post(200, "T/groups/G/receive?wait=0s&tag=sms", "").Warnings, "[]")
		s.says(s.findings(doctor.SubscriptionsDiffer), "note The members", "HTTP workers", "may have been skipped")
		s.says(s.post(200, "T/groups/G/receive?wait=0s", "").Warnings, "skipped")
		s.same(s.post(200, "T/groups/G/receive?wait=0s", "").Warnings, "[]")
	})
}

func TestHTTPWorkerThatWaitedForTheTopicIsNotLate(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		s.post(200, "T/groups/G/receive?wait=0s&tag=sms", "")
		s.sendJobs(1)
		s.same(len(s.drain("G", "tag=email")), 1)
		s.same(s.post(200, "T/groups/G/receive?wait=0s&tag=sms", "").Warnings, "[]")
	})
}

func TestHTTPWorkerIsToldThatNoSendCreatesItsTopic(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		s.serve("a", nil, "autoCreateTopicEnable=false")
		s.says(s.post(404, "T/groups/G/receive?wait=1s", "").Error, "gantry topic create T")
	})
}

func TestHTTPFirstSendWithAMessageGroupKeepsOrder(t *testing.T) {
	for name, send := range map[string]func(*webSite) webReply{
		"messages": func(s *webSite) webReply {
			s.post(200, "T/messages?messageGroup=order-1", "created")
			return s.post(200, "T/messages?messageGroup=order-1", "paid")
		},
		"batch": func(s *webSite) webReply {
			return s.post(200, "T/batch?messageGroup=order-1", "created\npaid", "Content-Type", "text/plain")
		},
		"envelopes": func(s *webSite) webReply {
			return s.post(200, "T/batch?envelope=true", `[{"body":"created","messageGroup":"order-1"},{"body":"paid","messageGroup":"order-1"}]`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			atEachEdge(t, func(s *webSite) {
				s.post(200, "T/groups/G/receive?wait=0s", "") // a worker that starts first decides nothing
				s.same(send(s).Warnings, "[]")
				first := s.one("")
				s.same(s.drain("G", ""), "[]")
				s.post(200, "T/groups/G/ack?receipt="+first.Receipt, "")
				s.same([]any{first.Body, s.drain("G", "")}, "[created [paid]]")
				s.same(s.findings(doctor.FIFOUnordered), "")

				// The topic takes what it took without the order, and the groups of gRPC consumers are ordered too.
				s.post(200, "T/messages?delay=1s", "later")
				s.endpoint = brokerIPs["a"] + ":8081"
				s.app("app").send("T", &pb.SystemProperties{MessageId: "plain"})
				s.same(s.app("app").isToldFIFO("OfGRPC", "T"), true)
			})
		})
	}
}

func TestHTTPOrderThatCannotHoldIsReported(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		s.post(200, "T/messages", "plain")
		s.same(s.drain("G", ""), "[plain]")
		s.same(s.findings(doctor.FIFOUnordered), "")
		s.says(s.post(200, "T/batch?messageGroup=order-1", "[1,2]").Warnings, "GROUP --order key", "--ordered")
		s.says(s.post(200, "T/groups/G/receive", "").Warnings, "gantry group update G --order key", "--ordered")
		s.says(s.findings(doctor.FIFOUnordered), "have message groups", "group update G --order key")
	})
}

func TestHTTPSendSaysWhatIsNotKept(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		s.serve("a", nil)
		s.same(s.post(200, "T/messages?messageGroup=g&key=k&tag=a+b&property=n=1", "m").Warnings, "[]")
		s.says(s.post(200, "T/messages?messageGroup=g&delay=1s", "m").Warnings, "overtake")
		s.says(s.post(200, "T/messages?key=John+Smith", "m").Warnings, "several keys")
		s.says(s.post(200, "T/messages?tag=a+", "m").Warnings, "no tag filter")
		s.says(s.post(200, "T/batch?envelope=true", `[{"body":1},{"body":2,"properties":{"n":""}}]`).Warnings, "empty value")
		s.same(s.post(200, "T/messages", "m", "Idempotency-Key", "1").Warnings, "[]")
		s.says(s.post(200, "T/batch", "{\n  \"a\": 1\n}\n", "Content-Type", "text/plain").Warnings, "each of its lines")
		s.says(s.post(200, "T/batch", `[{"body":1,"delay":"1h"}]`).Warnings, "envelope=true")
		s.same(s.post(200, "T/batch", `[{"body":1,"title":"t"}]`).Warnings, "[]")
	})
}

func TestHTTPEnvelopeTreatsNullAsAbsent(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		s.serve("a", nil)
		s.post(200, "T/batch?envelope=true&key=k&property=n=1", `[{"body":null,"bodyBase64":"bQ==","keys":null,"properties":null,"tag":null}]`)
		m := s.one("")
		s.same([]any{m.Body, m.Keys, m.Properties}, "[m [k] map[n:1]]")
	})
}

// A name server that has just started cannot rule out a broker that is down, but that does not concern a new group.
func TestHTTPFirstWorkerCausesNoWarning(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		var log syncLog
		s.serve("a", func(o *Options) {
			o.Broker.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		})
		s.sendJobs(2)
		s.same(s.drain("G", "tag=sms"), "[1]")
		s.same(strings.Contains(log.String(), "group=G"), false)

		s.drain("G", "tag=email")
		s.sendJobs(2)
		for range 4 {
			s.post(200, "T/groups/G/receive?wait=20s&tag=other", "")
		}
		s.says(log.String(), "a queue waits for a member with another subscription")
	})
}

// A syncLog is a log that a test reads while servers write to it.
type syncLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *syncLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

func (l *syncLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func TestHTTPWorkerThatStartsLateHasSkippedNothingOfAnEmptyTopic(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		s.topicT("", "a", "b")
		s.drain("G", "tag=email")
		time.Sleep(2 * time.Second)
		s.same(s.post(200, "T/groups/G/receive?wait=0s&tag=sms", "").Warnings, "[]")
	})
}

func TestJobThatCrashesAWorkerIsTheOnlyDeadLetterOfItsBatch(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		s.topicT("", "a")
		s.same(s.tryMethod("PUT", "/groups/G", `{"order": "none", "retries": 1}`).status, 200)
		s.sendJobs(10)
		var done []string
		crashes := 0
		for range 20 {
			got := s.post(200, "T/groups/G/receive?max=10&wait=1s&invisible=10s", "").Messages
			if slices.ContainsFunc(got, func(m *webMessage) bool { return m.Body == "4" }) {
				crashes++
				time.Sleep(12 * time.Second)
				continue
			}
			for _, m := range got {
				s.post(200, "T/groups/G/ack?receipt="+m.Receipt, "")
				done = append(done, m.Body)
			}
		}
		s.same(done, "[0 1 2 3 5 6 7 8 9]")
		s.same(crashes, 2)
		s.same(s.tryMethod("GET", "/groups/G/dead-letters", "").Count, 1)
	})
}
