package settings

import (
	"math"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

const (
	noBanOfConsumers = "a kind of consumer cannot be shut out; consumeEnable=false shuts a group out"
	noPauseOfTimers  = "timers cannot be paused; timerWheelEnable=false rejects new ones"
	noLookup         = "an address server is not supported; give the name servers, or one DNS name for all, in " + NameServers
)

// The settings of the broker: name, kind, default, when it may change, and meaning.
// Read one with [BrokerSetting.Of].
var (
	ClusterName = ofBroker("brokerClusterName", identifier, "DefaultCluster", atStart,
		"The name of the broker's cluster.")
	BrokerName = ofBroker("brokerName", identifier, "broker-a", atStart,
		"The name of the broker, unique within the cluster. A master and its slaves share it.")
	BrokerID = ofBroker("brokerId", number[int64](-1, math.MaxInt64), 0, atStart,
		"0 for a master, above 0 for a slave.")
	RegionID = ofBroker("regionId", identifier, "DefaultRegion", live,
		"The value of the property `MSG_REGION` of messages.")

	Advertise = ofBroker("brokerIP1", text, "127.0.0.1", live,
		"The host that clients are told (`--advertise`); by default it follows `bindAddress`. Under a controller it changes at the start only.")
	AdvertisedPort = ofBroker(PortInRoutes, number[int](0, math.MaxUint16), 0, live,
		"Gantry's own. The port that clients are told (`--advertise HOST:PORT`); 0: `listenPort`. Under a controller it changes at the start only.")
	BindAddress = ofBroker("bindAddress", text, "127.0.0.1", atStart,
		"The host of `--listen`.")
	ListenPort = ofBroker("listenPort", number[int](0, math.MaxUint16), 10911, atStart,
		"The port of `--listen`. A request to change it [sets `advertisedPort`](../deploy/networking.md#change-the-advertised-address-of-a-running-broker), which is then shown in its place.")
	GRPCPort = ofBroker("grpcServerPort", number[int](-1, math.MaxUint16), 0, atStart,
		"The [gRPC](../deploy/networking.md#connect-grpc-clients) port on `bindAddress`. 0: 8081 if it is free; -1: no gRPC.")
	GRPCAutoCreateTopic = ofBroker("grpcAutoCreateTopicEnable", boolean, true, live,
		"A gRPC client creates its topic on first use, while `autoCreateTopicEnable` is true as well. `gantry proxy` reads both, too.")
	IdleTimeout = ofBroker("serverChannelMaxIdleTimeSeconds", duration(time.Second, 1, maxInt), 120*time.Second, atStart,
		"A connection that is idle for this long is closed.")
	NameServerAddrs = ofBroker(NameServers, addresses, nil, live,
		"The name servers that the broker registers with. Each address of a DNS name is treated as one name server.")
	NameServersByDNS = ofBroker("fetchNameSrvAddrByDnsLookup", boolean, false, atStart,
		"Not needed: with either value the broker registers with each address of a name in `namesrvAddr`.")
	RegisterPeriod = ofBroker("registerNameServerPeriod", millis(1), 30*time.Second, live,
		"Interval between registrations with the name servers. Less than 10 s is treated as 10 s, more than 60 s as 60 s.")
	RegisterTimeout = ofBroker("registerBrokerTimeoutMills", millis(1), 24*time.Second, live,
		"Time limit of a registration with a name server.")

	BrokerPermission = ofBroker("brokerPermission", number[int32](0, 15), remoting.PermRead|remoting.PermWrite, live,
		"4 allows pulls, 2 sends, 6 both.")
	BrokerBlackList = ofBroker(BlackList, text, "configBlackList;brokerConfigPath", atStart,
		"Settings that requests may not change, separated by semicolons.")
	AutoCreateTopic = ofBroker("autoCreateTopicEnable", boolean, true, live,
		"A send creates its topic if that does not exist. Switching this on at run time needs the topic `TBW102`.")
	DefaultTopicQueueNums = ofBroker("defaultTopicQueueNums", number[int32](1, 65536), 8, atStart,
		"Number of queues of `TBW102`, the template of automatically created topics.")
	ClusterTopic = ofBroker("clusterTopicEnable", boolean, true, atStart,
		"The topic named like the cluster can be used.")
	BrokerTopic = ofBroker("brokerTopicEnable", boolean, true, atStart,
		"The topic named like the broker can be used.")
	AutoCreateSubscriptionGroup = ofBroker("autoCreateSubscriptionGroup", boolean, true, live,
		"A consumer creates its group if that does not exist.")
	TraceTopic = ofBroker("traceTopicEnable", boolean, false, atStart,
		"Creates the trace topic.")
	TraceTopicName = ofBroker("msgTraceTopicName", text, "RMQ_SYS_TRACE_TOPIC", atStart,
		"The name of the trace topic.")
	TraceOn = ofBroker("traceOn", boolean, true, live,
		"The value of the property `TRACE_ON` of messages.")
	StoreReplyMessage = ofBroker("storeReplyMessageEnable", boolean, true, live,
		"Reply messages are stored as well as pushed to the requester.")

	PropertyFilter = ofBroker("enablePropertyFilter", boolean, true, live,
		"Consumers may use SQL92 filters. Off by default in RocketMQ.")
	FilterSupportRetry = ofBroker("filterSupportRetry", boolean, false, live,
		"SQL92 filters apply to retry topics too.")
	LongPolling = ofBroker("longPollingEnable", boolean, true, live,
		"A pull that finds nothing waits for a message for as long as the client asks.")
	ShortPolling = ofBroker("shortPollingTimeMills", millis(1), time.Second, live,
		"How long such a pull waits when `longPollingEnable` is false.")
	UseServerSideResetOffset = ofBroker("useServerSideResetOffset", boolean, true, live,
		"In a seek, the broker moves the consumer offsets itself, instead of asking the clients to.")
	InMemoryMaxRatio = ofBroker("accessMessageInMemoryMaxRatio", number[int32](0, 100).in("%"), 40, live,
		"Below 40, a new group starts at a queue's first message only if that lies within this percentage of the machine's memory from the end of the commit log. `slaveReadEnable` and `maxTransfer…` use the same distance.")
	TransferCountInMemory = ofBroker("maxTransferCountOnMessageInMemory", number[int](0, maxInt), 32, live,
		"Most messages of a pull or pop. More than 1024 is treated as 1024.")
	TransferBytesInMemory = ofBroker("maxTransferBytesOnMessageInMemory", size[int](0), 256<<10, live,
		"Most bytes of a pull, unless its first message is larger. More than 4 MiB is treated as 4 MiB.")
	TransferCountOnDisk = ofBroker("maxTransferCountOnMessageInDisk", number[int](0, maxInt), 32, live,
		"Most messages of a pull beyond `accessMessageInMemoryMaxRatio` (RocketMQ: 8).")
	TransferBytesOnDisk = ofBroker("maxTransferBytesOnMessageInDisk", size[int](0), 256<<10, live,
		"Most bytes of such a pull (RocketMQ: 65536).")
	FlushOffsetInterval = ofBroker("flushConsumerOffsetInterval", millis(1), 5*time.Second, live,
		"Interval between saves of consumer offsets.")

	TimerWheel = ofBroker("timerWheelEnable", boolean, true, live,
		"With `false`, new [timers](../develop/delayed-messages.md) are rejected. Pending ones are still delivered.")
	Recall = ofBroker("recallMessageEnable", boolean, true, live,
		"Producers can recall a timer before it is due. RocketMQ's default is false.")
	RecallWhenReadOnly = ofBroker("allowRecallWhenBrokerNotWriteable", boolean, true, live,
		"Recalls work without the write bit of `brokerPermission`.")

	PopByDefault = ofBroker("defaultMessageRequestMode", either("PULL", "POP"), false, live,
		"Whether consumers pull or [pop](protocol.md), for clients that ask the broker and have no mode set.")
	PopShareQueueNum = ofBroker("defaultPopShareQueueNum", number[int32](-maxInt, maxInt), -1, live,
		"Such a client also pops the queues of this many other members of its group; 0 or less: all queues.")
	PopPollingSize = ofBroker("popPollingSize", number[int32](0, maxInt).orDefault(), 1024, live,
		"Most pops that may wait for one group, topic and queue. 0 means the default.")
	MaxPopPollingSize = ofBroker("maxPopPollingSize", number[int32](0, maxInt).orDefault(), 100_000, live,
		"Most pops that may wait in the whole broker. 0 means the default.")
	LimitPopInFlight = ofBroker("enablePopMessageThreshold", boolean, false, live,
		"Applies `popInflightMessageThreshold`; otherwise the limit is a million.")
	MaxPopInFlight = ofBroker("popInflightMessageThreshold", number[int32](0, maxInt).orDefault(), 10_000, live,
		"Most unacknowledged messages that a group may hold of one queue. 0 means the default.")
	PopMaxWaitingByKey = ofBroker("popMaxWaitingByKey", number[int32](0, 1_000_000).orDefault(), 10_000, live,
		"How many messages of one queue may wait for their keys, in a group that is [ordered by key](../develop/ordering.md#limits-of-order-by-key). The queue is then read no further. 0 means the default.")

	RejectTransactionMessage = ofBroker("rejectTransactionMessage", boolean, false, live,
		"Rejects transactional sends.")
	TransactionTimeout = ofBroker("transactionTimeOut", millis(1), 6*time.Second, live,
		"Age at which the producer is first asked about an open transaction.")
	TransactionCheckInterval = ofBroker("transactionCheckInterval", millis(1), 30*time.Second, live,
		"Interval between checks of open transactions.")
	TransactionCheckMax = ofBroker("transactionCheckMax", number[int32](1, maxInt), NoCheckLimit, live,
		"Number of checks after which an open transaction is abandoned. The default abandons none, and asks every ten minutes after 15 checks.")

	BrokerRole = ofBroker("brokerRole", role, "", atStart,
		"The role in a [replica group](../deploy/custom-clusters.md) without a controller. A broker without one acts as an `ASYNC_MASTER`.")
	ControllerMode = ofBroker("enableControllerMode", boolean, false, atStart,
		"A controller assigns the broker's role and id.")
	ControllerAddrs = ofBroker("controllerAddr", addresses, nil, atStart,
		"The addresses of all controllers.")
	ControllerHeartbeat = ofBroker("brokerHeartbeatInterval", millis(1).orDefault(), time.Second, atStart,
		"Interval between heartbeats to the controllers.")
	ControllerTimeout = ofBroker("controllerHeartBeatTimeoutMills", millis(1).orDefault(), 4*time.Second, atStart,
		"A master that sends no heartbeat for this long is replaced. RocketMQ: 10000.")
	ControllerPoll = ofBroker("syncBrokerMetadataPeriod", millis(1).orDefault(), time.Second, atStart,
		"Interval at which the broker checks its role and in-sync set with the controller. RocketMQ: 5000.")
	ElectionPriority = ofBroker("brokerElectionPriority", number[int32](math.MinInt32, maxInt), maxInt, atStart,
		"Of brokers with equal logs, the one with the smallest value is elected.")
	InSyncReplicas = ofBroker("inSyncReplicas", number[int](0, maxInt), 0, live,
		"Replicas, the master included, that must have a message before it is acknowledged. 0: 2 for a `SYNC_MASTER` (RocketMQ: 1).")
	MinInSyncReplicas = ofBroker("minInSyncReplicas", number[int](0, maxInt), 1, live,
		"Lower bound of `inSyncReplicas`. Sends are rejected while the in-sync set is smaller.")
	AllAckInSyncStateSet = ofBroker("allAckInSyncStateSet", boolean, true, atStart,
		"A message is acknowledged only when the whole in-sync set has it (RocketMQ: false).")
	SlaveTimeout = ofBroker("slaveTimeout", millis(0).orDefault(), 3*time.Second, live,
		"The longest time that a send waits for slaves. A remoting send waits 2.25 s at most for the flush and the slaves together, unless this setting or `syncFlushTimeout` is above its default.")
	SlaveReadEnable = ofBroker("slaveReadEnable", boolean, false, live,
		"Consumers that are far behind are told to pull from a slave.")
	AsyncLearner = ofBroker("asyncLearner", boolean, false, atStart,
		"The broker copies the log but never joins the in-sync set.")
	BrokerSite = ofBroker(SiteName, text, "", atStart,
		"Gantry's own. The site in which the broker stands. Outside its master's site it is a standby, which delays no send. It needs controllers.")
	SyncFromLastFile = ofBroker("syncFromLastFile", boolean, false, atStart,
		"An empty slave copies only the master's last log file, and earlier ones from the oldest delayed or popped message or open transaction on.")
	HATLS = ofBroker("haTlsEnable", boolean, true, atStart,
		"Gantry's own. `false` exempts the replication stream from `--tls` and `--tls-required`: Java brokers have no TLS there.")
	HAListenPort = ofBroker("haListenPort", portOrNone, 0, atStart,
		"Replication port. 0: `listenPort` + 1 if `brokerRole` or `enableControllerMode` is set; else none under `gantry serve`, and a free one under `gantry broker`.")
	HABindAddress = ofBroker("haBindAddress", text, "", atStart,
		"Gantry's own. The address of the replication port, if not `bindAddress`.")
	HAAdvertise = ofBroker("brokerIP2", text, "", live,
		"The host at which the other replicas reach this broker, if not `brokerIP1`. Under a controller it changes at the start only.")
	HAAllowedAddresses = ofBroker("haAllowedAddresses", text, "", live,
		"Gantry's own. Addresses and networks that may replicate without a login, and without being a broker of the cluster: `10.0.0.7;10.1.0.0/16`.")
	HAMasterAddress = ofBroker("haMasterAddress", text, "", atStart,
		"A slave's fixed source, `host:port` of the master's replication port.")
	HATransferBatchSize = ofBroker("haTransferBatchSize", size[int](1).orDefault(), 32<<10, atStart,
		"Size of a frame of the replication stream, unless one record is larger.")
	HAHeartbeat = ofBroker("haSendHeartbeatInterval", millis(0).orDefault(), 5*time.Second, atStart,
		"Interval between heartbeats on an idle replication stream.")
	HAMaxSilence = ofBroker("haHousekeepingInterval", millis(0).orDefault(), 20*time.Second, atStart,
		"A replication stream that is silent for this long is closed.")
	HAMaxLag = ofBroker("haMaxTimeSlaveNotCatchup", millis(0).orDefault(), 5*time.Second, live,
		"Lag after which a slave leaves the in-sync set (RocketMQ: 15000). A master whose disk hangs for twice as long is replaced.")

	ArchiveLocation = ofBroker("archiveLocation", text, "", atStart,
		"Gantry's own. The directory or [bucket](../operate/archive.md#set-up-an-s3-bucket-or-a-shared-directory) of the [archive](../operate/archive.md). Empty: `archive/` in the store directory.")
	ArchiveUndoTime = ofBroker("archiveUndoTime", hours, 24*time.Hour, live,
		"Gantry's own. How long archived messages that were deleted can be [brought back](../operate/retention.md#undo-an-accidental-deletion-or-purge). Time without a running master is not counted. 0 deletes them at once.")
	Compaction = ofBroker("enableCompaction", boolean, true, live,
		"`false`: [compaction topics](../operate/archive.md#log-compaction-keep-the-newest-message-of-each-key) get no new messages into the archive, so those expire with the log.")
	CompactionInterval = ofBroker("compactionScheduleInternal", millis(1), 15*time.Minute, live,
		"How long a new message of a compaction topic waits before its queue is compacted.")
	CompactionMemory = ofBroker("maxOffsetMapSize", sizeWithin[int64](1, math.MaxInt64), 100<<20, live,
		"The bytes of memory for the keys of one compaction, at most an eighth of `memoryLimit`. A queue with more new keys takes several runs.")

	AcceptUnservedState = ofBroker("acceptUnservedState", boolean, false, atStart,
		"Gantry's own. The broker starts although the directory has [unsupported state of RocketMQ 5](../migrate/from-rocketmq.md#what-gantry-cannot-take-over-as-it-is).")
	ExpireUnservedState = ofBroker("expireUnservedState", boolean, false, atStart,
		"Gantry's own. It is accepted, and has no effect.")

	MemoryLimit = ofBroker("memoryLimit", memorySize, 0, atStart,
		"Gantry's own. The [memory](../deploy/sizing.md#set-a-memory-limit) of the process, for every server command. 0: the limit of its cgroup, which also applies if it is lower.")
	TopicHistograms = ofBroker("metricsTopicHistograms", boolean, true, live,
		"Gantry's own. The metrics have the histograms of each topic, which are most of their size.")
	OTLPInterval = ofBroker("metricGrpcExporterIntervalInMills", millis(1), time.Minute, atStart,
		"Interval between exports under `OTLP_GRPC`.")
	OTLPTimeout = ofBroker("metricGrpcExporterTimeOutInMills", millis(1), 3*time.Second, atStart,
		"How long the collector may take for a request.")
	OTLPDelta = ofBroker("metricsInDelta", boolean, false, atStart,
		"Under `OTLP_GRPC`, counters and histograms have only what was added since the last export.")
	_ = register(external(Broker, OTLPTarget, text, atStart,
		"The collector for `OTLP_GRPC`: `http://HOST:PORT`. With `https://` or without a scheme it is reached by TLS, with the system's CAs."))
	_ = register(external(Broker, OTLPHeaders, secret, atStart,
		"Headers for the collector: `name:value,name:value`."))
	_ = register(external(Broker, MetricsLabel, text, atStart,
		"Labels for every metric: `name:value,name:value`. It does not apply to a broker that is embedded in a Go program."))
	_ = register(external(Broker, Exporter, text, atStart,
		"`PROM` opens the HTTP port without the console; `OTLP_GRPC` pushes the metrics to a collector; or `DISABLE`. It does not apply to a broker that is embedded in a Go program."))
	_ = register(external(Broker, ExporterHost, text, atStart,
		"The host of the HTTP port; by default `brokerIP1`."))
	_ = register(external(Broker, ExporterPort, text, atStart,
		"The number of the HTTP port; by default 5557."))
	_ = register(external(Broker, ConsoleUser, text, atStart,
		"Gantry's own. A user of the [console](../operate/console.md), with the server's own permissions. It does not apply to a broker that is embedded in a Go program."))
	_ = register(external(Broker, ConsolePassword, secret, atStart,
		"Gantry's own. The password of `consoleUser`. Neither value is reported to tools."))
	_ = register(external(Broker, RelayListen, text, atStart,
		"Gantry's own. The `HOST:PORT` of the [relay](../deploy/networking.md#the-relay-one-port-for-all-brokers), which is off by default. `--relay-listen` overrides it. It applies to `gantry proxy` too, but not to a broker that is embedded in a Go program."))
	_ = register(external(Broker, RelayAdvertise, text, atStart,
		"Gantry's own. The `HOST` or `HOST:PORT` that the relay's clients are told; by default the address at which they have reached it. `--relay-advertise` overrides it."))
	_ = register(external(Broker, "brokerConfigPath", path, shownOnly,
		"The file of `--config`."))
	// exportConfigs of mqadmin 4.9 fails without these two.
	_ = register(external(Broker, UseTLS, boolean, atStart,
		"The same as `tls.enable`. It does not apply to a broker that is embedded in a Go program."))
	_ = register(&row{owner: Broker, name: "filterServerNums", mode: shownOnly, value: "0", reason: "filter servers are not supported"})

	_ = register(only(Broker, "enableSlaveActingMaster", "false", useControllers))
	_ = register(only(Broker, "enableRemoteEscape", "false", useControllers))
	_ = register(only(Broker, "lockInStrictMode", "false", "queue locks are kept by the master alone"))
	_ = register(only(Broker, "rejectPullConsumerEnable", "false", noBanOfConsumers))
	_ = register(only(Broker, "litePullMessageEnable", "true", noBanOfConsumers))
	_ = register(only(Broker, "timerStopEnqueue", "false", noPauseOfTimers))
	_ = register(only(Broker, "timerStopDequeue", "false", noPauseOfTimers))
	_ = register(only(Broker, "startAcceptSendRequestTimeStamp", "0", "sends are not put off until a time; brokerPermission=4 rejects them"))
	_ = register(only(Broker, "socksProxyConfig", "{}", "connections through a SOCKS proxy are not supported"))
	_ = register(only(Broker, "messageStorePlugIn", "", noPlugIns))
	_ = register(only(Broker, "configManagerVersion", "v1", convertRocksDB))
	_ = register(only(Broker, "indexRocksDBEnable", "false", convertRocksDB))
	_ = register(only(Broker, "transRocksDBEnable", "false", convertRocksDB))
	_ = register(only(Broker, "timerRocksDBEnable", "false", convertRocksDB))
	_ = register(only(Broker, "useSingleRocksDBForAllConfigs", "false", convertRocksDB))
	_ = register(only(Broker, "fetchNamesrvAddrByAddressServer", "false", noLookup))
	_ = register(only(Broker, "enableBrokerContainerMode", "false", oneBrokerEach))
	_ = register(only(Broker, "isBrokerContainer", "false", oneBrokerEach))
	_ = register(only(Broker, "isInBrokerContainer", "false", oneBrokerEach))
)

// NoCheckLimit is the default of TransactionCheckMax. It is not 0, because RocketMQ's tools and brokers take the value for a plain number.
const NoCheckLimit = maxInt
