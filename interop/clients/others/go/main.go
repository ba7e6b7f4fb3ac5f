// This program runs a release of rocketmq-client-go. go.mod has the newest, and a file such as
// v2.1.1.mod an older one, for go build -modfile. The argument is the name server.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"slices"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
)

func main() {
	// A producer's own retries would hide a send that has gone to a slave.
	p, err := rocketmq.NewProducer(producer.WithNameServer(os.Args[1:]), producer.WithGroupName("producers"), producer.WithRetry(0))
	check(err)
	check(p.Start())
	send := func(topic string, bodies ...string) {
		var batch []*primitive.Message
		for _, body := range bodies {
			batch = append(batch, primitive.NewMessage(topic, []byte(body)).WithTag(body))
		}
		result, err := p.SendSync(context.Background(), batch...)
		check(err)
		if result.Status != primitive.SendOK {
			log.Fatalf("send to %s: %v", topic, result)
		}
	}

	abc := []string{"a", "b", "c"}
	for _, body := range abc {
		send("send", body)
		send("tags", body)
		send("orderly", body)
	}
	send("batch", abc...)
	send("retry", failsOnce)
	send("refused", failsOnce)

	expect("send", "*", false, abc...)
	expect("batch", "*", false, abc...)
	expect("tags", "a || c", false, "a", "c")
	expect("orderly", "*", true, abc...)
	expect("retry", "*", false, failsOnce, failsOnce)
	expect("refused", "*", false, failsOnce, failsOnce) // the broker rejects this group's retries
}

const failsOnce = "fails-once"

// expect consumes in the group that has the name of the topic, until it has as many bodies as are wanted.
func expect(topic, tags string, orderly bool, want ...string) {
	c, err := rocketmq.NewPushConsumer(consumer.WithNameServer(os.Args[1:]), consumer.WithGroupName(topic), consumer.WithInstance(topic),
		consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset), consumer.WithConsumerOrder(orderly),
		consumer.WithConsumeMessageBatchMaxSize(1)) // up to 2.1.0 the default is larger
	check(err)
	received := make(chan string, 100)
	selector := consumer.MessageSelector{Type: consumer.TAG, Expression: tags}
	check(c.Subscribe(topic, selector, func(_ context.Context, msgs ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		m := msgs[0]
		received <- string(m.Body)
		if string(m.Body) == failsOnce && m.ReconsumeTimes == 0 {
			return consumer.ConsumeRetryLater, nil
		}
		return consumer.ConsumeSuccess, nil
	}))
	check(c.Start())
	var got []string
	for range want {
		got = append(got, <-received)
	}
	if !orderly {
		slices.Sort(got)
	}
	if !slices.Equal(got, want) {
		log.Fatalf("%s: got %q, want %q", topic, got, want)
	}
	fmt.Println("pass", topic)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
