package statefile

// The table. The comparison of brokers reads its rows in this order.
var (
	Topics = add(Row{Name: "topics.json", Checksum: true, By: Everybody, Method: Rotated, Slave: Copied, Compared: Named, Backup: Definition, Spread: true, Damage: Stops})
	Groups = add(Row{Name: "subscriptionGroup.json", Checksum: true, By: Everybody, Method: Rotated, Slave: Copied, Compared: Named, Backup: Definition, Spread: true, Damage: Stops})
	Modes  = add(Row{Name: "messageRequestMode.json", Checksum: true, By: Administrators, Method: Rotated, Slave: Copied, Compared: Named, Backup: Taken, Spread: true,
		Damage: Alarms, Text: "all groups get the default consume mode; set theirs again with setConsumeMode"})
	Subscriptions = add(Row{Name: "subscriptionVersions.json", Checksum: true, By: Clients, Method: Rotated, Slave: Copied, Compared: Local, Backup: Taken, Spread: true,
		Damage: Alarms, Text: "subscriptions that have no member now are forgotten; start their members before the others"})
	StaticTopics = add(Row{Name: "topicQueueMapping.json", Checksum: true, By: Administrators, Method: Rotated, Slave: Copied, Compared: Named, Backup: Taken,
		Damage: Stops, Text: "restore the file, or remove it to give the static topics up",
		BakText: "the mapping of static topics is corrupt, and its backup is missing the last change; repeat that change"})
	Filters = add(Row{Name: "consumerFilter.json", Checksum: true, By: Clients, Method: Rotated, Slave: FromClients, Compared: Local, Backup: Taken, Damage: Stops})

	// A broker with LMQs keeps all offsets, also those of ordinary topics, in LightOffsets.
	// ReplacedOffsets is Offsets after LightOffsets has taken its place.
	Offsets         = add(Row{Name: "consumerOffset.json", Checksum: true, By: Everybody, Method: Rotated, Slave: Copied, Compared: Local, Backup: Taken, Spread: true, Damage: Stops})
	LightOffsets    = add(Row{Name: "lmqConsumerOffset.json", Checksum: true, By: Everybody, Method: Rotated, Slave: Copied, Compared: Local, Backup: Taken, Spread: true, Damage: Stops})
	ReplacedOffsets = add(Row{Name: "consumerOffset.replaced.json", By: Broker, Slave: Own, Compared: Local, Backup: Taken, Damage: Unread})
	// Damage loses no message, because the offset of an ordered group stays at its first unacknowledged one.
	PopOrders = add(Row{Name: "consumerOrderInfo.json", Checksum: true, By: Clients, Method: Rotated, Slave: Rebuilt, Compared: Local, Backup: Taken,
		Damage: Warns, Text: "file cannot be read, ordered groups get their unacknowledged messages again at once",
		BakText: "file is corrupt and its backup is used, ordered groups may get unacknowledged messages again at once"})

	Removals = add(Row{Name: "removedTopics.json", Checksum: true, By: Administrators, Method: Rotated, Slave: Copied, Compared: Local, Backup: Taken, Reconverted: true, Damage: Returned})
	Purges   = add(Row{Name: "purgedTopics.json", Checksum: true, By: Administrators, Method: Rotated, Slave: Copied, Compared: Local, Backup: Taken, Damage: Returned})
	Undo     = add(Row{Name: "undo.json", Checksum: true, By: Administrators, Method: Doubled, Slave: Copied, Compared: Local, Backup: Taken, Reconverted: true,
		Damage: Warns, Text: "the settings of deleted topics, and what was erased, are unknown; restoring a purged or deleted topic needs --force",
		BakText: "the record of deleted topics and erased messages is corrupt, its backup is used"})
	DelayOffsets = add(Row{Name: "delayOffset.json", Checksum: true, By: Store, Method: Rotated, Slave: Copied, Compared: Local, Backup: Taken, Damage: Returned})
	QueueEnds    = add(Row{Name: "queueEnds.json", Checksum: true, By: Store, Method: Rotated, Slave: AtJoining, Compared: Local, Backup: Left, Damage: Returned})
	// Most stores never have this file.
	StoreTimes      = add(Row{Name: "storeTimes.json", By: Store, Method: Atomic, Slave: Own, Compared: Local, Backup: Taken, Damage: Returned})
	TimerCheckpoint = add(Row{Name: "timercheck", Opaque: true, By: Store, Slave: Rebuilt, Compared: Local, Backup: Left, Reconverted: true, Damage: Returned})
	TimerMetrics    = add(Row{Name: "timermetrics", By: Store, Method: Rotated, Slave: Rebuilt, Compared: Local, Backup: Left, Damage: Unread})
	JavaMetrics     = add(Row{Name: "transactionMetrics", By: Java, Slave: Rebuilt, Compared: Local, Backup: Taken, Damage: Unread})

	Users = add(Row{Name: "users.json", Checksum: true, By: Administrators, Method: Atomic, Secret: true, MaxSize: 64 << 20, Slave: Copied, Compared: Named, Backup: Definition, Spread: true,
		Damage: Stops, Text: copyUsers})
	Policies = add(Row{Name: "acls.json", Checksum: true, By: Administrators, Method: Atomic, Secret: true, MaxSize: 64 << 20, Slave: Copied, Compared: Named, Backup: Definition, Spread: true,
		Damage: Stops, Text: copyUsers})
	// UsersOrigin has the lineage of the users in this directory: {"origin":"…","changed":"…"}.
	UsersOrigin = add(Row{Name: "usersOrigin.json", Checksum: true, By: Broker, Method: Atomic, Secret: true, MaxSize: 64 << 20, Slave: Copied, Compared: Local, Backup: Taken,
		Damage: Warns, Text: "it is unknown whether the users are those of the replica group"})
	ReplacedUsers = add(Row{Name: "users.replaced-*.json", By: Broker, Method: Atomic, Secret: true, Slave: Own, Compared: Local, Backup: Taken, Damage: Unread})
	// Without the file, a server might delete messages early, or stop syncing.
	Settings = add(Row{Name: "changedSettings.json", Checksum: true, By: Administrators, Method: Atomic, Slave: Own, Compared: Named, Backup: Taken,
		Damage: Stops, Text: "correct the file, or remove it to discard the settings that were changed at run time"})

	Archive = add(Row{Name: "archive.json", Checksum: true, By: Broker, Method: Atomic, Slave: Copied, Compared: Local, Backup: Left, Damage: Returned})
	// Restored marks a store that was restored from a backup, and must not write where its original does.
	Restored = add(Row{Name: "restored.json", Checksum: true, By: Restore, Method: Atomic, Slave: Copied, Compared: Local, Backup: Taken, Damage: Returned})
	LeftOut  = add(Row{Name: "leftOut.json", Checksum: true, By: Broker, Method: Atomic, Slave: Copied, Compared: Local, Backup: Taken,
		Damage: Warns, Text: "cannot read what this replica has left out when it joined; it goes by the start of its log"})

	// A store that has Replicas is a replica. It is not Rotated, because an operator removes it to
	// forget members, and a crash that left only the .bak would look like that.
	Replicas = add(Row{Name: "replicas.json", Checksum: true, By: Broker, Method: Doubled, Slave: Own, Compared: Local, Backup: Left,
		Damage: Warns, Text: "the list of replicas cannot be read; the name servers are asked for them", BakText: "the list of replicas is corrupt, its backup is used"})
	TablesVersion = add(Row{Name: "tablesVersion.json", Checksum: true, By: Broker, Method: Atomic, Slave: Own, Compared: Local, Backup: Left,
		Damage: Warns, Text: "the version of the tables is unknown"})
	// MayLack is an empty file by which a broker knows that its log may lack messages that it has acknowledged.
	MayLack = add(Row{Name: "mayLackMessages", Opaque: true, By: Broker, Method: Atomic, Slave: Own, Compared: Local, Backup: Left, Damage: Unread})
	// Unacknowledged says which end of its log a master that has stopped cleanly has never acknowledged.
	Unacknowledged = add(Row{Name: "unacknowledgedEnd.json", Checksum: true, By: Broker, Method: Atomic, Slave: Own, Compared: Local, Backup: Left,
		Damage: Warns, Text: "it is unknown which end of the commit log was never acknowledged, so a cut keeps all of it"})
	// RecoveredEnd says where a crash or a stop has left the log, until a broker has taken its role.
	RecoveredEnd = add(Row{Name: "recoveredEnd.json", Checksum: true, By: Store, Method: Atomic, Slave: Own, Compared: Local, Backup: Left,
		Damage: Warns, Text: "it is unknown where a crash has left the commit log; running consumers go back to their stored offsets"})

	// Format has the number of the directory's format; see package migrate. A backup takes it with the files that it describes.
	Format = add(Row{Name: "format.json", By: Store, Method: Atomic, Slave: Own, Compared: Local, Backup: Taken,
		Damage: Stops, Text: "remove the file, unless a later release of Gantry has used this directory"})
)

const copyUsers = "correct the file, or copy it from another broker"
