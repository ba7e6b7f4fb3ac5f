package server

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/admin/provision"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/remoting"
)

// call sends a request, and checks its status and that its error has some parts.
func (s *webSite) call(status int, method, path, body string, parts ...string) webReply {
	s.t.Helper()
	r := s.tryMethod(method, path, body)
	if r.status != status {
		s.t.Fatalf("%s %s %s: %d %s; want %d", method, path, body, r.status, r.Error, status)
	}
	s.says(r.Error, parts...)
	synctest.Wait()
	return r
}

func TestOpenAPIHasAllProperties(t *testing.T) {
	for schema, words := range map[string][]string{
		"TopicProperties": provision.Words[remoting.TopicConfig](), "GroupProperties": provision.Words[remoting.GroupConfig](),
	} {
		described := slices.Sorted(maps.Keys(inSpec(openAPI(), "components", "schemas", schema, "properties")))
		if !slices.Equal(described, slices.Sorted(slices.Values(words))) {
			t.Errorf("%s has %v, and the commands have %v", schema, described, words)
		}
	}
}

func TestHTTPCreatesTopicsAndGroups(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		a := admin.New(s.operator)
		for path, body := range map[string]string{
			"/topics/T": "\ufeff" + `{"queues": 2, "type": "fifo", "retention": "7d", "send-rate": null}`,
			"/groups/G": `{"retries": 3, "retry-delays": ["2s", "1m"], "keep-unread": true}`,
		} {
			s.call(404, "GET", path, "", "does not exist")
			var starting sync.WaitGroup // the instances of an application start together
			for range 8 {
				starting.Go(func() { s.same(s.tryMethod("PUT", path, body).Error, "") })
			}
			starting.Wait()
			s.same(s.call(200, "PUT", path, body).Created, false)
			s.same(s.call(200, "PUT", path, "").Created, false)
			all, _ := json.Marshal(s.call(200, "GET", path, "").Properties)
			s.same(s.call(200, "PUT", path, string(all)).Created, false)
			copied := s.call(200, "PUT", path+"2", string(all))
			s.same([]any{copied.Created, copied.Properties}, []any{true, s.call(200, "GET", path, "").Properties})
		}
		topics, err := catalog.TopicCopies(s.ctx, a, "T")
		s.must(err)
		groups, err := catalog.GroupCopies(s.ctx, a, "G")
		s.must(err)
		for i := range 2 {
			s.same([]any{topics[i].Config.ReadQueueNums, catalog.SettingOf(topics[i].Config, "retention"), catalog.SettingOf(topics[i].Config, "type")}, "[2 7d fifo]")
			s.same([]any{groups[i].Config.RetryMaxTimes, catalog.SettingOf(groups[i].Config, "keep-unread")}, "[3 true]")
		}
		s.post(200, "T/messages?messageGroup=g", "at once")

		s.call(409, "PUT", "/topics/T", `{"retention": "1h"}`, "retention 7d instead of 1h", "gantry topic update T")
		s.call(409, "PUT", "/topics/T", `{"compaction": true}`, "exists already")
		s.call(409, "PUT", "/groups/G", `{"retries": 0, "keep-unread": false}`, "retries 3 instead of 0", "keep-unread true instead of")
		s.call(409, "PUT", "/topics/U", `{"write-queues": 8, "read-queues": 2}`, "nothing was changed", "--force")
		s.call(400, "PUT", "/topics/U", `{"queus": 1}`, `no property "queus"`, "queues")
		s.call(400, "PUT", "/topics/U", `{"queues": 0}`, "queues:")
		s.call(400, "PUT", "/topics/U", `queues=1`, "JSON object")
		s.call(400, "PUT", "/topics/U?queues=1", ``, "into the body")
		s.call(400, "PUT", "/topics/U?cluster=other", ``, "cluster: name one of")
		s.call(400, "PUT", "/topics/a%20b", ``, "a b")
		s.call(404, "GET", "/topics/U", "")
		s.same(s.call(405, "DELETE", "/topics/T", "").header.Get("Allow"), "PUT, GET")
	})
}

func TestHTTPCreatesNothingWhileABrokerIsUnreachable(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		s.serve("b", nil)
		s.serve("a", nil)
		s.call(200, "PUT", "/topics/T", "")
		s.call(200, "PUT", "/groups/G", "")
		s.must(s.brokers["b"].Shutdown(s.ctx))
		time.Sleep(time.Second)
		s.call(503, "PUT", "/groups/H", "", "broker b", "try again")
		s.call(503, "GET", "/topics/T/groups/G/lag", "", "try again")
	})
}

func TestHTTPLag(t *testing.T) {
	for _, ordered := range []bool{false, true} {
		atEachEdge(t, func(s *webSite) {
			lag := func(want string) {
				s.t.Helper()
				r := s.call(200, "GET", "/topics/T/groups/G/lag", "")
				s.same(fmt.Sprintf("%d = %d + %d + %d", r.Lag, r.Ready, r.InFlight, r.Retrying), want)
			}
			s.call(404, "GET", "/topics/T/groups/G/lag", "", "T")
			s.topicT("", "a")
			s.call(200, "PUT", "/groups/G", fmt.Sprintf(`{"ordered": %t}`, ordered))
			lag("0 = 0 + 0 + 0")
			s.post(200, "T/batch", "[1, 2, 3, 4, 5]")
			lag("5 = 5 + 0 + 0") // before the first worker, so that one can be started
			got := s.post(200, "T/groups/G/receive?max=3", "").Messages
			s.post(200, "T/groups/G/ack?receipt="+got[0].Receipt, "")
			s.post(200, "T/groups/G/extend?invisible=1m&receipt="+got[1].Receipt, "")
			s.post(200, "T/groups/G/nack?delay=1m&receipt="+got[2].Receipt, "")
			if ordered { // the two that nobody has read wait for their queue
				lag("4 = 0 + 1 + 1")
			} else {
				lag("4 = 2 + 1 + 1")
			}
			if time.Sleep(2 * time.Minute); !ordered { // both are in the retry topic now
				lag("4 = 4 + 0 + 0")
			}
			s.same(len(s.drain("G", "")), 4)
			lag("0 = 0 + 0 + 0")
		})
	}
}

// An autoscaler starts the workers of each topic by its lag, whatever the group's other workers do.
func TestHTTPLagOfAGroupThatIsOnlineAtAnotherTopic(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	atEachEdge(t, func(s *webSite) {
		lag := func(want int) {
			s.t.Helper()
			s.post(200, "U/groups/G/receive?wait=1s", "")
			r := s.call(200, "GET", "/topics/T/groups/G/lag", "")
			s.same([]any{r.Lag, len(r.Warnings)}, []int{want, 0})
		}
		s.topicT("", "a")
		s.call(200, "PUT", "/topics/U", "")
		s.post(200, "T/messages", "m")
		s.says(s.call(200, "GET", "/topics/T/groups/G/lag", "").Warnings, "no broker of topic T has group G")
		s.call(200, "PUT", "/groups/G", "")
		lag(1) // before the first worker of T

		s.post(200, "T/groups/G/nack?delay=10s&receipt="+s.one("").Receipt, "")
		time.Sleep(time.Minute)
		s.post(200, "T/groups/G/nack?delay=1h&receipt="+s.one("").Receipt, "") // in the retry topic
		s.post(200, "T/messages", "n")
		time.Sleep(10 * time.Minute)
		lag(2) // after its last worker has stopped
	})
}

func TestHTTPGroupWithOrderByKey(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		s.call(200, "PUT", "/topics/T", `{"type": "fifo"}`)
		all, _ := json.Marshal(s.call(200, "PUT", "/groups/G", `{"order": "key"}`).Properties)
		s.same(s.call(200, "PUT", "/groups/H", string(all)).Properties["order"], "key")
		s.call(409, "PUT", "/groups/G", `{"order": "queue"}`, "exists already")
		s.call(400, "PUT", "/groups/I", `{"order": "key", "ordered": true}`)
		s.post(200, "T/batch?messageGroup=alice", "[1, 2, 3]")
		s.same(len(s.post(200, "T/groups/G/receive?max=3", "").Messages), 1)
		r := s.call(200, "GET", "/topics/T/groups/G/lag", "")
		s.same([]int{r.Lag, r.Ready, r.InFlight, r.WaitingForKey}, "[3 0 1 2]")
	})
}

func TestHTTPCreationNeedsThePermissionsOfTheCommands(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		file := filepath.Join(s.t.TempDir(), "plain_acl.yml")
		s.must(os.WriteFile(file, []byte(`
globalWhiteRemoteAddresses: [10.0.0.99, 10.0.0.3]
accounts:
- {accessKey: manager, secretKey: manager-hush, admin: true}
- {accessKey: consumer, secretKey: consumer-hush, defaultTopicPerm: DENY, defaultGroupPerm: DENY, topicPerms: [T=SUB], groupPerms: [G=SUB]}`), 0o600))
		control, err := access.Open(access.Config{ACL: true, ACLFile: file}, access.Env{})
		s.must(err)
		s.serve("a", func(o *Options) { o.Access = control }, "aclEnable=true", "autoCreateTopicEnable=false")
		s.call(200, "PUT", "/topics/U", "") // from a whitelisted address
		s.from = "10.0.0.50"
		s.call(401, "PUT", "/topics/T", "")
		s.call(401, "GET", "/topics/U/groups/G/lag", "")
		s.user = access.Credentials{AccessKey: "consumer", SecretKey: "consumer-hush"}
		s.call(403, "PUT", "/topics/T", "", "permission") // although the server's own address is whitelisted
		s.call(403, "PUT", "/groups/G", "", "permission")
		s.user = access.Credentials{AccessKey: "manager", SecretKey: "manager-hush"}
		s.same(s.call(200, "PUT", "/topics/T", "").Created, true)
		s.same(s.call(200, "PUT", "/groups/G", "").Created, true)
		s.post(200, "T/messages", "m")
		s.user = access.Credentials{AccessKey: "consumer", SecretKey: "consumer-hush"}
		s.same(s.call(200, "GET", "/topics/T/groups/G/lag", "").Lag, 1)
		s.post(200, "T/groups/G/nack?delay=10s&receipt="+s.post(200, "T/groups/G/receive", "").Messages[0].Receipt, "")
		time.Sleep(time.Minute) // the message is in the retry topic now, for which the user has no permission
		s.same(s.call(200, "GET", "/topics/T/groups/G/lag", "").Ready, 1)
		s.call(403, "GET", "/topics/U/groups/G/lag", "")
		s.call(403, "GET", "/topics/T/groups/H/lag", "")
	})
}

func TestHTTPNamesTheMissingPermission(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		control, err := access.Open(access.Config{
			Authentication: true, Authorization: true, InitUser: `{"username":"annabel","password":"annabel-hush"}`,
			InnerCredentials: `{"accessKey":"servers","secretKey":"servers-hush"}`,
		}, access.Env{Cluster: "DefaultCluster"})
		s.must(err)
		s.serve("a", func(o *Options) { o.Access = control })
		s.topicT("", "a")
		create := remoting.NewRequest(access.ReqCreateUser, nil)
		create.Ext.Set("username", "adm")
		create.Body = []byte(`{"password":"adm-hush"}`)
		resp, err := s.operator.Invoke(s.ctx, brokerIPs["a"]+":10911", create)
		s.must(err)
		s.must(resp.Err())
		s.user = access.Credentials{AccessKey: "adm", SecretKey: "adm-hush"}
		s.call(403, "PUT", "/groups/G", "", `"gantry user allow adm --resource Cluster:DefaultCluster --actions get"`)
		s.call(403, "POST", "/topics/T/delayed?key=k", "", "may not list the delayed messages of topic T", "get")
	})
}

func TestReadOnlyHTTPPortCreatesNothing(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		s.serve("a", func(o *Options) { o.HTTP.ReadOnly = true })
		s.call(403, "PUT", "/groups/G", "", "--http-readonly")
		s.call(403, "POST", "/groups/G/dead-letters/resend", "", "--http-readonly")
		s.call(403, "POST", "/groups/G/dead-letters/purge", "", "--http-readonly")
		s.call(404, "GET", "/groups/G", "")
	})
}
