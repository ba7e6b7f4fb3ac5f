package ops

import (
	"context"
	"errors"

	"github.com/gantrymq/gantry/internal/messaging/lite"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// newPopTracker returns the in-flight tracker of b, stopped.
func newPopTracker(b *Broker) *pop.Tracker {
	env, cfg := &b.env, b.env.Settings()
	return pop.New(pop.Env{
		Store: b.queues, Offsets: env.Offsets, FS: env.Store.Options().FS, Dir: env.Store.Dir(), Now: env.Now, Log: env.Log, Memory: env.Memory,
		Cluster: settings.ClusterName.Of(cfg), Broker: settings.BrokerName.Of(cfg), Queues: b.readQueues,
		ReviveTopics:    func() []string { return env.Topics.ReviveTopics(settings.ClusterName.Of(cfg)) },
		CreateRetry:     func(name string, queues int32) error { return b.changes.CreatePopRetry(name, queues) },
		CheckSkip:       b.keeper.CheckSkip,
		RewriteBefore:   b.rewriteCheckPointsBefore,
		Popped:          b.notePopped,
		Removed:         b.noteRemoved,
		IsDisputed:      func(group, topic string, f store.Filter) bool { return b.standingOf(group, topic, f).IsDisputed },
		StartFromEnd:    func(group, topic string, id int32) message.QueueOffset { return b.offsets.PopStart(group, topic, id) },
		Reads:           func(group, topic string) { b.retries.Popped(group, topic) },
		IsMember:        b.isMember,
		Unblocked:       func(group, queue string) { b.lites.Unblocked(group, queue) },
		MaxWaiting:      func() int { return int(settings.PopMaxWaitingByKey.Of(env.Settings())) },
		SeparateRetries: func() bool { return settings.SeparateRetryQueues.Of(env.Settings()) },
	})
}

func (b *Broker) isMember(group, clientID string) bool {
	_, found := b.env.Clients.Members.Find(group, clientID)
	return found
}

func (b *Broker) readQueues(topic string) int32 {
	if t, ok := b.env.Topics.Get(topic); ok {
		return t.ReadQueueNums
	}
	return 0
}

// flushPopWrites syncs the log, unless all the tracker's writes are already synced.
func (b *Broker) flushPopWrites(ctx context.Context) error {
	log := b.env.Store.Replication()
	if last := b.pops.LastWrite(); last.PhysicalOffset+message.PhysicalOffset(last.Size) <= log.Flushed() {
		return nil
	}
	return log.Flush(ctx)
}

// StartPop recovers the messages in flight from the log and the consumer offsets. From then on the
// broker serves pops and redelivers messages.
func (b *Broker) StartPop(ctx context.Context) error {
	b.reads.Restart() // it has just become the master
	b.changes.ResumeDeletedTopics()
	b.drain.ResumeGrace()
	b.subs.SetMaster(true)
	b.idle.SetMaster(true)
	b.referee.Restart(b.env.Groups.WaitingStrictly())
	if err := b.queues.Promoted(); err != nil {
		return err
	}
	found := b.env.Store.Recovery()
	// The crash of a Java broker matters only until this process has written revive records.
	javaCrashed := found.ForeignWriter && !found.CleanStop && b.pops.LastWrite().Count == 0
	before := b.env.Offsets.Changes()
	if err := b.pops.Start(ctx, javaCrashed); err != nil {
		return err
	}
	b.env.Offsets.CountAbsences(true)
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

// StopPop stops serving pops and redelivering messages. Requests then get pop.ErrStopped.
func (b *Broker) StopPop() {
	b.pops.Stop()
	b.subs.SetMaster(false)
	b.idle.SetMaster(false)
	b.env.Offsets.CountAbsences(false)
	b.reads.Restart()
	b.lites.Drop(func(lite.Client) bool { return true })
}

// compactReviveLog advances the revive group's offsets before they are saved; see
// pop.Tracker.Compact. It first waits for the dispatcher, because Compact can pass only records
// that have reached their consume queue.
func (b *Broker) compactReviveLog() error {
	if b.pops.LastWrite().Count > 0 {
		b.lookup.AwaitDispatch(context.Background())
	}
	began := b.uptime()
	err := b.pops.Compact()
	b.env.Observer.ReviveLogCompacted(b.uptime() - began)
	return err
}

// Pops returns the part that tracks the popped messages, for questions about them. Pops and acks go through b.
func (b *Broker) Pops() *pop.Tracker { return b.pops }

// dropPops drops the messages in flight of a deleted group or topic. A store that rejects the
// revive records must not prevent the deletion, so a failure is only logged.
func (b *Broker) dropPops(match func(group, topic string) bool) {
	if err := b.pops.Drop(match); err != nil {
		b.env.Log.Warn("popped messages of a deleted group or topic may be redelivered after a restart", "err", err)
	}
}

// saveBeforeOffsets makes durable what saved offsets depend on.
//
// A group that a consumer has created is not saved at once. If a crash left its offsets without
// it, it would look deleted, and the metrics would lack its losses.
//
// A pop advances the consumer offset. If that offset were saved and a crash then lost the POP
// checkpoint, the messages would never be redelivered.
func (b *Broker) saveBeforeOffsets() error {
	return errors.Join(b.env.Groups.Save(), b.flushPopWrites(context.Background()))
}
