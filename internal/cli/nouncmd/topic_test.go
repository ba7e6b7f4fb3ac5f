package nouncmd

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/cli/columns"
	"github.com/gantrymq/gantry/internal/cli/verbs"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// fill stores n messages in each of the first queues of a topic, on both brokers.
func (r *rig) fill(topic string, queues int32, n int) {
	for _, b := range []*broker.Broker{r.A, r.B} {
		for i := range int(queues) * n {
			_, err := b.Store().Put(r.t.Context(), &message.Message{
				Topic: topic, QueueID: int32(i) % queues, Body: []byte("x"), Properties: message.NewProperties("KEYS", "k"), StoreHost: netip.MustParseAddrPort(b.Addr()),
			})
			r.Must(err)
		}
		r.Must(b.Store().WaitDispatched(r.t.Context()))
	}
	time.Sleep(time.Millisecond)
}

// readUpTo commits an offset of a group in all queues of T.
func (r *rig) readUpTo(group string, offset int64) {
	for id := range int32(2) {
		r.SetOffset(group, r.A, id, offset)
		r.SetOffset(group, r.B, id, offset)
	}
}

// state returns the settings of a topic and a group on all brokers.
func (r *rig) state(topic, group string) string {
	a := admin.New(r.Connect())
	topics, err := catalog.TopicCopies(r.t.Context(), a, topic)
	r.Must(err)
	groups, err := catalog.GroupCopies(r.t.Context(), a, group)
	r.Must(err)
	return fmt.Sprint(topics, groups)
}

// guarded checks that a command changes nothing without --force, nor with --dry-run, and something with --force.
func (r *rig) guarded(line, stake string) {
	r.t.Helper()
	before := r.state("T", "G")
	r.refuses(line, stake)
	r.prints(line+" --dry-run", "would be")
	r.noted("needs --force")
	if now := r.state("T", "G"); now != before {
		r.t.Errorf("%s has changed\n%s to\n%s", line, before, now)
	}
	r.prints(line+" --force", "")
	r.noted("in cluster DefaultCluster")
	if r.state("T", "G") == before {
		r.t.Errorf("%s --force has changed nothing", line)
	}
}

func TestTopicListHidesSystemTopics(t *testing.T) {
	withRig(t, func(r *rig) {
		r.PutDeadLetter(r.A, "x")
		r.both("topic list", `^TOPIC .*\nT - 4 1 .* 3d 20.*\n$`, `^\{.*"topic":"T".*\}\n$`)
		r.prints("topics ls --all", `(?s)%DLQ%G.*TBW102`)
		r.prints("topic list --broker broker-b", `\nT - 2 0 `)
		r.refuses("topic list -c Other", "the name servers know: DefaultCluster")
		r.Cut(r.B.Addr())
		if out := r.refuses("topic list", "broker-b"); !strings.Contains(out, "1+ (incomplete)") {
			t.Errorf("with a broker down: %s", out)
		}
	})
}

func TestTopicCreate(t *testing.T) {
	withRig(t, func(r *rig) {
		r.prints("topic create Orders --queues 16 --type fifo --retention 30d", `created on broker-a, broker-b\n type fifo\n queues 16\n retention 30d\n`)
		got, _, err := r.TopicConfigAt(r.t.Context(), r.B.Addr(), "Orders")
		if err != nil || got.ReadQueueNums != 16 || got.WriteQueueNums != 16 || fmt.Sprint(got.Attributes["message.type"], got.Attributes["reserve.time"]) != "FIFO720" {
			t.Errorf("%+v, %v", got, err)
		}
		r.refuses("topic create Orders --queues 2", `"gantry topic update Orders"`)
		r.prints("topic create Orders --if-not-exists", "exists already")
		r.prints("topic add --partitions 3 --compaction Prices --json", `"compaction":"true".*"queues":"3"`)
		for line, text := range map[string]string{
			"a/b": "illegal characters", "N --queues 0": "from 1 to", "N --retention 90m": "whole hours", "N --retention 30": "with a unit", "N --type kafka": "one of normal",
			"N --attribute no=1": "unsupported attribute", "N --retention 1d --attribute reserve.time=3": "twice", "N --read-queues 2": "more write queues", "": "TOPIC is missing",
		} {
			r.refuses("topic create "+line, text)
		}
		r.refuses("topic describe N", "does not exist")
	})
}

func TestCreateCompletesWhatSomeBrokersHave(t *testing.T) {
	withRig(t, func(r *rig) {
		r.prints("topic create N -b broker-a --queues 3 --type delay --retention 6h", "created on broker-a\n")
		r.prints("topic update N --queues 4", "updated on broker-a\n")
		r.noted("does not exist on broker-b")
		r.prints("topic create N", `created on broker-b\n type delay\n queues 4\n retention 6h`)
		r.prints("group create H -b broker-a --ordered --retries 3", "on broker-a\n")
		r.prints("group create H -b broker-b", `created on broker-b\n ordered true\n retries 3`)
	})
}

func TestClusterIsNeededOnlyAmongSeveral(t *testing.T) {
	withRig(t, func(r *rig) {
		r.StartBroker("broker-x", "brokerClusterName=Other")
		r.refuses("topic create N", "several clusters, DefaultCluster, Other")
		r.prints("topic create N -c Other", "created on broker-x\n")
		r.prints("topic update N --queues 9", "updated on broker-x\n")
		r.prints("topic create N -c DefaultCluster", "created on broker-a, broker-b\n")
		r.refuses("topic delete N", "name one with -c")
		r.prints("topic delete N -c Other", "deleted from broker-x\n")
		r.prints("topic info N", "^topic N on broker-a, broker-b\n")
	})
}

func TestTopicUpdateChangesOnlyWhatItNames(t *testing.T) {
	withRig(t, func(r *rig) {
		r.prints("topic create Big --queues 16 --type fifo", "")
		r.Must(r.UpdateTopic(r.t.Context(), r.B.Addr(), remoting.TopicConfig{
			TopicName: "Big", ReadQueueNums: 20, WriteQueueNums: 18, Perm: 5, TopicFilterType: "MULTI_TAG", TopicSysFlag: 1, Order: true,
		}))
		r.fill("Big", 16, 1)
		r.prints("topic update Big --retention 24h", `^topic Big updated on broker-a, broker-b\nSETTING BEFORE AFTER\nretention default 24h\n$`)
		for b, want := range map[*broker.Broker]string{r.A: "16 16 6 SINGLE_TAG 0 false", r.B: "20 18 5 MULTI_TAG 1 true"} {
			c, _, err := r.TopicConfigAt(r.t.Context(), b.Addr(), "Big")
			got := fmt.Sprintln(c.ReadQueueNums, c.WriteQueueNums, c.Perm, c.TopicFilterType, c.TopicSysFlag&3, c.Order, c.Attributes)
			if want += " map[message.type:FIFO reserve.time:24]\n"; err != nil || got != want {
				t.Errorf("got %swant %s%v", got, want, err)
			}
		}
		r.both("topic update Big --retention 1d", "has these settings already", `"changes":\[\]`)
		r.prints("topic update Big --retention default --json", `"changes":\[\{"setting":"retention","before":"24h","after":"default"\}\]`)
		r.prints("topic describe Big", "(?s)queues 16\n.*queues 20 read, 18 write\n.*The brokers differ")
		r.prints("topic list", "\nBig fifo 36 32 ")
		r.refuses("topic update Big", "name what is to change")
		r.refuses("topic update big --queues 3", `did you mean "Big"`)
	})
}

func TestHarmfulTopicUpdatesNeedForce(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for _, tc := range []struct{ name, first, flags, stake string }{
		{"fewer queues", "", "--queues 1", "hide 6 messages (4 unread) in the queues that are dropped (on broker-a, broker-b)"},
		{"fewer queues on one broker", "", "--queues 1 -b broker-b", "hide 3 messages (2 unread)"},
		{"queues that nobody reads", "", "--write-queues 3", "more write queues than read queues"},
		{"more queues of a FIFO topic", "topic update T --type fifo", "--queues 4", "overtake 12 messages (8 unread)"},
		{"more queues of a FIFO topic on one broker", "topic update T --type fifo", "--queues 4 -b broker-a", "overtake 12 messages"},
		{"a FIFO topic closed on one broker", "topic update T --type fifo", "--permission read-only -b broker-a", "overtake 12 messages"},
		{"more queues for a group that is ordered by key", "group update G --order key", "--queues 4", "overtake 12 messages"},
		{"more queues for an ordered group", "group update G --ordered", "--queues 4", "overtake 12 messages"},
		{"no longer FIFO", "topic update T --type fifo", "--type normal", "deliver 12 messages (8 unread) out of order"},
		{"lite", "", "--type lite", "the new type would hide 12 messages (8 unread)"},
		{"write-only", "", "--permission write-only", "hide 12 messages (8 unread) and all that is sent later"},
		{"closed", "", "--permission none", "hide 12 messages"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			withRig(t, func(r *rig) {
				r.fill("T", 2, 3)
				r.readUpTo("G", 1)
				if tc.first != "" {
					r.prints(tc.first, "updated")
				}
				r.guarded("topic update T "+tc.flags, tc.stake)
			})
		})
	}
}

func TestShorterRetentionNeedsForceForOlderMessages(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withRig(t, func(r *rig) {
		r.fill("T", 2, 2)
		r.readUpTo("G", 1)
		r.prints("topic update T --retention 30d", "retention default 30d")
		time.Sleep(time.Hour + time.Second)
		r.fill("T", 2, 1)
		r.refuses("topic update T --retention default", "a retention of 1h would delete 8 messages (4 unread) at once")
		r.prints("topic update T --retention 2h", "retention 30d 2h")
		r.refuses("topic update T --attribute +reserve.time=1", "would delete 8 messages")
		r.guarded("topic update T --retention 1h", "would delete 8 messages")
	}, "fileReservedTime=1")
}

// Only a retention below the broker's deletes what a group in use has not read.
func TestRetentionSaysWhetherUnreadMessagesExpire(t *testing.T) {
	withRig(t, func(r *rig) {
		r.fill("T", 1, 1)
		r.prints("topic update T --retention 1y", "updated")
		for _, step := range []struct{ retention, note string }{
			{"30d", "30d old, unless it keeps them for a group"},
			{"default", "3d old, unless it keeps them for a group"},
			{"6h", "6h old, consumed or not"},
		} {
			r.prints("topic update T --retention "+step.retention, "updated")
			if !strings.Contains(r.notes.String(), step.note) {
				t.Errorf("%s: want %q in\n%s", step.retention, step.note, r.notes.String())
			}
		}
	})
}

func TestHarmlessTopicUpdatesNeedNoForce(t *testing.T) {
	withRig(t, func(r *rig) {
		r.fill("T", 2, 1)
		for _, flags := range []string{
			"--queues 8", "--write-queues 4", "--read-queues 4", "--retention 1h", "--retention 1y", "--retention forever", "--type fifo",
			"--permission read-only", "--permission read-write",
		} {
			r.prints("topic update T "+flags, "updated")
		}
		r.prints("topic update T --compaction=false", "already")
		r.refuses("topic update T --compaction --force", "keeps only the newest message of each key; create another topic")
		if _, err := r.run("topic update T --attribute owner=me"); !verbs.IsUsage(err) || strings.Contains(err.Error(), "compaction") {
			r.t.Errorf("an unknown attribute: %v", err)
		}
		r.prints("topic create Empty --type fifo", "")
		r.prints("topic update Empty --queues 2", "queues 8 2")
	})
}

func TestCompactionTopicKeepsItsQueues(t *testing.T) {
	withRig(t, func(r *rig) {
		r.prints("topic create Prices --compaction --queues 1", "compaction true")
		r.fill("Prices", 1, 1)
		r.refuses("topic update Prices --queues 2", "outdated values among 2 messages")
	})
}

func TestNothingChangesWhileABrokerIsDown(t *testing.T) {
	withRig(t, func(r *rig) {
		r.readUpTo("G", 0)
		before, mend := r.state("T", "G"), r.Cut(r.B.Addr())
		for _, line := range []string{
			"topic update T --queues 4", "topic update T --queues 4 --force", "topic create N", "topic delete T --force", "topic purge T --force",
			"group update G --retries 1", "group create H", "group delete G --force", "group seek G --to earliest",
		} {
			r.refuses(line, "nothing was changed, because not every broker has responded")
		}
		if out := r.refuses("topic describe T", "broker-b"); !strings.Contains(out, "topic T on broker-a\n") {
			t.Errorf("describe: %s", out)
		}
		if mend(); r.state("T", "G") != before {
			t.Error("something has changed")
		}
		r.Cut(r.B.Addr())
		r.prints("topic update T --queues 4 --type fifo --broker broker-a --force", "updated on broker-a\n")
		r.refuses("topic update T --queues 5 --broker broker-a", "an unknown number of messages")
	})
}

func TestNothingChangesWhileABrokerHasVanished(t *testing.T) {
	withRig(t, func(r *rig) {
		r.prints("topic create OnlyB --broker broker-b", "")
		r.Must(r.B.Shutdown(r.t.Context()))
		for _, line := range []string{
			"topic update T --queues 4", "topic delete T --force", "topic create OnlyB", "group update G --retries 1", "group seek G -t T --to earliest",
			"user delete bob", "user deny bob --topic T --actions pub", "user create bob", "deadletter resend G",
			"group resend-retries G -t %RETRY%G",
		} {
			r.refuses(line, "nothing was changed, because not every broker has responded")
		}
		r.refuses("topic describe OnlyB", "broker broker-b is not running")
		r.refuses("deadletter list", "broker broker-b is not running")
		r.refuses("deadletter list G", "broker broker-b is not running")
		r.refuses("deadletter export G", "broker broker-b is not running")
		if out := r.refuses("topic list", "broker-b is not running"); !strings.Contains(out, "incomplete") {
			t.Errorf("the list: %s", out)
		}
		r.prints("topic create N", "created on broker-a\n")
		r.noted("will be missing topic N until this is repeated: broker broker-b is not running")
		r.prints("topic update T --queues 4 --broker broker-a", "queues 2 4")
		r.prints("cluster retire broker-b", "")
		r.prints("group update G --retries 1", "updated on broker-a\n")
	})
}

func TestNoCommandTakesAPartForTheWhole(t *testing.T) {
	withRig(t, func(r *rig) {
		for name := range needs {
			if cmd, _, _ := r.root(io.Discard).Find(strings.Fields(name)); cmd.CommandPath() != "gantry "+name {
				t.Errorf("there is no command %s", name)
			}
		}
		r.prints("topic create OnlyA --broker broker-a", "")
		r.prints("group create OnlyB --broker broker-b", "")
		kept, lost := r.Put(r.A, 0, "kept", message.PropKeys, "a"), r.Put(r.B, 0, "lost", message.PropKeys, "b")
		r.Must(r.B.Shutdown(r.t.Context()))
		for _, c := range []struct{ line, shows string }{
			{"message search a", "kept"},
			{"message search b", ""},
			{"message search -t T", "kept"},
			{"message search -t T -c DefaultCluster", "kept"},
			{"message search -t T --text lost", ""},
			{"message search -t %DLQ%G", ""},
			{"message trace b", ""},
			{"message get " + lost.MsgID(), ""},
			{"message redeliver -g G " + lost.MsgID(), ""},
			{"deadletter list G --id " + lost.MsgID(), ""},
			{"group list", "G"},
			{"group describe G", "broker-a"},
			{"group describe OnlyB", ""},
		} {
			out, err := r.run(c.line)
			if !errors.Is(err, admin.ErrMissingBroker) || !strings.Contains(err.Error(), "broker-b") || errors.Is(err, admin.ErrNotFound) || !strings.Contains(out, c.shows) {
				t.Errorf("%s: %v, with\n%s\nwant an error for broker-b, with %q", c.line, err, out, c.shows)
			}
		}
		r.prints("message get "+kept.MsgID(), "kept")
		r.noted("broker broker-b is not running")
		r.prints("message search a --broker broker-a", "kept")
		if _, err := r.run("message search -t OnlyA"); !errors.Is(err, admin.ErrNotFound) {
			t.Errorf("a topic that broker-b has not had: %v", err)
		}
	})
}

func TestTopicDelete(t *testing.T) {
	withRig(t, func(r *rig) {
		r.fill("T", 2, 2)
		r.refuses("topic delete T", "would delete 8 unread messages")
		r.readUpTo("G", 2)
		r.AddGroup(remoting.NewGroupConfig("Slow"))
		r.SetOffset("Slow", r.A, 0, 1) // it has no offsets on broker-b
		if out := r.refuses("topic rm T --json", "would delete 7 unread messages"); !strings.Contains(out, `"messages":7`) {
			t.Errorf("the refusal as JSON: %s", out)
		}
		r.readUpTo("Slow", 2)
		r.refuses("topic delete T Missing", "does not exist")
		r.refuses("topic delete TBW102", "system topic")
		r.prints("topic delete T --broker broker-b", "deleted from broker-b\n")
		if left, err := r.TopicBrokers(r.t.Context(), "T"); err != nil || len(left) != 1 || left[0].Name != "broker-a" {
			t.Errorf("the route has %v, %v", left, err)
		}
		r.prints("topic delete T", "deleted from broker-a\n")
		r.noted("about to delete topic T in cluster DefaultCluster")
		r.refuses("topic delete T", "does not exist")
	})
}

func TestTopicDeleteMindsWhatIsStillToCome(t *testing.T) {
	withRig(t, func(r *rig) {
		_, err := r.A.Store().Put(r.t.Context(), &message.Message{Topic: "T", Body: []byte("x"), Properties: message.NewProperties("DELAY", "10")})
		r.Must(err)
		r.Must(r.A.Store().WaitDispatched(r.t.Context()))
		r.guarded("topic delete T", "1 message with a delay")
	})
}

func TestTopicDeleteIgnoresTimersOnceAllAreRecalled(t *testing.T) {
	for _, delay := range []time.Duration{time.Hour, 60 * time.Hour} {
		withRig(t, func(r *rig) {
			due := strconv.FormatInt(time.Now().Add(delay).UnixMilli(), 10)
			for _, key := range []string{"first", "second"} {
				r.PutDelayed(r.A, key, "TIMER_DELIVER_MS", due)
			}
			r.PutDelayed(r.B, "third", "TIMER_DELIVER_MS", due)
			r.PutDelayed(r.A, "recall", "TIMER_DELIVER_MS", due, "TIMER_DEL_UNIQKEY", "T+first")
			r.refuses("topic delete T", "2 messages with a delay and no topic (on")
			r.refuses("topic delete T --erase", "would also delete up to 2 messages with a delay")
			r.PutDelayed(r.A, "recall", "TIMER_DELIVER_MS", due, "TIMER_DEL_UNIQKEY", "T+second")
			r.refuses("topic delete T", "1 message with a delay")
			r.PutDelayed(r.B, "recall", "TIMER_DELIVER_MS", due, "TIMER_DEL_UNIQKEY", "T+third")
			r.prints("topic delete T", "deleted from broker-a, broker-b")
		})
	}
}

func TestTopicPurge(t *testing.T) {
	withRig(t, func(r *rig) {
		r.fill("T", 2, 1)
		r.readUpTo("G", 1)
		time.Sleep(time.Minute)
		r.fill("T", 2, 2)
		r.refuses("topic purge T", "would delete 8 unread messages")
		r.prints("topic purge T --dry-run", "broker-a: .* would be purged: 6")
		r.prints("topic purge T --before -30s", "broker-b: .* were purged: 2")
		r.noted("about to purge topic T in cluster DefaultCluster")
		r.prints("topic purge T --force --json", `"messages":4`)
		r.prints("topic list", "\nT - 4 0 ")
	})
}

func TestTopicDescribe(t *testing.T) {
	withRig(t, func(r *rig) {
		r.fill("T", 2, 2)
		r.readUpTo("G", 1)
		r.both("topic describe T", `(?s)^topic T on broker-a, broker-b\n.* queues 2\n.*\nbroker-b \S+ 2 4 .*\nbroker-b 1 0 2 2 20.*\nGROUP LAG AGE\nG 4 `,
			`"groups":\[\{"group":"G","topic":"T","lag":4,.*"messages":8,"topic":"T"`)
	})
}

func TestOutputFits(t *testing.T) {
	withRig(t, func(r *rig) {
		topic, group := strings.Repeat("t", 90), strings.Repeat("g", 70)
		r.prints("topic create "+topic+" --type transaction --queues 64", "")
		r.prints("group create "+group+" --ordered --keep-unread", "")
		r.fill(topic, 1, 1)
		r.prints("group seek "+group+" --to earliest --topic "+topic, "")
		for _, line := range []string{"topic list", "group list", "topic describe " + topic, "group describe " + group} {
			out := r.prints(line, "")
			for l := range strings.Lines(out) {
				if len(l) > columns.Width+1 {
					t.Errorf("%.20s: a line of %d: %s", line, len(l), l)
				}
			}
			if n := strings.Count(out, "\n"); n > 50 {
				t.Errorf("%.20s: %d lines", line, n)
			}
		}
		r.prints("topic list", "\n"+topic+"\n")
	})
}

func TestMessagesInDroppedQueuesAreAtStake(t *testing.T) {
	withRig(t, func(r *rig) {
		r.fill("T", 2, 2)
		r.readUpTo("G", 2)
		r.SetOffset("G", r.B, 1, 1)
		r.prints("topic update T --queues 1 --force", "updated")
		r.refuses("topic delete T", "would delete 1 unread message")
		r.refuses("topic purge T", "would delete 1 unread message")
		r.prints("topic delete T --broker broker-a", "deleted")
	})
}

func TestShorterLifeOfLiteTopicsNeedsForce(t *testing.T) {
	withRig(t, func(r *rig) {
		r.prints("topic update T --type lite --attribute lite.topic.expiration=60", "updated")
		r.fill("T", 2, 1)
		time.Sleep(10 * time.Minute)
		r.prints("topic update T --attribute lite.topic.expiration=30", "updated")
		r.guarded("topic update T --attribute lite.topic.expiration=5", "would delete up to 4 messages")
		r.refuses("topic update T --type normal", "the new type would hide 4 messages")
	})
}

func TestNewArchiveNeedsForce(t *testing.T) {
	withRig(t, func(r *rig) {
		r.fill("T", 2, 1)
		r.prints("topic update T --attribute archive.id=00000000000000ab", "")
		r.guarded("topic update T --attribute archive.id=", "a new archive would hide up to 4 messages")
	})
}

func TestSetPointsToTheFlag(t *testing.T) {
	withRig(t, func(r *rig) {
		r.refuses("topic update T --set retention=2d", "use --retention")
		r.refuses("topic update T --set retention.ms=1000", "use --retention")
		r.refuses("topic create U --set partitions=3", "use --queues")
		r.AddTopic("T", 3, 3)
		r.prints("topic list --set namesrvAddr=x", `TYPE TOTAL QUEUES .*\nT \S+ 6 `)
	})
}

func TestTopicIsUsableWithAllItsQueuesOrRefused(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withRig(t, func(r *rig) {
		r.refuses("topic create Wide --queues 65537", "from 1 to 65536")
		wide := admin.NewTopicConfig("Wide")
		wide.ReadQueueNums = 65537
		if err := r.UpdateTopic(r.t.Context(), r.A.Addr(), wide); !admin.HasCode(err, remoting.CodeInvalidParameter) {
			r.t.Errorf("mqadmin's request: %v", err)
		}
		r.prints("topic create Wide --queues 65536", "created on broker-a, broker-b")
		_, err := r.SendTo(r.t.Context(), &message.Message{Topic: "Wide", Body: []byte("x")}, "broker-b", 65535)
		r.Must(err)
		synctest.Wait()
		queues, err := r.QueuesAt(r.t.Context(), r.B.Addr(), "Wide")
		if err != nil || len(queues) != 65536 || messagesIn(queues) != 1 {
			r.t.Errorf("%d queues with %d messages, %v", len(queues), messagesIn(queues), err)
		}
	})
}
