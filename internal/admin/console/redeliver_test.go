package console

import (
	"errors"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/remoting"
)

func TestRedeliver(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	synctest.Test(t, func(t *testing.T) {
		var refused int32
		r := newRig(t, Options{Users: Users{Login: func(string, string, netip.Addr) (Rights, error) {
			return func(req *remoting.Command) error {
				if req.Code == refused && req.Ext.Value("consumerGroup")+req.Ext.Value("group") == "billing" {
					return errors.New("not yours")
				}
				return nil
			}, nil
		}}}).orders()
		r.login("ann", "hers")
		r.call(remoting.ReqHeartBeat, nil, []byte(`{"clientID":"host@7","consumerDataSet":[{"groupName":"billing","consumeType":"CONSUME_PASSIVELY",
			"messageModel":"CLUSTERING","subscriptionDataSet":[{"topic":"Orders","subString":"*"},{"topic":"%RETRY%billing","subString":"*"}]}]}`))
		id := r.send("once more", "KEYS", markup).OffsetMsgID
		r.call(remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: "billing", Topic: "Orders", CommitOffset: 1}, nil)
		message := r.get("message?topic=Orders&id=" + id)
		end := r.logEnd()
		asked := message.press("Deliver again").want(200, "Deliver this message to billing again?", "through %RETRY%billing", markup, "once more")
		if len(asked.all(`(<script)`)) > 0 || r.logEnd() != end {
			t.Errorf("the preview has stored something, or has markup: %s", asked.Body)
		}
		asked.confirmed(200, "on its way to billing")
		r.post("redeliver", "topic=Orders&group=nobody&id="+id).want(404, "no group")
		r.call(remoting.ReqUpdateAndCreateSubscriptionGroup, nil, []byte(`{"groupName":"audit"}`))
		r.post("redeliver", "topic=Orders&group=audit&id="+id).want(409, "does not consume")
		r.post("redeliver", "topic=Orders&id="+id).want(400, "group")

		refused = remoting.ReqConsumerSendMsgBack
		message.press("Deliver again").want(403, "not yours")
		refused = remoting.ReqPullMessage
		r.get(message.path).want(200, "billing", "!Deliver again")

		time.Sleep(time.Hour + time.Minute) // the rig's delay of a retry
		r.logEnd()
		r.get("topic?name=Orders").want(200, "Messages 1 ")
		r.get("messages?topic=%25RETRY%25billing").want(200, "0 / 0", "once more", "!0 / 1")
	})
}
