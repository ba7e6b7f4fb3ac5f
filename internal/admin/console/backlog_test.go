package console

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/admin/backlogs"
	"github.com/gantrymq/gantry/internal/admin/lags"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

func TestGroupShowsItsQueueByState(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	t.Parallel()
	for _, ordered := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, Options{}).orders()
			var sent []client.SendResult
			for i := range 10 {
				sent = append(sent, r.send(fmt.Sprint(i)))
			}
			for range 4 {
				r.send("later", "TIMER_DELAY_SEC", "3600")
			}
			r.giveUp(sent[0])
			popped := must(r.client.Pop(t.Context(), r.pair.Addr, "", &remoting.PopMessageRequest{
				ConsumerGroup: "billing", Topic: "Orders", QueueID: -1, MaxMsgNums: 5, InvisibleTime: time.Hour.Milliseconds(), Order: ordered,
			}))
			for i, m := range popped.Messages[:3] {
				change := client.ChangeRequest("billing", "Orders", m.Handle, time.Hour)
				if i == 0 {
					change.Ext.Set(ownfield.Extends, "true")
				}
				must(r.admin.Invoke(t.Context(), r.pair.Addr, change))
			}
			time.Sleep(time.Second)
			tiles, row := "Ready 5 In flight 3 Waiting for a retry 2 Delayed 4 Dead 1", " 5 3 2 4 1 "
			if ordered { // the queue is blocked
				tiles, row = "Ready 0 In flight 3 Waiting for a retry 2 Behind their key 5 Delayed 4 Dead 1", " 0 and 5 behind their key 3 2 4 1 "
			}
			r.get("group?name=billing").want(200, tiles)
			r.get("in-flight?group=billing").want(200, "3 in all", "Further messages that wait for a retry: 2.")
			r.get("delayed?group=billing").want(200, "2 in all", "a retry")
			for _, path := range []string{"groups", "topic?name=Orders", "./"} {
				r.get(path).want(200, "Waiting for a retry Delayed Dead billing ", row)
			}
		})
	}
}

func TestRetryOfAGroupThatPullsWaitsForItsDelay(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		_, at, _ := message.ParseOffsetID(r.send("x").OffsetMsgID)
		r.call(remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: "billing", Topic: "Orders", CommitOffset: 1}, nil)
		r.call(remoting.ReqConsumerSendMsgBack, &remoting.SendBackRequest{Group: "billing", Offset: int64(at), MaxReconsumeTimes: 16}, nil)
		r.logEnd()
		r.get("group?name=billing").want(200, "Ready 0 In flight 0 Waiting for a retry 1 Delayed 0 Dead 0")
		time.Sleep(2 * time.Hour)
		r.get("group?name=billing").want(200, "Ready 1 In flight 0 Waiting for a retry 0 Delayed 0 Dead 0")
	})
}

func TestMessageShowsItsOwnPropertiesFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		sent := r.send("x", "region", "eu", "TAGS", "paid")
		for _, path := range []string{"message?topic=Orders&id=" + sent.OffsetMsgID, "messages?topic=Orders"} {
			shown, folded, _ := strings.Cut(r.get(path).want(200).Body.String(), "<summary>System properties</summary>")
			if !strings.Contains(shown, "<dt>region") || !strings.Contains(shown, "<dt>TAGS") || strings.Contains(shown, "UNIQ_KEY") || !strings.Contains(folded, "<dt>UNIQ_KEY") {
				t.Errorf("%s:\n%s\nfolded:\n%s", path, shown, folded)
			}
		}
	})
}

func TestGroupNamesTheKeyThatHoldsAQueueUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		r.post("group-settings", "name=billing&broker=broker-a&order=key").confirmed(200)
		for _, key := range []string{"<b>alice", "<b>alice", "<b>alice", "bob"} {
			r.send("job of "+key, message.PropShardingKey, key)
		}
		must(r.client.Pop(t.Context(), r.pair.Addr, "", &remoting.PopMessageRequest{
			ConsumerGroup: "billing", Topic: "Orders", QueueID: -1, MaxMsgNums: 5, InvisibleTime: time.Hour.Milliseconds(),
		}))
		p := r.get("group?name=billing").want(200, "Ready 0 In flight 2 Waiting for a retry 0 Behind their key 2 ", `"<b>alice" Orders / broker-a / 0 2 0 1 `)
		r.get(p.all(`href="(message\?[^"]*)"`)[0]).want(200, "job of <b>alice")
		r.get("groups").want(200, "0 and 2 behind their key 2 0 ")
	})
}

func TestBacklogSaysWhatThePageHadNoTimeToCount(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		r.giveUp(r.send("x"))
		late := backlogs.New(r.admin)
		time.Sleep(time.Minute)
		b := late.Of(t.Context(), lags.Progress{Group: "billing"}, []string{"Orders", "%RETRY%billing"})
		if !b.Delayed.Incomplete || !b.RetryingIncomplete || b.Dead.Count != 1 || b.Dead.Unchecked != 1 {
			t.Errorf("%+v", b)
		}
	})
}
