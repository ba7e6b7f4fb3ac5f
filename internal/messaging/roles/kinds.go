package roles

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A kind is a sort of state that members copy with GANTRY_GET_TABLE_CHANGES. Each of its funcs may be nil.
type kind struct {
	files []*statefile.Row
	// withVersion says that only a new version of the tables brings changes. Other copies neither ask
	// for such a kind nor take it, and it is given after the administrator's running changes have ended.
	withVersion bool
	// ask adds to the request what the member that copies has, or wants.
	ask func(x *taking)
	// give adds to the response, and must go by the request, because tools send it too.
	give func(ctx context.Context, x *giving)
	// take uses the response. A failure does not keep the later kinds from being taken.
	take func(ctx context.Context, x *taking) error
	// save applies what names positions in the log, when the log has caught up.
	save func(ctx context.Context, m *exactMirror) error
}

// giving is one request at the member that responds.
type giving struct {
	*Roles
	caller   access.Caller
	isMaster bool
	req      ChangesRequest
	c        Changes
	err      error // fails the request
}

// taking is one request at the member that copies.
type taking struct {
	*exactMirror
	all bool // it copies a new version, and not only what clients change
	req ChangesRequest
	c   Changes
}

// maxAdded is the largest number of new topics that a response lists one by one.
const maxAdded = 10_000

// absencesInterval is how often a slave copies metadata.Absences.
const absencesInterval = 10 * time.Second

// kinds is in the order in which a member takes and saves them.
var kinds = []kind{{
	// Resets of offsets that no pull has taken.
	give: func(_ context.Context, x *giving) { x.c.Resets = x.Offsets.PendingResets() },
	take: func(_ context.Context, x *taking) error {
		x.resets = x.c.Resets
		return nil
	},
}, {
	// What the master keeps of the log, where the log of its slave begins, and how full its disk is.
	ask: func(x *taking) {
		x.req.Slave, x.req.Site = x.StoreHost.String(), x.Archive.Site()
		x.req.LogStart, x.req.LogEnd = x.Store.Range()
		x.req.SlaveID, x.req.Disk = x.Role().ID, new(x.Lifetime.Disk())
		x.req.FirstOffsets = x.Archive.FirstOffsets()
	},
	give: func(_ context.Context, x *giving) {
		if x.req.OfMaster {
			isInSync := x.req.Disk != nil && x.IsInSync(x.req.SlaveID, x.req.LogEnd)
			if x.req.Disk != nil {
				x.Lifetime.NoteSlaveDisk(x.req.Slave, *x.req.Disk, isInSync)
			}
			x.c.Kept = new(x.Lifetime.KeepForSlave(isInSync))
			if x.req.Disk != nil { // the request has the end of the slave's log
				x.c.Kept.Include(x.DeadLetters.OriginalsFor(x.req.LogEnd))
			}
			x.c.KeepFrom = &x.c.Kept.Needed
			x.c.RetriesFrom = x.Lifetime.RetriesForSlaves()
		}
		if x.req.OfMaster && x.req.Slave != "" {
			x.Archive.NoteSlaveLog(x.req.Slave, x.req.Site, x.req.LogStart, x.req.FirstOffsets)
		}
	},
	take: func(_ context.Context, x *taking) error {
		if x.ofMaster {
			x.Lifetime.KeepForMaster(x.c.Kept, x.c.KeepFrom)
			x.Lifetime.KeepRetriesForMaster(x.c.RetriesFrom)
		}
		return nil
	},
}, {
	// For how long groups have not read their topics, and whether applications have read them last.
	ask: func(x *taking) { x.req.Absences = time.Since(x.absencesAt) >= absencesInterval },
	give: func(_ context.Context, x *giving) {
		if x.req.Absences {
			x.c.Absences, x.c.ReadByApplications = x.Offsets.Absences(), x.Offsets.ReadByApplications()
		}
	},
	take: func(_ context.Context, x *taking) error {
		if x.c.Absences != nil {
			x.Offsets.SetAbsences(x.c.Absences)
			x.Offsets.SetReadByApplications(x.c.ReadByApplications)
			x.absencesAt = time.Now()
		}
		return nil
	},
}, {
	// The consumers and queue locks of a master that has paused.
	withVersion: true,
	give: func(_ context.Context, x *giving) {
		if x.req.Removals && x.Paused() {
			x.c.Handover = x.Clients.Handover()
		}
	},
	take: func(_ context.Context, x *taking) error {
		if x.c.Handover != nil {
			x.handover, x.handedAt = x.c.Handover, time.Now()
		}
		return nil
	},
}, {
	// Timers that keep a slave from deleting a part of its log.
	ask: func(x *taking) {
		if from, to, ok := x.Store.Replication().TakeTimersToCopy(); ok {
			x.req.CopyTimers = &LogRange{From: from, To: to}
		}
	},
	give: func(ctx context.Context, x *giving) {
		if t := x.req.CopyTimers; t != nil && x.req.OfMaster {
			x.Store.Replication().CopyTimers(t.From, t.To)
			x.c.LogStart, _ = x.Store.Range()
		}
		if x.req.AdoptTimers != nil {
			x.err = x.Store.Replication().AdoptTimers(ctx, *x.req.AdoptTimers)
		}
	},
	take: func(ctx context.Context, x *taking) error {
		if x.req.CopyTimers != nil {
			x.Store.Replication().NoteLeaderStart(x.c.LogStart)
		}
		if x.ofMaster && !x.all {
			x.offerStrandedTimers(ctx)
		}
		return nil
	},
}, {
	files: []*statefile.Row{statefile.LeftOut},
	ask: func(x *taking) {
		part := x.Lifetime.LeftOut()
		isDue := x.ofMaster && !x.all && time.Since(x.leftOutAt) >= leftOutInterval
		if part != nil && isDue {
			x.req.LeftOut, x.leftOutAt = &LogRange{From: part.From, To: part.To}, time.Now()
			if !x.describes && part.Queues == nil {
				x.req.LeftOut.From = lifetime.Unknown
			}
		}
	},
	give: func(ctx context.Context, x *giving) {
		if x.req.Waiting {
			x.c.WaitingFrom = new(x.Lifetime.WaitingFrom())
		}
		if part := x.req.LeftOut; part != nil {
			x.c.LeftOut = new(lifetime.LeftOut)
			*x.c.LeftOut, x.err = x.Lifetime.DescribeLeftOut(ctx, part.From, part.To)
		}
	},
	take: func(_ context.Context, x *taking) error {
		if x.c.LeftOut == nil {
			return nil
		}
		x.describes = true
		return x.Lifetime.UpdateLeftOut(*x.c.LeftOut)
	},
}, {
	// Removed topics, and the former ends of their queues.
	files: []*statefile.Row{statefile.Removals}, withVersion: true,
	ask: func(x *taking) { x.req.Removals, x.req.Formers = true, new(x.theirs.FormerChanges) },
	give: func(_ context.Context, x *giving) {
		if !x.req.Removals {
			return
		}
		all := x.Store.Replication().Removals()
		x.c.Removals = all
		if x.req.RemovalsFrom != nil {
			x.c.Removals, x.c.NextRemoval = pageOfRemovals(x.c.Removals, *x.req.RemovalsFrom)
		}
		for topic := range x.Undo.Restored() { // the caller asks only for later removals than it has
			if x.c.Removals == nil {
				x.c.Removals = make(removals)
			}
			x.c.Removals[topic] = all[topic]
		}
		if formers, changes := x.Store.Replication().FormerEnds(); x.req.Formers != nil {
			if x.c.FormerChanges = 1 + changes; x.c.FormerChanges != *x.req.Formers {
				x.c.Formers = formers
			}
		}
	},
	take: func(_ context.Context, x *taking) error {
		x.removals = x.c.Removals
		if x.c.FormerChanges != x.theirs.FormerChanges {
			x.formers, x.theirs.FormerChanges = x.c.Formers, x.c.FormerChanges
		}
		return nil
	},
	save: func(ctx context.Context, m *exactMirror) error {
		if m.theirs.FormerChanges == 0 { // no version was copied yet
			return m.Ops.AddRemovals(ctx, m.removals)
		}
		return errors.Join(m.Ops.AddRemovals(ctx, m.removals), m.Store.Replication().SetFormerEnds(m.formers))
	},
}, {
	files: []*statefile.Row{statefile.Purges}, withVersion: true,
	give: func(_ context.Context, x *giving) {
		if x.req.PurgesFrom != nil {
			x.c.Purges, x.c.NextPurge = pageOfRemovals(x.Store.Replication().Purges(), *x.req.PurgesFrom)
		}
	},
	take: func(ctx context.Context, x *taking) (err error) {
		x.purges, err = askPurges(ctx, x.source, x.ofMaster)
		return err
	},
	save: func(ctx context.Context, m *exactMirror) error {
		return m.Store.Replication().AddPurges(ctx, m.duePurges())
	},
}, {
	// What a restore needs, and which removals and purges one has moved back.
	files: []*statefile.Row{statefile.Undo}, withVersion: true,
	ask: func(x *taking) { _, x.req.Undo = x.Undo.Records() },
	give: func(_ context.Context, x *giving) {
		if x.req.Undo == "" {
			return
		}
		if x.c.Undo, x.c.UndoDigest = x.Undo.Records(); x.c.UndoDigest == x.req.Undo {
			x.c.Undo = nil
		}
		if len(x.Undo.Restored()) > 0 {
			x.c.LogStart, _ = x.Store.Range()
		}
	},
	take: func(_ context.Context, x *taking) error {
		x.knowsRestores, x.logStart = true, x.c.LogStart
		return x.Undo.Take(x.c.Undo)
	},
	save: func(ctx context.Context, m *exactMirror) error { return m.repeatRestores(ctx) },
}, {
	files: []*statefile.Row{statefile.Users, statefile.Policies, statefile.UsersOrigin}, withVersion: true,
	ask: func(x *taking) { x.req.Challenge = x.Access.Challenge() },
	give: func(_ context.Context, x *giving) {
		if x.req.Challenge != "" {
			x.c.Users, x.err = x.Access.SealUsers(x.caller, x.req.Challenge, x.isMaster)
		}
	},
	take: func(ctx context.Context, x *taking) error { return x.copyUsers(x.c.Users, x.req.Challenge) },
}, {
	files: []*statefile.Row{statefile.Archive}, withVersion: true,
	ask: func(x *taking) { _, x.req.Archive = x.Archive.Ledger() },
	give: func(_ context.Context, x *giving) {
		if x.req.Archive != "" {
			if x.c.Archive, x.c.ArchiveDigest = x.Archive.Ledger(); x.c.ArchiveDigest == x.req.Archive {
				x.c.Archive = nil
			}
		}
	},
	take: func(_ context.Context, x *taking) error { return x.Archive.TakeLedger(x.c.Archive) },
	save: func(_ context.Context, m *exactMirror) error { return m.Archive.ContinueUndone() },
}, {
	files: []*statefile.Row{statefile.Restored}, withVersion: true,
	give: func(_ context.Context, x *giving) {
		if x.req.Removals {
			x.c.Restored, x.err = x.restoredMark()
		}
	},
	take: func(_ context.Context, x *taking) error {
		if x.ofMaster {
			return x.copyRestoredMark(x.c.Restored)
		}
		return x.regainRestoredMark(x.c.Restored)
	},
}, {
	// Only a new replica takes the changes of settings. Afterwards it has its own.
	withVersion: true,
	ask:         func(x *taking) { x.req.Settings = x.IsNew != nil && x.IsNew() },
	give: func(_ context.Context, x *giving) {
		if x.req.Settings && x.ChangedSettings != nil {
			x.c.Settings = x.ChangedSettings()
		}
	},
	take: func(ctx context.Context, x *taking) error {
		if !x.req.Settings || x.c.Settings == nil {
			return nil
		}
		return x.InheritSettings(ctx, x.c.Settings)
	},
}, {
	files: []*statefile.Row{statefile.Topics, statefile.StaticTopics},
	ask:   func(x *taking) { x.req.Topics = x.theirs.Topics },
	give: func(_ context.Context, x *giving) {
		x.c.Topics, x.c.Static = 1+x.Topics.Changes(), 1+x.Static.Changes()
		added, onlyAdded := x.Topics.AddedSince(x.req.Topics - 1)
		callerHasTable := x.req.Topics > 0
		if callerHasTable && onlyAdded && len(added) <= maxAdded {
			table := remoting.TopicConfigTable{Topics: make(map[string]remoting.TopicConfig), DataVersion: x.Topics.Version()}
			for _, t := range added {
				table.Topics[t.TopicName] = *t
			}
			x.c.Topics, x.c.Added = x.req.Topics+uint64(len(added)), remoting.EncodeBody(&table)
		}
	},
	take: func(ctx context.Context, x *taking) error { return x.copyTopics(ctx, x.c) },
}, {
	// Subscriptions are taken only together with their groups.
	files: []*statefile.Row{statefile.Groups, statefile.Subscriptions},
	ask:   func(x *taking) { x.req.Groups, x.req.Versions = x.theirs.Groups, new(x.theirs.VersionChanges) },
	give: func(_ context.Context, x *giving) {
		x.c.Groups, x.c.VersionChanges = 1+x.Groups.Changes(), 1+x.Versions.Changes()
		if x.req.Groups > 0 && x.req.Groups != x.c.Groups {
			delta, changes := x.Groups.ChangedSince(x.req.Groups - 1)
			x.c.Groups, x.c.ChangedGroups = 1+changes, delta
		}
		if x.req.Versions != nil && *x.req.Versions != x.c.VersionChanges {
			x.c.Versions = x.Versions.Table()
		}
	},
	take: func(ctx context.Context, x *taking) error {
		if err := x.copyGroups(ctx, x.c); err != nil {
			return err
		}
		x.theirs.VersionChanges = x.c.VersionChanges
		return x.Subscriptions.Take(x.c.Versions, x.ofMaster)
	},
}, {
	files: []*statefile.Row{statefile.Modes},
	take:  func(ctx context.Context, x *taking) error { return x.copyModes(ctx, x.source) },
}, {
	// FetchProgress takes the offsets, because they must wait for the log.
	files: []*statefile.Row{statefile.Offsets, statefile.LightOffsets, statefile.DelayOffsets},
	give: func(_ context.Context, x *giving) {
		x.c.OffsetChanges = 1 + x.Offsets.Changes()
		if x.req.OffsetsSince > 0 {
			x.c.Offsets, x.c.OnlyChanged = x.Offsets.ChangedSince(x.req.OffsetsSince - 1)
		}
		if x.req.Offsets != nil {
			x.c.Offsets, x.c.NextOffsets = x.Offsets.Part(*x.req.Offsets)
		}
	},
}}

// Changes responds to a ChangesRequest of another member.
func (r *Roles) Changes(ctx context.Context, caller access.Caller, req ChangesRequest) (Changes, error) {
	x := &giving{Roles: r, caller: caller, isMaster: r.Role().Master, req: req}
	if req.OfMaster && !x.isMaster {
		return Changes{}, replica.ErrNotMaster
	}
	for _, withVersion := range []bool{false, true} {
		if withVersion && req.Removals {
			// The caller may have seen a table without a topic whose deletion is still running.
			// Without the removal, a promotion would create that topic again from its queues.
			r.Publisher.AwaitChanges()
		}
		for _, k := range kinds {
			if k.give != nil && k.withVersion == withVersion && x.err == nil {
				k.give(ctx, x)
			}
		}
	}
	return x.c, x.err
}

// copy takes over topics, groups, modes and subscriptions, and with all every kind.
func (m *exactMirror) copy(ctx context.Context, all bool) (err error) {
	x := &taking{exactMirror: m, all: all, req: ChangesRequest{OfMaster: m.ofMaster}}
	isCopied := func(k kind) bool { return all || !k.withVersion }
	for _, k := range kinds {
		if k.ask != nil && isCopied(k) {
			k.ask(x)
		}
	}
	if x.c, err = askWithRemovals(ctx, m.source, x.req, m.removals); err != nil {
		return err
	}
	for _, k := range kinds {
		if k.take != nil && isCopied(k) {
			err = errors.Join(err, k.take(ctx, x))
		}
	}
	return err
}

func (m *exactMirror) Save(ctx context.Context) (complete bool, err error) {
	for _, k := range kinds {
		if k.save != nil {
			err = errors.Join(err, k.save(ctx, m))
		}
	}
	if err != nil {
		return false, err
	}
	first, _ := m.Store.Range()
	maps.DeleteFunc(m.removals, func(_ string, at message.PhysicalOffset) bool { return at <= first })
	return m.progress, m.Offsets.Save()
}
