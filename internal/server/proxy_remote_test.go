package server_test

import (
	"errors"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/api/proxy"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// withPair runs a test in virtual time, beside a name server and a broker that onHost reaches.
func withPair(t *testing.T, test func(t *testing.T, pair admintest.Pair, onHost remoting.ClientOptions)) {
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New().Host()
		test(t, admintest.StartPairOn(t, host), remoting.ClientOptions{Options: remoting.Options{Network: host}})
	})
}

func TestForwarding(t *testing.T) {
	withPair(t, func(t *testing.T, pair admintest.Pair, onHost remoting.ClientOptions) {
		ctx := t.Context()
		expect := func(what string, err, want error) {
			t.Helper()
			if !errors.Is(err, want) {
				t.Fatalf("%s: %v, want %v", what, err, want)
			}
		}
		c := proxy.New(proxy.Options{NameServers: []string{pair.NameServer}, Client: onHost})
		defer c.Close()
		_, err := c.Route(ctx, "T")
		expect("unknown topic", err, ops.ErrNoTopic)
		_, err = c.Broker(ctx, "other")
		expect("unknown broker", err, gateway.ErrNoBroker)

		admin := remoting.NewClient(onHost)
		defer admin.Close()
		for _, topic := range []string{"T", "Secret"} {
			expect("create", must(admin.Invoke(ctx, pair.Addr, remoting.NewRequest(remoting.ReqUpdateAndCreateTopic, &remoting.CreateTopicRequest{
				Topic: topic, ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6, TopicFilterType: remoting.FilterTypeSingle, Attributes: "+message.type=MIXED",
			}))).Err(), nil)
		}
		route := must(c.Route(ctx, "T"))
		if route.Type != "MIXED" {
			t.Fatalf("route %+v", route)
		}
		b := must(c.Broker(ctx, route.Brokers[0].BrokerName))
		secret := must(b.Send(ctx, &message.Message{Topic: "Secret", Body: []byte("x")}))
		half := must(b.Send(ctx, &message.Message{
			Topic: "T", Body: []byte("order"), SysFlag: message.TxPrepared, BornTimestamp: time.Now().UnixMilli(),
			Properties: message.NewProperties(message.PropUniqKey, "id", message.PropTransactionPrepared, "true", message.PropProducerGroup, "T"),
		}))
		if found := must(message.Decode(must(b.Halves(ctx, "id")))); found.PhysicalOffset != half.At || len(must(b.Halves(ctx, "another"))) > 0 {
			t.Fatalf("the half message is at %d, not %d, or another id has one too", half.At, found.PhysicalOffset)
		}
		commit := gateway.Outcome{Topic: "T", MessageID: "another", QueueOffset: half.QueueOffset, At: half.At, Commit: true}
		expect("commit of another message", b.EndTransaction(ctx, commit), ops.ErrNoMessage)
		commit.MessageID = "id"
		expect("commit", b.EndTransaction(ctx, commit), nil)
		half = must(b.Send(ctx, &message.Message{
			Topic: "Secret", Body: []byte("x"),
			Properties: message.NewProperties(message.PropUniqKey, "id", message.PropTransactionPrepared, "true", message.PropProducerGroup, "T"),
		}))
		commit.QueueOffset, commit.At = half.QueueOffset, half.At
		expect("commit for another topic", b.EndTransaction(ctx, commit), ops.ErrNoMessage)

		receive := func(group, topic string) gateway.Receipt {
			t.Helper()
			res := must(b.Pop(ctx, pop.Request{Group: group, Topic: topic, QueueID: -1, MaxMessages: 8, Invisible: time.Hour, Wait: 20 * time.Second}))
			if len(res.Messages) != 1 || string(must(res.Messages[0].Decode(topic)).Body) != "order" {
				t.Fatalf("%s gets %d messages of %s, want the order", group, len(res.Messages), topic)
			}
			return gateway.Receipt{Group: group, Topic: topic, Handle: res.Messages[0].Handle, At: must(res.Messages[0].Decode(topic)).PhysicalOffset}
		}
		_, err = c.Group(ctx, "G", "")
		expect("unknown group", err, ops.ErrNoGroup)
		first := receive("G", "T")
		_, err = c.Group(ctx, "G", "")
		expect("group made by the pop", err, nil)
		must(b.ChangeInvisible(ctx, first, 0))
		again := receive("G", "T")
		first.Handle.PopTime -= 2 * first.Handle.Invisible
		expect("ack with an expired handle", b.Ack(ctx, first), popwire.ErrStaleHandle)
		forged := again
		forged.At = secret.At
		expect("dead letter with the position of another topic's message", b.DeadLetter(ctx, forged), nil) // only the order dies
		expect("ack", b.Ack(ctx, receive("Audit", message.DLQPrefix+"G")), nil)

		unplaced := receive("H", "T")
		unplaced.At = -1
		forged = unplaced
		forged.Topic = "Secret"
		expect("dead letter without a position that was not popped", b.DeadLetter(ctx, forged), popwire.ErrStaleHandle)
		expect("dead letter without a position", b.DeadLetter(ctx, unplaced), nil)
		receive("Audit", message.DLQPrefix+"H")

		ended := receive("E", "T")
		expect("purge", must(admin.Invoke(ctx, pair.Addr, remoting.NewRequest(remoting.ReqPurgeTopic, &remoting.PurgeTopicRequest{Topic: "T", Before: math.MaxInt64}))).Err(), nil)
		expect("dead letter of a message that has ended in flight", b.DeadLetter(ctx, ended), nil)
		_, err = b.ChangeInvisible(ctx, ended, time.Hour)
		expect("change after that", err, popwire.ErrStaleHandle)
	})
}

func TestDeadLetterOfAGroupWithoutRetryQueues(t *testing.T) {
	withPair(t, func(t *testing.T, pair admintest.Pair, onHost remoting.ClientOptions) {
		ctx := t.Context()
		c := proxy.New(proxy.Options{NameServers: []string{pair.NameServer}, Client: onHost})
		defer c.Close()
		admin := remoting.NewClient(onHost)
		defer admin.Close()
		setRetryQueues := func(n int32) {
			g, req := remoting.NewGroupConfig("G"), remoting.NewRequest(remoting.ReqUpdateAndCreateSubscriptionGroup, nil)
			g.RetryQueueNums = n
			req.Body = remoting.EncodeBody(&g)
			must(0, must(admin.Invoke(ctx, pair.Addr, req)).Err())
		}
		must(0, must(admin.Invoke(ctx, pair.Addr, remoting.NewRequest(remoting.ReqUpdateAndCreateTopic, &remoting.CreateTopicRequest{
			Topic: "T", ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6, TopicFilterType: remoting.FilterTypeSingle,
		}))).Err())
		b := must(c.Broker(ctx, must(c.Route(ctx, "T")).Brokers[0].BrokerName))
		receive := func(group, topic string) popwire.Handle {
			return must(b.Pop(ctx, pop.Request{Group: group, Topic: topic, QueueID: -1, MaxMessages: 1, Invisible: time.Hour, Wait: 20 * time.Second})).Messages[0].Handle
		}
		setRetryQueues(0)
		sent := must(b.Send(ctx, &message.Message{Topic: "T", Body: []byte("m")}))
		r := gateway.Receipt{Group: "G", Topic: "T", Handle: receive("G", "T"), At: sent.At}
		must(0, b.DeadLetter(ctx, r))
		receive("Audit", message.DLQPrefix+"G")
	})
}

func TestDeletionOfAKeyIsForwarded(t *testing.T) {
	withPair(t, func(t *testing.T, pair admintest.Pair, onHost remoting.ClientOptions) {
		ctx := t.Context()
		c := proxy.New(proxy.Options{NameServers: []string{pair.NameServer}, Client: onHost})
		defer c.Close()
		admin := remoting.NewClient(onHost)
		defer admin.Close()
		must(0, must(admin.Invoke(ctx, pair.Addr, remoting.NewRequest(remoting.ReqUpdateAndCreateTopic, &remoting.CreateTopicRequest{
			Topic: "Kv", ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6, TopicFilterType: remoting.FilterTypeSingle, Attributes: "+cleanup.policy=COMPACTION",
		}))).Err())
		route := must(c.Route(ctx, "Kv"))
		deletion := &message.Message{Topic: "Kv", Properties: message.NewProperties(message.PropKeys, "k")}
		if _, err := must(c.Broker(ctx, route.Brokers[0].BrokerName)).Send(ctx, deletion); err != nil || !route.Compacted {
			t.Errorf("the send by the route %+v: %v", route, err)
		}
	})
}
