package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

func TestGuessesWork(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		s.must(exitOK, "send", "Orders", "--body", "x")
		for _, line := range []string{
			"topic list", "topics ls", "topic info Orders", "topic show Orders --json", "group create billing", "groups list", "group update --keep-unread billing",
			"--json group describe billing", "group --ordered update billing", "group seek billing --topic Orders --to -2h", "lag", "lag -g billing", "top --count 1",
			"send Orders -k key --body y", "receive Orders -g audit --from-earliest -n 1",
			"tail Orders --count 1", "doctor --window 1s --skip open-ports", "--force topic rm Orders", "-c DefaultCluster topic create Again", "topic -v list",
		} {
			s.must(exitOK, strings.Fields(line)...)
		}
		for line, code := range map[string]int{"topic describe Orders": exitFound, "topic update Again": exitUsage, "topic create Again": exitFailed} {
			s.must(code, strings.Fields(line)...)
		}
		if got := s.b.run("-n", s.at.NameServer, "topic", "list"); got.code != exitOK {
			t.Errorf("-n before the noun: %+v", got)
		}
	})
}

func TestPublishAndConsumeAreSendAndReceive(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		s.must(exitOK, "publish", "Orders", "--body", "paid")
		if got := s.must(exitOK, "consume", "Orders", "--from-earliest", "-n", "1", "--body-only"); got != "paid\n" {
			t.Errorf("consumed %q", got)
		}
	})
}

func TestShortcutsRunTheirCommands(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		at := "-n " + b.serve().at.NameServer
		b.says(exitOK, "topics create status "+at)
		for short, long := range map[string]string{
			"topics " + at:                   "topic list " + at,
			"--json " + at + " topics --all": "topic list --all --json " + at,
			"topics describe status " + at:   "topic describe status " + at,
			"status " + at:                   "cluster status " + at,
			"--json status " + at:            "cluster status --json " + at,
			"status --help":                  "cluster status --help",
		} {
			if got, want := b.must(exitOK, strings.Fields(short)...), b.must(exitOK, strings.Fields(long)...); got != want || got == "" {
				t.Errorf("%s prints\n%s\nbut %s prints\n%s", short, got, long, want)
			}
		}
	})
}

func TestSendTakesItsTextAsAnArgument(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		s.must(exitOK, "topic", "create", "T", "--queues", "1")
		s.must(exitOK, "send", "T", "hello")
		for _, tc := range []struct {
			args []string
			want string
		}{
			{[]string{"hello", "world"}, "in quotes"},
			{[]string{"--body", "hello", "world"}, "give it once"},
			{[]string{"hello", "--lines"}, "leave out the argument"},
			{[]string{"", "--key", "k"}, "TEXT is empty"},
			{[]string{"-"}, "leave out the -"},
		} {
			if got := s.askIn("input", append([]string{"send", "T"}, tc.args...)...); got.code != exitUsage || !strings.Contains(got.stderr, tc.want) {
				t.Errorf("send T %q: %+v, want %q", tc.args, got, tc.want)
			}
		}
		s.mustIn(exitOK, "input", "send", "T", "hello world", "--tag", "greeting")
		if got := s.must(exitOK, "receive", "T", "--from-earliest", "--idle", "3s", "--body-only"); got != "hello\nhello world\n" {
			t.Errorf("received %q", got)
		}
	})
}

func TestGuessesGetHints(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	b := newBench(t)
	for line, want := range map[string]string{
		// kubectl
		"get topics": `"gantry topic list"`, "get topic Orders": `"gantry topic describe"`, "describe group billing": `"gantry group describe"`,
		"create topic Orders --queues 3": `"gantry topic create"`, "delete topic Orders": `"gantry topic delete"`, "logs Orders": `"gantry tail"`,
		"topic list -o json": "--json", "topic get Orders": `"gantry topic describe"`, "topic list -A": "--all", "apply orders.yaml": "with -f",
		// rpk
		"topic produce Orders": `"gantry send"`, "topic consume Orders": `"gantry receive"`, "topic alter-config Orders": `"gantry topic update"`,
		"topic trim-prefix Orders": `"gantry topic purge"`, "topic add-partitions Orders": `"gantry topic update"`, "topic create Orders -r 3": "replicas of its brokers",
		"topic create Orders -p 3": "--queues", "topic list --brokers x": "--namesrv", "group lag billing": `"gantry lag"`, "topic delete Orders -y": "--force",
		// nats
		"stream ls": `"gantry topic"`, "consumer info billing": `"gantry group"`,
		"pub Orders hello": `"gantry send"`, "sub Orders": `"gantry receive"`, "topic view Orders": `"gantry tail"`, "topic create O --max-age 1d": "--retention",
		// Kafka
		"topics --list": `"gantry topic" has`, "topics --create --topic Orders": "create,", "consumer-groups --list": `"gantry group"`,
		"console-producer --topic T": `"gantry send"`, "console-consumer --topic T": `"gantry receive"`,
		"topic describe --topic Orders": "the name is an argument", "group seek g --to-earliest": "--to takes", "receive T --from-beginning": "--from-earliest",
		// mqadmin
		"topicList -n x:1": `"gantry admin topicList"`, "updatesubgroup -g g": `"gantry admin updateSubGroup"`, "brokerStatus -b x:1": `"gantry admin brokerStatus"`,
		"mqadmin topicList": `"gantry admin"`, "admin listTopics": `"gantry admin --help"`, "admin topicRout": `"gantry admin topicRoute"`,
		// The other nouns
		"brokers": `"gantry cluster"`, "status broker-a": `"gantry cluster"`, "broker list": `"gantry cluster status"`,
		"dlq peek billing": `"gantry deadletter"`, "acl list": `"gantry user"`, "config use-context prod": `"gantry context"`, "trace ID": `"gantry message"`,
		"send Orders hello world": "in quotes", "receive Orders billing": "with -g", "send T -H a=b": "--property", "send T --count 5": "--lines", "receive T --count 1": "-n N",
		"tail T --no-follow": "--count N", "user allow w --operation write": "--actions", "context rename a b": `"gantry context" has add,`,
		"message search Orders --key k --namesrv 127.0.0.1:1": "name the topic with --topic",
		// Slips and other orders
		"topic config Orders": `"gantry topic describe"`, "group offsets billing": `"gantry group describe"`,
		"topci list": `"gantry topic"`, "docter": `"gantry doctor"`, "recieve T": `"gantry receive"`, "topic craete T": `"gantry topic create"`,
		"topic lsit": `"gantry topic list"`, "group sek g": `"gantry group seek"`, "topic delte T": `"gantry topic delete"`,
		"list-topics": `"gantry topic"`, "topic Orders delete": `"gantry topic" has`, "topic list Orders": "describe",
		"topic create T --qeues 3": "--queues?", "group update g --keep": "--keep-unread?", "group update g --ordered false": "--ordered=false", "lag billing": "with -g",
		"start": `"gantry serve"`, "health": `"gantry doctor"`, "help get topics": `"gantry topic list"`, "frobnicate": `"gantry --help"`, "store frobnicate": "verify",
	} {
		if got := b.run(strings.Fields(line)...); got.code != exitUsage || !strings.Contains(got.stderr, want) {
			t.Errorf("%s: exit code %d, want %s in\n%s", line, got.code, want, got.stderr)
		}
	}
}

func TestNoHintDestroysSomethingElse(t *testing.T) {
	b := newBench(t)
	destroying := regexp.MustCompile(`(?:did you mean |")(?:gantry \w+ |--)?(?:delete|purge|seek|retire|force|erase)[^"]*`)
	for line, want := range map[string]string{
		"dlq rm emails": "", "clear dlq emails": "deadletter purge", "deadletter rm emails": "",
		"admin deleteDeadLetters -g emails": "", "deadletter skip emails": "", "deadletter reset emails": "",
		"message delete emails": "", "message purge emails": "", "delete message emails": "", "topic delete-message emails": "",
		"delete emails": "", "rm emails": "", "purge emails": "", "user purge emails": "", "context clear emails": "", "cluster delete emails": "", "site delete emails": "",
		"acl delete emails": "", "queue delete emails": "", "queue purge emails": "", "subscription delete emails": "", "consumer rm orders emails": "",
		"topic flush emails": "", "topic unpurge emails": "", "cluster unretire emails": "", "topic delete-config emails": "", "topics --delete-config emails": "",
		"group delete-offsets emails": "", "group offset-delete emails": "", "admin deleteGroupOffset -g emails": "", "admin delete": "",
		"topic reset emails": "", "topic update emails --force-flush": "",
		// These are what was asked for.
		"topic drop emails": "topic delete", "topic truncate emails": "topic purge", "topic prge emails": "purge",
	} {
		got := b.run(strings.Fields(line)...)
		_, hint, _ := strings.Cut(got.stderr, "unknown ")
		_, hint, _ = strings.Cut(hint, " for ") // the part before repeats what was typed
		offered := destroying.FindString(hint)
		if got.code != exitUsage || !strings.HasSuffix(offered, want) || (want == "" && offered != "") || strings.Contains(got.stderr, "mean --force") {
			t.Errorf("%s: exit code %d, want %q:\n%s", line, got.code, want, got.stderr)
		}
	}
}

func TestACommandThatDestroysOffersNoOtherName(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		at := " -n " + b.serve().at.NameServer
		b.says(exitOK, "topic create orders-2"+at)
		b.says(exitOK, "group create billing-2"+at)
		for _, line := range []string{"topic delete orders-1", "topic purge orders-1", "group delete billing-1", "group seek billing-1 --topic orders-2 --to latest"} {
			b.says(exitFound, line+at, "does not exist", "!did you mean")
		}
		b.says(exitFound, "topic describe orders-1"+at, `did you mean "orders-2"`)
	})
}

func TestARefusedSendSaysWhatToDo(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		at := " -n " + b.serve("--set", "autoCreateTopicEnable=false").at.NameServer
		b.says(exitFailed, "send Orders --body x"+at, `"gantry topic create Orders"`)
		b.says(exitOK, "topic create Orders --permission read-only"+at)
		b.says(exitFailed, "send Orders --body x"+at, `"gantry topic describe Orders"`, "read-only")
	})
}

func FuzzGuess(f *testing.F) {
	f.Add("topic --force delete -- -")
	f.Add("-n x get --list=1 Topics")
	root := (&app{console: newConsole(nil, nil)}).root()
	f.Fuzz(func(t *testing.T, line string) {
		args := expandShortcut(root, strings.Fields(line))
		if moved := commandsFirst(root, args); len(moved) != len(args) {
			t.Errorf("%q became %q", args, moved)
		}
		if cmd, rest, _ := root.Find(args); cmd.HasSubCommands() && guess(cmd, rest) == "" {
			t.Error("there is no hint")
		}
	})
}

func TestHelpBeginsWithTheBroker(t *testing.T) {
	help := newBench(t).must(exitOK, "--help")
	at := 0
	for _, text := range []string{"Gantry is a message broker", "gantry serve", "gantry send", "gantry receive", "\n  receive ", "\n  send ", "\n  serve ", "\n  topic ", "\n  store "} {
		i := strings.Index(help, text)
		if i < at {
			t.Fatalf("%q is missing or too early in\n%s", text, help)
		}
		at = i
	}
}

func TestNamesAreCompleted(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		s.must(exitOK, "topic", "create", "Orders")
		s.must(exitOK, "topic", "create", "Prices")
		s.must(exitOK, "group", "create", "billing")
		for line, want := range map[string]string{
			"topic describe NS ": "Orders\nPrices\n", "topic rm NS Orders P": "Prices\n", "topic describe NS Orders ": "", "group seek NS b": "billing\n",
			"group seek NS billing --topic O": "Orders\n", "send NS O": "Orders\n", "receive NS Orders --group ": "billing\n", "lag NS -g ": "billing\n",
			"topic list NS -b ": "broker-a\n", "cluster retire NS ": "", "group seek NS billing --to ": "earliest\nlatest\n",
			"user allow NS w --actions ": "pub\nsub\nget\nlist\ncreate\nupdate\ndelete\nall\n",
			"admin topicRoute NS -t P":   "Prices\n", "topic create NS X --type f": "fifo\n", "topic describe --namesrv 127.0.0.1:1 ": "",
		} {
			args := strings.Split("__complete "+strings.Replace(line, "NS", "--namesrv "+s.at.NameServer, 1), " ")
			got := s.b.must(exitOK, args...)
			if strings.Contains(line, "--type") && strings.Contains(got, want) { // the shell filters these
				continue
			}
			if got != want+":4\n" {
				t.Errorf("%q completes to %q, want %q", line, got, want)
			}
		}
	})
}
