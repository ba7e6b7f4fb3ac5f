// This program is the counterpart of the Java clients' Move, for a release of rocketmq-client-go: a
// producer, and a push consumer that sends each message back once. The arguments are the name server
// and the stream. The producer works until standard input has a line, and the consumer until it ends.
package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

func main() {
	rlog.SetLogLevel("error")
	names, stream := os.Args[1:2], os.Args[2]
	say := func(event string, rest any) {
		fmt.Println(time.Now().UnixMilli(), stream, event, strings.ReplaceAll(fmt.Sprint(rest), "\n", " "))
	}
	c, err := rocketmq.NewPushConsumer(consumer.WithNameServer(names), consumer.WithGroupName(stream), consumer.WithInstance("consumer"))
	check(err)
	check(c.Subscribe(stream, consumer.MessageSelector{}, func(_ context.Context, msgs ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		if msgs[0].ReconsumeTimes == 0 {
			return consumer.ConsumeRetryLater, nil
		}
		say("got", string(msgs[0].Body))
		return consumer.ConsumeSuccess, nil
	}))
	check(c.Start())
	p, err := rocketmq.NewProducer(producer.WithNameServer(names), producer.WithGroupName(stream), producer.WithInstanceName("producer"),
		producer.WithSendMsgTimeout(10*time.Second)) // the machine may be busy
	check(err)
	check(p.Start())

	var stopping atomic.Bool
	go func() {
		for n := 0; !stopping.Load(); n++ {
			switch r, err := p.SendSync(context.Background(), primitive.NewMessage(stream, []byte(strconv.Itoa(n)))); {
			case err != nil:
				say("send-error", err)
			case r.Status != primitive.SendOK:
				say("send-error", r.Status)
			default:
				say("acked", n)
			}
			time.Sleep(300 * time.Millisecond)
		}
		say("stopped", "-")
	}()
	in := bufio.NewReader(os.Stdin)
	in.ReadString('\n')
	stopping.Store(true)
	io.Copy(io.Discard, in)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
