package nouncmd

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/remoting"
)

func TestGroupUpdateChangesOnlyWhatItNames(t *testing.T) {
	withRig(t, func(r *rig) {
		r.prints("group create fifo --ordered --retries 3 --retry-delays 2s,1m --attribute priority.factor=50", "ordered true\n retries 3\n retry-delays 2s, 1m0s\n")
		other, _, err := r.GroupConfigAt(r.t.Context(), r.B.Addr(), "fifo")
		r.Must(err)
		other.RetryQueueNums, other.ConsumeTimeoutMinute, other.ConsumeBroadcastEnable, other.Attributes = 4, 99, false, nil
		r.Must(r.UpdateGroup(r.t.Context(), r.B.Addr(), other))
		want, err := catalog.GroupCopies(r.t.Context(), r.Admin, "fifo")
		r.Must(err)

		r.prints("group update fifo --keep-unread", `^group fifo updated on broker-a, broker-b\nSETTING BEFORE AFTER\nkeep-unread default true\n$`)
		got, err := catalog.GroupCopies(r.t.Context(), r.Admin, "fifo")
		r.Must(err)
		for _, c := range want {
			c.Config.Attributes["keep.unread"] = "true"
		}
		if d := cmp.Diff(want, got); d != "" {
			t.Errorf("(-want +got)\n%s", d)
		}
		r.prints("group update fifo --keep-unread=false --attribute priority.factor=", "keep-unread true false\npriority.factor 50 unset\n")
		r.prints("group list", "\nfifo 0 0 - ordered, brokers differ -\n")
	})
}

func TestHarmfulGroupUpdatesNeedForce(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for _, tc := range []struct{ name, first, flags, stake string }{
		{"ordered off", "--ordered", "--ordered=false", "backlog of 8 messages, and all later ones, out of order"},
		{"order by key off", "--order key", "--order none", "backlog of 8 messages, and all later ones, out of order"},
		{"keep-unread off", "--keep-unread", "--keep-unread=false", "no longer wait for the group's backlog of 8 messages"},
		{"keep.unread removed", "--keep-unread", "--attribute keep.unread=", "backlog of 8 messages"},
		{"keep-unread off beside a list", "--attribute keep.unread.topics=T", "--keep-unread=false", "backlog of 8 messages"},
		{"keep-unread for another topic", "--keep-unread", "--attribute keep.unread.topics=Other", "backlog of 8 messages"},
		{"bound to a lite topic", "--retries 1", "--attribute lite.bind.topic=Other", "would hide 8 messages from the group"},
		{"paused", "--retries 1", "--consume=false", "not get its backlog of 8 messages"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			withRig(t, func(r *rig) {
				r.fill("T", 2, 3)
				r.readUpTo("G", 1)
				r.prints("group update G "+tc.first, "updated")
				r.guarded("group update G "+tc.flags, tc.stake)
			})
		})
	}
}

func TestOrderedGroupWouldMissItsRetries(t *testing.T) {
	withRig(t, func(r *rig) {
		const retries = "%RETRY%G_T"
		r.AddTopic(retries, 1, 1)
		r.fill(retries, 1, 2)
		for _, addr := range []string{r.A.Addr(), r.B.Addr()} {
			r.Must(r.Commit(r.t.Context(), "G", admin.QueueRef{Topic: retries, Addr: addr}, 1))
		}
		r.guarded("group update G --ordered", "reads no retry topic, which would hide 2 messages")
	})
}

func TestBroadcastOffNeedsForceWhileMembersBroadcast(t *testing.T) {
	withRig(t, func(r *rig) {
		r.prints("group update G --broadcast=false", "broadcast true false")
		r.prints("group update G --broadcast", "broadcast false true")
		r.Must(r.Do(r.t.Context(), r.A.Addr(), remoting.ReqHeartBeat, nil, remoting.EncodeBody(&remoting.Heartbeat{
			ClientID: "c", Consumers: []remoting.ConsumerData{{GroupName: "G", Model: remoting.Broadcasting}},
		})))
		r.guarded("group update G --broadcast=false", "members that broadcast would be rejected")
	})
}

func TestBacklogCountsWhereTheGroupHasNeverRead(t *testing.T) {
	withRig(t, func(r *rig) {
		r.fill("T", 2, 2)
		r.SetOffset("G", r.A, 0, 2)
		r.SetOffset("G", r.A, 1, 2)
		r.prints("group list", "\nG 0 4 ")
		r.refuses("group delete G", "backlog of 4 messages (on broker-b)")
		r.refuses("group update G --consume=false", "backlog of 4 messages")
		r.Cut(r.B.Addr())
		r.prints("group update G --consume=false --broker broker-a", "updated")
	})
}

func TestKeptTopicCountsBeforeTheGroupHasStarted(t *testing.T) {
	withRig(t, func(r *rig) {
		r.fill("T", 2, 1)
		r.readUpTo("G", 1)
		r.prints("group create Late --attribute keep.unread.topics=T", "keep-unread true, in T")
		r.refuses("group update Late --keep-unread=false", "4 messages")
		r.refuses("group delete Late", "4 messages")
		r.refuses("topic delete T", "4 unread messages")
	})
}

func TestGroupDelete(t *testing.T) {
	withRig(t, func(r *rig) {
		r.fill("T", 2, 1)
		r.readUpTo("G", 0)
		r.refuses("group delete G", "backlog of 4 messages")
		r.PutDeadLetter(r.A, "dead")
		r.prints("group seek G --to latest --force", "5 skipped")
		r.guarded("group rm G", "1 message among its dead letters")
		r.prints("topic list --all --json", `^([^%]*\n)*$`)
		r.refuses("group delete G", "does not exist")
		r.refuses("group delete TOOLS_CONSUMER", "system group")
	})
}

func TestGroupSeek(t *testing.T) {
	withRig(t, func(r *rig) {
		offsets := func(want string) {
			t.Helper()
			if got := r.Offsets("G"); got != want {
				t.Errorf("offsets %s, want %s", got, want)
			}
		}
		r.refuses("group seek G --to earliest", "name one with --topic")
		r.fill("T", 2, 1)
		time.Sleep(time.Minute)
		r.fill("T", 2, 2)
		r.readUpTo("G", 3)
		r.prints("group seek G --to -30s --dry-run", "would be moved: 8 to consume again, 0 skipped")
		offsets("[3 3 3 3]")
		r.prints("group seek G --to -30s", "\nT broker-b 1 3 1 2 0\n")
		offsets("[1 1 1 1]")
		r.prints("group seek --to earliest G --topic T --broker broker-a --json", `"previousOffset":1,"offset":0`)
		offsets("[0 0 1 1]")
		r.refuses("group seek G --to latest", "skip 10 messages")
		r.refuses("group seek G --to -30s", "skip 2 messages")
		r.refuses("group seek G --to 17", "give a time")
		r.refuses("group seek G --to latest --topic T,Missing --force", "does not exist")
		offsets("[0 0 1 1]")
		r.StartBroker("broker-x", "brokerClusterName=Other")
		r.prints("group seek G --to latest --force", "10 skipped")
		r.noted("in cluster DefaultCluster (")
		offsets("[3 3 3 3]")
		r.prints("group seek G --to latest", "0 skipped")

		r.Must(r.DeleteGroupAt(r.t.Context(), r.B.Addr(), "G", true))
		r.refuses("group seek G --to earliest", "also on broker-b, where group G does not exist")
	}, "autoCreateSubscriptionGroup=false")
}

func TestGroupListAndDescribe(t *testing.T) {
	withRig(t, func(r *rig) {
		r.fill("T", 2, 2)
		r.readUpTo("G", 1)
		r.AddGroup(remoting.NewGroupConfig("Idle"))
		r.both("groups list", `^GROUP .*\nG 0 4 \S+ - T\nIdle 0 0 - - -\n$`, `"group":"G","incomplete":false,"lag":4`)
		r.prints("group ls --all", "TOOLS_CONSUMER")
		r.PutDeadLetter(r.A, "dead")
		r.both("group describe G", `(?s)retries 16\n.*Dead letters: 1;.*No member is online.*\nT 5 .*\nT broker-a 0 1 3 2 -\n`, `"deadLetters":1,.*"lag":5`)
		r.Consume(false)
		synctest.Wait()
		r.prints("group info G", `(?s)MEMBER ADDRESS.*They subscribe to T: \*\n.*\nT broker-b 1 \d \d \d \S*[^-\s]\S*\n`)
		r.refuses("group delete G", "has members online")
		r.refuses("group describe idle", `did you mean "Idle"`)
	})
}

func TestDescribeNamesTheKeyThatHoldsUpAQueue(t *testing.T) {
	withRig(t, func(r *rig) {
		r.prints("group update G --order key", "updated")
		r.readUpTo("G", 0)
		r.fill("T", 1, 4) // without message groups, so they have one key
		r.popTags("*")
		r.both("group describe G", `wait behind an earlier one of their key: 6.\n.*\nT broker-a 0 1 3 key "": 3 behind\s+offset\s+0,\s+deliveries\s+1\n`,
			`"inFlight":1,"waitingForKey":3,"byKey":{"full":false,"key":"","keyWaiting":3,"keyQueueOffset":0,"keyDeliveries":1}`)
	})
}

func TestGroupOrder(t *testing.T) {
	withRig(t, func(r *rig) {
		r.prints("group create billing --order key", "broker-b\n order key\n")
		r.prints("group list", "\nbilling 0 0 - ordered by key -\n")
		r.prints("group update billing --ordered", "ordered false true\norder key unset\n")
		r.prints("group update billing --order key", "ordered true false\norder unset key\n")
		r.prints("group update billing --order queue", "ordered false true\norder key unset\n")
		r.refuses("group update billing --order key --ordered", "ordered=true contradicts order=key")
		r.refuses("group update billing --attribute consume.order=key", "exclude each other")
		r.refuses("group update billing --order key --attribute lite.bind.topic=T --force", "cannot have consume.order=key")
	})
}

// The offset of a group that pops is after the messages that it has not acknowledged.
func TestGroupSeekCountsUnacknowledgedMessagesAsSkipped(t *testing.T) {
	withRig(t, func(r *rig) {
		for range 5 {
			r.Put(r.A, 0, "m")
		}
		for i, m := range r.Pop(r.A, 32, false) {
			if i != 1 && i != 3 {
				r.Must(r.Client.Ack(r.t.Context(), r.A.Addr(), "G", "T", m.Handle))
			}
		}
		r.refuses("group seek G --to latest", "skip 2 messages")
		r.prints("group seek G --to earliest --dry-run", "3 to consume again, 0 skipped")
		r.prints("group seek G --to latest --force", "0 to consume again, 2 skipped")
		r.prints("group seek G --to latest", "0 to consume again, 0 skipped")
	})
}
