package remotingapi_test

import (
	"math"
	"strings"
	"testing"
	"testing/synctest"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// TestPullRefused: the code, remark and forbiddenType for each kind of rejection.
func TestPullRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 2)
		r.CreateTopic("WriteOnly", 1, func(h *remoting.CreateTopicRequest) { h.Perm = remoting.PermWrite })
		r.UpdateGroup("Off", func(g *remoting.GroupConfig) { g.ConsumeEnable = false })
		r.UpdateGroup("NoBroadcast", func(g *remoting.GroupConfig) { g.ConsumeBroadcastEnable = false })
		b := r.newPeer("b")
		hb := b.HeartbeatOf("NoBroadcast", "T")
		hb.Consumers[0].Model = remoting.Broadcasting
		b.OK(remoting.ReqHeartBeat, nil, remoting.EncodeBody(hb))
		r.newPeer("c").Heartbeat("Member", "T")
		r.OK(remoting.ReqUpdateAndGetGroupForbidden, &remoting.GroupForbiddenRequest{Group: "Denied", Topic: "T", Readable: "false"}, nil)

		for _, c := range []struct {
			name   string
			change func(*remoting.PullMessageRequest)
			config map[string]string
			code   int32
			remark string
			why    string
		}{
			{name: "broker", config: map[string]string{"brokerPermission": "2"}, code: remoting.CodeNoPermission, remark: "the broker[broker-a] pulling", why: "1"},
			{name: "group that may not be made", change: func(h *remoting.PullMessageRequest) { h.ConsumerGroup = "new" },
				config: map[string]string{"autoCreateSubscriptionGroup": "false"}, code: remoting.CodeSubscriptionGroupNotExist, remark: "subscription group [new] does not exist"},
			{name: "group switched off", change: func(h *remoting.PullMessageRequest) { h.ConsumerGroup = "Off" }, code: remoting.CodeNoPermission, remark: "subscription group no permission, Off", why: "2"},
			{name: "unknown topic", change: func(h *remoting.PullMessageRequest) { h.Topic = "nope" }, code: remoting.CodeTopicNotExist, remark: "topic[nope] not exist, apply first please!"},
			{name: "write-only topic", change: func(h *remoting.PullMessageRequest) { h.Topic = "WriteOnly" }, code: remoting.CodeNoPermission, remark: "the topic[WriteOnly] pulling message is forbidden", why: "3"},
			{name: "queue id beyond", change: func(h *remoting.PullMessageRequest) { h.QueueID = 2 }, code: remoting.CodeInvalidParameter, remark: "queueId[2] is illegal"},
			{name: "broken SQL", change: func(h *remoting.PullMessageRequest) {
				h.ExpressionType, h.Subscription = remoting.ExpressionSQL92, "a >"
			}, code: remoting.CodeSubscriptionParseFailed},
			{name: "SQL switched off", change: func(h *remoting.PullMessageRequest) {
				h.ExpressionType, h.Subscription = remoting.ExpressionSQL92, "a > 1"
			}, config: map[string]string{"enablePropertyFilter": "false"}, code: remoting.CodeSystemError, remark: "does not support consumer to filter message by SQL92"},
			{name: "no heartbeat yet", change: func(h *remoting.PullMessageRequest) { h.SysFlag = 0 }, code: remoting.CodeSubscriptionNotExist},
			{name: "newer subscription", change: func(h *remoting.PullMessageRequest) {
				h.SysFlag, h.ConsumerGroup, h.SubVersion = 0, "Member", 2
			}, code: remoting.CodeSubscriptionNotLatest},
			{name: "broadcast not allowed", change: func(h *remoting.PullMessageRequest) { h.SysFlag, h.ConsumerGroup = 0, "NoBroadcast" }, code: remoting.CodeNoPermission, why: "4"},
			{name: "topic denied to the group", change: func(h *remoting.PullMessageRequest) { h.ConsumerGroup = "Denied" }, code: remoting.CodeNoPermission, why: "5"},
			{name: "good", code: remoting.CodePullNotFound},
		} {
			undo := r.configure(c.config)
			h := PullHeader("T", 0, 0)
			if c.change != nil {
				c.change(h)
			}
			resp := r.Call(remoting.ReqPullMessage, h, nil)
			undo()
			if resp.Code != c.code || !strings.Contains(resp.Remark, c.remark) {
				t.Errorf("%s: answer %v, want %s %q", c.name, resp, remoting.ResponseName(c.code), c.remark)
			}
			if got := resp.Ext.Value("forbiddenType"); got != c.why {
				t.Errorf("%s: forbiddenType %q, want %q", c.name, got, c.why)
			}
		}
	})
}

// TestPullOffsets: the code, remark and fields for each outcome of a pull.
func TestPullOffsets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 2)
		for range 3 {
			r.Send("T", 0, "m")
		}
		for _, c := range []struct {
			name          string
			queue         int32
			offset        int64
			code          int32
			remark        string
			next, lo, end int64
		}{
			{"first", 0, 0, 0, "FOUND", 3, 0, 3},
			{"end", 0, 3, remoting.CodePullNotFound, "OFFSET_OVERFLOW_ONE", 3, 0, 3},
			{"behind the end", 0, 4, remoting.CodePullOffsetMoved, "OFFSET_OVERFLOW_BADLY", 3, 0, 3},
			{"-1", 0, -1, remoting.CodePullOffsetMoved, "OFFSET_TOO_SMALL", 0, 0, 3},
			{"empty queue", 1, 0, remoting.CodePullNotFound, "NO_MESSAGE_IN_QUEUE", 0, 0, 0},
		} {
			resp := r.Call(remoting.ReqPullMessage, PullHeader("T", c.queue, c.offset), nil)
			got := Decode(t, resp, new(remoting.PullMessageResponse))
			if resp.Code != c.code || resp.Remark != c.remark || got.NextBeginOffset != c.next || got.MinOffset != c.lo || got.MaxOffset != c.end {
				t.Errorf("answer %v %+v, want %+v", resp, got, c)
			}
			for _, name := range []string{"suggestWhichBrokerId", "topicSysFlag", "groupSysFlag"} {
				if v := resp.Ext.Value(name); v != "0" {
					t.Errorf("%s: field %s=%q", c.name, name, v)
				}
			}
		}
	})
}

// TestPullFields: the limits, the filter and the commit of a request reach the operation.
func TestPullFields(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 1)
		for _, tag := range []string{"a", "b", "c"} {
			r.Send("T", 0, "m", message.PropTags, tag)
		}
		p := r.newPeer("c")
		hb := p.HeartbeatOf("CG", "T")
		hb.Consumers[0].Subscriptions[0].ExpressionType, hb.Consumers[0].Subscriptions[0].SubString = remoting.ExpressionSQL92, "TAGS = 'c'"
		p.OK(remoting.ReqHeartBeat, nil, remoting.EncodeBody(hb))
		for _, c := range []struct {
			name   string
			change func(*remoting.PullMessageRequest)
			code   int32
			want   int
		}{
			{"number", func(h *remoting.PullMessageRequest) { h.MaxMsgNums = 2 }, 0, 2},
			{"bytes", func(h *remoting.PullMessageRequest) { h.MaxMsgBytes = 1 }, 0, 1},
			{"tags", func(h *remoting.PullMessageRequest) { h.Subscription = "a || c" }, 0, 2},
			{"no match", func(h *remoting.PullMessageRequest) { h.Subscription = "z" }, remoting.CodePullRetryImmediately, 0},
			{"filter of the heartbeat", func(h *remoting.PullMessageRequest) { h.SysFlag = 0 }, 0, 1},
			{"commit", func(h *remoting.PullMessageRequest) {
				h.SysFlag, h.CommitOffset = h.SysFlag|remoting.PullCommitOffset, 2
			}, 0, 3},
			{"offset without the flag", func(h *remoting.PullMessageRequest) { h.CommitOffset = 1 }, 0, 3},
		} {
			h := PullHeader("T", 0, 0)
			c.change(h)
			if resp := r.Call(remoting.ReqPullMessage, h, nil); resp.Code != c.code || len(Records(t, resp.Body)) != c.want {
				t.Errorf("%s: %v, want code %d and %d messages", c.name, resp, c.code, c.want)
			}
		}
		if off, err := r.Offset("CG", "T", 0); off != 2 {
			t.Errorf("committed %d, %v, want 2", off, err)
		}
	})
}

// A long poll at the end of its queue needs no goroutine. Any other pull may have to wait.
func TestPullAtTheEndIsInline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 1)
		for _, c := range []struct {
			flags  int32
			offset int64
			want   bool
		}{{remoting.PullSuspend, 0, true}, {0, 0, false}, {remoting.PullSuspend, 1, false}} {
			h := &remoting.PullMessageRequest{ConsumerGroup: "TOOLS_CONSUMER", Topic: "T", SysFlag: c.flags, QueueOffset: c.offset}
			if got := r.b.api.Inline(remoting.NewRequest(remoting.ReqPullMessage, h)); got != c.want {
				t.Errorf("flags %d at offset %d: %v", c.flags, c.offset, got)
			}
		}
	})
}

func TestProbeOfReceiveIsNotMalformed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 2)
		for want, id := range []int32{math.MaxInt32, 2} {
			resp := r.Call(remoting.ReqPullMessage, &remoting.PullMessageRequest{ConsumerGroup: "G", Topic: "T", QueueID: id, MaxMsgNums: 1}, nil)
			if synctest.Wait(); resp.Code != remoting.CodeInvalidParameter || len(r.b.faults.Recent()) != want {
				t.Errorf("queue %d: code %d, malformed requests: %+v", id, resp.Code, r.b.faults.Recent())
			}
		}
	})
}
