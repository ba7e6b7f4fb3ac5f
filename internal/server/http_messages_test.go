package server

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/remoting"
)

func TestHTTPMessageSurvives(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		sent := s.post(200, "T/messages?tag=new&key=k1&key=k2&property=a%22=b=c&messageGroup=g", "\xff\x00\r\n")
		m := s.one("wait=0")
		s.same([]any{sent.Stored, m.ID, m.BodyBase64, m.Tag, m.Keys, m.Properties, m.MessageGroup, m.Attempt},
			[]any{1, sent.Messages[0].ID, "[255 0 13 10] new [k1 k2] map[a\":b=c] g 1"})
		s.post(200, "T/groups/G/ack?receipt="+m.Receipt, "") // the group is ordered, and the next message may share the queue

		large := strings.Repeat("订单", 20_000) // a remoting producer compresses it
		_, err := s.producer(s.operator).Send(s.ctx, text(large))
		s.must(err)
		s.same(s.one("").Body, large)
	})
}

func TestHTTPBatches(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		s.topicT("", "a")
		long, offset := strings.Repeat("x", 100<<10), 0
		for _, c := range []struct {
			query, contentType, body string
			want                     []string
		}{
			{"", "", "\ufeff{\"a\": 1}\r\n\r\n\"b\"\r\n", []string{`{"a": 1}`, `"b"`}},
			{"", "application/json", "[\n {\"a\":[1,2]},\n 3\n]\n", []string{`{"a":[1,2]}`, "3"}},
			{"", "application/x-ndjson", "[1,2]", []string{"[1,2]"}},
			{"", "", "[]", nil},
			{"delay=0s", "text/plain;charset=UTF-8", "[1,\n2]", []string{"1", "2"}},
			{"", "text/plain; charset=utf-8", "[a\n" + strings.Repeat(long+"\n", 3) + " z", []string{"[a", long, long, long, " z"}},
			{"envelope=true", "", `[{"body":"a\n\ud83d\ude00"},{"body":{"b":1}},{"bodyBase64":"/w=="}]`, []string{"a\n😀", `{"b":1}`, "\xff"}},
		} {
			for encoding, body := range map[string]string{"identity": c.body, "gzip": gzipped(c.body)} {
				r := s.post(200, "T/batch?"+c.query, body, "Content-Type", c.contentType, "Content-Encoding", encoding)
				s.same(r.Stored, len(c.want))
				for _, m := range r.Messages {
					s.same(m.Offset, offset)
					offset++
				}
				s.same(s.drain("G", ""), c.want)
			}
		}
	})
}

func TestHTTPFiltersAndDelays(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		s.topicT("", "b")
		began := time.Now()
		s.post(200, "T/batch?envelope=true&tag=x&property=n=1", `[{"body":1},{"body":2,"delay":"18s"},{"body":3,"tag":"y"},{"body":4,"properties":{"n":"2"}}]`)
		s.same(s.drain("H", "sql=n>1"), "[4]")
		s.same(s.drain("G", "tag=x"), "[1 4]")
		s.same(s.one("tag=x&wait=20s").Body, "2") // longer than the port's time for reading
		if took := time.Since(began); took < 18*time.Second || took > 20*time.Second {
			s.t.Errorf("the delayed message came after %v", took)
		}
	})
}

func TestHTTPRetriesAndDeadLetters(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		s.topicT("", "a")
		g := remoting.NewGroupConfig("G")
		g.RetryMaxTimes = 3
		s.addGroup(g, "a")
		s.post(200, "T/messages", "m")
		first := s.one("invisible=10s")
		second := s.one("invisible=10s&wait=20s")
		s.same(second.Attempt, 2)
		r := s.post(410, "T/groups/G/extend?invisible=1m&receipt="+first.Receipt+"&receipt="+second.Receipt, "")
		s.same([]bool{r.Results[0].OK, r.Results[1].OK}, "[false true]")
		s.same(s.post(200, "T/groups/G/receive?wait=20s", "{}").Messages, "[]")
		s.post(400, "T/groups/Other/ack?receipt="+r.Results[1].Receipt, "")
		s.post(200, "T/groups/G/nack?delay=0s&receipt="+r.Results[1].Receipt, "")

		s.post(200, "T/groups/G/nack?receipt="+s.one("").Receipt, "")
		s.same(s.post(200, "T/groups/G/receive?wait=9s", "").Messages, "[]") // the third step of the policy is 10 s
		s.post(200, "T/groups/G/nack?receipt="+s.one("").Receipt, "")
		time.Sleep(time.Minute)
		s.same(s.drain("G", ""), "[]")
		dead := s.post(200, "%25DLQ%25G/groups/H/receive", "").Messages
		s.same(len(dead), 1)
		s.same(dead[0].Body+dead[0].OriginalTopic, "mT")
	})
}

func TestHTTPKeepsOrder(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		s.topicT("+message.type=FIFO", "a", "b")
		s.endpoint = brokerIPs["b"] + ":8081"
		for _, group := range []string{"p", "q", "r", "s"} {
			s.app("app").send("T", &pb.SystemProperties{MessageId: "1", MessageGroup: &group})
			s.post(200, "T/batch?messageGroup="+group, "[2,3]")
			s.post(200, "T/messages?key="+group, "4")
			first := s.one("")
			s.same(s.drain("G", ""), "[]")
			s.post(200, "T/groups/G/nack?delay=0&receipt="+first.Receipt, "")
			s.same(s.drain("G", ""), "[1 2 3 4]")
		}
	})
}

func TestHTTPCompactionKeyChoosesTheQueue(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		s.serve("b", nil, "archiveLocation=/archive")
		s.serve("a", nil, "archiveLocation=/archive")
		s.topicT("+cleanup.policy=COMPACTION", "a", "b")
		s.post(400, "T/messages", "no key")
		for key, broker := range map[string]string{"0": "a", "1": "b"} { // by Java's hash
			s.same(s.post(200, "T/batch?key="+key, "[1,2]").Messages[1].Broker, broker)
			s.same(s.post(200, "T/messages?key="+key, "").Messages[0].Broker, broker)
		}
	})
}

func TestHTTPPartialFailureIsNoSuccess(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		s.topicT("", "a")
		s.topicT("+send.rate=1", "b")
		var lines string
		for i := range 40 {
			lines += fmt.Sprintf(`{"body":%d,"messageGroup":"g%[1]d"}`+"\n", i)
		}
		whole := s.post(200, "T/batch?envelope=true", lines)
		part := s.post(429, "T/batch?envelope=true", lines)
		s.same(part.header.Get("Retry-After"), 1)
		s.same(len(part.Messages), 40)
		for i, m := range part.Messages {
			s.same(m != nil, whole.Messages[i].Broker == "a")
		}
		s.same(len(s.drain("G", "")), 40+part.Stored)
	})
}

func TestHTTPBatchIsNotPacked(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		s.topicT("+queue.type=BatchCQ", "a")
		s.post(200, "T/batch", "[1,2]")
		s.same(s.drain("G", ""), "[1 2]")
	})
}

// A shipper would drop its batch after a 403.
func TestHTTPReadOnlyBrokerIsUnavailable(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		s.serve("a", nil, "brokerPermission=4")
		s.topicT("", "a")
		s.post(503, "T/batch", "[1,2]")
	})
}

func TestHTTPUnreplicatedSendIsNoSuccess(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		s.serve("a", nil, "brokerRole=SYNC_MASTER", "inSyncReplicas=2")
		s.post(503, "a/batch", "[1,2]") // a broker has a topic of its name
	})
}

func TestHTTPBadRequestsStoreNothing(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		s.serve("a", nil, "maxMessageSize=4096", "autoCreateTopicEnable=false")
		s.topicT("+message.type=NORMAL", "a")
		long := strings.Repeat("1", 4097)
		for _, c := range []struct {
			status                   int
			to, body, encoding, says string
		}{
			{400, "T/messages", "", "", "empty"},
			{400, "T/messages?dealy=1s", "m", "", "dealy"},
			{400, "T/messages?delay=5", "m", "", "delay"},
			{400, "T/messages?delay=5s", "m", "", "message.type"},
			{400, "T/messages?tag=a%02b", "m", "", "tag"},
			{400, "T/messages?property=TRAN_MSG=true", "m", "", "TRAN_MSG"},
			{400, "T/messages?property=INNER_MULTI_DISPATCH=q", "m", "", "INNER_"},
			{400, "SCHEDULE_TOPIC_XXXX/messages", "m", "", "system topic"},
			{404, "Missing/messages", "m", "", "Missing"},
			{413, "T/batch?delay=1s", strings.Repeat("1\n", 1025), "", "1024"},
			{405, "T", "m", "", "/messages"},
			{413, "T/messages", long, "", "maxMessageSize"},
			{413, "T/messages", gzipped(long), "gzip", "maxMessageSize"},
			{415, "T/messages", "m", "br", "gzip"},
			{400, "T/batch", gzipped("1\n2\n")[:20], "gzip", "cut off"},
			{400, "T/batch", "1\n{\n", "", "line 2"},
			{400, "T/batch", gzipped("1"), "", "Content-Encoding"},
			{400, "T/batch", "[1,2", "", "array"},
			{413, "T/batch", "1\n" + long, "", "message 2"},
			{413, "T/batch", strings.Repeat("1\n", 1<<18+1), "", "262144"},
			{413, "T/batch?key=" + long, strings.Repeat("1\n", 5000), "", "keys"},
			{400, "T/batch?envelope=true", `[{"body":1},{"body":2,"key":"k"}]`, "", "message 2"},
			{400, "T/batch?envelope=true", `[{"body":1},{"body":"","keys":["k"]}]`, "", "message 2"},
			{400, "T/groups/G/receive?max=33", "", "", "max"},
			{400, "T/groups/G/receive?sql=a+>", "", "", ""},
			{400, "T/groups/G/receive", "tag=a", "", "URL"},
			{400, "T/groups/G/ack", "", "", "receipt"},
		} {
			if r := s.try(c.to, c.body, "Content-Encoding", c.encoding); r.status != c.status || !strings.Contains(r.Error, c.says) {
				s.t.Errorf("%.60s: %d %s; want %d and %q", c.to, r.status, r.Error, c.status, c.says)
			}
		}
		s.same(s.drain("G", ""), "[]")
	})
}

func TestHTTPWaitEndsWithClientAndServer(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		s.topicT("", "a", "b")
		ctx, cancel := context.WithTimeout(s.ctx, time.Second)
		defer cancel()
		impatient := *s
		impatient.ctx = ctx
		impatient.post(0, "T/groups/G/receive?wait=20s", "")
		s.post(200, "T/messages", "m")
		s.same(s.one("wait=1s").Attempt, 1)

		ended := make(chan webReply, 1)
		go func() { ended <- s.try("T/groups/G/receive?wait=20s", "") }()
		time.Sleep(time.Second)
		began := time.Now()
		s.must(s.edge.Shutdown(s.ctx))
		s.same([]any{(<-ended).status, time.Since(began) < 10*time.Second}, "[200 true]")
	})
}

func TestHTTPFollowsAFailOver(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for _, edge := range []string{"slave", "proxy"} {
		for _, planned := range []bool{false, true} {
			t.Run(fmt.Sprint(edge, " planned=", planned), func(t *testing.T) {
				withWebSite(t, func(s *webSite) {
					members := s.startGroup(takingMessages, "10.0.0.3", "10.0.0.4")
					s.url = "http://10.0.0.4"
					if edge == "proxy" {
						s.serveProxy()
					}
					s.topicT("", "a")
					s.post(200, "T/messages", "held")
					held := s.one("invisible=10m")
					time.Sleep(6 * time.Second)
					var stopping sync.WaitGroup
					defer stopping.Wait()
					if planned {
						stopping.Go(func() { _ = members[0].Shutdown(context.Background()) })
					} else {
						for ip, h := range s.hosts {
							if ip != "10.0.0.3" {
								s.net.Partition(h, s.host("10.0.0.3"))
							}
						}
					}
					for i := range 3 {
						s.post(200, "T/batch", fmt.Sprintf("[%d,%d]", 2*i, 2*i+1))
						time.Sleep(time.Second)
					}
					s.post(200, "T/groups/G/ack?receipt="+held.Receipt, "")
					s.same(slices.Compact(slices.Sorted(slices.Values(s.drain("G", "")))), "[0 1 2 3 4 5]")
				})
			})
		}
	}
}
