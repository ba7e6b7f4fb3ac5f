//go:build interop && linux

package faults

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/access"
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
	// The producers of the topics beside Faults hold this for reading while they send.
	delivering sync.RWMutex

	mu      sync.Mutex
	history history
	horizon horizon
}

// A work is the loop of one client.
type work func(context.Context, *remoting.Client)

// A crew is clients that stop together.
type crew struct {
	*cluster
	ctx     context.Context
	cancel  func()
	running sync.WaitGroup
}

func (c *cluster) newCrew() *crew {
	w := &crew{cluster: c}
	w.ctx, w.cancel = context.WithCancel(c.t.Context())
	c.t.Cleanup(w.stop)
	return w
}

// start gives each work connections of its own.
func (c *crew) start(user access.Credentials, works ...work) {
	for _, w := range works {
		rpc := c.newClient(user, nil)
		c.running.Go(func() { w(c.ctx, rpc) })
	}
}

func (c *crew) stop() {
	c.cancel()
	c.running.Wait()
}

// startLoad starts a producer for each queue that follows the route, and one for each
// broker that ignores it, so that deposed masters keep getting messages. It also starts the
// producers of the other topics, the administrator and retention.
//
// Heartbeats go on until the end. Without them a broker would forget the filter, and would keep
// copying an open transaction forward, so that the members never had the same tables.
func startLoad(c *cluster) *load {
	producers, hearts := c.newCrew(), c.newCrew()
	l := &load{cluster: c, stopProducers: producers.stop, history: newHistory(), horizon: horizon{unread: map[delivery]position{}}}
	for q := range queues {
		producers.start(worker, l.produce(q, "", pace))
	}
	for i, b := range c.machines {
		producers.start(worker, l.produce(i%queues, b.addr, 2*pace))
		producers.start(root, l.expireAt(b))
		hearts.start(worker, subscribeAt(b))
	}
	producers.start(worker, l.produceDeliveries, l.transact, l.produceByGRPC, l.produceKeyed)
	producers.start(root, l.administer)
	hearts.start(worker, l.answerChecks)
	return l
}

func (l *load) startConsumers() (stop func()) {
	consumers := l.newCrew()
	for _, group := range subscriptions {
		for q := range queues {
			consumers.start(worker, l.consume(reader{topic, group, q}, l.accept))
		}
	}
	for _, r := range []reader{timers, delayed, transacted, idle, filtered} {
		consumers.start(worker, l.consume(r, l.accept))
	}
	consumers.start(worker, l.consume(retried, l.acceptOrSendBack), l.consume(retries, l.acceptOrSendBack))
	consumers.start(worker, l.pop, l.popInOrder, l.popInOrder, l.consumeLocked("a"), l.consumeLocked("b"), l.consumeByGRPC)
	return consumers.stop
}

// produce sends each message once. Without a fixed address it asks for the route after
// an error.
func (l *load) produce(queue int, fixed string, interval time.Duration) work {
	var readers []reader
	for _, group := range subscriptions {
		readers = append(readers, reader{topic, group, queue})
	}
	return func(ctx context.Context, rpc *remoting.Client) {
		producer, addr := fmt.Sprint("p", queue, "@", fixed), fixed
		for n := 0; base.Sleep(ctx, interval); n++ {
			if addr == "" {
				addr = l.route(rpc, false)
			}
			id := fmt.Sprint(producer, "/", n)
			_, err := l.record(id, readers, func() (ack, error) {
				a, err := send(rpc, addr, topic, queue, property("KEYS", id), id+strings.Repeat(" ", rand.IntN(1000)))
				a.producer, a.routed = producer, fixed == ""
				return a, err
			})
			if err != nil {
				addr = fixed
			}
		}
	}
}

// record runs the send of a message that some readers of one topic must get, if it succeeds.
func (l *load) record(id string, readers []reader, send func() (ack, error)) (ack, error) {
	l.mu.Lock()
	if len(readers) == 0 || l.attributesOf(readers[0].topic) != forEver { // else a reader that is behind gets it from the archive
		l.horizon.hold(id, readers...)
	}
	l.mu.Unlock()
	sent := time.Now()
	a, err := send()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.horizon.release(id, readers...)
		return a, err
	}
	a.id, a.sent, a.answered = id, sent, time.Now()
	l.horizon.confirmed = max(l.horizon.confirmed, a.at)
	l.history.add(a, readers)
	return a, nil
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

// A listener gets a message that a reader has pulled from addr.
type listener func(rpc *remoting.Client, addr string, r reader, m message.Ext)

func (l *load) accept(_ *remoting.Client, _ string, r reader, m message.Ext) { l.receive(r, idOf(m)) }

// consume is a consumer that never restarts.
func (l *load) consume(r reader, handle listener) work {
	return func(ctx context.Context, rpc *remoting.Client) {
		addr, offset := "", int64(0)
		for base.Sleep(ctx, 3*pace) {
			if addr == "" {
				addr = l.route(rpc, r.group == steady)
				if r.group == resuming {
					if committed, err := committedOffset(rpc, addr, r); err == nil {
						offset = committed
					}
				}
			}
			found, next, err := pull(rpc, addr, r, offset)
			if err != nil {
				addr = ""
				continue
			}
			offset = next
			for _, m := range found {
				handle(rpc, addr, r, m)
			}
		}
	}
}

func (l *load) receive(r reader, id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.history.received[r] = append(l.history.received[r], id)
	l.horizon.release(id, r)
}
