package console

import (
	"math"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/remoting"
)

type groupConfig = remoting.GroupConfig

var groupKind = &kind[groupConfig]{
	page: "group", section: "groups", newTitle: phrase.Of("New group"),
	settings: []setting[groupConfig]{
		flagSetting("consumeEnable", phrase.Of("May consume"), func(g *groupConfig) *bool { return &g.ConsumeEnable }),
		limitSetting("rate", metadata.AttrConsumeRate, phrase.Of("Messages delivered a second"), 0, metadata.MaxRate, groupAttributes),
		pauseSetting(),
		flagSetting("consumeBroadcastEnable", phrase.Of("May broadcast"), func(g *groupConfig) *bool { return &g.ConsumeBroadcastEnable }),
		flagSetting("consumeMessageOrderly", phrase.Of("Ordered delivery"), func(g *groupConfig) *bool { return &g.ConsumeMessageOrderly }).
			withHint(phrase.Of("for POP and gRPC consumers")),
		numberSetting("retryMaxTimes", phrase.Of("Retries before a dead letter"), 0, math.MaxInt32, func(g *groupConfig) *int32 { return &g.RetryMaxTimes }).
			withHint(phrase.Of("a remoting client's own maxReconsumeTimes comes first")),
		numberSetting("retryQueueNums", phrase.Of("Retry queues"), 0, metadata.MaxQueueNums, func(g *groupConfig) *int32 { return &g.RetryQueueNums }),
		retryPolicySetting(),
		numberSetting("brokerId", phrase.Of("Replica to read from"), 0, math.MaxInt64, func(g *groupConfig) *int64 { return &g.BrokerID }).
			withHint(phrase.Of("0 is the master")),
		numberSetting("whichBrokerWhenConsumeSlowly", phrase.Of("Replica when far behind"), 0, math.MaxInt64, func(g *groupConfig) *int64 { return &g.WhichBrokerWhenConsumeSlowly }),
		flagSetting("notifyConsumerIdsChangedEnable", phrase.Of("Tell members who joins and leaves"), func(g *groupConfig) *bool { return &g.NotifyConsumerIDsChanged }),
		withoutLimits(attributesSetting("", groupAttributes), groupAttributes),
	},
	valid: metadata.ValidGroup, defaults: remoting.NewGroupConfig, read: (*admin.Admin).GroupConfigAt,
	request: func(g groupConfig) *remoting.Command {
		req := remoting.NewRequest(remoting.ReqUpdateAndCreateSubscriptionGroup, nil)
		req.Body = remoting.EncodeBody(&g)
		return req
	},
	write: func(v *visit, b admin.Broker, from, to groupConfig) error {
		to.Attributes = attributeChanges(from.Attributes, to.Attributes)
		return v.admin.UpdateGroup(v.ctx(), b.Addr, to)
	},
	warnings: func(_ *visit, b admin.Broker, from *groupConfig, to groupConfig) (warnings []phrase.Phrase) {
		if from != nil && from.ConsumeMessageOrderly && !to.ConsumeMessageOrderly {
			warnings = append(warnings, phrase.Of("The group is no longer ordered, so its messages may overtake each other."))
		}
		if !to.ConsumeEnable || metadata.ConsumeLimitOf(to.Attributes).Paused {
			warnings = append(warnings, phrase.Of("The group gets no messages from %s. They wait, and may expire.", b.Name))
		}
		if to.RetryQueueNums == 0 {
			warnings = append(warnings, phrase.Of("Without a retry queue, a message that fails is dropped."))
		}
		return warnings
	},
}
