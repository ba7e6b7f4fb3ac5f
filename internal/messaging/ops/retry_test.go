package ops

import (
	"math"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// sendBackOf is the request for the message with an offset id.
func sendBackOf(id, group string) SendBackRequest {
	_, at, err := message.ParseOffsetID(id)
	return SendBackRequest{Group: group, At: must(at, err), MaxRetries: -1}
}

func (r *rig) sendBack(id, group string, change ...func(*SendBackRequest)) {
	r.t.Helper()
	req := sendBackOf(id, group)
	for _, f := range change {
		f(&req)
	}
	r.want(r.SendBack(r.t.Context(), req), nil)
}

// TestRetry: a message that is sent back comes again and again, and in the end
// goes to the dead letters: with the default it is tried 17 times.
func TestRetry(t *testing.T) {
	for _, c := range []struct {
		name  string
		group func(*remoting.GroupConfig)
		max   int32 // of the request; -1: none
		want  int   // times that it comes again
	}{
		{name: "default", max: -1, want: 16},
		{name: "of the group", group: func(g *remoting.GroupConfig) { g.RetryMaxTimes = 3 }, max: -1, want: 3},
		{name: "of the request", max: 2, want: 2},
		{name: "never", max: 0, want: 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := startRig(t, forDays, func(o *options) { o.DelayLevels = message.DefaultDelayLevels })
				r.createTopic("T", 1)
				if c.group != nil {
					r.updateGroup("G", c.group)
				}
				id := r.sendTo("T", 0, "m", "KEYS", "k").Stored.MsgID()
				first := id
				var waited time.Duration
				for i := 0; ; i++ {
					start := time.Now()
					r.sendBack(id, "G", func(h *SendBackRequest) { h.MaxRetries = c.max })
					if i == c.want {
						break
					}
					pull := pullAt("%RETRY%G", 0, message.QueueOffset(i))
					pull.Wait = MaxHold
					var res PullResult
					for res.Status != PullFound {
						res = r.pull(pull)
					}
					m := records(res.Records)[0]
					waited += time.Since(start)
					id = m.MsgID()
					want := map[string]string{"RETRY_TOPIC": "T", "ORIGIN_MESSAGE_ID": first, "DELAY": strconv.Itoa(3 + i), "KEYS": "k", "REAL_TOPIC": "%RETRY%G", "REAL_QID": "0", "WAIT": "false"}
					for name, v := range want {
						if got, _ := m.Properties.Get(name); got != v {
							t.Fatalf("try %d: property %s=%q, want %q", i, name, got, v)
						}
					}
					if m.ReconsumeTimes != int32(i+1) || string(m.Body) != "m" || m.BornTimestamp != bornAt {
						t.Fatalf("try %d: %+v", i, m)
					}
				}
				dead := r.last("%DLQ%G", 0)
				delay, _ := dead.Properties.Get("DELAY")
				if dead.ReconsumeTimes != int32(c.want+1) || delay != "0" {
					t.Errorf("dead letter %+v", dead)
				}
				if topic, _ := r.env.Topics.Get("%DLQ%G"); topic.ReadQueueNums != 1 || topic.Perm != 6 {
					t.Errorf("topic of dead letters %+v", topic)
				}
				// 10 s, 30 s, 1 to 10, 20, 30 min, 1, 2 h
				if want := 10*time.Second + 30*time.Second + 55*time.Minute + 50*time.Minute + 3*time.Hour; c.want == 16 && (waited < want || waited > want+time.Second) {
					t.Errorf("all tries took %v, want %v", waited, want)
				}
			})
		})
	}
}

// awaitRetry returns the retry at an offset of %RETRY%G, which must come after delay.
func (r *rig) awaitRetry(offset message.QueueOffset, delay time.Duration) message.Ext {
	r.t.Helper()
	r.pass(delay - 100*time.Millisecond)
	_, before := r.QueueRange("%RETRY%G", 0)
	r.pass(200 * time.Millisecond)
	if _, after := r.QueueRange("%RETRY%G", 0); before != offset || after != offset+1 {
		r.t.Fatalf("%d retries just before %v and %d just after, want %d and one more", before, delay, after, offset)
	}
	return r.last("%RETRY%G", 0)
}

func TestRetryPolicyGovernsRetries(t *testing.T) {
	const list, ms = `{"type":"CUSTOMIZED","customizedRetryPolicy":{"next":[2500,5000,7000]}}`, time.Millisecond
	for name, c := range map[string]struct {
		policy   string
		level    int32
		settings []string
		bySend   bool
		want     []time.Duration
	}{
		"list":           {policy: list, want: []time.Duration{2500 * ms, 5000 * ms, 7000 * ms, 7000 * ms}},
		"exponential":    {policy: `{"type":"EXPONENTIAL","exponentialRetryPolicy":{"initial":700,"max":2000}}`, want: []time.Duration{700 * ms, 1400 * ms, 2000 * ms}},
		"never set":      {policy: metadata.DefaultRetryPolicy, want: []time.Duration{10 * time.Second, 30 * time.Second}},
		"level as asked": {policy: list, level: 1, want: []time.Duration{time.Second}},
		"without timers": {policy: list, settings: []string{"timerWheelEnable", "false"}, want: []time.Duration{1000 * ms, 5000 * ms, 5000 * ms}},
		"sent by client": {policy: list, bySend: true, want: []time.Duration{2500 * ms, 5000 * ms, 7000 * ms}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := startRig(t, func(o *options) { o.Timers, o.DelayLevels = true, message.DefaultDelayLevels })
				r.set(c.settings...)
				r.createTopic("T", 1)
				r.updateGroup("G", func(g *remoting.GroupConfig) {
					g.RetryPolicy, g.RetryMaxTimes = remoting.RawJSON(c.policy), int32(len(c.want))
				})
				// On a timer, this property would make a cancellation of the retry.
				id := r.sendTo("T", 0, "m", "TIMER_DEL_UNIQKEY", "other").Stored.MsgID()
				for i, delay := range c.want {
					if c.bySend {
						h := sendOf("%RETRY%G", 0, "m", "DELAY", strconv.Itoa(3+i), "RETRY_TOPIC", "T")
						h.Message.ReconsumeTimes, h.MaxRetries = int32(i+1), -1
						r.put(h)
					} else {
						r.sendBack(id, "G", func(h *SendBackRequest) { h.DelayLevel = c.level })
					}
					m := r.awaitRetry(message.QueueOffset(i), delay)
					if p := m.Properties.Map(); m.ReconsumeTimes != int32(i+1) || p["RETRY_TOPIC"] != "T" || p["TIMER_OF_RETRY"] != "" {
						t.Fatalf("retry %d: %+v", i, m)
					}
					id = m.MsgID()
				}
				r.sendBack(id, "G")
				r.wantVisible("%DLQ%G", "m")
			})
		})
	}
}

// A message that a Java broker's timer has delivered keeps its TIMER_*
// properties. They do not stop a retry or a dead letter.
func TestRetryOfElapsedTimer(t *testing.T) {
	r := startRig(t)
	r.createTopic("T", 1)
	for i, props := range [][]string{
		{"TIMER_DELIVER_MS", "1001", "TIMER_OUT_MS", "1000", "REAL_TOPIC", "T", "REAL_QID", "0"},
		{"TIMER_DELIVER_MS", "1000"},
		{"TIMER_DELAY_SEC", "0"},
	} {
		group := "G" + strconv.Itoa(i)
		id := r.sendTo("T", 0, "m", props...).Stored.MsgID()
		r.sendBack(id, group, func(h *SendBackRequest) { h.DelayLevel = -1 })
		r.sendTo("%RETRY%"+group, 0, "m", props...)
		exhausted := sendOf("%RETRY%"+group, 0, "m", append(props, "DELAY", "3")...)
		exhausted.Message.ReconsumeTimes = 17
		r.put(exhausted)
		for topic, want := range map[string]int{"T": i, "%RETRY%" + group: 0, "%DLQ%" + group: 1} {
			if m := r.last(topic, 0); int(m.QueueOffset) != want || m.Properties.Map()[props[0]] != props[1] {
				t.Errorf("%q: the last message of %s is %+v, want offset %d", props, topic, m, want)
			}
		}
	}
	r.want(errOf(r.Send(t.Context(), sendOf("T", 0, "m", "TIMER_DELAY_SEC", "soon"))), ErrIllegalMessage)
}

func TestSendBackWaitsForTheSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, func(o *options) { o.Flush = store.FlushSync })
		r.createTopic("T", 1)
		r.sendBack(r.sendTo("T", 0, "m").Stored.MsgID(), "G", func(*SendBackRequest) {})
		if _, end := r.env.Store.Range(); r.env.Store.Stats().FlushedOffset < end {
			t.Error("the copy is not synced, so a power cut would lose the message")
		}
	})
}

// TestSendBack: special wishes and what is rejected.
func TestSendBack(t *testing.T) {
	r := startRig(t)
	r.createTopic("T", 1)
	id := r.sendTo("T", 0, "m").Stored.MsgID()
	_, queued := r.env.Store.Range()
	r.updateGroup("NoRetry", func(g *remoting.GroupConfig) { g.RetryQueueNums = 0 })
	r.updateGroup("Many", func(g *remoting.GroupConfig) { g.RetryQueueNums = 3 })

	t.Run("straight to the dead letters", func(t *testing.T) {
		for _, level := range []int32{-1, math.MinInt32} {
			r.sendBack(id, "G1", func(h *SendBackRequest) { h.DelayLevel = level })
			if m := r.last("%DLQ%G1", 0); m.ReconsumeTimes != 1 {
				t.Errorf("level %d: %+v", level, m)
			}
		}
	})
	t.Run("level as asked", func(t *testing.T) {
		for level, want := range map[int32]int32{5: 5, math.MaxInt32: 18} {
			r.sendBack(id, "G2", func(h *SendBackRequest) { h.DelayLevel = level })
			m := r.last(message.ScheduleTopic, want-1)
			if topic, _ := m.Properties.Get(message.PropRealTopic); topic != "%RETRY%G2" {
				t.Errorf("level %d: %+v", level, m)
			}
		}
	})
	t.Run("several queues", func(t *testing.T) {
		r.sendBack(id, "Many", func(h *SendBackRequest) { h.UnitMode = true })
		if topic, _ := r.env.Topics.Get("%RETRY%Many"); topic.ReadQueueNums != 3 || topic.TopicSysFlag != metadata.TopicFlagUnitSub {
			t.Errorf("retry topic %+v", topic)
		}
	})
	t.Run("group without retries", func(t *testing.T) {
		_, before := r.env.Store.Range()
		r.sendBack(id, "NoRetry")
		if _, after := r.env.Store.Range(); after != before {
			t.Error("something was stored")
		}
	})
	t.Run("a message that came from a transaction", func(t *testing.T) {
		props := message.NewProperties("TRAN_MSG", "true", "REAL_TOPIC", "elsewhere")
		res, err := r.env.Store.Put(t.Context(), &message.Message{Topic: "T", Body: []byte("tx"), SysFlag: 8, Properties: props, PreparedTransactionOffset: 17})
		if err != nil {
			t.Fatal(err)
		}
		r.sendBack(res.MsgID(), "G4", func(h *SendBackRequest) { h.DelayLevel = -1 })
		m := r.last("%DLQ%G4", 0)
		if m.SysFlag.Transaction() != 0 || m.PreparedTransactionOffset != 0 {
			t.Errorf("dead letter %+v", m)
		}
		if real, _ := m.Properties.Get("REAL_TOPIC"); real != "" {
			t.Errorf("it names the topic %q", real)
		}
	})
	for _, c := range []struct {
		name   string
		change func(*SendBackRequest)
		config []string
		kind   error
	}{
		{"no such message", func(h *SendBackRequest) { h.At = queued + 1<<30 }, nil, ErrNoMessage},
		{"inside a message", func(h *SendBackRequest) { h.At++ }, nil, ErrNoMessage},
		{"negative", func(h *SendBackRequest) { h.At = -1 }, nil, ErrNoMessage},
		{"smallest", func(h *SendBackRequest) { h.At = math.MinInt64 }, nil, ErrNoMessage},
		{"largest", func(h *SendBackRequest) { h.At = math.MaxInt64 }, nil, ErrNoMessage},
		{"group that may not be made", func(h *SendBackRequest) { h.Group = "G6" }, []string{"autoCreateSubscriptionGroup", "false"}, ErrNoGroup},
		{"bad group", func(h *SendBackRequest) { h.Group = "a/b" }, nil, ErrNoGroup},
		{"read-only broker", nil, []string{"brokerPermission", "4"}, ErrForbidden},
	} {
		t.Run(c.name, func(t *testing.T) {
			defer r.set(c.config...)()
			h := sendBackOf(id, "G5")
			if c.change != nil {
				c.change(&h)
			}
			wantRefusal(t, r.SendBack(t.Context(), h), c.kind, "")
		})
	}
}

// TestSendToRetryTopic: what consumers send to their retry topic themselves goes
// to the dead letters after too many tries, or when they consume in order.
func TestSendToRetryTopic(t *testing.T) {
	synctest.Test(t, testSendToRetryTopic)
}

func testSendToRetryTopic(t *testing.T) {
	r := startRig(t)
	send := func(group string, times, most int32, props ...string) {
		t.Helper()
		h := sendOf("%RETRY%"+group, 0, "m", props...)
		h.Message.ReconsumeTimes, h.MaxRetries = times, most
		r.put(h)
		r.dispatched()
	}
	count := func(topic string) int64 {
		_, end := r.QueueRange(topic, 0)
		return int64(end)
	}
	send("G", 3, 3, "DELAY", "2")
	if n := count("%DLQ%G"); n != 0 {
		t.Errorf("%d dead letters; only more than the maximum are", n)
	}
	time.Sleep(2 * time.Second)
	synctest.Wait()
	if n := count("%RETRY%G"); n != 1 {
		t.Errorf("%d retries, want 1", n)
	}
	send("G", 4, 3, "DELAY", "2")
	if n := count("%DLQ%G"); n != 1 {
		t.Errorf("%d dead letters, want 1", n)
	}
	send("G", 16, -1)
	send("G", 17, -1) // the group's own maximum
	if n := count("%DLQ%G"); n != 2 {
		t.Errorf("%d dead letters, want 2", n)
	}
	// A dead letter that carries TRAN_MSG starts no transaction.
	send("G", 17, 3, "TRAN_MSG", "true", "PGROUP", "PG")
	if n := count("%DLQ%G"); n != 3 {
		t.Errorf("%d dead letters, want 3", n)
	}
	if n := r.Transactions().Stats().Open; n != 0 {
		t.Errorf("%d transactions are open", n)
	}

	// Consumption in order: the consumer that holds the queue gives up.
	lock := remoting.LockBatch{ConsumerGroup: "O", ClientID: "c", Queues: []remoting.MessageQueue{{Topic: "T", BrokerName: "broker-a"}}}
	must(r.env.Clients.Locks.TryLock(&lock))
	send("O", 1, math.MaxInt32, "DELAY", "3")
	if n := count("%DLQ%O"); n != 1 {
		t.Errorf("%d dead letters of the group that holds a lock, want 1", n)
	}
	if m := r.last("%DLQ%O", 0); m.ReconsumeTimes != 1 {
		t.Errorf("dead letter %+v", m)
	}
	r.want(r.env.Clients.Locks.Unlock(&lock), nil)
	send("O", 1, math.MaxInt32)
	if n := count("%DLQ%O"); n != 1 {
		t.Errorf("%d dead letters without a lock, want 1", n)
	}
}

// A client sets the system flag of a half message whenever it finds TRAN_MSG, also on
// the retry of a committed message that it sends itself.
func TestRetryWithFlagOfHalfMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		for topic, times := range map[string]int32{"%RETRY%G": 1, "%DLQ%G": 17} {
			h := sendOf("%RETRY%G", 0, "m", "TRAN_MSG", "true", "PGROUP", "PG", "DELAY", "1")
			h.Message.SysFlag, h.Message.ReconsumeTimes = message.SysFlag(message.TxPrepared), times
			r.put(h)
			time.Sleep(2 * time.Second)
			r.wantVisible(topic, "m")
		}
	})
}

// The count of tries comes from the producer, and no checksum covers it. A negative one
// must not make a message come again without delay and without end.
func TestRetryWithCountOutOfRange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, forDays, func(o *options) { o.DelayLevels = message.DefaultDelayLevels })
		r.createTopic("T", 1)
		fail := func(times int32) {
			h := sendOf("T", 0, "m")
			h.Message.ReconsumeTimes = times
			r.sendBack(r.put(h).Stored.MsgID(), "G")
		}
		fail(math.MinInt32)
		r.wantVisible("%RETRY%G")
		time.Sleep(11 * time.Second)
		if m := r.last("%RETRY%G", 0); m.ReconsumeTimes != 1 {
			t.Errorf("the retry counts %d tries, want 1", m.ReconsumeTimes)
		}
		fail(math.MaxInt32)
		if m := r.last("%DLQ%G", 0); m.ReconsumeTimes != math.MaxInt32 {
			t.Errorf("the dead letter counts %d tries", m.ReconsumeTimes)
		}
	})
}

// A delivered message has its delay level, and no copy of it may wait for that level again.
func TestCopiesOfDelayedMessageAreNotDelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.createTopic("T", 1)
		r.sendTo("T", 0, "m", "DELAY", "2")
		r.pass(2 * time.Second)
		m := r.last("T", 0)
		if level, _ := m.DelayLevel(); level != 2 {
			t.Errorf("delivered with level %d, want 2", level)
		}

		r.want(r.SendBack(t.Context(), SendBackRequest{Group: "Pulls", At: m.PhysicalOffset, DelayLevel: -1}), nil)
		r.wantBodies("%DLQ%Pulls", "m")

		r.want(r.DeadLetter(t.Context(), popwire.Failure{}, "Pops", "T", must(r.Pop(t.Context(), popOf("Pops", "T"))).Messages[0].Handle), nil)
		r.wantBodies("%DLQ%Pops", "m")

		req := popOf("G", "T")
		req.Invisible = time.Second
		must(r.Pop(t.Context(), req))
		r.pass(2 * time.Second)
		r.wantBodies("%RETRY%G_T", "m")

		if _, end := r.QueueRange(message.ScheduleTopic, 1); end != 1 {
			t.Errorf("%d messages have waited for level 2, want 1", end)
		}
	})
}
