package roles

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// This file has what a Java broker needs as a member of the group. It knows no request of ours, so it
// gets a mirror and a survey.

// askIfKnown is askChanges, but a broker that does not know the request has given no field.
func askIfKnown(ctx context.Context, from replica.Peer, req ChangesRequest) (Changes, error) {
	c, err := askChanges(ctx, from, req)
	if ownreq.MayBeUnknown(err) {
		return c, nil
	}
	return c, err
}

// mirror implements replica.Mirror, for a master that knows only RocketMQ's requests.
type mirror struct {
	*Roles
	master replica.Peer
	// The previous copies tell what the master has changed on purpose.
	topics  map[string]remoting.TopicConfig
	offsets metadata.OffsetTable
	// deleted are topics whose queues go once the log has caught up, with its end at the time.
	deleted map[string]message.PhysicalOffset
	// The number of queues at the last findDeleted that left nothing open, and its time.
	searchedQueues int
	searchedAt     time.Time
}

const searchAgainAfter = time.Minute

// Mirror implements replica.Broker.
func (r *Roles) Mirror(master replica.Peer) replica.Mirror {
	r.pendingResets = nil
	r.usersFrom.Store(new(""))
	r.Lifetime.KeepForMaster(nil, nil)
	r.Lifetime.KeepRetriesForMaster(nil)
	r.Archive.NoteMaster(true)
	return &mirror{Roles: r, master: master, deleted: make(map[string]message.PhysicalOffset)}
}

func (m *mirror) CopyConfig(ctx context.Context) error {
	_, end := m.Store.Range()
	changes := m.Topics.Changes()
	topics, err := m.copyConfig(ctx, m.master, metadata.Exactly)
	if err != nil {
		return err
	}
	for name := range m.topics {
		if _, ok := topics[name]; !ok && !m.Topics.IsSystem(name) {
			m.deleted[name] = end
		}
	}
	if m.topics = topics; m.Topics.Changes() != changes {
		m.Registrar.Update(ctx)
	}
	return errors.Join(m.findDeleted(ctx, end), m.copyModes(ctx, m.master))
}

// findDeleted looks for topics that the master deleted before this connection: they have
// queues here, and neither an entry nor queues there. The entry alone does not decide,
// because a master that has lost its topics.json still has the messages.
//
// Listing all queues is costly, so it looks again only when the log has brought new queues, after
// it has found a topic, or after searchAgainAfter.
func (m *mirror) findDeleted(ctx context.Context, end message.PhysicalOffset) error {
	queues := m.Store.Stats().Queues
	if queues == m.searchedQueues && time.Since(m.searchedAt) < searchAgainAfter {
		return nil
	}
	kept, final := make(map[string]bool), true
	for _, q := range m.Store.Queues() {
		_, masterHasEntry := m.topics[q.Topic]
		isExempt := m.Topics.IsSystem(q.Topic) || message.IsLight(q.Topic)
		if masterHasEntry || kept[q.Topic] || isExempt {
			continue
		}
		if q.MaxOffset == 0 {
			final = false // its first message is about to be dispatched
			continue
		}
		theirs, err := askQueueEnd(ctx, m.master, base.Queue{Topic: q.Topic, ID: q.QueueID})
		m.deleted[q.Topic] = end
		if err != nil || theirs != 0 {
			kept[q.Topic] = true
			delete(m.deleted, q.Topic)
		}
		if call.Code(err) == call.NoResponse && err != nil {
			return err
		}
	}
	m.searchedQueues, m.searchedAt = queues, time.Now()
	if !final || len(m.deleted) > 0 {
		m.searchedAt = time.Time{}
	}
	return nil
}

// copyModes takes over which groups pop and which pull.
func (r *Roles) copyModes(ctx context.Context, from replica.Peer) error {
	resp, err := from.Ask(ctx, remoting.ReqGetAllMessageRequestMode, nil, nil)
	if err == nil {
		return r.Modes.Replace(resp.Body)
	}
	if call.Code(err) == remoting.CodeRequestCodeNotSupported { // RocketMQ 4
		return nil
	}
	return err
}

func (m *mirror) FetchProgress(ctx context.Context) (apply func(), err error) {
	offsets, delays, err := fetchProgress(ctx, m.master)
	return func() {
		for name, since := range m.deleted {
			if err := m.Ops.DropDeletedTopic(ctx, name, since); err != nil {
				m.Log.Warn("cannot remove the queues of a topic that the master has deleted", "topic", name, "err", err)
			}
		}
		clear(m.deleted)
		m.Offsets.Mirror(offsets, m.offsets)
		m.Store.Replication().SetDelayOffsets(delays)
		m.Lifetime.ReviewUntold()
		m.offsets = offsets
	}, err
}

var errNoQueueEnds = errors.New("the broker does not know GANTRY_GET_QUEUE_ENDS")

// askPageOfEnds returns a page of the ends of queues, or errNoQueueEnds.
func askPageOfEnds(ctx context.Context, from replica.QueueSource, req *remoting.QueueEndsRequest) (page remoting.QueueEnds, err error) {
	if from.Java {
		return page, errNoQueueEnds
	}
	err = from.AskOwn(ctx, ownreq.GetQueueEnds.Row, req, &page)
	if ownreq.MayBeUnknown(err) {
		return page, errNoQueueEnds
	}
	return page, err
}

// surveyQueueEnds is CopyQueueEnds after errNoQueueEnds. A survey takes a request for each topic, which
// would delay every failover. One is enough, because all later ends follow from the log.
func (r *Roles) surveyQueueEnds(ctx context.Context, from replica.QueueSource, first message.PhysicalOffset, empty bool) error {
	if r.hasQueueEnds {
		return nil
	}
	s := survey{from: from, first: first, lacks: func(q base.Queue) bool {
		_, end := r.Lookup.QueueRange(q.Topic, q.ID)
		return empty || end == 0
	}}
	ends, err := s.run(ctx)
	if err == nil {
		err = r.Store.Replication().SetQueueEnds(ends, empty)
	}
	r.hasQueueEnds = err == nil
	return err
}

// surveyRequests is the number of requests that a survey has in flight.
const surveyRequests = 8

// A survey finds the ends of queues with the requests that RocketMQ knows.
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
