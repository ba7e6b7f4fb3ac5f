package browser

import (
	"bufio"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

var languages = []string{"en", "zh"}

// TestActing looks at all pages of an ailing cluster in both languages, and fixes it by its buttons.
func TestActing(t *testing.T) {
	s := serve(t, "--set", "messageDelayLevel=1s 1h")
	b := newTab(t, s.Console)
	delivered := s.plantTroubles()
	b.await("findings", "Skip offset 0").await("findings", "Permission: read-write")
	if shown := b.text(); strings.Contains(shown, "malformed-requests") {
		t.Errorf("the commands have raised an alarm: %s", shown)
	}

	for _, language := range languages {
		see := func(name string, texts ...string) { b.see(name+"-"+language, texts...) }
		b.open("?lang=" + language)
		for _, page := range [][2]string{
			{"overview", ""}, {"findings", "findings"}, {"topics", "topics"}, {"topic", "topic?name=Payments"}, {"groups", "groups"}, {"group", "group?name=ledger"},
			{"clients", "clients"}, {"messages", "messages?topic=Orders"}, {"tail", "tail?topic=Orders&paused=1"}, {"search", "search?topic=Orders&text=4701"},
			{"delayed", "delayed"}, {"transactions", "transactions"}, {"in-flight", "in-flight"}, {"dead-letters", "dead-letters"}, {"dead-letters-of", "dead-letters?group=billing"},
			{"brokers", "brokers"}, {"broker", "broker?q=Reserved&addr=" + s.Broker}, {"users", "users"}, {"send", "send?topic=Orders"},
			{"topic-settings", "topic-settings?name=Orders"}, {"group-settings", "group-settings?name=ledger"},
		} {
			b.open(page[1])
			see(page[0])
		}
		b.open("group?name=ledger").follow("[href^=reset]")
		see("reset")
		b.follow(primary)
		see("reset-preview", "ledger")
		b.open("findings").follow(".finding:has([action=skip]) [href^=message]")
		see("blocking-message", "4700", "Ledger")
		b.open("findings").follow("[action=skip] button")
		see("skip-preview", "ledger")
		b.open("findings").follow("[action=topic-settings] button")
		see("remedy-preview", "Payments", "→")
		b.open("findings").follow("[action=resend] button")
		see("resend-preview", "billing")
		b.open("messages?topic=Orders").follow(firstRow)
		see("message", "shipping")
		b.follow("[action=redeliver] [value=shipping]")
		see("redeliver-preview", "%RETRY%shipping")
	}

	b.open("?lang=en").open("findings").follow("[action=topic-settings] button").follow(primary).see("remedy-done", "Payments is saved")
	s.prints(`"perm":6`, "topicRoute", "-t", "Payments")
	b.open("findings").follow("[action=skip] button").follow(primary).see("skipped", "skips 1 message")
	s.prints(`"consumerOffset":1`, "consumerProgress", "-g", "ledger")

	b.open("tail?topic=Orders")
	s.run(s.command("send", "Orders", "--body", "just-arrived"))
	b.watch("just-arrived")
	b.open("messages?topic=Orders").follow(firstRow).follow("[action=redeliver] [value=shipping]").follow(primary).see("redelivered", "on its way")
	for times := 0; times < 2; times += strings.Count(delivered.Text(), "just-arrived") {
		if !delivered.Scan() {
			t.Fatalf("shipping got the message %d times", times)
		}
	}
}

// plantTroubles blocks an ordered queue, hides a topic's messages and makes a dead letter. It
// returns what the healthy group shipping prints.
func (s *server) plantTroubles() *bufio.Scanner {
	s.run(s.command("admin", "updateTopic", "-b", s.Broker, "-t", "Ledger", "-r", "1", "-w", "1"))
	s.run(s.command("admin", "updateSubGroup", "-b", s.Broker, "-g", "ledger", "-o", "true", "-p", `{"type":"EXPONENTIAL"}`))
	s.run(s.command("admin", "updateSubGroup", "-b", s.Broker, "-g", "billing"))
	s.send("Ledger", 5, "--key", "account-17")
	for _, invisible := range []time.Duration{time.Second, time.Second, time.Hour} {
		for poll := time.Tick(time.Second); !s.pop("ledger", "Ledger", invisible, true); {
			<-poll
		}
	}
	s.send("Payments", 7)
	s.run(s.command("admin", "updateTopic", "-b", s.Broker, "-t", "Payments", "-p", "2"))
	s.send("Orders", 8, "--tag", "paid", "--key", "shop-berlin")
	s.send("Orders", 1, "--key", "reminder", "--property", "TIMER_DELAY_SEC=7200")
	s.send("Orders", 1, "--key", "order-17", "--property", "TRAN_MSG=true", "--property", "PGROUP=order-service")
	s.send("%DLQ%billing", 1, "--key", "<img/src=x>", "--property", "RETRY_TOPIC=Orders")
	shipping := s.command("receive", "Orders", "--group", "shipping", "--from-earliest")
	out, err := shipping.StdoutPipe()
	check(s.t, err)
	s.start(shipping)
	return bufio.NewScanner(out)
}

// watch waits until a page that reloads itself has a text.
func (b *tab) watch(text string) {
	for poll := time.Tick(time.Second); b.ctx.Err() == nil; <-poll {
		// The question fails while the page loads.
		if has, _ := chromedp.Run(b.ctx, chromedp.Evaluate[bool](fmt.Sprintf("document.body.innerText.includes(%q)", text))); has {
			return
		}
	}
	b.t.Fatalf("the page does not show %q", text)
}

func TestPortWithoutConsole(t *testing.T) {
	first := serve(t)
	s := first.another("broker", "--namesrv", first.NameServer, "--set", "brokerName=broker-b", "--set", "haListenPort=0", "--set", "metricsExporterType=PROM", "--set", "metricsPromExporterHost=127.0.0.1", "--set", "metricsPromExporterPort=0")
	newTab(t, "http://"+s.HTTP+"/").open("").see("no-console", "GANTRY_CONSOLE_USER", "docker compose")
}

// TestMissingBroker has a second broker that first lacks a group, and is then killed.
func TestMissingBroker(t *testing.T) {
	s := serve(t)
	second := s.another("broker", "--namesrv", s.NameServer, "--set", "brokerName=broker-b", "--set", "haListenPort=0", "--set", "autoCreateSubscriptionGroup=false")
	s.run(s.command("topic", "create", "Orders", "--queues", "2"))
	s.run(s.command("group", "create", "billing", "--broker", "broker-a"))
	s.send("Orders", 40)
	s.start(s.command("receive", "Orders", "--group", "billing", "--from-earliest"))
	b := newTab(t, s.Console)
	b.incomplete = true
	look := func(state string, pages ...string) {
		for _, language := range languages {
			for i := 0; i < len(pages); i += 2 {
				b.open("?lang="+language).open(pages[i+1]).see(state+"-"+pages[i]+"-"+language, "broker-b")
			}
		}
		b.open("?lang=en")
	}
	b.await("findings", "Create the group on broker-b")
	look("lacking", "group", "group?name=billing", "groups", "groups")
	b.open("findings").follow("[action=group-settings] button").see("create-group-preview", "Create billing?").follow(primary)
	b.await("groups", "Orders 0 0")

	check(t, second.process.Kill())
	b.await("", "critical Broker broker-b of cluster DefaultCluster is offline")
	look("vanished", "overview", "", "brokers", "brokers", "topics", "topics", "group", "group?name=billing")
}
