package console

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

func TestWhoHoldsEachQueue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		r.send("one")
		r.get("group?name=billing").want(200, "Orders / broker-a / 0 nobody")
		r.busy() // its member does not tell its queues
		r.get("group?name=billing").want(200, "host@7 does not respond", "/ 0 host@7 presumably", "!incomplete")

		got := make(chan bool, 3)
		must(client.NewConsumer(t.Context(), r.client, client.ConsumerOptions{
			Group: "audit", Subscriptions: map[string]client.Expression{"Orders": {}}, From: remoting.FromFirstOffset,
			Handler: func(context.Context, message.Ext) client.Result {
				got <- true
				return client.Consumed()
			},
		}))
		<-got
		r.call(remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: "audit", Topic: "Orders"}, nil)
		id := must(r.admin.Consumers(t.Context(), "audit")).Connections[0].ClientID
		r.get("group?name=audit").want(200, "Orders / broker-a / 0 "+id, "!presumably", "!does not respond")
	})
}

func TestSizes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		r.send("one")
		r.send("two")
		end := float64(r.logEnd())
		r.call(remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: "billing", Topic: "Orders", CommitOffset: 1}, nil)
		if got := r.get("topic?name=Orders&format=json").json().Data["bytes"]; got != end {
			t.Errorf("the topic has %v bytes, the log %v", got, end)
		}
		if got := r.get("group?name=billing&format=json").json().Data["lagBytes"]; got != end/2 {
			t.Errorf("the lag has %v bytes, the log %v", got, end)
		}
	})
}
