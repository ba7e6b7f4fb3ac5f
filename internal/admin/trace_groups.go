package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/sqlfilter"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A GroupState says where a message stands with one consumer group.
type GroupState struct {
	Group   string `json:"group"`
	State   string `json:"state"`
	Retries int    `json:"retries"` // copies in the group's retry topics
	Detail  string `json:"detail"`
}

const (
	stateWaiting   = "waiting"
	stateDelivered = "delivered"
	stateConsumed  = "consumed"
	stateFiltered  = "filtered out"
	stateRetry     = "retry scheduled"
	stateDead      = "dead letter"
	stateUnknown   = "unknown"
)

// A path is the records of one message on one broker, the oldest first: the copies
// made for a group, or the records for all groups if group is "".
type path struct {
	Broker
	group   string
	records []message.Ext
	// last is the record that decides the group's state. It is nil if the message
	// has not reached the group's queues.
	last *message.Ext
	// unsure says that a query has failed, so that records may be missing.
	unsure bool
}

// pathsOn returns the path of m into its topic on a broker, and one for each group.
func (a *Admin) pathsOn(ctx context.Context, b Broker, m *message.Ext) ([]path, error) {
	topic := firstTopic(m)
	groups, groupsErr := a.GroupsAt(ctx, b.Addr, topic)
	groups = slices.DeleteFunc(groups, metadata.IsBuiltInGroup)
	topics := append([]string{topic}, waitingTopics...)
	for _, group := range groups {
		topics = append(topics, copyTopics(group, topic)...)
	}
	records, err := Gather(placesOn(b, distinct(topics, cmp.Compare)...), func(p place) ([]message.Ext, error) { return a.copiesAt(ctx, p, m) })
	slices.SortFunc(records, func(a, b message.Ext) int { return cmp.Compare(a.PhysicalOffset, b.PhysicalOffset) })

	paths := []path{{Broker: b}}
	for _, r := range records {
		if destination(&r) == topic {
			paths[0].records = append(paths[0].records, r)
		}
	}
	for _, group := range groups {
		p, own := path{Broker: b, group: group, unsure: err != nil}, copyTopics(group, topic)
		for _, r := range records {
			if r.Topic == topic {
				p.last = &r
			} else if slices.Contains(own, destination(&r)) {
				p.last, p.records = &r, append(p.records, r)
			}
		}
		paths = append(paths, p)
	}
	return paths, joinDistinct(groupsErr, err)
}

// copyTopics returns the topics that a message goes to when a group fails on it.
func copyTopics(group, topic string) []string {
	popped := popwire.RetryTopics(group, topic)
	return append([]string{metadata.RetryTopic(group), metadata.DLQTopic(group)}, popped[:]...)
}

// copiesAt returns the records of m in a place, without their bodies.
func (a *Admin) copiesAt(ctx context.Context, p place, m *message.Ext) (copies []message.Ext, err error) {
	var found client.QueryResult
	if key := cmp.Or(m.UniqKey(), cmp.Or(slices.Collect(m.Keys())...)); key != "" {
		found, err = a.c.QueryAt(ctx, p.Addr, p.topic, key, client.QueryOptions{Max: maxCopies, Unique: m.UniqKey() != ""})
	}
	if len(found.Messages) == 0 && p.topic == m.Topic && resolvesTo(ctx, p.Addr, m.StoreHost) { // m is not in the index
		found.Messages = []message.Ext{*m}
	}
	for _, c := range found.Messages {
		if c.Body = nil; traceID(&c) == traceID(m) {
			copies = append(copies, c)
		}
	}
	return copies, err
}

// groupStates returns a state for each group. If several brokers have the message,
// the newest record decides.
func (a *Admin) groupStates(ctx context.Context, topic string, paths []path) ([]GroupState, error) {
	paths = slices.DeleteFunc(paths, func(p path) bool { return p.last == nil })
	return Gather(runs(paths, func(a, b path) int { return cmp.Compare(a.group, b.group) }), func(same []path) (_ []GroupState, err error) {
		p := slices.MaxFunc(same, func(a, b path) int { return cmp.Compare(a.last.StoreTimestamp, b.last.StoreTimestamp) })
		s := GroupState{Group: p.group}
		for _, r := range p.records {
			if r.Topic == destination(&r) && r.Topic != metadata.DLQTopic(p.group) {
				s.Retries++
			}
		}
		s.State, s.Detail, err = a.stateOf(ctx, topic, p)
		return []GroupState{s}, err
	})
}

func (a *Admin) stateOf(ctx context.Context, topic string, p path) (state, detail string, err error) {
	switch {
	case p.last.Topic == metadata.DLQTopic(p.group):
		return stateDead, "the group has given up on it", nil
	case p.last.Topic != destination(p.last):
		return stateRetry, "the group gets it again after a delay", nil
	}
	online, err := a.ConsumersAt(ctx, p.Addr, p.group)
	if err != nil {
		return stateUnknown, "the broker did not tell", err
	}
	for _, c := range online {
		if sub := c.SubscriptionTable[topic]; p.last.Topic == topic && !selects(sub, p.last) {
			return stateFiltered, "the group subscribes to " + sub.SubString, nil
		}
		if c.Model == remoting.Broadcasting {
			return stateUnknown, "broadcasting consumers keep their offsets to themselves", nil
		}
	}
	return a.stateByOffsets(ctx, p, online)
}

// selects reports whether a subscription lets m through.
func selects(sub remoting.Subscription, m *message.Ext) bool {
	if sub.ExpressionType != remoting.ExpressionSQL92 {
		return len(sub.Tags) == 0 || slices.Contains(sub.Tags, m.Tags())
	}
	condition, err := sqlfilter.Compile(sub.SubString)
	return err != nil || condition.Matches(m.Properties.Get)
}

func (a *Admin) stateByOffsets(ctx context.Context, p path, online []Consumers) (state, detail string, err error) {
	m, offset := p.last, int64(p.last.QueueOffset)
	// TopicList also gets an answer for a POP retry topic, which no client subscribes to.
	resp, err := a.Call(ctx, p.Addr, remoting.ReqGetConsumeStats, &remoting.ConsumeStatsRequest{ConsumerGroup: p.group, Topic: m.Topic, TopicList: m.Topic}, nil)
	var stats remoting.ConsumeStats
	if err == nil {
		err = badAnswer(p.Addr, remoting.ReqGetConsumeStats, remoting.DecodeBody(resp.Body, &stats))
	}
	at, ok := stats.OffsetTable[remoting.MessageQueue{Topic: m.Topic, BrokerName: p.Name, QueueID: m.QueueID}]
	switch {
	case !ok:
		return stateUnknown, "the broker did not tell", err
	case offset >= max(at.ConsumerOffset, at.PullOffset):
		return stateWaiting, fmt.Sprintf("%d ahead of it in its queue", offset-at.ConsumerOffset), nil
	case offset == at.ConsumerOffset:
		return stateDelivered, "it is not acknowledged yet", nil
	case offset > at.ConsumerOffset:
		return stateDelivered, "the group's offset waits at an earlier message", nil
	case resp.Language == remoting.LanguageJava && len(online) > 0 && online[0].Type == remoting.ConsumePop:
		return stateDelivered, "it was popped; a Java broker does not tell whether it was acknowledged", nil
	case p.unsure:
		return stateDelivered, "the group's offset has passed it; retries could not be looked up", nil
	case len(online) == 0:
		return stateConsumed, "the group's offset has passed it; the group is offline, so its filter is unknown", nil
	}
	return stateConsumed, "the group's offset has passed it", nil
}
