package roles

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// surveyRequests is the number of requests that a survey has in flight.
const surveyRequests = 8

var errNoQueueEnds = errors.New("the broker does not know GANTRY_GET_QUEUE_ENDS")

// CopyQueueEnds implements replica.Broker.
func (r *Roles) CopyQueueEnds(ctx context.Context, from replica.QueueSource, first message.PhysicalOffset) error {
	log := r.Store.Stats()
	empty, end := log.MinOffset == log.EndOffset, log.DispatchedTo
	if empty {
		end, r.hasQueueEnds = first, false
		if err := r.noteLeftOut(ctx, from, first); err != nil {
			return err
		}
	} else if !r.Ops.Lifetime().KnowsLeftOut() {
		if err := r.noteLeftOut(ctx, from, log.MinOffset); err != nil {
			return err
		}
	}
	ends, err := fetchQueueEnds(ctx, from, first, end)
	complete := true
	if errors.Is(err, errNoQueueEnds) {
		// A survey takes a request for each topic, which would delay every fail-over. One is
		// enough, because all later ends follow from the log.
		if r.hasQueueEnds {
			return nil
		}
		s := survey{from: from, first: first, lacks: func(q base.Queue) bool {
			_, end := r.Ops.QueueRange(q.Topic, q.ID)
			return empty || end == 0
		}}
		complete = empty
		ends, err = s.run(ctx)
	}
	if err != nil {
		return err
	}
	err = r.Store.Replication().SetQueueEnds(ends, complete)
	r.hasQueueEnds = err == nil
	return err
}

// fetchQueueEnds returns store.Replication.QueueEnds of another broker, or errNoQueueEnds.
func fetchQueueEnds(ctx context.Context, from replica.QueueSource, first, end message.PhysicalOffset) (ends []store.QueueEnd, err error) {
	if from.Java {
		return nil, errNoQueueEnds
	}
	req := remoting.QueueEndsRequest{First: int64(first), End: int64(end)}
	for {
		var page remoting.QueueEnds
		switch _, err := from.Ask(ctx, remoting.ReqGetQueueEnds, &req, &page); {
		case replica.IsUnknownRequest(err):
			return nil, errNoQueueEnds
		case err != nil:
			return nil, err
		}
		for _, e := range page.Ends {
			ends = append(ends, store.QueueEnd{Topic: e.Topic, QueueID: e.QueueID, Offset: message.QueueOffset(e.Offset), Batch: e.Batch})
			req.AfterTopic, req.AfterQueueID = e.Topic, e.QueueID
		}
		if !page.More || len(page.Ends) == 0 {
			return ends, nil
		}
	}
}

// A survey finds the ends of queues with the requests that RocketMQ and earlier releases know.
//
// No request lists all queues, so it asks for those of the configured topics, those that have a
// consumer or delay offset, and the broker's own. It misses an LMQ that no group has consumed.
//
// No request tells where a queue ended at a given position either. An end may therefore count
// records that the local log has yet to get. The first of them corrects it, before the broker is
// in sync.
type survey struct {
	from  replica.QueueSource
	first message.PhysicalOffset // of the local log
	lacks func(base.Queue) bool

	mu   sync.Mutex
	open map[base.Queue]bool // the queues whose end is still wanted
	ends []store.QueueEnd
}

func (s *survey) run(ctx context.Context) ([]store.QueueEnd, error) {
	if s.first == 0 {
		return nil, nil // the log will have every record
	}
	topics, err := s.list(ctx)
	if err != nil {
		return nil, err
	}
	err = base.Parallel(ctx, surveyRequests, len(topics), func(_, i int) error { return s.askTopic(ctx, topics[i]) })
	if err != nil {
		return nil, err
	}
	rest := slices.Collect(maps.Keys(s.open))
	err = base.Parallel(ctx, surveyRequests, len(rest), func(_, i int) error { return s.askQueue(ctx, rest[i]) })
	return s.ends, err
}

// list fills s.open, and returns the configured topics that have a queue in it.
func (s *survey) list(ctx context.Context) (topics []string, err error) {
	table, err := s.from.Topics(ctx)
	if err != nil {
		return nil, err
	}
	offsets, delays, err := fetchProgress(ctx, s.from.Peer)
	if err != nil {
		return nil, err
	}
	s.open = make(map[base.Queue]bool)
	want := func(topic string, id int32) {
		if q := (base.Queue{Topic: topic, ID: id}); topic != "" && s.lacks(q) {
			s.open[q] = true
		}
	}
	for name, t := range table.Topics {
		before := len(s.open)
		for id := range min(max(t.ReadQueueNums, t.WriteQueueNums), metadata.MaxQueueNums) {
			want(name, id)
		}
		if len(s.open) > before {
			topics = append(topics, name)
		}
	}
	for key, queues := range offsets {
		topic, _, _ := base.SplitOffsetKey(key)
		for id := range queues {
			want(topic, id)
		}
	}
	for level := range delays {
		want(message.ScheduleTopic, int32(level-1))
	}
	for _, topic := range []string{message.TimerTopic, message.HalfTopic, message.OpHalfTopic, metadata.TransCheckMaxTimeTopic} {
		want(topic, 0)
	}
	return topics, nil
}

// askTopic asks for all queues of a topic at once. What the response lacks is left to askQueue.
func (s *survey) askTopic(ctx context.Context, topic string) error {
	var stats remoting.TopicStats
	_, err := s.from.Ask(ctx, remoting.ReqGetTopicStatsInfo, &remoting.TopicRequest{Topic: topic}, &stats)
	if err != nil && call.Code(err) == call.NoResponse {
		return err
	}
	for q, o := range stats.OffsetTable {
		// If the local log will get all messages of the queue, the queue starts at its minimum.
		// RocketMQ leaves the minimum too low once all have expired, so that needs a last message
		// that can still be read.
		end := o.MaxOffset
		if o.LastUpdateTimestamp > 0 && s.first <= s.from.First {
			end = o.MinOffset
		}
		s.found(base.Queue{Topic: topic, ID: q.QueueID}, end)
	}
	return nil
}

func (s *survey) askQueue(ctx context.Context, q base.Queue) error {
	end, err := askQueueEnd(ctx, s.from.Peer, q)
	if code := call.Code(err); code == remoting.CodeTopicNotExist || code == remoting.CodeNotLeaderForQueue {
		return nil // the second is for a queue of a static topic that another broker has
	}
	s.found(q, end)
	return err
}

// askQueueEnd returns the end of a queue at another broker.
func askQueueEnd(ctx context.Context, from replica.Peer, q base.Queue) (int64, error) {
	resp, err := from.Ask(ctx, remoting.ReqGetMaxOffset, &remoting.MaxOffsetRequest{Topic: q.Topic, QueueID: q.ID, Committed: true}, nil)
	var end remoting.OffsetResponse
	if err == nil {
		err = remoting.DecodeHeader(resp.Ext, &end)
	}
	return end.Offset, err
}

func (s *survey) found(q base.Queue, end int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open[q] && end > 0 {
		s.ends = append(s.ends, store.QueueEnd{Topic: q.Topic, QueueID: q.ID, Offset: message.QueueOffset(end)})
	}
	delete(s.open, q)
}
