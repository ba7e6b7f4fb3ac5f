package grpcapi

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// twoGroups shows the rig's broker under the names "a" and "b". "a" may lose its master.
type twoGroups struct {
	*gateway.Local
	mu            sync.Mutex
	away, partial bool
	queues        map[string]string // of the last send, by body
}

func (g *twoGroups) set(away, partial bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.away, g.partial = away, partial
}

func (g *twoGroups) Route(ctx context.Context, topic string) (gateway.Route, error) {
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

func (g *twoGroups) Broker(_ context.Context, name string) (gateway.Broker, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if name == "a" && g.away {
		return nil, gateway.ErrNoMaster
	}
	return oneGroup{g.Local, g, name}, nil
}

type oneGroup struct {
	*gateway.Local
	of   *twoGroups
	name string
}

func (b oneGroup) Send(ctx context.Context, m *message.Message) (gateway.Sent, error) {
	b.of.mu.Lock()
	b.of.queues[string(m.Body)] = fmt.Sprint(b.name, m.QueueID)
	b.of.mu.Unlock()
	return b.Local.Send(ctx, m)
}

// replicas 14
func TestMessageGroupKeepsItsQueueWhileABrokerIsAway(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, _ *testClient) {
		g := &twoGroups{queues: make(map[string]string)}
		r.wrap = func(l *gateway.Local) gateway.Cluster { g.Local = l; return g }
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

// electing loses the response to the first call of each outage, and then has no master for a second.
type electing struct {
	*gateway.Local
	mu    sync.Mutex
	armed bool
	until time.Time
}

func (e *electing) arm() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.armed = true
}

func (e *electing) lose(err error) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.armed {
		return err
	}
	e.armed, e.until = false, time.Now().Add(time.Second)
	return gateway.ErrNoMaster
}

func (e *electing) Broker(context.Context, string) (gateway.Broker, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if time.Now().Before(e.until) {
		return nil, gateway.ErrNoMaster
	}
	return e, nil
}

func (e *electing) Send(ctx context.Context, m *message.Message) (gateway.Sent, error) {
	sent, err := e.Local.Send(ctx, m)
	return sent, e.lose(err)
}

func (e *electing) Pop(ctx context.Context, req pop.Request) (popwire.Result, error) {
	if err := e.lose(nil); err != nil {
		return popwire.Result{}, err
	}
	return e.Local.Pop(ctx, req)
}

func (e *electing) Ack(ctx context.Context, r gateway.Receipt) error {
	return e.lose(e.Local.Ack(ctx, r))
}

func (e *electing) ChangeInvisible(ctx context.Context, r gateway.Receipt, d time.Duration) (popwire.Handle, error) {
	h, err := e.Local.ChangeInvisible(ctx, r, d)
	return h, e.lose(err)
}

func (e *electing) EndTransaction(ctx context.Context, o gateway.Outcome) error {
	return e.lose(e.Local.EndTransaction(ctx, o))
}

// replicas 12
func TestCallsOutlastAnElection(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, _ *testClient) {
		e := new(electing)
		r.wrap = func(l *gateway.Local) gateway.Cluster { e.Local = l; return e }
		c := r.restart()
		e.arm()
		c.send("m", fifo)
		e.arm()
		got := c.expect("m/1 m/1")
		equal(t, "id of the repeated message", got.messages[1].SystemProperties.MessageId, "m")
		e.arm()
		equal(t, "change", c.change(got.handle(), time.Hour), pb.Code_OK)
		e.arm()
		equal(t, "ack", c.ack(got.handle()), pb.Code_OK)
		id := c.send("half", half).TransactionId
		e.arm()
		equal(t, "commit", c.end(id, pb.TransactionResolution_COMMIT), pb.Code_OK)
		c.expect("half/1")

		e.arm()
		hasty, cancel := context.WithTimeout(c.ctx, time.Second/2)
		defer cancel()
		c.ctx = hasty
		equal(t, "no master within the deadline", c.trySend(c.message("late")).Status.Code, pb.Code_INTERNAL_SERVER_ERROR)
	})
}

// A master hands over and then stops. Its calls must succeed even if the successor has not registered by then.
func TestCallsThatHaveBegunOutlastAnElectionAtShutdown(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, _ *testClient) {
		e := new(electing)
		r.wrap = func(l *gateway.Local) gateway.Cluster { e.Local = l; return e }
		c := r.restart()
		c.send("m")
		handle := c.expect("m/1").handle()
		e.arm()
		var calls sync.WaitGroup
		calls.Go(func() { equal(t, "ack", c.ack(handle), pb.Code_OK) })
		synctest.Wait()
		calls.Go(func() { equal(t, "receive", c.receive().String(), nothing) })
		synctest.Wait()
		r.gateway.Shutdown(t.Context(), r.server)
		calls.Wait()
	})
}

// groupless knows no group until a master is elected.
type groupless struct {
	*gateway.Local
	elected time.Time
}

func (g groupless) Group(ctx context.Context, name, broker string) (*remoting.GroupConfig, error) {
	if time.Now().Before(g.elected) {
		return nil, gateway.ErrNoMaster
	}
	return g.Local.Group(ctx, name, broker)
}

func TestReceiveWaitsForAMasterThatKnowsItsGroup(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, c *testClient) {
		began := time.Now()
		c.expect(nothing)
		usual := time.Since(began)
		r.wrap = func(l *gateway.Local) gateway.Cluster { return groupless{l, time.Now().Add(time.Second)} }
		c = r.restart()
		began = time.Now()
		c.expect(nothing)
		equal(t, "polling time", time.Since(began), usual)
	})
}
