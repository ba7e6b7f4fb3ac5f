// A push consumer of the official Go client that reads the numbered messages FROM to before TO.
// A body begins with its number and the CRC-32 of the rest, four bytes each.
//
//	drain ENDPOINT TOPIC GROUP FROM TO
//
// It prints "drained MS REPEATS", with the time since the first message. It fails for a message
// that is corrupt or out of range, and when none has come for two minutes.
package main

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"log"
	"os"
	"strconv"
	"sync"
	"time"

	rmq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"
)

const patience = 2 * time.Minute

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func main() {
	rmq.EnableSsl = false
	from, to := must(strconv.Atoi(os.Args[4])), must(strconv.Atoi(os.Args[5]))
	var mu sync.Mutex
	var began time.Time
	seen, left, repeats := make([]bool, to), to-from, 0
	done := make(chan time.Duration)
	stalled := time.AfterFunc(patience, func() {
		mu.Lock()
		log.Fatalf("%d messages have not come", left)
	})
	consume := func(m *rmq.MessageView) rmq.ConsumerResult {
		body := m.GetBody()
		n := int(binary.BigEndian.Uint32(body))
		if n < from || n >= to || crc32.ChecksumIEEE(body[8:]) != binary.BigEndian.Uint32(body[4:]) {
			log.Fatalf("message %d is corrupt or out of range", n)
		}
		mu.Lock()
		defer mu.Unlock()
		if began.IsZero() {
			began = time.Now()
		}
		if seen[n] {
			repeats++
			return rmq.SUCCESS
		}
		stalled.Reset(patience)
		seen[n] = true
		if left--; left == 0 {
			done <- time.Since(began)
		}
		return rmq.SUCCESS
	}
	config := &rmq.Config{Endpoint: os.Args[1], ConsumerGroup: os.Args[3], Credentials: &credentials.SessionCredentials{}}
	c := must(rmq.NewPushConsumer(config, rmq.WithPushAwaitDuration(5*time.Second),
		rmq.WithPushMaxCacheMessageCount(16<<10), rmq.WithPushMaxCacheMessageSizeInBytes(512<<20),
		rmq.WithPushSubscriptionExpressions(map[string]*rmq.FilterExpression{os.Args[2]: rmq.SUB_ALL}),
		rmq.WithPushMessageListener(&rmq.FuncMessageListener{Consume: consume})))
	must(0, c.Start())
	took := <-done
	mu.Lock()
	fmt.Println("drained", took.Milliseconds(), repeats)
}
