package cli

import (
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/remoting"
)

func TestNewGroupFollowsItsTopics(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		n := " --namesrv " + b.serve().at.NameServer
		const follows = "by key in FIFO topics"
		b.says(exitOK, "group create billing --retries 5"+n, follows, "!ordered")
		b.says(exitOK, "group list"+n, follows)
		b.says(exitOK, "group create keyed --order key"+n, "key", "!ordered")
		b.says(exitOK, "group create queued --ordered"+n, "!"+follows)
		b.says(exitOK, "group create plain --order none"+n, "!"+follows)
		b.says(exitOK, "admin updateSubGroup -c DefaultCluster -g stored"+n)

		b.mustIn(exitOK, `{"groups":[{"name":"applied"},{"name":"stored"},{"name":"explicit","ordered":false}]}`, strings.Fields("admin apply -c DefaultCluster -f -"+n)...)
		b.says(exitOK, "group describe applied"+n, follows)
		for _, group := range []string{"stored", "explicit"} {
			b.says(exitOK, "group describe "+group+n, "!"+follows)
		}

		b.says(exitOK, "admin updateSubGroup -c DefaultCluster -g applied -o true"+n)
		b.says(exitOK, "group describe applied"+n, "!"+follows, "queue")
		b.says(exitOK, "group update billing --ordered=false"+n)
		b.says(exitOK, "group describe billing"+n, "!"+follows)
	})
}

func TestReceiveCreatesTheGroupThatAnApplicationWould(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		b := startGuarded(t)
		b.says(exitOK, "topic create P --type fifo --queues 1")
		b.says(exitOK, "send Plain x")
		b.mustIn(exitOK, "1\n2\n3\n4\n", "send", "P", "--message-group", "alice", "--lines")
		b.says(exitOK, "user create shop --password secret")
		b.says(exitOK, "user allow shop --topic P --topic Plain --group pulls --group pops --group plain --actions sub")
		const rest = " --body-only --idle 5s --access-key shop --secret-key secret"
		b.says(exitOK, "receive P -g pulls"+rest)
		b.says(exitOK, "receive Plain -g plain"+rest)
		b.says(exitOK, "receive P -g plain"+rest)
		if got := b.says(exitOK, "receive P -g pops --pop -n 1"+rest) + b.says(exitOK, "receive P -g pops --pop -n 2"+rest) + b.says(exitOK, "receive P -g pops"+rest); got != "1\n2\n3\n4\n" {
			t.Errorf("pops and then pulls got %q", got)
		}
		b.says(exitOK, "group describe pulls --json", `"ordered":"true"`)
		b.says(exitOK, "group describe pops --json", `"ordered":"true"`)
		b.says(exitOK, "group describe plain --json", `"ordered":"false"`)
	})
}

func TestReceiveDoesNotOrderAGroupOfAnotherBroker(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		b, s := startOpen(t)
		s.addBroker()
		b.says(exitOK, "topic create P --type fifo -b broker-b")
		b.says(exitOK, "group create old --order none -b broker-a")
		b.says(exitFound, "receive P -g old --idle 2s")
		b.says(exitOK, "group describe old --json", `"broker-b":`, `!"ordered":"true"`)
	})
}

func TestPopOfAnOrderedGroupWaitsForAHeldMessage(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b, s := startOpen(t)
		b.says(exitOK, "topic create P --type fifo --queues 1")
		b.says(exitOK, "group create billing --order queue")
		s.mustIn(exitOK, "created\npaid\n", "send", "P", "--message-group", "alice", "--lines")
		c, err := client.New(client.Options{Network: b.network, NameServers: []string{s.at.NameServer}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		pop := remoting.PopMessageRequest{ConsumerGroup: "billing", Topic: "P", QueueID: -1, MaxMsgNums: 1, InvisibleTime: 60_000, Order: true}
		if res, err := c.Pop(t.Context(), s.at.Broker, "broker-a", &pop); err != nil || len(res.Messages) != 1 {
			t.Fatal(res, err)
		}
		if got := b.says(exitOK, "receive P -g billing --pop --join -n 2 --idle 2m --body-only"); got != "created\npaid\n" {
			t.Errorf("got %q", got)
		}
	})
}
