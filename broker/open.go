package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/gantrymq/gantry/internal/api/remotingapi"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/roles"
	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// open opens and locks the store, reads the files under config/, and makes the parts
// that work on them.
func (b *Broker) open(ctx context.Context) (err error) {
	archive, err := b.archivePlace()
	if err != nil {
		return err
	}
	b.openPeers()
	b.openForeign()
	if err := b.foreign.CheckName(ctx); err != nil { // before the directory has anything of that name
		return errors.Join(err, b.peers.Close())
	}
	if err := b.openStore(ctx); err != nil {
		return errors.Join(err, b.peers.Close())
	}
	defer func() {
		if err != nil {
			// The clean close takes the signs of a crash from the store, and a Java broker leaves no other.
			r := b.store.Recovery()
			mayHaveLostUnflushed := !r.CleanStop && (r.ForeignWriter || b.store.Tuning().Flush != store.FlushSync)
			if !b.opts.Store.ReadOnly && (r.Lost > 0 || mayHaveLostUnflushed) {
				err = errors.Join(err, replica.NoteCrash(b.opts.FS, b.opts.Dir))
			}
			err = errors.Join(err, b.store.Close(), b.peers.Close())
		}
	}()
	crashedAt := b.earlierCrash()
	if err := b.access.Prepare(); err != nil {
		return err
	}
	if err := b.openTables(); err != nil {
		return err
	}
	b.roles = new(roles.Roles)
	replicas, err := b.openReplica(b.roles) // a failure from here on has to call closeReplica
	if err != nil {
		return err
	}
	b.clients = b.newRegistry()
	checker := remotingapi.Checker{BrokerName: b.config().BrokerName, Clients: b.clients, Access: b.access}
	b.ops = ops.New(ops.Env{
		Store: b.store, StoreHost: b.storeHost, IsBatchTopic: b.hooks.isBatchTopic, Replicas: replicas, VerifyPositions: b.access != nil, Memory: b.opts.Memory,
		Topics: b.topics, Groups: b.groups, Offsets: b.offsets, Filters: b.filters, Static: b.static, Modes: b.modes, Versions: b.versions, Clients: b.clients,
		Settings: b.values.Load, Now: b.now, Log: b.log, Observer: b.counters, Register: b.registrar.AwaitTopic, BeginChange: b.replica.BeginChange,
		Archive: archive, HasReplicas: b.hasReplicas, Replicated: b.replica.Replicated, Slaves: b.replica.Slaves, SiteState: b.replica.SiteState,
		ChangesReplicated: b.replica.ChangesReplicated, MarkChanges: b.replica.MarkChanges, CrashedAt: crashedAt,
		Forks: b.replica.Forks, EarlyStart: b.replica.EarlyStart, EndEarlyStart: b.replica.EndEarlyStart,
		Holds: b.holdSources(), PermissionChanged: b.registrar.BrokerChanged, Withdraw: b.registrar.Withdraw,
		OtherBrokers: roles.OtherBrokers{Registrar: &b.registrar, Invoke: call.Via(b.peers)},
		FindProducer: checker.FindProducer, FindProducerOfUser: checker.FindProducerOfUser, FindSender: checker.FindSender,
	})
	b.hooks.ops.Store(b.ops)
	if late := settings.SyncFromLastFile.Of(b.values.Load()); late || b.inGroup {
		b.ops.Lifetime().AssumeLeftOut(late)
	}
	b.roles.Env = roles.Env{
		Ops: b.ops, Archive: b.ops.Archive(), DeadLetters: b.ops.DeadLetters(), Lifetime: b.ops.Lifetime(), Lookup: b.ops.Lookup(), Positions: b.ops.Offsets(),
		Publisher: b.ops.Publisher(), Retries: b.ops.Retries(), Subscriptions: b.ops.Subscriptions(), Transactions: b.ops.Transactions(), Undo: b.ops.Undo(), StoreHost: b.ops.StoreHost(),
		Store: b.store, Topics: b.topics, Groups: b.groups, Offsets: b.offsets, Modes: b.modes, Versions: b.versions, Static: b.static,
		Registrar: &b.registrar, Role: b.replica.Role, InGroup: b.inGroup, MayFollow: b.config().mayFollow(), Log: b.log,
		Controlled: b.config().EnableControllerMode,
		Access:     b.access, Clients: b.clients, Paused: b.replica.Paused, IsInSync: b.replica.IsInSync, Forward: b.forwarder.Once,
		IsNew: b.replica.IsNew, ChangedSettings: b.changedSettings, InheritSettings: b.inheritSettings,
	}
	b.access.SetGroup(b.roles)
	if err = b.takeRole(ctx); err != nil {
		b.clients.Close()
		return errors.Join(err, b.closeReplica(ctx))
	}
	b.ops.LogUnreadAtStart()
	b.explainFlushMode()
	b.keeper.Prune()
	return nil
}

// closeOpened closes what open has made, for a broker that has not served.
func (b *Broker) closeOpened(ctx context.Context) error {
	b.clients.Close()
	return errors.Join(b.closeReplica(ctx), b.store.Close())
}

// holdSources returns the parts outside the operations that need the log beyond its age.
func (b *Broker) holdSources() (sources []lifetime.Source) {
	if b.backup != nil {
		sources = append(sources, b.backup.Holds)
	}
	if own := b.opts.Store.Limits; own != nil { // the broker knows what was consumed, so they can only keep more
		sources = append(sources, lifetime.SourceOf(lifetime.Program, func() message.PhysicalOffset { return own().Needed }))
	}
	if own := b.opts.Store.KeepFrom; own != nil {
		sources = append(sources, lifetime.SourceOf(lifetime.Program, own))
	}
	if cfg := b.values.Load(); settings.ControllerMode.Of(cfg) && settings.BrokerSite.Of(cfg) != "" {
		sources = append(sources, b.promotionHolds)
	}
	return sources
}

// promotionHolds keeps the whole log of a site that may have been replaced. It may be away for longer than its log lasts.
func (b *Broker) promotionHolds() []lifetime.Hold {
	if role := b.replica.Role(); !role.Master && !role.Slave || b.agent.MayBeOfLostSite() { // there is an agent before there is a role
		return []lifetime.Hold{{Kind: lifetime.Promotion, From: lifetime.Unknown}}
	}
	return nil
}

func (b *Broker) openStore(ctx context.Context) (err error) {
	so := b.opts.Store
	so.StoreHost, so.FS, so.Logger = b.storeHost, b.opts.FS, b.log
	so.Timers = true // Config.NoTimers only rejects new ones
	so.AwaitDescriptors = true
	so.Reserved = cmp.Or(so.Reserved, settings.DefaultRetention)
	so.AwaitRebuild = !b.opts.hasRebuiltQueues
	if so.Now == nil {
		so.Now = b.opts.Now
	}
	b.hooks.install(&so, b.counters)
	if err := b.admitUnserved(); err != nil {
		return err
	}
	b.inGroup = b.config().BrokerRole != "" || b.config().mayFollow() || replica.HadReplicas(b.opts.FS, b.opts.Dir)
	so.Follower = b.inGroup
	if b.inGroup && so.RestoreFrom == nil {
		so.RestoreFrom = replica.SourcesAtStartup(b.peerEnv())
	}
	so.Events.Damage, so.Events.DelayedLost = b.noteCorruption, b.noteLostDelayed
	if b.store, err = store.Open(ctx, b.opts.Dir, &so); err != nil {
		return err
	}
	// A replica fetches the end of its log from the others.
	if r := b.store.Recovery(); r.Lost > 0 && !b.inGroup {
		b.rememberCorruption(fmt.Errorf("the commit log has lost %d bytes of acknowledged messages at its end, from position %d on", r.Lost, r.EndOffset))
	}
	return nil
}

// noteLostDelayed is the store's Events.DelayedLost.
func (b *Broker) noteLostDelayed(count int64) {
	b.counters.LostDelayed.Note(base.Incident{Count: count, At: b.now()})
	if own := b.opts.Store.Events.DelayedLost; own != nil {
		own(count)
	}
}

// noteCorruption is the store's Events.Damage.
func (b *Broker) noteCorruption(err error) {
	b.rememberCorruption(err)
	if own := b.opts.Store.Events.Damage; own != nil {
		own(err)
	}
}

// rememberCorruption keeps a finding of the store for the doctor.
func (b *Broker) rememberCorruption(err error) {
	b.counters.Corruption.Note(base.Incident{Group: b.opts.Dir, Count: 1, At: b.now(), Error: err.Error()})
}

// earlierCrash returns ops.Env.CrashedAt. Call it before anything saves consumer offsets.
func (b *Broker) earlierCrash() *message.PhysicalOffset {
	if end, ok := checkpoint.ReadRecoveredEnd(b.opts.FS, b.opts.Dir, nil); ok && !end.IsClean && end.HasSameOffsets(b.opts.FS, b.opts.Dir) {
		return &end.At
	}
	return nil
}

func (b *Broker) openTables() (err error) {
	dir := filepath.Join(b.opts.Dir, "config")
	if b.topics, err = metadata.OpenTopics(b.opts.FS, dir, b.topicDefaults(), b.log); err != nil {
		return err
	}
	if b.groups, err = metadata.OpenGroups(b.opts.FS, dir, b.log); err != nil {
		return err
	}
	openOffsets := metadata.OpenOffsets
	if b.opts.Store.LightQueues {
		b.topics.ServeLight()
		b.groups.ServeLight()
		openOffsets = metadata.OpenLightOffsets
	}
	b.hooks.topics.Store(b.topics)
	close(b.hooks.hasTopics)
	if b.offsets, err = openOffsets(b.opts.FS, dir, b.log); err != nil {
		return err
	}
	if b.filters, err = metadata.OpenFilters(b.opts.FS, dir, b.log); err != nil {
		return err
	}
	b.modes, b.versions = metadata.OpenModes(b.opts.FS, dir, b.log), metadata.OpenVersions(b.opts.FS, dir, b.log)
	b.static, err = statictopic.Open(b.opts.FS, dir, b.log)
	return err
}

func (b *Broker) topicDefaults() metadata.Defaults {
	cfg := b.config()
	d := metadata.Defaults{
		ClusterName: cfg.ClusterName, BrokerName: cfg.BrokerName,
		AutoCreateTopic: cfg.AutoCreateTopic, DefaultTopicQueueNums: cfg.DefaultTopicQueueNums,
		ClusterTopic: cfg.ClusterTopic, BrokerTopic: cfg.BrokerTopic,
		HonoursReserveTime: func(t *remoting.TopicConfig) bool { return lifetime.PolicyOf(t, b.store.Tuning().Reserved).Own > 0 },
	}
	if cfg.TraceTopic {
		d.TraceTopic = cfg.TraceTopicName
	}
	return d
}

// newRegistry makes the registry of connected clients.
func (b *Broker) newRegistry() *membership.Registry {
	return membership.New(membership.Options{
		Notify: remotingapi.NotifyConsumer,
		NotifyEnabled: func(group string) bool {
			g, ok := b.groups.Get(group)
			return !ok || g.NotifyConsumerIDsChanged
		},
		OnChange: func(c membership.Change) {
			if c.Role == membership.Consumer && c.Kind == membership.Gone {
				b.filters.Unregister(c.Group)
			}
		},
		Logger: b.log, Quota: b.opts.Memory.Quota(),
	})
}
