package server

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc/metadata"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// useGRPC makes the apps of s use the gRPC port of its edge.
func (s *webSite) useGRPC() { s.endpoint = strings.TrimPrefix(s.url, "http://") + ":8081" }

// takeAll receives what T has for a group now, and acknowledges nothing.
func (s *webSite) takeAll(topic, group string) (bodies []string) {
	s.t.Helper()
	for {
		got := s.post(200, topic+"/groups/"+group+"/receive?max=32&wait=1s", "").Messages
		if len(got) == 0 {
			return bodies
		}
		for _, m := range got {
			bodies = append(bodies, m.Body)
		}
	}
}

func TestDedupKeyIsNoOrdinaryKey(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		s.topicT("+message.type=FIFO", "a", "b")
		s.call(200, "PUT", "/groups/G", `{"order":"key"}`)
		for i := range 6 {
			s.post(200, fmt.Sprintf("T/messages?key=dedup:%d&key=alice", i), fmt.Sprint(i))
		}
		s.same(s.one("").MessageGroup, "alice")
		s.same(s.takeAll("T", "G"), "[]")
	})
	atEachEdge(t, func(s *webSite) {
		s.topicT("+cleanup.policy=COMPACTION", "a", "b")
		s.says(s.post(200, "T/messages?key=dedup:1&key=price", "m").Warnings, "compacted")
		s.same(s.one("").Keys, []string{"price"})
	})
}

func TestKeyWithASpaceStaysWhole(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		s.topicT("+message.type=FIFO", "a", "b")
		s.useGRPC()
		const to, want = "T/messages?key=John+Smith&key=dedup:meter+10:00", `["John Smith" "dedup:meter 10:00"]`
		s.post(200, to, "m")
		s.says(s.post(200, to, "other").Warnings, "is not stored")
		m := s.one("")
		s.same(fmt.Sprintf("%q %s %v", m.Keys, m.MessageGroup, m.Properties), want+" John Smith map[]")
		s.same(fmt.Sprintf("%q", s.app("app").receive("OfGRPC", "T", "a")[0].SystemProperties.Keys), want)
	})
}

func TestGRPCProducersMayMakeTheSameID(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		s.topicT(withWindow, "a", "b")
		for _, endpoint := range []string{strings.TrimPrefix(s.url, "http://"), brokerIPs["b"]} { // a retry may take another way
			s.endpoint = endpoint + ":8081"
			for _, id := range []string{"one", "two", "three"} {
				s.app(id).send("T", &pb.SystemProperties{MessageId: "same"})
			}
		}
		s.same(len(s.drain("G", "")), 3)

		s.useGRPC()
		var threads []*app
		for range 3 {
			thread := s.app("node")
			md, _ := metadata.FromOutgoingContext(thread.ctx)
			md.Set("x-mq-language", "NODE_JS")
			thread.ctx = metadata.NewOutgoingContext(s.t.Context(), md)
			thread.open(&pb.Settings{ClientType: pb.ClientType_PRODUCER.Enum(), PubSub: &pb.Settings_Publishing{Publishing: &pb.Publishing{}}})
			threads = append(threads, thread)
		}
		for _, thread := range append(threads, threads...) {
			thread.send("T", &pb.SystemProperties{MessageId: "of threads"})
		}
		s.same(len(s.drain("G", "")), 3)
	})
}

// sendAs sends a message over a new remoting connection to the broker a. id is that of its heartbeat, or "" for none.
func (s *webSite) sendAs(id, body string, properties ...string) {
	s.t.Helper()
	s.operator = s.client("10.0.0.99", ann)
	if id != "" {
		s.must(s.ask("a", remoting.ReqHeartBeat, nil, &remoting.Heartbeat{ClientID: id, Producers: []remoting.ProducerData{{GroupName: "P"}}}).Err())
	}
	s.sendAgain(remoting.CurrentVersion, body, properties...)
}

// sendAgain sends a message over the connection of the last sendAs.
func (s *webSite) sendAgain(version int32, body string, properties ...string) {
	s.t.Helper()
	req := remoting.NewRequest(remoting.ReqSendMessage, &remoting.SendMessageRequest{ProducerGroup: "P", Topic: "T", DefaultTopic: "T", Properties: string(message.NewProperties(properties...))})
	req.Version, req.Body = version, []byte(body)
	resp, err := s.operator.Invoke(s.t.Context(), brokerIPs["a"]+":10911", req)
	s.must(err)
	s.must(resp.Err())
	synctest.Wait()
}

func TestRemotingProducersMayMakeTheSameID(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		s.serve("a", nil)
		s.topicT(withWindow, "a")
		for _, id := range []string{"one", "two", "two", "", ""} { // all stay connected
			s.sendAs(id, "+1", message.PropUniqKey, "same")
			s.sendAgain(remoting.CurrentVersion, "+1", message.PropUniqKey, "same")
		}
		s.drained("+1", "+1", "+1", "+1", "+1")
	})
}

func TestRemotingProducerThatHasDisconnected(t *testing.T) {
	const apachesGo = 317
	withWebSite(t, func(s *webSite) {
		s.serve("a", nil)
		s.topicT(withWindow, "a")
		admin := s.operator
		for range 2 {
			s.operator = s.client("10.0.0.99", ann)
			s.sendAgain(remoting.CurrentVersion, "retried", message.PropUniqKey, "of a retry")
			s.sendAgain(apachesGo, "run twice", message.PropUniqKey, "of this second")
			s.sendAgain(apachesGo, "run twice", message.PropUniqKey, "of this second")
			s.operator.Close()
			synctest.Wait()
		}
		s.operator = admin
		s.drained("retried", "run twice", "run twice")
	})
}

func TestDroppedMessageWithAnotherContentIsCountedAndLogged(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		var log bytes.Buffer
		s.serve("a", func(o *Options) { o.Broker.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		s.topicT("", "a")
		for _, body := range []string{"first", "first", "other"} {
			s.sendAs("", body, message.PropKeys, "dedup:meter-7")
		}
		s.drained("first")
		_, page := get(s.t, s.edge, "/metrics")
		s.says(page, `gantry_duplicates_dropped_total{topic="T"} 2`, `gantry_duplicates_different_total{topic="T"} 1`)
		s.stop("a") // it logs no more
		s.says(log.String(), "a different content has its dedup key", "key=dedup:meter-7")
	})
}

func TestMessageGroupOfGoRemotingClientCounts(t *testing.T) {
	withWebSite(t, func(s *webSite) {
		s.serve("a", nil)
		s.topicT("", "a")
		s.call(200, "PUT", "/groups/G", `{"order":"key"}`)
		for _, body := range []string{"alice 1", "alice 2", "bob 1"} {
			s.sendAs("", body, "SHARDING_KEY", strings.Fields(body)[0])
		}
		s.same(s.one("").MessageGroup, "alice")
		s.same(s.takeAll("T", "G"), "[bob 1]")
	})
}

func TestNewGroupFollowsItsTopics(t *testing.T) {
	atEachEdge(t, func(s *webSite) {
		s.topicT("+message.type=FIFO", "a", "b")
		s.addTopic("Plain", "NORMAL", "a", "b")
		for range 2 {
			s.same(s.call(200, "PUT", "/groups/G", `{"retries":5}`).Properties["order"], "topic")
		}
		s.call(200, "PUT", "/groups/Unordered", `{"order":"none"}`)
		s.call(200, "PUT", "/groups/NotOrdered", `{"ordered":false}`)
		s.addGroup(remoting.NewGroupConfig("OfMqadmin"), "a", "b")
		followsAtOne := remoting.NewGroupConfig("AtOneBroker")
		followsAtOne.Attributes = map[string]string{"+consume.order": "topic"}
		s.addGroup(followsAtOne, "b")
		for _, step := range []string{"created", "paid"} {
			for _, customer := range []string{"alice", "bob", "carol", "dave"} {
				s.post(200, "T/messages?messageGroup="+customer, step)
				s.post(200, "Plain/messages", step)
			}
		}
		for _, group := range []string{"G", "AtOneBroker"} {
			s.same(s.takeAll("T", group), "[created created created created]")
			s.same(len(s.takeAll("Plain", group)), 8)
		}
		s.same(s.call(200, "GET", "/groups/AtOneBroker", "").Warnings, "[]") // the brokers agree
		for _, group := range []string{"Unordered", "NotOrdered", "OfMqadmin"} {
			s.same(len(s.takeAll("T", group)), 8)
		}
	})
}
