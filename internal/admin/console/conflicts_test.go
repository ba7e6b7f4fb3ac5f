package console

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

func TestGroupShowsWaitsAndSkips(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		r.get("group?name=billing").want(200, "!Queues waiting for a subscription")
		r.post("group-settings", "name=billing&broker=broker-a&attributes=subscription.conflict%3Dwait,subscription.wait%3D2s").confirmed(200)
		pop := func(tags string) {
			must(r.client.Pop(t.Context(), r.pair.Addr, "broker-a", &remoting.PopMessageRequest{
				ConsumerGroup: "billing", Topic: "Orders", MaxMsgNums: 1, BornTime: time.Now().UnixMilli(), ExpType: remoting.ExpressionTag, Exp: tags,
			}))
		}
		pop("a || b")
		r.send("one", "TAGS", "b")
		pop("a")
		r.get("group?name=billing").want(200, "Queues waiting for a subscription 1", "Wanted messages skipped 0")
		time.Sleep(2 * time.Second)
		pop("a")
		r.get("group?name=billing").want(200, "Queues waiting for a subscription 0", "Wanted messages skipped 1")
	})
}
