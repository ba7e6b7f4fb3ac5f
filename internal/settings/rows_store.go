package settings

import (
	"time"

	"github.com/gantrymq/gantry/store"
)

// Reasons for which the store alone rejects replication.
const (
	noReplication = "this kind of replication is not supported"
	needsBroker   = "only a broker writes to a replica's store" // the broker has rows of its own with these names
)

func init() {
	for _, f := range storeFields(new(store.Options)) {
		register(f.row)
	}
}

// DefaultRetention is fileReservedTime of a broker. A store without a broker knows no consumers, and keeps everything.
const DefaultRetention = 72 * time.Hour

// option returns a setting of the store. Its row has no default: the store fills in
// the zero fields of its options.
func option[T any](name string, k kind[T], m mode, meaning string) *Setting[T] {
	var zero T
	return newSetting(Store, name, k, zero, m, meaning)
}

// leastPages shows 0 as the 1 that the store is given.
var leastPages = convert(number[int](0, maxInt), func(n int) int { return n }, func(n int) string { return showInt(max(n, 1)) })

// flushMode shows a mode that nobody has chosen as the SYNC_FLUSH that the store makes of it.
var flushMode = convert(either("ASYNC_FLUSH", "SYNC_FLUSH"), func(syncs bool) store.FlushMode {
	if syncs {
		return store.FlushSync
	}
	return store.FlushAsync
}, func(mode store.FlushMode) string {
	if mode == store.FlushAsync {
		return "ASYNC_FLUSH"
	}
	return "SYNC_FLUSH"
})

// optionalBoolean is "true", "false", or "" for a setting whose default is neither.
var optionalBoolean = kind[string]{
	traits: traits{bounds: "true or false", untrimmed: true},
	show:   asIs,
	parse: func(s string) (string, error) {
		if s == "" {
			return "", nil
		}
		on, err := boolean.parse(s)
		return boolean.show(on), err
	},
}

func forcedCleaning(o *store.Options) Field {
	setting := option("cleanFileForciblyEnable", optionalBoolean, live,
		"With `true`, the oldest files are deleted above `diskSpaceCleanForciblyRatio` even if groups still need them, as RocketMQ does by default. "+
			"With `false`, no file is deleted before it expires. The empty value is [between the two](../operate/retention.md#when-the-disk-is-nearly-full).")
	get := func() string {
		if o.CleanForcibly || o.KeepUnexpired {
			return boolean.show(o.CleanForcibly)
		}
		return ""
	}
	return Via(setting, get, func(value string) { o.CleanForcibly, o.KeepUnexpired = value == "true", value == "false" })
}

// storeFields returns the rows of the store, connected to o. The field of a live row
// must be in store.Tuning too.
func storeFields(o *store.Options) []Field {
	return []Field{
		{row: external(Store, RootDir, path, atStart,
			"The store's directory; `--data` overrides it and defaults to `./gantry-data`.")},
		option("storePathCommitLog", paths, atStart,
			"Directories of the commit log; by default `commitlog` in the store. Those below `storePathRootDir` follow `--data`.").At(&o.CommitLogDirs),
		option("readOnlyCommitLogStorePaths", paths, atStart,
			"Directories of the commit log that are read but get no new files.").At(&o.ReadOnlyCommitLogDirs),
		option("mappedFileSizeCommitLog", size[int64](1), atStart,
			"Size of a commit log file. It must match an existing store. A new store on a volume below 16 GiB gets 64 MiB, and an empty replica takes the size of its master.").At(&o.CommitLogFileSize),
		option("mappedFileSizeConsumeQueue", size[int64](1), atStart,
			"Size of a consume queue file. A new store that gets small commit log files for its volume gets 600000.").At(&o.ConsumeQueueFileSize),
		option("mapperFileSizeBatchConsumeQueue", size[int64](1), atStart,
			"Size of a batch consume queue file.").At(&o.BatchConsumeQueueFileSize),
		option("mappedFileSizeConsumeQueueExt", size[int64](1), atStart,
			"Size of a consume queue extension file.").At(&o.ConsumeQueueExtFileSize),
		option("maxHashSlotNum", number[int32](1, maxInt), atStart,
			"Hash slots of a new index file.").At(&o.IndexSlots),
		option("maxIndexNum", number[int32](1, maxInt), atStart,
			"Entries of a new index file. A store that gets small commit log files for its volume gets 2000000.").At(&o.IndexEntries),

		option("flushDiskType", flushMode, live,
			"With `SYNC_FLUSH`, a send is acknowledged only when the message is on stable storage. With `ASYNC_FLUSH`, RocketMQ's default, a power loss can lose acknowledged messages.").At(&o.Flush),
		option("syncFlushTimeout", millis(0), live,
			"Under `SYNC_FLUSH`, the longest time that a send waits for the flush. A remoting send waits 2.25 s at most for the flush and the slaves together, unless this setting or `slaveTimeout` is above its default.").At(&o.SyncFlushTimeout),
		option("flushIntervalCommitLog", millis(0), atStart,
			"Interval between flushes of the commit log. A flush also starts every 32 MiB.").At(&o.FlushInterval),
		option("flushCommitLogThoroughInterval", millis(0), atStart,
			"Interval between flushes that write everything, however few pages are dirty.").At(&o.FlushThoroughInterval),
		Via(option("flushCommitLogLeastPages", leastPages, atStart,
			"Dirty pages of 4 KiB that a flush waits for; 0 flushes everything each time."),
			func() int { return o.FlushLeastPages }, func(n int) {
				o.FlushLeastPages = max(n, 1)
				if n == 0 { // overrules the row above
					o.FlushThoroughInterval = time.Millisecond
				}
			}),
		option("flushDelayOffsetInterval", millis(0), live,
			"Interval between checkpoints. They save the delay offsets and bound what recovery reads.").At(&o.CheckpointInterval),
		option("readUnCommitted", boolean, atStart,
			"Under `SYNC_FLUSH`, consumers see messages before they are flushed.").At(&o.ReadUnflushed),

		option("transientStorePoolEnable", boolean, atStart,
			"Appends go to buffers first, which are lost when the process ends abruptly.").At(&o.TransientStorePool),
		option("transientStorePoolSize", number[int](1, maxInt), atStart,
			"Number of buffers in the transient store pool.").At(&o.TransientStorePoolSize),
		option("commitIntervalCommitLog", millis(0), atStart,
			"Interval between writes from the transient store pool to the files.").At(&o.CommitInterval),
		option("writeWithoutMmap", boolean, atStart,
			"Writes the commit log without memory mappings.").At(&o.WriteWithoutMmap),
		// The name has upstream's spelling.
		Via(option("warmMapedFileEnable", boolean, atStart,
			"Touches the pages of a new commit log file and locks them in memory."),
			func() bool { return o.WarmUpFiles }, func(on bool) { o.WarmUpFiles, o.LockMemory = on, on }),
		Not(option("dataReadAheadEnable", boolean, atStart,
			"Reads whole blocks of the commit log where that takes fewer requests than its single records."), &o.RandomAccess),

		option("maxMessageSize", size[int](1), live,
			"Size of the largest new body. Delayed messages, retries and commits that were accepted earlier are exempt.").At(&o.MaxMessageSize),
		option("osPageCacheBusyTimeOutMills", millis(0), live,
			"Sends are rejected as busy while one append has been running for longer than this.").At(&o.BusyTimeout),
		// Not live: recovery computes due times from the levels, and a level
		// delivers in order, so a shortened delay would wait behind longer ones.
		option("messageDelayLevel", text, atStart,
			"The delays of delay levels 1, 2, 3 and so on, separated by spaces.").At(&o.DelayLevels),
		Not(option("keepDelayLevel", boolean, atStart,
			"Gantry's own. Delayed messages and retries are delivered with `DELAY`, `REAL_TOPIC` and `REAL_QID`, as in RocketMQ. With `false` they do not have them, so a message that is forwarded with its properties does not wait again."), &o.DropDelayLevel),
		Not(option("checkCRCOnRecover", boolean, atStart,
			"Checks the CRCs of records in recovery and reading."), &o.SkipCRC),
		Not(option("enabledAppendPropCRC", boolean, atStart,
			"Adds a CRC of the whole record to each message. With `false`, only the body has one, and a corrupt tag or property is delivered. RocketMQ's default is `false`."), &o.NoPropertyCRC),
		option("forceVerifyPropCRC", boolean, atStart,
			"The start fails at a record without the CRC that `enabledAppendPropCRC` adds. Records that have it are checked in any case.").At(&o.VerifyPropertyCRC),
		Not(option("messageIndexEnable", boolean, atStart,
			"Indexes message keys, so that messages can be queried by key."), &o.NoIndex),
		option("enableConsumeQueueExt", boolean, atStart,
			"Writes consume queue extension files.").At(&o.QueueExt),
		option("enableMultiDispatch", boolean, atStart,
			"Dispatches messages to light message queues (`%LMQ%`).").At(&o.LightQueues),
		Via(option("enableLmq", boolean, atStart,
			"Accepted, but has no effect; `enableMultiDispatch` decides."), func() bool { return o.LightQueues }, func(bool) {}),

		option("timerMaxDelaySec", duration(time.Second, 1, maxInt), atStart,
			"How far in the future the delivery time of a [timer](../develop/delayed-messages.md) may be.").At(&o.TimerMaxDelay),
		option("timerCongestNumEachSlot", number[int](1, maxInt), atStart,
			"A new timer is rejected if its slot of the timer wheel already has this many.").At(&o.TimerSlotLimit),
		option("timerPrecisionMs", millis(1), atStart,
			"Length of a slot in the timer files: 100, 200, 500 or 1000. Delivery is to the millisecond with any of them.").At(&o.TimerPrecision),
		option("timerRollWindowSlot", number[int](1, maxInt), atStart,
			"A timer this many slots ahead is copied forward before it is due, so that old commit log files can be deleted.").At(&o.TimerRollSlots),
		option("mappedFileSizeTimerLog", size[int64](1), atStart,
			"Size of a file of the timer log. Unless set, existing files decide.").At(&o.TimerLogFileSize),

		option("fileReservedTime", hours, live,
			"How long messages are retained. More than 2562047 means for ever, shown as 2147483647.").At(&o.Reserved),
		option("deleteWhen", text, live,
			"Hours of the day, in local time, in which expired files are deleted: `04;16`.").At(&o.DeleteWhen),
		option("deleteFileBatchMax", number[int](1, maxInt), live,
			"Most commit log files that one retention pass deletes.").At(&o.DeleteBatch),
		option("diskMaxUsedSpaceRatio", percent, live,
			"Disk use above which expired files are deleted at any hour, even if idle groups have not consumed them.").At(&o.DiskMaxUsedPercent),
		option("diskSpaceCleanForciblyRatio", percent, live,
			"Disk use above which files are deleted before they expire, if all groups in use have consumed them.").At(&o.DiskCleanForciblyPercent),
		option("diskSpaceWarningLevelRatio", percent, live,
			"Disk use above which sends are rejected.").At(&o.DiskWarningPercent),
		forcedCleaning(o),
		option("cleanResourceInterval", millis(0), atStart,
			"Interval between retention passes.").At(&o.CleanInterval),
		option("scrubRate", size[int64](0), atStart,
			"Gantry's own. Bytes per second that are verified in the background; 0 is off.").At(&o.ScrubRate),

		{row: only(Store, "storeType", "default", convertRocksDB)},
		{row: only(Store, "enableDLegerCommitLog", "false", convertDLedger)},
		{row: only(Store, "multiPathSplitter", ",", "only a comma separates paths")},
		{row: only(Store, "brokerRole", "ASYNC_MASTER", needsBroker)},
		{row: only(Store, "duplicationEnable", "false", noReplication)},
		{row: only(Store, "enableControllerMode", "false", needsBroker)},
	}
}
