package server

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/cluster/controller"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// startGroup runs a controller and the members of the broker a. The first is the master.
func (s *site) startGroup(change func(*Options), ips ...string) (members []*Process) {
	s.start("10.0.0.9", Options{Controller: &controller.Options{Listen: "10.0.0.9:9878", Dir: "/c", FS: memfs.New()}})
	for _, ip := range ips {
		o := s.brokerOptions(ip, "a", "enableControllerMode=true", "controllerAddr=10.0.0.9:9878")
		change(&o)
		members = append(members, s.start(ip, o))
		time.Sleep(6 * time.Second)
	}
	return members
}

// twoBrokers runs a proxy and the brokers a and b, and creates the topic on some machines.
func (s *site) twoBrokers(withTopic ...string) (a, b *Process) {
	s.startProxy()
	quick := []string{"transactionTimeOut=500", "transactionCheckInterval=500"}
	a, b = s.startBroker("10.0.0.3", "a", quick...), s.startBroker("10.0.0.4", "b", quick...)
	s.createTopic(withTopic...)
	return a, b
}

func TestRelayTellsTheAdvertisedAddress(t *testing.T) {
	withSite(t, func(s *site) {
		o := s.brokerOptions(relayIP, "a")
		o.Relay = &RelayOptions{Listen: relayAddr, Host: "mq.example", Port: 443}
		s.start(relayIP, o)
		s.createTopic(relayIP)
		for ip, want := range map[string]string{outsideIP: "mq.example:443", "10.0.0.99": relayIP + ":10911"} {
			route, err := s.client(ip, ann).Route(s.t.Context(), "T")
			s.must(err)
			if got, _ := route.Master("a"); got != want {
				t.Errorf("the client at %s is told %s, want %s", ip, got, want)
			}
		}
	})
}

// Only b has the topic, so a has not heard of the member inside.
func TestMembersInsideAndOutsideShareTheQueues(t *testing.T) {
	withSite(t, func(s *site) {
		s.twoBrokers("10.0.0.4")
		got := make(chan message.Ext)
		inside, outside := s.consume(s.client("10.0.0.50", ann), got), s.consume(s.client(outsideIP, ann), got)
		held := func(cs *client.Consumer) int {
			return len(slices.DeleteFunc(cs.Queues(), func(q remoting.MessageQueue) bool { return q.Topic != "T" }))
		}
		time.Sleep(25 * time.Second)
		if held(inside) != 1 || held(outside) != 1 {
			t.Fatalf("inside %v, outside %v", inside.Queues(), outside.Queues())
		}
		s.must(inside.Close())
		time.Sleep(2 * time.Second) // only a notice makes it rebalance so soon
		if held(outside) != 2 {
			t.Errorf("after the other has left: %v", outside.Queues())
		}
	})
}

func TestRequestAndReplyThroughTheRelay(t *testing.T) {
	withSite(t, func(s *site) {
		s.twoBrokers("10.0.0.3", "10.0.0.4")
		got, replier := make(chan message.Ext), s.client("192.0.2.2", ann)
		s.consume(replier, got)
		replies := s.producer(replier)
		go func() {
			for range 4 {
				m := <-got
				if _, err := replies.Reply(context.Background(), &m, append(m.Body, '!')); err != nil {
					t.Error(err)
				}
			}
		}()
		asker := s.producer(s.client(outsideIP, ann))
		for i := range 4 { // each queue once
			ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
			if reply, err := asker.Request(ctx, text(fmt.Sprint(i))); err != nil || string(reply.Body) != fmt.Sprint(i, "!") {
				t.Errorf("request %d: %q, %v", i, reply.Body, err)
			}
			cancel()
		}
		time.Sleep(time.Second) // for the response to the last reply
	})
}

// Apache's Go client tells the outcome of a check without the broker's name, on any connection. Both
// half messages are at the same position of their logs.
func TestOutcomeOfACheckFindsItsBroker(t *testing.T) {
	withSite(t, func(s *site) {
		s.twoBrokers("10.0.0.3", "10.0.0.4")
		other, mux := s.connect(nil), remoting.NewMux()
		mux.Handle(func(_ context.Context, _ *remoting.Conn, req *remoting.Command) (*remoting.Command, error) {
			var h remoting.CheckTransactionRequest
			if err := remoting.DecodeHeader(req.Ext, &h); err != nil {
				return nil, err
			}
			return nil, other.InvokeOneway(requestTo("", remoting.ReqEndTransaction, &remoting.EndTransactionRequest{
				ProducerGroup: "P", CommitLogOffset: h.CommitLogOffset, TranStateTableOffset: h.TranStateTableOffset, MsgID: h.MsgID,
				CommitOrRollback: remoting.TransactionCommit, FromTransactionCheck: true,
			}))
		}, remoting.ReqCheckTransactionState)
		conn, heartbeat := s.connect(mux), remoting.NewRequest(remoting.ReqHeartBeat, nil)
		heartbeat.Body = remoting.EncodeBody(&remoting.Heartbeat{ClientID: "go", Producers: []remoting.ProducerData{{GroupName: "P"}}})
		s.succeeds(conn, heartbeat)
		for _, broker := range []string{"a", "b"} {
			half := requestTo(broker, remoting.ReqSendMessage, &remoting.SendMessageRequest{
				ProducerGroup: "P", Topic: "T", DefaultTopic: "TBW102", BornTimestamp: time.Now().UnixMilli(),
				Properties: "TRAN_MSG\x01true\x02PGROUP\x01P\x02UNIQ_KEY\x01id-" + broker + "\x02",
			})
			half.Body = []byte(broker)
			s.succeeds(conn, half)
		}
		time.Sleep(3 * time.Second)
		for _, broker := range []string{"a", "b"} {
			if end, err := s.client(outsideIP, ann).MaxOffset(s.t.Context(), queueAt(broker)); end != 1 || err != nil {
				t.Errorf("%s has %d messages, %v", broker, end, err)
			}
		}
	})
}

// This relay has passed on no check. The half messages are at the same position, and c would take any outcome, as Java's broker does.
func TestOutcomeOfACheckThatAnotherRelayHasPassedOn(t *testing.T) {
	withSite(t, func(s *site) {
		mux := remoting.NewMux()
		mux.Handle(func(_ context.Context, _ *remoting.Conn, req *remoting.Command) (*remoting.Command, error) {
			if req.Code == remoting.ReqEndTransaction {
				t.Error("a broker that does not compare ids has got the outcome")
			}
			return remoting.NewResponse(remoting.CodeSuccess, ""), nil
		}, remoting.ReqEndTransaction, remoting.ReqGetBrokerConfig)
		s.twoBrokers("10.0.0.3", "10.0.0.4")
		s.startStandIn("10.0.0.5", "c", remoting.ServerOptions{Options: remoting.Options{Mux: mux}})
		time.Sleep(5 * time.Second)
		conn := s.connect(nil)
		for _, broker := range []string{"a", "b"} {
			half := requestTo(broker, remoting.ReqSendMessage, &remoting.SendMessageRequest{
				ProducerGroup: "P", Topic: "T", DefaultTopic: "TBW102", BornTimestamp: time.Now().UnixMilli(),
				Properties: "TRAN_MSG\x01true\x02PGROUP\x01P\x02UNIQ_KEY\x01id-" + broker + "\x02",
			})
			half.Body = []byte(broker)
			s.succeeds(conn, half)
		}
		for _, h := range []remoting.EndTransactionRequest{
			{MsgID: "id-a", CommitOrRollback: remoting.TransactionCommit}, // no broker would compare this id
			{MsgID: "id-a", TransactionID: "id-a", CommitOrRollback: remoting.TransactionUnknown},
			{MsgID: "id-a", TransactionID: "id-a", CommitOrRollback: remoting.TransactionRollback},
			{MsgID: "id-b", TransactionID: "id-b", CommitOrRollback: remoting.TransactionCommit},
		} {
			h.ProducerGroup, h.FromTransactionCheck = "P", true
			s.must(conn.InvokeOneway(requestTo("", remoting.ReqEndTransaction, &h)))
			time.Sleep(200 * time.Millisecond)
		}
		for broker, want := range map[string]int{"a": 0, "b": 1} {
			if end, err := s.client(outsideIP, ann).MaxOffset(s.t.Context(), queueAt(broker)); int(end) != want || err != nil {
				t.Errorf("%s has %d messages, %v", broker, end, err)
			}
		}
	})
}

func (s *site) succeeds(conn *remoting.Conn, req *remoting.Command) *remoting.Command {
	s.t.Helper()
	resp, err := conn.Invoke(s.t.Context(), req)
	s.must(err)
	s.must(resp.Err())
	return resp
}

func commit(broker string, offset int64) *remoting.Command {
	return requestTo(broker, remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: "G", Topic: "T", CommitOffset: offset})
}

func queueEnd(broker string) *remoting.Command {
	return requestTo(broker, remoting.ReqGetMaxOffset, &remoting.QueueRequest{Topic: "T"})
}

// There are more of them than a lane holds, and the client leaves at once.
func TestOnewayRequestsArriveInOrder(t *testing.T) {
	withSite(t, func(s *site) {
		s.startProxy()
		var got []string
		var mu sync.Mutex
		mux := remoting.NewMux()
		mux.Handle(func(_ context.Context, _ *remoting.Conn, req *remoting.Command) (*remoting.Command, error) {
			mu.Lock()
			defer mu.Unlock()
			got = append(got, req.Ext.Value("commitOffset"))
			return remoting.NewResponse(remoting.CodeSuccess, ""), nil
		}, remoting.ReqUpdateConsumerOffset, remoting.ReqGetBrokerConfig)
		s.startStandIn("10.0.0.3", "a", remoting.ServerOptions{Options: remoting.Options{Mux: mux, Inline: func(*remoting.Command) bool { return true }}})
		conn, want := s.connect(nil), []string{""}
		s.net.Delay(s.host(relayIP), s.host("10.0.0.3"), 100*time.Millisecond)
		for i := range int64(1500) {
			s.must(conn.InvokeOneway(commit("a", i)))
			want = append(want, fmt.Sprint(i))
		}
		time.Sleep(50 * time.Millisecond)
		conn.Close()
		time.Sleep(5 * time.Second)
		mu.Lock()
		defer mu.Unlock()
		if !slices.Equal(got, want) {
			t.Errorf("%d of %d requests have arrived: %.200s", len(got), len(want), strings.Join(got, " "))
		}
	})
}

func TestABrokerThatIsAwayDisturbsNoOther(t *testing.T) {
	withSite(t, func(s *site) {
		_, b := s.twoBrokers("10.0.0.3", "10.0.0.4")
		conn := s.connect(nil)
		s.succeeds(conn, queueEnd("b"))
		s.must(b.Shutdown(s.t.Context()))
		time.Sleep(5 * time.Second)
		s.succeeds(conn, queueEnd("a"))
		ask := func(req *remoting.Command) string {
			ctx, cancel := context.WithTimeout(s.t.Context(), time.Second)
			defer cancel()
			return fmt.Sprint(conn.Invoke(ctx, req))
		}
		query := requestTo("b", remoting.ReqQueryConsumerOffset, &remoting.QueryOffsetRequest{ConsumerGroup: "G", Topic: "T"})
		ofJava4 := *query
		ofJava4.Language, ofJava4.Version = remoting.LanguageJava, remoting.Version4_9_4
		for want, req := range map[string]*remoting.Command{
			"names no broker":     commit("", 0), // it may be meant for b
			"b has no master":     query,
			"deadline exceeded":   &ofJava4, // it would take an error for "no offset"
			`no broker \"other\"`: queueEnd("other"),
		} {
			if got := ask(req); !strings.Contains(got, want) {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	})
}

// The new relay has never seen b. A commit for a queue of b would make the group skip messages of a.
func TestARestartedRelayExpectsTheBrokerThatIsAway(t *testing.T) {
	withSite(t, func(s *site) {
		s.startBroker("10.0.0.3", "a")
		b := s.startBroker("10.0.0.4", "b")
		s.createTopic("10.0.0.3", "10.0.0.4")
		s.must(admin.New(s.client("10.0.0.99", ann)).Do(s.t.Context(), "10.0.0.3:10911", remoting.ReqUpdateAndCreateSubscriptionGroup, nil, remoting.EncodeBody(new(remoting.NewGroupConfig("G")))))
		s.must(b.Shutdown(s.t.Context()))
		s.startProxy()
		if resp, err := s.connect(nil).Invoke(s.t.Context(), commit("", 0)); err != nil || !strings.Contains(resp.Remark, "names no broker") {
			t.Errorf("the commit: %v, %v", resp, err)
		}
		_, err := admin.New(s.client("10.0.0.99", ann)).Retire(s.t.Context(), "b")
		s.must(err)
		time.Sleep(time.Minute)
		s.succeeds(s.connect(nil), commit("", 0))
	})
}

func TestARunningRelayForgetsARetiredBrokerAtOnce(t *testing.T) {
	withSite(t, func(s *site) {
		s.startBroker("10.0.0.3", "a")
		b := s.startBroker("10.0.0.4", "b")
		s.createTopic("10.0.0.3", "10.0.0.4")
		operator := admin.New(s.client("10.0.0.99", ann))
		s.must(operator.Do(s.t.Context(), "10.0.0.3:10911", remoting.ReqUpdateAndCreateSubscriptionGroup, nil, remoting.EncodeBody(new(remoting.NewGroupConfig("G")))))
		s.startProxy()
		conn := s.connect(nil)
		s.succeeds(conn, queueEnd("b"))
		s.must(b.Shutdown(s.t.Context()))
		time.Sleep(5 * time.Second)
		if resp, err := conn.Invoke(s.t.Context(), commit("", 0)); err != nil || !strings.Contains(resp.Remark, "names no broker") {
			t.Errorf("the commit before the retirement: %v, %v", resp, err)
		}
		_, err := operator.Retire(s.t.Context(), "b")
		s.must(err)
		time.Sleep(time.Second)
		s.succeeds(conn, commit("", 0))
	})
}

func TestLongPollsDoNotPileUpBeforeABrokerThatHangs(t *testing.T) {
	withSite(t, func(s *site) {
		s.twoBrokers("10.0.0.4")
		conn := s.connect(nil)
		s.succeeds(conn, queueEnd("b"))
		s.net.Partition(s.host(relayIP), s.host("10.0.0.4"))
		pull := requestTo("b", remoting.ReqPullMessage, nil)
		pull.Body = make([]byte, 1<<20)
		for range 8 {
			s.must(conn.InvokeOneway(pull))
			time.Sleep(time.Millisecond)
		}
		if resp, err := conn.Invoke(s.t.Context(), pull); err != nil || !strings.Contains(resp.Remark, "too many pulls") {
			t.Errorf("got %v, %v", resp, err)
		}
	})
}

func TestAToolIsToldThatItAsksARelay(t *testing.T) {
	withSite(t, func(s *site) {
		p := s.startProxy()
		if _, err := admin.New(s.client(outsideIP, ann)).Brokers(s.t.Context()); !strings.Contains(fmt.Sprint(err), "this is a relay") {
			t.Errorf("got %v", err)
		}
		if faults := p.Servers().Proxy.Metrics.Malformed.Recent(); len(faults) > 0 {
			t.Errorf("the doctor would report %+v", faults)
		}
	})
}

func TestABrokerThatHangsHoldsUpNoOther(t *testing.T) {
	withSite(t, func(s *site) {
		s.twoBrokers("10.0.0.3", "10.0.0.4")
		conn := s.connect(nil)
		s.succeeds(conn, queueEnd("b"))
		s.net.Partition(s.host(relayIP), s.host("10.0.0.4"))
		for range 1100 {
			s.must(conn.InvokeOneway(queueEnd("b")))
		}
		began := time.Now()
		if s.succeeds(conn, queueEnd("a")); time.Since(began) >= 3*time.Second {
			t.Errorf("it took %v", time.Since(began))
		}
	})
}

// The client's routes never change, and its next heartbeat is far off.
func TestFailOverThroughTheRelay(t *testing.T) {
	for _, c := range []struct {
		name    string
		ips     []string
		planned bool
	}{
		{"master is cut off", []string{"10.0.0.3", "10.0.0.4"}, false},
		{"master hands over", []string{"10.0.0.3", "10.0.0.4"}, true},
		{"relay beside the slave", []string{"10.0.0.3", relayIP}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			withSite(t, func(s *site) {
				members := s.startGroup(func(o *Options) {
					if o.Broker.Config.BindAddress == relayIP {
						o.Relay = &RelayOptions{Listen: relayAddr}
					}
				}, c.ips...)
				if c.ips[1] != relayIP {
					s.startProxy()
				}
				s.startBroker("10.0.0.5", "b")
				s.createTopic("10.0.0.3", "10.0.0.5")
				got, outside := make(chan message.Ext, 1000), s.client(outsideIP, ann)
				s.consume(outside, got)
				p := s.producer(outside)
				acked, failed := map[string][]string{}, map[string]int{}
				var stopping sync.WaitGroup
				for i := range 80 {
					if i == 4 && c.planned {
						stopping.Go(func() { _ = members[0].Shutdown(context.Background()) })
					} else if i == 4 {
						for _, h := range s.hosts {
							if h != s.host(c.ips[0]) {
								s.net.Partition(h, s.host(c.ips[0]))
							}
						}
					}
					for _, broker := range []string{"a", "b"} {
						ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Second)
						if _, err := p.SendTo(ctx, text(fmt.Sprint(broker, i)), queueAt(broker)); err != nil {
							failed[broker]++
						} else {
							acked[broker] = append(acked[broker], fmt.Sprint(broker, i))
						}
						cancel()
					}
					time.Sleep(100 * time.Millisecond)
				}
				stopping.Wait()
				if failed["b"] > 0 || failed["a"] > 10 || c.planned && failed["a"] > 0 {
					t.Errorf("failed sends: %v", failed)
				}
				list := s.succeeds(s.connect(nil), remoting.NewRequest(remoting.ReqGetConsumerListByGroup, &remoting.ConsumerGroupRequest{ConsumerGroup: "G"}))
				atMaster, err := s.client("10.0.0.99", ann).Invoke(s.t.Context(), c.ips[1]+":10911", remoting.NewRequest(remoting.ReqGetConsumerListByGroup, &remoting.ConsumerGroupRequest{ConsumerGroup: "G"}))
				if err != nil || !bytes.Equal(atMaster.Body, list.Body) {
					t.Errorf("the new master lists %v, %v; want %s", atMaster, err, list.Body)
				}
				time.Sleep(5 * time.Second)
				for len(got) > 0 {
					body := string((<-got).Body)
					if owed := acked[body[:1]]; len(owed) > 0 && owed[0] == body {
						acked[body[:1]] = owed[1:]
					}
				}
				if len(acked["a"])+len(acked["b"]) > 0 {
					t.Errorf("not delivered in order: %v", acked)
				}
			})
		})
	}
}

// The relay and the broker of one process each hold a large message for a while.
func TestLargeMessagesThroughTheRelayUnderAMemoryLimit(t *testing.T) {
	withSite(t, func(s *site) {
		o := s.brokerOptions(relayIP, "a", "mappedFileSizeCommitLog=8388608")
		o.Relay, o.Memory = &RelayOptions{Listen: relayAddr}, base.NewBudget(2<<20)
		s.start(relayIP, o)
		s.createTopic(relayIP)
		body := make([]byte, 400<<10)
		rand.Read(body)
		var senders sync.WaitGroup
		for range 8 {
			conn, send := s.connect(nil), requestTo("a", remoting.ReqSendMessage, &remoting.SendMessageRequest{ProducerGroup: "P", Topic: "T", DefaultTopic: "TBW102"})
			send.Body = body
			senders.Go(func() {
				if resp, err := conn.Invoke(context.Background(), send); err != nil || resp.Err() != nil {
					t.Errorf("%v, %v", resp, err)
				}
			})
		}
		senders.Wait()
		synctest.Wait() // for the dispatch
		got, err := s.client(outsideIP, ann).Pull(s.t.Context(), client.PullRequest{Group: "G", Queue: queueAt("a"), Offset: 7})
		if err != nil || len(got.Messages) != 1 || !bytes.Equal(got.Messages[0].Body, body) {
			t.Errorf("%d messages, %v", len(got.Messages), err)
		}
	})
}
