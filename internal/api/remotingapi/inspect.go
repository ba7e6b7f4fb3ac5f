package remotingapi

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/messaging/lookup"
	"github.com/gantrymq/gantry/internal/messaging/stats"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/remark"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// consumerConnections answers 203 GET_CONSUMER_CONNECTION_LIST.
func (a *API) consumerConnections(_ context.Context, c *remoting.Conn, cmd *remoting.Command, h *remoting.ConsumerGroupRequest) (*remoting.Command, error) {
	body := a.Clients.Members.Connections(h.ConsumerGroup)
	if body == nil {
		return nil, remoting.Errorf(remoting.CodeConsumerNotOnline, "the consumer group[%s] not online", h.ConsumerGroup)
	}
	body.AdaptTo(cmd)
	resp := handler.BodyResponse(body)
	if wantsOwn(cmd) {
		resp.Ext.Set(ownfield.SubscriptionsDiffer, strconv.FormatBool(a.Clients.Members.SubscribeDifferently(h.ConsumerGroup)))
		if topics := a.Access.VisibleTopics(c, cmd, a.Ops.Retries().PoppedTopics(h.ConsumerGroup)); len(topics) > 0 {
			resp.Ext.Set(ownfield.PoppedTopics, strings.Join(topics, " "))
		}
	}
	return resp, nil
}

func wantsOwn(cmd *remoting.Command) bool { return cmd.Ext.Value(ownfield.WantsOwn) != "" }

// producerConnections answers 204 GET_PRODUCER_CONNECTION_LIST.
func (a *API) producerConnections(_ context.Context, _ *remoting.Conn, cmd *remoting.Command, h *remoting.ProducerGroupRequest) (*remoting.Command, error) {
	body := a.Clients.Producers.Connections(h.ProducerGroup)
	if body == nil {
		return nil, &remoting.Error{Code: remoting.CodeSystemError, Remark: remark.NoProducerGroup(h.ProducerGroup)}
	}
	body.AdaptTo(cmd)
	return handler.BodyResponse(body), nil
}

// allProducers answers 328 GET_ALL_PRODUCER_INFO.
func (a *API) allProducers(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) {
	return handler.BodyResponse(a.Clients.Producers.Table()), nil
}

// topicStats answers 202 GET_TOPIC_STATS_INFO.
func (a *API) topicStats(ctx context.Context, _ *remoting.Conn, cmd *remoting.Command, h *remoting.TopicRequest) (*remoting.Command, error) {
	topic, ok := a.Topics.Get(h.Topic)
	if !ok {
		return nil, remoting.Errorf(remoting.CodeTopicNotExist, "topic[%s] not exist", h.Topic)
	}
	leave, err := a.Ops.EnterTopic(ctx, h.Topic)
	if err != nil {
		return nil, err
	}
	defer leave()
	body := remoting.TopicStats{OffsetTable: make(map[remoting.MessageQueue]remoting.TopicOffset)}
	count := max(topic.ReadQueueNums, topic.WriteQueueNums)
	if wantsOwn(cmd) {
		count = max(count, stats.StoredQueues(a.Store, h.Topic))
	}
	a.Ops.Lookup().Report(ctx, func(r *lookup.Report) {
		for id := range count {
			first, end := r.QueueRange(h.Topic, id)
			if first >= end && id >= max(topic.ReadQueueNums, topic.WriteQueueNums) {
				continue
			}
			o := remoting.TopicOffset{MinOffset: int64(first), MaxOffset: int64(end)}
			if end > first {
				o.LastUpdateTimestamp, _ = r.TimeAt(h.Topic, id, end-1)
			}
			body.OffsetTable[a.queue(h.Topic, id)] = o
		}
	})
	body.TopicPutTPS = a.Counters.PutRate(h.Topic)
	return handler.BodyResponse(&body), nil
}

func (a *API) queue(topic string, id int32) remoting.MessageQueue {
	return remoting.MessageQueue{Topic: topic, BrokerName: settings.BrokerName.Of(a.Settings()), QueueID: id}
}

// consumeStats answers 208 GET_CONSUME_STATS: how far a group has come in each
// queue, and how far it could.
func (a *API) consumeStats(ctx context.Context, c *remoting.Conn, cmd *remoting.Command, h *remoting.ConsumeStatsRequest) (*remoting.Command, error) {
	var topics []string
	for t := range strings.SplitSeq(h.TopicList, ";") {
		if t = strings.TrimSpace(t); t != "" {
			topics = append(topics, t)
		}
	}
	if len(topics) == 0 { // a list is answered whatever the group subscribes to
		if topics = []string{h.Topic}; h.Topic == "" {
			topics = a.Access.VisibleTopics(c, cmd, a.topicsOf(cmd, h.ConsumerGroup, a.Offsets.Topics(h.ConsumerGroup)))
		}
		topics = slices.DeleteFunc(topics, func(t string) bool { return a.Ops.HasLeft(h.ConsumerGroup, t) })
	}
	slices.Sort(topics)
	topics = slices.Compact(topics)
	var body remoting.ConsumeStats
	a.Ops.Lookup().Report(ctx, func(r *lookup.Report) {
		body = remoting.ConsumeStats{OffsetTable: make(map[remoting.MessageQueue]remoting.ConsumeOffset)}
		for _, t := range topics {
			a.addConsumeStats(r, cmd, &body, h.ConsumerGroup, t)
		}
	})
	for q, offsets := range body.OffsetTable { // mqadmin commits them to clone a group
		a.lookedUp(c, q.Topic, q.QueueID, message.QueueOffset(offsets.ConsumerOffset))
	}
	resp := handler.BodyResponse(&body)
	if wantsOwn(cmd) {
		_, has := a.Groups.Get(h.ConsumerGroup)
		resp.Ext.Set(ownfield.HasGroup, strconv.FormatBool(has))
	}
	return resp, nil
}

// topicsOf returns the topics of a group that a request gets, given those in which it has offsets.
func (a *API) topicsOf(cmd *remoting.Command, group string, committed []string) []string {
	if wantsOwn(cmd) {
		return stats.NewLagMeter(a.Lag, nil).TopicsOf(group, committed)
	}
	return committed
}

// addConsumeStats adds the readable queues of a topic. Gantry's additions are the other queues in which messages wait.
func (a *API) addConsumeStats(r *lookup.Report, cmd *remoting.Command, to *remoting.ConsumeStats, group, name string) {
	topic, ok := a.Topics.Get(name)
	if !ok {
		return
	}
	committed := a.Offsets.Queues(group, name)
	count := topic.ReadQueueNums
	if wantsOwn(cmd) {
		count = max(count, stats.StoredQueues(a.Store, name))
	}
	for id := range count {
		first, end := r.QueueRange(name, id)
		at, ok := committed[id]
		if !ok && a.Static.Get(name) != nil { // tools then take the offset in an earlier segment
			at = -1
		}
		o := remoting.ConsumeOffset{
			BrokerOffset: int64(end), ConsumerOffset: at, PullOffset: min(max(at, a.Counters.PulledUpTo(group, name, id)), max(at, int64(end))),
		}
		if popped := a.Ops.Pops().InFlight(group, name, id); popped.Count > 0 {
			o.ConsumerOffset, o.PullOffset = min(at, int64(popped.From)), max(at, int64(popped.To))
		}
		o.ConsumerOffset, o.PullOffset = a.Ops.Lookup().FirstUnpurged(name, id, o.ConsumerOffset), a.Ops.Lookup().FirstUnpurged(name, id, o.PullOffset)
		if id >= topic.ReadQueueNums && max(o.ConsumerOffset, int64(first)) >= int64(end) {
			continue
		}
		if last := message.QueueOffset(o.ConsumerOffset - 1); last >= first && last < end {
			o.LastTimestamp, _ = r.TimeAt(name, id, last)
		}
		to.OffsetTable[a.queue(name, id)] = o
	}
	to.ConsumeTPS += a.Counters.GetRate(group, name)
}

// brokerConsumeStats answers 317 GET_BROKER_CONSUME_STATS.
func (a *API) brokerConsumeStats(ctx context.Context, _ *remoting.Conn, cmd *remoting.Command, h *remoting.BrokerConsumeStatsRequest) (*remoting.Command, error) {
	var body remoting.BrokerConsumeStats
	a.Ops.Lookup().Report(ctx, func(r *lookup.Report) { body = a.allConsumeStats(r, cmd, h.IsOrder) })
	return handler.BodyResponse(&body), nil
}

func (a *API) allConsumeStats(r *lookup.Report, cmd *remoting.Command, onlyOrdered bool) remoting.BrokerConsumeStats {
	body := remoting.BrokerConsumeStats{BrokerAddr: a.Addr()}
	topics := a.Offsets.TopicsByGroup()
	for _, group := range a.Groups.Names() {
		of := remoting.GroupConsumeStats{Group: group, Stats: []remoting.ConsumeStats{}}
		for _, name := range a.topicsOf(cmd, group, topics[group]) {
			if t, ok := a.Topics.Get(name); !ok || onlyOrdered && !t.Order || a.Ops.HasLeft(group, name) {
				continue
			}
			s := remoting.ConsumeStats{OffsetTable: make(map[remoting.MessageQueue]remoting.ConsumeOffset)}
			a.addConsumeStats(r, cmd, &s, group, name)
			for _, o := range s.OffsetTable {
				body.TotalDiff += o.BrokerOffset - max(o.ConsumerOffset, 0)
				body.TotalInflightDiff += max(o.PullOffset, 0) - max(o.ConsumerOffset, 0)
			}
			of.Stats = append(of.Stats, s)
		}
		body.Groups = append(body.Groups, of)
	}
	return body
}

// topicConsumers answers 300 QUERY_TOPIC_CONSUME_BY_WHO: groups that subscribe to
// a topic now or have offsets in it.
func (a *API) topicConsumers(_ context.Context, h *remoting.TopicRequest) (*remoting.Command, error) {
	groups := append(a.Clients.Members.GroupsOf(h.Topic), a.Offsets.Groups(h.Topic)...)
	slices.Sort(groups)
	return handler.BodyResponse(&remoting.GroupList{Groups: slices.Compact(groups)}), nil
}

// consumeTimeSpan answers 303 QUERY_CONSUME_TIME_SPAN.
func (a *API) consumeTimeSpan(ctx context.Context, _ *remoting.Conn, cmd *remoting.Command, h *remoting.TopicGroupRequest) (*remoting.Command, error) {
	topic, ok := a.Topics.Get(h.Topic)
	if !ok {
		return nil, remoting.Errorf(remoting.CodeTopicNotExist, "topic[%s] not exist", h.Topic)
	}
	var body remoting.TimeSpans
	var lags string
	a.Ops.Lookup().Report(ctx, func(r *lookup.Report) {
		body.Spans = nil
		for id := range topic.WriteQueueNums {
			body.Spans = append(body.Spans, a.timeSpan(r, h.Group, h.Topic, id))
		}
		if wantsOwn(cmd) {
			lags = a.describeLags(r, h.Group, h.Topic)
		}
	})
	resp := handler.BodyResponse(&body)
	if lags != "" {
		resp.Ext.Set(ownfield.Lags, lags)
	}
	return resp, nil
}

// timeSpan has -1 for a time or a delay that is not known, as RocketMQ has for the times of an empty queue.
func (a *API) timeSpan(r *lookup.Report, group, topic string, id int32) remoting.TimeSpan {
	orUnknown := func(ms int64, known bool) int64 {
		if !known {
			return -1
		}
		return ms
	}
	s := remoting.TimeSpan{Queue: a.queue(topic, id), MinTimeStamp: -1, MaxTimeStamp: -1}
	first, end := r.QueueRange(topic, id)
	if end > first {
		s.MinTimeStamp, s.MaxTimeStamp = orUnknown(r.TimeAt(topic, id, first)), orUnknown(r.TimeAt(topic, id, end-1))
	}
	s.ConsumeTimeStamp = s.MinTimeStamp
	at, ok := a.Offsets.Query(group, topic, id)
	if last := message.QueueOffset(at - 1); ok && last >= first && last < end {
		s.ConsumeTimeStamp = orUnknown(r.TimeAt(topic, id, last))
	}
	next := message.QueueOffset(at)
	if ok { // the group continues at the first message that has not ended
		next = max(next, first)
	}
	if next >= first && next < end {
		s.DelayTime = orUnknown(r.AgeAt(topic, id, next))
	}
	return s
}

// groupTopics answers 343 QUERY_TOPICS_BY_CONSUMER.
func (a *API) groupTopics(_ context.Context, h *remoting.GroupRequest) (*remoting.Command, error) {
	return handler.BodyResponse(&remoting.TopicList{TopicList: a.Offsets.Topics(h.Group), BrokerAddr: a.Addr()}), nil
}

// groupSubscription answers 345 QUERY_SUBSCRIPTION_BY_CONSUMER.
func (a *API) groupSubscription(_ context.Context, h *remoting.SubscriptionRequest) (*remoting.Command, error) {
	body := remoting.SubscriptionAnswer{Group: h.Group, Topic: h.Topic}
	if s := a.Clients.Members.Subscription(h.Group, h.Topic); s != nil {
		d := s.Data()
		body.Subscription = &d
	}
	return handler.BodyResponse(&body), nil
}

// consumeQueue answers 321 QUERY_CONSUME_QUEUE with units of a queue.
func (a *API) consumeQueue(ctx context.Context, h *remoting.QueryQueueRequest) (*remoting.Command, error) {
	_, end, err := a.Store.QueueRange(h.Topic, h.QueueID)
	if errors.Is(err, store.ErrNotFound) {
		return nil, remoting.Errorf(remoting.CodeSystemError, "%d@%s is not exist!", h.QueueID, h.Topic)
	}
	if err != nil {
		return nil, err
	}
	first, err := a.Ops.Lookup().FirstOffset(ctx, h.Topic, h.QueueID)
	if err != nil {
		return nil, err
	}
	body := remoting.QueueContent{MinQueueIndex: int64(first), MaxQueueIndex: int64(end), Units: []remoting.QueueUnit{}}
	if s := a.Clients.Members.Subscription(h.ConsumerGroup, h.Topic); s != nil {
		d := s.Data()
		body.Subscription, body.FilterData = &d, "null"
	} else if h.ConsumerGroup != "" {
		body.FilterData = h.ConsumerGroup + " is not online!"
	}
	records, err := a.Ops.Lookup().Browse(ctx, h.Topic, h.QueueID, message.QueueOffset(h.Index), int(h.Count))
	if err != nil {
		return nil, err
	}
	for _, r := range records {
		m, err := message.Decode(r.Bytes)
		if err != nil {
			continue
		}
		body.Units = append(body.Units, remoting.QueueUnit{
			PhysicOffset: int64(m.PhysicalOffset), PhysicSize: m.StoreSize, TagsCode: int64(message.HashTags(m.Tags())),
		})
	}
	return handler.BodyResponse(&body), nil
}

// allConsumerOffsets answers 43 GET_ALL_CONSUMER_OFFSET.
func (a *API) allConsumerOffsets(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) {
	return handler.BodyResponse(a.Offsets.Table()), nil
}

// allDelayOffsets answers 45 GET_ALL_DELAY_OFFSET.
func (a *API) allDelayOffsets(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) {
	levels, version := a.Store.Delays()
	body := remoting.DelayOffsets{
		DataVersion: &remoting.DataVersion{Timestamp: a.Now(), Counter: version}, OffsetTable: make(map[int32]int64, len(levels)),
	}
	for _, l := range levels {
		body.OffsetTable[int32(l.Level)] = int64(l.Next)
	}
	return handler.BodyResponse(&body), nil
}

// clean answers the requests for cleaning. 329 removes expired log files, 316 the
// queues of unused topics. 306 has nothing to do: consume queues expire with the log.
func (a *API) clean(ctx context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	switch cmd.Code {
	case remoting.ReqDeleteExpiredCommitLog:
		_, err := a.Store.Clean(ctx, store.CleanOptions{AnyHour: true})
		return handler.Success(), err
	case remoting.ReqCleanUnusedTopic:
		return handler.Success(), a.Ops.Changes().RemoveUnusedTopics()
	}
	return handler.Success(), nil
}
