package grpcapi

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	headers "google.golang.org/grpc/metadata"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/remoting"
)

// withRoomToWait is withRig with room for 60 receives of 4 KiB, and for 29 watches.
func withRoomToWait(t *testing.T, f func(*testing.T, *rig, *testClient)) {
	withRig(t, func(t *testing.T, r *rig, _ *testClient) {
		r.shared.Memory = base.NewBudget(64 << 20).WithQuota(base.NewQuota(6 * 60 * 4 << 10))
		r.shared.Memory.Quota().Meter(base.ForTopics, "credit").Add(-1 << 20)
		f(t, r, r.restart())
	})
}

// crowd begins n receives, one after the other. It returns how many of them wait.
func (c *testClient) crowd(n int) (waiting int) {
	ended := make(chan struct{}, n)
	for range n {
		go func() {
			c.receive()
			ended <- struct{}{}
		}()
		synctest.Wait()
	}
	return n - len(ended)
}

// greedyClients returns n clients that share a connection, since the quota has room for few of those.
func (r *rig) greedyClients(n int) (all []*testClient) {
	r.topic("Idle", func(*remoting.TopicConfig) {})
	first := r.dial("greedy")
	for i := range n {
		c := first.in("Greedy", "Idle")
		c.ctx = headers.AppendToOutgoingContext(r.t.Context(), "x-mq-client-id", fmt.Sprint("greedy", i))
		all = append(all, c)
	}
	return all
}

func TestGreedyClientsLeaveRoomForOthersToWait(t *testing.T) {
	withRoomToWait(t, func(t *testing.T, r *rig, c *testClient) {
		greedy := r.greedyClients(10)
		for range 2 { // the places are given back
			if n := greedy[0].crowd(100); n < 15 || n > 22 {
				t.Errorf("%d receives wait, want a little less than three eighths of the 60 that fit", n)
			}
			for _, further := range greedy[1:] {
				further.crowd(40)
			}
			got := make(chan received)
			go func() { got <- c.receive() }()
			time.Sleep(time.Second)
			c.send("m")
			m := <-got
			equal(t, "the receive of another client", m.String(), "m/1")
			c.ack(m.handle())
			time.Sleep(10 * time.Second)
		}
	})
}

func TestWaitingReceivesHaveABoundForTheServer(t *testing.T) {
	withRoomToWait(t, func(t *testing.T, r *rig, c *testClient) {
		waiting := 0
		for _, greedy := range r.greedyClients(30) {
			waiting += greedy.crowd(20)
		}
		if waiting < 50 || waiting > 60 {
			t.Errorf("%d receives wait, want almost the 60 that fit", waiting)
		}

		// Each client gets the code after which it waits for a second, but for a simple consumer: there the application decides.
		c.expect("TOO_MANY_REQUESTS")
		for language, want := range map[string]pb.Code{"JAVA": pb.Code_INTERNAL_SERVER_ERROR, "GOLANG": pb.Code_TOO_MANY_REQUESTS} {
			of := r.dial(language)
			of.ctx = headers.AppendToOutgoingContext(of.ctx, "x-mq-language", language)
			of.expect(want.String(), push)
		}

		c.send("m")
		c.expect("m/1") // a receive that finds messages needs no place, and the rejected ones have used up no attempt
		time.Sleep(10 * time.Second)
		c.expect(nothing)
	})
}

func TestWatchesOfOtherTopicsHaveABound(t *testing.T) {
	withRoomToWait(t, func(t *testing.T, r *rig, _ *testClient) {
		counting := new(countedBroker)
		r.wrap = func(l *gateway.Local) gateway.Cluster { counting.Local = l; return counting }
		c, topics := r.restart(), []string{"T"}
		for i := range 100 {
			topics = append(topics, fmt.Sprint("Other", i))
			r.topic(topics[i+1], func(*remoting.TopicConfig) {})
		}
		c.declare(topics...)
		c.expectAfter(func() {
			equal(t, "notifications under way", counting.waiting.Load(), 29)
			c.trySend(c.message("m"))
		}, "m/1", 0, single)
	})
}

func TestRejectedReceivesCostAnIdleBrokerNoPop(t *testing.T) {
	withRoomToWait(t, func(t *testing.T, r *rig, _ *testClient) {
		counting := new(countedBroker)
		r.wrap = func(l *gateway.Local) gateway.Cluster { counting.Local = l; return counting }
		c := r.restart()
		waiting := c.crowd(100)
		equal(t, "pops", int(counting.pops.Load()), waiting)
		time.Sleep(10 * time.Second)
	})
}

// A countedBroker stands for the broker of another process. It counts its pops, and the notifications that wait.
type countedBroker struct {
	*gateway.Local
	pops, waiting atomic.Int32
}

func (b *countedBroker) Broker(context.Context, string) (gateway.Broker, error) { return b, nil }

func (b *countedBroker) Pop(ctx context.Context, req pop.Request) (popwire.Result, error) {
	b.pops.Add(1)
	return b.Local.Pop(ctx, req)
}

func (b *countedBroker) AwaitMessages(ctx context.Context, req pop.Request) (bool, error) {
	b.waiting.Add(1)
	defer b.waiting.Add(-1)
	return b.Local.AwaitMessages(ctx, req)
}
