// Package settings holds the one table of what a broker.conf may say, under
// RocketMQ's names. A [Source] reads settings from a file and the command line,
// a [Target] sets, shows and changes them in the options of a store, broker or
// name server, and a [Keeper] makes changes survive a restart.
//
// Rows name their fields as text, because the packages that declare the options
// import this one. A test resolves every row, and holds docs/settings.md to the
// table.
package settings

import (
	"math"
	"time"
)

// Owner is the part of a server that a setting belongs to.
type Owner string

// The owners, and the types that hold their settings.
const (
	Store      Owner = "store"          // store.Options
	Broker     Owner = "broker"         // broker.Config
	NameServer Owner = "name server"    // namesrv.Options
	Controller Owner = "controller"     // controller.Options
	Access     Owner = "access control" // access.Config, the field Access of a server's options
)

// mode says when a setting can be given a value.
type mode string

const (
	live    mode = "at run time"
	atStart mode = "at the start"
	// A fixed setting has one supported value. Any other asks for a feature
	// that is not built, and is refused rather than ignored.
	fixed mode = "never"
	// A shownOnly setting is reported to tools and ignored in a file.
	shownOnly mode = "only shown"
)

// A setting is one row of the table.
type setting struct {
	name string
	mode mode
	// field is the path of the field in the owner's type. Without one, the
	// caller takes the value from the Source and shows it by Target.Other.
	field string
	kind  kind
}

// Settings that code outside the table refers to.
const (
	RootDir      = "storePathRootDir"
	NameServers  = "namesrvAddr"
	BlackList    = "configBlackList"
	KVConfigPath = "kvConfigPath"
	Exporter     = "metricsExporterType"
	ExporterHost = "metricsPromExporterHost"
	ExporterPort = "metricsPromExporterPort"

	ConsoleUser     = "consoleUser"
	ConsolePassword = "consolePassword"

	ControllerStorePath = "controllerStorePath"
	ControllerInNamesrv = "enableControllerInNamesrv"
)

const (
	maxInt = math.MaxInt32 // most numbers are ints in Java

	noReplication = "this kind of replication is not supported"
	needsBroker   = "replication is not supported" // by the store alone; the broker has rows of its own
	noRocksDB     = "RocksDB is not supported"
	noContainer   = "broker containers are not supported"
	noLookup      = "looking name servers up is not supported; list them in " + NameServers
)

var table = map[Owner][]setting{
	Store: {
		{RootDir, atStart, "", path},
		{"storePathCommitLog", atStart, "CommitLogDirs", paths},
		{"readOnlyCommitLogStorePaths", atStart, "ReadOnlyCommitLogDirs", paths},
		{"mappedFileSizeCommitLog", atStart, "CommitLogFileSize", size(1)},
		{"mappedFileSizeConsumeQueue", atStart, "ConsumeQueueFileSize", size(1)},
		{"mapperFileSizeBatchConsumeQueue", atStart, "BatchConsumeQueueFileSize", size(1)},
		{"mappedFileSizeConsumeQueueExt", atStart, "ConsumeQueueExtFileSize", size(1)},
		{"maxHashSlotNum", atStart, "IndexSlots", number(1, maxInt)},
		{"maxIndexNum", atStart, "IndexEntries", number(1, maxInt)},

		{"flushDiskType", live, "Flush", oneOf("ASYNC_FLUSH", "SYNC_FLUSH")},
		{"syncFlushTimeout", live, "SyncFlushTimeout", millis(0)},
		{"flushIntervalCommitLog", atStart, "FlushInterval", millis(0)},
		{"flushCommitLogThoroughInterval", atStart, "FlushThoroughInterval", millis(0)},
		{"flushCommitLogLeastPages", atStart, "FlushLeastPages", leastPages}, // may overrule the row above
		{"flushDelayOffsetInterval", live, "CheckpointInterval", millis(0)},  // a checkpoint saves the delay offsets
		{"readUnCommitted", atStart, "ReadUnflushed", boolean},

		{"transientStorePoolEnable", atStart, "TransientStorePool", boolean},
		{"transientStorePoolSize", atStart, "TransientStorePoolSize", number(1, maxInt)},
		{"commitIntervalCommitLog", atStart, "CommitInterval", millis(0)},
		{"writeWithoutMmap", atStart, "WriteWithoutMmap", boolean},
		{"warmMapedFileEnable", atStart, "WarmUpFiles", warmAndLock}, // upstream's spelling
		{"dataReadAheadEnable", atStart, "RandomAccess", negated},

		{"maxMessageSize", live, "MaxMessageSize", size(1)},
		{"osPageCacheBusyTimeOutMills", live, "BusyTimeout", millis(0)},
		// Not live: recovery computes due times from the levels, and a level
		// delivers in order, so a shortened delay would wait behind longer ones.
		{"messageDelayLevel", atStart, "DelayLevels", text},
		{"checkCRCOnRecover", atStart, "SkipCRC", negated},
		{"enabledAppendPropCRC", atStart, "PropertyCRC", boolean},
		{"forceVerifyPropCRC", atStart, "VerifyPropertyCRC", boolean},
		{"messageIndexEnable", atStart, "NoIndex", negated},
		{"enableConsumeQueueExt", atStart, "QueueExt", boolean},
		{"enableMultiDispatch", atStart, "LightQueues", boolean},
		{"enableLmq", atStart, "LightQueues", checkedOnly(boolean)},

		{"timerMaxDelaySec", atStart, "TimerMaxDelay", duration(time.Second, 1, maxInt)},
		{"timerCongestNumEachSlot", atStart, "TimerSlotLimit", number(1, maxInt)},
		{"timerPrecisionMs", atStart, "TimerPrecision", millis(1)},
		{"timerRollWindowSlot", atStart, "TimerRollSlots", number(1, maxInt)},
		{"mappedFileSizeTimerLog", atStart, "TimerLogFileSize", size(1)},

		{"fileReservedTime", live, "Reserved", hours},
		{"deleteWhen", live, "DeleteWhen", text},
		{"deleteFileBatchMax", live, "DeleteBatch", number(1, maxInt)},
		{"diskMaxUsedSpaceRatio", live, "DiskMaxUsedPercent", percent},
		{"diskSpaceCleanForciblyRatio", live, "DiskCleanForciblyPercent", percent},
		{"diskSpaceWarningLevelRatio", live, "DiskWarningPercent", percent},
		{"cleanFileForciblyEnable", live, "KeepUnexpired", negated},
		{"cleanResourceInterval", atStart, "CleanInterval", millis(0)},
		{"scrubRate", atStart, "ScrubRate", size(0)}, // Gantry's own

		{"storeType", fixed, "", only("default", "consume queues in RocksDB are not supported")},
		{"enableDLegerCommitLog", fixed, "", only("false", "DLedger commit logs are not supported")},
		{"multiPathSplitter", fixed, "", only(",", "only a comma separates paths")},
		{"brokerRole", fixed, "", only("ASYNC_MASTER", needsBroker)},
		{"duplicationEnable", fixed, "", only("false", noReplication)},
		{"enableControllerMode", fixed, "", only("false", needsBroker)},
	},
	Broker: {
		{"brokerClusterName", atStart, "ClusterName", text},
		{"brokerName", atStart, "BrokerName", text},
		{"brokerId", atStart, "BrokerID", number(-1, math.MaxInt64)},
		{"regionId", live, "RegionID", text},

		{"brokerIP1", atStart, "Advertise", text},
		{"bindAddress", atStart, "BindAddress", text},
		{"listenPort", atStart, "ListenPort", number(0, math.MaxUint16)},
		{"grpcServerPort", atStart, "GRPCPort", number(-1, math.MaxUint16)},
		{"grpcAutoCreateTopicEnable", live, "GRPCAutoCreateTopic", boolean},
		{"serverChannelMaxIdleTimeSeconds", atStart, "IdleTimeout", duration(time.Second, 1, maxInt)},
		{NameServers, atStart, "NameServers", addresses},
		{"registerNameServerPeriod", live, "RegisterPeriod", millis(1)},
		{"registerBrokerTimeoutMills", live, "RegisterTimeout", millis(1)},

		{"brokerPermission", live, "BrokerPermission", number(0, 15)},
		{BlackList, atStart, "BlackList", text},
		{"autoCreateTopicEnable", live, "AutoCreateTopic", boolean},
		{"defaultTopicQueueNums", atStart, "DefaultTopicQueueNums", number(1, 65536)},
		{"clusterTopicEnable", atStart, "ClusterTopic", boolean},
		{"brokerTopicEnable", atStart, "BrokerTopic", boolean},
		{"autoCreateSubscriptionGroup", live, "AutoCreateSubscriptionGroup", boolean},
		{"traceTopicEnable", atStart, "TraceTopic", boolean},
		{"msgTraceTopicName", atStart, "TraceTopicName", text},
		{"traceOn", live, "TraceOn", boolean},
		{"storeReplyMessageEnable", live, "StoreReplyMessage", boolean},

		{"enablePropertyFilter", live, "EnablePropertyFilter", boolean},
		{"filterSupportRetry", live, "FilterSupportRetry", boolean},
		{"longPollingEnable", live, "LongPolling", boolean},
		{"shortPollingTimeMills", live, "ShortPolling", millis(1)},
		{"useServerSideResetOffset", live, "UseServerSideResetOffset", boolean},
		{"accessMessageInMemoryMaxRatio", live, "InMemoryMaxRatio", number(0, 100)},
		{"flushConsumerOffsetInterval", live, "FlushOffsetInterval", millis(1)},

		{"timerWheelEnable", live, "NoTimers", negated},
		{"recallMessageEnable", live, "NoRecall", negated},
		{"allowRecallWhenBrokerNotWriteable", live, "RecallNeedsWrite", negated},

		{"defaultMessageRequestMode", live, "PopByDefault", either("PULL", "POP")},
		{"defaultPopShareQueueNum", live, "PopShareQueueNum", number(-maxInt, maxInt)},
		{"popPollingSize", live, "PopPollingSize", number(0, maxInt)},
		{"maxPopPollingSize", live, "MaxPopPollingSize", number(0, maxInt)},
		{"enablePopMessageThreshold", live, "LimitPopInFlight", boolean},
		{"popInflightMessageThreshold", live, "MaxPopInFlight", number(0, maxInt)},

		{"rejectTransactionMessage", live, "RejectTransactionMessage", boolean},
		{"transactionTimeOut", live, "TransactionTimeout", millis(1)},
		{"transactionCheckInterval", live, "TransactionCheckInterval", millis(1)},
		{"transactionCheckMax", live, "TransactionCheckMax", number(1, maxInt)},

		{"brokerRole", atStart, "BrokerRole", upperCase},
		{"enableControllerMode", atStart, "EnableControllerMode", boolean},
		{"controllerAddr", atStart, "Controllers", addresses},
		{"brokerHeartbeatInterval", atStart, "ControllerHeartbeat", millis(1)},
		{"controllerHeartBeatTimeoutMills", atStart, "ControllerTimeout", millis(1)},
		{"syncBrokerMetadataPeriod", atStart, "ControllerPoll", millis(1)},
		{"brokerElectionPriority", atStart, "ElectionPriority", number(math.MinInt32, maxInt)},
		{"inSyncReplicas", live, "InSyncReplicas", number(0, maxInt)},
		{"minInSyncReplicas", live, "MinInSyncReplicas", number(0, maxInt)},
		{"allAckInSyncStateSet", atStart, "NoAllAckInSyncStateSet", negated},
		{"slaveTimeout", live, "SlaveTimeout", millis(0)},
		{"slaveReadEnable", live, "SlaveReadEnable", boolean},
		{"asyncLearner", atStart, "AsyncLearner", boolean},
		{"syncFromLastFile", atStart, "SyncFromLastFile", boolean},
		{"haTlsEnable", atStart, "HAPlain", negated},
		{"haListenPort", atStart, "HAListenPort", portOrNone},
		{"haBindAddress", atStart, "HABindAddress", text},
		{"brokerIP2", atStart, "HAAdvertise", text},
		{"haAllowedAddresses", live, "HAAllowedAddresses", text},
		{"haMasterAddress", atStart, "HAMasterAddress", text},
		{"haTransferBatchSize", atStart, "HATransferBatchSize", size(1)},
		{"haSendHeartbeatInterval", atStart, "HAHeartbeat", millis(0)},
		{"haHousekeepingInterval", atStart, "HAMaxSilence", millis(0)},
		{"haMaxTimeSlaveNotCatchup", live, "HAMaxLag", millis(0)},

		{"acceptUnservedState", atStart, "AcceptUnservedState", boolean},
		{"expireUnservedState", atStart, "ExpireUnservedState", boolean},

		{Exporter, atStart, "", text},
		{ExporterHost, atStart, "", text},
		{ExporterPort, atStart, "", text},
		{ConsoleUser, atStart, "", text},
		{ConsolePassword, atStart, "", secret},
		{"brokerConfigPath", shownOnly, "", path},
		// exportConfigs of mqadmin 4.9 fails without these two.
		{"useTLS", shownOnly, "", boolean},
		{"filterServerNums", shownOnly, "", only("0", "filter servers are not supported")},

		{"enableSlaveActingMaster", fixed, "", only("false", noReplication)},
		{"enableRemoteEscape", fixed, "", only("false", noReplication)},
		{"messageStorePlugIn", fixed, "", only("", "plug-ins such as tiered storage are not supported")},
		{"configManagerVersion", fixed, "", only("v1", noRocksDB)},
		{"indexRocksDBEnable", fixed, "", only("false", noRocksDB)},
		{"transRocksDBEnable", fixed, "", only("false", noRocksDB)},
		{"timerRocksDBEnable", fixed, "", only("false", noRocksDB)},
		{"useSingleRocksDBForAllConfigs", fixed, "", only("false", noRocksDB)},
		{"fetchNamesrvAddrByAddressServer", fixed, "", only("false", noLookup)},
		{"fetchNameSrvAddrByDnsLookup", fixed, "", only("false", noLookup)},
		{"enableBrokerContainerMode", fixed, "", only("false", noContainer)},
		{"isBrokerContainer", fixed, "", only("false", noContainer)},
		{"isInBrokerContainer", fixed, "", only("false", noContainer)},
	},
	Access: {
		{"aclEnable", atStart, "ACL", boolean},
		{"rocketmqHome", atStart, "Home", verbatim},
		{"aclFile", atStart, "ACLFile", text},
		{"aclStrictWhiteList", atStart, "StrictWhiteList", boolean},
		{"authenticationEnabled", atStart, "Authentication", boolean},
		{"authorizationEnabled", atStart, "Authorization", boolean},
		{"authenticationWhitelist", atStart, "AuthenticationWhitelist", verbatim},
		{"authorizationWhitelist", atStart, "AuthorizationWhitelist", verbatim},
		{"initAuthenticationUser", atStart, "InitUser", secret},
		{"innerClientAuthenticationCredentials", atStart, "InnerCredentials", secret},
		{"migrateAuthFromV1Enabled", atStart, "Migrate", boolean},
		{"authenticationProvider", atStart, "AuthenticationProvider", verbatim},
		{"authenticationMetadataProvider", atStart, "AuthenticationMetadataProvider", verbatim},
		{"authorizationProvider", atStart, "AuthorizationProvider", verbatim},
		{"authorizationMetadataProvider", atStart, "AuthorizationMetadataProvider", verbatim},
		{"namesrvAclEnable", atStart, "NameServer", boolean},
	},
	NameServer: {
		{"bindAddress", atStart, "Listen", listenHost},
		{"listenPort", atStart, "Listen", listenPort},
		{"serverChannelMaxIdleTimeSeconds", atStart, "Limits.IdleTimeout", duration(time.Second, 1, 24*3600)},
		{"scanNotActiveBrokerInterval", atStart, "ScanNotActiveBrokerInterval", duration(time.Millisecond, 1, 3600*1000)},
		{KVConfigPath, atStart, "", path},
		{BlackList, atStart, "BlackList", text},
		{"brokerClusterName", atStart, "ClusterName", text},
		{"clusterTest", atStart, "ClusterTest", boolean},
		{"orderMessageEnable", live, "OrderMessageEnable", boolean},
		{"returnOrderTopicConfigToBroker", live, "DisableReturnOrderTopicConfig", negated},
		{"supportActingMaster", live, "SupportActingMaster", boolean},
		{"deleteTopicWithBrokerRegistration", live, "DeleteTopicWithBrokerRegistration", boolean},
		{"needWaitForService", live, "NeedWaitForService", boolean},
		{"waitSecondsForService", live, "WaitSecondsForService", number(1, 24*3600)},
		{"enableTopicList", live, "DisableTopicList", negated},
		{"enableAllTopicList", live, "DisableAllTopicList", negated},
		{"productEnvName", live, "ProductEnvName", label},
	},
	Controller: {
		{"controllerDLegerGroup", atStart, "Group", text},
		{"controllerDLegerPeers", atStart, "Peers", text},
		{"controllerDLegerSelfId", atStart, "SelfID", text},
		{ControllerStorePath, atStart, "", path},
		{ControllerInNamesrv, atStart, "", boolean},
		{BlackList, atStart, "BlackList", text},
		{"enableElectUncleanMaster", live, "ElectUnclean", boolean},
		{"notifyBrokerRoleChanged", live, "DisableNotify", negated},
		{"controllerType", fixed, "", only("DLedger", "the settings of jRaft are not read; name the group in controllerDLegerPeers")},
	},
}

// owners lists the keys of table in a fixed order.
var owners = []Owner{Store, Broker, NameServer, Controller, Access}

// alwaysBlackListed are names that no request may contain, whatever
// configBlackList says.
var alwaysBlackListed = []string{BlackList, RootDir, KVConfigPath, "brokerConfigPath", "configStorePath", "rocketmqHome"}

// renamed maps names from old tutorials to today's. RocketMQ 4.9 and 5.x ignore
// the old ones, and would refuse a directory that was made by them.
var renamed = map[string]string{
	"mapedFileSizeCommitLog":    "mappedFileSizeCommitLog",
	"mapedFileSizeConsumeQueue": "mappedFileSizeConsumeQueue",
}

// lookalikes are settings of RocketMQ that have no effect here and resemble a
// name in the table. They are not reported as typing errors.
var lookalikes = []string{"popPollingMapSize", "accessMessageInMemoryHotRatio"}
