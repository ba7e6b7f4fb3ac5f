package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

// limits is the promise that no client exceeds its rate, and that a paused group gets nothing.
const limits model.Promise = "limits"

// The rates of the topic Limited and its groups, in messages a second.
const sendRate, replayRate, pullRate, pausingRate = 3, 4, 5, 20

// limitedBatch is the size of the batches of Limited. The last one of a burst may exceed that burst.
const limitedBatch = 2

// limitedBody is the least size of a body of LimitedInBytes.
const limitedBody = 1000

var (
	pausing   = reader{Topic: "Limited", Group: "pausing"}
	throttled = reader{Topic: pausing.Topic, Group: "throttled"}
	replaying = reader{Topic: pausing.Topic, Group: "replaying"}
	// This topic has a limit of bytes, which lets at most sendRate of its messages pass in a second.
	limitedInBytes = reader{Topic: "LimitedInBytes", Group: steady}
)

func prepareRates(g *group, master string) error {
	return errors.Join(
		g.operator.updateTopic(master, pausing.Topic, queues, fmt.Sprint("+send.rate=", sendRate)),
		g.operator.updateTopic(master, limitedInBytes.Topic, queues, fmt.Sprint("+send.bytes=", sendRate*limitedBody)),
		g.operator.limitGroup(master, replaying, "consume.rate", replayRate),
		g.operator.limitGroup(master, replaying, "keep.unread", false),    // it commits nothing
		g.operator.createGroup(master, throttled, remoting.GroupConfig{}), // it may not pull before a drain, which knows readers by their offsets
		g.operator.limitGroup(master, throttled, "consume.rate", pullRate),
		g.operator.limitGroup(master, pausing, "consume.rate", pausingRate),
	)
}

func (c *client) limitGroup(addr string, r reader, attribute string, value any) error {
	config := remoting.NewGroupConfig(r.Group)
	config.Attributes = map[string]string{"+" + attribute: fmt.Sprint(value)}
	return c.updateGroup(addr, config)
}

func startRates(g *group, c *crews) {
	c.producers.start(worker, g.sendAtLimit(pausing, throttled), g.sendAtLimit(limitedInBytes), g.replayAtLimit)
	c.consumers.start(root, g.popBetweenPauses)
	c.consumers.start(worker, g.pullAtLimit, g.consumeAll(limitedInBytes, g.accept))
}

// A meter checks the rate of a client that makes one request at a time, and asks for much more.
type meter struct {
	g      *group
	what   string
	rate   int
	since  time.Time // before the first request that is counted
	starts int64     // of the group's brokers, by then
	stops  int64     // that had ended by then
	count  int
}

func (g *group) newMeter(what string, rate int) *meter {
	return &meter{g: g, what: what, rate: rate, since: time.Now(), starts: g.starts.Load(), stops: g.stopsEnded.Load()}
}

// add counts the messages of a response. Each broker has a burst of its own, and a new one after
// each start. A broker that shuts down lifts its limits, so that time is not measured. The meter
// also begins anew now and then, so that an outage earns no credit for long.
func (m *meter) add(n int) {
	const period = 15 * time.Second
	if m.g.stopsBegun.Load() != m.stops {
		*m = *m.g.newMeter(m.what, m.rate)
		return
	}
	m.count += n
	took, bursts := time.Since(m.since), int64(len(m.g.machines))+m.g.starts.Load()-m.starts
	if allowed := float64(m.rate)*took.Seconds() + float64(bursts)*float64(m.rate+limitedBatch); float64(m.count) > allowed {
		m.g.fail(limits, fmt.Errorf("%s %d messages in %v, at a rate of %d", m.what, m.count, took, m.rate))
	}
	if took > period {
		*m = *m.g.newMeter(m.what, m.rate)
	}
}

// sendAtLimit returns a producer for the limited topic of some readers.
func (g *group) sendAtLimit(readers ...reader) work {
	return func(ctx context.Context, c *client) { g.sendByEveryWay(ctx, c, readers) }
}

// sendByEveryWay tries to send at several times the rate, so most of its sends are held. It takes every
// way into a broker in turn, each for so long that one without the limit exceeds all bursts.
func (g *group) sendByEveryWay(ctx context.Context, c *client, readers []reader) {
	const turn = 3 * time.Second
	m := g.newMeter(readers[0].Topic+" has taken", sendRate)
	keepSending := func(ctx context.Context, count int, send func() error) {
		for began := time.Now(); time.Since(began) < turn && g.rest(ctx, 1); {
			master := g.lastElected.Load()
			err := send()
			base.ReachedIf(master != nil && master != g.lastElected.Load() && master.isUp(), "limited-send-meets-switchover")
			base.ReachedIf(master != nil && err != nil && !master.isUp(), "limited-send-meets-crash")
			if err == nil {
				m.add(count)
			} else {
				g.rest(ctx, 4)
			}
		}
	}
	newMessage := g.sourceFor(readers...)
	singly := func(ctx context.Context, c *client) {
		keepSending(ctx, 1, func() error {
			g.delivering.RLock()
			defer g.delivering.RUnlock()
			m := newMessage(rand.IntN(queues))
			return g.send(c, c.master(), m, "", drawSpaces(m))
		})
	}
	inBatches := func(ctx context.Context, c *client) {
		keepSending(ctx, limitedBatch, func() error { return g.sendBatch(c, c.master(), limitedBatch, newMessage) })
	}
	byGRPC := func(count int, atMaster bool) work {
		return func(ctx context.Context, c *client) {
			producer := g.newGRPCClient("producer-" + readers[0].Topic)
			defer producer.close()
			producer.current = rand.IntN(len(producer.endpoints))
			if master := c.master(); atMaster {
				producer.current = max(0, slices.IndexFunc(g.grpcServers(), func(h *host) bool { return h.Addr == master }))
			}
			keepSending(ctx, count, func() error { return g.sendPlainByGRPC(producer, readers[0], count) })
		}
	}
	ways := []work{singly, inBatches}
	if len(g.groups) == 1 { // otherwise a server chooses the group
		ways = append(ways, byGRPC(1, true), byGRPC(1, false), byGRPC(limitedBatch, true))
	}
	if g.plan.has(WithProxy) {
		ways = append(ways, g.outside(nil, singly), g.outside(nil, inBatches))
	}
	for i := rand.IntN(len(ways)); ctx.Err() == nil; i++ {
		ways[i%len(ways)](ctx, c)
	}
}

// pullAtLimit is a group that must get every message, although its limit cuts its pulls short. It
// is away now and then, so that it has a backlog.
func (g *group) pullAtLimit(ctx context.Context, c *client) {
	for g.rest(ctx, 40) {
		awake, sleep := context.WithTimeout(ctx, 200*g.Pace)
		g.consumeAll(throttled, g.accept)(awake, c)
		sleep()
	}
}

// replayAtLimit pulls the same messages again and again, so that it always has a backlog. It commits
// nothing. Its limit must neither be exceeded nor starve it, and no pull may skip a message.
// It runs with the producers, because the doctor would find its backlog in the last checks.
func (g *group) replayAtLimit(ctx context.Context, c *client) {
	const mostHunger = 5 * time.Second
	var offsets [queues]int64
	fed := time.Now()
	for m := g.newMeter("replaying has got", replayRate); g.rest(ctx, 2); {
		r := inQueue(replaying, rand.IntN(queues))
		resp, err := c.invokeWithin(requestTimeout, c.master(), remoting.NewRequest(remoting.ReqPullMessage, &remoting.PullMessageRequest{
			ConsumerGroup: r.Group, Topic: r.Topic, QueueID: int32(r.Queue), QueueOffset: offsets[r.Queue], MaxMsgNums: 32,
			SysFlag: remoting.PullSubscription | remoting.PullSuspend, Subscription: "*", SuspendTimeoutMillis: 1000,
		}))
		var h remoting.PullMessageResponse
		switch {
		case err == nil && resp.Code == remoting.CodeFlowControl:
			g.fail(limits, fmt.Errorf("a limited consumer is refused: %w", resp.Err()))
		case err != nil || !isNormal(resp.Code) || remoting.DecodeHeader(resp.Ext, &h) != nil:
			g.rest(ctx, 4)
		default:
			found, next, err := c.decodePull(resp, offsets[r.Queue])
			g.fail(model.Delivery, cmp.Or(err, g.ledger.Pulled(r, offsets[r.Queue], next, foundOf(found))))
			offsets[r.Queue] = max(h.MinOffset, h.MaxOffset-32)
			m.add(len(found))
			if len(found) > 0 || offsets[r.Queue] == h.MaxOffset {
				fed = time.Now()
			}
		}
		if time.Since(fed) > mostHunger && g.isUndisturbed.Load() {
			g.fail(limits, fmt.Errorf("without a fault, %s has got nothing of its backlog for %v", r.Group, mostHunger))
		}
	}
}

// popBetweenPauses is a consumer that pauses its own group for a few seconds now and then, so it
// knows when it must get nothing. The ledger checks that it gets every message in the end.
func (g *group) popBetweenPauses(ctx context.Context, c *client) {
	// A resume without a response may take effect later, and an asynchronous failover may lose a pause.
	var resumeFailedAt time.Time
	keepsChanges := g.plan.isLone() || g.plan.isRedundant()
	for pause := false; ctx.Err() == nil; pause = !pause {
		for c.limitGroup(c.master(), pausing, "consume.paused", pause) != nil {
			if !pause {
				resumeFailedAt = time.Now()
			}
			if !g.rest(ctx, 10) {
				return
			}
		}
		mustBeQuiet, pops := pause && keepsChanges && time.Since(resumeFailedAt) > time.Minute, 40
		if pause {
			pops = 1 + rand.IntN(10)
		}
		for ; pops > 0 && g.rest(ctx, 6); pops-- {
			addr := c.master()
			for _, f := range g.popOnce(c, addr, pausing, 5*time.Second) {
				if mustBeQuiet {
					g.fail(limits, fmt.Errorf("%v is paused, and has got %s", pausing, idOf(f.decoded)))
				}
				if g.acknowledge(c, addr, pausing, f) != nil {
					break
				}
			}
		}
	}
}
