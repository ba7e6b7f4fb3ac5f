package roles

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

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
	r.Ops.Lifetime().KeepForMaster(nil)
	r.Ops.Lifetime().KeepRetriesForMaster(nil)
	r.Ops.ArchiveLedger().NoteMaster(true)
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
		if _, ok := m.topics[q.Topic]; ok || kept[q.Topic] || m.Topics.IsSystem(q.Topic) || message.IsLight(q.Topic) {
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

// copyConfig takes over and saves the tables of another replica, and returns its topics.
func (r *Roles) copyConfig(ctx context.Context, from replica.Peer, how metadata.Copy) (map[string]remoting.TopicConfig, error) {
	topics, err := from.Topics(ctx)
	if err != nil {
		return nil, err
	}
	groups, err := from.Groups(ctx)
	if err != nil {
		return nil, err
	}
	if err := r.Static.Mirror(&topics, how == metadata.OnlyMissing); err != nil {
		return nil, err
	}
	r.Topics.Mirror(topics, how)
	return topics.Topics, errors.Join(r.Groups.Mirror(groups, how), r.Topics.Save(), r.Groups.Save())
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
		m.Ops.Lifetime().ReviewUntold()
		m.offsets = offsets
	}, err
}

// fetchProgress returns a replica's consumer offsets and its offsets by delay level.
func fetchProgress(ctx context.Context, from replica.Peer) (metadata.OffsetTable, map[int]message.QueueOffset, error) {
	offsets, err := fetchOffsets(ctx, from)
	if err != nil {
		return nil, nil, err
	}
	delays, err := fetchDelays(ctx, from)
	return offsets, delays, err
}

func fetchDelays(ctx context.Context, from replica.Peer) (map[int]message.QueueOffset, error) {
	var delays remoting.DelayOffsets
	if _, err := from.Ask(ctx, remoting.ReqGetAllDelayOffset, nil, &delays); err != nil {
		return nil, err
	}
	levels := make(map[int]message.QueueOffset)
	for level, next := range delays.OffsetTable {
		levels[int(level)] = message.QueueOffset(next)
	}
	return levels, nil
}

// fetchOffsets returns a replica's consumer offsets. RocketMQ's request fails if they exceed a
// frame. They are then fetched in parts, because a slave without them never gets in sync.
func fetchOffsets(ctx context.Context, from replica.Peer) (metadata.OffsetTable, error) {
	var whole remoting.ConsumerOffsets
	resp, wholeErr := from.Ask(ctx, remoting.ReqGetAllConsumerOffset, nil, &whole)
	if wholeErr == nil && bytes.Contains(resp.Body, []byte(`"lmqOffsetTable"`)) {
		return metadata.ParseOffsets(resp.Body)
	}
	if call.Code(wholeErr) != remoting.CodeSystemError {
		return whole.OffsetTable, wholeErr
	}
	offsets := make(metadata.OffsetTable)
	for part := 0; ; {
		c, err := askChanges(ctx, from, ChangesRequest{Offsets: &part})
		if err != nil {
			return nil, errors.Join(wholeErr, err)
		}
		maps.Copy(offsets, c.Offsets)
		if c.NextOffsets <= part {
			return offsets, nil
		}
		part = c.NextOffsets
	}
}

// Rewind implements replica.Broker.
func (r *Roles) Rewind(ctx context.Context, master replica.Peer, cut message.PhysicalOffset) error {
	offsets, _, err := fetchProgress(ctx, master)
	if err != nil {
		return err
	}
	r.pendingResets = nil
	r.Offsets.Rewind(offsets)
	return errors.Join(r.Ops.RewindBefore(ctx, cut), r.Offsets.Save())
}

// CatchUpConfig implements replica.Broker.
func (r *Roles) CatchUpConfig(ctx context.Context, slave replica.Peer) error {
	_, err := r.copyConfig(ctx, slave, metadata.OnlyMissing)
	if first, end := r.Store.Range(); err == nil && first == end {
		return r.copyModes(ctx, slave)
	}
	return err
}

// CatchUpProgress implements replica.Broker.
func (r *Roles) CatchUpProgress(ctx context.Context, slave replica.Peer, lost bool) error {
	offsets, delays, err := fetchProgress(ctx, slave)
	if err != nil {
		return err
	}
	// A Java slave keeps the offsets of topics and groups that were deleted.
	maps.DeleteFunc(offsets, func(key string, _ map[int32]int64) bool {
		topic, group, _ := base.SplitOffsetKey(key)
		_, hasTopic := r.Topics.Get(topic)
		_, hasGroup := r.Groups.Get(group)
		return !hasTopic || !hasGroup && !metadata.IsSystemGroup(group)
	})
	if r.Offsets.Mirror(offsets, nil); lost {
		r.Store.Replication().SetDelayOffsets(delays)
	}
	return nil
}
