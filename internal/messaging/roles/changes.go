package roles

import (
	"context"
	"encoding/json"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	storeremovals "github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// maxAdded is the largest number of new topics that a response lists one by one.
const maxAdded = 10_000

// A ChangesRequest is the body of GANTRY_GET_TABLE_CHANGES.
type ChangesRequest struct {
	// OfMaster makes a broker refuse unless it is the master.
	OfMaster bool `json:"ofMaster,omitempty"`
	// Topics is the count of an earlier response. It asks for the topics created since.
	Topics uint64 `json:"topics,omitempty"`
	// Removals asks for the removed topics.
	Removals bool `json:"removals,omitempty"`
	// RemovalsFrom makes that one page of them. Earlier releases respond with all.
	RemovalsFrom *Removal `json:"removalsFrom,omitempty"`
	// Formers asks, with Removals, for the former ends of removed topics, unless it is the FormerChanges of the response.
	Formers *uint64 `json:"formers,omitempty"`
	// PurgesFrom asks for a page of the purged topics.
	PurgesFrom *Removal `json:"purgesFrom,omitempty"`
	// Challenge asks for the users; see access.Control.SealUsers.
	Challenge string `json:"challenge,omitempty"`
	// Offsets asks for a part of the consumer offsets; see metadata.Offsets.Part.
	Offsets *int `json:"offsets,omitempty"`
	// OffsetsSince is the OffsetChanges of an earlier response. It asks for the offsets changed since.
	OffsetsSince uint64 `json:"offsetsSince,omitempty"`
	// Versions asks for the versions of subscriptions, unless it is the VersionChanges of the response.
	Versions *uint64 `json:"versions,omitempty"`
	// Archive asks for the archive's ledger, unless that has this digest.
	Archive string `json:"archive,omitempty"`
	// Slave names the slave that asks, and LogStart is where its log begins.
	Slave    string                 `json:"slave,omitempty"`
	LogStart message.PhysicalOffset `json:"logStart,omitempty"`
	// FirstOffsets says where that log begins in the queues whose archives lack messages.
	FirstOffsets archived.FirstOffsets `json:"firstOffsets,omitempty"`
	// CopyTimers is a part of a slave's log that only pending timers keep. The master copies them
	// forward, also if its own disk and fileReservedTime do not call for that yet.
	CopyTimers *LogRange `json:"copyTimers,omitempty"`
	// AdoptTimers are timers of a slave that lie before the master's log. Only an administrator may send them.
	AdoptTimers *store.StrandedTimers `json:"adoptTimers,omitempty"`
	// LeftOut asks about the part of the log before a member's own; see lifetime.Keeper.DescribeLeftOut.
	LeftOut *LogRange `json:"leftOut,omitempty"`
	// Waiting asks for Changes.WaitingFrom.
	Waiting bool `json:"waiting,omitempty"`
}

// A LogRange is a part of the commit log.
type LogRange = base.Range[message.PhysicalOffset]

// Changes says which tables of a broker have changed, and carries the state for which
// RocketMQ has no request.
type Changes struct {
	// These count the changes of each table since the broker started, from 1, so that 0 is
	// no count.
	Topics         uint64 `json:"topics"`
	Groups         uint64 `json:"groups"`
	Static         int64  `json:"static"`
	OffsetChanges  uint64 `json:"offsetChanges,omitempty"`
	VersionChanges uint64 `json:"versionChanges,omitempty"`
	// Added is a remoting.TopicConfigTable. It is missing if topics were not only created.
	Added json.RawMessage `json:"added,omitempty"`

	Resets   metadata.OffsetTable              `json:"resets,omitempty"`
	Removals map[string]message.PhysicalOffset `json:"removals,omitempty"`
	Users    []byte                            `json:"users,omitempty"`
	Versions metadata.VersionTable             `json:"versions,omitzero"`
	// FormerChanges counts as the others do, and is missing in the response of an earlier release.
	FormerChanges uint64                `json:"formerChanges,omitempty"`
	Formers       storeremovals.Formers `json:"formers,omitempty"`
	// NextRemoval begins the next page of Removals, if there is one.
	NextRemoval *Removal `json:"nextRemoval,omitempty"`
	// Purges is missing in the response of an earlier release, which tells it from an empty table.
	Purges    map[string]message.PhysicalOffset `json:"purges,omitzero"`
	NextPurge *Removal                          `json:"nextPurge,omitempty"`
	// KeepFrom is the master's lifetime.Keeper.KeepForSlaves.
	KeepFrom *message.PhysicalOffset `json:"keepFrom,omitempty"`
	// RetriesFrom is the master's lifetime.Keeper.RetriesForSlaves. Earlier releases do not send it.
	RetriesFrom *message.PhysicalOffset `json:"retriesFrom,omitempty"`
	// LogStart is where the master's log begins. It comes in the response to CopyTimers.
	LogStart message.PhysicalOffset `json:"logStart,omitempty"`
	// WaitingFrom is the master's lifetime.Keeper.WaitingFrom. Earlier releases send neither it nor LeftOut.
	WaitingFrom *message.PhysicalOffset `json:"waitingFrom,omitempty"`
	LeftOut     *lifetime.LeftOut       `json:"leftOut,omitempty"`
	// Restored comes with Removals from a broker that has the file statefile.Restored, and is its content.
	Restored []byte `json:"restored,omitempty"`
	// ArchiveDigest is that of the archive's ledger, and is missing in the response of an earlier
	// release. Archive is the ledger, if it differs from the one in the request.
	ArchiveDigest string          `json:"archiveDigest,omitempty"`
	Archive       json.RawMessage `json:"archive,omitempty"`
	// Handover comes with Removals from a master that has paused.
	Handover *membership.Handover `json:"handover,omitempty"`

	Offsets     metadata.OffsetTable `json:"offsets,omitempty"`
	NextOffsets int                  `json:"nextOffsets,omitempty"`
	// OnlyChanged says that Offsets has what OffsetsSince asked for.
	OnlyChanged bool `json:"onlyChanged,omitempty"`
}

// Changes responds to a ChangesRequest of another member.
func (r *Roles) Changes(ctx context.Context, caller access.Caller, req ChangesRequest) (c Changes, err error) {
	role := r.Role()
	if req.OfMaster && !role.Master {
		return c, replica.ErrNotMaster
	}
	c.Topics, c.Groups, c.Static = 1+r.Topics.Changes(), 1+r.Groups.Changes(), 1+r.Static.Changes()
	c.Resets = r.Offsets.PendingResets()
	if c.VersionChanges = 1 + r.Versions.Changes(); req.Versions != nil && *req.Versions != c.VersionChanges {
		c.Versions = r.Versions.Table()
	}
	if req.OfMaster {
		c.KeepFrom = r.Ops.Lifetime().KeepForSlaves()
		c.RetriesFrom = r.Ops.Lifetime().RetriesForSlaves()
		if t := req.CopyTimers; t != nil {
			r.Store.Replication().CopyTimers(t.From, t.To)
			c.LogStart, _ = r.Store.Range()
		}
	}
	if req.AdoptTimers != nil {
		if err := r.Store.Replication().AdoptTimers(ctx, *req.AdoptTimers); err != nil {
			return c, err
		}
	}
	if added, ok := r.Topics.AddedSince(req.Topics - 1); ok && req.Topics > 0 && len(added) <= maxAdded {
		table := remoting.TopicConfigTable{Topics: make(map[string]remoting.TopicConfig), DataVersion: r.Topics.Version()}
		for _, t := range added {
			table.Topics[t.TopicName] = *t
		}
		c.Topics, c.Added = req.Topics+uint64(len(added)), remoting.EncodeBody(&table)
	}
	if req.Removals {
		// The caller may have seen a table without a topic whose deletion is still running.
		// Without the removal, a promotion would create that topic again from its queues.
		r.Ops.AwaitChanges()
		c.Removals = r.Store.Replication().Removals()
		if req.RemovalsFrom != nil {
			c.Removals, c.NextRemoval = pageOfRemovals(c.Removals, *req.RemovalsFrom)
		}
		if formers, changes := r.Store.Replication().FormerEnds(); req.Formers != nil {
			if c.FormerChanges = 1 + changes; c.FormerChanges != *req.Formers {
				c.Formers = formers
			}
		}
		if c.Restored, err = r.restoredMark(); err != nil {
			return c, err
		}
		if r.Paused() {
			c.Handover = r.Clients.Handover()
		}
	}
	if req.Slave != "" && req.OfMaster {
		r.Ops.ArchiveLedger().NoteSlaveLog(req.Slave, req.LogStart, req.FirstOffsets)
	}
	if req.Waiting {
		c.WaitingFrom = new(r.Ops.Lifetime().WaitingFrom())
	}
	if part := req.LeftOut; part != nil {
		described, err := r.Ops.Lifetime().DescribeLeftOut(ctx, part.From, part.To)
		if err != nil {
			return c, err
		}
		c.LeftOut = &described
	}
	if req.Archive != "" {
		if c.Archive, c.ArchiveDigest = r.Ops.ArchiveLedger().Ledger(); c.ArchiveDigest == req.Archive {
			c.Archive = nil
		}
	}
	if req.PurgesFrom != nil {
		c.Purges, c.NextPurge = pageOfRemovals(r.Store.Replication().Purges(), *req.PurgesFrom)
	}
	c.OffsetChanges = 1 + r.Offsets.Changes()
	if req.OffsetsSince > 0 {
		c.Offsets, c.OnlyChanged = r.Offsets.ChangedSince(req.OffsetsSince - 1)
	}
	if req.Offsets != nil {
		c.Offsets, c.NextOffsets = r.Offsets.Part(*req.Offsets)
	}
	if req.Challenge != "" {
		c.Users, err = r.Access.SealUsers(caller, req.Challenge, role.Master)
	}
	return c, err
}

func askChanges(ctx context.Context, from replica.Peer, req ChangesRequest) (c Changes, err error) {
	err = from.AskJSON(ctx, remoting.ReqGetTableChanges, req, &c)
	return c, err
}
