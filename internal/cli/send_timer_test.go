package cli

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/testkit/tier"
)

func TestSendTimers(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		send := []string{"send", "Orders", "--body"}
		s.must(exitOK, append(send, "later", "--delay", "2d37m")...)
		s.must(exitOK, append(send, "soon", "--delay", "50ms")...)
		for _, tc := range []struct {
			flags string
			code  int
			says  string
		}{
			{"--at 2001-02-03T04:05", exitOK, "is over"},
			{"--at 9999-01-01", exitFailed, "max delay"},
			{"--delay 3d1s", exitFailed, "max delay"},
			{"--delay 37", exitUsage, "not a duration"},
			{"--delay=-1m", exitUsage, "not a duration"},
			{"--at noon", exitUsage, "not a time"},
			{"--delay 1m --at now", exitUsage, "only one"},
			{"--delay 1m --property DELAY=3", exitUsage, "only one"},
			{"--at now --property TIMER_DELAY_SEC=3", exitUsage, "only one"},
		} {
			got := s.askIn("", append(append(send, "at once"), strings.Fields(tc.flags)...)...)
			if got.code != tc.code || !strings.Contains(got.stderr, tc.says) {
				t.Errorf("%s: %+v, want exit code %d and %q", tc.flags, got, tc.code, tc.says)
			}
		}
		wantBodies(t, s.must(exitOK, "receive", "Orders", "--from-earliest", "-n", "2", "--json"), "soon", "at once")
	})
}

func TestRecallOfATimer(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		send := func(body string, flags ...string) string {
			return s.must(exitOK, append([]string{"send", "Orders", "--body", body}, flags...)...)
		}
		if out := send("plain") + send("level", "--property", "DELAY=1", "--json"); strings.Contains(out, "recall") {
			t.Errorf("a handle without a timer: %s", out)
		}
		_, printed, _ := strings.Cut(strings.TrimSpace(send("first", "--delay", "1m")), "  recall handle ")
		handleOf := func(body string) string {
			return jsonLines[map[string]any](t, send(body, "--delay", "1m", "--json"))[0]["recallHandle"].(string)
		}
		if out := s.must(exitOK, "message", "recall", printed); !strings.Contains(out, "of Orders is recalled") {
			t.Error(out)
		}
		s.must(exitOK, "message", "recall", printed) // it may be repeated
		if out := s.must(exitOK, "message", "recall", handleOf("second"), "--json"); !strings.Contains(out, `"topic":"Orders"`) {
			t.Error(out)
		}
		late := handleOf("kept")
		time.Sleep(2 * time.Minute)
		for _, tc := range []struct {
			handle string
			code   int
			says   string
		}{
			{late, exitFailed, "is due already"},
			{"7F000001489D60E53B93796933170000", exitUsage, "not a recall handle"},
			{ops.RecallHandle{Topic: "Orders", Broker: "gone", UniqKey: "U", Due: 1}.String(), exitFound, `"gone"`},
		} {
			if got := s.ask("message", "recall", tc.handle); got.code != tc.code || !strings.Contains(got.stderr, tc.says) {
				t.Errorf("%s: %+v, want exit code %d and %q", tc.handle, got, tc.code, tc.says)
			}
		}
		wantBodies(t, s.must(exitOK, "receive", "Orders", "--from-earliest", "--idle", "5s", "--json"), "plain", "level", "kept")
	})
}

func TestRecallNeedsTheRightToPublish(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for _, via := range []string{"name server", "relay"} {
		t.Run(via, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				withContexts(t)
				b := newBench(t)
				at := b.serve(append([]string{"--relay-listen", "127.0.0.1:0"}, guarded...)...).at
				b.says(exitOK, "context add root --access-key root --secret-key hush -n "+at.NameServer)
				b.says(exitOK, "send Orders --body plain")
				for user, rights := range map[string]string{"shop": "Orders --actions pub", "reader": "Orders --group g --actions sub", "other": "Bills --actions pub"} {
					b.says(exitOK, "user create "+user+" --password secret")
					b.says(exitOK, "user allow "+user+" --topic "+rights)
				}
				addr := map[string]string{"name server": at.NameServer, "relay": at.Relay}[via]
				as := func(user string) string { return " --namesrv " + addr + " --secret-key secret --access-key " + user }
				recallOf := func(body string) string {
					sent := b.says(exitOK, "send Orders --delay 1m --json --body "+body+as("shop"))
					return "message recall " + jsonLines[map[string]any](t, sent)[0]["recallHandle"].(string)
				}
				b.says(exitOK, recallOf("recalled")+as("shop"), "of Orders is recalled")
				kept := recallOf("kept")
				b.says(exitFailed, kept+as("reader"), "permission", "reader", "Orders", "!is recalled")
				b.says(exitFailed, kept+as("other"), "permission", "other", "Orders", "!is recalled")
				time.Sleep(2 * time.Minute)
				b.says(exitFailed, kept+as("shop"), "is due already")
				wantBodies(t, b.says(exitOK, "receive Orders --from-earliest --idle 5s --json"), "plain", "kept")
			})
		})
	}
}

// A relay tells one address for all brokers, so the recall must name the broker that has the timer.
func TestRecallThroughTheRelay(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		at := b.serve("--relay-listen", "127.0.0.1:0").at
		b.server("broker", "--data", "/other", "--listen", "127.0.0.1:0", "--namesrv", at.NameServer, "--set", "brokerName=broker-b")
		b.says(exitOK, "topic create Orders --queues 1 -n "+at.NameServer)
		relay := " --namesrv " + at.Relay
		send := strings.Fields("send Orders --lines --delay 1m --json" + relay)
		recalled, kept := map[string]bool{}, []string{}
		for i, sent := range jsonLines[map[string]any](t, b.mustIn(exitOK, "0\n1\n2\n3\n", send...)) {
			h, err := ops.ParseRecallHandle(sent["recallHandle"].(string))
			if err != nil {
				t.Fatal(err)
			}
			if recalled[h.Broker] {
				kept = append(kept, strconv.Itoa(i))
				continue
			}
			recalled[h.Broker] = true
			b.says(exitOK, "message recall "+h.String()+relay, "of Orders is recalled")
		}
		if len(recalled) != 2 {
			t.Fatalf("only %v have timers", recalled)
		}
		time.Sleep(2 * time.Minute)
		wantBodies(t, b.says(exitOK, "receive Orders --from-earliest --idle 5s --json --namesrv "+at.NameServer), kept...)
	})
}
