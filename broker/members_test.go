package broker

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/remoting"
)

// TestHeartbeatKinds: groups that are not like others.
func TestHeartbeatKinds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 1)
		p := r.newPeer("p")
		part := func(name string, f func(*testing.T)) { t.Log(name); f(t) } // a bubble has no subtests
		part("broadcast", func(t *testing.T) {
			hb := p.HeartbeatOf("B", "T")
			hb.Consumers[0].Model = remoting.Broadcasting
			p.OK(remoting.ReqHeartBeat, nil, remoting.EncodeBody(hb))
			synctest.Wait()
			if n := len(p.Pushes); n != 0 {
				t.Errorf("%d notifications: each of its members has all queues", n)
			}
		})
		part("quiet", func(t *testing.T) {
			r.UpdateGroup("Q", func(g *remoting.GroupConfig) { g.NotifyConsumerIDsChanged = false })
			p.Heartbeat("Q", "T")
			synctest.Wait()
			if n := len(p.Pushes); n != 0 {
				t.Errorf("%d notifications of a group that wants none", n)
			}
		})
		part("unit mode, orderly", func(t *testing.T) {
			r.UpdateGroup("U", func(g *remoting.GroupConfig) { g.ConsumeMessageOrderly, g.RetryQueueNums = true, 5 })
			hb := p.HeartbeatOf("U", "T")
			hb.Consumers[0].UnitMode = true
			p.OK(remoting.ReqHeartBeat, nil, remoting.EncodeBody(hb))
			topic, _ := r.b.topics.Get("%RETRY%U")
			if topic == nil || topic.TopicSysFlag != metadata.TopicFlagUnitSub || !topic.Order || topic.ReadQueueNums != 5 {
				t.Errorf("retry topic %+v", topic)
			}
		})
		part("not allowed", func(t *testing.T) {
			defer r.configure(map[string]string{"autoCreateSubscriptionGroup": "false"})()
			hb := p.HeartbeatOf("New", "T")
			hb.Consumers = append(hb.Consumers, p.HeartbeatOf("U", "T").Consumers...)
			p.OK(remoting.ReqHeartBeat, nil, remoting.EncodeBody(hb))
			if _, err := p.Members("New"); call.Code(err) != remoting.CodeSystemError {
				t.Errorf("a member of a group that may not be made: %v", err)
			}
			if ids, err := p.Members("U"); err != nil || len(ids) != 1 {
				t.Errorf("the group beside it: %v, %v", ids, err)
			}
		})
		part("heartbeat V2", func(t *testing.T) {
			sql := p.HeartbeatOf("V", "T")
			s := &sql.Consumers[0].Subscriptions[0]
			s.ExpressionType, s.SubString = remoting.ExpressionSQL92, "a > 1"
			sql.Fingerprint = 7
			p.OK(remoting.ReqHeartBeat, nil, remoting.EncodeBody(sql))
			short := p.HeartbeatOf("V", "T")
			short.Consumers[0].Subscriptions, short.WithoutSub, short.Fingerprint = nil, true, 7
			resp := p.OK(remoting.ReqHeartBeat, nil, remoting.EncodeBody(short))
			if got := resp.Ext.Value("IS_SUB_CHANGE"); got != "false" {
				t.Errorf("IS_SUB_CHANGE=%s", got)
			}
			if f, ok := r.b.filters.Get("T", "V"); !ok || f.Dead() {
				t.Errorf("a heartbeat without subscriptions ends the filter: %+v", f)
			}
			p.OK(remoting.ReqUnregisterClient, &remoting.UnregisterClientRequest{ClientID: "p", ConsumerGroup: "V"}, nil)
			if f, _ := r.b.filters.Get("T", "V"); !f.Dead() {
				t.Error("the filter outlives its group")
			}
		})
		part("broken SQL", func(t *testing.T) {
			hb := p.HeartbeatOf("S", "T")
			s := &hb.Consumers[0].Subscriptions[0]
			s.ExpressionType, s.SubString = remoting.ExpressionSQL92, "a >"
			p.OK(remoting.ReqHeartBeat, nil, remoting.EncodeBody(hb))
			h := PullHeader("T", 0, 0)
			h.ConsumerGroup, h.SysFlag = "S", 0
			r.Refused(remoting.CodeSubscriptionParseFailed, remoting.ReqPullMessage, h, nil)
		})
		part("bad names", func(t *testing.T) {
			groups := r.b.groups.Len()
			for _, group := range []string{"../x", "a.b", "a b", strings.Repeat("x", 250)} {
				p.OK(remoting.ReqHeartBeat, nil, remoting.EncodeBody(p.HeartbeatOf(group, "T")))
			}
			r.Refused(remoting.CodeSystemError, remoting.ReqHeartBeat, nil, remoting.EncodeBody(p.HeartbeatOf(strings.Repeat("x", 300), "T")))
			if n := r.b.groups.Len(); n != groups {
				t.Errorf("%d groups were made", n-groups)
			}
		})
		part("expiry", func(t *testing.T) {
			p.Heartbeat("E", "T")
			time.Sleep(131 * time.Second)
			if _, err := r.Members("E"); call.Code(err) != remoting.CodeSystemError {
				t.Errorf("a silent member is still there: %v", err)
			}
		})
	})
}
