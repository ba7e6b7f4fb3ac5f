package gateway

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/remoting"
)

// A simple consumer asks its topics in turn, one in each receive. If a receive on an empty topic took its whole
// polling time, a backlog in another topic would move by one batch in each round. So a receive that is about
// to wait also looks at the watches of its client's other topics. It yields, which means that it ends early
// and without messages, when one of those has messages that no other receive is about to take.
//
// The client may not get those messages: a rate may withhold them, or it may have dropped the subscription
// and not yet said so. To keep it from spinning, only so many of its receives yield at once between two
// deliveries. Further ones yield when they have waited for watchInterval.

// yieldsPerTopic is how many receives yield at once between two deliveries, for each topic of the client.
// One would do for a client that keeps to its turns, but Go's picks the topic of each receive at random.
const yieldsPerTopic = 10

// routesTime bounds how long a receive looks up the routes of the other topics. Those are usually cached.
const routesTime = 100 * time.Millisecond

// asksTopicsInTurn reports whether the receive keeps its client from its other topics.
func (r *Receive) asksTopicsInTurn() bool {
	return r.req.TopicsInTurn && !r.lite && len(r.watches) > 0
}

// otherSubscriptions returns the subscriptions of c to other topics, sorted by topic.
func (c *Client) otherSubscriptions(topic string) (others []remoting.Subscription) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, sub := range c.roles.subscriptions {
		if hasExpression := sub.SubVersion != 0; hasExpression && sub.Topic != topic {
			others = append(others, sub)
		}
	}
	slices.SortFunc(others, func(a, b remoting.Subscription) int { return strings.Compare(a.Topic, b.Topic) })
	return others
}

// lookAround makes the receive an onlooker of the watches of its client's other topics.
func (r *Receive) lookAround() {
	others := r.client.otherSubscriptions(r.Topic)
	if len(others) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(r.gateway.stopping, routesTime)
	defer cancel()
	var keys []watchKey
	for _, sub := range others {
		route, _ := r.gateway.readable(ctx, sub.Topic) // a receive on that topic reports the error
		for _, q := range route.Brokers {
			keys = append(keys, watchKey{broker: q.BrokerName, group: r.Group, topic: sub.Topic, queueID: -1, expressionType: sub.ExpressionType, expression: sub.SubString})
		}
	}
	r.gateway.watches.lookOn(r, keys, r.client.yields.Load() < int64(yieldsPerTopic*(len(others)+1)))
}

func (ws *watches) lookOn(r *Receive, keys []watchKey, mayYieldAtOnce bool) {
	ws.mu.Lock()
	defer ws.unlock()
	r.yieldsFrom = time.Now()
	if !mayYieldAtOnce {
		r.yieldsFrom = r.yieldsFrom.Add(watchInterval)
	}
	for _, key := range keys {
		if ws.all[key] == nil && ws.freeToWatch < key.cost() {
			continue
		}
		w := ws.useLocked(key, pop.Request{
			Group: key.group, Topic: key.topic, QueueID: key.queueID, Ordered: r.Ordered, ExpressionType: key.expressionType, Expression: key.expression,
		})
		w.onlookers = append(w.onlookers, r)
		r.others = append(r.others, w)
	}
}

// stopLookingOnLocked ends r's use of the watches of other topics.
func (ws *watches) stopLookingOnLocked(r *Receive) {
	for _, w := range r.others {
		i := slices.Index(w.onlookers, r)
		w.onlookers = slices.Delete(w.onlookers, i, i+1)
		ws.releaseLocked(w)
	}
	r.others, r.lookedAround = nil, false
}

// hasOnlyOnlookers reports whether no receive is on the watch's own topic. Such a receive would keep the
// watch up to date and take the messages.
func (w *watch) hasOnlyOnlookers() bool { return w.users == len(w.onlookers) }

// nextAsOnlookerLocked returns the next step of a receive that has nothing to do on its own topic.
func (ws *watches) nextAsOnlookerLocked(r *Receive) step {
	if !r.lookedAround && r.asksTopicsInTurn() {
		r.lookedAround = true
		return step{kind: stepLookAround}
	}
	if r.shouldYield() {
		return step{kind: stepYield}
	}
	for _, w := range r.others {
		if w.hasOnlyOnlookers() && w.needsNotification() {
			w.owesPop = w.owesPop || w.state == quiet
			return ws.beginAskLocked(w)
		}
	}
	return step{kind: stepParked}
}

// needsNotification reports whether an onlooker has to ask the broker. It makes no pop, so for it a quiet
// watch is an empty one.
func (w *watch) needsNotification() bool {
	return w.state == unknown || w.state == empty || w.state == quiet
}

// shouldYield reports whether the receive is to end for the sake of another topic. watches.mu is held.
func (r *Receive) shouldYield() bool {
	isWaiting := func(w *watch) bool { return w.state == promising && w.hasOnlyOnlookers() }
	if !slices.ContainsFunc(r.others, isWaiting) {
		return false
	}
	// Before the probes of its own brokers are back, nothing is known about the receive's own topic. If it
	// yielded in each round before that, the backlog of another topic would starve it.
	from := r.yieldsFrom
	if slices.ContainsFunc(r.watches, func(w *watch) bool { return w.state == asked && w.isProbe }) {
		from = from.Add(watchInterval)
	}
	return !time.Now().Before(from)
}

// attendAsOnlookersLocked is attendLocked for a watch that has only onlookers. Each of those has to yield
// for itself, but one is enough to ask for a notification.
func (ws *watches) attendAsOnlookersLocked(w *watch) {
	switch {
	case len(w.onlookers) == 0:
	case w.state == promising:
		for _, r := range w.onlookers {
			ws.wakeLocked(r)
		}
	case w.needsNotification():
		ws.wakeLocked(w.onlookers[0])
	}
}
