package roles

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	storeremovals "github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// A ChangesRequest is the body of GANTRY_GET_TABLE_CHANGES.
type ChangesRequest struct {
	// OfMaster makes a broker reject unless it is the master.
	OfMaster bool `json:"ofMaster,omitempty"`
	// Topics is the count of an earlier response. It asks for the topics created since.
	Topics uint64 `json:"topics,omitempty"`
	// Groups is the count of an earlier response. It asks for the groups that have changed since.
	Groups uint64 `json:"groups,omitempty"`
	// Removals asks for the removed topics.
	Removals bool `json:"removals,omitempty"`
	// RemovalsFrom makes that one page of them.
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
	// Undo asks for the records of undo.Keeper, unless those have this digest.
	Undo string `json:"undo,omitempty"`
	// Slave names the slave that asks, and LogStart is where its log begins.
	Slave    string                 `json:"slave,omitempty"`
	LogStart message.PhysicalOffset `json:"logStart,omitempty"`
	// FirstOffsets says where that log begins in the queues whose archives lack messages.
	FirstOffsets archived.FirstOffsets `json:"firstOffsets,omitempty"`
	// Disk says how short of space the slave is. SlaveID and LogEnd tell the master whether it is in sync.
	Disk    *lifetime.SlaveDisk    `json:"disk,omitempty"`
	SlaveID int64                  `json:"slaveId,omitempty"`
	LogEnd  message.PhysicalOffset `json:"logEnd,omitempty"`
	// Absences asks for Changes.Absences and Changes.ReadByApplications.
	Absences bool `json:"absences,omitempty"`
	// Site is the siteName of the slave that asks.
	Site string `json:"site,omitempty"`
	// CopyTimers is a part of a slave's log that only pending timers keep. The master copies them
	// forward, also if its own disk and fileReservedTime do not call for that yet.
	CopyTimers *LogRange `json:"copyTimers,omitempty"`
	// AdoptTimers are timers of a slave that lie before the master's log. Only an administrator may send them.
	AdoptTimers *store.StrandedTimers `json:"adoptTimers,omitempty"`
	// LeftOut asks about the part of the log before a member's own; see lifetime.Keeper.DescribeLeftOut.
	LeftOut *LogRange `json:"leftOut,omitempty"`
	// Waiting asks for Changes.WaitingFrom.
	Waiting bool `json:"waiting,omitempty"`
	// Settings asks for Changes.Settings.
	Settings bool `json:"settings,omitempty"`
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
	// ChangedGroups is missing if the whole table of groups has to be copied.
	ChangedGroups *metadata.GroupsDelta `json:"changedGroups,omitempty"`

	Resets   metadata.OffsetTable              `json:"resets,omitempty"`
	Removals map[string]message.PhysicalOffset `json:"removals,omitempty"`
	Users    []byte                            `json:"users,omitempty"`
	Versions metadata.VersionTable             `json:"versions,omitzero"`
	// FormerChanges counts as the others do.
	FormerChanges uint64                `json:"formerChanges,omitempty"`
	Formers       storeremovals.Formers `json:"formers,omitempty"`
	// NextRemoval begins the next page of Removals, if there is one.
	NextRemoval *Removal `json:"nextRemoval,omitempty"`
	// Purges is in the response to PurgesFrom even if it is empty.
	Purges    map[string]message.PhysicalOffset `json:"purges,omitzero"`
	NextPurge *Removal                          `json:"nextPurge,omitempty"`
	// Kept is the master's lifetime.Keeper.KeepForSlave. KeepFrom is its Needed, for a slave that knows no more.
	Kept     *lifetime.Kept          `json:"kept,omitempty"`
	KeepFrom *message.PhysicalOffset `json:"keepFrom,omitempty"`
	// Absences is in the response to a request for them even if it is empty.
	Absences metadata.Absences `json:"absences,omitzero"`
	// ReadByApplications comes with Absences.
	ReadByApplications []string `json:"readByApplications,omitempty"`
	// RetriesFrom is the master's lifetime.Keeper.RetriesForSlaves.
	RetriesFrom *message.PhysicalOffset `json:"retriesFrom,omitempty"`
	// LogStart is where the master's log begins. It comes in the response to CopyTimers, and to Undo once a topic was restored.
	LogStart message.PhysicalOffset `json:"logStart,omitempty"`
	// WaitingFrom is the master's lifetime.Keeper.WaitingFrom.
	WaitingFrom *message.PhysicalOffset `json:"waitingFrom,omitempty"`
	LeftOut     *lifetime.LeftOut       `json:"leftOut,omitempty"`
	// Restored comes with Removals from a broker that has the file statefile.Restored, and is its content.
	Restored []byte `json:"restored,omitempty"`
	// ArchiveDigest is that of the archive's ledger. Archive is the ledger, if it differs from the one in the request.
	ArchiveDigest string          `json:"archiveDigest,omitempty"`
	Archive       json.RawMessage `json:"archive,omitempty"`
	// UndoDigest and Undo are the same for the records of undo.Keeper.
	UndoDigest string          `json:"undoDigest,omitempty"`
	Undo       json.RawMessage `json:"undo,omitempty"`
	// Settings are those that were changed at run time; see settings.Keeper.StoredChanges.
	Settings json.RawMessage `json:"settings,omitempty"`
	// Handover comes with Removals from a master that has paused.
	Handover *membership.Handover `json:"handover,omitempty"`

	Offsets     metadata.OffsetTable `json:"offsets,omitempty"`
	NextOffsets int                  `json:"nextOffsets,omitempty"`
	// OnlyChanged says that Offsets has what OffsetsSince asked for.
	OnlyChanged bool `json:"onlyChanged,omitempty"`
}

// askChanges rejects a response that ignores what the request asks for. Taking the missing purges or
// records for empty ones would bring back messages that an operator has erased.
func askChanges(ctx context.Context, from replica.Peer, req ChangesRequest) (c Changes, err error) {
	if err := from.AskOwn(ctx, ownreq.GetTableChanges.Row, req, &c); err != nil {
		return c, err
	}
	lacksUndo := req.Undo != "" && c.UndoDigest == ""
	lacksPurges := req.PurgesFrom != nil && c.Purges == nil
	if lacksUndo || lacksPurges {
		return Changes{}, fmt.Errorf("the broker at %s does not tell its purges and restores; upgrade it", from.Addr)
	}
	return c, nil
}
