package remotingapi_test

import (
	"fmt"
	"maps"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/broker"
	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// TestQueueOffsets asks for the ends of a queue, and for offsets by time.
func TestQueueOffsets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 2)
		start := time.Now().UnixMilli()
		for range 3 {
			r.Send("T", 0, "m") // at start, +1 s and +2 s
			time.Sleep(time.Second)
		}
		offset := func(code int32, h remoting.Header) int64 {
			t.Helper()
			return Decode(t, r.OK(code, h, nil), new(remoting.OffsetResponse)).Offset
		}
		for _, q := range []struct {
			topic           string
			queue           int32
			lo, hi, earlist int64
		}{{"T", 0, 0, 3, start}, {"T", 1, 0, 0, -1}, {"T", -1, 0, 0, -1}, {"T", math.MinInt32, 0, 0, -1}, {"nope", 0, 0, 0, -1}, {"", 0, 0, 0, -1}, {"../x", 0, 0, 0, -1}} {
			if got := offset(remoting.ReqGetMaxOffset, &remoting.MaxOffsetRequest{Topic: q.topic, QueueID: q.queue}); got != q.hi {
				t.Errorf("%+v: max %d", q, got)
			}
			if got := offset(remoting.ReqGetMinOffset, &remoting.QueueRequest{Topic: q.topic, QueueID: q.queue}); got != q.lo {
				t.Errorf("%+v: min %d", q, got)
			}
			resp := r.OK(remoting.ReqGetEarliestMsgStoreTime, &remoting.QueueRequest{Topic: q.topic, QueueID: q.queue}, nil)
			if got := Decode(t, resp, new(remoting.TimestampResponse)).Timestamp; got != q.earlist {
				t.Errorf("%+v: earliest %d", q, got)
			}
		}
		for _, c := range []struct {
			at    int64
			bound string
			want  int64
		}{
			{0, "", 0}, {start, "LOWER", 0}, {start + 1, "lower", 1}, {start + 1000, "", 1}, {start + 1001, "", 2}, {start + 2001, "", 3}, {math.MaxInt64, "", 3}, {math.MinInt64, "", 0},
			{start, "UPPER", 0}, {start + 999, "upper", 0}, {start + 1000, "UPPER", 1}, {math.MaxInt64, "UPPER", 2}, {0, "UPPER", 0}, {start + 1001, "sideways", 2},
		} {
			got := offset(remoting.ReqSearchOffsetByTimestamp, &remoting.SearchOffsetRequest{Topic: "T", Timestamp: c.at, BoundaryType: c.bound})
			if got != c.want {
				t.Errorf("offset at start%+d, %s: %d, want %d", c.at-start, c.bound, got, c.want)
			}
		}
		if got := offset(remoting.ReqSearchOffsetByTimestamp, &remoting.SearchOffsetRequest{Topic: "nope", Timestamp: 5}); got != 0 {
			t.Errorf("unknown queue: %d", got)
		}
	})
}

// TestResetClients: without useServerSideResetOffset the members are told, as 4.x
// does, each in the form that it reads.
func TestResetClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, func(o *broker.Options) { o.Config.UseServerSideResetOffset = false })
		r.CreateTopic("T", 1)
		r.b.Groups.Find("G", true)
		h := &remoting.ResetOffsetRequest{Topic: "T", Group: "G", Timestamp: -1, IsForce: true, QueueID: -1, Offset: -1}
		r.Refused(remoting.CodeConsumerNotOnline, remoting.ReqInvokeBrokerToResetOffset, h, nil)
		p, cpp := r.newPeer("java"), r.newPeer("cpp")
		p.Heartbeat("G", "T")
		hb := remoting.NewRequest(remoting.ReqHeartBeat, nil)
		hb.Body, hb.Language, hb.Version = remoting.EncodeBody(cpp.HeartbeatOf("G", "T")), remoting.LanguageCPP, 333
		if resp, err := cpp.Invoke(t.Context(), hb); err != nil || resp.Code != 0 {
			t.Fatal(resp, err)
		}
		r.OK(remoting.ReqInvokeBrokerToResetOffset, h, nil)
		for peer, want := range map[*Peer]string{
			p:   `{"offsetTable":{{"brokerName":"broker-a","queueId":0,"topic":"T"}:0}}`,
			cpp: `{"offsetTable":[{"brokerName":"broker-a","offset":0,"queueId":0,"topic":"T"}]}`,
		} {
			got := peer.Push(remoting.ReqResetConsumerClientOffset)
			if string(got.Body) != want || !got.IsOneway() || got.Ext.Value("group") != "G" {
				t.Errorf("%s gets %v %s, want %s", peer.ID, got.Ext, got.Body, want)
			}
		}
		r.Send("T", 0, "m")
		r.Commit("G", "T", 0, 0)
		h.IsForce = false
		if got := Body(t, r.OK(remoting.ReqInvokeBrokerToResetOffset, h, nil), new(remoting.ResetOffset)).OffsetTable; got[remoting.MessageQueue{Topic: "T", BrokerName: "broker-a", QueueID: 0}] != 0 {
			t.Errorf("a reset without force skips messages: %v", got)
		}
	})
}

// TestQuery: by key, exactly, oldest first, page by page.
func TestQuery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, func(o *broker.Options) { o.Store.IndexSlots, o.Store.IndexEntries = 1000, 20_000 })
		r.CreateTopic("T", 2)
		r.CreateTopic("Other", 1)
		// "Ea" and "FB" have the same hash.
		ea := r.Send("T", 0, "ea", "KEYS", "Ea x")
		r.Send("T", 1, "fb", "KEYS", "FB x")
		r.Send("Other", 0, "other", "KEYS", "Ea")
		query := func(change func(*remoting.QueryMessageRequest)) (string, *remoting.Command) {
			t.Helper()
			h := &remoting.QueryMessageRequest{Topic: "T", Key: "Ea", MaxNum: 64, EndTimestamp: math.MaxInt64}
			change(h)
			resp := r.Call(remoting.ReqQueryMessage, h, nil)
			var texts []string
			for _, m := range Records(t, resp.Body) {
				texts = append(texts, string(m.Body))
			}
			if resp.Code != 0 {
				return remoting.ResponseName(resp.Code), resp
			}
			return strings.Join(texts, " "), resp
		}
		const none = "QUERY_NOT_FOUND"
		for _, c := range []struct {
			name   string
			change func(*remoting.QueryMessageRequest)
			want   string
		}{
			{"key", func(h *remoting.QueryMessageRequest) {}, "ea"},
			{"same hash", func(h *remoting.QueryMessageRequest) { h.Key = "FB" }, "fb"},
			{"same hash, nobody has it", func(h *remoting.QueryMessageRequest) { h.Key = "C#" + "x" }, none},
			{"several", func(h *remoting.QueryMessageRequest) { h.Key = "x" }, "ea fb"},
			{"the newest", func(h *remoting.QueryMessageRequest) { h.Key, h.MaxNum = "x", 1 }, "fb"},
			{"no number", func(h *remoting.QueryMessageRequest) { h.Key, h.MaxNum = "x", math.MinInt32 }, "fb"},
			{"other topic", func(h *remoting.QueryMessageRequest) { h.Topic = "Other" }, "other"},
			{"unknown topic", func(h *remoting.QueryMessageRequest) { h.Topic = "nope" }, none},
			{"unknown key", func(h *remoting.QueryMessageRequest) { h.Key = "y" }, none},
			{"empty key", func(h *remoting.QueryMessageRequest) { h.Key = "" }, none},
			{"too late", func(h *remoting.QueryMessageRequest) { h.BeginTimestamp = math.MaxInt64 - 1 }, none},
			{"too early", func(h *remoting.QueryMessageRequest) { h.EndTimestamp = 5 }, none},
			{"turned times", func(h *remoting.QueryMessageRequest) { h.BeginTimestamp, h.EndTimestamp = 9, 3 }, none},
			{"unique key", func(h *remoting.QueryMessageRequest) { h.Key, h.UniqueKeyQuery = ea.TransactionID, true }, "ea"},
			{"unique key, 5.4", func(h *remoting.QueryMessageRequest) { h.Key, h.IndexType = ea.TransactionID, "U" }, "ea"},
			{"no unique key", func(h *remoting.QueryMessageRequest) { h.UniqueKeyQuery = true }, none},
			{"bad last key", func(h *remoting.QueryMessageRequest) { h.LastKey = "garbage" }, "ea"},
		} {
			got, resp := query(c.change)
			if got != c.want {
				t.Errorf("%s: %q, want %q", c.name, got, c.want)
			}
			h := Decode(t, resp, new(remoting.QueryMessageResponse))
			if found := resp.Code == 0; found != (h.IndexLastUpdateTimestamp > 0) {
				t.Errorf("%s: index %+v", c.name, h)
			}
		}

		// Pages: each continues before the first message of the one before.
		for i := range 150 {
			r.Send("T", 0, fmt.Sprint(i), "KEYS", "many")
		}
		next := 150
		last := ""
		for page := 0; ; page++ {
			h := &remoting.QueryMessageRequest{Topic: "T", Key: "many", MaxNum: 64, EndTimestamp: math.MaxInt64, LastKey: last}
			resp := r.Call(remoting.ReqQueryMessage, h, nil)
			if resp.Code == remoting.CodeQueryNotFound {
				break
			}
			got := Records(t, resp.Body)
			for i := range got {
				if want := fmt.Sprint(next - len(got) + i); string(got[i].Body) != want {
					t.Fatalf("page %d has %q at %d, want %s", page, got[i].Body, i, want)
				}
			}
			next -= len(got)
			last = fmt.Sprint(int(got[0].PhysicalOffset))
		}
		if next != 0 {
			t.Errorf("the pages end at %d", next)
		}
	})
}

// TestViewMessage: 33, with positions of all kinds.
func TestViewMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 1)
		_, at, err := message.ParseOffsetID(r.Send("T", 0, "m").MsgID)
		if err != nil {
			t.Fatal(err)
		}
		resp := r.OK(remoting.ReqViewMessageByID, &remoting.ViewMessageRequest{Offset: int64(at)}, nil)
		if got := Records(t, resp.Body); len(got) != 1 || string(got[0].Body) != "m" {
			t.Errorf("got %v", got)
		}
		_, end := r.b.Store.Range()
		for _, off := range []int64{int64(at) + 1, int64(end), int64(end) + 1, -1, math.MinInt64, math.MaxInt64, math.MaxInt64 - 50} {
			if remark := r.Refused(remoting.CodeSystemError, remoting.ReqViewMessageByID, &remoting.ViewMessageRequest{Offset: off}, nil); !strings.HasPrefix(remark, "can not find message by the offset") {
				t.Errorf("position %d: %q", off, remark)
			}
		}
	})
}

func TestCorrectionOffsets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		for group, offsets := range map[string][]int64{"A": {5, 2}, "B": {3, 7}, "C": {1, 9}} {
			for id, off := range offsets {
				r.b.Offsets.Commit(group, "T", int32(id), off)
			}
		}
		for _, c := range []struct {
			compare, ignore string
			want            map[int32]int64
		}{
			{"A", "B,C", map[int32]int64{0: 5, 1: 2}},
			{"C", "C", map[int32]int64{0: math.MaxInt64, 1: 2}},
			{"A", "", map[int32]int64{0: 1, 1: 2}}, // ignoring a group has not removed its offsets
		} {
			resp := r.OK(remoting.ReqQueryCorrectionOffset, &remoting.CorrectionOffsetRequest{Topic: "T", CompareGroup: c.compare, FilterGroups: c.ignore}, nil)
			if got := Body(t, resp, new(remoting.CorrectionOffsets)).Offsets; !maps.Equal(got, c.want) {
				t.Errorf("%+v: got %v", c, got)
			}
		}
	})
}

// TestOffsetRequests: the responses to 14, 15 and 222.
func TestOffsetRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 2)
		for range 3 {
			r.Send("T", 0, "m")
		}
		r.UpdateGroup("CG", func(*remoting.GroupConfig) {})
		r.Refused(remoting.CodeQueryNotFound, remoting.ReqQueryConsumerOffset, &remoting.QueryOffsetRequest{ConsumerGroup: "CG", Topic: "T"}, nil)
		if off, err := r.Offset("CG", "T", 0); off != 0 || err != nil {
			t.Errorf("with setZeroIfNotFound: %d, %v", off, err)
		}
		for want, resp := range map[int32]*remoting.Command{
			remoting.CodeSuccess:                   r.Commit("CG", "T", 0, 2),
			remoting.CodeSubscriptionGroupNotExist: r.Commit("nope", "T", 0, 1),
			remoting.CodeTopicNotExist:             r.Commit("CG", "nope", 0, 1),
			remoting.CodeInvalidParameter:          r.Commit("CG", "T", 2, 1),
		} {
			if resp.Code != want {
				t.Errorf("commit: %v, want %s", resp, remoting.ResponseName(want))
			}
		}
		if off, err := r.Offset("CG", "T", 0); off != 2 {
			t.Errorf("after the commit: %d, %v", off, err)
		}

		reset := func(group, topic string, queue int32, offset, timestamp int64) *remoting.ResetOffsetRequest {
			return &remoting.ResetOffsetRequest{Group: group, Topic: topic, QueueID: queue, Offset: offset, Timestamp: timestamp}
		}
		const request = remoting.ReqInvokeBrokerToResetOffset
		r.Refused(remoting.CodeTopicNotExist, request, reset("CG", "nope", -1, -1, -1), nil)
		r.Refused(remoting.CodeSubscriptionGroupNotExist, request, reset("nope", "T", -1, -1, -1), nil)
		r.Refused(remoting.CodeSystemError, request, reset("CG", "T", 2, -1, -1), nil)
		q := func(id int32) remoting.MessageQueue {
			return remoting.MessageQueue{Topic: "T", BrokerName: "broker-a", QueueID: id}
		}
		for _, c := range []struct {
			header *remoting.ResetOffsetRequest
			want   map[remoting.MessageQueue]int64
		}{
			{reset("CG", "T", -1, -1, -1), map[remoting.MessageQueue]int64{q(0): 3, q(1): 0}},
			{reset("CG", "T", -1, -1, 1), map[remoting.MessageQueue]int64{q(0): 0, q(1): 0}},
			{reset("CG", "T", 0, 1, -1), map[remoting.MessageQueue]int64{q(0): 1}},
		} {
			if got := Body(t, r.OK(request, c.header, nil), new(remoting.ResetOffset)).OffsetTable; !maps.Equal(got, c.want) {
				t.Errorf("%+v: %v, want %v", c.header, got, c.want)
			}
		}
		if resp := r.Commit("CG", "T", 0, 3); resp.Code != 0 || resp.Remark != "Offset has been previously reset" {
			t.Errorf("commit while the reset is pending: %v", resp)
		}
		resp := r.Call(remoting.ReqPullMessage, PullHeader("T", 0, 3), nil)
		if resp.Code != remoting.CodePullOffsetMoved || resp.Remark != "OFFSET_RESET" || resp.Ext.Value("nextBeginOffset") != "1" {
			t.Errorf("the pull after a reset: %v %v", resp, resp.Ext)
		}
	})
}
