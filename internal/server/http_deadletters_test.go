package server

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/remoting"
)

const lettersPath = "/groups/G/dead-letters"

// reject sends a job for G, and makes it a dead letter.
func (s *webSite) reject(labels, body, reason string) {
	s.t.Helper()
	s.post(200, "T/messages?"+labels, body)
	s.post(200, "T/groups/G/reject?reason="+reason+"&receipt="+s.one("").Receipt, "")
}

// letters returns the bodies of a page of G's dead letters.
func (s *webSite) letters(query string) (bodies []string) {
	s.t.Helper()
	for _, m := range s.call(200, "GET", lettersPath+"?"+query, "").Messages {
		bodies = append(bodies, m.Body)
	}
	return bodies
}

func TestProgramFinishesWithDeadLetters(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		s.topicT("", "a")
		s.call(404, "GET", lettersPath, "", "does not exist")
		s.call(404, "POST", lettersPath+"/resend", "", "does not exist")
		s.call(404, "POST", lettersPath+"/purge", "", "does not exist")
		s.call(200, "PUT", "/groups/G", `{"order": "key"}`)
		s.same(s.letters(""), "[]")
		s.reject("messageGroup=alice&key=k1", "a1", "Card+declined")
		s.reject("messageGroup=bob&key=k2&key=k11", "b1", "timeout")
		s.reject("messageGroup=alice", "a2", "timeout")
		s.same(s.drain("G", ""), "[]")

		first := s.call(200, "GET", lettersPath+"?max=2", "")
		s.same([]any{first.Count, first.More, first.Messages[0].Reason, first.Messages[0].OriginalTopic}, "[3 true Card declined T]")
		for query, want := range map[string]string{
			"cursor=" + first.Cursor: "[a2]", "key=k1": "[a1]", "messageGroup=alice": "[a1 a2]", "reason=card": "[a1]",
			"reason=timeout&messageGroup=bob": "[b1]", "topic=U": "[]", "id=" + first.Messages[1].ID: "[b1]", "from=-1h": "[a1 b1 a2]",
			"to=" + time.Now().UTC().Format(time.DateOnly): "[a1 b1 a2]",
		} {
			s.same(s.letters(query), want)
		}
		for _, query := range []string{"key=", "key=a&key=b", "id=1&key=k", "from=then", "dryRun=maybe", "keys=k1"} {
			s.call(400, "POST", lettersPath+"/resend?"+query, "")
		}
		s.call(400, "POST", lettersPath+"/resend", `{"key": "k1"}`, "into the URL")
		s.call(400, "POST", lettersPath+"/purge?key=k1", "", "no parameter")
		s.call(400, "GET", lettersPath+"?cursor=x", "", "cursor")

		s.same(s.call(200, "POST", lettersPath+"/resend?dryRun=true", "").Resent, 3)
		s.same(s.call(200, "POST", lettersPath+"/resend?messageGroup=alice", "").Resent, 2)
		repeated := s.call(200, "POST", lettersPath+"/resend?messageGroup=alice", "")
		s.same([]int{repeated.Resent, repeated.Skipped}, "[0 2]")
		s.same(s.drain("G", ""), "[a1 a2]")
		s.same([]any{s.letters(""), s.letters("all=true")}, "[[b1] [a1 b1 a2]]")

		s.says(s.call(200, "POST", lettersPath+"/purge?dryRun=true", "").Warnings, "409", "1 message", "force=true")
		s.same(s.call(200, "POST", lettersPath+"/purge?dryRun=true&force=true", "").Warnings, "[]")
		s.call(409, "POST", lettersPath+"/purge", "", "1 message", "force=true")
		purged := s.call(200, "POST", lettersPath+"/purge?force=true", "")
		s.same([]int{purged.Purged, purged.PurgedResent}, "[1 2]")
		s.same(s.letters("all=true"), "[]")
	})
}

func TestResendReachesAGroupThatHasNotPolledSinceTheRestart(t *testing.T) {
	for _, group := range []string{`{"order": "key"}`, `{"retries": 0}`} {
		withWebSite(t, func(s *webSite) {
			o := s.brokerOptions(brokerIPs["a"], "a")
			takingMessages(&o)
			s.url = "http://" + brokerIPs["a"]
			s.brokers["a"] = s.start(brokerIPs["a"], o)
			restart := func() {
				s.stop("a")
				s.brokers["a"] = s.start(brokerIPs["a"], o)
			}
			s.topicT("", "a")
			s.call(200, "PUT", "/groups/G", group)
			s.reject("key=k1", "one", "x")
			s.reject("key=k2", "two", "x")
			restart()
			resend := s.call(200, "POST", lettersPath+"/resend?key=k1", "")
			s.same([]any{resend.Resent, resend.Warnings, s.call(200, "GET", "/topics/T/groups/G/lag", "").Ready}, "[1 [] 1]")
			m := s.one("")
			s.same([]any{m.Body, m.Attempt}, "[one 1]")
			restart()
			s.same(s.letters(""), "[two]")
		})
	}
}

func TestResentMessagesOfAKeyComeOneByOneInTheirOrder(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		s.serve("a", nil)
		s.topicT("", "a")
		s.call(200, "PUT", "/groups/G", `{"order": "key"}`)
		for i := range 3 {
			s.reject(fmt.Sprint("messageGroup=alice&key=k", i), fmt.Sprint(i), "x")
		}
		s.call(200, "POST", lettersPath+"/resend?key=k0", "") // it dies again, after the others
		s.post(200, "T/groups/G/reject?receipt="+s.one("").Receipt, "")
		s.post(200, "T/messages?messageGroup=alice", "3")
		s.post(200, "T/messages?messageGroup=alice", "4")
		held := s.one("max=32")
		s.same(s.call(200, "POST", lettersPath+"/resend", "").Resent, 3)
		for _, want := range []string{"0", "1", "2", "4"} {
			s.same(len(s.post(200, "T/groups/G/receive?wait=2s", "").Messages), 0)
			s.post(200, "T/groups/G/ack?receipt="+held.Receipt, "")
			held = s.one("max=32")
			s.same(held.Body, want)
		}
	})
}

func TestResendAgainSendsAJobThatDiedTwiceOnce(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		s.serve("a", nil)
		s.topicT("", "a")
		s.call(200, "PUT", "/groups/G", `{"order": "key"}`)
		for _, body := range []string{"a1", "a2", "a2"} { // the last two are different jobs
			s.reject("messageGroup=alice", body, "x")
		}
		s.call(200, "POST", lettersPath+"/resend", "")
		for range 3 {
			s.post(200, "T/groups/G/reject?receipt="+s.one("").Receipt, "")
		}
		for range 2 { // the second time, all six were resent
			s.same(s.call(200, "POST", lettersPath+"/resend?again=true", "").Resent, 3)
			s.same(s.drain("G", ""), "[a1 a2 a2]")
			s.same(s.letters(""), "[]")
		}
	})
}

func TestDeadLettersAreChosenByAWholeKey(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		s.serve("a", nil)
		s.topicT("", "a")
		s.reject("key=order+1&key=dedup:e+1", "one", "x")
		s.reject("key=order+2", "two", "x")
		s.reject("key=order&key=1", "three", "x")
		for key, want := range map[string]string{
			"order+1": "[one]", "dedup:e+1": "[one]", "dedup:e%25201": "[one]", "order": "[three]", "2": "[]", "dedup:e": "[]",
		} {
			s.same(s.letters("key="+key), want)
		}
	})
}

func TestResendThatCannotWorkIsRejectedInItsDryRun(t *testing.T) {
	for problem, group := range map[string]string{"it is ordered": `{"order": "queue"}`, "no longer exists": "{}"} {
		withWebSite(t, func(s *webSite) {
			s.serve("a", nil)
			s.topicT("", "a")
			s.call(200, "PUT", "/groups/G", group)
			s.reject("", "job", "x")
			if group == "{}" {
				s.must(s.ask("a", remoting.ReqDeleteTopicInBroker, &remoting.TopicRequest{Topic: "T"}, nil).Err())
				time.Sleep(time.Minute)
			}
			s.call(409, "POST", lettersPath+"/resend?dryRun=true", "", problem)
			if group != "{}" {
				s.call(409, "POST", lettersPath+"/resend", "", "--to-topic", "toTopic=true")
			}
			s.same(s.letters(""), "[job]")
		})
	}
}

func TestDeadLettersOverHTTPNeedThePermissionsOfTheCommands(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		file := filepath.Join(s.t.TempDir(), "plain_acl.yml")
		s.must(os.WriteFile(file, []byte(`
globalWhiteRemoteAddresses: [10.0.0.99, 10.0.0.3]
accounts:
- {accessKey: manager, secretKey: manager-hush, admin: true}
- {accessKey: consumer, secretKey: consumer-hush, defaultTopicPerm: DENY, defaultGroupPerm: DENY, topicPerms: [T=PUB|SUB], groupPerms: [G=SUB]}
- {accessKey: operator, secretKey: operator-hush, defaultTopicPerm: DENY, defaultGroupPerm: DENY, topicPerms: [T=SUB, "%DLQ%G=SUB"], groupPerms: [G=SUB]}`), 0o600))
		control, err := access.Open(access.Config{ACL: true, ACLFile: file}, access.Env{})
		s.must(err)
		s.serve("a", func(o *Options) { o.Access = control }, "aclEnable=true")
		s.topicT("", "a")
		s.from = "10.0.0.50"
		s.call(401, "GET", lettersPath, "")
		as := func(name string) { s.user = access.Credentials{AccessKey: name, SecretKey: name + "-hush"} }
		as("consumer")
		s.reject("", "one", "x")
		s.call(403, "GET", lettersPath, "", "permission")
		s.call(403, "POST", lettersPath+"/resend", "", "permission")
		s.call(403, "POST", lettersPath+"/purge?force=true", "", "permission")
		as("operator")
		s.same(s.letters(""), "[one]")
		s.call(403, "POST", lettersPath+"/purge?force=true", "", "permission")
		as("manager")
		s.same(s.call(200, "POST", lettersPath+"/resend", "").Resent, 1)
		s.same(s.call(200, "POST", lettersPath+"/purge", "").PurgedResent, 1)
	})
}
