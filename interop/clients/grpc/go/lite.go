package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	rmq "github.com/apache/rocketmq-clients/golang/v5"
)

// These are the scenarios of priority and lite topics. A body begins with the name of its lite
// topic, which is one letter.
func init() {
	for name, run := range map[string]func(string, rmq.Producer) string{
		"priority": priority, "lite": liteSubscriptions, "litedlq": liteDeadLetter, "liteexclusive": liteExclusive, "litesuspend": liteSuspend,
	} {
		scenarios[name] = func() string {
			p := producer(nil, topic(name))
			defer p.GracefulStop()
			return run(name, p)
		}
	}
}

// failOverDir is the directory through which a test learns when to kill the master, or "".
var failOverDir = os.Getenv("RMQ_FAIL_OVER")

func await(done func() bool) bool {
	for end := time.Now().Add(150 * time.Second); !done() && time.Now().Before(end); {
		time.Sleep(50 * time.Millisecond)
	}
	return done()
}

// failOver creates a file and waits until the test has replaced the master and deleted the file.
func failOver(s string) {
	if failOverDir == "" {
		return
	}
	mark := filepath.Join(failOverDir, topic(s))
	must(os.WriteFile(mark, nil, 0o600))
	check(await(func() bool { _, err := os.Stat(mark); return err != nil }), "no fail-over")
}

func sendLite(p rmq.Producer, s, bodies string) {
	for _, body := range strings.Fields(bodies) {
		m := msg(s, body)
		m.SetLiteTopic(body[:1])
		send(p, m)
	}
}

// suspensions is more than the attempts that the group of litesuspend allows.
const suspensions = 4

// liteConsumer rejects the bodies that end in "!", and at first suspends those that end in "?".
func liteConsumer(s string, l *log, liteTopics ...string) rmq.LitePushConsumer {
	consume := func(m *rmq.MessageView) rmq.ConsumerResult {
		body := string(m.GetBody())
		check(m.GetTopic() == topic(s) && m.GetLiteTopic() == body[:1], "%s is in %s of %s", body, m.GetLiteTopic(), m.GetTopic())
		switch deliveries := l.add(m); {
		case strings.HasSuffix(body, "!"):
			return rmq.FAILURE
		case strings.HasSuffix(body, "?") && deliveries <= suspensions:
			return rmq.NewConsumerResultSuspend(time.Second)
		}
		return rmq.SUCCESS
	}
	c, err := rmq.NewLitePushConsumer(config(group(s)), rmq.NewLitePushConsumerConfig(topic(s), 5*time.Minute),
		rmq.WithPushAwaitDuration(5*time.Second), rmq.WithPushMessageListener(&rmq.FuncMessageListener{Consume: consume}))
	must(err)
	must(c.Start())
	for _, name := range liteTopics {
		must(c.SubscribeLite(name))
	}
	return c
}

// expect waits for exactly these deliveries, in order within each lite topic. A failover may repeat some.
func (l *log) expect(want string) {
	got := func() string {
		var list []string
		for _, body := range l.list() {
			if failOverDir == "" || !slices.Contains(list, body) {
				list = append(list, body)
			}
		}
		slices.SortStableFunc(list, func(a, b string) int { return strings.Compare(a[:1], b[:1]) })
		return strings.Join(list, " ")
	}
	await(func() bool { return len(got()) >= len(want) })
	check(got() == want, "got %s, want %s", got(), want)
}

func priority(s string, p rmq.Producer) string {
	for _, body := range strings.Fields("2a 7a 1a 3a 0a 2b 1b 0b") {
		m := msg(s, body)
		must(m.SetPriority(int32(body[0] - '0')))
		send(p, m)
	}
	c := simple(s, rmq.SUB_ALL, 5*time.Second)
	defer c.GracefulStop()
	var got []string
	for round := range 4 {
		if round == 1 {
			failOver(s)
		}
		for _, m := range receive(c, 2, 2*time.Minute, time.Minute) {
			got = append(got, string(m.GetBody()))
			must(c.Ack(ctx, m))
		}
	}
	check(strings.Join(got, " ") == "7a 3a 2a 2b 1a 1b 0a 0b", "got %v", got)
	return ""
}

func liteSubscriptions(s string, p rmq.Producer) string {
	var one, two log
	first, second := liteConsumer(s, &one, "a", "b"), liteConsumer(s, &two, "c")
	defer first.GracefulStop()
	defer second.GracefulStop()
	sendLite(p, s, "d0 a0 b0 c0 a1 d1 b1 a2")
	one.expect("a0 a1 a2 b0 b1")
	two.expect("c0")
	failOver(s)
	began := time.Now()
	sendLite(p, s, "c1")
	two.expect("c0 c1")
	took := time.Since(began)
	must(first.UnSubscribeLite("b"))
	must(first.SubscribeLite("d"))
	sendLite(p, s, "b2 a3")
	one.expect("a0 a1 a2 a3 b0 b1 d0 d1")
	refusal := code(first.SubscribeLite("a/b"))
	check(refusal == "40020", "an illegal name: %s", refusal)
	return fmt.Sprintf("delivered after %d ms", took.Milliseconds())
}

func liteDeadLetter(s string, p rmq.Producer) string {
	var l log
	defer liteConsumer(s, &l, "a").GracefulStop()
	sendLite(p, s, "a0! a1")
	l.expect("a0! a0! a1")
	sendLite(p, s, "a2")
	l.expect("a0! a0! a1 a2")
	return ""
}

func liteExclusive(s string, p rmq.Producer) string {
	var one, two log
	defer liteConsumer(s, &one, "a", "b").GracefulStop()
	sendLite(p, s, "a0")
	one.expect("a0")
	defer liteConsumer(s, &two, "a").GracefulStop()
	sendLite(p, s, "a1 a2 a3 a4 b0")
	two.expect("a1 a2 a3 a4")
	one.expect("a0 b0")
	return ""
}

func liteSuspend(s string, p rmq.Producer) string {
	var l log
	sendLite(p, s, "a0? a1")
	defer liteConsumer(s, &l, "a").GracefulStop()
	l.expect("a0?")
	failOver(s)
	await(func() bool { return slices.Contains(l.list(), "a1") })
	l.Lock()
	defer l.Unlock()
	check(slices.Index(l.body, "a1") > suspensions && slices.Max(l.try) == 1, "got %v with the attempts %v", l.body, l.try)
	return fmt.Sprint("attempts ", l.try)
}
