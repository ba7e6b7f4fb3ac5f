package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/sharding"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// startOpen starts a server without access control, and makes it the current context.
func startOpen(t *testing.T) (*bench, *running) {
	withContexts(t)
	b := newBench(t)
	s := b.serve()
	b.says(exitOK, "context add local -n "+s.at.NameServer)
	return b, s
}

// addBroker starts broker-b beside a server.
func (r *running) addBroker() *running {
	defer time.Sleep(time.Second)
	return r.b.server(slices.Concat([]string{"broker", "--namesrv", r.at.NameServer, "--listen", "127.0.0.1:0", "--data", "/b", "--set", "brokerName=broker-b"}, smallSizes)...)
}

func TestAllSendersKeepAMessageGroupInItsQueue(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := startGuarded(t)
		b.says(exitOK, "topic create P --type fifo --queues 16")
		b.says(exitOK, "user create shop --password secret")
		b.says(exitOK, "user allow shop --topic P --actions pub")
		b.mustIn(exitOK, "1\n2\n", "send", "P", "--key", "account-1", "--lines")
		b.says(exitOK, "send P --message-group account-1 --key other --body 3")
		b.says(exitOK, "send P --key account-1 --body 4 --access-key shop --secret-key secret")
		b.says(exitOK, "admin sendMessage -t P -k account-1 -p 5")
		b.mustIn(exitOK, "topic,keys,body\nP,account-1,6\n", "store", "import", "--context", "root")
		b.mustIn(exitOK, `{"topic":"P","keys":"account-1","body":"7"}
{"topic":"P","queueId":1,"properties":{"__SHARDINGKEY":"account-1"},"body":"8"}`, "store", "import", "--context", "root")
		_, queue := sharding.Queue("account-1", []remoting.QueueData{{WriteQueueNums: 16}})
		var bodies string
		for _, m := range jsonLines[msgtext.Message](t, b.says(exitOK, "receive P --from-earliest -n 8 --json")) {
			bodies += *m.Body
			if group, _ := message.Properties(m.Properties).Get(message.PropShardingKey); m.QueueID != queue || group != "account-1" {
				t.Errorf("%s is in queue %d with the group %q, want queue %d", *m.Body, m.QueueID, group, queue)
			}
		}
		if bodies != "12345678" {
			t.Errorf("the order is %s", bodies)
		}
		b.says(exitUsage, "send P --message-group g --delay 1h --body x", "overtake")
		b.says(exitOK, "send P --key g --delay 1h --body x", "overtake")
		b.says(exitUsage, "send P --message-group= --body x", "empty")
		b.mustIn(exitOK, `{"topic":"P","queueId":13,"keys":"own-selector","body":"x"}`, "store", "import", "--context", "root")
		b.says(exitOK, "query P own-selector --oneline", " 13:")
	})
}

func TestNoKeyMovesWhileABrokerIsAway(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		b, s := startOpen(t)
		other := s.addBroker()
		b.says(exitOK, "topic create Orders")
		other.stop()
		time.Sleep(time.Second)
		b.says(exitFailed, "send Orders --message-group g --body x", "broker-b is not running")
		b.says(exitOK, "send Orders --body x")
	})
}

func TestSlipsAreToldInPlainWords(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		b, s := startOpen(t)
		b.says(exitOK, "send orders --body x", `"orders" did not exist, and was created`, "!did you mean")
		b.says(exitOK, "send orders --body x", "!created")
		b.says(exitFailed, "receive odrers", `did you mean "orders"?`)
		b.says(exitFailed, "query odrers k", `did you mean "orders"?`)
		b.says(exitFound, "tail odrers", `did you mean "orders"?`)
		b.says(exitOK, "send odrers --body x", `was created; did you mean "orders"?`)
		if got := s.askIn("topic,body\nNew,1\nNew,2\n", "store", "import"); strings.Count(got.stderr, "was created") != 1 {
			t.Errorf("import: %+v", got)
		}
		for line, code := range map[string]int{
			"topic create a.v1": exitUsage, "group create a.v1": exitUsage, "send a.v1 --body x": exitFailed, "receive orders --idle 1s -g a.v1": exitFailed,
		} {
			b.says(code, line, `as in "a_v1"`, "!^[")
		}
		large := "x\n" + strings.Repeat("x", 6<<20)
		for _, mode := range []string{"--lines", "--lines=false"} {
			if got := s.askIn(large, "send", "orders", mode); got.code != exitFailed || !strings.Contains(got.stderr, "larger than 4.0 MiB") {
				t.Errorf("%s: %+v", mode, got)
			}
		}
		for _, line := range []string{"user create ann", "user list", "user allow ann --topic orders --actions pub"} {
			b.says(exitFailed, line, "access control by users is off", "authenticationEnabled=true", "!SYSTEM_ERROR", "!AUTH_")
		}
		b.says(exitUsage, "message search -t orders -n 5", "HOST:PORT")
	})
}

func TestSendOutlivesItsTopic(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b, _ := startOpen(t)
		b.says(exitOK, "topic create D --queues 64")
		in, lines := io.Pipe()
		var out lockedBuffer
		a, code := b.app(&out, &out), make(chan int)
		a.stdin = in
		go func() { code <- a.main(t.Context(), []string{"send", "D", "--lines"}) }()
		fmt.Fprintln(lines, "before")
		time.Sleep(time.Second)
		b.says(exitOK, "topic delete D --force")
		fmt.Fprint(lines, strings.Repeat("after\n", 8))
		lines.Close()
		if <-code != exitOK || strings.Count(out.String(), "SEND_OK") != 9 {
			t.Error(out.String())
		}
	})
}

func TestOrderedSendsThroughARelay(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		s := b.serve("--relay-listen", "127.0.0.1:0")
		s.must(exitOK, "topic", "create", "P", "--type", "fifo")
		s.must(exitOK, "send", "P", "--key", "g", "--body", "1")
		b.says(exitOK, "send P --message-group g --key other --body 2 -n "+s.at.Relay, " offset 1 ")
		b.says(exitOK, "send P --key g --body 3 -n "+s.at.Relay, " offset 2 ")
	})
}

func TestSendToAGroupWithoutAMaster(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		s := b.serve("--set", "brokerId=1", "--set", "brokerRole=SLAVE")
		b.says(exitFailed, "send T --body x -n "+s.at.NameServer, "has no master", "!TOPIC_NOT_EXIST", "!topic create")
	})
}

func TestBadDelayLevelIsNamedOnce(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		got := b.serve().ask("send", "Orders", "z", "--property", "DELAY=abc")
		if strings.Count(got.stderr, "DELAY") != 1 || !strings.Contains(got.stderr, `"abc" is not a number`) {
			t.Error(got.stderr)
		}
	})
}

func TestSendTellsOfAMessageGroupOutsideAFIFOTopic(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b, s := startOpen(t)
		const note = "is not a FIFO topic"
		if got := s.askIn("1\n2\n3\n", "send", "Q", "--lines", "--message-group", "a"); got.code != exitOK || strings.Count(got.stderr, note) != 1 {
			t.Errorf("%+v", got)
		}
		b.says(exitOK, "send Q x --message-group a", note)
		b.says(exitOK, "send Q x --key dedup:1", "!"+note)
		b.says(exitOK, "topic create P --type fifo")
		b.says(exitOK, "send P x --message-group a", "!"+note)
	})
}
