package console

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/message"
)

// withSecondBroker is orders with a message on broker-a, and two on broker-b, which lacks the group.
func (r *rig) withSecondBroker(settings ...string) *broker.Broker {
	r.orders().send("x")
	b := r.pair.StartBroker(r.t, "broker-b", settings...)
	r.added.Store(b.Addr(), true)
	for _, name := range []string{"Orders", "OnlyThere"} {
		topic := admin.NewTopicConfig(name)
		topic.ReadQueueNums, topic.WriteQueueNums = 1, 1
		must(0, r.admin.UpdateTopic(r.t.Context(), b.Addr(), topic))
	}
	time.Sleep(time.Minute) // for the producer's routes
	for range 2 {
		must(r.admin.SendTo(r.t.Context(), &message.Message{Topic: "Orders", Body: []byte("y")}, "broker-b", 0))
	}
	must(0, b.Store().WaitDispatched(r.t.Context()))
	return b
}

func TestLagIsTheSameOnAllPagesAndNamesABrokerThatLacksTheGroup(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{})
		r.withSecondBroker("autoCreateSubscriptionGroup=false")
		r.watched()()
		lags := map[string]string{"": "Lag in messages 3 ", "groups": "Orders 3 ", "topic?name=Orders": "Orders 3 ", "group?name=billing": "Lag in messages 3 "}
		for path, lag := range lags {
			r.get(path).want(200, lag+"incomplete", "broker broker-b is missing group billing")
			page, query, _ := strings.Cut(path, "?")
			r.get(page+"?format=json&"+query).want(200, `"lag":3,`, `"lagIncomplete":true`)
		}
		r.get("group?name=billing").press("Create the group on broker-b").want(200, "Create billing?").confirmed(200)
		for path, lag := range lags {
			r.get(path).want(200, lag, "!"+lag+"incomplete", "!The lag is incomplete")
		}
	})
}

func TestVanishedBrokerIsShown(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{})
		b := r.withSecondBroker()
		r.topic("Mine")
		addr := b.Addr()
		must(0, b.Shutdown(t.Context()))
		time.Sleep(5 * time.Minute)
		examine := r.watched()
		examine()
		const finding, missing = "Broker broker-b of cluster DefaultCluster is offline", "Broker broker-b is offline. What it stores is missing"
		for _, path := range []string{"", "brokers"} {
			r.get(path).want(200, "critical "+finding, "broker-b unreachable DefaultCluster "+addr+" was stopped 5 min OnlyThere, Orders")
		}
		for path := range strings.FieldsSeq("./ topics topic?name=Orders groups messages?topic=Orders tail?topic=Orders search?topic=Orders delayed transactions in-flight dead-letters " +
			"clients users group?name=billing reset?group=billing&topic=Orders") {
			r.get(path).want(200, missing)
		}
		r.get("").want(200, "Lag in messages 1 incomplete")
		for action, form := range map[string]string{
			"delete-group": "name=billing", "delete-topic": "name=Orders", "reset": "group=billing&topic=Orders&to=oldest",
			"topic-settings": "name=Orders&broker=broker-a&broker=broker-b&perm=4", "resend": "group=billing&all=1",
		} {
			r.post(action, form).want(409, "broker broker-b is not running", "!Nothing has been changed yet")
		}
		r.get("export?group=billing&format=csv").want(409, "broker broker-b is not running")
		if chosen := r.get("group-settings?name=billing").all(`name="broker" value="([^"]*)" checked`); len(chosen) != 2 {
			t.Errorf("the form has chosen %q, so it would miss broker-b in silence", chosen)
		}
		r.post("group-settings", "name=billing&broker=broker-a&retries=1").want(200, "16 → 1")
		r.post("delete-topic", "name=Mine").want(200, "Nothing has been changed yet")
		r.get("group?name=billing").want(200, "Lag in messages 1 incomplete", finding)
		r.get("topics").want(200, "Orders 1 finding", "Mine broker-a")
		r.get("topic?name=OnlyThere").want(404, missing)
		r.get("topic?name=%25DLQ%25billing").want(404, missing)
		r.get("message?topic=Orders&id=U1").want(404, missing)
		r.get("topic?name=Mine").want(200, "!unreachable", "!is offline")
		r.get("brokers?lang=zh").want(200, "broker-b 不可达 DefaultCluster")
		r.get("brokers?format=json").want(200, `"vanished":true,"gone":"stopped"`)

		must(r.admin.Retire(t.Context(), "broker-b"))
		examine()
		for _, path := range []string{"", "brokers", "topics", "group?name=billing"} {
			r.get(path).want(200, "!broker-b", "!incomplete")
		}
	})
}

func TestSeekIsRefusedIfABrokerHasVanishedSinceThePreview(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{})
		b := r.withSecondBroker()
		asked := r.post("reset", "group=billing&topic=Orders&to=end").want(200)
		must(0, b.Shutdown(t.Context()))
		asked.confirmed(409, "broker broker-b is not running")
		r.get("group?name=billing").want(200, "Lag in messages 1 incomplete")
	})
}
