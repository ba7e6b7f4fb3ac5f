package ops

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/conflict"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

const testWait = time.Minute

// deploying runs a test with topic T of one queue, and group G, which waits for testWait.
func deploying(t *testing.T, test func(r *rig), change ...func(*options)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, append([]func(*options){forDays}, change...)...)
		r.createTopic("T", 1)
		r.setAttributes("+subscription.conflict", "wait", "+subscription.wait", testWait.String())
		test(r)
	})
}

func (r *rig) setAttributes(pairs ...string) {
	r.t.Helper()
	r.updateGroup("G", func(g *remoting.GroupConfig) {
		g.Attributes = make(map[string]string)
		for i := 0; i < len(pairs); i += 2 {
			g.Attributes[pairs[i]] = pairs[i+1]
		}
	})
}

// sendTags sends a message to T for each word, which is its body and begins with its tag.
func (r *rig) sendTags(words string) {
	for word := range strings.FieldsSeq(words) {
		r.send(word, message.PropTags, word[:1])
	}
}

func (r *rig) wantConflicts(waiting, skipped int64) {
	r.t.Helper()
	var gotWaiting, gotSkipped int64
	for _, n := range r.Conflicts().Waits() {
		gotWaiting += n.Count
	}
	for _, n := range r.Conflicts().Skipped() {
		gotSkipped += n.N
	}
	if gotWaiting != waiting || gotSkipped != skipped {
		r.t.Errorf("%d queues wait and %d messages were skipped, want %d and %d", gotWaiting, gotSkipped, waiting, skipped)
	}
}

// A subscriber is a member of G that pulls as Java's push consumer does, or pops.
type subscriber struct {
	conn
	r    *rig
	data remoting.ConsumerData
}

func (s *subscriber) RemoteAddr() netip.AddrPort {
	return netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), uint16(s.id))
}

// subscriberOf returns a consumer that has sent no heartbeat. An expression with "=" or " IN " is SQL.
func (r *rig) subscriberOf(expression string, moreTopics ...string) *subscriber {
	s := &subscriber{conn{lastConnID.Add(1)}, r, consumerOf("G", append([]string{"T", "%RETRY%G"}, moreTopics...)...)}
	s.data.Subscriptions[0].SubString = expression
	if strings.Contains(expression, "=") || strings.Contains(expression, " IN ") {
		s.data.Subscriptions[0].ExpressionType = remoting.ExpressionSQL92
	}
	return s
}

func (r *rig) member(expression string, moreTopics ...string) *subscriber {
	return r.subscriberOf(expression, moreTopics...).beat()
}

func (s *subscriber) beat() *subscriber {
	s.r.want(s.r.PrepareGroup("G", false, new(RetryTopics)), nil)
	must(s.r.env.Clients.Heartbeat(s, remoting.LanguageJava, 0, &remoting.Heartbeat{ClientID: fmt.Sprint(s.id), Consumers: []remoting.ConsumerData{s.data}}))
	s.r.AfterHeartbeat("G")
	return s
}

func (s *subscriber) leave() {
	s.r.env.Clients.Unregister(s, &remoting.UnregisterClientRequest{ConsumerGroup: "G"})
}

func (s *subscriber) request(topic string, wait time.Duration) PullRequest {
	offset, _ := s.r.env.Offsets.Query("G", topic, 0)
	return PullRequest{Group: "G", Topic: topic, Offset: message.QueueOffset(offset), MaxMessages: 32, Wait: wait, Consumer: s.RemoteAddr(), SubVersion: s.data.Subscriptions[0].SubVersion}
}

// pulls reads a topic from the group's offset, commits, and checks the bodies and the new offset.
func (s *subscriber) pulls(topic, want string, next message.QueueOffset) {
	s.r.t.Helper()
	res := s.r.pull(s.request(topic, 0))
	s.r.commit("G", topic, 0, int64(res.Next))
	if got := strings.Join(bodiesOf(res.Records), " "); got != want || res.Next != next {
		s.r.t.Fatalf("%q pulled %q up to %d, want %q up to %d", s.data.Subscriptions[0].SubString, got, res.Next, want, next)
	}
}

func (s *subscriber) popRequest(wait time.Duration, ordered bool) PopRequest {
	sub := s.data.Subscriptions[0]
	return PopRequest{Group: "G", Topic: "T", QueueID: -1, MaxMessages: 32, Invisible: time.Hour, Wait: wait, Ordered: ordered, ExpressionType: sub.ExpressionType, Expression: sub.SubString}
}

// beginPop starts a pop. The result waits for it, checks the first word of each body, and returns the handles.
func (s *subscriber) beginPop(wait time.Duration, ordered bool) func(want string) []popwire.Handle {
	done := make(chan popwire.Result, 1)
	go func() { done <- must(s.r.Pop(s.r.t.Context(), s.popRequest(wait, ordered))) }()
	synctest.Wait()
	return func(want string) (handles []popwire.Handle) {
		s.r.t.Helper()
		var got []string
		for _, m := range (<-done).Messages {
			word, _, _ := strings.Cut(string(must(m.Decode("T")).Body), " ")
			got, handles = append(got, word), append(handles, m.Handle)
		}
		if strings.Join(got, " ") != want {
			s.r.t.Fatalf("%q popped %q, want %q", s.data.Subscriptions[0].SubString, got, want)
		}
		return handles
	}
}

func (s *subscriber) pops(want string) []popwire.Handle {
	s.r.t.Helper()
	return s.beginPop(0, false)(want)
}

func (r *rig) wantElapsed(since time.Time, want time.Duration) {
	r.t.Helper()
	if got := time.Since(since); got < want || got > want+100*time.Millisecond {
		r.t.Errorf("it took %v, want %v", got, want)
	}
}

func TestQueueStopsBeforeAnotherMembersMessage(t *testing.T) {
	for _, c := range [][2]string{{"a", "a || b"}, {"TAGS = 'a'", "TAGS IN ('a', 'b')"}, {"a", "TAGS IN ('a', 'b')"}} {
		t.Run(c[1], func(t *testing.T) {
			deploying(t, func(r *rig) {
				old := r.member(c[0])
				r.sendTags("b0")
				old.pulls("T", "", 1) // nobody has subscribed to b yet
				fresh := r.member(c[1])
				r.sendTags("a1 c2 b3 a4 c5")
				old.pulls("T", "a1", 3)

				began := time.Now()
				await := r.beginPull(old.request("T", 15*time.Second))
				r.sendTags("a6")
				if res := must(await()); res.Status != PullNothingNew || res.Next != 3 || res.End != 7 || len(res.Records) > 0 {
					r.t.Errorf("the held pull has ended with %+v", res)
				}
				r.wantElapsed(began, 15*time.Second)
				r.wantConflicts(1, 0)
				fresh.pulls("T", "b3 a4 a6", 7)
				r.wantConflicts(0, 0)
			})
		})
	}
}

func TestGroupWithoutTheAttributeSkips(t *testing.T) {
	deploying(t, func(r *rig) {
		r.setAttributes("-subscription.conflict", "")
		old := r.member("a")
		r.member("a || b")
		r.sendTags("b0 a1")
		old.pops("a1")
		r.wantConflicts(0, 0)
	})
}

func TestAttributeTakesEffectInLongPolls(t *testing.T) {
	deploying(t, func(r *rig) {
		r.setAttributes("-subscription.conflict", "")
		old := r.member("a")
		pulled, popped := r.beginPull(old.request("T", 15*time.Second)), old.beginPop(15*time.Second, false)
		r.setAttributes("+subscription.conflict", "wait")
		r.member("a || b")
		r.sendTags("b0 a1")
		if res := must(pulled()); res.Next != 0 {
			r.t.Errorf("the pull has passed b0: %+v", res)
		}
		popped("")
	})
}

func TestOnlyNewMemberRestarts(t *testing.T) {
	deploying(t, func(r *rig) {
		old := r.member("a")
		r.member("a || b").leave()
		r.pass(testWait - time.Second)
		r.sendTags("b0 a1")
		old.beat().pulls("T", "", 0)
		r.member("b || a").pulls("T", "b0 a1", 2)
		r.wantConflicts(0, 0)
	})
}

func TestSubscriptionEndsAfterItsLastMember(t *testing.T) {
	deploying(t, func(r *rig) {
		old := r.member("a")
		r.member("a || b").leave()
		left := time.Now()
		r.pass(testWait - 5*time.Second)
		r.sendTags("b0 a1 b2")
		if res := r.pull(old.request("T", 15*time.Second)); res.Next != 3 {
			r.t.Errorf("got %+v", res)
		}
		r.wantElapsed(left, testWait)
		r.wantConflicts(0, 2)
		r.pass(time.Second)
		r.sendTags("b3")
		old.pulls("T", "a1", 4) // the repeated skips and the one of b3 do not count
		r.wantConflicts(0, 2)
	})
}

func TestSkipsInABacklogAreCountedLater(t *testing.T) {
	deploying(t, func(r *rig) {
		r.member("a || b").leave()
		r.sendTags("b0 c1 a2")
		r.pass(10 * testWait)
		r.member("a").pulls("T", "a2", 3)
		r.wantConflicts(0, 1)
	})
}

func TestEachMessageWaitsOnce(t *testing.T) {
	deploying(t, func(r *rig) {
		old, fresh := r.member("a"), r.member("a || b")
		r.sendTags("b0 a1 b2 a3")
		r.pass(testWait) // the wait begins when the queue stops
		old.beat().pulls("T", "", 0)
		r.pass(testWait / 2)
		r.sendTags("b4 a5")
		fresh.beat()
		r.pass(testWait/2 - time.Second)
		old.beat().pulls("T", "", 0)
		r.pass(time.Second)
		old.pulls("T", "a1 a3", 4)
		old.pulls("T", "", 4)
		r.wantConflicts(1, 2)
		r.pass(testWait / 2)
		old.pulls("T", "a5", 6)
		r.wantConflicts(0, 3)

		must2(r.ResetOffsets(ResetRequest{Group: "G", Topic: "T", Offset: 0}))
		old.pulls("T", "", 0) // it learns of the reset
		old.pulls("T", "", 0)
		r.wantConflicts(1, 3)
	})
}

func must2[A, B any](_ A, _ B, err error) { must(0, err) }

func TestLastPullOfAFormerHolderCountsNothing(t *testing.T) {
	deploying(t, func(r *rig) {
		r.setAttributes("+subscription.wait", "5s")
		old, fresh := r.member("a"), r.member("a || b")
		await := r.beginPull(old.request("T", 15*time.Second))
		r.sendTags("b0")
		synctest.Wait()
		r.wantConflicts(1, 0)
		fresh.pulls("T", "b0", 1)
		r.pass(time.Second)
		r.holds.wakeQueue("G", "T", 0)
		must(await())
		r.wantConflicts(0, 0)
	})
}

func TestNothingIsSkippedUntilHeartbeatsHaveCome(t *testing.T) {
	for name, restart := range map[string]func(*rig){
		"restart":   func(r *rig) { r.restart() },
		"promotion": func(r *rig) { r.StopPop(); r.want(r.StartPop(r.t.Context()), nil) },
	} {
		t.Run(name, func(t *testing.T) {
			deploying(t, func(r *rig) {
				r.setAttributes("+subscription.wait", "5s")
				r.sendTags("b0 c1 a2")
				restart(r)
				began := time.Now()
				old := r.subscriberOf("a")
				r.want(errOf(r.Pull(r.t.Context(), old.request("T", 0), nil)), membership.ErrNotSubscribed)
				old.pops("")
				r.pass(30 * time.Second)
				old.beat().pulls("T", "", 0)
				r.wantConflicts(0, 0)
				r.member("b").pulls("T", "b0", 1)
				old.beginPop(15*time.Second, false)("a2")
				r.wantElapsed(began, conflict.Grace)
				r.wantConflicts(0, 0)
			})
		})
	}
}

func TestNextMasterInheritsEachMembersSubscription(t *testing.T) {
	deploying(t, func(r *rig) {
		old, fresh := r.member("a"), r.member("a || b")
		handover := r.env.Clients.Handover()
		r.restart()
		r.want(r.env.Clients.Inherit(handover), nil)
		r.pass(conflict.Grace)
		r.sendTags("a0 b1")
		old.pulls("T", "a0", 1)
		fresh.pulls("T", "b1", 2)
	})
}

func TestSubscriptionWithoutMemberOutlastsTheBroker(t *testing.T) {
	for name, subscribe := range map[string]func(*rig){
		"by heartbeat": func(r *rig) { r.member("a || b").leave() },
		"by pop":       func(r *rig) { r.subscriberOf("TAGS = 'b'").pops("") },
	} {
		t.Run(name, func(t *testing.T) {
			deploying(t, func(r *rig) {
				subscribe(r)
				r.crash(memfs.LoseUnsynced)
				began := time.Now()
				r.pass(conflict.Grace)
				r.sendTags("c0 b1 a2")
				old := r.member("a")
				old.pulls("T", "", 1)
				old.beginPop(MaxPopWait, false)("a2")
				r.wantElapsed(began, testWait)
				r.wantConflicts(0, 1)
			}, crashable)
		})
	}
}

func TestEndedSubscriptionStopsNoQueueAfterARestart(t *testing.T) {
	deploying(t, func(r *rig) {
		r.member("a || b").leave()
		r.sendTags("b0")
		r.pass(testWait)
		r.want(r.Save(), nil)
		r.restart()
		r.pass(conflict.Grace)
		r.sendTags("b1 a2")
		r.member("a").pulls("T", "a2", 3)
		r.wantConflicts(0, 1) // it had wanted b0

		r.setAttributes("-subscription.conflict", "")
		r.want(r.Save(), nil)
		if stored := r.env.Versions.Table(); len(stored) > 0 {
			r.t.Errorf("a group that does not wait has %v", stored)
		}
	})
}

func TestChangingExpressionsLeaveRoomForOtherVersions(t *testing.T) {
	deploying(t, func(r *rig) {
		r.member("a || b")
		for i := range 300 {
			r.subscriberOf(fmt.Sprintf("n = '%d%s'", i, strings.Repeat("x", 2000))).pops("")
			time.Sleep(time.Millisecond)
		}
		r.want(r.Save(), nil)
		stored := r.env.Versions.Table()["G"]
		has := func(prefix string) bool {
			return slices.ContainsFunc(stored, func(v metadata.Version) bool { return strings.HasPrefix(v.Expression, prefix) })
		}
		if len(stored) > 150 || !has("a || b") || !has("n = '299x") || has("n = '0x") {
			r.t.Errorf("%d versions are stored; want the member's and the newest", len(stored))
		}
	})
}

func TestMembersComeAndGoWithoutAWrite(t *testing.T) {
	deploying(t, func(r *rig) {
		old, fresh := r.member("a"), r.member("a || b")
		before := r.env.Versions.Changes()
		for range 3 {
			fresh.leave()
			r.pass(testWait / 2)
			r.want(r.Save(), nil)
			old.beat().pops("")
			fresh.data.Subscriptions[0].SubVersion++
			fresh.beat()
		}
		if n := r.env.Versions.Changes() - before; n > 0 {
			r.t.Errorf("the table has changed %d times", n)
		}
	})
}

func TestSpreadTopicSkipsNothingUntilAllMembersHaveFoundIt(t *testing.T) {
	deploying(t, func(r *rig) {
		r.want(r.BeginOffsets(r.t.Context(), "G", "T", nil), nil)
		began := time.Now()
		old := r.member("a")
		r.sendTags("b0 c1 a2")
		old.pulls("T", "", 0)
		r.pass(time.Minute) // the route, and then the heartbeat
		old.beat().pulls("T", "", 0)
		r.member("b").pulls("T", "b0", 1)
		old.beginPop(15*time.Second, false)("a2")
		r.wantElapsed(began, conflict.SpreadGrace)
		r.wantConflicts(0, 0)
	})
}

func TestWaitDoesNotRunOutInAPause(t *testing.T) {
	deploying(t, func(r *rig) {
		old, fresh := r.member("a"), r.member("a || b")
		r.sendTags("b0 a1")
		old.pulls("T", "", 0)
		r.setAttributes("+consume.paused", "true")
		r.wantConflicts(0, 0)
		r.pass(testWait)
		old.beat().pulls("T", "", 0)
		fresh.beat().pops("")
		r.setAttributes("-consume.paused", "")
		old.pulls("T", "", 0)
		r.wantConflicts(1, 0)
		fresh.pops("b0 a1")
	})
}

func TestLimitedGroupWaitsToo(t *testing.T) {
	deploying(t, func(r *rig) {
		r.setAttributes("+consume.rate", "1")
		old, fresh := r.member("a"), r.member("a || b")
		r.sendTags("a0 b1 a2")
		began := time.Now()
		old.pulls("T", "a0", 1)
		if res := r.pull(old.request("T", 15*time.Second)); res.Status != PullNothingNew || res.Next != 1 {
			r.t.Errorf("the held pull has ended with %+v", res)
		}
		r.wantConflicts(1, 0)
		fresh.pulls("T", "b1", 2)
		if res := r.pull(old.request("T", 15*time.Second)); res.Next != 3 {
			r.t.Errorf("got %+v", res)
		}
		r.wantElapsed(began, 16*time.Second)
	})
}

func TestMemberChangesItsSubscription(t *testing.T) {
	deploying(t, func(r *rig) {
		m := r.member("a")
		earlier := m.request("T", 0)
		m.data.Subscriptions[0].SubString, m.data.Subscriptions[0].SubVersion = "b", 2
		r.want(errOf(r.Pull(r.t.Context(), m.request("T", 0), nil)), membership.ErrOldSubscription)
		m.beat()
		r.want(errOf(r.Pull(r.t.Context(), earlier, nil)), membership.ErrOldSubscription)
		r.sendTags("b0 a1")
		m.pulls("T", "b0", 1)
	})
}

func TestAddedAndRemovedTopics(t *testing.T) {
	deploying(t, func(r *rig) {
		r.createTopic("Added", 1)
		r.createTopic("Removed", 1)
		old, fresh := r.member("a", "Removed"), r.member("a", "Added")
		if _, ok := r.env.Offsets.Query("G", "Added", 0); !ok {
			r.t.Error("a queue that falls to the old member has no offset")
		}
		r.sendTo("Added", 0, "x")
		r.sendTo("Removed", 0, "y")
		old.beat()
		fresh.pulls("Added", "x", 1)
		fresh.beat()
		old.pulls("Removed", "y", 1)

		old.leave()
		for _, hasLeft := range []bool{false, true} {
			fresh.beat()
			if r.HasLeft("G", "Removed") != hasLeft {
				r.t.Errorf("the group has left the topic: %v", !hasLeft)
			}
			r.pass(testWait)
		}
	})
}

func TestPulledRetriesGoToMembersThatWantThem(t *testing.T) {
	deploying(t, func(r *rig) {
		old, fresh := r.member("a"), r.member("a || b", "U")
		retry := func(topic, word string) {
			r.sendTo("%RETRY%G", 0, word, message.PropTags, word[:1], propRetryTopic, topic)
		}
		retry("T", "a0")
		retry("T", "b1")
		old.pulls("%RETRY%G", "a0", 1)
		fresh.pulls("%RETRY%G", "b1", 2)
		retry("U", "a2")
		old.pulls("%RETRY%G", "", 2)
		fresh.pulls("%RETRY%G", "a2", 3)
		retry("T", "c3")
		retry("Unheard", "c4")
		old.pulls("%RETRY%G", "c4", 5)
		r.wantConflicts(0, 1)
	})
}

func TestPopGivesTheMessageToItsMemberAtOnce(t *testing.T) {
	deploying(t, func(r *rig) {
		// Pops bring their subscriptions, so no heartbeat is needed.
		old, fresh := r.subscriberOf("TAGS = 'a'"), r.subscriberOf("TAGS = 'b'")
		first, second := old.beginPop(20*time.Second, false), fresh.beginPop(20*time.Second, false)
		began := time.Now()
		r.sendTags("b0")
		retried := second("b0")[0]
		r.sendTags("c1 a2")
		first("a2")
		r.wantElapsed(began, 0)

		must(r.ChangeInvisible(r.t.Context(), "G", "T", retried, 0))
		r.pass(time.Second)
		old.pops("")
		if must(r.AwaitMessages(r.t.Context(), old.popRequest(0, false))) {
			r.t.Error("a notification tells the old member of the retry")
		}
		r.wantConflicts(1, 0)
		fresh.pops("b0")
		r.wantConflicts(0, 0)
	})
}

func TestPopSkipsAfterTheWait(t *testing.T) {
	var log strings.Builder // written only by the pop
	deploying(t, func(r *rig) {
		old := r.member("a")
		r.member("a || b")
		r.sendTags("b0 a1")
		began := time.Now()
		old.beginPop(MaxPopWait, false)("a1")
		r.wantElapsed(began, testWait)
		r.wantConflicts(0, 1)
		if want := `group=G topic=T queueID=0 queueOffset=0 messages=1 subscription="a || b"`; !strings.Contains(log.String(), want) {
			r.t.Errorf("the log lacks %s:\n%s", want, &log)
		}
	}, func(o *options) {
		o.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	})
}

func TestOrderedPopsKeepTheirOrder(t *testing.T) {
	deploying(t, func(r *rig) {
		old, fresh := r.member("a"), r.member("b")
		r.sendTags("a0 b1 a2")
		fresh.beginPop(0, true)("")
		handle := old.beginPop(0, true)("a0")[0]
		third, second := old.beginPop(20*time.Second, true), fresh.beginPop(20*time.Second, true)
		r.pass(time.Second)
		began := time.Now()
		r.want(r.Ack(r.t.Context(), "G", "T", handle), nil)
		r.want(r.Ack(r.t.Context(), "G", "T", second("b1")[0]), nil)
		third("a2")
		r.wantElapsed(began, 0)
	})
}

// A message that nearly fills a log file is redelivered in place.
func TestMessageInPlaceWaitsForItsMember(t *testing.T) {
	deploying(t, func(r *rig) {
		old, fresh := r.member("a"), r.member("a || b")
		size := r.send("b0 ", message.PropTags, "b").Size
		r.send("b1 "+strings.Repeat("x", 64<<10-int(size)-10), message.PropTags, "b")
		must(r.ChangeInvisible(r.t.Context(), "G", "T", fresh.pops("b0 b1")[1], 0))
		r.pass(time.Second)
		old.pops("")
		r.wantConflicts(1, 0)
		if h := fresh.pops("b1")[0]; h.Retry != popwire.NotRetried {
			r.t.Errorf("it was copied: %+v", h)
		}
		r.wantConflicts(0, 0)
	}, smallLog)
}

func TestWaitingHoldsNoMemory(t *testing.T) {
	budget := base.NewBudget(8 << 20)
	deploying(t, func(r *rig) {
		old, fresh := r.member("a"), r.member("a || b")
		r.send("b0 "+strings.Repeat("x", 600<<10), message.PropTags, "b")
		for range 20 {
			old.pulls("T", "", 0)
			old.pops("")
		}
		if lent := budget.Stats().Lent; lent != 0 {
			r.t.Errorf("%d bytes are lent", lent)
		}
		fresh.pops("b0")
	}, func(o *options) { o.memory = budget })
}

func TestPullConsumersAreTakenByTheirRequests(t *testing.T) {
	deploying(t, func(r *rig) {
		pull := func(s *subscriber, expression string) message.QueueOffset {
			req := s.request("T", 0)
			req.OwnSubscription, req.Expression = true, expression
			return r.pull(req).Next
		}
		old, fresh := r.subscriberOf("*"), r.subscriberOf("*")
		for _, s := range []*subscriber{old, fresh} {
			s.data.Type, s.data.Subscriptions[0].SubVersion = remoting.ConsumeActively, 0
			s.beat()
		}
		pull(fresh, "a || b")
		pull(r.subscriberOf(""), "*") // a tool
		r.sendTags("c0 b1")
		if next := pull(old, "a"); next != 1 {
			r.t.Errorf("the pull ends at %d, want 1", next)
		}
	})
}

func TestBroadcastNeverWaits(t *testing.T) {
	deploying(t, func(r *rig) {
		old, fresh := r.subscriberOf("a"), r.subscriberOf("b")
		old.data.Model, fresh.data.Model = remoting.Broadcasting, remoting.Broadcasting
		old.beat()
		fresh.beat()
		r.sendTags("b0 a1")
		old.pulls("T", "a1", 2)
		r.commit("G", "T", 0, 0)
		fresh.pulls("T", "b0", 2)
	})
}

func TestBadSubscriptionAttributes(t *testing.T) {
	r := newRig(t)
	for name, values := range map[string][]string{"subscription.conflict": {"", "WAIT", "true"}, "subscription.wait": {"", "600", "0s", "-1m", "73h", "soon"}} {
		for _, value := range values {
			g := remoting.NewGroupConfig("G")
			g.Attributes = map[string]string{"+" + name: value}
			if err := r.UpdateGroups(g); err == nil || !strings.Contains(err.Error(), name) {
				t.Errorf("%s=%s: %v", name, value, err)
			}
		}
	}
}

// elsewhere is one other broker, which has the subscription "a || b" of G to T.
type elsewhere struct{ silent atomic.Bool }

func (e *elsewhere) Having(context.Context, string) ([]string, error) { return []string{"other"}, nil }

func (e *elsewhere) VersionsAt(context.Context, string) (metadata.VersionTable, error) {
	if e.silent.Load() {
		return nil, errors.New("no response")
	}
	return metadata.VersionTable{"G": {metadata.VersionOf(must(membership.NewSubscription("T", "a || b", remoting.ExpressionTag)).Data())}}, nil
}

func (r *rig) besideSilentBroker() *elsewhere {
	e := new(elsewhere)
	e.silent.Store(true)
	r.env.OtherBrokers = e
	go r.AskOtherBrokers(r.t.Context())
	return e
}

func TestNothingIsSkippedUntilTheOtherBrokersHaveResponded(t *testing.T) {
	deploying(t, func(r *rig) {
		other := r.besideSilentBroker()
		r.sendTags("c0 a1 b2")
		held := r.subscriberOf("a").beginPop(20*time.Second, false)
		time.Sleep(5 * time.Second)
		other.silent.Store(false)
		held("a1")
		r.subscriberOf("a").pops("")
		r.subscriberOf("a || b").pops("b2")
		r.wantConflicts(0, 0)
	})
}

func TestSkipsAreCountedWhileAnotherBrokerIsSilent(t *testing.T) {
	deploying(t, func(r *rig) {
		r.besideSilentBroker()
		old := r.member("a")
		r.sendTags("b0 a1")
		old.pulls("T", "", 0)
		time.Sleep(testWait + time.Second)
		old.beat().pulls("T", "a1", 2)
		r.wantConflicts(0, 1)

		time.Sleep(testWait + inquiryInterval) // brokers that never reach each other go on
		r.sendTags("c2 a3")
		old.beat().pulls("T", "a3", 4)
		r.wantConflicts(0, 1)
	})
}

func TestOtherBrokersAreAskedAgainAboutATopicThatIsMadeAgain(t *testing.T) {
	deploying(t, func(r *rig) {
		other := r.besideSilentBroker()
		other.silent.Store(false)
		r.subscriberOf("a").pops("")
		r.want(r.DeleteTopic(r.t.Context(), "T"), nil)
		r.createTopic("T", 1)
		other.silent.Store(true)
		r.sendTags("c0 a1")
		r.subscriberOf("a").pops("")
	})
}
