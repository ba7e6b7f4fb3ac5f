package console

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

const waitingMarkup = `<img src=x>`

// withWaiting gives Orders a delayed message, an open transaction, and a message that blocks its queue.
func (r *rig) withWaiting() *rig {
	r.send("popped", "KEYS", waitingMarkup)
	r.send("delayed", "DELAY", "1", "KEYS", waitingMarkup)
	r.call(remoting.ReqSendMessage, &remoting.SendMessageRequest{
		Topic: "Orders", SysFlag: int32(message.TxPrepared),
		Properties: string(message.NewProperties("TRAN_MSG", "true", "PGROUP", waitingMarkup, "UNIQ_KEY", "half")),
	}, []byte("half"))
	must(0, r.pair.Broker.Store().WaitDispatched(r.t.Context()))
	must(r.client.Pop(r.t.Context(), r.pair.Addr, "", &remoting.PopMessageRequest{
		ConsumerGroup: "poppers", Topic: "Orders", QueueID: -1, MaxMsgNums: 1, InvisibleTime: time.Hour.Milliseconds(), Order: true,
	}))
	return r
}

func TestPagesOfWhatWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		r.get("transactions").want(200, "No transaction is open")
		r.withWaiting()
		for path, texts := range map[string][]string{
			"delayed":      {"level 1", "scheduled", `"dueTimestamp"`},
			"transactions": {"not connected", "Transaction open", `"producerConnected":false`},
			"in-flight":    {"blocks its queue", "poppers delivered", `"ordered":true`},
		} {
			p := r.get(path+"?topic=Orders&sort=-topic").want(200, waitingMarkup, texts[0])
			if strings.Contains(p.Body.String(), waitingMarkup) {
				t.Errorf("%s has the markup unescaped", path)
			}
			link := p.all(`href="(message\?[^"]*)"`)[0]
			r.get(link).want(200, texts[1])
			r.get(link+"&lang=zh").want(200, "消息轨迹")
			r.get(path+"?format=json").want(200, texts[2])
			r.get(path+"?lang=zh").want(200, "待确认")
			r.get(path + "?topic=None").want(404)
		}
	})
}

func TestTextsOfBrokersAreTranslated(t *testing.T) {
	for _, text := range []string{
		waitwire.GapSearchCut, waitwire.GapTimers, waitwire.GapInFlight, waitwire.GapTransactions, waitwire.GapHalvesCut, waitwire.GapYoung,
		waitwire.Open, waitwire.Committed, waitwire.RolledBack, waitwire.GivenUp, waitwire.Unknown,
	} {
		if chineseTexts()[text] == "" {
			t.Errorf("zh/ has no translation of %q", text)
		}
	}
}

func TestSearchByContent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		for range pageSize + 1 {
			r.send("before " + waitingMarkup)
		}
		must(0, r.pair.Broker.Store().WaitDispatched(t.Context()))
		p := r.get("search?topic=Orders&text=%3CIMG&ignoreCase=on").want(200, "before "+waitingMarkup, "Messages searched: 50", "Left to search: 1.")
		if strings.Contains(p.Body.String(), waitingMarkup) {
			t.Error("the markup is unescaped")
		}
		r.get("search"+p.all(`rel="next" href="([^"]*)"`)[0]).want(200, "Messages searched: 1,", "None is left")
		r.get("search?topic=Orders&text=%3CIMG&lang=zh").want(200, "已搜索 51 条")
		r.get("search?topic=Orders&text=img&format=json").want(200, `"searchedMessages":50`)
		for _, query := range []string{"text=x", "topic=Orders&text=x&cursor=!", "topic=Orders&text=%FF", "topic=Orders&text=x&from=now&to=-1h"} {
			r.get("search?" + query).want(400)
		}
	})
}

func TestWhatWaitsAndSearchNeedTheVisitorsRights(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{Users: Users{Login: func(string, string, netip.Addr) (Rights, error) {
			return func(req *remoting.Command) error {
				if req.Code != remoting.ReqGetRouteInfoByTopic && req.Code != remoting.ReqGetBrokerClusterInfo {
					return errors.New("not yours")
				}
				return nil
			}, nil
		}}}).orders().withWaiting()
		r.login("ann", "hers")
		for _, path := range []string{"delayed", "transactions", "in-flight", "search"} {
			r.get(path+"?topic=Orders&text=popped").want(403, "!"+waitingMarkup)
		}
	})
}
