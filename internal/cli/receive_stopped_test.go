package cli

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

func TestReceiveTakesNothingFromAStoppedApplicationThatPops(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b, s := startOpen(t)
		b.says(exitOK, "topic create P --queues 1")
		s.mustIn(exitOK, "1\n2\n3\n", "send", "P", "--lines")
		s.popOnce("billing", "P")

		wantNext := func(flags, want string) {
			t.Helper()
			if got := b.says(exitOK, "receive P -n 1 --body-only --idle 5s "+flags); !strings.HasPrefix(got, want+"\n") {
				t.Errorf("receive %s prints %q, want %s", flags, got, want)
			}
		}
		wantNext("-g billing", "2")
		wantNext("-g billing --pop", "2")
		wantNext("-g billing --pop --join", "2")
		wantNext("-g billing --pop --join", "3")
		// A group in which only the command has popped is no application's.
		wantNext("-g own --pop", "1")
		wantNext("-g own --pop", "2")
		wantNext("-g own --pop", "3")
	})
}

func TestStoppedApplicationIsKnownAfterARestart(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		s := b.serve()
		s.must(exitOK, "topic", "create", "P", "--queues", "1")
		s.mustIn(exitOK, "1\n", "send", "P", "--lines")
		s.popOnce("pops", "P")
		s.pullOnce("pulls", "P")
		s.must(exitOK, "receive", "P", "-g", "own", "-n", "1")
		s.mustIn(exitOK, "2\n3\n", "send", "P", "--lines")
		s.stop()

		s = b.serve()
		for group, want := range map[string]string{"pops": "2\n2\n", "pulls": "2\n2\n", "own": "2\n3\n"} {
			next := func() string {
				return s.must(exitOK, "receive", "P", "-g", group, "-n", "1", "--body-only", "--idle", "5s")
			}
			if got := next() + next(); got != want {
				t.Errorf("two receives in group %s print %q, want %q", group, got, want)
			}
		}
	})
}

// pullOnce runs an application that pulls, until it has had a message.
func (r *running) pullOnce(group, topic string) {
	t := r.b.t
	c, err := client.New(client.Options{Network: r.b.network, NameServers: []string{r.at.NameServer}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	got := make(chan struct{}, 1)
	consumer, err := client.NewConsumer(t.Context(), c, client.ConsumerOptions{
		Group: group, Subscriptions: map[string]client.Expression{topic: {}}, From: remoting.FromFirstOffset,
		Handler: func(context.Context, message.Ext) client.Result {
			got <- struct{}{}
			return client.Consumed()
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	<-got
	time.Sleep(time.Second)
	if err := consumer.Close(); err != nil {
		t.Fatal(err)
	}
}

// popOnce runs an application that pops and acknowledges one message.
func (r *running) popOnce(group, topic string) {
	t := r.b.t
	c, err := client.New(client.Options{Network: r.b.network, NameServers: []string{r.at.NameServer}})
	if err != nil {
		t.Fatal(err)
	}
	pop := remoting.PopMessageRequest{ConsumerGroup: group, Topic: topic, QueueID: -1, MaxMsgNums: 1, InvisibleTime: 60_000}
	res, err := c.Pop(t.Context(), r.at.Broker, "broker-a", &pop)
	if err != nil || len(res.Messages) != 1 {
		t.Fatal(res, err)
	}
	if err := c.BeginAck(t.Context(), r.at.Broker, group, topic, res.Messages[0].Handle)(); err != nil {
		t.Fatal(err)
	}
	c.Close()
}
