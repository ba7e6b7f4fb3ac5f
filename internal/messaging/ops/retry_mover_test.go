package ops

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/changes"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

const pullRetries = "%RETRY%G"

// withRetries runs a test of group G with the topics T and U. The second delay level is a minute.
func withRetries(t *testing.T, test func(r *rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, crashable, func(o *options) { o.Timers, o.DelayLevels, o.saveInterval = true, "1s 1m", time.Hour })
		r.createTopic("T", 1)
		r.createTopic("U", 1)
		r.updateGroup("G", func(*remoting.GroupConfig) {})
		test(r)
	})
}

// enter gives G a member, and returns the func by which it leaves.
func (r *rig) enter(grpc bool, topics ...string) (leave func()) {
	r.want(r.PrepareGroup("G", false, new(changes.RetryTopics)), nil)
	c := &conn{lastConnID.Add(1)}
	hb := &remoting.Heartbeat{ClientID: fmt.Sprint("c", c.id), Consumers: []remoting.ConsumerData{consumerOf("G", topics...)}}
	must(r.env.Clients.HeartbeatOf(c, membership.Client{GRPC: grpc}, hb))
	return func() {
		r.env.Clients.Unregister(c, &remoting.UnregisterClientRequest{ClientID: hb.ClientID, ConsumerGroup: "G"})
	}
}

// failPulled lets a pulling member of G fail on a new message.
func (r *rig) failPulled(topic, body string, level int32) {
	at := r.sendTo(topic, 0, body).Stored
	r.want(r.SendBack(r.t.Context(), SendBackRequest{Group: "G", At: at.PhysicalOffset, DelayLevel: level, MaxRetries: -1}), nil)
	r.commit("G", topic, 0, int64(at.QueueOffset)+1)
}

// failPopped pops a new message of G and does not acknowledge it.
func (r *rig) failPopped(topic, body string, invisible time.Duration) {
	r.sendTo(topic, 0, body)
	if got := must(r.Pop(r.t.Context(), pop.Request{Group: "G", Topic: topic, QueueID: -1, MaxMessages: 1, Invisible: invisible})); len(got.Messages) != 1 {
		r.t.Fatalf("popped %d messages", len(got.Messages))
	}
}

// popsFor pops a topic for a time, and expects deliveries in the form "body attempts".
func (r *rig) popsFor(d time.Duration, req pop.Request, want ...string) {
	r.t.Helper()
	var got []string
	for end := time.Now().Add(d); time.Now().Before(end); {
		req.Wait = min(time.Until(end), 20*time.Second)
		for _, p := range must(r.Pop(r.t.Context(), req)).Messages {
			m := must(p.Decode(req.Topic))
			got = append(got, fmt.Sprint(string(m.Body), " ", m.ReconsumeTimes))
			r.want(r.Ack(r.t.Context(), "G", req.Topic, p.Handle), nil)
		}
	}
	if !slices.Equal(got, want) {
		r.t.Errorf("pops of %s got %q, want %q", req.Topic, got, want)
	}
}

// pullsFor pulls the retry topic of G for a time, and expects deliveries in the form "topic body attempts".
func (r *rig) pullsFor(d time.Duration, want ...string) {
	r.t.Helper()
	var got []string
	for end := time.Now().Add(d); time.Now().Before(end); {
		req := pullAt(pullRetries, 0, message.QueueOffset(must(r.ConsumerOffset("G", pullRetries, 0, true))))
		req.Wait = min(time.Until(end), 15*time.Second)
		res := r.pull(req)
		for _, m := range records(res.Records) {
			topic, _ := m.Properties.Get(propRetryTopic)
			got = append(got, fmt.Sprint(topic, " ", string(m.Body), " ", m.ReconsumeTimes))
		}
		r.commit("G", pullRetries, 0, int64(res.Next))
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		r.t.Errorf("pulls got %q, want %q", got, want)
	}
}

func (r *rig) wantStranded(topics ...string) {
	r.t.Helper()
	var got []string
	for _, item := range must(r.Drain().Inventory(r.t.Context(), nil)).Items {
		if item.Kind == drainwire.Retries && item.Stranded && !r.HasLeft("G", item.Topic) {
			got = append(got, fmt.Sprint(item.Topic, " ", item.Count))
		}
	}
	if !slices.Equal(got, topics) {
		r.t.Errorf("stranded: %q, want %q", got, topics)
	}
}

func TestRetriesFollowAGroupThatBeginsToPop(t *testing.T) {
	for name, tc := range map[string]struct{ ordered, crash bool }{"plain": {}, "ordered": {ordered: true}, "crashes": {crash: true}} {
		t.Run(name, func(t *testing.T) {
			withRetries(t, func(r *rig) {
				leave := r.enter(false, "T", "U", pullRetries)
				r.pullsFor(time.Second)
				r.failPulled("U", "other", 1)
				r.failPulled("T", "due", 1)
				r.failPulled("T", "delayed", 2)
				leave()
				r.pass(2 * time.Second)
				crash := func() {
					if tc.crash {
						r.want(r.env.Store.Replication().Flush(r.t.Context()), nil)
						r.crash(memfs.LoseUnsynced)
					}
				}
				r.want(r.Save(), nil)
				crash()
				req := popOf("G", "T")
				req.Ordered = tc.ordered
				r.popsFor(5*time.Second, req, "due 1")
				r.want(r.env.Store.Sync(r.t.Context()), nil) // for the progress of the delay levels
				crash()
				r.popsFor(2*time.Minute, req, "delayed 1")
				r.popsFor(time.Second, popOf("G", "U"), "other 1")
				r.wantStranded()
			})
		})
	}
}

func TestMovedRetryWakesANotification(t *testing.T) {
	withRetries(t, func(r *rig) {
		r.failPulled("T", "delayed", 2)
		req, began := popOf("G", "T"), time.Now()
		req.Wait = 2 * time.Minute
		if found := must(r.AwaitMessages(r.t.Context(), req)); !found || time.Since(began) > 63*time.Second {
			r.t.Errorf("found %t after %v", found, time.Since(began))
		}
	})
}

func TestMovedRetryWakesAnOldWatch(t *testing.T) {
	withRetries(t, func(r *rig) {
		r.failPulled("U", "other", 1)
		woken := make(chan struct{}, 1)
		defer must(r.WatchMessages(popOf("G", "T"), func() { woken <- struct{}{} }))()
		r.pass(7 * time.Minute)
		r.sendTo(pullRetries, 0, "late", propRetryTopic, "T")
		r.pass(2 * time.Second)
		if len(woken) == 0 {
			r.t.Error("the watch still waits")
		}
	})
}

func TestRetriesFollowAGroupThatBeginsToPull(t *testing.T) {
	withRetries(t, func(r *rig) {
		leave := r.enter(true, "T", "U")
		r.failPopped("T", "in flight", time.Minute)
		r.failPopped("T", "due", time.Second)
		r.failPopped("U", "other", time.Second)
		r.createTopic("%RETRY%G_U", 1)
		must(r.env.Store.Put(r.t.Context(), &message.Message{Topic: "%RETRY%G_U", Body: []byte("foreign"), Properties: message.NewProperties("ORIGIN_GROUP", "H")}))
		r.env.Topics.Mirror(remoting.TopicConfigTable{Topics: map[string]remoting.TopicConfig{
			"%RETRY%G+U": {TopicName: "%RETRY%G+U", ReadQueueNums: 2, WriteQueueNums: 2, Perm: 6},
		}}, metadata.OnlyMissing)
		must(r.env.Store.Put(r.t.Context(), &message.Message{Topic: "%RETRY%G+U", QueueID: 1, Body: []byte("of Java"), ReconsumeTimes: 5}))
		r.enter(false, "T", "U", pullRetries)
		r.pullsFor(10 * time.Second) // the gRPC member may still come for them
		leave()
		r.pullsFor(5*time.Second, "T due 1", "U of Java 5", "U other 1")
		r.restart()
		r.enter(false, "T", "U", pullRetries)
		r.pullsFor(time.Minute, "T in flight 1")
		r.popsFor(time.Second, popOf("G", "T"))
	})
}

func TestRetryKeepsItsAttemptsBackAndForth(t *testing.T) {
	withRetries(t, func(r *rig) {
		r.failPulled("T", "m", 1)
		for attempts := int32(1); attempts < 6; attempts += 2 {
			req := popOf("G", "T")
			req.Invisible = time.Second
			if got := must(r.Pop(r.t.Context(), req)).Messages; len(got) != 1 || must(got[0].Decode("T")).ReconsumeTimes != attempts {
				r.t.Fatalf("popped %v, want %d attempts", got, attempts)
			}
			synctest.Wait() // the pop has the copy before the mover has passed the original
			leave := r.enter(false, "T", pullRetries)
			r.pullsFor(10*time.Second, fmt.Sprint("T m ", attempts+1))
			r.want(r.SendBack(r.t.Context(), SendBackRequest{Group: "G", At: r.last(pullRetries, 0).PhysicalOffset, DelayLevel: 1, MaxRetries: -1}), nil)
			leave()
		}
	})
}

// Java's push consumer in POP mode reads both kinds.
func TestRetriesStayWhereTheyAreRead(t *testing.T) {
	withRetries(t, func(r *rig) {
		r.enter(false, "T", pullRetries)
		r.pullsFor(time.Second)
		r.failPopped("T", "popped", 30*time.Second)
		r.failPulled("T", "sent back", 2)
		both := make(chan struct{})
		go func() {
			defer close(both)
			r.popsFor(100*time.Second, popOf("G", "T"), "popped 1")
		}()
		r.pullsFor(100*time.Second, "T sent back 1")
		<-both
	})
}

// Pulling members divide the retry queue among all members, also those that pop.
func TestRetriesOfAMixedGroupLeaveAQueueThatNobodyPulls(t *testing.T) {
	withRetries(t, func(r *rig) {
		r.enter(false, "T", pullRetries)
		r.enter(true, "T")
		r.failPulled("T", "m", 1)
		r.popsFor(5*time.Second, popOf("G", "T"), "m 1")
	})
}

func TestRetriesStayForAGroupThatMayNotPullTheirTopic(t *testing.T) {
	withRetries(t, func(r *rig) {
		r.failPopped("T", "forbidden", time.Second)
		r.failPopped("U", "not subscribed", time.Second)
		r.want(r.SetReadable("G", "T", false), nil)
		r.enter(false, "T", pullRetries)
		r.pullsFor(30 * time.Second)
		r.wantStranded()
		r.pullsFor(40 * time.Second)
		r.wantStranded("%RETRY%G_T 1", "%RETRY%G_U 1")
	})
}

func TestRetryThatCannotMoveHoldsUpNoOther(t *testing.T) {
	withRetries(t, func(r *rig) {
		r.enter(true, "T")
		r.sendTo(pullRetries, 0, "without a topic")
		r.sendTo(pullRetries, 0, "of another broker", propRetryTopic, "Elsewhere")
		full := message.NewProperties(propRetryTopic, "T", "own", strings.Repeat("x", 32<<10-45))
		must(r.env.Store.Put(r.t.Context(), &message.Message{Topic: pullRetries, Body: []byte("large"), Properties: full}))
		r.failPulled("T", "due", 1)
		r.popsFor(15*time.Second, popOf("G", "T"), "due 1")
		r.failPulled("T", "later", 1)
		r.popsFor(15*time.Second, popOf("G", "T"), "later 1")
		_, end := r.QueueRange(pullRetries, 0)
		r.popsFor(65*time.Second, popOf("G", "T"))
		if _, now := r.QueueRange(pullRetries, 0); now != end {
			r.t.Errorf("the retry queue grows by itself, from %d to %d", end, now)
		}
		r.wantStranded("%RETRY%G 3")
		r.createTopic("Elsewhere", 1)
		r.failPulled("T", "last", 1)
		r.popsFor(15*time.Second, popOf("G", "Elsewhere"), "of another broker 0")
	})
}

func TestPopRetriesOfAnotherGroupAreNotMoved(t *testing.T) {
	withRetries(t, func(r *rig) {
		r.failPopped("T", "of G", time.Second)
		r.pass(2 * time.Second)
		req := popOf("G_T", "U")
		req.Wait = 30 * time.Second
		if got := must(r.Pop(r.t.Context(), req)).Messages; len(got) > 0 {
			r.t.Errorf("group G_T got %v", got)
		}
		r.popsFor(time.Second, popOf("G", "T"), "of G 1")
	})
}

func TestPowerCutAfterAMoveLosesNoRetry(t *testing.T) {
	withRetries(t, func(r *rig) {
		r.restart(neverFlushed)
		r.failPulled("T", "m", 1)
		r.pass(2 * time.Second)
		r.want(r.Save(), nil)
		must(r.AwaitMessages(r.t.Context(), popOf("G", "T")))
		synctest.Wait()
		r.wantOffset("G", pullRetries, 0, 1)
		r.crash(memfs.LoseUnsynced)
		r.wantOffset("G", pullRetries, 0, 1)
		r.wantBodies("%RETRY%G_T", "m")
	})
}

func TestCutOfTheCopyUndoesAMove(t *testing.T) {
	withRetries(t, func(r *rig) {
		r.failPulled("T", "m", 1)
		r.pass(2 * time.Second)
		r.commit("G", "U", 0, 0)
		cut := r.logEnd()
		r.sendTo("U", 0, "forged", popwire.PropCopyOf, "G T 0 0")
		r.popsFor(5*time.Second, popOf("G", "T"), "m 1")
		r.want(r.RewindBefore(r.t.Context(), cut), nil)
		r.wantOffset("G", pullRetries, 0, 0)
		r.wantOffset("G", "T", 0, 1)
		r.popsFor(2*time.Minute, popOf("G", "T"), "m 1", "m 1") // this log still has the first copy
	})
}
