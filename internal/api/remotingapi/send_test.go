package remotingapi_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/broker"
	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// sendV1 is the same header under the names of code 10.
func sendV1(h *remoting.SendMessageRequestV2) *remoting.SendMessageRequest {
	return &h.SendMessageRequest
}

// TestSend: what a sent message looks like, and its answer.
func TestSend(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*remoting.SendMessageRequestV2)
		body   string
		want   func(m *message.Ext) error
	}{
		{name: "plain"},
		{name: "as it was sent", body: "\x78\x9c not really zlib", change: func(h *remoting.SendMessageRequestV2) {
			h.SysFlag, h.Flag = 1|0x300, -7
		}, want: func(m *message.Ext) error {
			if m.SysFlag != 0x301 || m.Flag != -7 || string(m.Body) != "\x78\x9c not really zlib" {
				return fmt.Errorf("sysFlag %#x flag %d body %q", m.SysFlag, m.Flag, m.Body)
			}
			return nil
		}},
		{name: "properties are kept", change: func(h *remoting.SendMessageRequestV2) {
			h.Properties = "KEYS\x01a b\x02UNIQ_KEY\x01mine\x02CLUSTER\x01other\x02POP_CK\x01x\x02own\x01v"
		}, want: func(m *message.Ext) error {
			want := map[string]string{"KEYS": "a b", "UNIQ_KEY": "mine", "CLUSTER": "DefaultCluster", "MSG_REGION": "DefaultRegion", "TRACE_ON": "true", "own": "v"}
			if got := m.Properties.Delete(message.PropCRC32).Map(); !maps.Equal(got, want) {
				return fmt.Errorf("properties %v, want %v", got, want)
			}
			return nil
		}},
		{name: "malformed properties", change: func(h *remoting.SendMessageRequestV2) { h.Properties = "\x01\x02\x02no value" },
			want: func(m *message.Ext) error {
				if m.UniqKey() == "" || !strings.HasPrefix(string(m.Properties), "\x01\x02\x02no value\x02") {
					return fmt.Errorf("properties %q", m.Properties)
				}
				return nil
			}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := startRig(t)
				r.CreateTopic("T", 2)
				if c.body == "" {
					c.body = "body"
				}
				for code, header := range map[int32]func(*remoting.SendMessageRequestV2) remoting.Header{
					remoting.ReqSendMessageV2: func(h *remoting.SendMessageRequestV2) remoting.Header { return h },
					remoting.ReqSendMessage:   func(h *remoting.SendMessageRequestV2) remoting.Header { return sendV1(h) },
				} {
					h := SendHeader("T", 1)
					if c.change != nil {
						c.change(h)
					}
					resp := r.OK(code, header(h), []byte(c.body))
					got := Decode(t, resp, new(remoting.SendMessageResponse))
					if got.MsgRegion != "DefaultRegion" || got.TraceOn != "true" || got.QueueID != 1 {
						t.Errorf("answer %+v", got)
					}
					_, at, err := message.ParseOffsetID(got.MsgID)
					if err != nil {
						t.Fatal(err)
					}
					m, err := r.b.Store.MessageAt(at)
					if err != nil {
						t.Fatal(err)
					}
					if m.Topic != "T" || m.QueueID != 1 || int64(m.QueueOffset) != got.QueueOffset || m.BornTimestamp != h.BornTimestamp ||
						m.StoreHost != r.b.StoreHost || got.TransactionID != m.UniqKey() || len(m.UniqKey()) < 4 {
						t.Errorf("stored %+v, answer %+v", m, got)
					}
					if c.want != nil {
						if err := c.want(&m); err != nil {
							t.Error(err)
						}
					}
				}
			})
		})
	}
}

// TestSendRefused: the code, remark and fields for each kind of rejection.
func TestSendRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, largeLog)
		r.CreateTopic("T", 2)
		r.CreateTopic("ReadOnly", 1, func(h *remoting.CreateTopicRequest) { h.Perm = remoting.PermRead })
		long := strings.Repeat("x", message.MaxPropertiesSize)
		for _, c := range []struct {
			name   string
			change func(*remoting.SendMessageRequestV2)
			body   []byte
			config map[string]string
			code   int32
			remark string
		}{
			{name: "queue id beyond", change: func(h *remoting.SendMessageRequestV2) { h.QueueID = 2 }, code: remoting.CodeInvalidParameter, remark: "request queueId[2] is illegal"},
			{name: "body above the bound", body: make([]byte, 4<<20+1), code: remoting.CodeMessageIllegal, remark: "the message is illegal"},
			{name: "properties above the bound", change: func(h *remoting.SendMessageRequestV2) { h.Properties = "k\x01" + long }, code: remoting.CodeMessageIllegal, remark: "32k"},
			{name: "timer", change: func(h *remoting.SendMessageRequestV2) { h.Properties = "TIMER_DELAY_SEC\x01259201\x02" }, code: remoting.CodeMessageIllegal, remark: "max delay 259200000ms"},
			{name: "inner batch to an ordinary topic", change: func(h *remoting.SendMessageRequestV2) { h.SysFlag = 0x80 }, code: remoting.CodeMessageIllegal},
			{name: "read-only topic", change: func(h *remoting.SendMessageRequestV2) { h.Topic = "ReadOnly" }, code: remoting.CodeNoPermission, remark: "the topic[ReadOnly] sending message is forbidden"},
			{name: "no template", change: func(h *remoting.SendMessageRequestV2) { h.Topic, h.DefaultTopic = "New", "nope" }, code: remoting.CodeTopicNotExist, remark: "topic[New] not exist, apply first please!"},
			{name: "retry topic of a group that may not be made", change: func(h *remoting.SendMessageRequestV2) { h.Topic = "%RETRY%new" },
				config: map[string]string{"autoCreateSubscriptionGroup": "false"}, code: remoting.CodeSubscriptionGroupNotExist},
		} {
			undo := r.configure(c.config)
			topics := r.b.Topics.Len()
			_, before := r.b.Store.Range()
			h := SendHeader("T", 0)
			if c.change != nil {
				c.change(h)
			}
			if c.body == nil {
				c.body = []byte("body")
			}
			resp := r.Call(remoting.ReqSendMessageV2, h, c.body)
			undo()
			if resp.Code != c.code || !strings.Contains(resp.Remark, c.remark) {
				t.Errorf("%s: answer %v, want %s %q", c.name, resp, remoting.ResponseName(c.code), c.remark)
			}
			if got := fieldNames(resp.Ext); !slices.Equal(got, []string{"MSG_REGION", "TRACE_ON"}) {
				t.Errorf("%s: fields %v: Java looks at those of every answer", c.name, got)
			}
			if _, after := r.b.Store.Range(); after != before {
				t.Errorf("%s: something was stored", c.name)
			}
			if r.b.Topics.Len() != topics {
				t.Errorf("%s: a topic was made", c.name)
			}
		}
		// A missing field is an answer of its own.
		resp := r.Call(remoting.ReqSendMessageV2, &remoting.TopicRequest{Topic: "T"}, []byte("m"))
		if resp.Code != remoting.CodeSystemError || resp.Remark != "ext field b is missing" {
			t.Errorf("without fields: %v", resp)
		}
	})
}

// TestSendOneway: a message without an answer arrives, and an error is silent.
func TestSendOneway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 1)
		for i, topic := range []string{"T", "a.b", "T"} {
			req := remoting.NewRequest(remoting.ReqSendMessageV2, SendHeader(topic, 0))
			req.Body = []byte(fmt.Sprint("m", i))
			if err := r.Client.InvokeOneway(t.Context(), "broker", req); err != nil {
				t.Fatal(err)
			}
		}
		WaitFor(t, func() bool { return r.b.Store.Stats().Puts == 2 })
		r.dispatched()
		got := r.Bodies("T", 0, 0)
		if slices.Sort(got); !slices.Equal(got, []string{"m0", "m2"}) {
			t.Errorf("got %q", got)
		}
	})
}

// TestInline: the goroutine that reads a connection handles only sends for which
// it need not wait.
func TestInline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, flush := range []store.FlushMode{store.FlushAsync, store.FlushSync} {
			r := startRig(t, func(o *broker.Options) { o.Store.Flush = flush })
			r.CreateTopic("T", 1)
			for _, c := range []struct {
				code  int32
				topic string
				want  bool
			}{
				{remoting.ReqSendMessage, "T", true},
				{remoting.ReqSendMessageV2, "T", true},
				{remoting.ReqSendBatchMessage, "T", true},
				{remoting.ReqSendMessageV2, "New", false}, // is made, saved and told to name servers
				{remoting.ReqSendMessage, "New", false},
				{remoting.ReqSendMessageV2, "", false},
				{remoting.ReqSendMessageV2, message.RetryPrefix + "g", false},
				{remoting.ReqConsumerSendMsgBack, "T", false},
				{remoting.ReqPullMessage, "T", false},
				{remoting.ReqQueryConsumerOffset, "T", false},
			} {
				v1 := remoting.SendMessageRequest{Topic: c.topic}
				cmd := remoting.NewRequest(c.code, &remoting.SendMessageRequestV2{SendMessageRequest: v1})
				if c.code == remoting.ReqSendMessage {
					cmd = remoting.NewRequest(c.code, &v1)
				}
				if got := r.b.api.Inline(cmd); got != c.want {
					t.Errorf("flush %v: request %d to %q: %v", flush, c.code, c.topic, got)
				}
			}
		}
	})
}

// TestSendBatch: the response to a batch lists the ids of its messages, or names an inner batch.
func TestSendBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, largeLog)
		r.CreateTopic("T", 1)
		r.CreateTopic("Inner", 1, func(h *remoting.CreateTopicRequest) { h.Attributes = "+queue.type=BatchCQ" })
		send := func(code int32, topic string, batch []byte) *remoting.SendMessageResponse {
			h := SendHeader(topic, 0, message.PropUniqKey, "ID")
			h.Batch = true // the flag counts, not the code
			return Decode(t, r.OK(code, h, batch), new(remoting.SendMessageResponse))
		}
		for i, code := range []int32{remoting.ReqSendBatchMessage, remoting.ReqSendMessageV2} {
			if got := send(code, "T", BatchOf(t, "a", "", "c")); strings.Count(got.MsgID, ",") != 2 || got.QueueOffset != int64(3*i) {
				t.Errorf("request %d: %+v", code, got)
			}
			if got := send(code, "Inner", BatchOf(t, "a", "b", "c")); got.BatchUniqID != "ID" || got.QueueOffset != int64(3*i) || strings.Contains(got.MsgID, ",") {
				t.Errorf("request %d for an inner batch: %+v", code, got)
			}
		}
		h := SendHeader("T", 0)
		h.Batch = true
		r.Refused(remoting.CodeMessageIllegal, remoting.ReqSendBatchMessage, h, []byte("single body, not a batch"))
		r.Refused(remoting.CodeSystemError, remoting.ReqSendBatchMessage, h, nil)
		if n := strings.Count(send(remoting.ReqSendBatchMessage, "T", slices.Repeat(BatchOf(t, ""), ops.MaxBatch)).MsgID, ",") + 1; n != ops.MaxBatch {
			t.Errorf("%d ids, want %d", n, ops.MaxBatch)
		}
	})
}

// TestSendNamesItsTemplate: the fields of a send that say how its topic is created.
func TestSendNamesItsTemplate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		h := SendHeader("New", -1)
		h.DefaultTopicQueueNums, h.UnitMode = 1, true
		if got := Decode(t, r.OK(remoting.ReqSendMessageV2, h, []byte("m")), new(remoting.SendMessageResponse)); got.QueueID != 0 {
			t.Errorf("response %+v, want the queue that the broker chose", got)
		}
		if topic, _ := r.b.Topics.Get("New"); topic.WriteQueueNums != 1 || topic.TopicSysFlag != metadata.TopicFlagUnit {
			t.Errorf("created %+v", topic)
		}
	})
}
