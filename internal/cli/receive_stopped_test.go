package cli

import (
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/remoting"
)

func TestReceiveTakesNothingFromAStoppedApplicationThatPops(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b, s := startOpen(t)
		b.says(exitOK, "topic create P --queues 1")
		s.mustIn(exitOK, "1\n2\n3\n", "send", "P", "--lines")
		c, err := client.New(client.Options{Network: b.network, NameServers: []string{s.at.NameServer}})
		if err != nil {
			t.Fatal(err)
		}
		pop := remoting.PopMessageRequest{ConsumerGroup: "billing", Topic: "P", QueueID: -1, MaxMsgNums: 1, InvisibleTime: 60_000}
		res, err := c.Pop(t.Context(), s.at.Broker, "broker-a", &pop)
		if err != nil || len(res.Messages) != 1 {
			t.Fatal(res, err)
		}
		if err := c.BeginAck(t.Context(), s.at.Broker, "billing", "P", res.Messages[0].Handle)(); err != nil {
			t.Fatal(err)
		}
		c.Close()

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
