package console

import (
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/admin/doctor"
	"github.com/gantrymq/gantry/internal/admin/sending"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

func TestFindingLinksToGroupTopicAndMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		r.giveUp(r.send("the older one", "UNIQ_KEY", markup))
		r.giveUp(r.send("the one that is meant", "UNIQ_KEY", markup))
		r.watched()()
		p := r.get("findings").want(200, "has the id "+markup)
		links := p.all(`href="([^"]*)"`)
		place := "message?broker=broker-a&offset=1&queue=0&topic=" + url.QueryEscape("%DLQ%billing")
		for _, want := range []string{"group?name=billing", "topic?name=Orders", "dead-letters?group=billing", place} {
			if !slices.Contains(links, want) {
				t.Errorf("no link to %s among %q", want, links)
			}
		}
		if strings.Contains(p.Body.String(), "<script") {
			t.Errorf("a message's id is markup: %s", p.Body)
		}
		r.get(place).want(200, "the one that is meant")
		r.get(strings.Replace(place, "offset=1", "offset=2", 1)).want(404, "no message at offset 2")
		r.get("findings?format=json").want(200, `"messages":[{"topic":"%DLQ%billing","brokerName":"broker-a","queueId":0,"queueOffset":1,`, `"kind":"resend-dead-letters"`)
		if links := r.get("findings?lang=zh").all(`href="([^"]*)"`); !slices.Contains(links, place) {
			t.Errorf("in Chinese, no link to the message among %q", links)
		}
	})
}

func TestLinksOfFindingsLeadToPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).ailing()
		r.call(remoting.ReqHeartBeat, nil, []byte(`{"clientID":"c","consumerDataSet":[{"groupName":"lost","consumeType":"CONSUME_PASSIVELY",
			"messageModel":"CLUSTERING","subscriptionDataSet":[{"topic":"Absent","subString":"*"}]}]}`))
		r.watched()()
		for _, link := range r.get("findings").want(200, "Topic Absent", "Create the topic on broker-a").all(`href="(\w[\w-]*\?[^"]*)"`) {
			r.get(link).want(200)
		}
	})
}

func TestListsMarkFindings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).ailing()
		r.watched()()
		r.get("topics").want(200, "Mine broker-a", "Orders write-only 3 findings")
		r.get("topics?sort=-findings&format=json").want(200, `"rows":[{"topic":"Orders"`, `"findings":3,"critical":true`)
		r.get("groups").want(200, "billing 3 findings")
	})
}

func TestFindingLinksToAHalfMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}, "transactionCheckInterval=86400000").orders()
		must(sending.Send(t.Context(), r.admin, &message.Message{Topic: "Orders", Body: []byte("undecided"), SysFlag: message.TxPrepared, Properties: message.NewProperties("TRAN_MSG", "true", "PGROUP", "shop")}))
		time.Sleep(time.Minute)
		r.opts.Doctor = doctor.NewWatch(r.opts.Client, doctor.Options{Window: time.Millisecond, Patience: time.Second})
		defer r.opts.Doctor.Close()
		must(r.opts.Doctor.Examine(t.Context()))
		links := r.get("findings").want(200, "Nobody answers").all(`href="(message\?[^"]*)"`)
		if len(links) != 1 {
			t.Fatalf("links to messages: %q", links)
		}
		r.get(links[0]).want(200, "undecided", "Transaction open")
	})
}

func TestNotesAreNoAlarms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		r.send("waits for a batch job")
		time.Sleep(time.Minute)
		r.opts.Doctor = doctor.NewWatch(r.opts.Client, doctor.Options{Window: time.Millisecond, Patience: time.Second})
		defer r.opts.Doctor.Close()
		must(r.opts.Doctor.Examine(t.Context()))
		const note = "note Group billing has no member"
		r.get("").want(200, "Nothing was found", "Show the notes", "!"+note)
		r.get("findings").want(200, note)
		r.get("group?name=billing").want(200, note)
		r.get("groups").want(200, "!finding")
	})
}
