package server

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/testkit/tier"
)

func TestHTTPListsAndRecallsDelayedMessages(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	atEachEdge(t, func(s *webSite) {
		s.topicT("", "a", "b")
		for range 4 {
			s.post(200, "T/messages?delay=10m&key=order-1&key=all", "by key")
		}
		id := s.post(200, "T/messages?delay=9m", "by id").Messages[0].ID
		handle := s.post(200, "T/messages?delay=8m", "by handle").Messages[0].RecallHandle
		s.post(200, "T/messages?delay=7m&key=order-2", "kept")
		time.Sleep(time.Second)

		all := s.post(200, "T/delayed?max=3", "")
		s.same(fmt.Sprint(all.More, all.Messages[0].Keys, all.Messages[2].ID == id), "true [order-2] true")
		s.same(len(s.post(200, "T/delayed?key=order-1", "").Messages), 4)
		s.same(s.post(200, "T/recall?key=order-1", "").Recalled, 4)
		s.same(s.post(200, "T/recall?key=all", "").AlreadyRecalled, 4)
		s.same(s.post(200, "T/recall?id="+id, "").Messages[0].ID, id)
		s.same(s.post(200, "T/recall?handle="+url.QueryEscape(handle), "").Recalled, 1)
		s.same(s.post(200, "T/recall?key=none", "").Recalled, 0)
		s.same(len(s.post(200, "T/delayed?key=order-1", "").Messages), 0)
		for _, query := range []string{"recall", "recall?key=", "recall?key=a&key=b", "recall?key=a&id=b", "recall?id=a&handle=b", "recall?handle=b", "delayed?key=", "delayed?max=0"} {
			s.post(400, "T/"+query, "")
		}
		s.post(404, "U/recall?key=k", "")

		time.Sleep(11 * time.Minute)
		s.post(400, "T/recall?handle="+url.QueryEscape(handle), "")
		s.drained("kept")
	})
}

func TestHTTPRecallFailsWhileABrokerIsUnreachable(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		s.topicT("", "a", "b")
		s.post(200, "T/batch?delay=10m&key=k", "1\n2")
		s.stop("b")
		s.post(503, "T/recall?key=k", "")
		s.post(503, "T/delayed?key=k", "")
	})
}

// The name server drops a stopped broker from the route, so a proxy that starts later has never seen it there.
func TestHTTPRecallFailsForABrokerThatStoppedBeforeTheProxyStarted(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		s.serve("b", nil)
		s.serve("a", nil)
		s.topicT("", "a", "b")
		s.stop("b")
		time.Sleep(time.Minute)
		s.serveProxy()
		s.post(503, "T/recall?key=k", "")
	})
}

func TestHTTPPermissionsForDelayedMessages(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		file := filepath.Join(s.t.TempDir(), "plain_acl.yml")
		s.must(os.WriteFile(file, []byte(`
globalWhiteRemoteAddresses: [10.0.0.99]
accounts:
- {accessKey: producer, secretKey: producer-hush, defaultTopicPerm: DENY, defaultGroupPerm: DENY, topicPerms: [T=PUB]}
- {accessKey: consumer, secretKey: consumer-hush, defaultTopicPerm: DENY, defaultGroupPerm: DENY, topicPerms: [T=SUB]}
- {accessKey: stranger, secretKey: stranger-hush, defaultTopicPerm: DENY, defaultGroupPerm: DENY}`), 0o600))
		control, err := access.Open(access.Config{ACL: true, ACLFile: file}, access.Env{})
		s.must(err)
		s.serve("a", func(o *Options) { o.Access = control }, "aclEnable=true")
		s.post(200, "T/messages?delay=1m&key=k", "m")
		s.from = "10.0.0.50"
		s.post(401, "T/delayed", "")
		for _, c := range []struct {
			user, to string
			status   int
		}{
			{"stranger", "T/delayed", 403}, {"stranger", "T/recall?key=k", 403}, {"consumer", "T/delayed", 200}, {"consumer", "T/recall?key=k", 403},
			{"producer", "T/recall?key=k", 200},
		} {
			s.user = access.Credentials{AccessKey: c.user, SecretKey: c.user + "-hush"}
			s.post(c.status, c.to, "")
		}
	})
}
