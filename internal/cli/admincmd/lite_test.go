package admincmd

import (
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

func TestLiteVerbs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "enableLmq=true", "enableMultiDispatch=true")
		r.prints("updateTopic -b $A -t Chats -a +message.type=LITE,+lite.topic.expiration=60", "success")
		r.prints("updateSubGroup -b $A -g gateways --attributes +lite.bind.topic=Chats", "success")
		a, queue := admin.New(r.Connect()), message.LiteQueue("Chats", "one")
		do := func(code int32, h remoting.Header, body []byte) {
			t.Helper()
			if err := a.Do(t.Context(), r.A.Addr(), code, h, body); err != nil {
				t.Fatal(err)
			}
		}
		for offset := range int64(3) { // the pull waits until the message is readable, and leaves it as the lag
			do(remoting.ReqSendMessage, &remoting.SendMessageRequest{
				ProducerGroup: "P", Topic: "Chats", DefaultTopic: "TBW102", Properties: string(message.NewProperties(message.PropLiteTopic, "one")),
			}, []byte("text"))
			do(remoting.ReqPullMessage, &remoting.PullMessageRequest{
				ConsumerGroup: "gateways", Topic: queue, QueueOffset: offset, CommitOffset: offset, MaxMsgNums: 1, MaxMsgBytes: 1 << 20, Subscription: "*",
				SysFlag: remoting.PullSubscription | remoting.PullSuspend | remoting.PullCommitOffset, SuspendTimeoutMillis: 60_000,
			}, nil)
		}
		do(remoting.ReqLiteSubscriptionCtl, nil, remoting.EncodeBody(&remoting.LiteSubscriptions{Changes: []remoting.LiteSubscription{
			{Action: remoting.LitePartialAdd, ClientID: "c1", Group: "gateways", Topic: "Chats", LiteTopics: []string{"one"}},
		}}))

		r.both("getBrokerLiteInfo -b $A -d", `Topic Meta: \{"Chats":60\}`, `"currentLmqNum":1`)
		r.both("getParentTopicInfo -p Chats", ` 60 1 1 \[gateways\]`, `"liteTopicCount":1`)
		r.both("getLiteTopicInfo -p Chats -l one -s", ` 0 3 .* true 1\s\[c1@gateways\]`, `"maxOffset":3`)
		r.both("getLiteClientInfo -p Chats -g gateways -c c1 -s", `Lite Topics: \[%LMQ%.Chats.one\]`, `"liteTopicCount":1`)
		r.both("getLiteGroupInfo -p Chats -g gateways", `\s1 one 1 `, `"totalLagCount":1`)
		r.prints("getLiteGroupInfo -p Chats -g gateways -l one", ` 3 2 1 `)
		r.prints("triggerLiteDispatch -p Chats -g gateways", "dispatched")
		r.refuses("triggerLiteDispatch -p Chats -g gateways -b none", `no broker named "none"`)
		r.refuses("getParentTopicInfo -p Missing", "Missing")
	})
}
