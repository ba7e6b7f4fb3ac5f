package server

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/messaging/ops"
)

func TestGatewayWithholdsTheDeadLettersOfADeniedTopic(t *testing.T) {
	for _, edge := range []string{"broker", "proxy"} {
		t.Run(edge, func(t *testing.T) {
			withWebSite(t, func(s *webSite) {
				file := filepath.Join(s.t.TempDir(), "plain_acl.yml")
				s.must(os.WriteFile(file, []byte(`
accounts:
- {accessKey: annabel, secretKey: annabel-hush, admin: true}
- {accessKey: bookkeeper, secretKey: bookkeeper-hush, defaultTopicPerm: SUB, defaultGroupPerm: SUB, topicPerms: [Salaries=DENY]}`), 0o600))
				withAccounts := func(o *Options) {
					control, err := access.Open(access.Config{ACL: true, ACLFile: file, InnerCredentials: `{"accessKey":"servers","secretKey":"servers-hush"}`}, access.Env{})
					s.must(err)
					takingMessages(o)
					o.Access, o.Credentials, o.Relay = control, servers, nil
				}
				s.serve("a", withAccounts, "aclEnable=true")
				s.endpoint = brokerIPs["a"] + ":8081"
				if edge == "proxy" {
					s.changeProxy = withAccounts
					s.edge, s.url, s.endpoint = s.startProxy(), "http://"+relayIP, relayIP+":8081"
				}
				s.user = ann
				for _, topic := range []string{"Salaries", "Orders"} {
					s.addTopic(topic, "NORMAL", "a")
					s.post(200, topic+"/messages", topic)
					s.post(200, topic+"/groups/G/reject?receipt="+s.post(200, topic+"/groups/G/receive", "").Messages[0].Receipt, "")
				}

				s.user = access.Credentials{AccessKey: "bookkeeper", SecretKey: "bookkeeper-hush"}
				s.same(s.letters(""), "[Orders]")
				s.says(s.call(200, "GET", lettersPath, "").Warnings, "denied to this user: 1")
				overHTTP := s.post(200, "%25DLQ%25G/groups/web/receive?max=1", "").Messages
				s.same([]any{len(overHTTP), overHTTP[0].Body}, "[1 Orders]")
				overGRPC := s.appOf(s.user, "consumer").receive("rpc", "%DLQ%G", "a")
				s.same([]any{len(overGRPC), string(overGRPC[0].Body)}, "[1 Orders]")
				s.same(len(s.call(200, "GET", "/groups/web/dead-letters", "").Messages), 0)

				s.user = ann
				s.same(s.letters(""), "[Salaries Orders]")
				for _, group := range []string{"web", "rpc"} {
					kept := s.call(200, "GET", "/groups/"+group+"/dead-letters", "").Messages
					s.same([]any{len(kept), kept[0].OriginalTopic, kept[0].Reason}, []any{1, "Salaries", ops.WithheldReason})
				}
			})
		})
	}
}
