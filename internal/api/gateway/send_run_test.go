package gateway

import (
	"context"
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/partstest"
	"github.com/gantrymq/gantry/internal/messaging/traffic"
	"github.com/gantrymq/gantry/internal/rpc/sharding"
	"github.com/gantrymq/gantry/remoting"
)

// A runRig is a gateway whose process has the broker "b", with the topics T and U.
type runRig struct {
	*partstest.Base
	*Local
	gateway *Gateway
	caller  Caller
	others  []remoting.QueueData // the other brokers in each route
	run     SendRun
}

var queuesOf = map[string]int32{"T": 4, "U": 3}

// unobservedSends is an ops.Observer for sends that succeed.
type unobservedSends struct{ ops.Observer }

func (unobservedSends) Sent(string, int, int, bool)                      {}
func (unobservedSends) Received(string, traffic.Kind, []traffic.PutSize) {}
func (unobservedSends) PutTook(time.Duration, int)                       {}

func withRunRig(t *testing.T, test func(*runRig)) {
	synctest.Test(t, func(t *testing.T) {
		b, dir := partstest.New(t), partstest.Dir+"/config"
		broker := ops.New(ops.Env{
			Store: b.Store, StoreHost: netip.MustParseAddrPort("127.0.0.1:10911"), IsBatchTopic: b.Topics.IsBatch, Topics: b.Topics, Groups: b.Groups,
			Offsets: b.Offsets, Clients: b.Clients, Filters: must(metadata.OpenFilters(b.FS, dir, b.Log)), Versions: metadata.OpenVersions(b.FS, dir, b.Log),
			Settings: b.Settings, Now: b.Now, Log: b.Log, Observer: unobservedSends{},
		})
		defer broker.StopHolding()
		r := &runRig{Base: b, Local: &Local{Name: "b", Ops: broker, Members: b.Clients, Permission: func() int32 { return remoting.PermRead | remoting.PermWrite }}}
		r.gateway = New(Options{Cluster: r})
		defer r.gateway.Shutdown(context.Background())
		r.caller.Client = must(r.gateway.Client(ClientKey{}, netip.AddrPort{}, func(*Client) Session { return nil }))
		for topic, queues := range queuesOf {
			b.AddTopic(topic, queues)
			r.caller.Client.publish(topic)
		}
		test(r)
	})
}

func (r *runRig) KnownRoute(topic string) (Route, bool) {
	route, ok := r.Local.KnownRoute(topic)
	route.Brokers = append(route.Brokers, r.others...)
	return route, ok
}

// sendTogether offers messages to one run, and returns the queue that each has gone to. That is where
// the store has a member, and where the edge has to send any other message.
func (r *runRig) sendTogether(messages []Message) []Queue {
	if !r.run.Begin(r.gateway, netip.AddrPort{}) {
		r.T.Fatal("the run does not begin")
	}
	defer r.run.End()
	queues := make([]Queue, len(messages))
	var members []int
	for i := range messages {
		m := &messages[i]
		m.ID, m.Body = fmt.Sprint("m", i), fmt.Append(nil, "m", i)
		var isMember bool
		if queues[i], isMember = r.run.Add(r.caller, m); isMember {
			members = append(members, i)
		}
		equal(r.T, m.ID+" is a member", isMember, queues[i].broker == r.Name)
	}
	r.run.Store()
	for woken := make(chan struct{}, 1); r.run.Await(func() { woken <- struct{}{} }); {
		<-woken
	}
	for member, i := range members {
		sent, err := r.run.Result(member)
		if err != nil {
			r.T.Fatalf("%s is rejected: %v", messages[i].ID, err)
		}
		stored := must(r.Store.MessageAt(sent.At))
		equal(r.T, "the message of a result", stored.Topic+" "+string(stored.Body), messages[i].Topic+" "+messages[i].ID)
		queues[i] = Queue{r.Name, stored.QueueID}
	}
	return queues
}

func TestRunSendsEachMessageToTheQueueOfItsKey(t *testing.T) {
	for _, others := range [][]remoting.QueueData{nil, {{BrokerName: "c", WriteQueueNums: 2, Perm: remoting.PermWrite}}} {
		withRunRig(t, func(r *runRig) {
			r.others = others
			for round := range 2 { // the second run has the memory of the first
				var messages []Message
				var want []Queue
				for i := range 24 {
					m, key := Message{Topic: []string{"T", "T", "U"}[i%3]}, fmt.Sprint("key", round, i)
					route, _ := r.KnownRoute(m.Topic)
					var q Queue
					if i%4 == 3 {
						m.Keys = []string{"dedup:" + key}
						q.broker, q.id = sharding.Choice{}.OrByIdentity(sharding.DedupWord(m.Keys[0])).Queue(route.Brokers)
					} else {
						m.Group = key
						q.broker, q.id = sharding.Queue(key, route.Brokers)
					}
					messages, want = append(messages, m), append(want, q)
				}
				equal(r.T, "the queues", fmt.Sprint(r.sendTogether(messages)), fmt.Sprint(want))
			}
		})
	}
}

func TestRunSendsMessagesWithoutAKeyToAllQueuesInTurn(t *testing.T) {
	withRunRig(t, func(r *runRig) {
		var messages []Message
		for _, topic := range "TTUTUUTTU" {
			messages = append(messages, Message{Topic: string(topic)})
		}
		equal(r.T, "the queues", fmt.Sprint(r.sendTogether(messages)), "[{b 1} {b 2} {b 1} {b 3} {b 2} {b 0} {b 0} {b 1} {b 1}]")
	})
}
