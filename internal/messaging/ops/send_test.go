package ops

import (
	"maps"
	"math"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// TestSendRefused: what a send is rejected for, and that nothing is stored then.
func TestSendRefused(t *testing.T) {
	r := startRig(t, largeLog)
	r.createTopic("T", 2)
	r.createTopic("ReadOnly", 1, func(h *remoting.TopicConfig) { h.Perm = remoting.PermRead })
	r.createTopic("NoQueues", 0)
	r.createTopic("Template", 3, func(h *remoting.TopicConfig) { h.Perm = 7 })
	long := strings.Repeat("x", message.MaxPropertiesSize)
	for _, c := range []struct {
		name   string
		change func(*SendRequest)
		body   []byte
		config []string
		kind   error
		text   string
	}{
		{name: "queue id beyond", change: func(h *SendRequest) { h.Message.QueueID = 2 }, kind: ErrInvalid, text: "request queueId[2] is illegal"},
		{name: "largest queue id", change: func(h *SendRequest) { h.Message.QueueID = math.MaxInt32 }, kind: ErrInvalid},
		{name: "no queues", change: func(h *SendRequest) { h.Message.Topic = "NoQueues" }, kind: ErrInvalid},
		{name: "no queues, any", change: func(h *SendRequest) { h.Message.Topic, h.Message.QueueID = "NoQueues", -1 }, kind: ErrInvalid},
		{name: "body above the bound", body: make([]byte, 4<<20+1), kind: NotStored(store.MessageIllegal)},
		{name: "properties above the bound", change: func(h *SendRequest) { h.Message.Properties = message.Properties("k\x01" + long) }, kind: NotStored(store.PropertiesSizeExceeded)},
		{name: "properties above with ours", change: func(h *SendRequest) { h.Message.Properties = message.Properties("k\x01" + long[3:]) }, kind: NotStored(store.PropertiesSizeExceeded)},
		{name: "delay that is no number", change: func(h *SendRequest) { h.Message.Properties = "DELAY\x01soon\x02" }, kind: NotStored(store.MessageIllegal)},
		{name: "timer", change: func(h *SendRequest) { h.Message.Properties = "TIMER_DELAY_SEC\x01259201\x02" }, kind: ErrIllegalTimer, text: "max delay 259200000ms"},
		{name: "inner batch to an ordinary topic", change: func(h *SendRequest) { h.Message.SysFlag = 0x80 }, kind: NotStored(store.MessageIllegal)},
		{name: "read-only topic", change: func(h *SendRequest) { h.Message.Topic = "ReadOnly" }, kind: ErrForbidden, text: "the topic[ReadOnly] sending message is forbidden"},
		{name: "read-only broker", config: []string{"brokerPermission", "4"}, kind: ErrForbidden, text: "the broker[127.0.0.1] sending message is forbidden"},
		{name: "schedule topic", change: func(h *SendRequest) { h.Message.Topic = message.ScheduleTopic }, kind: ErrForbidden, text: "is forbidden."},
		{name: "half topic", change: func(h *SendRequest) { h.Message.Topic = message.HalfTopic }, kind: ErrForbidden},
		{name: "topic of lost transactions", change: func(h *SendRequest) { h.Message.Topic = metadata.TransCheckMaxTimeTopic }, kind: ErrForbidden},
		{name: "no template", change: func(h *SendRequest) { h.Message.Topic, h.Template = "New", "nope" }, kind: ErrNoTopic, text: "topic[New] not exist, apply first please!"},
		{name: "template that is none", change: func(h *SendRequest) { h.Message.Topic, h.Template = "New", "T" }, kind: ErrNoTopic},
		{name: "not made by themselves", change: func(h *SendRequest) { h.Message.Topic = "New" },
			config: []string{"autoCreateTopicEnable", "false"}, kind: ErrNoTopic},
		{name: "name with a dot", change: func(h *SendRequest) { h.Message.Topic = "a.b" }, kind: ErrInvalid, text: "contains illegal characters"},
		{name: "name with a separator", change: func(h *SendRequest) { h.Message.Topic = "../T" }, kind: ErrInvalid},
		{name: "name with NUL", change: func(h *SendRequest) { h.Message.Topic = "T\x00" }, kind: ErrInvalid},
		{name: "no name", change: func(h *SendRequest) { h.Message.Topic = "" }, kind: ErrInvalid, text: "blank"},
		{name: "long name", change: func(h *SendRequest) { h.Message.Topic = strings.Repeat("x", 128) }, kind: ErrInvalid, text: "longer"},
		{name: "retry topic of a group that may not be made", change: func(h *SendRequest) { h.Message.Topic = "%RETRY%new" },
			config: []string{"autoCreateSubscriptionGroup", "false"}, kind: ErrNoGroup},
		{name: "retry topic of nobody", change: func(h *SendRequest) { h.Message.Topic = "%RETRY%" }, kind: ErrNoGroup},
		{name: "transactions rejected", change: func(h *SendRequest) { h.Message.Properties = "TRAN_MSG\x01true\x02" },
			config: []string{"rejectTransactionMessage", "true"}, kind: ErrForbidden, text: "transaction message is forbidden"},
	} {
		t.Run(c.name, func(t *testing.T) {
			defer r.set(c.config...)()
			topics := r.env.Topics.Len()
			_, before := r.env.Store.Range()
			h := sendOf("T", 0, "m")
			if c.change != nil {
				c.change(h)
			}
			if c.body != nil {
				h.Message.Body = c.body
			}
			wantRefusal(t, errOf(r.Send(t.Context(), h)), c.kind, c.text)
			if _, after := r.env.Store.Range(); after != before {
				t.Error("something was stored")
			}
			if r.env.Topics.Len() != topics {
				t.Error("a topic was made")
			}
		})
	}
}

// TestSendToAnyQueue: a negative queue id is any queue to write to.
func TestSendToAnyQueue(t *testing.T) {
	r := startRig(t)
	r.createTopic("T", 4, func(h *remoting.TopicConfig) { h.WriteQueueNums = 2 })
	seen := make(map[int32]bool)
	for range 64 {
		seen[r.sendTo("T", -1, "m").QueueID] = true
	}
	if !maps.Equal(seen, map[int32]bool{0: true, 1: true}) {
		t.Errorf("queues %v, want 0 and 1", seen)
	}
	r.sendTo("T", 3, "m") // older clients may know of more queues than there are to write to
}

// TestTopicFromSend: a topic that the first send to it makes.
func TestTopicFromSend(t *testing.T) {
	r := startRig(t)
	r.createTopic("Mine", 3, func(h *remoting.TopicConfig) { h.Perm = 7 })
	for _, c := range []struct {
		name, template string
		wish           int32
		unit           bool
		queues, flag   int32
	}{
		{"few", "TBW102", 4, false, 4, 0},
		{"many", "TBW102", 100, false, 8, 0},
		{"negative", "TBW102", -5, false, 1, 0},
		{"unit", "TBW102", 4, true, 4, metadata.TopicFlagUnit},
		{"own", "Mine", 16, false, 3, 0},
		{"%RETRY%G", "TBW102", 4, true, 1, metadata.TopicFlagUnitSub},
	} {
		h := sendOf(c.name, 0, "m")
		h.Template, h.Queues, h.UnitMode = c.template, c.wish, c.unit
		r.put(h)
		topic, ok := r.env.Topics.Get(c.name)
		if !ok || topic.ReadQueueNums != c.queues || topic.WriteQueueNums != c.queues || topic.Perm != 6 || topic.TopicSysFlag != c.flag {
			t.Errorf("%s: %+v, want %+v", c.name, topic, c)
		}
	}
	// The topic is on disk before its message is answered.
	r.put(sendOf("Saved", 0, "m"))
	if !strings.Contains(string(must(vfs.ReadFile(r.opts.FS, "/store/config/topics.json", 1<<20))), `"Saved"`) {
		t.Error("the topic was not saved")
	}
}

func TestSendPriority(t *testing.T) {
	r := startRig(t)
	r.createTopic("T", 4, func(h *remoting.TopicConfig) { h.ReadQueueNums = 8 })
	for _, c := range []struct {
		priority string
		other    []string
		queue    int32
	}{
		{"0", nil, 0}, {"2", nil, 2}, {"4", nil, 3}, {"2147483647", nil, 3},
		{"-1", nil, 1}, {"high", nil, 1}, {"2147483648", nil, 1},
		{"2", []string{message.PropShardingKey, "k"}, 1},
		{"2", []string{message.PropDelay, "1"}, 1},
		{"2", []string{message.PropTransactionPrepared, "true"}, 1},
	} {
		resp := r.sendTo("T", 1, "m", append(c.other, message.PropPriority, c.priority)...)
		m, err := r.env.Store.MessageAt(resp.Stored.PhysicalOffset)
		if err != nil {
			t.Fatal(err)
		}
		_, kept := m.Properties.Get(message.PropPriority)
		if resp.QueueID != c.queue || m.Topic == "T" && m.QueueID != c.queue || kept != (c.other == nil) {
			t.Errorf("%+v: answered queue %d, stored in %s/%d, priority kept: %v", c, resp.QueueID, m.Topic, m.QueueID, kept)
		}
	}
}
