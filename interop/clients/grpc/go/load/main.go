// Load for a server from the official Go client: 64 goroutines send messages of
// 1 KiB, and a push consumer receives and acknowledges them.
//
//	load ENDPOINT TOPIC GROUP
//
// It prints the number of consumed messages ten times a second until it is killed.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"sync/atomic"
	"time"

	rmq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"
)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	rmq.EnableSsl = false
	topic := os.Args[2]
	config := &rmq.Config{Endpoint: os.Args[1], ConsumerGroup: os.Args[3], Credentials: &credentials.SessionCredentials{}}
	var sent, consumed atomic.Int64
	c, err := rmq.NewPushConsumer(config, rmq.WithPushAwaitDuration(5*time.Second),
		rmq.WithPushSubscriptionExpressions(map[string]*rmq.FilterExpression{topic: rmq.SUB_ALL}),
		rmq.WithPushMessageListener(&rmq.FuncMessageListener{Consume: func(*rmq.MessageView) rmq.ConsumerResult {
			consumed.Add(1)
			return rmq.SUCCESS
		}}))
	must(err)
	must(c.Start())
	p, err := rmq.NewProducer(config, rmq.WithTopics(topic))
	must(err)
	must(p.Start())
	body := make([]byte, 1024)
	for range 64 {
		go func() {
			for {
				if sent.Load()-consumed.Load() > 800 { // the consumer keeps up, so its count stands for both
					time.Sleep(10 * time.Millisecond)
				} else if _, err := p.Send(context.Background(), &rmq.Message{Topic: topic, Body: body}); err == nil {
					sent.Add(1)
				}
			}
		}()
	}
	for range time.Tick(100 * time.Millisecond) {
		fmt.Println(consumed.Load())
	}
}
