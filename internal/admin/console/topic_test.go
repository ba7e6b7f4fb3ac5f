package console

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/remoting"
)

func TestTopicOpensOnItsMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}, "fileReservedTime=48").orders()
		r.get("topic?name=Orders").want(200, "Retention 2 days", "No messages here", "peak 0")
		for _, n := range []int{3, 0, 1} {
			for range n {
				r.send(`{"customer":"Ada"}`, "region", "eu")
			}
			time.Sleep(29 * time.Second)
		}
		p := r.get("topic?name=Orders&minutes=15&sort=-maxOffset&sort-messages=tag").want(200, "Messages per 30 s peak 3", `"customer" : "Ada"`, "region eu")
		if got := p.all(` · (\d+)</title>`); len(got) != 30 || !slices.Equal(got[26:], strings.Fields("0 3 0 1")) {
			t.Errorf("the chart has %v", got)
		}
		r.call(remoting.ReqUpdateAndCreateTopic, &remoting.CreateTopicRequest{
			Topic: "Ledger", ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6, TopicFilterType: remoting.FilterTypeSingle, Attributes: "+message.type=FIFO,+reserve.time=5",
		}, nil)
		r.get("topic?name=Ledger").want(200, "Type fifo Retention 5 hours")
	})
}

func TestTopicDoesNotWaitForAnExport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{Memory: base.NewBudget(64 << 20)}).orders()
		r.send("the newest")
		export := must(r.opts.Memory.Borrow(nil, &r.forMessages, r.opts.Memory.Size()/3, time.Second))
		r.get("topic?name=Orders").want(200, "short of memory", "billing", "!the newest", "!No messages")
		export.Return()
		r.get("topic?name=Orders").want(200, "the newest", "!incomplete")
	})
}

func TestTopicForAUserWhoMayNotPull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rights := func(req *remoting.Command) error {
			if req.Code == remoting.ReqPullMessage || req.Code == remoting.ReqGetBrokerConfig {
				return errors.New("not yours")
			}
			return nil
		}
		r := newRig(t, Options{Users: Users{Login: func(string, string, netip.Addr) (Rights, error) { return rights, nil }}}).orders()
		r.send("confidential")
		r.login("ann", "hers")
		for _, filter := range []string{"", "&text=conf"} {
			r.get("topic?name=Orders"+filter).want(200, "do not allow reading", "Retention the broker's default", "billing", "!confidential", "!No messages", "!incomplete")
			r.get("tail?topic=Orders"+filter).want(403, "!confidential")
		}
	})
}
