package ops

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
)

// newPops returns the account of popped messages.
func newPops(b *Broker) *pop.Tracker {
	env, cfg := &b.env, b.env.Config()
	// A pop moves the consumer offset. Saved without its check point, that would lose the messages.
	env.Offsets.BeforeSave(func() error { return b.flushNotes(context.Background()) })
	return pop.New(pop.Env{
		Store: env.Store, Offsets: env.Offsets, FS: env.Store.Options().FS, Dir: env.Store.Dir(), Now: env.Now, Log: env.Log,
		Cluster: cfg.ClusterName, Broker: cfg.BrokerName, Queues: b.readQueues,
		ReviveTopics: func() []string { return env.Topics.ReviveTopics(cfg.ClusterName) },
		CreateRetry: func(topic string) error {
			if err := env.Topics.CreatePopRetry(topic); err != nil {
				return err
			}
			return env.Topics.Commit()
		},
	})
}

func (b *Broker) readQueues(topic string) int32 {
	if t, ok := b.env.Topics.Get(topic); ok {
		return t.ReadQueueNums
	}
	return 0
}

// flushNotes brings the records of the account to stable storage.
func (b *Broker) flushNotes(ctx context.Context) error {
	log := b.env.Store.Replication()
	if last := b.pops.LastWrite(); last.PhysicalOffset+message.PhysicalOffset(last.Size) <= log.Flushed() {
		return nil
	}
	return log.Flush(ctx)
}

// StartPop restores the account of popped messages from the log and the consumer
// offsets. From then on pops are served and messages are delivered again.
func (b *Broker) StartPop(ctx context.Context) error {
	found := b.env.Store.Recovery()
	javaCrashed := found.ForeignWriter && !found.CleanStop && b.pops.LastWrite().Count == 0 // and wrote the last note
	before := b.env.Offsets.Changes()
	if err := b.pops.Start(ctx, javaCrashed); err != nil {
		return err
	}
	if b.env.Offsets.Changes() != before {
		b.saveOffsets()
	}
	return nil
}

// saveOffsets saves the consumer offsets and only logs a failure; the next Save tries again.
func (b *Broker) saveOffsets() {
	if err := b.env.Offsets.Save(); err != nil {
		b.env.Log.Error("cannot save the consumer offsets", "err", err)
	}
}

// StopPop ends what StartPop began. Requests then get pop.ErrStopped.
func (b *Broker) StopPop() { b.pops.Stop() }

// settlePops prepares the consumer offsets for being saved; see pop.Tracker.Compact.
func (b *Broker) settlePops() error {
	if b.pops.LastWrite().Count > 0 {
		b.awaitDispatch(context.Background())
	}
	return b.pops.Compact()
}

// KeepFrom returns the position of the oldest popped message without an ack. While the
// account is stopped that may be any message, so only a slave lets files expire then.
func (b *Broker) KeepFrom() message.PhysicalOffset {
	from, known := b.pops.KeepFrom()
	if known || b.env.Replicas != nil && b.env.Replicas.Role().Slave {
		return from
	}
	return 0
}

// InFlight returns the popped messages of a queue that have no ack; see pop.Tracker.InFlight.
func (b *Broker) InFlight(group, topic string, queueID int32) pop.InFlightRange {
	return b.pops.InFlight(group, topic, queueID)
}

// PopCounts returns the counts of each group and topic that is popped.
func (b *Broker) PopCounts() []pop.Counts { return b.pops.Counts() }

// dropPops forgets the popped messages of a deleted group or topic. A store that takes
// no notes must not prevent the deletion, so a failure is only logged.
func (b *Broker) dropPops(match func(group, topic string) bool) {
	if err := b.pops.Drop(match); err != nil {
		b.env.Log.Warn("popped messages of a deleted group or topic may come again after a restart", "err", err)
	}
}

// deletePops deletes what groups have popped from a deleted topic, with their retry topics.
func (b *Broker) deletePops(topic string) (err error) {
	b.dropPops(func(_, t string) bool { return t == topic })
	for _, group := range b.env.Offsets.Groups(topic) {
		err = errors.Join(err, b.deletePopRetries(group, topic))
	}
	return err
}

// deletePopRetries deletes the retry topics of a group that pops a topic, unless
// another group uses a topic of the same name.
func (b *Broker) deletePopRetries(group, topic string) (err error) {
	for _, name := range popwire.RetryTopics(group, topic) {
		if b.readQueues(name) == 0 {
			continue
		}
		_, pulled := b.env.Groups.Get(strings.TrimPrefix(name, message.RetryPrefix))
		if !pulled && !slices.ContainsFunc(b.env.Offsets.Groups(name), func(g string) bool { return g != group }) {
			_, deleted := b.env.Topics.Delete(name)
			b.env.Offsets.DeleteTopic(name)
			err = errors.Join(err, deleted, b.removeQueues(name))
		}
	}
	return err
}
