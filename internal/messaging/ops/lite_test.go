package ops

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/lite"
	"github.com/gantrymq/gantry/internal/messaging/offsets"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

func withLMQs(o *options) { o.LightQueues = true }

// withLite runs a test with the parent T and the group G, which has further attributes.
func withLite(t *testing.T, group string, test func(*rig), change ...func(*options)) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, append(change, withLMQs)...)
		r.createTopic("T", 1, func(c *remoting.TopicConfig) {
			c.Attributes = attributes("message.type=LITE", "lite.topic.expiration=1")
		})
		r.updateGroup("G", func(g *remoting.GroupConfig) {
			g.Attributes = attributes(append(strings.Fields(group), "lite.bind.topic=T")...)
		})
		test(r)
	})
}

// sendLite sends each word to the lite topic that its first letter names.
func (r *rig) sendLite(words string) {
	for word := range strings.FieldsSeq(words) {
		r.send(word, message.PropLiteTopic, word[:1], message.PropTags, word)
	}
	synctest.Wait()
}

// A liteConsumer is a client of G.
type liteConsumer struct {
	r         *rig
	req       pop.Request
	displaced []string
}

func (r *rig) liteConsumer(id, names string) *liteConsumer {
	r.t.Helper()
	c := &liteConsumer{r: r, req: pop.Request{Lite: true, ClientID: id, Group: "G", Topic: "T", MaxMessages: 32, Invisible: 10 * time.Second}}
	r.want(c.sync(lite.CompleteAdd, names, nil), nil)
	return c
}

func (c *liteConsumer) sync(action, names string, o *lite.OffsetOption) error {
	sub := &lite.Subscription{Action: action, ClientID: c.req.ClientID, Group: "G", Topic: "T", LiteTopics: strings.Fields(names), Offset: o}
	return c.r.Lite().Subscribe(c.r.t.Context(), sub, func(name string) { c.displaced = append(c.displaced, name) })
}

func (c *liteConsumer) expect(want string) []popwire.Message {
	c.r.t.Helper()
	res, err := c.r.Pop(c.r.t.Context(), c.req)
	res.Loan.Return()
	if got := delivered(res); got != want || err != nil {
		c.r.t.Fatalf("%s popped %.80q, %v, want %.80q", c.req.ClientID, got, err, want)
	}
	return res.Messages
}

func (r *rig) ackLite(messages ...popwire.Message) {
	r.t.Helper()
	for _, m := range messages {
		if err := r.Ack(r.t.Context(), "G", message.LiteQueue("T", m.Lite), m.Handle); err != nil {
			r.t.Errorf("ack: %v", err)
		}
	}
}

func (r *rig) wantLiteTopics(want string) {
	r.t.Helper()
	var got []string
	for _, q := range r.Lite().Of("T") {
		got = append(got, strings.TrimPrefix(q.Topic, message.LiteQueue("T", "")))
	}
	if strings.Join(got, " ") != want {
		r.t.Fatalf("lite topics %v, want %s", got, want)
	}
}

func TestLiteTopicIsBlockedAlone(t *testing.T) {
	withLite(t, "", func(r *rig) {
		r.sendLite("a0 b0 a1 c0 a2")
		c := r.liteConsumer("x", "a b")
		got := c.expect("a0 a1 a2 b0")
		r.ackLite(got[0], got[2], got[3])
		r.sendLite("a3 b1")
		r.ackLite(c.expect("b1")...)
		r.want(r.env.Store.Sync(r.t.Context()), nil)
		r.crash(memfs.LoseUnsynced)
		c = r.liteConsumer("y", "a b")
		c.expect("")
		c.req.Wait = time.Minute
		got = c.expect("a1'")
		must(r.Suspend(r.t.Context(), "G", "%LMQ%$T$a", got[0].Handle, time.Second))
		c.req.Wait = 2 * time.Second
		r.ackLite(c.expect("a1'")...)
		c.expect("a2 a3")
	}, crashable)
}

func TestLiteAttemptIsRepeated(t *testing.T) {
	withLite(t, "", func(r *rig) {
		c := r.liteConsumer("x", "a b")
		c.req.AttemptID, c.req.MaxMessages = "1", 2
		r.sendLite("a0 b0")
		c.expect("a0 b0")
		r.sendLite("a1 a2")
		r.ackLite(c.expect("a0 b0")...)
		c.req.AttemptID, c.req.Expression = "2", "a2"
		c.expect("a2")
	})
}

func TestExclusiveLiteGroup(t *testing.T) {
	for reset, want := range map[string]string{"false": "", "true": "a0 a1"} {
		withLite(t, "lite.sub.model=Exclusive lite.sub.reset.offset.unsubscribe=true lite.sub.reset.offset.exclusive="+reset, func(r *rig) {
			x, y := r.liteConsumer("x", "a"), r.liteConsumer("y", "")
			r.sendLite("a0 a1")
			r.ackLite(x.expect("a0 a1")[0])
			r.want(y.sync(lite.PartialAdd, "a", nil), nil)
			r.want(x.sync(lite.CompleteAdd, "a", nil), nil)
			if !slices.Equal(x.displaced, []string{"a", "a"}) || y.displaced != nil {
				r.t.Errorf("displaced: x from %v, y from %v", x.displaced, y.displaced)
			}
			y.expect(want)
			r.pass(11 * time.Second)
			x.expect("")
			r.want(y.sync(lite.PartialRemove, "a", nil), nil)
			y.expect("")
			r.liteConsumer("z", "a").expect("a0 a1")
		})
	}
}

func TestLiteOffsetOptions(t *testing.T) {
	withLite(t, "", func(r *rig) {
		r.sendLite("a0 a1")
		r.pass(time.Second)
		r.sendLite("a2")
		c := r.liteConsumer("x", "")
		for _, o := range []struct {
			kind  string
			value int64
			want  string
		}{
			{lite.OffsetByPolicy, lite.OffsetPolicyMax, ""},
			{lite.OffsetByTail, 2, "a1 a2"},
			{lite.OffsetByPolicy, lite.OffsetPolicyLast, ""},
			{lite.OffsetByPolicy, lite.OffsetPolicyMin, "a0 a1 a2"},
			{lite.OffsetByTimestamp, r.env.Now(), "a2"},
			{lite.OffsetByNumber, 1, "a1 a2"},
			{lite.OffsetByNumber, 99, ""},
		} {
			r.want(c.sync(lite.PartialAdd, "a", &lite.OffsetOption{Type: o.kind, Value: o.value}), nil)
			c.expect(o.want)
		}
		r.want(c.sync(lite.PartialAdd, "a", &lite.OffsetOption{Type: lite.OffsetByNumber, Value: -1}), ErrInvalid)
		r.want(r.env.Store.Sync(r.t.Context()), nil)
		r.crash(memfs.LoseUnsynced)
		r.sendLite("a3")
		r.liteConsumer("x", "a").expect("a3")
	}, crashable)
}

// No time passes in this test, so a lost wake-up leaves messages undelivered.
func TestLiteConsumersShareTheWorkInOrder(t *testing.T) {
	for _, group := range []string{"", "lite.sub.wildcard=true"} {
		withLite(t, group, func(r *rig) {
			var mu sync.Mutex
			var consumers sync.WaitGroup
			next := make(map[string]message.QueueOffset)
			r.sendLite("a b c")
			r.liteConsumer("dead", "a b c")
			for i := range 4 {
				c := r.liteConsumer(fmt.Sprint(i/2), "a b c")
				c.req.Wait, c.req.MaxMessages = time.Second, 3
				consumers.Go(func() {
					for n, more := 0, true; more; n++ {
						c.req.AttemptID = fmt.Sprint(i, n)
						got := must(r.Pop(r.t.Context(), c.req)).Messages
						mu.Lock()
						for _, m := range got {
							if m.Handle.Offset != next[m.Lite] {
								r.t.Errorf("%s: offset %d, want %d", m.Lite, m.Handle.Offset, next[m.Lite])
							}
							next[m.Lite]++
						}
						mu.Unlock()
						r.ackLite(got...)
						more = len(got) > 0
					}
				})
			}
			r.sendLite(strings.Repeat("a b c a ", 100))
			mu.Lock()
			if got := fmt.Sprint(next); got != "map[a:201 b:101 c:101]" {
				r.t.Errorf("%q: delivered %s", group, got)
			}
			mu.Unlock()
			consumers.Wait()
		})
	}
}

func TestLitePopWaitsForMemory(t *testing.T) {
	memory := base.NewBudget(testBudget)
	withLite(t, "", func(r *rig) {
		large := strings.Repeat("a", 200<<10)
		r.send(large, message.PropLiteTopic, "a")
		r.sendLite("b0")
		c := r.liteConsumer("x", "a b")
		all := memory.Owe(testBudget)
		c.expect("b0")
		c.expect("")
		time.AfterFunc(time.Second, all.Return)
		c.req.Wait = 2 * time.Second
		c.expect(large)
	}, func(o *options) { o.memory = memory })
}

func TestLiteExpiry(t *testing.T) {
	withLite(t, "", func(r *rig) {
		c := r.liteConsumer("x", "a b")
		r.sendLite("a0 a1 b0 c0")
		r.ackLite(c.expect("a0 a1 b0")[:2]...)
		r.want(c.sync(lite.PartialRemove, "b", nil), nil)
		r.pass(50 * time.Second)
		r.sendLite("d0")
		r.wantLiteTopics("a b c d")
		r.pass(21 * time.Second)
		r.wantLiteTopics("b d") // unread, and young
		r.sendLite("a2 a3 a4")
		r.want(r.env.Store.Sync(r.t.Context()), nil)
		left := r.opts.FS.(*memfs.FS).CrashClone(memfs.LoseUnsynced)
		c.expect("a2 a3 a4")
		r.restart(func(o *options) { o.FS = left })
		again := r.liteConsumer("x", "a b c")
		again.expect("a2 a3 a4")
		again.expect("b0'")
		r.pass(5 * time.Minute)
		c.expect("") // the silent client is forgotten
	}, crashable, with("minLiteTTl", "1000", "liteTtlCheckInterval", "10000"))
}

func TestDeletionOfLiteGroupAndParent(t *testing.T) {
	withLite(t, "", func(r *rig) {
		c := r.liteConsumer("x", "a")
		r.sendLite("a0 a1")
		r.ackLite(c.expect("a0 a1")[0])
		r.want(r.DeleteTopic(r.t.Context(), "no/name", "T"), nil)
		r.wantLiteTopics("")
		r.createTopic("T", 1, func(c *remoting.TopicConfig) { c.Attributes = attributes("message.type=LITE") })
		r.sendLite("a2 a3")
		if got := r.bodies("T", 0, 2); !slices.Equal(got, []string{"a2", "a3"}) { // the parent continues its offsets
			r.t.Errorf("T has %q", got)
		}
		c.expect("a2 a3")
		r.want(r.DeleteGroup("G", false), nil)
		_, pairs := r.lites.Len()
		if left := r.env.Offsets.Topics("G"); left != nil || pairs != 0 {
			r.t.Errorf("offsets in %v, %d subscriptions", left, pairs)
		}
	})
}

func TestSendLimitsTheNameOfALiteTopic(t *testing.T) {
	withLite(t, "", func(r *rig) {
		send := func(n int) error {
			return errOf(r.Send(r.t.Context(), request("T", "m", message.PropLiteTopic, strings.Repeat("x", n))))
		}
		r.want(send(65), ErrInvalid)
		r.want(send(64), nil)
	})
}

func TestLiteRefusals(t *testing.T) {
	withLite(t, "", func(r *rig) {
		send := func(name string) error {
			_, err := r.Send(r.t.Context(), request("T", "m", message.PropLiteTopic, name))
			return err
		}
		r.sendLite("a0 a1")
		r.want(send("b"), ErrTooManyLMQs)
		r.want(send("a,%LMQ%other"), ErrInvalid)
		c := r.liteConsumer("x", "b c")
		r.want(c.sync(lite.PartialAdd, "a", nil), lite.ErrTooManySubscriptions)
		r.want(c.sync("ADD", "a", nil), ErrInvalid)
		c.expect("")
		r.want(c.sync(lite.CompleteAdd, "a b", nil), nil)
		r.want(r.SetReadable("G", "T", false), nil)
		_, err := r.Pull(r.t.Context(), pullOf("%LMQ%$T$a"), nil)
		r.want(err, ErrTopicDenied)
		r.restart(func(o *options) { o.LightQueues = false })
		wantRefusal(r.t, send("a"), ErrForbidden, "enableMultiDispatch")
	}, with("enableLmqQuota", "true", "maxLmqConsumeQueueNum", "1", "maxLiteSubscriptionCount", "2"))
}

func TestResetOfALiteGroup(t *testing.T) {
	withLite(t, "", func(r *rig) {
		c := r.liteConsumer("c", "a")
		r.sendLite("a1")
		r.ackLite(c.expect("a1")...)
		c.expect("")
		_, _, err := r.ResetOffsets(offsets.ResetRequest{Group: "G", Topic: "T", QueueID: -1})
		wantRefusal(t, err, ErrInvalid, "lite topics")
		r.reset(offsets.ResetRequest{Group: "G", Topic: message.LiteQueue("T", "a")})
		c.expect("a1")
	})
}
