package changes

import (
	"context"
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
func (e *Editor) CreateOrderedGroup(ctx context.Context, name string) (*remoting.GroupConfig, error) {
	if err := e.env.CheckMaster(); err != nil {
		return nil, err
	}
	if e.AdoptGroup(name, metadata.GroupTraits{Ordered: true}) {
		ctx, cancel := context.WithTimeout(ctx, FirstUseTime)
		defer cancel()
		// If a crash or a failover loses the group, the consumer's next call creates it again.
		_ = e.env.Publisher.Administer(ctx, e.env.Groups.Save)
	}
	return e.Group(name)
}

// AdoptGroup creates a group with the traits that a gRPC server has decided on, if it is missing and the
// settings allow that. A group without traits is left to FindGroup. AdoptGroup waits for nothing, and
// reports whether it has created the group.
func (e *Editor) AdoptGroup(name string, traits metadata.GroupTraits) (created bool) {
	if traits == (metadata.GroupTraits{}) {
		return false
	}
	if _, exists := e.env.Groups.Get(name); exists {
		return false
	}
	_, created = e.env.Groups.FindAs(strings.Clone(name), settings.AutoCreateSubscriptionGroup.Of(e.env.Settings()), traits)
	if created {
		e.env.GroupCreated(strings.Clone(name))
		e.env.Log.Info("group created for a consumer", "group", name, "ordered", traits.Ordered, "orderedByKey", traits.ByKey, "followsTopics", traits.ByTopic)
	}
	return created
}

// WouldCreateGroup reports whether a group is missing, and would be created on first use.
func (e *Editor) WouldCreateGroup(name string) bool {
	_, exists := e.env.Groups.Get(name)
	return !exists && metadata.MayCreate(name, settings.AutoCreateSubscriptionGroup.Of(e.env.Settings()))
}
