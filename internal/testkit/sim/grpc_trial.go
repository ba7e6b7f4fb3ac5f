package sim

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A trial is an episode in which gRPC applications use a new topic of a healthy cluster. No other
// fault happens meanwhile, so it can check times. The workloads stop for it, because
// a minute under load would cost as much as the rest of the run.
type trial struct {
	n       *nemesis
	topic   string
	homes   []*group // that have the topic
	servers []*host  // to which the applications connect
	crew    *crew
	isVoid  bool // see judge

	mu       sync.Mutex
	watchers []*watcher
	expected []expected // in the order of sending
	failure  *model.Violation
}

// An expected is an acknowledged message of a trial.
type expected struct {
	id    string
	queue string // with its broker, or its message group; "" if a server has chosen any queue
}

// A watcher follows one consumer group of a trial. trial.mu guards its maps.
type watcher struct {
	reader
	what      string
	isOrdered bool
	got       map[string]bool   // by message id
	holders   map[string]string // by message id: the member that has it, and has not finished
}

// startTime is enough for applications to start, and for servers to learn of a new route.
const startTime = 3 * time.Second

func (n *nemesis) beginTrial(homes ...*group) *trial {
	n.count(nil)
	t := &trial{n: n, topic: fmt.Sprint("Trial-", n.name, "-", n.lastID.Add(1)), homes: homes, servers: n.grpcServers(), crew: n.newCrew()}
	for _, g := range n.groups {
		g.stopClients()
	}
	for _, g := range homes {
		g.eventually(tools, func() error { return g.operator.updateTopic(g.operator.master(), t.topic, queues, "") })
	}
	time.Sleep(startTime)
	return t
}

// judge ends the run if the applications have seen a failure, unless a late failover has voided the trial.
func (t *trial) judge() {
	t.mu.Lock()
	failure := t.failure
	t.mu.Unlock()
	if failure == nil || t.isVoid {
		return
	}
	g := t.lateFailOver()
	if g == nil || failure.Promise == model.Order && t.n.plan.isRedundant() { // only a loss can break the order
		t.n.must("", failure)
	}
	t.n.use(model.LateFailOver)
	t.n.note("a late fail-over of", g.name, "excuses that", failure)
	t.isVoid = true
}

// stop stops the applications.
func (t *trial) stop() {
	stopCrews(t.crew)
	t.judge()
}

// lateFailOver returns a group that has had an election since it was last found healthy, or nil.
// An earlier fault can cause that, and the promises of a trial are for a healthy cluster.
func (t *trial) lateFailOver() *group {
	for _, g := range t.n.groups {
		isStopped := slices.ContainsFunc(g.brokers, func(h *host) bool { return !h.isUp() }) // by the trial
		if _, info, err := g.view(requestTimeout); err == nil && info.MasterEpoch != g.epoch && !isStopped {
			return g
		}
	}
	return nil
}

// end deletes what the trial has created, and starts the workloads again.
func (t *trial) end() {
	t.stop()
	for _, w := range t.watchers {
		t.n.deleteEverywhere(w.reader)
	}
	for _, g := range t.n.groups {
		g.startClients()
		g.awaitHealth()
	}
}

func (t *trial) fail(p model.Promise, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.failLocked(p, "%v", err)
}

func (t *trial) failLocked(p model.Promise, format string, args ...any) {
	if t.failure == nil {
		t.failure = &model.Violation{Promise: p, Text: fmt.Sprintf(format, args...)}
	}
}

// newWatcher creates a consumer group.
func (t *trial) newWatcher(what string, isOrdered bool) *watcher {
	return t.newWatcherOf(what, remoting.GroupConfig{RetryMaxTimes: endlessRetries, ConsumeMessageOrderly: isOrdered})
}

func (t *trial) newWatcherOf(what string, config remoting.GroupConfig) *watcher {
	r := reader{Topic: t.topic, Group: fmt.Sprint(t.topic, "-", len(t.watchers))}
	for _, g := range t.homes {
		g.eventually(tools, func() error { return g.operator.createGroup(g.operator.master(), r, config) })
	}
	w := &watcher{reader: r, what: what, isOrdered: config.ConsumeMessageOrderly, got: map[string]bool{}, holders: map[string]string{}}
	t.watchers = append(t.watchers, w)
	return w
}

// startSimple starts a simple consumer. adjust may be nil.
func (t *trial) startSimple(w *watcher, adjust func(*simpleConsumer)) {
	c := t.n.newSimpleConsumer(t.crew.ctx, t.servers, w.reader)
	c.listener = func(m *pb.Message) bool {
		t.arrive(w, c.id, string(m.Body))
		t.finish(w, string(m.Body))
		return true
	}
	if adjust != nil {
		adjust(c)
	}
	t.crew.start(worker, func(context.Context, *client) { c.run(c.poll) })
}

// startPush starts two push consumers, whose listeners call work. nextLoss may be nil.
func (t *trial) startPush(w *watcher, nextLoss func() loss, work func(*pushConsumer)) {
	for range 2 {
		c := t.n.newPushConsumer(t.crew.ctx, t.servers, w.reader)
		c.nextLoss = nextLoss
		c.onArrival = func(m *pb.Message) { t.arrive(w, c.id, string(m.Body)) }
		c.listener = func(m *pb.Message) bool {
			work(c)
			t.finish(w, string(m.Body))
			return true
		}
		t.crew.start(worker, func(context.Context, *client) { c.run(c.followAssignments) })
	}
}

// arrive checks a message that a member has got. In an ordered group, all earlier messages of its
// queue must have come, and without a fault no other member may still have one.
func (t *trial) arrive(w *watcher, member, id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	i := slices.IndexFunc(t.expected, func(e expected) bool { return e.id == id })
	mayRepeat := t.n.ledger.MayRepeat()
	if w.got[id] && !mayRepeat && i >= 0 && t.expected[i].queue != "" { // a commit that is repeated may repeat its message
		t.failLocked(model.Holding, "%s gets %s a second time", w.what, id)
	}
	w.got[id], w.holders[id] = true, member
	if i < 0 || !w.isOrdered {
		return
	}
	for _, earlier := range t.expected[:i] {
		switch holder := w.holders[earlier.id]; {
		case earlier.queue != t.expected[i].queue:
		case !w.got[earlier.id]:
			t.failLocked(model.Order, "%s gets %s before %s", w.what, id, earlier.id)
		case holder != "" && holder != member && !mayRepeat:
			t.failLocked(model.Holding, "%s: %s gets %s while %s has %s of the same queue", w.what, member, id, holder, earlier.id)
		}
	}
}

func (t *trial) finish(w *watcher, id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(w.holders, id)
}

func (t *trial) expect(id, queue string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expected = append(t.expected, expected{id, queue})
}

// send stores a message in one queue. It is expected first, since it may come before the response.
func (t *trial) send(g *group, queue int) {
	m := &model.Message{ID: t.n.newID(t.topic), Topic: t.topic, Queue: queue, Producer: fmt.Sprint(queue)}
	t.expect(m.ID, fmt.Sprint(g.name, "/", queue))
	if err := g.send(g.operator, g.master.Addr, m, property(message.PropTags, deliveryMark)+property(message.PropUniqKey, m.ID), 0); err != nil {
		t.fail(healing, fmt.Errorf("%s takes no message: %w", g.name, err))
	}
}

func (t *trial) sendToAllQueues(each int) {
	for _, g := range t.homes {
		for i := range each * queues {
			t.send(g, i%queues)
		}
	}
}

// await waits until every group has finished all messages. If that takes longer than limit, a promise is broken.
func (t *trial) await(p model.Promise, limit time.Duration) {
	for began := time.Now(); ; time.Sleep(2 * t.n.Pace) {
		t.n.must("", nil)
		if t.isOver(p, limit, time.Since(began) >= limit) {
			t.judge()
			return
		}
	}
}

func (t *trial) isOver(p model.Promise, limit time.Duration, isLate bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, w := range t.watchers {
		for _, e := range t.expected {
			if w.got[e.id] && w.holders[e.id] == "" {
				continue
			}
			if isLate {
				t.failLocked(p, "%s lacks %s of %s after %v", w.what, e.id, e.queue, limit)
			}
			return t.failure != nil
		}
	}
	return true
}

// crash kills a master, and waits until the cluster is healthy. It does nothing and returns false
// if the failover could lose messages.
func (t *trial) crash(master *host) bool {
	n := t.n
	if !n.plan.isLone() && !n.plan.isRedundant() {
		return false
	}
	t.judge()
	n.kill(master)
	n.pause(6 * time.Second) // in some runs the slave is elected, and in others the master returns
	n.recover()
	return true
}
