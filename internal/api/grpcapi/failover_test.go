package grpcapi

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/message"
)

// twoGroups shows the rig's broker under the names "a" and "b". "a" may lose its master.
type twoGroups struct {
	*Local
	mu            sync.Mutex
	away, partial bool
	queues        map[string]string // of the last send, by body
}

func (g *twoGroups) set(away, partial bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.away, g.partial = away, partial
}

func (g *twoGroups) Route(ctx context.Context, topic string) (Route, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	route, err := g.Local.Route(ctx, topic)
	if route.Partial = g.partial; err != nil || g.partial {
		return route, err
	}
	route.Brokers = slices.Repeat(route.Brokers, 2)
	if route.Brokers[0].BrokerName = "a"; g.away {
		route.Away = []string{"a"}
	}
	return route, nil
}

func (g *twoGroups) Broker(_ context.Context, name string) (Broker, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if name == "a" && g.away {
		return nil, ErrNoMaster
	}
	return oneGroup{g.Local, g, name}, nil
}

type oneGroup struct {
	*Local
	of   *twoGroups
	name string
}

func (b oneGroup) Send(ctx context.Context, m *message.Message) (Sent, error) {
	b.of.mu.Lock()
	b.of.queues[string(m.Body)] = fmt.Sprint(b.name, m.QueueID)
	b.of.mu.Unlock()
	return b.Local.Send(ctx, m)
}

// replicas 14
func TestMessageGroupKeepsItsQueueWhileABrokerIsAway(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, _ *testClient) {
		g := &twoGroups{queues: make(map[string]string)}
		r.wrap = func(l *Local) Cluster { g.Local = l; return g }
		c := r.restart()
		for i := range 8 {
			group := func(sys *pb.SystemProperties) { sys.MessageGroup = new(fmt.Sprint("group", i)) }
			g.set(false, false)
			c.send("before", group)
			g.set(true, false)
			stored := c.trySend(c.message("meanwhile", group)).Status.Code == pb.Code_OK
			if was := g.queues["before"]; stored != (was[0] == 'b') || stored && g.queues["meanwhile"] != was {
				t.Errorf("group %d of queue %s: stored %v, in %s", i, was, stored, g.queues["meanwhile"])
			}
			c.send("without a group")
		}
		equal(t, "queues in the route", len(c.route().MessageQueues), 8)
		g.set(false, true)
		equal(t, "part of the route", c.trySend(c.message("m", fifo)).Status.Code, pb.Code_INTERNAL_SERVER_ERROR)
		c.send("without a group")
	})
}
