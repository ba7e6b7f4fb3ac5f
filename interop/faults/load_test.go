//go:build interop && linux

package faults

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// pace is the pause between two requests of a client, whatever the answer was.
const pace = 30 * time.Millisecond

// The subscriptions differ in where they go on after an error.
const (
	steady   = "steady"   // keeps its offset, and reads from a slave while there is no master
	resuming = "resuming" // asks the master for its committed offset
)

var subscriptions = []string{steady, resuming}

// A load is the clients of a cluster.
type load struct {
	*cluster
	stopProducers func()
	lastID        atomic.Int64
	// The producers of Faults hold the first for reading while they send, the others the second.
	producing, delivering sync.RWMutex

	mu      sync.Mutex
	history history
}

// background returns a func that starts goroutines, and one that ends them.
func (c *cluster) background() (start func(func(context.Context, *remoting.Client)), stop func()) {
	var wg sync.WaitGroup
	ctx, cancel := context.WithCancel(c.t.Context())
	stop = func() { cancel(); wg.Wait() }
	c.t.Cleanup(stop)
	return func(work func(context.Context, *remoting.Client)) {
		client := newClient(c.t)
		wg.Go(func() { work(ctx, client) })
	}, stop
}

// startLoad starts a producer for each queue that follows the route, and one for each
// broker that ignores it, so that deposed masters keep getting messages. It also starts the
// producers of the other topics, and the administrator.
func startLoad(c *cluster) *load {
	start, stop := c.background()
	l := &load{cluster: c, stopProducers: stop, history: history{awaited: map[reader][]ack{}, received: map[reader][]string{}}}
	for q := range queues {
		start(func(ctx context.Context, client *remoting.Client) { l.produce(ctx, client, q, "") })
	}
	for q, b := range c.brokers {
		start(func(ctx context.Context, client *remoting.Client) { l.produce(ctx, client, q, b.addr) })
	}
	start(l.produceDeliveries)
	start(l.transact)
	start(l.administer)
	return l
}

func (l *load) startConsumers() (stop func()) {
	start, stop := l.background()
	for _, group := range subscriptions {
		for q := range queues {
			start(func(ctx context.Context, client *remoting.Client) { l.consume(ctx, client, reader{topic, group, q}) })
		}
	}
	for _, r := range []reader{timers, delayed, transacted, idle} {
		start(func(ctx context.Context, client *remoting.Client) { l.consume(ctx, client, r) })
	}
	start(l.pop)
	start(l.answerChecks)
	return stop
}

// route asks a name server for the master. It returns "" if it gets none.
func (l *load) route(client *remoting.Client, orSlave bool) string {
	var route remoting.TopicRouteData
	err := ask(client, l.names[rand.IntN(len(l.names))].addr, remoting.ReqGetRouteInfoByTopic, &remoting.RouteInfoRequest{Topic: topic}, "", &route)
	if err != nil || len(route.BrokerDatas) == 0 {
		return ""
	}
	addrs := route.BrokerDatas[0].BrokerAddrs
	if addrs[0] == "" && orSlave {
		for _, addr := range addrs {
			return addr
		}
	}
	return addrs[0]
}

// produce sends each message once. Without a fixed address it asks for the route after
// an error.
func (l *load) produce(ctx context.Context, client *remoting.Client, queue int, fixed string) {
	producer, addr := fmt.Sprint("p", queue, "@", fixed), fixed
	for n := 0; base.Sleep(ctx, pace); n++ {
		if addr == "" {
			if addr = l.route(client, false); addr == "" {
				continue
			}
		}
		a := ack{id: fmt.Sprint(producer, "/", n), producer: producer, routed: fixed == "", queue: queue, sent: time.Now()}
		if l.sendOnce(client, addr, a) != nil {
			addr = fixed
		}
	}
}

func (l *load) sendOnce(client *remoting.Client, addr string, a ack) error {
	l.producing.RLock()
	defer l.producing.RUnlock()
	resp, err := send(client, addr, topic, a.queue, property("KEYS", a.id), a.id+strings.Repeat(" ", rand.IntN(1000)))
	if err != nil {
		return err
	}
	a.offset, a.answered = int(resp.QueueOffset), time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.history.acks = append(l.history.acks, a)
	return nil
}

func property(name string, value any) string { return fmt.Sprintf("%s\x01%v\x02", name, value) }

func send(client *remoting.Client, addr, topic string, queue int, properties, body string) (resp remoting.SendMessageResponse, err error) {
	err = ask(client, addr, remoting.ReqSendMessage, &remoting.SendMessageRequest{
		ProducerGroup: producerGroup, Topic: topic, DefaultTopic: "TBW102", DefaultTopicQueueNums: queues, QueueID: int32(queue),
		BornTimestamp: time.Now().UnixMilli(), Properties: properties,
	}, body, &resp)
	return resp, err
}

// firstAck returns the first acknowledgement of a message that was sent by the route
// after a time.
func (l *load) firstAck(after time.Time) (ack, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range l.history.acks {
		if a.routed && a.sent.After(after) {
			return a, nil
		}
	}
	return ack{}, errors.New("no message is acknowledged")
}

func (l *load) consume(ctx context.Context, client *remoting.Client, r reader) {
	addr, offset := "", int64(0)
	for base.Sleep(ctx, 2*pace) {
		if addr == "" {
			if addr = l.route(client, r.group == steady); addr == "" {
				continue
			}
			var committed remoting.OffsetResponse
			h := remoting.QueryOffsetRequest{ConsumerGroup: r.group, Topic: r.topic, QueueID: int32(r.queue)}
			if r.group == resuming && ask(client, addr, remoting.ReqQueryConsumerOffset, &h, "", &committed) == nil {
				offset = committed.Offset
			}
		}
		ids, next, err := pull(client, addr, r, offset)
		if err != nil {
			addr = ""
			continue
		}
		offset = next
		l.receive(r, ids...)
	}
}

func (l *load) receive(r reader, ids ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.history.received[r] = append(l.history.received[r], ids...)
}

// pull commits an offset and reads from it. Like a client, the caller goes on where
// the broker says.
func pull(client *remoting.Client, addr string, r reader, offset int64) (ids []string, next int64, err error) {
	resp, err := client.Invoke(context.Background(), addr, remoting.NewRequest(remoting.ReqPullMessage, &remoting.PullMessageRequest{
		ConsumerGroup: r.group, Topic: r.topic, QueueID: int32(r.queue), QueueOffset: offset, CommitOffset: offset, MaxMsgNums: 256,
		SysFlag: remoting.PullSubscription | remoting.PullCommitOffset, Subscription: "*",
	}))
	if err != nil {
		return nil, 0, err
	}
	if resp.Code != 0 && (resp.Code < remoting.CodePullNotFound || resp.Code > remoting.CodePullOffsetMoved) {
		return nil, 0, resp.Err()
	}
	for rest := resp.Body; len(rest) > 0; {
		size := binary.BigEndian.Uint32(rest)
		m, err := message.Decode(rest[:size])
		if err != nil {
			return nil, 0, err
		}
		ids, rest = append(ids, strings.TrimSpace(string(m.Body))), rest[size:]
	}
	var h remoting.PullMessageResponse
	err = remoting.DecodeHeader(resp.Ext, &h)
	return ids, h.NextBeginOffset, err
}

// readQueue returns the ids of a queue's messages by offset, beginning with the expired ones.
func readQueue(client *remoting.Client, addr string, queue int, expired []string) ([]string, error) {
	all := slices.Clone(expired)
	for {
		ids, _, err := pull(client, addr, reader{topic, "TOOLS_CONSUMER", queue}, int64(len(all)))
		if len(ids) == 0 {
			return all, err
		}
		all = append(all, ids...)
	}
}

// awaitHealth waits until all brokers are in sync and a message has been acknowledged
// since. It returns the master. Without a controller "in sync" speaks of the log alone,
// so it also waits for a change, which shows that the slave has the tables.
func (l *load) awaitHealth() (master *host) {
	l.t.Helper()
	var since time.Time
	must(l.t, poll(patience, func() (err error) {
		if master, err = l.inSync(); err != nil {
			since = time.Time{}
			return err
		}
		if since.IsZero() {
			since = time.Now()
		}
		if _, err = l.firstAck(since); err == nil && l.classic() {
			return l.changedSince(since)
		}
		return err
	}))
	return master
}

// checkMessages checks what producers and consumers were told against the brokers, and
// returns the queues. The producers must not be sending.
func (l *load) checkMessages() (final [queues][]string, err error) {
	if final, err = l.settled(); err != nil {
		return final, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return final, errors.Join(l.history.check(final), l.history.checkAwaited())
}

// finish ends the load and checks what the clients were told against the stores.
func (l *load) finish(stopConsumers func()) {
	l.awaitHealth()
	l.stopProducers()
	err := poll(patience, func() error {
		_, err := l.checkMessages()
		return err
	})
	stopConsumers() // one that reads from a slave keeps changing the offsets there
	must(l.t, errors.Join(err, poll(patience, l.checkTables)))
	l.compareStores()
}
