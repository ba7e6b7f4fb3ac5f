package compare

import (
	"context"
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
)

// OrderOf says whether a topic is ordered on any of the brokers. It asks no server, so it knows of
// orderly listeners only after AskMembers.
func (c *Comparison) OrderOf(topic string) catalog.KeyOrder {
	return catalog.OrderAmong(c.all(), topic)
}

// AskMembers finds out which groups of some topics have orderly listeners. That is the only sign of order at
// a Java broker, for a group that broadcasts, and while a group has yet to lock its queues after a failover.
func (c *Comparison) AskMembers(ctx context.Context, topics []string) error {
	all := c.all()
	err := admin.AtOnce(catalog.HoldingsWith(all, func(h *catalog.Holdings) bool { return h.Online == nil }), func(h *catalog.Holdings) error {
		if err := c.env.ReadMembers(ctx, h); err != nil {
			return fmt.Errorf("broker %s: %w", h.Name, err)
		}
		return nil
	})
	if err != nil {
		return errors.New(err.Error()) // not wrapped: there is no partial result
	}
	c.env.AskListeners(ctx, all, topics)
	return nil
}

// OrderedTopics returns the subject's topics that are ordered and that it takes messages for.
func (c *Comparison) OrderedTopics() map[string]catalog.KeyOrder {
	ordered := make(map[string]catalog.KeyOrder)
	for _, name := range c.subject.UsersTopics() {
		// The keys of a topic that is closed here have moved already, and so have the queues of a static
		// topic that this broker does not lead.
		isServed := takesSends(c.subject.Topics[name])
		if m := c.subject.Mappings[name]; m != nil {
			isServed = len(m.Leads) > 0
		}
		if order := c.OrderOf(name); isServed && order.Why != "" {
			ordered[name] = order
		}
	}
	return ordered
}

// Topics returns the applications' topics on the subject, sorted.
func (c *Comparison) Topics() []string { return c.subject.UsersTopics() }
