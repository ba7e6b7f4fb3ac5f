package ops

import (
	"time"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/changes"
	"github.com/gantrymq/gantry/internal/messaging/deadletter"
	"github.com/gantrymq/gantry/internal/messaging/lite"
	"github.com/gantrymq/gantry/internal/messaging/lookup"
	"github.com/gantrymq/gantry/internal/messaging/offsets"
	"github.com/gantrymq/gantry/internal/messaging/traffic"
)

// This file wires the parts that serve requests of their own. Edges call them directly.

func newFinder(b *Broker) *lookup.Finder {
	env := &b.env
	return lookup.New(lookup.Env{
		Store: deadletter.Log{Store: env.Store}, Queues: deadletter.Archive{Store: b.queues},
		Replication: env.Store.Replication(), Topics: env.Topics, Memory: env.Memory, Now: env.Now, Log: env.Log,
		VerifyPositions: env.VerifyPositions, CheckMaster: b.checkMaster, ConfirmedEnd: b.confirmedEnd,
		CheckSearch: b.keeper.CheckSearch, IsMissing: b.keeper.IsMissing,
	})
}

// Lookup returns the part that finds messages and the bounds of queues.
func (b *Broker) Lookup() *lookup.Finder { return b.lookup }

func newOffsets(b *Broker) *offsets.Keeper {
	env := &b.env
	var publish func() (*replica.Change, error)
	if env.BeginChange != nil {
		publish = b.publisher.PublishOffsets
	}
	return offsets.New(offsets.Env{
		Offsets: env.Offsets, Topics: env.Topics, Groups: env.Groups, Static: env.Static, Members: env.Clients.Members, Settings: env.Settings, Log: env.Log,
		Store: env.Store, Lookup: b.lookup, StoredQueues: storedQueues{env.Store}, RecordFrom: env.Store.Replication().RecordAt,
		InMemory: b.inMemory, FirstMissing: b.keeper.FirstMissing, KeepsByName: b.keeper.KeepsByName,
		ReadQueues: b.readQueues, IsLight: b.isLight, HasParent: b.hasParent, CountedAs: traffic.CountedAs,
		IsMaster: b.IsMaster, IsSlave: b.isSlave, CheckCaughtUp: b.checkCaughtUp, ConfirmedEnd: b.confirmedEnd,
		Administer: b.publisher.Administer, Publish: publish,
		SaveTimeout: func() time.Duration { return env.Store.Tuning().SyncFlushTimeout },
		Forks:       b.forks, EndEarlyStart: env.EndEarlyStart, NoteBeginning: b.undo.NoteBeginning, SaveBeginnings: b.undo.SaveBeginnings,
		Pops: b.pops, Unconsumed: b.keeper.Unconsumed, BeginReset: b.BeginReset,
		Wake: func(group, topic string, queueID int32) {
			b.holds.wakeQueue(group, topic, queueID)
			b.lites.Unblocked(group, topic)
		},
		Subscriptions: b.subs, Versions: env.Versions, Spread: b.referee.Spread,
	})
}

// Offsets returns the part that decides where consumer groups continue.
func (b *Broker) Offsets() *offsets.Keeper { return b.offsets }

func newPublisher(b *Broker) *changes.Publisher {
	env := &b.env
	return changes.NewPublisher(changes.PublisherEnv{
		Topics: env.Topics, IsMaster: b.IsMaster, CheckCaughtUp: b.checkCaughtUp,
		BeginChange: env.BeginChange, Register: env.Register, Withdraw: env.Withdraw,
	})
}

// Publisher returns the part that makes a change of state outside the log known to slaves and name servers.
func (b *Broker) Publisher() *changes.Publisher { return b.publisher }

// newEditor is called before the lite topics are made, so it reaches them through b.
func newEditor(b *Broker) *changes.Editor {
	env := &b.env
	return changes.New(changes.Env{
		Topics: env.Topics, Groups: env.Groups, Offsets: env.Offsets, Modes: env.Modes, Static: env.Static, Members: env.Clients.Members,
		Settings: env.Settings, Now: env.Now, Log: env.Log,
		Store: env.Store, NoIndex: env.Store.Options().NoIndex, Replication: env.Store.Replication(), HasLightQueues: b.light, IsBatchTopic: env.IsBatchTopic, AwaitDispatch: b.lookup.AwaitDispatch,
		QueueRange: b.lookup.QueueRange, InUse: b.keeper.InUse, AwaitsFirstGroup: b.keeper.AwaitsFirstGroup, Unconsumed: b.keeper.Unconsumed,
		Archive: b.queues, IsArchiveShared: env.Archive != nil, CheckArchiveIsShared: b.checkArchiveIsShared, Undo: b.undo,
		Publisher: b.publisher, IsMaster: b.IsMaster, CheckMaster: b.checkMaster, Register: env.Register,
		GroupCreated: b.offsets.NoteNewGroup, DropReaders: b.dropReaders, WatchPurge: b.watchPurge,
		PurgeByDeath: b.purgeByDeath, BeginErasure: b.beginErasure, LogEnd: b.logEnd, CheckCopiesErasable: b.checkCopiesErasable,
		IsLiteGroup: func(group string) bool {
			_, err := b.lites.Group(group)
			return err == nil
		},
		DropLiteClients: func(groups map[string]bool) { b.lites.Drop(func(c lite.Client) bool { return groups[c.Group] }) },
		QueuesRemoved: func(topics []string) {
			b.reads.DropTopics(topics)
			b.forks.DropTopics(topics)
			for _, topic := range topics {
				b.holds.wakeTopic(topic)
				env.Observer.QueuesRemoved(topic)
			}
		},
		LightRemoved: func(names []string) {
			b.forks.DropTopics(names)
			for _, name := range names {
				b.holds.wakeTopic(name)
			}
		},
	})
}

// Changes returns the part that changes topics and groups.
func (b *Broker) Changes() *changes.Editor { return b.changes }
