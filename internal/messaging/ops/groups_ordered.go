package ops

import (
	"context"
	"log/slog"
	"strings"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

// A consumer that pops gets its messages in order only if its group is ordered. The gRPC server
// decides that for a new group, since it alone knows all the consumer's topics and whether another
// broker has the group. A broker that went by its own topics would make an old, unordered group
// ordered when that group first reaches it.

// CreateOrderedGroup creates the group of a gRPC consumer on first use, as an ordered one. It returns
// the group's configuration, which stays as it is if the group exists.
func (b *Broker) CreateOrderedGroup(ctx context.Context, name string) (*remoting.GroupConfig, error) {
	if err := b.checkMaster(); err != nil {
		return nil, err
	}
	if b.AdoptOrderedGroup(name) {
		ctx, cancel := context.WithTimeout(ctx, firstUseTime)
		defer cancel()
		// If a crash or a fail-over loses the group, the consumer's next call creates it again.
		_ = b.Administer(ctx, b.env.Groups.Save)
	}
	return b.Group(name)
}

// AdoptOrderedGroup creates a group that is ordered at other brokers, if it is missing and the settings
// allow that. It waits for nothing, and reports whether it has created the group.
func (b *Broker) AdoptOrderedGroup(name string) (created bool) {
	if _, exists := b.env.Groups.Get(name); exists {
		return false
	}
	_, created = b.env.Groups.FindAs(strings.Clone(name), settings.AutoCreateSubscriptionGroup.Of(b.env.Settings()), true)
	if created {
		b.beginnings.addGroup(strings.Clone(name))
		b.env.Log.Info("ordered group created for a consumer", "group", name)
	}
	return created
}

// WouldCreateGroup reports whether a group is missing, and would be created on first use.
func (b *Broker) WouldCreateGroup(name string) bool {
	_, exists := b.env.Groups.Get(name)
	return !exists && metadata.MayCreate(name, settings.AutoCreateSubscriptionGroup.Of(b.env.Settings()))
}

// adoptGroupOfPop is AdoptOrderedGroup for an ordered pop of a FIFO topic, which may reach a broker
// before its consumer's heartbeat does.
func (b *Broker) adoptGroupOfPop(req *PopRequest) {
	if !req.Ordered {
		return
	}
	if topic, ok := b.env.Topics.Get(req.Topic); ok && metadata.MessageType(topic) == metadata.TypeFIFO {
		b.AdoptOrderedGroup(req.Group)
	}
}

// UnorderedFIFO is the warning for a group that takes the messages of a FIFO topic in any order.
const UnorderedFIFO = `a group that is not ordered consumes a FIFO topic, and gets its messages in any order; see "gantry group update --ordered"`

// warnOfDisorder logs an unordered pop of a FIFO topic.
func (b *Broker) warnOfDisorder(group *remoting.GroupConfig, topic string) {
	if !group.ConsumeMessageOrderly && !metadata.IsBuiltInGroup(group.GroupName) {
		b.disorders.Note(b.env.Log, slog.LevelWarn, group.GroupName+"@"+topic, UnorderedFIFO, "group", group.GroupName, "topic", topic)
	}
}
