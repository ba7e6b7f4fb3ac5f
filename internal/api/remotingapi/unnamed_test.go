package remotingapi_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/admin"
	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/remoting"
)

const updateGroup = remoting.ReqUpdateAndCreateSubscriptionGroup

func groupAt(p *Peer, name string) *remoting.GroupConfig {
	return Body(p.T, p.OK(remoting.ReqGetSubscriptionGroupConfig, &remoting.GroupRequest{Group: name}, nil), new(remoting.GroupConfig))
}

func TestUpdateOfAGroupKeepsWhatItsBodyLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.UpdateGroup("G", func(g *remoting.GroupConfig) {
			g.ConsumeMessageOrderly, g.ConsumeTimeoutMinute, g.RetryPolicy = true, 40, remoting.RawJSON(`{"type":"EXPONENTIAL"}`)
			g.Attributes = map[string]string{"+consume.rate": "100"}
		})
		// This is what mqadmin 4.9 sends for "updateSubGroup -g G -r 5".
		r.OK(updateGroup, nil, []byte(`{"brokerId":0,"consumeBroadcastEnable":false,"consumeEnable":true,"consumeFromMinEnable":false,"groupName":"G",
			"notifyConsumerIdsChangedEnable":true,"retryMaxTimes":5,"retryQueueNums":1,"whichBrokerWhenConsumeSlowly":1}`))
		r.OK(updateGroup, nil, []byte(`{groupName:'G',retry_queue_nums:2}`))
		g := groupAt(r.Peer, "G")
		isKept := g.ConsumeMessageOrderly && g.ConsumeTimeoutMinute == 40 && strings.Contains(string(g.RetryPolicy), "EXPONENTIAL") && g.Attributes["consume.rate"] == "100"
		if !isKept || g.RetryMaxTimes != 5 || g.RetryQueueNums != 2 {
			t.Errorf("the group is %+v", g)
		}
	})
}

func TestDefaultOfAToolDoesNotEndTheOrderOfAGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 1)
		ordered := func(g *remoting.GroupConfig) { g.ConsumeMessageOrderly = true }
		unordered := remoting.NewGroupConfig("G")
		fewerRetries := unordered
		fewerRetries.RetryMaxTimes = 5

		r.UpdateGroup("G", ordered)
		if remark := r.Refused(remoting.CodeInvalidParameter, updateGroup, nil, remoting.EncodeBody(&fewerRetries)); !strings.Contains(remark, "-o true") {
			t.Errorf("the remark is %q", remark)
		}
		r.Refused(remoting.CodeInvalidParameter, remoting.ReqUpdateSubscriptionGroupList, nil, remoting.EncodeBody(&remoting.GroupConfigList{Groups: []remoting.GroupConfig{fewerRetries}}))
		r.OK(updateGroup, nil, remoting.EncodeBody(&unordered)) // the group has not consumed yet

		r.UpdateGroup("G", ordered)
		r.OK(remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: "G", Topic: "T"}, nil)
		r.Refused(remoting.CodeInvalidParameter, updateGroup, nil, remoting.EncodeBody(&unordered))
		if !groupAt(r.Peer, "G").ConsumeMessageOrderly {
			t.Error("the order has ended")
		}

		meant := admin.NewUpdate(updateGroup, nil)
		meant.Body = remoting.EncodeBody(&fewerRetries)
		if resp, err := r.Invoke(t.Context(), meant); err != nil || resp.Code != remoting.CodeSuccess || groupAt(r.Peer, "G").ConsumeMessageOrderly {
			t.Errorf("a deliberate update gets %v, %v", resp, err)
		}
	})
}

func TestDefaultOfAToolDoesNotEndTheOrderInATopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		ordered := func(h *remoting.CreateTopicRequest) { h.Order = true }
		r.CreateTopic("T", 1, ordered)
		r.CreateTopic("T", 1) // no group depends on the flag
		r.CreateTopic("T", 1, ordered)
		r.UpdateGroup("G", func(g *remoting.GroupConfig) { g.Attributes = map[string]string{"+consume.order": "topic"} })
		r.OK(remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: "G", Topic: "T"}, nil)
		readOnly := &remoting.CreateTopicRequest{Topic: "T", ReadQueueNums: 1, WriteQueueNums: 1, Perm: remoting.PermRead, TopicFilterType: remoting.FilterTypeSingle}
		r.Refused(remoting.CodeInvalidParameter, remoting.ReqUpdateAndCreateTopic, readOnly, nil)
		if resp, err := r.Invoke(t.Context(), admin.NewUpdate(remoting.ReqUpdateAndCreateTopic, readOnly)); err != nil || resp.Code != remoting.CodeSuccess {
			t.Errorf("a deliberate update gets %v, %v", resp, err)
		}
	})
}
