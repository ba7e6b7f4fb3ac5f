package remotingapi_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/broker"
	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// TestTopicAdmin creates, lists and deletes topics.
func TestTopicAdmin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		get := func(name string) *remoting.TopicConfig {
			t.Helper()
			resp := r.Call(remoting.ReqGetTopicConfig, &remoting.GetTopicConfigRequest{Topic: name}, nil)
			if resp.Code != 0 {
				if resp.Code != remoting.CodeTopicNotExist {
					t.Errorf("%s: %v", name, resp)
				}
				return nil
			}
			return Body(t, resp, new(remoting.TopicConfig))
		}
		r.CreateTopic("T", 3, func(h *remoting.CreateTopicRequest) {
			h.Perm, h.Order, h.TopicFilterType, h.Attributes = 4, true, "MULTI_TAG", "+message.type=FIFO"
		})
		if got := get("T"); got == nil || got.ReadQueueNums != 3 || got.Perm != 4 || !got.Order || got.TopicFilterType != "MULTI_TAG" || got.Attributes["message.type"] != "FIFO" {
			t.Errorf("made %+v", got)
		}
		for _, c := range []struct {
			name   string
			change func(*remoting.CreateTopicRequest)
			code   int32
			remark string
		}{
			{"system topic", func(h *remoting.CreateTopicRequest) { h.Topic = message.ScheduleTopic }, remoting.CodeInvalidParameter, "conflict with system topic"},
			{"bad name", func(h *remoting.CreateTopicRequest) { h.Topic = "a/b" }, remoting.CodeInvalidParameter, "illegal characters"},
			{"dots", func(h *remoting.CreateTopicRequest) { h.Topic = ".." }, remoting.CodeInvalidParameter, "illegal characters"},
			{"no name", func(h *remoting.CreateTopicRequest) { h.Topic = "" }, remoting.CodeInvalidParameter, "blank"},
			{"negative queues", func(h *remoting.CreateTopicRequest) { h.ReadQueueNums = -1 }, remoting.CodeInvalidParameter, "queues"},
			{"too many queues", func(h *remoting.CreateTopicRequest) { h.WriteQueueNums = 1<<31 - 1 }, remoting.CodeInvalidParameter, "queues"},
			{"permission", func(h *remoting.CreateTopicRequest) { h.Perm = 99 }, remoting.CodeInvalidParameter, "perm"},
			{"attribute", func(h *remoting.CreateTopicRequest) { h.Attributes = "+colour=red" }, remoting.CodeInvalidParameter, "colour"},
			{"no attribute", func(h *remoting.CreateTopicRequest) { h.Attributes = "red" }, remoting.CodeInvalidParameter, "neither"},
		} {
			h := &remoting.CreateTopicRequest{Topic: "N", DefaultTopic: "TBW102", ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6, TopicFilterType: remoting.FilterTypeSingle}
			c.change(h)
			if remark := r.Refused(c.code, remoting.ReqUpdateAndCreateTopic, h, nil); !strings.Contains(remark, c.remark) {
				t.Errorf("%s: %q", c.name, remark)
			}
		}
		list := func(topics ...remoting.TopicConfig) []byte {
			return remoting.EncodeBody(&remoting.TopicConfigList{Topics: topics})
		}
		topic := func(name string) remoting.TopicConfig {
			return remoting.TopicConfig{TopicName: name, ReadQueueNums: 2, WriteQueueNums: 2, Perm: 6, TopicFilterType: remoting.FilterTypeSingle}
		}
		r.OK(remoting.ReqUpdateAndCreateTopicList, nil, list(topic("L1"), topic("L2")))
		r.Refused(remoting.CodeInvalidParameter, remoting.ReqUpdateAndCreateTopicList, nil, list(topic("L3"), topic("a b"), topic("L4")))
		for name, there := range map[string]bool{"L1": true, "L2": true, "L3": true, "L4": false} {
			if (get(name) != nil) != there {
				t.Errorf("%s is there: %v", name, !there)
			}
		}
		resp := r.OK(remoting.ReqGetAllTopicConfig, nil, nil)
		all := Body(t, resp, new(remoting.TopicConfigTable)).Topics
		if _, ok := all["T"]; !ok || resp.Ext.Value("totalTopicNum") != fmt.Sprint(len(all)) {
			t.Errorf("all topics: %v %d", resp.Ext, len(all))
		}
		system := Body(t, r.OK(remoting.ReqGetSystemTopicListFromBroker, nil, nil), new(remoting.TopicList)).TopicList
		for _, name := range []string{"TBW102", message.HalfTopic, "DefaultCluster", "broker-a"} {
			if !slices.Contains(system, name) {
				t.Errorf("system topics %v lack %s", system, name)
			}
		}

		// Deleting takes the offsets with it.
		r.b.Groups.Find("G", true)
		r.Commit("G", "L1", 0, 0)
		r.OK(remoting.ReqDeleteTopicInBroker, &remoting.TopicRequest{Topic: "L1"}, nil)
		if got := get("L1"); got != nil {
			t.Errorf("deleted, but %+v", got)
		}
		if topics := r.b.Offsets.Topics("G"); len(topics) != 0 {
			t.Errorf("offsets in %v", topics)
		}
		r.OK(remoting.ReqDeleteTopicInBroker, &remoting.TopicRequest{Topic: "L1"}, nil) // again, as upstream
		r.Refused(remoting.CodeInvalidParameter, remoting.ReqDeleteTopicInBroker, &remoting.TopicRequest{Topic: "TBW102"}, nil)
		r.Refused(remoting.CodeInvalidParameter, remoting.ReqDeleteTopicInBroker, &remoting.TopicRequest{}, nil)
	})
}

// TestGroupAdmin creates, lists and deletes groups.
func TestGroupAdmin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 1)
		r.UpdateGroup("G", func(g *remoting.GroupConfig) { g.RetryMaxTimes = 5 })
		get := func(name string) (*remoting.GroupConfig, int32) {
			t.Helper()
			resp := r.Call(remoting.ReqGetSubscriptionGroupConfig, &remoting.GroupRequest{Group: name}, nil)
			if resp.Code != 0 {
				return nil, resp.Code
			}
			return Body(t, resp, new(remoting.GroupConfig)), 0
		}
		if g, _ := get("G"); g == nil || g.RetryMaxTimes != 5 {
			t.Errorf("made %+v", g)
		}
		if _, code := get("nope"); code != remoting.CodeSubscriptionGroupNotExist {
			t.Errorf("code %d", code)
		}
		bad := remoting.NewGroupConfig("a/b")
		r.Refused(remoting.CodeInvalidParameter, remoting.ReqUpdateAndCreateSubscriptionGroup, nil, remoting.EncodeBody(&bad))
		list := &remoting.GroupConfigList{Groups: []remoting.GroupConfig{remoting.NewGroupConfig("G1"), remoting.NewGroupConfig("G2")}}
		r.OK(remoting.ReqUpdateSubscriptionGroupList, nil, remoting.EncodeBody(list))
		list.Groups = append(list.Groups[:1], bad, remoting.NewGroupConfig("G3"))
		r.Refused(remoting.CodeInvalidParameter, remoting.ReqUpdateSubscriptionGroupList, nil, remoting.EncodeBody(list))
		if _, code := get("G3"); code == 0 {
			t.Error("the group behind the one that was refused was made")
		}
		resp := r.OK(remoting.ReqGetAllSubscriptionGroupConfig, nil, nil)
		all := Body(t, resp, new(remoting.GroupConfigTable)).Groups
		if _, ok := all["G2"]; !ok || resp.Ext.Value("totalGroupNum") != fmt.Sprint(len(all)) {
			t.Errorf("all groups: %v %d", resp.Ext, len(all))
		}
		for _, clean := range []bool{false, true} {
			r.b.Groups.Find("G", true)
			r.Commit("G", "T", 0, 1)
			r.OK(remoting.ReqDeleteSubscriptionGroup, &remoting.DeleteGroupRequest{GroupName: "G", CleanOffset: clean}, nil)
			if _, code := get("G"); code == 0 {
				t.Error("the group is still there")
			}
			if _, ok := r.b.Offsets.Query("G", "T", 0); ok == clean {
				t.Errorf("cleanOffset=%v: offsets are there: %v", clean, ok)
			}
		}
	})
}

// TestAdminOnBadDisk: a change that cannot be saved is an error.
func TestAdminOnBadDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fault := faultfs.New(memfs.New())
		r := startRig(t, func(o *broker.Options) { o.FS = fault })
		fault.Fail(faultfs.OpWrite, "*.json*", faultfs.ErrNoSpace)
		h := &remoting.CreateTopicRequest{Topic: "T", DefaultTopic: "TBW102", ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6, TopicFilterType: remoting.FilterTypeSingle}
		r.Refused(remoting.CodeSystemError, remoting.ReqUpdateAndCreateTopic, h, nil)
		g := remoting.NewGroupConfig("G")
		r.Refused(remoting.CodeSystemError, remoting.ReqUpdateAndCreateSubscriptionGroup, nil, remoting.EncodeBody(&g))
		if err := r.b.Ops.Save(); !errors.Is(err, faultfs.ErrNoSpace) {
			t.Errorf("save: %v", err)
		}
		fault.Clear()
		r.Send("T", 0, "m") // it is there, and saved when that is possible
		if err := r.b.Ops.Save(); err != nil {
			t.Error(err)
		}
	})
}

// TestInspect: what tools ask about topics, groups and connections.
func TestInspect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 2)
		start := time.Now().UnixMilli()
		for range 4 {
			r.Send("T", 0, "m", "TAGS", "a")
			time.Sleep(time.Second)
		}
		p := r.newPeer("c")
		p.Heartbeat("G", "T")
		p.Heartbeat("PG")
		r.Commit("G", "T", 0, 3)
		q := func(id int32) remoting.MessageQueue {
			return remoting.MessageQueue{Topic: "T", BrokerName: "broker-a", QueueID: id}
		}

		stats := Body(t, r.OK(remoting.ReqGetTopicStatsInfo, &remoting.TopicRequest{Topic: "T"}, nil), new(remoting.TopicStats)).OffsetTable
		if got := stats[q(0)]; len(stats) != 2 || got.MinOffset != 0 || got.MaxOffset != 4 || got.LastUpdateTimestamp != start+3000 {
			t.Errorf("topic stats %+v", stats)
		}
		r.Refused(remoting.CodeTopicNotExist, remoting.ReqGetTopicStatsInfo, &remoting.TopicRequest{Topic: "nope"}, nil)

		consumed := func(change func(*remoting.ConsumeStatsRequest)) map[remoting.MessageQueue]remoting.ConsumeOffset {
			t.Helper()
			h := &remoting.ConsumeStatsRequest{ConsumerGroup: "G"}
			change(h)
			return Body(t, r.OK(remoting.ReqGetConsumeStats, h, nil), new(remoting.ConsumeStats)).OffsetTable
		}
		got := consumed(func(*remoting.ConsumeStatsRequest) {})
		if o := got[q(0)]; len(got) != 2 || o.BrokerOffset != 4 || o.ConsumerOffset != 3 || o.LastTimestamp != start+2000 {
			t.Errorf("consume stats %+v", got)
		}
		if got := consumed(func(h *remoting.ConsumeStatsRequest) { h.TopicList = " T; ;T;nope;T" }); len(got) != 2 {
			t.Errorf("consume stats of a list %+v", got)
		}
		if got := consumed(func(h *remoting.ConsumeStatsRequest) { h.Topic = "TBW102" }); len(got) != 0 {
			t.Errorf("of a topic that it does not consume %+v", got)
		}
		if got := consumed(func(h *remoting.ConsumeStatsRequest) { h.ConsumerGroup = "nope" }); len(got) != 0 {
			t.Errorf("of nobody %+v", got)
		}
		all := Body(t, r.OK(remoting.ReqGetBrokerConsumeStats, &remoting.BrokerConsumeStatsRequest{}, nil), new(remoting.BrokerConsumeStats))
		if all.TotalDiff != 1 || all.TotalInflightDiff != 0 {
			t.Errorf("broker consume stats %+v", all)
		}
		if all := Body(t, r.OK(remoting.ReqGetBrokerConsumeStats, &remoting.BrokerConsumeStatsRequest{IsOrder: true}, nil), new(remoting.BrokerConsumeStats)); all.TotalDiff != 0 {
			t.Errorf("of ordered topics %+v", all)
		}

		cc := Body(t, r.OK(remoting.ReqGetConsumerConnectionList, &remoting.ConsumerGroupRequest{ConsumerGroup: "G"}, nil), new(remoting.ConsumerConnection))
		if len(cc.Connections) != 1 || cc.Connections[0].ClientID != "c" || cc.SubscriptionTable["T"].SubString != "*" {
			t.Errorf("connections %+v", cc)
		}
		r.Refused(remoting.CodeConsumerNotOnline, remoting.ReqGetConsumerConnectionList, &remoting.ConsumerGroupRequest{ConsumerGroup: "nope"}, nil)
		pc := Body(t, r.OK(remoting.ReqGetProducerConnectionList, &remoting.ProducerGroupRequest{ProducerGroup: "PG"}, nil), new(remoting.ProducerConnection))
		if len(pc.Connections) != 1 || pc.Connections[0].ClientID != "c" {
			t.Errorf("producers %+v", pc)
		}
		r.Refused(remoting.CodeSystemError, remoting.ReqGetProducerConnectionList, &remoting.ProducerGroupRequest{ProducerGroup: "nope"}, nil)
		if got := Body(t, r.OK(remoting.ReqGetAllProducerInfo, nil, nil), new(remoting.ProducerTable)).Data; len(got["PG"]) != 1 {
			t.Errorf("all producers %+v", got)
		}

		r.b.Groups.Find("Past", true)
		r.Commit("Past", "T", 0, 1)
		if got := Body(t, r.OK(remoting.ReqQueryTopicConsumeByWho, &remoting.TopicRequest{Topic: "T"}, nil), new(remoting.GroupList)).Groups; !slices.Equal(got, []string{"G", "Past"}) {
			t.Errorf("groups %v", got)
		}
		if got := Body(t, r.OK(remoting.ReqQueryTopicsByConsumer, &remoting.GroupRequest{Group: "G"}, nil), new(remoting.TopicList)); !slices.Equal(got.TopicList, []string{"T"}) || got.BrokerAddr != r.b.Addr() {
			t.Errorf("topics %+v", got)
		}
		if got := Body(t, r.OK(remoting.ReqQuerySubscriptionByConsumer, &remoting.SubscriptionRequest{Group: "G", Topic: "T"}, nil), new(remoting.SubscriptionAnswer)); got.Subscription == nil || got.Subscription.SubString != "*" {
			t.Errorf("subscription %+v", got)
		}
		spans := Body(t, r.OK(remoting.ReqQueryConsumeTimeSpan, &remoting.TopicGroupRequest{Group: "G", Topic: "T"}, nil), new(remoting.TimeSpans)).Spans
		if s := spans[0]; len(spans) != 2 || s.MinTimeStamp != start || s.MaxTimeStamp != start+3000 || s.ConsumeTimeStamp != start+2000 || s.DelayTime != 1000 {
			t.Errorf("time spans %+v, began at %d", spans, start)
		}
		r.Refused(remoting.CodeTopicNotExist, remoting.ReqQueryConsumeTimeSpan, &remoting.TopicGroupRequest{Group: "G", Topic: "nope"}, nil)

		units := func(change func(*remoting.QueryQueueRequest)) *remoting.QueueContent {
			t.Helper()
			h := &remoting.QueryQueueRequest{Topic: "T", Count: 2}
			change(h)
			return Body(t, r.OK(remoting.ReqQueryConsumeQueue, h, nil), new(remoting.QueueContent))
		}
		if got := units(func(h *remoting.QueryQueueRequest) { h.Index = 1 }); len(got.Units) != 2 || got.MaxQueueIndex != 4 || got.Units[0].TagsCode != 97 || got.FilterData != "" {
			t.Errorf("units %+v", got)
		}
		for _, index := range []int64{-1 << 63, 4, 1<<63 - 1} {
			units(func(h *remoting.QueryQueueRequest) { h.Index, h.Count = index, -1<<31 })
		}
		if got := units(func(h *remoting.QueryQueueRequest) { h.ConsumerGroup, h.Count = "nope", 1<<31-1 }); got.FilterData != "nope is not online!" || len(got.Units) != 4 {
			t.Errorf("units %+v", got)
		}
		r.Refused(remoting.CodeSystemError, remoting.ReqQueryConsumeQueue, &remoting.QueryQueueRequest{Topic: "T", QueueID: 9}, nil)

		r.OK(remoting.ReqCloneGroupOffset, &remoting.CloneOffsetRequest{SrcGroup: "G", DestGroup: "Copy", Topic: "T"}, nil)
		if off, _ := r.b.Offsets.Query("Copy", "T", 0); off != 3 {
			t.Errorf("copied offset %d", off)
		}
		r.OK(remoting.ReqCloneGroupOffset, &remoting.CloneOffsetRequest{SrcGroup: "G", DestGroup: "Copy2"}, nil)
		if off, _ := r.b.Offsets.Query("Copy2", "T", 0); off != 3 {
			t.Errorf("copied offset %d", off)
		}
		r.Refused(remoting.CodeInvalidParameter, remoting.ReqCloneGroupOffset, &remoting.CloneOffsetRequest{SrcGroup: "G", DestGroup: "a b", Topic: "T"}, nil)
		if table := Body(t, r.OK(remoting.ReqGetAllConsumerOffset, nil, nil), new(remoting.ConsumerOffsets)).OffsetTable; table["T@G"][0] != 3 {
			t.Errorf("all offsets %v", table)
		}
		for _, code := range []int32{remoting.ReqCleanExpiredConsumeQueue, remoting.ReqCleanUnusedTopic, remoting.ReqDeleteExpiredCommitLog} {
			r.OK(code, nil, nil)
		}
	})
}

// TestCleanUnusedTopic: 316 removes the queues of a deleted topic.
func TestCleanUnusedTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("Gone", 1)
		r.OK(remoting.ReqDeleteTopicInBroker, &remoting.TopicRequest{Topic: "Gone"}, nil)
		if _, err := r.b.Store.Put(t.Context(), &message.Message{Topic: "Gone", Body: []byte("m")}); err != nil {
			t.Fatal(err)
		}
		r.dispatched()
		r.OK(remoting.ReqCleanUnusedTopic, nil, nil)
		if left := r.b.Store.Queues(); len(left) > 0 {
			t.Errorf("queues %+v", left)
		}
	})
}
