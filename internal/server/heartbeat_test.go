package server

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/remoting"
)

var bob = access.Credentials{AccessKey: "bob-the-worker", SecretKey: "bob-hush"}

// accountsWithBob returns an access control in which bob may consume T in any group but Closed.
func (s *site) accountsWithBob() *access.Control {
	file := filepath.Join(s.t.TempDir(), "plain_acl.yml")
	s.must(os.WriteFile(file, []byte(`accounts:
- {accessKey: annabel, secretKey: annabel-hush, admin: true, defaultTopicPerm: PUB|SUB, defaultGroupPerm: PUB|SUB}
- {accessKey: bob-the-worker, secretKey: bob-hush, defaultTopicPerm: DENY, defaultGroupPerm: SUB, topicPerms: [T=SUB], groupPerms: [Closed=DENY]}
`), 0o600))
	c, err := access.Open(access.Config{ACL: true, ACLFile: file, InnerCredentials: `{"accessKey":"servers","secretKey":"servers-hush"}`}, access.Env{})
	s.must(err)
	return c
}

func entryOf(group string, topics ...string) remoting.ConsumerData {
	c := remoting.ConsumerData{GroupName: group, Type: remoting.ConsumePassively, Model: remoting.Clustering}
	for _, topic := range topics {
		c.Subscriptions = append(c.Subscriptions, remoting.Subscription{Topic: topic, SubString: "*", SubVersion: 1})
	}
	return c
}

func heartbeatBy(user access.Credentials, hb remoting.Heartbeat) *remoting.Command {
	req := remoting.NewRequest(remoting.ReqHeartBeat, nil)
	hb.ClientID, hb.Fingerprint = user.AccessKey, 7
	req.Body = remoting.EncodeBody(&hb)
	return user.Sign(req)
}

// isMember reports whether the broker on 10.0.0.3 has bob in a group.
func (s *site) isMember(group string) bool {
	req := remoting.NewRequest(remoting.ReqGetConsumerListByGroup, &remoting.ConsumerGroupRequest{ConsumerGroup: group})
	resp, err := s.dial("10.0.0.99", "10.0.0.3:10911").Invoke(s.t.Context(), ann.Sign(req))
	s.must(err)
	return strings.Contains(string(resp.Body), bob.AccessKey)
}

func TestAConsumerThatFailsKeepsNoOtherOutOfItsHeartbeat(t *testing.T) {
	for _, c := range []struct {
		name, addr                string
		brokerChecks, relayChecks bool
	}{
		{"broker", "10.0.0.3:10911", true, false},
		{"through a relay", relayAddr, true, false},
		{"only the relay checks", relayAddr, false, true},
		{"both check", relayAddr, true, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			withSite(t, func(s *site) {
				o := s.brokerOptions("10.0.0.3", "a")
				if c.brokerChecks {
					o.Access = s.accountsWithBob()
				}
				if c.relayChecks {
					s.changeProxy = func(o *Options) { o.Access = s.accountsWithBob() }
				}
				s.startProxy()
				s.start("10.0.0.3", o)
				conn := s.dial("10.0.0.98", c.addr)
				s.succeeds(conn, heartbeatBy(bob, remoting.Heartbeat{
					Producers: []remoting.ProducerData{{GroupName: strings.Repeat("p", 256)}, {GroupName: "P"}},
					Consumers: []remoting.ConsumerData{
						entryOf("Closed", "T"), entryOf(strings.Repeat("g", 256), "T"), entryOf("G", "T"), entryOf("Nosy", "T", "Secret"),
					},
				}))
				for group, want := range map[string]bool{"G": true, "Closed": false, "Nosy": false} {
					if got := s.isMember(group); got != want {
						t.Errorf("member of %s: %t, want %t", group, got, want)
					}
				}
				producers := remoting.NewRequest(remoting.ReqGetProducerConnectionList, nil)
				producers.Ext.Set("producerGroup", "P")
				s.succeeds(s.dial("10.0.0.99", "10.0.0.3:10911"), ann.Sign(producers))

				resp, err := conn.Invoke(s.t.Context(), heartbeatBy(bob, remoting.Heartbeat{Consumers: []remoting.ConsumerData{entryOf("Closed", "T")}}))
				if err != nil || resp.Code != remoting.CodeNoPermission {
					t.Errorf("a heartbeat of which nothing is left: %v, %v", resp, err)
				}
			})
		})
	}
}

func TestAShortHeartbeatLetsNoDeniedConsumerIn(t *testing.T) {
	withSite(t, func(s *site) {
		o := s.brokerOptions("10.0.0.3", "a")
		o.Access = s.accountsWithBob()
		b := s.start("10.0.0.3", o).Servers().Broker
		s.succeeds(s.dial("10.0.0.99", b.Addr()), heartbeatBy(ann, remoting.Heartbeat{Consumers: []remoting.ConsumerData{entryOf("Nosy", "Secret")}}))
		conn := s.dial("10.0.0.98", b.Addr())
		for _, c := range []struct {
			hb        remoting.Heartbeat
			asksAgain string
		}{
			{remoting.Heartbeat{Consumers: []remoting.ConsumerData{entryOf("G", "T"), entryOf("Nosy", "Secret")}}, "true"},
			{remoting.Heartbeat{Consumers: []remoting.ConsumerData{entryOf("G"), entryOf("Nosy")}, WithoutSub: true}, "true"},
			{remoting.Heartbeat{Consumers: []remoting.ConsumerData{entryOf("G"), entryOf("Closed")}, WithoutSub: true}, "true"},
			{remoting.Heartbeat{Consumers: []remoting.ConsumerData{entryOf("G")}, WithoutSub: true}, "false"},
		} {
			got := s.succeeds(conn, heartbeatBy(bob, c.hb)).Ext.Value("IS_SUB_CHANGE")
			if got != c.asksAgain || !s.isMember("G") || s.isMember("Nosy") || s.isMember("Closed") {
				t.Errorf("%+v: IS_SUB_CHANGE is %s; in G %t, in Nosy %t, in Closed %t", c.hb, got, s.isMember("G"), s.isMember("Nosy"), s.isMember("Closed"))
			}
		}
	})
}
