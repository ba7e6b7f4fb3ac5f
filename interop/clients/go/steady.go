package main

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
)

// steady is the counterpart of the Java clients' Steady: a producer and a push consumer with
// default settings, whose topic and group are named by the suffix. The producer works until standard
// input has a line, and the consumer until it ends. RMQ_ACCESS_KEY and RMQ_SECRET_KEY name a user, and RMQ_TLS=1 asks for TLS.
// INTEROP_PACE is the interval after an acknowledged send, if that is not 100ms.
func steady(k *kit) {
	stream, names := k.suffix, primitive.NamesrvAddr(strings.Split(k.ns, ";"))
	user := primitive.Credentials{AccessKey: os.Getenv("RMQ_ACCESS_KEY"), SecretKey: os.Getenv("RMQ_SECRET_KEY")}
	usesTLS := os.Getenv("RMQ_TLS") == "1"
	say := func(event string, rest any) { sayEvent(stream, event, rest) }
	c, err := rocketmq.NewPushConsumer(consumer.WithNameServer(names), consumer.WithGroupName(stream), consumer.WithInstance(k.instance("consumer")),
		consumer.WithCredentials(user), consumer.WithTls(usesTLS))
	must(err)
	must(c.Subscribe(stream, consumer.MessageSelector{}, func(_ context.Context, msgs ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		for _, m := range msgs {
			say("got", string(m.Body))
		}
		return consumer.ConsumeSuccess, nil
	}))
	k.start(c)
	p, err := rocketmq.NewProducer(producer.WithNameServer(names), producer.WithGroupName(stream), producer.WithInstanceName(k.instance("producer")),
		producer.WithCredentials(user), producer.WithTls(usesTLS))
	must(err)
	must(p.Start())

	pace, err := time.ParseDuration(cmp.Or(os.Getenv("INTEROP_PACE"), "100ms"))
	must(err)
	var stopping atomic.Bool
	go func() {
		for n := 0; !stopping.Load(); n++ {
			switch r, err := p.SendSync(context.Background(), primitive.NewMessage(stream, []byte(strconv.Itoa(n)))); {
			case err != nil:
				say("send-error", err)
			case r.Status != primitive.SendOK:
				say("doubtful", n)
				say("send-error", r.Status)
			default:
				say("acked", n)
				time.Sleep(pace)
				continue
			}
			time.Sleep(100 * time.Millisecond)
		}
		say("stopped", "-")
	}()
	in := bufio.NewReader(os.Stdin)
	in.ReadString('\n')
	stopping.Store(true)
	io.Copy(io.Discard, in)
}
