package ownfield

import "time"

// WantsOwn is a field by which a request asks for the additions below. Without it the response is
// RocketMQ's, so that its tools print what they always have. Java's brokers ignore the field.
const WantsOwn = "gantryAdditions"

// SubscriptionsDiffer is a field, true or false, that only Gantry adds to the response to 203
// GET_CONSUMER_CONNECTION_LIST. It says whether the members' heartbeats select different messages.
const SubscriptionsDiffer = "gantrySubscriptionsDiffer"

// PoppedTopics is a field that only Gantry adds to the response to 203. It has the topics that the
// group pops at present, separated by spaces, and is left out if there are none.
const PoppedTopics = "gantryPoppedTopics"

// HasGroup is a field, true or false, that only Gantry adds to the response to 208 GET_CONSUME_STATS.
// With WantsOwn, that response and the one to 317 also have the topics that a group subscribes to
// but has no offset in, and the response to 202 GET_TOPIC_STATS_INFO has the queues beyond the
// topic's numbers that still have messages.
const HasGroup = "gantryHasGroup"

// KeepsSendOrder is a field that only Gantry adds to the response to 351 GET_TOPIC_CONFIG with WantsOwn. It is
// true if the broker stores one connection's sends to the topic in their order, and lets none wait for a limit.
const KeepsSendOrder = "gantryKeepsSendOrder"

// IsMachine is a field of a response; see machinewire.Mark.
const IsMachine = "gantryIsMachine"

// RecordAt is a field of GANTRY_CONTROLLER_RAFT with the sender's host, if the sender has the record of its cluster.
const RecordAt = "gantryRecordAt"

// DrainingSince is an entry, in ms since 1970, that the table of 28 GET_BROKER_RUNTIME_INFO has while
// the broker drains, also without WantsOwn.
const DrainingSince = "gantryDrainingSince"

// Standing is another such entry, a sitewire.Standing as JSON, of a broker whose group has sites.
// The request must have WantsOwn or Release.
const Standing = "gantryStanding"

// SlowSync is the time of a sync from which the start and the doctor explain it. A sender that waits for
// each response then gets at most a thousand a second, and spends most of its time on the disk.
const SlowSync = time.Millisecond

// Entries that only Gantry has in the table of 28 GET_BROKER_RUNTIME_INFO.
const (
	OpenPorts          = "gantryOpenPorts"          // listeners without access control beyond loopback, separated by spaces
	ReplicationStopped = "gantryReplicationStopped" // true if a slave has no master, or a master lacks a slave
	OneCopy            = "gantryOneCopy"            // "true" while a former standalone broker acknowledges alone; otherwise left out
	DiskBytes          = "gantryDiskBytes"          // of which commitLogDiskRatio is the used share
	DiskRoom           = "gantryDiskRoom"           // bytes until sends are rejected; only a broker that keeps what groups need tells it
	Relayed            = "gantryRelayed_"           // followed by the address of a relay; the connections that come through it
	RelayedUnnamed     = "gantryRelayedUnnamed_"    // likewise; those for which access control lacks the client's address
	CertificateExpiry  = "gantryCertificateExpiry_" // followed by the name of a file; ms since 1970
	Clock              = "gantryClock"              // ms since 1970
	StoreTimesAhead    = "gantryStoreTimesAhead"    // of that clock, in ms
	Syncs              = "gantrySyncs"              // of the commit log, since the start
	SyncTime           = "gantrySyncTime"           // of those syncs together, in µs
	BackupAge          = "gantryBackupAge"          // of the newest whole copy, in ms
	BackupError        = "gantryBackupError"        // of the last attempt to copy
	BackupDamaged      = "gantryBackupDamaged"      // objects that could not be repaired
	BackupDamage       = "gantryBackupDamage"       // describes one of them
	BackupHeld         = "gantryBackupHeld"         // "true" if a hold keeps old copies from being pruned
	ArchiveDispute     = "gantryArchiveDispute"     // who else uses the archive; left out if nobody does

	DroppedGroups = "gantryDroppedGroups" // offline groups whose last member has not unregistered, separated by spaces

	// LockingGroups has the groups that hold queue locks, separated by spaces. It is there also if it is empty.
	LockingGroups = "gantryLockingGroups"
	// These have the addresses, host:port, of the other servers in the broker's process. They are empty if it has none.
	OwnNameServer = "gantryOwnNameServer"
	OwnController = "gantryOwnController"
	OwnRelay      = "gantryOwnRelay"

	// AwaitsMaster is "true" while new groups start from an earlier offset, because a failover may have lost groups.
	AwaitsMaster = "gantryAwaitsMaster"

	// KeepsDeadLetters is "true" at a broker whose dead letters do not expire with the commit log.
	KeepsDeadLetters = "gantryKeepsDeadLetters"
	// IdleWithDeadLetters has the idle groups whose dead letters give way to a short disk, separated by spaces. It is left out if empty.
	IdleWithDeadLetters = "gantryIdleWithDeadLetters"

	Fullness = "gantryFullness" // a lifetime.Fullness as JSON, while a disk of the in-sync set is short of space

	Diverged = "gantryDiverged" // a sitewire.Diverged as JSON, if the broker has a siteName

	Holds = "gantryHolds" // a JSON array of lifetime.Hold; left out if empty
	// These are JSON arrays of base.Incident, and are left out if empty.
	ArchiveErased   = "gantryArchiveErased" // by another broker
	ArchiveFailures = "gantryArchiveFailures"
	ArchiveHoles    = "gantryArchiveHoles"
	DeletedTopics   = "gantryDeletedTopics" // see undo.Keeper.Incidents
	RestoredTopics  = "gantryRestoredTopics"
	LeftOut         = "gantryLeftOut" // see lifetime.Keeper.MissingTopics
	LostUnarchived  = "gantryLostUnarchived"
	ExpiredUnread   = "gantryExpiredUnread"
	CorruptData     = "gantryCorruptData"  // see stats.Counters.Corruption
	LostDelayed     = "gantryLostDelayed"  // see stats.Counters.LostDelayed
	MissingFiles    = "gantryMissingFiles" // see filewatch.Watcher.Findings
	// UnreadOfMissing is ExpiredUnread for groups that had only their offsets on the broker.
	UnreadOfMissing = "gantryUnreadOfMissingGroups"
	// UnreadOfIdle is ExpiredUnread for all idle groups together, by topic.
	UnreadOfIdle = "gantryUnreadOfIdleGroups"
	// These two are about groups with different subscriptions. A wait has the number of queues, and its beginning.
	SubscriptionSkips = "gantrySubscriptionSkips"
	SubscriptionWaits = "gantrySubscriptionWaits"
)

// Malformed has the requests that a server has lately rejected for their form, as malformed.Encode
// writes them. It is an entry in the table of 28, and a field of the response to 106
// GET_BROKER_CLUSTER_INFO.
const Malformed = "gantryMalformed"

// Refused has a server's series of rejected clients, as refused.Encode writes them. It is an entry in
// the table of 28, and a field of the response to 106, of a proxy's report, and of a heartbeat from
// which access control has taken consumers.
const Refused = "gantryRefused"

// Lags is in the response to a 303 QUERY_CONSUME_TIME_SPAN with WantsOwn. It is a JSON array with a
// summarywire.Queue for each queue in which messages wait, and is empty if there are too many.
const Lags = "gantryLags"

// NotMaster marks the rejection of a request that came through a tunnel. It tells the member
// that nothing was done and that there is another master.
const NotMaster = "gantryNotMaster"
