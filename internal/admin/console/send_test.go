package console

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

func TestSend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{})
		form := r.get("send")
		for fields, text := range map[string]string{
			"topic=a+b&body=typed":                              "typed",
			"topic=T":                                           "body is empty",
			"topic=T&body=x&tag=a%02b":                          "TAGS",
			"topic=T&body=x&properties=plain":                   "Line 1",
			"topic=T&body=x&keys=" + strings.Repeat("k", 1<<15): "32767 bytes",
			"topic=T&body=" + strings.Repeat("x", maxForm):      "1024 KiB",
		} {
			form.submit("send", fields).want(400, text)
		}
		form.submit("send", "topic=New&body=+a%0D%0Ab&tag=t&keys=k&properties=p+%3D+v%0D%0A").want(200, "does not exist", "have been removed").submit("confirm", "").want(200)
		form.submit("send", "topic=New&body=+a+&tag=t&properties=p%3Dv+w%0D%0A").want(200, "!have been removed")
		m := must(r.pair.Broker.Store().MessageAt(0))
		if p := m.Properties.Map(); string(m.Body) != " a\nb" || p["TAGS"] != "t" || p["KEYS"] != "k" || p["p"] != "v" {
			t.Errorf("stored %+v", m)
		}
		form.submit("send", "topic=SCHEDULE_TOPIC_XXXX&body=x").submit("confirm", "").want(403, "Not completed", "!Sent to")
	})
}

func TestMessageGroupKeepsItsQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{})
		r.call(remoting.ReqUpdateAndCreateTopic, &remoting.CreateTopicRequest{
			Topic: "Ledger", ReadQueueNums: 16, WriteQueueNums: 16, Perm: 6, TopicFilterType: remoting.FilterTypeSingle, Attributes: "+message.type=FIFO",
		}, nil)
		form := r.get("send").want(200, "Message group")
		for _, fields := range []string{"messageGroup=account-1", "messageGroup=account-1&keys=a", "messageGroup=account-1&keys=b", "keys=account-1"} {
			form.submit("send", "topic=Ledger&body=x&"+fields).submit("confirm", "").want(200)
		}
		r.logEnd()
		queues := r.get("messages?topic=Ledger&property=" + message.PropShardingKey + "=account-1").all(`>(\d+) / \d+<`)
		if len(queues) != 4 || len(slices.Compact(slices.Clone(queues))) != 1 {
			t.Errorf("the messages of the group are in the queues %v", queues)
		}
	})
}

func TestSentIDLeadsToTheMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		for _, fields := range []string{"", "&properties=TIMER_DELAY_SEC%3D3600", "&properties=DELAY%3D1"} {
			links := r.post("send", "topic=Orders&body=needle"+fields).confirmed(200).all(`with the id <a href="([^"]*)"`)
			r.logEnd()
			r.get(links[0]).want(200, "needle")
		}
	})
}
