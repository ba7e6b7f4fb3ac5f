package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/remoting"
)

// A group that no broker has is created on first use: as an ordered one if all topics of its first
// consumer are ordered (Route.IsOrdered), and otherwise with the defaults. A heartbeat names no topic, so
// it leaves the group undecided. No broker may create it then, or it would have the defaults for ever.

// An Order says how a broker creates the group of a client, if it lacks that group.
type Order uint8

// The values of Order.
const (
	Undecided Order = iota // it does not create the group yet
	Unordered
	Ordered
	OrderedByKey
	OrderedByTopic // see metadata.FollowsTopics
)

// A groupOrder is the Order of one group.
type groupOrder struct {
	group string
	order Order
}

// OrderOf returns what the server has last found out about a group of c.
func (c *Client) OrderOf(group string) Order {
	if known := c.order.Load(); known != nil && known.group == group {
		return known.order
	}
	return Undecided
}

// GroupOf returns the configuration of the group in which c consumes, and decides about a group that
// is missing. topic is one that c may not have subscribed to yet, or "".
func (gw *Gateway) GroupOf(ctx context.Context, c *Client, name, topic string) (*remoting.GroupConfig, error) {
	g, err := gw.Group(ctx, name)
	isDecided := true
	if errors.Is(err, ops.ErrNoGroup) {
		err = gw.retry(ctx, func(bool) (err error) {
			g, isDecided, err = gw.newGroup(ctx, name, c.topicsIn(name, topic))
			return err
		})
	}
	if err != nil || !isDecided {
		return g, err
	}
	order := Unordered
	if metadata.IsOrderedByKey(g) {
		order = OrderedByKey
	} else if g.ConsumeMessageOrderly {
		order = Ordered
	} else if metadata.FollowsTopics(g) {
		order = OrderedByTopic
	}
	if c.OrderOf(name) != order {
		c.order.Store(&groupOrder{name, order})
		_ = c.learn(func(r *roles) bool { return r.group == name }) // the next heartbeat reports a failure
		if order == Unordered {
			gw.warnOfDisorder(ctx, name, c.topicsIn(name, topic))
		}
	}
	return g, nil
}

// topicsIn returns the topics to which c subscribes in a group, and topic unless that is "".
func (c *Client) topicsIn(group, topic string) (topics []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.roles.group == group {
		topics = slices.Sorted(maps.Keys(c.roles.subscriptions))
	}
	if topic != "" && !slices.Contains(topics, topic) {
		topics = append(topics, topic)
	}
	return topics
}

// newGroup returns the configuration of a missing group whose first consumer has these topics. It
// creates an ordered group, and leaves an unordered one to heartbeats and pops. While none of the
// topics exists the group is not decided, because a FIFO topic may still be created for it.
func (gw *Gateway) newGroup(ctx context.Context, name string, topics []string) (_ *remoting.GroupConfig, isDecided bool, err error) {
	defaults := new(remoting.NewGroupConfig(name))
	var brokers []string
	fifoTopics := 0
	for _, topic := range topics {
		route, err := gw.opts.Cluster.Route(ctx, topic)
		switch {
		case errors.Is(err, ops.ErrNoTopic):
			continue
		case err != nil:
			return nil, false, err
		case route.TypeUnknown:
			return nil, false, fmt.Errorf("no broker has said whether topic %s is a FIFO topic: %w", topic, ErrNoMaster)
		case !route.IsOrdered():
			return defaults, true, nil
		}
		fifoTopics++
		for _, q := range route.present(route.Brokers) {
			brokers = append(brokers, q.BrokerName)
		}
	}
	if fifoTopics == 0 || fifoTopics < len(topics) {
		return defaults, fifoTopics > 0, nil
	}
	slices.Sort(brokers)
	created, err := gw.createOrdered(ctx, name, slices.Compact(brokers))
	return cmp.Or(created, defaults), true, err
}

// createOrdered has brokers create an ordered group. One is enough: the others learn of the order
// from the consumer's heartbeats and pops. The result is nil, without an error, if all decline.
func (gw *Gateway) createOrdered(ctx context.Context, name string, brokers []string) (*remoting.GroupConfig, error) {
	configs, errs := make([]*remoting.GroupConfig, len(brokers)), make([]error, len(brokers))
	var all sync.WaitGroup
	for i, at := range brokers {
		all.Go(func() {
			b, err := gw.opts.Cluster.Broker(ctx, at)
			if err == nil {
				configs[i], err = b.CreateOrderedGroup(ctx, name)
			}
			if !errors.Is(err, ops.ErrNoGroup) {
				errs[i] = err
			}
		})
	}
	all.Wait()
	for _, g := range configs {
		if g != nil && g.ConsumeMessageOrderly {
			return g, nil
		}
	}
	if first := cmp.Or(configs...); first != nil { // another consumer has been quicker
		return first, nil
	}
	return nil, errors.Join(errs...)
}

// warnOfDisorder logs the FIFO topics of an unordered group. Gantry's brokers do so too, but not Java's.
func (gw *Gateway) warnOfDisorder(ctx context.Context, group string, topics []string) {
	for _, topic := range topics {
		if route, err := gw.opts.Cluster.Route(ctx, topic); err == nil && route.FIFO && !metadata.IsBuiltInGroup(group) {
			gw.refusals.Note(gw.log, slog.LevelWarn, group+"@"+topic, ops.UnorderedFIFO, "group", group, "topic", topic)
		}
	}
}

// Group is Cluster.Group, repeated during a failover.
func (gw *Gateway) Group(ctx context.Context, name string) (g *remoting.GroupConfig, err error) {
	err = gw.retry(ctx, func(bool) error {
		g, err = gw.opts.Cluster.Group(ctx, name, "")
		return err
	})
	return g, err
}

// GroupOrDefaults returns the configuration of a group, or the defaults for a missing one.
func (gw *Gateway) GroupOrDefaults(ctx context.Context, name string) (*remoting.GroupConfig, error) {
	g, err := gw.Group(ctx, name)
	if errors.Is(err, ops.ErrNoGroup) {
		return new(remoting.NewGroupConfig(name)), nil
	}
	return g, err
}

// Join makes c a member of its group with a filter, as its own next receive would. That receive reports a failure.
func (gw *Gateway) Join(ctx context.Context, c *Client, group string, filter remoting.Subscription) {
	if _, err := gw.GroupOf(ctx, c, group, filter.Topic); err != nil {
		return
	}
	c.subscribe(group, false, filter)
}
