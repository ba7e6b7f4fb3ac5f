package access

import (
	"cmp"
	"strings"

	"github.com/gantrymq/gantry/message"
)

// Action is a set of things that can be done with a resource.
type Action uint16

// The actions. The position of each bit is RocketMQ's number for it.
const (
	allActions Action = 2 << iota
	anyAction
	Pub
	Sub
	Create
	Update
	Delete
	Get
	List
)

// kind is the type of a resource, with RocketMQ's numbers.
type kind int

const (
	anyKind kind = iota + 1
	clusterKind
	namespaceKind
	topicKind
	groupKind
)

// A Need is a resource and actions on it. Permission for one of the actions is enough.
type Need struct {
	kind    kind
	name    string
	actions Action
	// explicit keeps defaults and wildcards from granting the need.
	explicit bool
	// alias replaces name in a rejection when the request did not contain the name.
	alias string
	code  int32 // of the remoting request, for a rejection; 0: none
}

// Topic returns the need for actions on a topic. A retry topic counts as its group, and the LMQ
// of a lite topic as its parent.
func Topic(name string, actions Action) Need {
	if parent, _, ok := message.ParseLiteQueue(name); ok {
		name = parent
	}
	if group, ok := strings.CutPrefix(name, message.RetryPrefix); ok {
		if actions&Pub != 0 { // consumers write their own retries
			actions = actions&^Pub | Sub
		}
		return Group(group, actions)
	}
	return Need{kind: topicKind, name: name, actions: actions, explicit: actions&(Pub|Sub) != 0 && holdsOtherTopics(name)}
}

// Group returns the need for actions on a consumer group.
func Group(name string, actions Action) Need {
	return Need{kind: groupKind, name: name, actions: actions}
}

// Cluster returns the need for actions on the server's cluster.
func Cluster(actions Action) Need { return Need{kind: clusterKind, actions: actions} }

func (n Need) shownName() string { return cmp.Or(n.alias, shorten(n.name)) }

// holdsOtherTopics reports whether the broker parks messages of other topics in a
// topic. Access to it is access to all of those.
func holdsOtherTopics(topic string) bool {
	switch topic {
	case message.ScheduleTopic, message.HalfTopic, message.TimerTopic, "TRANS_CHECK_MAX_TIME_TOPIC":
		return true
	}
	return strings.HasPrefix(topic, message.SystemPrefix+"REVIVE_LOG_")
}

// TopicOf returns the topic whose permissions apply to a stored message.
func TopicOf(m *message.Message) string {
	if topic, ok := m.Properties.Get(message.PropRealTopic); ok && holdsOtherTopics(m.Topic) {
		return topic
	}
	return m.Topic
}
