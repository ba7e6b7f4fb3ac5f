package remotingapi_test

import (
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/api/remotingapi"
	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// TestHeartbeat: a heartbeat creates group and retry topic, and notifies the members.
func TestHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 1)
		a, b := r.newPeer("a"), r.newPeer("b")
		resp := a.Heartbeat("G", "T")
		if got := resp.Ext; got.Value("IS_SUPPORT_HEART_BEAT_V2") != "true" || got.Value("IS_SUB_CHANGE") != "true" {
			t.Errorf("fields %v", got)
		}
		topic, ok := r.b.Topics.Get("%RETRY%G")
		if !ok || topic.ReadQueueNums != 1 || topic.Perm != 6 {
			t.Fatalf("retry topic %+v", topic)
		}
		if _, ok := r.b.Groups.Get("G"); !ok {
			t.Error("the group was not made")
		}
		if ids, err := a.Members("G"); err != nil || !slices.Equal(ids, []string{"a"}) {
			t.Errorf("members %v, %v", ids, err)
		}
		a.Push(remoting.ReqNotifyConsumerIDsChanged)
		time.Sleep(time.Second)
		b.Heartbeat("G", "T")
		for _, p := range []*Peer{a, b} {
			if cmd := p.Push(remoting.ReqNotifyConsumerIDsChanged); cmd.Ext.Value("consumerGroup") != "G" || !cmd.IsOneway() {
				t.Errorf("notification %v %v", cmd, cmd.Ext)
			}
		}
		time.Sleep(time.Second)
		a.Heartbeat("G", "T") // nothing new
		synctest.Wait()
		if n := len(a.Pushes) + len(b.Pushes); n != 0 {
			t.Errorf("%d notifications without a change", n)
		}
		// A connection that closes is gone at once.
		b.Close()
		a.Push(remoting.ReqNotifyConsumerIDsChanged)
		if ids, _ := a.Members("G"); !slices.Equal(ids, []string{"a"}) {
			t.Errorf("members %v", ids)
		}
		// So is a client that unregisters; with the last member the group goes.
		a.OK(remoting.ReqUnregisterClient, &remoting.UnregisterClientRequest{ClientID: "a", ConsumerGroup: "G"}, nil)
		if remark := r.Refused(remoting.CodeSystemError, remoting.ReqGetConsumerListByGroup, &remoting.ConsumerGroupRequest{ConsumerGroup: "G"}, nil); remark != "no consumer for this group, G" {
			t.Errorf("remark %q", remark)
		}
		h := PullHeader("T", 0, 0)
		h.ConsumerGroup, h.SysFlag = "G", 0
		r.Refused(remoting.CodeSubscriptionNotExist, remoting.ReqPullMessage, h, nil)
		a.Heartbeat("G", "T") // and comes back
		if resp := r.Call(remoting.ReqPullMessage, h, nil); resp.Code != remoting.CodePullNotFound {
			t.Errorf("pull of the group that is back: %v", resp)
		}
	})
}

// TestNotificationFirst: 40 leaves before the answer to the heartbeat that is the
// reason for it.
func TestNotificationFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		ours, theirs := net.Pipe()
		defer ours.Close()
		r.b.server.ServeConn(theirs)
		req := remoting.NewRequest(remoting.ReqHeartBeat, nil)
		req.Body = remoting.EncodeBody(r.newPeer("a").HeartbeatOf("G", "T"))
		frame, err := remoting.AppendFrame(nil, req)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := ours.Write(frame); err != nil {
			t.Fatal(err)
		}
		for _, response := range []bool{false, true} {
			if c, err := ReadFrame(ours); err != nil || c.IsResponse() != response {
				t.Fatalf("got %v, %v", c, err)
			}
		}
	})
}

// TestCheckClientConfig has the broker validate a subscription.
func TestCheckClientConfig(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		for _, c := range []struct {
			kind, text string
			off        bool
			code       int32
		}{
			{"TAG", "a || b", false, 0}, {"", "a", false, 0}, {"tag", "a", false, 0},
			{"SQL92", "a > 1 AND b IS NOT NULL", false, 0},
			{"SQL92", "a > > 1", false, remoting.CodeSubscriptionParseFailed},
			{"SQL92", "", false, remoting.CodeSubscriptionParseFailed},
			{"XPATH", "/a", false, remoting.CodeSubscriptionParseFailed},
			{"SQL92", "a > 1", true, remoting.CodeSystemError},
		} {
			undo := r.configure(map[string]string{"enablePropertyFilter": map[bool]string{false: "true", true: "false"}[c.off]})
			resp := r.Call(remoting.ReqCheckClientConfig, nil, remoting.EncodeBody(&remoting.CheckClient{
				ClientID: "c", Group: "G", Subscription: remoting.Subscription{Topic: "T", ExpressionType: c.kind, SubString: c.text},
			}))
			undo()
			if resp.Code != c.code {
				t.Errorf("%+v: %v", c, resp)
			}
		}
	})
}

// TestRelay: 307 and 309 reach the client and bring its answer back.
func TestRelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 1)
		id := r.Send("T", 0, "m").MsgID
		p := r.newPeer("c")
		p.Answer = func(cmd *remoting.Command) *remoting.Command {
			resp := remoting.NewResponse(77, "as I say")
			resp.Body = []byte("answer to " + remoting.RequestName(cmd.Code))
			return resp
		}
		p.Heartbeat("G", "T")
		info := &remoting.RunningInfoRequest{ConsumerGroup: "G", ClientID: "c"}
		direct := &remoting.ConsumeDirectlyRequest{ConsumerGroup: "G", ClientID: "c", MsgID: id, BrokerName: "x"}

		resp := r.Call(remoting.ReqGetConsumerRunningInfo, info, nil)
		if resp.Code != 77 || resp.Remark != "as I say" || string(resp.Body) != "answer to GET_CONSUMER_RUNNING_INFO" {
			t.Errorf("answer %v %s", resp, resp.Body)
		}
		if cmd := p.Push(remoting.ReqGetConsumerRunningInfo); cmd.Ext.Value("clientId") != "c" || cmd.IsOneway() {
			t.Errorf("asked %v %v", cmd, cmd.Ext)
		}
		if resp := r.Call(remoting.ReqConsumeMessageDirectly, direct, nil); resp.Code != 77 {
			t.Errorf("answer %v", resp)
		}
		cmd := p.Push(remoting.ReqConsumeMessageDirectly)
		if got := Records(t, cmd.Body); len(got) != 1 || string(got[0].Body) != "m" || cmd.Ext.Value("brokerName") != "broker-a" || cmd.Ext.Value("topicSysFlag") != "0" {
			t.Errorf("asked %v with %v", cmd.Ext, got)
		}

		for name, c := range map[string]struct {
			code int32
			h    remoting.Header
			want int32
		}{
			"unknown client": {remoting.ReqGetConsumerRunningInfo, &remoting.RunningInfoRequest{ConsumerGroup: "G", ClientID: "d"}, remoting.CodeSystemError},
			"unknown group":  {remoting.ReqGetConsumerRunningInfo, &remoting.RunningInfoRequest{ConsumerGroup: "H", ClientID: "c"}, remoting.CodeSystemError},
			"no message":     {remoting.ReqConsumeMessageDirectly, &remoting.ConsumeDirectlyRequest{ConsumerGroup: "G", ClientID: "c", MsgID: message.OffsetID(r.b.StoreHost, 1<<40)}, remoting.CodeSystemError},
			"bad id":         {remoting.ReqConsumeMessageDirectly, &remoting.ConsumeDirectlyRequest{ConsumerGroup: "G", ClientID: "c", MsgID: "zz"}, remoting.CodeSystemError},
			"no id":          {remoting.ReqConsumeMessageDirectly, &remoting.ConsumeDirectlyRequest{ConsumerGroup: "G", ClientID: "c"}, remoting.CodeSystemError},
		} {
			if resp := r.Call(c.code, c.h, nil); resp.Code != c.want {
				t.Errorf("%s: %v", name, resp)
			}
		}

		// A client that does not answer.
		block := make(chan struct{})
		defer close(block)
		p.Answer = func(*remoting.Command) *remoting.Command { <-block; return nil }
		start := time.Now()
		r.Refused(remoting.CodeConsumeMsgTimeout, remoting.ReqGetConsumerRunningInfo, info, nil)
		if took := time.Since(start); took != remotingapi.RelayTimeout {
			t.Errorf("it took %v", took)
		}
		// Many questions for silent clients do not pile up without end.
		var done []<-chan *remoting.Command
		for range remotingapi.MaxRelays {
			done = append(done, r.Later(remoting.ReqGetConsumerRunningInfo, info))
		}
		synctest.Wait()
		r.Refused(remoting.CodeSystemBusy, remoting.ReqGetConsumerRunningInfo, info, nil)
		for _, d := range done {
			Await(t, d)
		}

		old := remoting.NewRequest(remoting.ReqHeartBeat, nil)
		old.Version, old.Body = remoting.Version3_1_8-1, remoting.EncodeBody(p.HeartbeatOf("G", "T"))
		if resp, err := p.Invoke(t.Context(), old); err != nil || resp.Code != 0 {
			t.Fatal(resp, err)
		}
		if remark := r.Refused(remoting.CodeSystemError, remoting.ReqGetConsumerRunningInfo, info, nil); !strings.Contains(remark, "too low") {
			t.Errorf("old client: %q", remark)
		}
	})
}

// TestConsumerStatus: 223 asks all members side by side.
func TestConsumerStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 1)
		h := &remoting.ConsumerStatusRequest{Topic: "T", Group: "G"}
		r.Refused(remoting.CodeSystemError, remoting.ReqInvokeBrokerToGetConsumerStatus, h, nil)
		block := make(chan struct{})
		defer close(block)
		for _, id := range []string{"a", "b", "silent", "garbage", "error"} {
			p := r.newPeer(id)
			p.Answer = func(cmd *remoting.Command) *remoting.Command {
				if cmd.Code != remoting.ReqGetConsumerStatusFromClient {
					return remoting.NewResponse(0, "")
				}
				resp := remoting.NewResponse(0, "")
				resp.Body = []byte(`{"messageQueueTable":{{"brokerName":"broker-a","queueId":0,"topic":"T"}:` + map[string]string{"a": "5", "b": "7", "garbage": "x"}[id] + `}}`)
				switch id {
				case "silent":
					<-block
				case "error":
					resp.Code = 1
				}
				return resp
			}
			p.Heartbeat("G", "T")
		}
		start := time.Now()
		got := Body(t, r.OK(remoting.ReqInvokeBrokerToGetConsumerStatus, h, nil), new(remoting.ConsumerStatus)).ConsumerTable
		if took := time.Since(start); took != remotingapi.StatusTimeout {
			t.Errorf("it took %v", took)
		}
		q := remoting.MessageQueue{Topic: "T", BrokerName: "broker-a"}
		if len(got) != 2 || got["a"][q] != 5 || got["b"][q] != 7 {
			t.Errorf("got %v", got)
		}
		h.ClientAddr = "b"
		got = Body(t, r.OK(remoting.ReqInvokeBrokerToGetConsumerStatus, h, nil), new(remoting.ConsumerStatus)).ConsumerTable
		if len(got) != 1 || got["b"][q] != 7 {
			t.Errorf("got %v", got)
		}
	})
}

// TestReply: a reply is pushed to the requester, and kept.
func TestReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		asker := r.newPeer("asker")
		asker.Heartbeat("PG")
		topic := "DefaultCluster_REPLY_TOPIC"
		reply := func(to string) *remoting.SendMessageRequestV2 {
			return SendHeader(topic, 0, "REPLY_TO_CLIENT", to, "CORRELATION_ID", "id", "MSG_TYPE", "reply")
		}
		resp := r.OK(remoting.ReqSendReplyMessageV2, reply("asker"), []byte("answer"))
		if got := Decode(t, resp, new(remoting.SendMessageResponse)); len(got.MsgID) != 32 || got.QueueOffset != 0 {
			t.Errorf("answer %+v", got)
		}
		cmd := asker.Push(remoting.ReqPushReplyMessageToClient)
		h := Decode(t, cmd, new(remoting.ReplyMessageRequest))
		props := message.Properties(h.Properties)
		if id, _ := props.Get("CORRELATION_ID"); id != "id" || string(cmd.Body) != "answer" || h.Topic != topic {
			t.Errorf("pushed %+v %s", h, cmd.Body)
		}
		if at, _ := props.Get("PUSH_REPLY_TIME"); at == "" {
			t.Error("it does not say when it was pushed")
		}
		for _, name := range []string{"reconsumeTimes", "unitMode"} {
			if _, ok := cmd.Ext.Get(name); !ok {
				t.Errorf("field %s is missing", name)
			}
		}
		m, _ := r.last(topic, 0)
		if string(m.Body) != "answer" {
			t.Errorf("kept %+v", m)
		}
		r.OK(remoting.ReqSendReplyMessage, sendV1(reply("asker")), nil) // client-go has no body
		if cmd := asker.Push(remoting.ReqPushReplyMessageToClient); len(cmd.Body) != 0 {
			t.Errorf("pushed %q", cmd.Body)
		}

		r.Refused(remoting.CodeSystemError, remoting.ReqSendReplyMessageV2, reply("nobody"), []byte("x"))
		r.Refused(remoting.CodeSystemError, remoting.ReqSendReplyMessageV2, SendHeader(topic, 0), []byte("x"))
		h2 := reply("asker")
		h2.QueueID = 9
		r.Refused(remoting.CodeInvalidParameter, remoting.ReqSendReplyMessageV2, h2, []byte("x"))
		h2 = reply("asker")
		h2.Topic = message.HalfTopic
		r.Refused(remoting.CodeNoPermission, remoting.ReqSendReplyMessageV2, h2, []byte("x"))

		defer r.configure(map[string]string{"storeReplyMessageEnable": "false"})()
		_, before := r.b.Store.Range()
		if got := Decode(t, r.OK(remoting.ReqSendReplyMessageV2, reply("asker"), []byte("y")), new(remoting.SendMessageResponse)); got.MsgID != "0" {
			t.Errorf("answer %+v", got)
		}
		if _, after := r.b.Store.Range(); after != before {
			t.Error("it was kept")
		}
		asker.Answer = func(*remoting.Command) *remoting.Command { return remoting.NewResponse(1, "no room") }
		if remark := r.Refused(remoting.CodeSystemError, remoting.ReqSendReplyMessageV2, reply("asker"), []byte("z")); !strings.Contains(remark, "no room") {
			t.Errorf("remark %q", remark)
		}
	})
}

// TestOneClientIDTwice: an id that is listed twice would leave half of the queues
// without a consumer.
func TestOneClientIDTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.newPeer("same").Heartbeat("G", "T")
		r.newPeer("same").Heartbeat("G", "T")
		resp := r.OK(remoting.ReqGetConsumerListByGroup, &remoting.ConsumerGroupRequest{ConsumerGroup: "G"}, nil)
		if got := Body(t, resp, new(remoting.ConsumerList)).ConsumerIDs; len(got) != 1 {
			t.Errorf("client ids %q", got)
		}
	})
}
