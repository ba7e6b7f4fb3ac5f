package gateway

import (
	"context"
	"fmt"
	"slices"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/remoting"
)

// Route returns the route that a client asks for, and waits for it during a failover. The official
// clients do not start without a route, so the topic is created here and not by the first send alone.
func (gw *Gateway) Route(ctx context.Context, c Caller, topic string) (route Route, err error) {
	err = gw.retry(ctx, func(bool) error {
		// A running consumer asks again every 30 s, which must not undo the deletion of its topic.
		if c.Client.consumes(topic) {
			route, err = gw.opts.Cluster.Route(ctx, topic)
		} else {
			route, err = gw.routeOrCreate(ctx, c, topic, false)
		}
		if err == nil && len(route.Away) == len(route.Brokers) {
			return route.checkReadOnlyForNow(topic) // a producer would keep a read-only route for 30 s
		}
		return err
	})
	if err != nil {
		return Route{}, err
	}
	c.noteRoute(topic)
	if len(route.having(WriteQueues)) == 0 {
		gw.noteNoQueue(c, topic)
	}
	return route, nil
}

// Assignment returns the brokers at which a push consumer receives. byQueue says that it has a receive for each
// of their queues, as in an ordered group that is no lite group. All members get the same result.
func (gw *Gateway) Assignment(ctx context.Context, c *Client, group, topic string) (brokers []remoting.QueueData, byQueue bool, err error) {
	readable, err := gw.readable(ctx, topic)
	if err != nil {
		return nil, false, err
	}
	config, err := gw.GroupOf(ctx, c, group, topic)
	if err != nil {
		return nil, false, err
	}
	// A server that gets none of the consumer's receives learns here which brokers to tell of it.
	_ = c.learn(func(r *roles) bool { // the next heartbeat reports a failure
		joined := r.join(group, r.push)
		return r.expect(topic) || joined
	})
	_, isLite := metadata.LiteGroupOf(config)
	return readable.Brokers, config.ConsumeMessageOrderly && !isLite, nil
}

// readable returns the route of a topic with the brokers at which it can be read, at least one.
func (gw *Gateway) readable(ctx context.Context, topic string) (Route, error) {
	route, err := gw.opts.Cluster.Route(ctx, topic)
	if err != nil {
		return Route{}, err
	}
	route.Brokers = route.having(ReadQueues)
	if len(route.Brokers) == 0 {
		return Route{}, Reject(Forbidden, "topic %s has no readable queue", topic)
	}
	return route, nil
}

// having returns the brokers for which queues is not 0.
func (r Route) having(queues func(remoting.QueueData) int32) []remoting.QueueData {
	hasNone := func(q remoting.QueueData) bool { return queues(q) <= 0 }
	if !slices.ContainsFunc(r.Brokers, hasNone) {
		return r.Brokers
	}
	return slices.DeleteFunc(slices.Clone(r.Brokers), hasNone)
}

// checkReadOnlyForNow returns an ErrNoMaster if the route has no writable queue and a broker has no master.
// A name server lists the queues of a slave that acts as the master as read-only, until a master is back.
func (r Route) checkReadOnlyForNow(topic string) error {
	if len(r.Away) == 0 || len(r.having(WriteQueues)) > 0 {
		return nil
	}
	return fmt.Errorf("%w: topic %s has no writable queue while broker %s has no master", ErrNoMaster, topic, r.Away[0])
}

// hasBrokersOf reports whether two routes have the same brokers.
func (r Route) hasBrokersOf(other Route) bool {
	return slices.EqualFunc(r.Brokers, other.Brokers, func(a, b remoting.QueueData) bool { return a.BrokerName == b.BrokerName })
}

// present returns those of brokers that have a master, or all if none has.
func (r Route) present(brokers []remoting.QueueData) []remoting.QueueData {
	if len(r.Away) == 0 {
		return brokers
	}
	if rest := slices.DeleteFunc(slices.Clone(brokers), func(q remoting.QueueData) bool { return slices.Contains(r.Away, q.BrokerName) }); len(rest) > 0 {
		return rest
	}
	return brokers
}

// ReadQueues returns how many queues of a broker can be read.
func ReadQueues(q remoting.QueueData) int32 {
	if q.Perm&remoting.PermRead == 0 {
		return 0
	}
	return q.ReadQueueNums
}

// WriteQueues returns how many queues of a broker take messages.
func WriteQueues(q remoting.QueueData) int32 {
	if q.Perm&remoting.PermWrite == 0 {
		return 0
	}
	return q.WriteQueueNums
}

// OnlyType returns the type of all messages of the topic, or 0 if it takes any.
func (r Route) OnlyType() Type { return Type(max(slices.Index(typeNames[:], r.Type), 0)) }

// checkType rejects a message that a topic with a type is not meant for.
func (r Route) checkType(t Type) error {
	if only := r.OnlyType(); only != 0 && only != t {
		return Reject(MessagePropertyConflictWithType, "the topic's attribute message.type is %s, but the message is of type %s", only, t)
	}
	return nil
}

// CheckType rejects a topic that is missing, or is not meant for messages of a type.
func (gw *Gateway) CheckType(ctx context.Context, topic string, t Type) error {
	route, err := gw.opts.Cluster.Route(ctx, topic)
	if err != nil {
		return err
	}
	return route.checkType(t)
}

// MayHaveHadMessages is false if all brokers of the topic say that it has never had a message.
func (gw *Gateway) MayHaveHadMessages(ctx context.Context, topic string) bool {
	cluster := gw.opts.Cluster
	route, err := cluster.Route(ctx, topic)
	if err != nil || route.Partial {
		return true
	}
	return slices.ContainsFunc(route.Brokers, func(q remoting.QueueData) bool {
		broker, err := cluster.Broker(ctx, q.BrokerName)
		if err != nil {
			return true
		}
		hasHad, err := broker.HasHadMessages(ctx, topic)
		return hasHad || err != nil
	})
}
