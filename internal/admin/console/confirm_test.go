package console

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

func withOrders(t *testing.T, test func(r *rig)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(newRig(t, Options{}).orders()) })
}

func TestConfirmationCancelsOnlyTheListedTimers(t *testing.T) {
	withOrders(t, func(r *rig) {
		r.send("due", "TIMER_DELAY_SEC", "5", "KEYS", "order-1")
		r.send("listed", "TIMER_DELAY_SEC", "60", "KEYS", "order-1")
		asked := r.post("recall", "topic=Orders&key=order-1").want(200)
		r.send("newcomer", "TIMER_DELAY_SEC", "60", "KEYS", "order-1")
		time.Sleep(10 * time.Second)
		asked.confirmed(200, "Cancelled: 1. Too late to cancel, or with a delay level: 1.")
		time.Sleep(2 * time.Minute)
		r.get("topic?name=Orders").want(200, "Messages 2 ", "newcomer", "!listed")
	})
}

func TestConfirmedSeekSkipsOnlyWhatWasPreviewed(t *testing.T) {
	for _, to := range []string{"end", "time&time=2001-01-01T00:00:00Z"} {
		t.Run(to, func(t *testing.T) {
			withOrders(t, func(r *rig) {
				r.send("a")
				r.send("b")
				asked := r.post("reset", "group=billing&topic=Orders&to="+to).want(200, "skips 2")
				r.send("newcomer")
				asked.confirmed(200, "skips 2")
				r.get("group?name=billing").want(200, "Lag in messages 1")
			})
		})
	}
}

func TestSeekFailsIfTheGroupWasMovedBackSinceItsPreview(t *testing.T) {
	withOrders(t, func(r *rig) {
		r.send("a")
		r.post("reset", "group=billing&topic=Orders&to=end").confirmed(200)
		r.send("b")
		asked := r.post("reset", "group=billing&topic=Orders&to=end").want(200, "skips 1")
		r.post("reset", "group=billing&topic=Orders&to=oldest").confirmed(200)
		asked.confirmed(409, "Preview the change again")
		r.get("group?name=billing").want(200, "Lag in messages 2")
	})
}

func TestTopicIsNotDeletedWithMessagesThatItsPreviewLacked(t *testing.T) {
	withOrders(t, func(r *rig) {
		r.send("a")
		r.send("timer", "TIMER_DELAY_SEC", "600")
		asked := r.post("delete-topic", "name=Orders").want(200)
		r.send("newcomer")
		asked.confirmed(409, "Messages have arrived in Orders")

		asked = r.post("delete-topic", "name=Orders").want(200)
		r.send("another timer", "TIMER_DELAY_SEC", "600")
		asked.confirmed(409, "2 messages with a delay")
		r.post("delete-topic", "name=Orders").confirmed(200, "Orders is deleted")
	})
}

func TestGroupIsNotDeletedWithDeadLettersThatItsPreviewLacked(t *testing.T) {
	withOrders(t, func(r *rig) {
		r.giveUp(r.send("a"))
		asked := r.post("delete-group", "name=billing").want(200)
		r.giveUp(r.send("b"))
		asked.confirmed(409, "Messages have arrived in %DLQ%billing")

		asked = r.post("delete-group", "name=billing").want(200)
		r.send("the topic is busy")
		asked.confirmed(200, "billing is deleted")
	})
}

func TestSpreadCreatesNoGroupThatItsPreviewLacked(t *testing.T) {
	withOrders(t, func(r *rig) {
		r.addBroker("broker-b")
		asked := r.post("spread", "broker=broker-b").want(200)
		r.call(remoting.ReqUpdateAndCreateSubscriptionGroup, nil, []byte(`{"groupName":"audit"}`))
		r.call(remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: "audit", Topic: "Orders"}, nil)
		asked.confirmed(409, "Preview the change again")
		r.post("spread", "broker=broker-b").want(200, "audit").confirmed(200, "is complete")
	})
}

func TestSendDoesNotCreateATopicThatWasDeletedSinceItsPreview(t *testing.T) {
	withOrders(t, func(r *rig) {
		asked := r.post("send", "topic=Orders&body=x").want(200)
		r.post("delete-topic", "name=Orders").confirmed(200)
		asked.confirmed(409, "Preview the change again")
	})
}
