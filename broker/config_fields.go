package broker

import (
	"github.com/gantrymq/gantry/internal/access/accessconf"
	"github.com/gantrymq/gantry/internal/settings"
)

// configFields connects the fields of Config to their settings. A new setting needs
// no entry here, unless Config is to have a field for it.
var configFields = settings.Bind(settings.Broker, func(c *Config) []settings.Field {
	return settings.WithRest(&c.rest, append(accessconf.Fields(&c.Access),
		settings.ClusterName.At(&c.ClusterName),
		settings.BrokerName.At(&c.BrokerName),
		settings.BrokerID.At(&c.BrokerID),
		settings.RegionID.At(&c.RegionID),

		settings.Advertise.At(&c.Advertise),
		settings.AdvertisedPort.At(&c.AdvertisedPort),
		settings.BindAddress.At(&c.BindAddress),
		settings.ListenPort.At(&c.ListenPort),
		settings.GRPCPort.At(&c.GRPCPort),
		settings.GRPCAutoCreateTopic.At(&c.GRPCAutoCreateTopic),
		settings.IdleTimeout.At(&c.IdleTimeout),
		settings.NameServerAddrs.At(&c.NameServers),
		settings.NameServersByDNS.At(&c.NameServersByDNS),
		settings.RegisterPeriod.At(&c.RegisterPeriod),
		settings.RegisterTimeout.At(&c.RegisterTimeout),

		settings.BrokerPermission.At(&c.BrokerPermission),
		settings.BrokerBlackList.At(&c.BlackList),
		settings.AutoCreateTopic.At(&c.AutoCreateTopic),
		settings.DefaultTopicQueueNums.At(&c.DefaultTopicQueueNums),
		settings.ClusterTopic.At(&c.ClusterTopic),
		settings.BrokerTopic.At(&c.BrokerTopic),
		settings.AutoCreateSubscriptionGroup.At(&c.AutoCreateSubscriptionGroup),
		settings.TraceTopic.At(&c.TraceTopic),
		settings.TraceTopicName.At(&c.TraceTopicName),
		settings.TraceOn.At(&c.TraceOn),
		settings.StoreReplyMessage.At(&c.StoreReplyMessage),

		settings.PropertyFilter.At(&c.EnablePropertyFilter),
		settings.FilterSupportRetry.At(&c.FilterSupportRetry),
		settings.LongPolling.At(&c.LongPolling),
		settings.ShortPolling.At(&c.ShortPolling),
		settings.UseServerSideResetOffset.At(&c.UseServerSideResetOffset),
		settings.InMemoryMaxRatio.At(&c.InMemoryMaxRatio),
		settings.FlushOffsetInterval.At(&c.FlushOffsetInterval),

		settings.Not(&settings.TimerWheel.Setting, &c.NoTimers),
		settings.Not(&settings.Recall.Setting, &c.NoRecall),
		settings.Not(&settings.RecallWhenReadOnly.Setting, &c.RecallNeedsWrite),

		settings.PopByDefault.At(&c.PopByDefault),
		settings.PopShareQueueNum.At(&c.PopShareQueueNum),
		settings.PopPollingSize.At(&c.PopPollingSize),
		settings.MaxPopPollingSize.At(&c.MaxPopPollingSize),
		settings.LimitPopInFlight.At(&c.LimitPopInFlight),
		settings.MaxPopInFlight.At(&c.MaxPopInFlight),

		settings.RejectTransactionMessage.At(&c.RejectTransactionMessage),
		settings.TransactionTimeout.At(&c.TransactionTimeout),
		settings.TransactionCheckInterval.At(&c.TransactionCheckInterval),
		settings.TransactionCheckMax.At(&c.TransactionCheckMax),

		settings.BrokerRole.At((*string)(&c.BrokerRole)),
		settings.ControllerMode.At(&c.EnableControllerMode),
		settings.ControllerAddrs.At(&c.Controllers),
		settings.ControllerHeartbeat.At(&c.ControllerHeartbeat),
		settings.ControllerTimeout.At(&c.ControllerTimeout),
		settings.ControllerPoll.At(&c.ControllerPoll),
		settings.ElectionPriority.At(&c.ElectionPriority),
		settings.InSyncReplicas.At(&c.InSyncReplicas),
		settings.MinInSyncReplicas.At(&c.MinInSyncReplicas),
		settings.Not(&settings.AllAckInSyncStateSet.Setting, &c.NoAllAckInSyncStateSet),
		settings.SlaveTimeout.At(&c.SlaveTimeout),
		settings.SlaveReadEnable.At(&c.SlaveReadEnable),
		settings.BrokerSite.At(&c.SiteName),
		settings.AsyncLearner.At(&c.AsyncLearner),
		settings.SyncFromLastFile.At(&c.SyncFromLastFile),
		settings.Not(&settings.HATLS.Setting, &c.HAPlain),
		settings.HAListenPort.At(&c.HAListenPort),
		settings.HABindAddress.At(&c.HABindAddress),
		settings.HAAdvertise.At(&c.HAAdvertise),
		settings.HAAllowedAddresses.At(&c.HAAllowedAddresses),
		settings.HAMasterAddress.At(&c.HAMasterAddress),
		settings.HATransferBatchSize.At(&c.HATransferBatchSize),
		settings.HAHeartbeat.At(&c.HAHeartbeat),
		settings.HAMaxSilence.At(&c.HAMaxSilence),
		settings.HAMaxLag.At(&c.HAMaxLag),

		settings.AcceptUnservedState.At(&c.AcceptUnservedState),
		settings.ExpireUnservedState.At(&c.ExpireUnservedState),
	))
})

// values returns a snapshot of c for the parts of the broker.
func (c *Config) values() *settings.Values { return configFields.Values(c) }
