package broker

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// mirror implements replica.Mirror.
type mirror struct {
	b      *Broker
	master replica.Peer
	// The previous copies tell what the master has changed on purpose.
	topics  map[string]remoting.TopicConfig
	offsets metadata.OffsetTable
	// deleted are topics whose queues go once the log has caught up, with its end at the time.
	deleted map[string]message.PhysicalOffset
}

func (r *roles) Mirror(master replica.Peer) replica.Mirror {
	return &mirror{b: r.b, master: master, deleted: make(map[string]message.PhysicalOffset)}
}

func (m *mirror) CopyConfig(ctx context.Context) error {
	b := m.b
	_, end := b.store.Range()
	changes := b.topics.Changes()
	topics, err := b.copyConfig(ctx, m.master, metadata.Exactly)
	if err != nil {
		return err
	}
	for name := range m.topics {
		if _, ok := topics[name]; !ok && !b.topics.IsSystem(name) {
			m.deleted[name] = end
		}
	}
	if m.topics = topics; b.topics.Changes() != changes {
		b.registrar.update(ctx)
	}
	return b.copyModes(ctx, m.master)
}

// copyModes takes over which groups pop and which pull.
func (b *Broker) copyModes(ctx context.Context, from replica.Peer) error {
	resp, err := from.Ask(ctx, remoting.ReqGetAllMessageRequestMode, nil, nil)
	if err == nil {
		return b.modes.Replace(resp.Body)
	}
	if call.Code(err) == remoting.CodeRequestCodeNotSupported { // RocketMQ 4
		return nil
	}
	return err
}

// copyConfig takes over and saves the tables of another replica, and returns its topics.
func (b *Broker) copyConfig(ctx context.Context, from replica.Peer, how metadata.Copy) (map[string]remoting.TopicConfig, error) {
	topics, err := from.Topics(ctx)
	if err != nil {
		return nil, err
	}
	groups, err := from.Groups(ctx)
	if err != nil {
		return nil, err
	}
	if err := b.static.Mirror(&topics, how == metadata.OnlyMissing); err != nil {
		return nil, err
	}
	b.topics.Mirror(topics, how)
	return topics.Topics, errors.Join(b.groups.Mirror(groups, how), b.topics.Save(), b.groups.Save())
}

func (m *mirror) FetchProgress(ctx context.Context) (apply func(), err error) {
	offsets, delays, err := fetchProgress(ctx, m.master)
	return func() {
		for name, since := range m.deleted {
			if err := m.b.ops.DropDeletedTopic(ctx, name, since); err != nil {
				m.b.log.Warn("cannot remove the queues of a topic that the master has deleted", "topic", name, "err", err)
			}
		}
		clear(m.deleted)
		m.b.offsets.Mirror(offsets, m.offsets)
		m.b.store.Replication().SetDelayOffsets(delays)
		m.offsets = offsets
	}, err
}

// fetchProgress returns a replica's consumer offsets and its offsets by delay level.
func fetchProgress(ctx context.Context, from replica.Peer) (metadata.OffsetTable, map[int]message.QueueOffset, error) {
	var offsets remoting.ConsumerOffsets
	if _, err := from.Ask(ctx, remoting.ReqGetAllConsumerOffset, nil, &offsets); err != nil {
		return nil, nil, err
	}
	var delays remoting.DelayOffsets
	if _, err := from.Ask(ctx, remoting.ReqGetAllDelayOffset, nil, &delays); err != nil {
		return nil, nil, err
	}
	levels := make(map[int]message.QueueOffset)
	for level, next := range delays.OffsetTable {
		levels[int(level)] = message.QueueOffset(next)
	}
	return offsets.OffsetTable, levels, nil
}

func (r *roles) Rewind(ctx context.Context, master replica.Peer, cut message.PhysicalOffset) error {
	offsets, _, err := fetchProgress(ctx, master)
	if err != nil {
		return err
	}
	r.b.offsets.Rewind(offsets)
	return errors.Join(r.b.ops.RewindBefore(ctx, cut), r.b.offsets.Save())
}

func (r *roles) ReclaimConfig(ctx context.Context, slave replica.Peer) error {
	_, err := r.b.copyConfig(ctx, slave, metadata.OnlyMissing)
	if first, end := r.b.store.Range(); err == nil && first == end {
		return r.b.copyModes(ctx, slave)
	}
	return err
}

func (r *roles) ReclaimProgress(ctx context.Context, slave replica.Peer, lost bool) error {
	offsets, delays, err := fetchProgress(ctx, slave)
	if err != nil {
		return err
	}
	// A Java slave keeps the offsets of topics and groups that were deleted.
	maps.DeleteFunc(offsets, func(key string, _ map[int32]int64) bool {
		topic, group, _ := strings.Cut(key, "@")
		_, hasTopic := r.b.topics.Get(topic)
		_, hasGroup := r.b.groups.Get(group)
		return !hasTopic || !hasGroup && !metadata.IsSystemGroup(group)
	})
	if r.b.offsets.Mirror(offsets, nil); lost {
		r.b.store.Replication().SetDelayOffsets(delays)
	}
	return nil
}

// followRestarts passes the store's event QueueRestarted to the operations.
func followRestarts(so *store.Options, operations *atomic.Pointer[ops.Broker]) {
	also := so.Events.QueueRestarted
	so.Events.QueueRestarted = func(topic string, queueID int32) {
		if o := operations.Load(); o != nil {
			o.QueueRestarted(topic, queueID)
		}
		if also != nil {
			also(topic, queueID)
		}
	}
}
