package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// Each of these topics has one reader, which must get every acknowledged message at least once.
var (
	timers    = reader{Topic: "Timers", Group: steady}
	delayed   = reader{Topic: "Delayed", Group: steady}
	farTimers = reader{Topic: "FarTimers", Group: steady}
	retried   = reader{Topic: "Retried", Group: "retrying"}
	filtered  = reader{Topic: "Filtered", Group: "filtering"}
	// These two want the same messages as filtered: by their tag, and by SQL in a pop.
	filteredByTag = reader{Topic: filtered.Topic, Group: "filteringTags"}
	filteredPops  = reader{Topic: filtered.Topic, Group: "filteringPops"}
	idle          = reader{Topic: "Idle", Group: steady} // its messages all expire between two uses
)

// retries is where the messages come again that the reader of Retried has sent back.
var retries = reader{Topic: message.RetryPrefix + retried.Group, Group: retried.Group}

func (g *group) newIndirect(r reader) *model.Message {
	m := g.newMessage(r)
	// Without keepDelayLevel, a broker cannot always tell from its log that a delay level has delivered a message.
	findsDeliveries := !slices.Contains(g.plan.Settings, "keepDelayLevel=false")
	m.Indirect, m.Once = true, r == timers || r == farTimers || (r == delayed && findsDeliveries)
	return m
}

func startTimers(g *group, c *crews) {
	c.producers.start(worker,
		g.sendEvery(4, func() (*model.Message, string) {
			m := g.newIndirect(timers)
			return m, drawTimer(m)
		}),
		g.sendEvery(4, func() (*model.Message, string) {
			m := g.newIndirect(delayed)
			level := 1 + rand.IntN(2)
			m.Producer = fmt.Sprint("level", level) // the response has an offset in the queue of that level
			return m, property(message.PropDelay, level) + property(message.PropUniqKey, m.ID)
		}),
		g.recallTimers,
	)
	c.consumers.start(worker, g.consumeAll(timers, g.acceptInTime), g.consumeAll(delayed, g.acceptInTime))
}

// drawTimer returns one of the three properties that make a timer. By a clock that is ahead, a
// moment may be in the past. Its message then enters its queue at once, and has no offset among the timers.
func drawTimer(m *model.Message) string {
	switch rand.IntN(4) {
	case 0:
		return property(message.PropTimerDelaySec, 1+rand.IntN(2))
	case 1:
		m.Producer = m.ID
		return property(message.PropTimerDeliverMS, time.Now().UnixMilli()+100+rand.Int64N(2000))
	}
	return property(message.PropTimerDelayMS, 1+rand.IntN(2000))
}

// recallTimers sends timers, and recalls each some seconds before it is due, so that faults come between.
func (g *group) recallTimers(ctx context.Context, c *client) {
	for g.rest(ctx, 10) {
		m, delay := g.newIndirect(timers), 4*time.Second+rand.N(6*time.Second)
		m.Producer = "recalling"
		g.delivering.RLock()
		sent, err := g.sendForResponse(c, c.master(), m, property(message.PropTimerDelayMS, delay.Milliseconds())+property(message.PropUniqKey, m.ID), 100)
		g.delivering.RUnlock()
		if err != nil || !g.rest(ctx, 10) {
			continue
		}
		h := remoting.RecallMessageRequest{ProducerGroup: producerGroup, Topic: m.Topic, RecallHandle: sent.RecallHandle}
		confirmed := g.ledger.Recalling(m, delay)
		err = c.ask(c.master(), remoting.ReqRecallMessage, &h, "", nil)
		if g.mustWork("a recall", err); err == nil {
			confirmed()
		}
	}
}

// farDelay outlasts the log. After a whole day it is the same hour, in which the log does not
// expire by itself.
const farDelay = 24 * time.Hour

// mostFarTimers fill less than half of a log file. A broker keeps a fuller file until its timers are due.
const mostFarTimers = 50

func startFarTimers(g *group, c *crews) {
	c.producers.start(worker, func(ctx context.Context, c *client) {
		for g.rest(ctx, 60) && g.farTimers.Add(1) <= mostFarTimers {
			m := g.newIndirect(farTimers)
			m.Delay = farDelay
			g.sendBesideFaults(c, m, property(message.PropTimerDelayMS, farDelay.Milliseconds()))
		}
	})
	c.consumers.start(worker, g.consumeAll(farTimers, g.accept))
}

func startIdle(g *group, c *crews) {
	c.producers.start(worker, g.sendEvery(150, func() (*model.Message, string) { return g.newMessage(idle), "" }))
	c.consumers.start(worker, g.consumeAll(idle, g.accept))
}

const wantedSQL, wantedTags = "wanted = 'yes'", "wanted || other"

func startFilter(g *group, c *crews) {
	c.producers.start(worker, g.sendEvery(3, func() (*model.Message, string) {
		m := g.newMessage(filtered, filteredByTag, filteredPops)
		if rand.IntN(2) == 0 {
			return m, property("wanted", "yes") + property(message.PropTags, []string{"wanted", "other"}[rand.IntN(2)])
		}
		m.ID, m.Readers, m.Indirect = model.Unwanted+m.ID, nil, true
		return m, property("wanted", "no")
	}))
	c.consumers.start(worker, g.consumeAll(filtered, g.accept), g.consumeAll(filteredByTag, g.accept), g.pop(filteredPops, 8))
	g.subscribe(c.helpers, filtered, remoting.ExpressionSQL92, wantedSQL)
}

func prepareRetries(g *group, addr string) error {
	return g.prepareDeadLetters(addr, retried)
}

func startRetries(g *group, c *crews) {
	c.producers.start(worker, g.sendWithPoison(retried, 8))
	c.consumers.start(worker, g.consumeAll(retried, g.acceptOrSendBack), g.consume(retries, g.acceptOrSendBack), g.bury(retried, g.checkRetriesUsedUp))
	g.subscribe(c.helpers, retried, remoting.ExpressionTag, "*")
}

// subscribe sends the heartbeats that a consumer sends to every member. They give a broker the
// SQL filter, and make it create the retry topic.
func (g *group) subscribe(helpers *crew, r reader, kind, expression string) {
	heartbeat := encode(&remoting.Heartbeat{ClientID: "subscriber", Consumers: []remoting.ConsumerData{{
		GroupName: r.Group, Type: remoting.ConsumePassively, Model: remoting.Clustering,
		Subscriptions: []remoting.Subscription{{Topic: r.Topic, ExpressionType: kind, SubString: expression, SubVersion: 1}},
	}}})
	for _, b := range g.machines {
		helpers.start(worker, func(ctx context.Context, c *client) {
			for g.rest(ctx, 15) {
				_ = c.ask(b.Addr, remoting.ReqHeartBeat, nil, heartbeat, nil) // the next one follows
			}
		})
	}
}

// mostRetries is how often the consumer of Retried lets a message come again.
const mostRetries = 2

// acceptOrSendBack fails some first deliveries, so those must come again, and all of poison. Like
// Java's consumer, it handles a message itself if the broker does not take it back.
func (g *group) acceptOrSendBack(c *client, addr string, _ reader, m message.Ext) {
	if m.ReconsumeTimes > mostRetries {
		g.fail(model.Ending, fmt.Errorf("%s is retried %d times, and is no dead letter", idOf(m), m.ReconsumeTimes))
	}
	if !strings.HasPrefix(idOf(m), poison) && (m.ReconsumeTimes > 0 || rand.IntN(2) == 0) {
		g.receive(retried, idOf(m))
		return
	}
	asked := time.Now()
	err := c.exchange(addr, sendBackRequest(m), nil)
	if g.mustWork("a send-back", err); err != nil {
		g.receive(retried, idOf(m))
		return
	}
	g.checkSentBack(m, asked)
	g.sentBack.Add(1)
	g.sentBackIDs.Store(idOf(m), nil)
}

// checkRetriesUsedUp checks that a dead letter of Retried has had all its attempts, and counts no others. A fault
// may repeat an attempt, so there may have been more deliveries than that.
func (g *group) checkRetriesUsedUp(m message.Ext) error {
	const attempts = mostRetries + 1
	deliveries := g.ledger.Deliveries(idOf(m)) - 1 // the last is that of the dead letter
	if m.ReconsumeTimes != attempts || deliveries < attempts {
		return fmt.Errorf("%s is a dead letter after %d deliveries, and counts %d attempts in place of %d", idOf(m), deliveries, m.ReconsumeTimes, attempts)
	}
	return nil
}

// sendBackRequest returns one of the two ways in which Java's consumer fails a message. The second is a
// send to the retry topic, which it uses when a send-back has failed, and when it consumes in order.
func sendBackRequest(m message.Ext) *remoting.Command {
	if rand.IntN(4) > 0 {
		return remoting.NewRequest(remoting.ReqConsumerSendMsgBack, &remoting.SendBackRequest{
			Offset: int64(m.PhysicalOffset), Group: retried.Group, DelayLevel: 1, OriginTopic: retried.Topic, MaxReconsumeTimes: mostRetries,
		})
	}
	req := sendRequest(remoting.SendMessageRequest{
		ProducerGroup: producerGroup, Topic: retries.Topic, BornTimestamp: m.BornTimestamp, Flag: m.Flag, ReconsumeTimes: m.ReconsumeTimes + 1, MaxReconsumeTimes: mostRetries,
		Properties: string(m.Properties.Set(propRetryTopic, retried.Topic).Set(message.PropDelay, "1")),
	})
	req.Body = m.Body
	return req
}
