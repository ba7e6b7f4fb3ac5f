package console

import (
	"encoding/json"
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
		flagSetting("consumeBroadcastEnable", phrase.Of("May broadcast"), func(g *groupConfig) *bool { return &g.ConsumeBroadcastEnable }),
		flagSetting("consumeMessageOrderly", phrase.Of("Ordered delivery"), func(g *groupConfig) *bool { return &g.ConsumeMessageOrderly }).
			withHint(phrase.Of("for POP and gRPC consumers")),
		numberSetting("retryMaxTimes", phrase.Of("Retries before a dead letter"), -1, math.MaxInt32, func(g *groupConfig) *int32 { return &g.RetryMaxTimes }).
			withHint(phrase.Of("a remoting client's own maxReconsumeTimes comes first")),
		numberSetting("retryQueueNums", phrase.Of("Retry queues"), 0, metadata.MaxQueueNums, func(g *groupConfig) *int32 { return &g.RetryQueueNums }),
		{
			name: "groupRetryPolicy", label: phrase.Of("Retry policy"), hint: phrase.Of("JSON, as for gantry admin updateSubGroup -p"),
			get: func(g *groupConfig) string {
				policy, _ := admin.ParseRetryPolicy(g.RetryPolicy) // brokers of 4.x have none; the default is shown
				text, _ := json.Marshal(policy)
				return string(text)
			},
			set: func(g *groupConfig, text string) error {
				_, err := admin.ParseRetryPolicy([]byte(text))
				g.RetryPolicy = remoting.RawJSON(text)
				return err
			},
		},
		numberSetting("brokerId", phrase.Of("Replica to read from"), 0, math.MaxInt64, func(g *groupConfig) *int64 { return &g.BrokerID }).
			withHint(phrase.Of("0 is the master")),
		numberSetting("whichBrokerWhenConsumeSlowly", phrase.Of("Replica when far behind"), 0, math.MaxInt64, func(g *groupConfig) *int64 { return &g.WhichBrokerWhenConsumeSlowly }),
		flagSetting("notifyConsumerIdsChangedEnable", phrase.Of("Tell members who joins and leaves"), func(g *groupConfig) *bool { return &g.NotifyConsumerIDsChanged }),
		attributesSetting("", func(g *groupConfig) *map[string]string { return &g.Attributes }),
	},
	valid: metadata.ValidGroup, defaults: remoting.NewGroupConfig, read: (*admin.Admin).GroupConfigAt,
	may: func(v *visit, g groupConfig) error {
		return v.may(remoting.ReqUpdateAndCreateSubscriptionGroup, nil, remoting.EncodeBody(&g))
	},
	write: func(v *visit, b admin.Broker, from, to groupConfig) error {
		to.Attributes = attributeChanges(from.Attributes, to.Attributes)
		return v.admin.UpdateGroup(v.ctx(), b.Addr, to)
	},
	warnings: func(_ *visit, b admin.Broker, _ *groupConfig, to groupConfig) (warnings []phrase.Phrase) {
		if !to.ConsumeEnable {
			warnings = append(warnings, phrase.Of("The group gets no messages from %s. They wait, and may expire.", b.Name))
		}
		if to.RetryQueueNums == 0 {
			warnings = append(warnings, phrase.Of("Without a retry queue, a message that fails is dropped."))
		}
		return warnings
	},
}
