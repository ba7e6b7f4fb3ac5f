package settings

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// This file says of each setting of a broker whether brokers that share topics must agree on it.
// The values are texts, as Gantry and RocketMQ show them to tools.

// A Weight says what depends on a compared setting.
type Weight int

const (
	// Keeping decides how long and how safely a message is kept, or when it is delivered.
	Keeping Weight = iota
	// Serving decides whether a broker takes a request that another one takes.
	Serving
	// OneIsEnough is a service that a cluster has as long as one of its brokers has it.
	OneIsEnough
)

// A rule compares one setting.
type rule struct {
	name   string
	weight Weight
	// covers reports whether a broker with the value other does all that one with the value has does.
	covers func(has, other string) bool
	// java is RocketMQ's default if that is not Gantry's. It also stands for the value of a broker that lacks
	// the setting. Without it, such a broker is not compared.
	java *string
}

var rules = []rule{
	{"fileReservedTime", Keeping, atLeast, nil},
	{"cleanFileForciblyEnable", Keeping, deletesNoSooner, new("true")},
	{"flushDiskType", Keeping, offers("SYNC_FLUSH"), new("ASYNC_FLUSH")},
	{"transientStorePoolEnable", Keeping, offers("false"), nil},
	{"enableCompaction", Keeping, offers("true"), nil},
	{"archiveUndoTime", Keeping, atLeast, nil},
	{"backupLocation", Keeping, alsoSet, new("")},
	{"minLiteTTl", Keeping, atLeast, nil},
	{"transactionCheckMax", Keeping, atLeast, new("15")},
	{"transactionCheckInterval", Keeping, atLeast, new("60000")}, // in RocketMQ 4
	{"messageDelayLevel", Keeping, sameDelays, nil},
	{"keepDelayLevel", Keeping, strings.EqualFold, new("true")},
	{"timerWheelEnable", Keeping, offers("true"), new("false")},
	{"timerMaxDelaySec", Keeping, atLeast, nil},
	{"priorityOrderAsc", Keeping, strings.EqualFold, nil},

	{"maxMessageSize", Serving, atLeast, nil},
	{"rejectTransactionMessage", Serving, offers("false"), nil},
	{"recallMessageEnable", Serving, offers("true"), new("false")},
	{"enablePropertyFilter", Serving, offers("true"), new("false")},
	{"filterSupportRetry", Serving, strings.EqualFold, nil},
	{"enableMultiDispatch", Serving, offers("true"), nil},
	{"messageIndexEnable", Serving, offers("true"), nil},
	{"defaultMessageRequestMode", Serving, strings.EqualFold, new("PULL")},
	{"autoCreateSubscriptionGroup", Serving, offers("true"), nil},

	{"autoCreateTopicEnable", OneIsEnough, offers("true"), nil},
	{"traceTopicEnable", OneIsEnough, offers("true"), nil},
}

// withoutRule has the other settings, by the reason for which they have no rule. A test fails for a
// setting that is in neither table.
var withoutRule = []struct{ why, names string }{
	{"WaitsForSlave compares them together", `brokerRole enableControllerMode inSyncReplicas minInSyncReplicas allAckInSyncStateSet`},
	{"they are compared with the users", `aclEnable authenticationEnabled authorizationEnabled`},
	{"they are compared with the servers in a broker's process", `namesrvAddr controllerAddr relayListen metricsExporterType`},
	{"they name or place one broker", `brokerClusterName brokerName brokerId regionId siteName brokerIP1 brokerIP2 advertisedPort bindAddress listenPort
		grpcServerPort haListenPort haBindAddress haMasterAddress relayAdvertise fetchNameSrvAddrByDnsLookup storePathRootDir storePathCommitLog
		readOnlyCommitLogStorePaths archiveLocation clusterTopicEnable brokerTopicEnable msgTraceTopicName rocketmqHome aclFile`},
	{"they say how one broker is taken out or started", `brokerPermission allowRecallWhenBrokerNotWriteable acceptUnservedState expireUnservedState`},
	{"they concern the form of files", `mappedFileSizeCommitLog mappedFileSizeConsumeQueue mapperFileSizeBatchConsumeQueue mappedFileSizeConsumeQueueExt
		mappedFileSizeTimerLog maxHashSlotNum maxIndexNum checkCRCOnRecover enabledAppendPropCRC forceVerifyPropCRC enableConsumeQueueExt enableLmq
		timerPrecisionMs timerRollWindowSlot useSeparateRetryQueue`},
	{"they fit a broker to its machine", `deleteWhen deleteFileBatchMax diskMaxUsedSpaceRatio diskSpaceCleanForciblyRatio diskSpaceWarningLevelRatio
		transientStorePoolSize writeWithoutMmap warmMapedFileEnable dataReadAheadEnable scrubRate memoryLimit maxOffsetMapSize accessMessageInMemoryMaxRatio
		maxTransferCountOnMessageInMemory maxTransferBytesOnMessageInMemory maxTransferCountOnMessageInDisk maxTransferBytesOnMessageInDisk
		timerCongestNumEachSlot popPollingSize maxPopPollingSize enablePopMessageThreshold popInflightMessageThreshold enableLmqQuota maxLmqConsumeQueueNum
		maxLiteSubscriptionCount popMaxWaitingByKey`},
	{"they set a pace, and a message gets the same promises at any", `syncFlushTimeout flushIntervalCommitLog flushCommitLogThoroughInterval
		flushCommitLogLeastPages flushDelayOffsetInterval commitIntervalCommitLog readUnCommitted osPageCacheBusyTimeOutMills cleanResourceInterval
		serverChannelMaxIdleTimeSeconds registerNameServerPeriod registerBrokerTimeoutMills longPollingEnable shortPollingTimeMills flushConsumerOffsetInterval
		transactionTimeOut compactionScheduleInternal backupIntervalMillis backupReservedTime backupVerifyTime liteTtlCheckInterval
		liteSubscriptionCheckInterval liteSubscriptionCheckTimeoutMills popFromRetryProbabilityForPriority defaultPopShareQueueNum`},
	{"they work within one replica group", `brokerHeartbeatInterval controllerHeartBeatTimeoutMills syncBrokerMetadataPeriod brokerElectionPriority
		slaveTimeout slaveReadEnable asyncLearner syncFromLastFile haTlsEnable haAllowedAddresses haTransferBatchSize haSendHeartbeatInterval
		haHousekeepingInterval haMaxTimeSlaveNotCatchup`},
	{"they belong to a gRPC endpoint, which serves all brokers alike", `grpcAutoCreateTopicEnable maxLiteTopicSize maxLiteRenewNumPerChannel
		maxSyncLiteSubscriptionRate grpcClientConsumerMinLongPollingTimeoutMillis maxInvisibleTimeMills minInvisibleTimeMillsForRecv maxMessageGroupSize
		maxTransactionRecoverySecond maxUserPropertySize userPropertyMaxNum`},
	{"they concern tools and monitoring", `configBlackList useServerSideResetOffset defaultTopicQueueNums traceOn storeReplyMessageEnable
		metricsTopicHistograms metricGrpcExporterIntervalInMills metricGrpcExporterTimeOutInMills metricsInDelta metricsGrpcExporterTarget
		metricsGrpcExporterHeader metricsLabel metricsPromExporterHost metricsPromExporterPort consoleUser consolePassword`},
	{"they say how one server checks and signs requests", `useTLS aclStrictWhiteList authenticationWhitelist authorizationWhitelist initAuthenticationUser
		innerClientAuthenticationCredentials migrateAuthFromV1Enabled authenticationProvider authenticationMetadataProvider authorizationProvider
		authorizationMetadataProvider namesrvAclEnable`},
}

// atLeast is for a number of which more is better. What is no number must be the same.
func atLeast(has, other string) bool {
	x, errX := strconv.ParseInt(has, 10, 64)
	y, errY := strconv.ParseInt(other, 10, 64)
	return has == other || errX == nil && errY == nil && y >= x
}

// offers is for a setting of which one value promises more than the others.
func offers(value string) func(has, other string) bool {
	return func(has, other string) bool { return !strings.EqualFold(has, value) || strings.EqualFold(other, value) }
}

// deletesNoSooner compares values of cleanFileForciblyEnable.
func deletesNoSooner(has, other string) bool {
	order := []string{"true", "", "false"}
	return slices.Index(order, strings.ToLower(other)) >= slices.Index(order, strings.ToLower(has))
}

// alsoSet is for a place, of which each broker has its own.
func alsoSet(has, other string) bool { return has == "" || other != "" }

// sameDelays takes 60s for 1m.
func sameDelays(has, other string) bool {
	x, errX := message.ParseDelayLevels(has)
	y, errY := message.ParseDelayLevels(other)
	if errX != nil || errY != nil {
		return has == other
	}
	for level := range max(x.Max(), y.Max()) {
		if x.Delay(level+1) != y.Delay(level+1) {
			return false
		}
	}
	return true
}

// A Shortfall is a setting by which one broker does something that another does not.
type Shortfall struct {
	Name       string
	Has, Other string // the values of the two brokers
	Weight     Weight
	// HasIsJavas and OtherIsJavas say that this value is RocketMQ's default, and the opposite one is Gantry's.
	HasIsJavas, OtherIsJavas bool
	// OwnValue says that the other broker needs a value of its own, and not Has.
	OwnValue bool
}

// Shortfalls returns what a broker with the settings other lacks of one with the settings has.
func Shortfalls(has, other map[string]string) (all []Shortfall) {
	for _, r := range rules {
		x, knownX := r.valueIn(has)
		y, knownY := r.valueIn(other)
		if !knownX || !knownY || r.covers(x, y) {
			continue
		}
		s := Shortfall{Name: r.name, Has: x, Other: y, Weight: r.weight, OwnValue: r.name == BackupLocation.row.name}
		if usual := OfNewBroker()[r.name]; r.java != nil {
			s.HasIsJavas, s.OtherIsJavas = x == *r.java && y == usual, y == *r.java && x == usual
		}
		all = append(all, s)
	}
	return all
}

func (r rule) valueIn(config map[string]string) (value string, known bool) {
	value, known = config[r.name]
	if !known && r.java != nil && len(config) > 0 {
		return *r.java, true
	}
	return strings.TrimSpace(value), known
}

// WaitsForSlave reports whether a master with these settings confirms a message only when a second replica has it.
func WaitsForSlave(config map[string]string) bool {
	on := func(name string) bool { return strings.EqualFold(config[name], "true") }
	inSync, _ := strconv.Atoi(config["inSyncReplicas"]) // RocketMQ 4 has neither
	least, _ := strconv.Atoi(config["minInSyncReplicas"])
	switch {
	case on("enableDLegerCommitLog"):
		return true
	case on("enableControllerMode"):
		return on("allAckInSyncStateSet") || max(inSync, least) > 1
	}
	return config["brokerRole"] == "SYNC_MASTER" && max(cmp.Or(inSync, 2), least) > 1
}

// OfNewBroker returns the settings of a Gantry broker that is started without any. Of the store's
// settings it has only those with a rule.
func OfNewBroker() map[string]string {
	all := make(map[string]string)
	o := store.Options{Reserved: DefaultRetention, TimerMaxDelay: 72 * time.Hour, MaxMessageSize: message.DefaultMaxMessageSize, DelayLevels: message.DefaultDelayLevels}
	for _, f := range storeFields(&o) {
		if slices.ContainsFunc(rules, func(r rule) bool { return r.name == f.name }) {
			all[f.name] = f.show(f.get())
		}
	}
	for _, r := range slices.Concat(table[Broker], table[Access]) {
		if r.stored() {
			all[r.name] = r.show(r.fallback)
		}
	}
	return all
}
