package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

// An ActionKind says what an Action does, and thereby which of its fields count.
type ActionKind string

const (
	// CreateTopic creates Topic on Brokers, as it is on the broker Like or else with the defaults.
	CreateTopic ActionKind = "create-topic"
	// CreateGroup does the same for Group.
	CreateGroup ActionKind = "create-group"
	// Spread gives the one entry of Brokers the users, groups and topics of its cluster.
	Spread ActionKind = "spread"
	// ChangeTopic gives Topic the Settings and Attributes on Brokers, and leaves the rest as it is.
	// The settings are readQueueNums, writeQueueNums, perm and messageType.
	ChangeTopic ActionKind = "change-topic"
	// ChangeGroup does the same for Group. Its settings have the names of subscriptionGroup.json.
	ChangeGroup ActionKind = "change-group"
	// ChangeBroker sets the one entry of Settings at the addresses in Brokers.
	ChangeBroker ActionKind = "change-broker"
	// Rewind moves Group in Topic back to the time To. It skips nothing.
	Rewind ActionKind = "rewind"
	// RestartQueues moves Group to the first message of Queues.
	RestartQueues ActionKind = "restart-queues"
	// SkipMessage moves Group past the message at Offset of the one entry of Queues.
	SkipMessage ActionKind = "skip-message"
	// ResendDeadLetters delivers all dead letters of Group to it again.
	ResendDeadLetters ActionKind = "resend-dead-letters"
	// DeleteGroup deletes Group.
	DeleteGroup ActionKind = "delete-group"
)

// An Action is a part of a fix that a program can carry out. The console shows it as a button.
type Action struct {
	Kind       ActionKind        `json:"kind"`
	Group      string            `json:"group,omitempty"`
	Topic      string            `json:"topic,omitempty"`
	Brokers    []string          `json:"brokers,omitempty"`
	Like       string            `json:"like,omitempty"`
	Settings   map[string]string `json:"settings,omitempty"`
	Attributes map[string]string `json:"attributes,omitempty"` // the value "" removes one
	Queues     []admin.QueueRef  `json:"queues,omitempty"`
	Offset     int64             `json:"queueOffset,omitempty"`
	To         int64             `json:"toTimestamp,omitempty"`
}

// offer adds an action to a finding. One that differs from an earlier one only in its brokers or
// queues joins it, so that one button fixes them all.
func (f *Finding) offer(a Action) {
	i := slices.IndexFunc(f.Actions, func(b Action) bool {
		return a.Kind == b.Kind && a.Kind != SkipMessage && a.Group == b.Group && a.Topic == b.Topic && a.Like == b.Like && a.To == b.To &&
			maps.Equal(a.Settings, b.Settings) && maps.Equal(a.Attributes, b.Attributes)
	})
	if i < 0 {
		f.Actions = append(f.Actions, a)
		return
	}
	f.Actions[i].Brokers = slices.Concat(f.Actions[i].Brokers, a.Brokers)
	f.Actions[i].Queues = slices.Concat(f.Actions[i].Queues, a.Queues)
}

// offerTopic adds the command and the action that give a topic of s the queues, permission and type of
// want. They name only what differs.
func (e *exam) offerTopic(f *Finding, s *server, want remoting.TopicConfig) {
	f.Commands = append(f.Commands, e.updateTopic(s, want))
	if want.Order != s.topics[want.TopicName].Order { // no action sets the flag order
		return
	}
	settings := func(t remoting.TopicConfig) map[string]string {
		return map[string]string{
			"readQueueNums": strconv.Itoa(int(t.ReadQueueNums)), "writeQueueNums": strconv.Itoa(int(t.WriteQueueNums)),
			"perm": strconv.Itoa(int(t.Perm)), "messageType": messageType(t),
		}
	}
	before, after := settings(s.topics[want.TopicName]), settings(want)
	maps.DeleteFunc(after, func(name, value string) bool { return before[name] == value })
	f.offer(Action{Kind: ChangeTopic, Topic: want.TopicName, Brokers: []string{s.Name}, Settings: after})
}

// offerRetention adds those that give a topic of s a reserve.time, or the broker's time for -1.
func (e *exam) offerRetention(f *Finding, s *server, topic string, hours int64) {
	retention := "default"
	if hours >= int64(forEver.Hours()) {
		retention = "forever"
	} else if hours > 0 {
		retention = fmt.Sprint(hours, "h")
	}
	f.Commands = append(f.Commands, e.line("topic update", topic, "--retention", retention, "--broker", s.Name))
	f.offer(Action{Kind: ChangeTopic, Topic: topic, Brokers: []string{s.Name}, Attributes: map[string]string{metadata.AttrReserveTime: strconv.FormatInt(hours, 10)}})
}

// mastersOf returns the names of the brokers of a cluster that have a master.
func (e *exam) mastersOf(cluster string) []string {
	return serverNames(only(e.leaders, func(s *server) bool { return s.Cluster == cluster && s.ID == 0 }))
}

// offerSetting adds the command and the action that change a setting of s.
func (e *exam) offerSetting(f *Finding, s *server, name string, value any) {
	command := e.command("updateBrokerConfig", "-b", s.Addr, "-k", name, "-v", value)
	// "gantry settings" finds a broker through any name server, so it cannot help one that some of them do not list.
	if s.isGantry() && name != settings.NameServers {
		command = e.line("settings set", fmt.Sprint(name, "=", value), "-b", s.Addr)
	}
	f.Commands = append(f.Commands, command)
	f.offer(Action{Kind: ChangeBroker, Brokers: []string{s.Addr}, Settings: map[string]string{name: fmt.Sprint(value)}})
}

// offerSkip adds those that move a group past a message.
func (e *exam) offerSkip(f *Finding, g *group, q *queue, offset int64) {
	f.Commands = append(f.Commands, e.command("resetOffsetByTime", "-g", g.name, "-t", q.Topic, "-b", q.Addr, "-q", q.QueueID, "-s", "now", "-o", offset+1))
	f.offer(Action{Kind: SkipMessage, Group: g.name, Topic: q.Topic, Queues: []admin.QueueRef{q.QueueRef}, Offset: offset})
}

// A Message is one of which a finding tells. In a Text it stands for its id.
type Message struct {
	admin.QueueRef
	Offset int64  `json:"queueOffset"`
	ID     string `json:"msgId"`
	// OffsetID is set in place of queue and offset for a message that has not reached its topic.
	OffsetID string `json:"offsetMsgId,omitempty"`
}

func (m Message) String() string { return m.ID }

// MessageIn returns the message of which a line of evidence tells.
func MessageIn(line Text) (Message, bool) {
	for _, arg := range line.Args() {
		if m, ok := arg.(Message); ok {
			return m, true
		}
	}
	return Message{}, false
}
