package ops

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/traffic"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// newKeeper returns the part that decides how long messages live. It is made before the parts
// that it asks, so it reaches them through b.
func newKeeper(b *Broker) *lifetime.Keeper {
	env := &b.env
	return lifetime.New(lifetime.Env{
		Store: env.Store, Topics: env.Topics, Groups: env.Groups, Offsets: env.Offsets, Now: env.Now, Log: env.Log,
		BrokerName: settings.BrokerName.Of(env.Settings()),
		Sources: slices.Concat(env.Holds, []lifetime.Source{
			func() []lifetime.Hold { return b.transactions.Holds() },
			func() []lifetime.Hold { return b.queues.Holds() },
			func() []lifetime.Hold { return b.letters.Holds() },
		}),
		Due:       func(_, to message.PhysicalOffset) { b.letters.Due(to) },
		OnArchive: func() []lifetime.Hold { return b.queues.StandbyHolds() },
		IsMaster:  b.IsMaster, Administer: b.publisher.Administer, CountedAs: traffic.CountedAs, InFlight: b.popHolds,
		RestoredAt: func() (int64, error) { return b.queues.RestoredAt() },
		IsCaughtUp: func() bool { return b.checkCaughtUp() == nil },
		Replicated: func(ctx context.Context) message.PhysicalOffset {
			if env.Replicated == nil {
				return lifetime.Nothing
			}
			return env.Replicated(ctx)
		},
		ChangesReplicated: func(ctx context.Context) bool {
			b.publisher.AwaitChanges()
			return env.ChangesReplicated == nil || env.ChangesReplicated(ctx)
		},
		KnowsInFlight: func() bool { return b.pops.CheckStarted() == nil },
		FirstInFlight: func(group, topic string, queueID int32) (message.QueueOffset, bool) {
			popped := b.pops.InFlight(group, topic, queueID)
			return popped.From, popped.Count > 0
		},
		HasArchive:   func(topic string) bool { return b.queues.Covers(topic) },
		Purge:        func(ctx context.Context, due ...store.Purge) (int64, error) { return b.undo.Purge(ctx, due...) },
		Expired:      b.ReportUnread,
		IsCopied:     func(topic *remoting.TopicConfig) bool { return b.queues.Copies(topic) },
		UsesArchive:  func() bool { return b.queues.InUse() },
		CheckShared:  b.checkArchiveIsShared,
		UncopiedFrom: func(topic string, queueID int32) message.PhysicalOffset { return b.queues.UncopiedFrom(topic, queueID) },
		FirstOffset: func(topic string, queueID int32) message.QueueOffset {
			first, _ := b.lookup.QueueRange(topic, queueID)
			return first
		},
		Broadcasts:  func(group string) bool { return env.Clients.Members.AllBroadcast(group) },
		Subscribers: func() map[string][]string { return env.Clients.Members.SharingGroups() },
		Subscribes:  b.subscribes, LiteSubscribers: b.liteSubscribers,
		IsStatic: func(topic string) bool {
			m := env.Static.Get(topic)
			return m != nil && m.HasMoved()
		},
	})
}

// subscribes implements lifetime.Env.Subscribes.
func (b *Broker) subscribes(group, topic string) bool {
	return b.env.Clients.Members.Subscription(group, topic) != nil || slices.Contains(b.liteSubscribers(topic), group)
}

func (b *Broker) liteSubscribers(queue string) (groups []string) {
	for _, c := range b.lites.Subscribers(queue) {
		groups = append(groups, c.Group)
	}
	return groups
}

// explainFullDisk adds who keeps the log to the errors of sends that a full disk has rejected.
func (b *Broker) explainFullDisk(outcomes []SendOutcome) {
	for i := range outcomes {
		if full, ok := errors.AsType[diskFullError](outcomes[i].Err); ok {
			full.cause.Text += "; " + b.keeper.WhyFull()
		}
	}
}

// Lifetime returns the part that decides how long messages live.
func (b *Broker) Lifetime() *lifetime.Keeper { return b.keeper }

// IsReplicated implements store.Options.IsReplicated.
func (b *Broker) IsReplicated(end message.PhysicalOffset) bool {
	return b.keeper.MayDelete(context.Background(), lifetime.Grounds{ReplacedTo: end}) == nil
}

// popHolds returns the holds of the messages in flight. A slave's tracker is always stopped, so
// the slave does not wait for it. But an archived message outlasts the log, and a promoted slave
// would not redeliver it without its POP checkpoint.
func (b *Broker) popHolds() []lifetime.Hold {
	isSlave := b.env.Replicas != nil && b.env.Replicas.Role().Slave
	switch {
	case !isSlave || b.pops.CheckStarted() == nil:
		return b.pops.Holds()
	case b.queues.InUse():
		return b.pops.RecordHolds()
	}
	return nil
}

// SpareFrom implements store.Options.SpareFrom. It keeps the revive records that recovery would read,
// and the retries of archived messages.
//
// An archived message outlasts the log, and its group's offset has passed it. Without its POP
// checkpoint, nothing would redeliver it after a crash or a failover. Those records are at the end
// of the log, because the master writes old checkpoints again; see pop.Env.RewriteBefore.
func (b *Broker) SpareFrom() message.PhysicalOffset {
	if !b.queues.InUse() {
		return lifetime.Nothing
	}
	isServing := b.pops.CheckStarted() == nil
	if isServing {
		_ = b.compactReviveLog() // after an error more is spared, and the next Save reports it
	}
	base.ReachedIf(base.Asserting() && len(b.keeper.RetryHolds()) > 0, "forced-cleaning-spares-retries")
	from := lifetime.Nothing
	for _, at := range [...]message.PhysicalOffset{lifetime.Oldest(b.pops.RecordHolds()), lifetime.Oldest(b.keeper.RetryHolds()), b.delayedRetriesFrom()} {
		if at < from && (isServing || !b.isStuckBehind(at)) {
			from = at
		}
	}
	return from
}

// delayedRetriesFrom returns the oldest record that may be the retry of an archived message, and waits for
// its delay level. There is none at a broker with timers; see delayByTimerIfArchived.
func (b *Broker) delayedRetriesFrom() message.PhysicalOffset {
	if settings.TimerWheel.Of(b.env.Settings()) || !b.keeper.HasRetriesOfArchived() {
		return lifetime.Nothing
	}
	needs, _ := b.env.Store.Needs() // an error concerns only the timers
	return needs.Delayed
}

// A slave that keeps up needs the revive records of fewer log files, or of a shorter time.
const (
	stuckAfterFiles = 4
	stuckAfterTime  = time.Minute
)

// isStuckBehind reports whether a member cannot catch up while it keeps its log from a position on.
//
// A slave takes its master's offsets only when its log has caught up, so one that is far behind has
// an old offset in the revive topic. If it kept all records since then, its disk would stay full.
func (b *Broker) isStuckBehind(from message.PhysicalOffset) bool {
	s := b.env.Store
	first, end := s.Range()
	if !s.Stats().DiskFull || int64(end-from) <= stuckAfterFiles*s.Replication().FileSize() {
		return false
	}
	oldest, _ := s.TimesAt(max(from, first))
	newest, _ := s.TimesAt(b.queues.LastFileStart())
	return newest-oldest > stuckAfterTime.Milliseconds()
}

// rewriteCheckPointsBefore implements pop.Env.RewriteBefore.
func (b *Broker) rewriteCheckPointsBefore() message.PhysicalOffset {
	if !b.queues.InUse() {
		return 0
	}
	return b.queues.LastFileStart()
}
