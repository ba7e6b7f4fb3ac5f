package check

// rule is one invariant. The package comment states them all.
type rule struct {
	name     string   // Finding.Rule
	severity Severity // a finding may be milder
	meaning  string   // what a violation means for messages
	repair   string   // what fixes it
}

// rules lists every rule.
var rules []*rule

func newRule(name string, severity Severity, meaning, repair string) *rule {
	rules = append(rules, &rule{name, severity, meaning, repair})
	return rules[len(rules)-1]
}

// The texts of Finding.Repair.
const (
	repairLog    = "gantry store repair --out NEW keeps every intact record at its place"
	repairQueues = "gantry store rebuild --queues --out NEW derives the queues from the log"
	repairIndex  = "gantry store rebuild --index --out NEW derives the index from the log"
	repairOpen   = "opening the store fixes it; gantry store recover --dry-run shows how"
	repairFile   = "bring the file back from a copy, or gantry store repair --out NEW"
	repairNone   = "nothing to do"
	repairHand   = "move the file away by hand"
	repairConfig = "put a good copy in place of the file while the broker is stopped"
	repairBroker = "the broker corrects it when it runs"
)

// The rules, in the order of the package comment.
var (
	ruleLogName = newRule("log.name", Error,
		"the file is not part of the log, so the messages in it cannot be found", repairFile)
	ruleLogLength = newRule("log.length", Error,
		"a Java broker does not start; what was cut off is lost", repairFile)
	ruleLogGap = newRule("log.gap", Warning,
		"the messages of the missing files are lost", repairFile)
	ruleLogRecord = newRule("log.record", Error,
		"the messages in the corrupt range are lost, and a Java broker cuts the log there, with everything behind it", repairLog)
	ruleLogTorn = newRule("log.torn", Error,
		"the message was being written when the store stopped; it is cut off at the next start", repairOpen)
	ruleLogSize = newRule("log.size", Error,
		"the message cannot be read, and a Java broker cuts the log there", repairLog)
	ruleLogPosition = newRule("log.position", Error,
		"the record stands where it was not written to: a file was moved, swapped or restored to the wrong name", repairLog)
	ruleLogBodyCRC = newRule("log.bodycrc", Error,
		"the message's body is corrupt, and a Java broker cuts the log there when it recovers", repairLog)
	ruleLogPropCRC = newRule("log.propcrc", Error,
		"some field of the message is corrupt", repairLog)
	ruleLogTime = newRule("log.time", Warning,
		"the broker's clock was set back: queries by time may miss messages", repairNone)
	ruleLogTopic = newRule("log.topic", Error,
		"the message was acknowledged but cannot be read; a Java broker dispatches nothing behind it and cuts the log there", repairLog)
	ruleLogProperties = newRule("log.properties", Error,
		"readers do not see these properties", repairNone)
	ruleLogSysFlag = newRule("log.sysflag", Error,
		"some field of the record's head is corrupt", repairLog)
	ruleLogPrepared = newRule("log.prepared", Error,
		"the transaction's two records do not belong together", repairNone)
	ruleLogTail = newRule("log.tail", Warning,
		"bytes of unknown origin: no message, but not what a store leaves there either", repairOpen)
	ruleLogStale = newRule("log.stale", Info,
		"leftovers of a log that was cut here; they are overwritten, or would come back after a crash of a Java broker", repairOpen)

	ruleQueueFiles = newRule("queue.files", Error,
		"a Java broker does not start, or the messages of the missing part cannot be consumed", repairQueues)
	ruleQueueEnd = newRule("queue.end", Error,
		"units behind a hole are not seen: the queue ends at the hole", repairQueues)
	ruleQueueFill = newRule("queue.fill", Error,
		"the slot leads to no message; a Java consumer skips the rest of the log file there", repairQueues)
	ruleQueuePointer = newRule("queue.pointer", Error,
		"consumers get nothing, or wrong bytes, for this queue offset", repairQueues)
	ruleQueueSize = newRule("queue.size", Error,
		"consumers get the message cut or with foreign bytes", repairQueues)
	ruleQueueOwner = newRule("queue.owner", Error,
		"consumers get a message of another queue or offset", repairQueues)
	ruleQueueTransaction = newRule("queue.transaction", Error,
		"consumers get a message that was never committed", repairQueues)
	ruleQueueTags = newRule("queue.tags", Error,
		"consumers that filter by tag miss the message; a delayed message comes at the wrong time", repairQueues)
	ruleQueueOrder = newRule("queue.order", Error,
		"messages come in the wrong order or as duplicates", repairQueues)
	ruleQueueAhead = newRule("queue.ahead", Error,
		"the queue knows of messages that the log does not have: the log was cut", repairOpen)
	ruleQueueMissing = newRule("queue.missing", Error,
		"the message is in the log but no consumer gets it", repairQueues)
	ruleQueueExpired = newRule("queue.expired", Warning,
		"the queue is kept for its offset only", repairNone)
	ruleQueueShared = newRule("queue.shared", Error,
		"two queues deliver the same message", repairQueues)
	ruleQueueExt = newRule("queue.ext", Error,
		"consumers with a tag or SQL filter may miss the message", repairQueues)
	ruleQueueBatch = newRule("queue.batch", Error,
		"consumers miss messages of the batch or get duplicates", repairQueues)
	ruleQueueType = newRule("queue.type", Warning,
		"a Java broker will not start when the type differs; queue ids outside the topic's range are not consumed", repairConfig)

	ruleIndexFile = newRule("index.file", Error,
		"keys in this file are not found", repairIndex)
	ruleIndexCount = newRule("index.count", Error,
		"keys in this file are not found, or new ones are lost", repairIndex)
	ruleIndexSlot = newRule("index.slot", Error,
		"keys of this slot are not found", repairIndex)
	ruleIndexChain = newRule("index.chain", Error,
		"keys further along the chain are not found", repairIndex)
	ruleIndexOrder = newRule("index.order", Error,
		"the entry leads to a wrong message", repairIndex)
	ruleIndexKey = newRule("index.key", Error,
		"the message is not found by its key, or found by a foreign one", repairIndex)
	ruleIndexAhead = newRule("index.ahead", Warning,
		"the index knows of messages that the log does not have", repairOpen)
	ruleIndexSeconds = newRule("index.seconds", Warning,
		"queries for a time window may miss the message", repairIndex)
	ruleIndexTimes = newRule("index.times", Warning,
		"queries for a time window may miss messages of this file", repairIndex)
	ruleIndexMissing = newRule("index.missing", Info,
		"the messages are not found by key; after a crash of a Java broker that is normal", repairIndex)

	ruleCheckpointFormat = newRule("checkpoint.format", Error,
		"the next start after a crash reads the whole log", repairOpen)
	ruleCheckpointValues = newRule("checkpoint.values", Warning,
		"the next start after a crash may begin too late and leave messages without unit or key", repairOpen)
	ruleAbort = newRule("store.abort", Info,
		"the broker crashed or is running; the next start recovers", repairOpen)

	ruleConfigJSON = newRule("config.json", Error,
		"the broker does not start, or starts without these settings or offsets", repairConfig)
	ruleConfigTopics = newRule("config.topics", Warning,
		"the topic cannot be consumed, or an offset belongs to nothing", repairConfig)
	ruleConfigOffsets = newRule("config.offsets", Warning,
		"the group starts at another offset than it had: messages are skipped or repeated", repairBroker)
	ruleConfigDelay = newRule("config.delay", Warning,
		"delayed messages are delivered again or not at all", repairBroker)
	ruleTimerWheel = newRule("timer.wheel", Error,
		"a Java broker would not deliver timers at their time", "start Gantry's broker on the directory: it makes the timer files anew from the commit log")
	ruleTimerCheck = newRule("timer.check", Warning,
		"timed messages are delivered again or not at all", repairBroker)
	ruleTransactionOp = newRule("transaction.op", Warning,
		"the half message is checked with its producer again", repairNone)
	ruleCompaction = newRule("compaction.files", Error,
		"the compacted topic cannot be consumed completely", "remove the folder compaction: a Java broker compacts anew from the commit log as far as it reaches")
	ruleEpoch = newRule("epoch.file", Warning,
		"the broker takes the .bak file, or synchronises with its master from the start", repairBroker)
	ruleLeftover = newRule("store.leftover", Info,
		"no message depends on it", repairHand)

	ruleRead = newRule("io.read", Error,
		"the disk does not give these bytes; they are treated as zeros here", "copy the store to a good disk, then gantry store repair --out NEW")
	ruleEmpty = newRule("store.empty", Error,
		"the log is gone or not mounted; a Java broker would delete all queues at its next start", "mount or restore commitlog before anything else")
	ruleForeign = newRule("store.foreign", Info,
		"RocksDB, DLedger and tiered storage are not looked into", repairNone)
)
