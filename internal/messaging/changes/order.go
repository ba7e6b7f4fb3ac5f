package changes

import (
	"reflect"
	"slices"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/opserr"
	"github.com/gantrymq/gantry/remoting"
)

// Apache's tools send a whole configuration, with "not ordered" in it unless their user has named the order.
// The broker cannot tell that from a choice, and consumers would silently get their messages out of order.
// So the edge has the updates of those tools checked here.

// CheckGroupOrder rejects an update that ends the order by queue of a group. The exception is the correction of a
// group that has not consumed yet, by an update that changes nothing else.
func (e *Editor) CheckGroupOrder(update remoting.GroupConfig) error {
	name := update.GroupName
	old, exists := e.env.Groups.Get(name)
	if !exists || !old.ConsumeMessageOrderly || update.ConsumeMessageOrderly {
		return nil
	}
	if update.Attributes["+"+metadata.AttrConsumeOrder] != "" { // the user has named another order
		return nil
	}
	if len(e.env.Offsets.Topics(name)) == 0 && changesOnlyOrder(*old, update) {
		return nil
	}
	return opserr.Errorf(opserr.ErrInvalid, "group %[1]s is ordered by queue, and this update would end that. To keep the order, give -o true (consumeMessageOrderly). "+
		`"gantry group update %[1]s --order none --force" ends it`, name)
}

func changesOnlyOrder(old, update remoting.GroupConfig) bool {
	hasAttributes := len(update.Attributes) > 0 // an update has only their changes
	// A broker adds the default policy when it serves a group, so the policies may differ without a change.
	update.ConsumeMessageOrderly, update.Attributes, update.RetryPolicy = old.ConsumeMessageOrderly, old.Attributes, old.RetryPolicy
	return !hasAttributes && reflect.DeepEqual(old, update)
}

// CheckTopicOrder rejects an update that removes the flag "order" of a topic, if a group is ordered there only
// because of that flag.
func (e *Editor) CheckTopicOrder(update remoting.TopicConfig) error {
	topic := update.TopicName
	old, exists := e.env.Topics.Get(topic)
	if !exists || !old.Order || update.Order {
		return nil
	}
	namesType := update.Attributes["+message.type"] != ""
	if namesType || metadata.MessageType(old) == metadata.TypeFIFO {
		return nil
	}
	for _, group := range slices.Concat(e.env.Offsets.Groups(topic), e.env.Members.GroupsOf(topic)) {
		if g, ok := e.env.Groups.Get(group); ok && metadata.FollowsTopics(g) {
			return opserr.Errorf(opserr.ErrInvalid, "topic %[1]s is ordered, and this update would end the order of group %[2]s in it. To keep the order, give -o true (order). "+
				`"gantry admin updateTopic" changes only what you name`, topic, group)
		}
	}
	return nil
}
