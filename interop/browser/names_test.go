package browser

import (
	"testing"
	"time"
)

// Names as applications have them.
const (
	paymentTopic = "order-payment-events"
	paymentGroup = "order-payment-settlement-service"
	paymentTag   = "PAYMENT_AUTHORIZED"
	paymentKey   = "3f2b8c1e-7a4d-4e9b-b6c5-0d1e2f3a4b5c"
)

// TestRealNames filters messages, pauses a group and changes the language of a preview, all with long names.
func TestRealNames(t *testing.T) {
	inBothLanguages(t, nil, func(s *server, b *tab) {
		labels := []string{"--tag", paymentTag, "--key", paymentKey}
		s.send(paymentTopic, 3, labels...)
		s.run(s.command("group", "create", paymentGroup, "--order", "key", "--retry-delays", "10s,5m", "--subscription-conflict", "wait"))
		b.open("group?name="+paymentGroup).see("group-unused").follow("[href^=reset]").fill("topic", paymentTopic).tick("[value=oldest]").see("seek")
		b.follow(primary).follow("[hreflang]").follow("[hreflang]").see("seek-preview", paymentGroup, paymentTopic).follow(primary)

		b.follow("main .button").follow("[action=group-settings] button").see("pause-preview", "→").follow(primary)
		s.prints(`"consume.paused":"true"`, "getConsumerConfig", "-g", paymentGroup)
		b.open("groups").see("groups", paymentGroup).holds(has("td:first-child .badge.warn"))
		b.follow(firstRow).see("group-paused").holds(has("h1 .badge"))
		b.follow("[action=group-settings] button").follow(primary).follow("main .button").hasNone("h1 .badge")
		b.follow("[href^=group-settings]").see("group-settings")

		b.open("topic?name="+paymentTopic).see("topic", paymentGroup)
		b.fill("from", "2020-01-05").fill("to", "2020-01-05").follow(applyFilter).see("topic-empty", "2020-01-05 23:59:59.999")
		b.follow(".empty a").see("topic-cleared", "Ada Lovelace")
		b.open("messages?key="+paymentKey).see("by-key", "Ada Lovelace")

		s.send("%DLQ%"+paymentGroup, 2, append(labels, "--property", "RETRY_TOPIC="+paymentTopic, "--property", "DEAD_LETTER_REASON=java.net.SocketTimeoutException: Read timed out calling the ledger")...)
		b.open("dead-letters?group="+paymentGroup).see("dead-letters", paymentTopic, "SocketTimeoutException")
		b.tick(firstBody).see("dead-letter-open", `"customer": "Ada Lovelace"`)

		const body = `{"客户":"山田\u3000太郎","role":"👩\u200d💻"}`
		b.open("send?topic="+paymentTopic).fill("body", body).fill("keys", paymentKey).follow(primary).follow(primary).see("sent")
		b.follow("[role=status] a").see("message", "山田 太郎", "👩\u200d💻")

		s.pop("order-payment-reconciliation-batch", paymentTopic, time.Hour, false)
		s.send(paymentTopic, 1, append(labels, "--property", "TIMER_DELAY_SEC=7200")...)
		s.send(paymentTopic, 1, append(labels, "--property", "TRAN_MSG=true", "--property", "PGROUP=order-checkout-service-producer")...)
		for _, page := range []string{"in-flight", "delayed", "transactions"} {
			b.await(page+"?topic="+paymentTopic, paymentKey).see(page)
		}
		b.open("").see("overview", paymentGroup).open("topics").see("topics", paymentTopic)
	})
}
