package broker

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

func TestSpellingGainsNoRights(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startWithUsers(t)
		r.CreateTopic("Mine", 1)
		r.CreateTopic("Theirs", 1)
		ann := r.newUser("ann", "Topic:Mine All", "Group:Mine All")
		for _, tt := range []struct {
			code       int32
			body, name string // body has %s in place of the member called name
		}{
			{remoting.ReqHeartBeat, `{"ClientID":"c","ConsumerDataSet":[{%s}]}`, "groupName"},
			{remoting.ReqHeartBeat, `{client_id:'c',consumer_data_set:[{GroupName:'Mine',SubscriptionDataSet:[{%s}]}]}`, "topic"},
			{remoting.ReqHeartBeat, `{"clientID":"c","consumerDataSet":{"groupName":"Mine","subscriptionDataSet":{"subString":"*",%s}}}`, "topic"},
			{remoting.ReqHeartBeat, `{"clientID":"c","consumerDataSet":[{},{"groupName":"Mine","subscriptionDataSet":[{},{%s}]}]}`, "topic"},
			{remoting.ReqLockBatchMQ, `{"ClientId":"c",%s,"MqSet":[{"Topic":"Mine","BrokerName":"b"}]}`, "consumerGroup"},
			{remoting.ReqUnlockBatchMQ, `{"ClientId":"c","ConsumerGroup":"Mine","MqSet":[{%s,"BrokerName":"b"}]}`, "topic"},
			{remoting.ReqCheckClientConfig, `{"Group":"Mine","SubscriptionData":{%s}}`, "topic"},
			{remoting.ReqQueryAssignment, `{"ClientId":"c","ConsumerGroup":"Mine",%s}`, "topic"},
			{remoting.ReqSetMessageRequestMode, `{%s,"Topic":"Mine","Mode":"pop"}`, "consumerGroup"},
			{remoting.ReqBatchAckMessage, `{"Acks":[{"consumerGroup":"Mine",%s}]}`, "topic"},
			{remoting.ReqUpdateAndCreateSubscriptionGroup, `{%s}`, "groupName"},
			{remoting.ReqUpdateAndCreateTopicList, `{"TopicConfigList":[{%s}]}`, "topicName"},
		} {
			exact, other := tt.name, strings.ToUpper(tt.name)+"_"
			for members, want := range map[string]int32{
				fmt.Sprintf(`%q:"Mine"`, other):                    remoting.CodeSuccess,
				fmt.Sprintf(`%q:"Theirs"`, other):                  denied,
				fmt.Sprintf(`%q:"Mine",%q:"Theirs"`, exact, exact): denied,
				fmt.Sprintf(`%q:"Mine",%q:"Theirs"`, exact, other): remoting.CodeSystemError,
				fmt.Sprintf(`%q:"Theirs",%q:"Mine"`, other, exact): remoting.CodeSystemError,
			} {
				ann.Answered(want, tt.code, fmt.Sprintf(tt.body, members))
			}
		}
		r.Answered(remoting.CodeSubscriptionGroupNotExist, remoting.ReqGetSubscriptionGroupConfig, "", "group", "Theirs")

		// The names of ext fields are exact, for the rights as for the handler.
		send := []string{"e", "0", "f", "0", "g", "1", "h", "0"}
		ann.Answered(0, remoting.ReqSendMessageV2, "m", append(send, "b", "Mine", "B", "Theirs")...)
		ann.Answered(denied, remoting.ReqSendMessageV2, "m", append(send, "B", "Mine")...)
		ann.Answered(denied, remoting.ReqPopMessage, "", "consumerGroup", "Mine", "topic", "Theirs", "Topic", "Mine")

		// An item with a wrong size hides no queue from the check.
		batch, _ := message.AppendBatchItem(BatchOf(t, "first"), message.BatchItem{Properties: message.NewProperties(message.PropInnerMultiDispatch, "%LMQ%theirs")})
		batch[3] = byte(len(batch))
		ann.Answered(denied, remoting.ReqSendBatchMessage, string(batch), append(send, "b", "Mine", "m", "true")...)
		if got := r.Bodies("Theirs", 0, 0); got != nil {
			t.Errorf("Theirs has %q", got)
		}

		// A position with an exponent names the same message for the rights as for the handler.
		for topic, want := range map[string]int32{"Mine": 0, "Theirs": denied} {
			at := SendBack(t, r.Send(topic, 0, "m").MsgID, "Mine").Offset
			ann.Answered(want, remoting.ReqViewMessageByID, "", "offset", fmt.Sprintf("%d0e-1", at))
		}
	})
}
