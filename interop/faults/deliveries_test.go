//go:build interop && linux

package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// Each of these topics has one reader, which must get every acknowledged message at least once.
var (
	timers     = reader{"Timers", steady, 0}
	delayed    = reader{"Delayed", steady, 0}
	popped     = reader{"Popped", "popping", 0}
	transacted = reader{"Transacted", steady, 0}
	idle       = reader{"Idle", steady, 0} // gets messages only before and after retention
)

// sendTo sends a message for one of those readers.
func (l *load) sendTo(rpc *remoting.Client, r reader, properties string) error {
	id := fmt.Sprint(r.topic, "/", l.lastID.Add(1))
	resp, err := send(rpc, l.route(rpc, false), r.topic, r.queue, properties, id)
	if err == nil {
		l.await(r, id, resp)
	}
	return err
}

func (l *load) await(r reader, id string, resp remoting.SendMessageResponse) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.history.awaited[r] = append(l.history.awaited[r], ack{id: id, offset: int(resp.QueueOffset), answered: time.Now()})
}

// produceDeliveries sends the messages that the broker delivers by records of its own.
func (l *load) produceDeliveries(ctx context.Context, rpc *remoting.Client) {
	for base.Sleep(ctx, 3*pace) {
		l.delivering.RLock()
		// A message that has failed is not awaited.
		_ = l.sendTo(rpc, timers, property(message.PropTimerDelayMS, 1+rand.IntN(2000)))
		_ = l.sendTo(rpc, delayed, property(message.PropDelay, 1))
		_ = l.sendTo(rpc, popped, "")
		l.delivering.RUnlock()
	}
}

// pop acknowledges what it gets. It ignores some first deliveries, so those must come again.
func (l *load) pop(ctx context.Context, rpc *remoting.Client) {
	for base.Sleep(ctx, 3*pace) {
		addr := l.route(rpc, false)
		if addr == "" {
			continue
		}
		resp, err := rpc.Invoke(ctx, addr, remoting.NewRequest(remoting.ReqPopMessage, &remoting.PopMessageRequest{
			ConsumerGroup: popped.group, Topic: popped.topic, QueueID: -1, MaxMsgNums: 32, InvisibleTime: 2000,
			BornTime: time.Now().UnixMilli(), ExpType: "TAG", Exp: "*",
		}))
		if err != nil {
			continue
		}
		result, _ := client.DecodePop(resp, brokerName, popped.group) // a refusal has no messages
		for _, m := range result.Messages {
			e, err := m.Decode(popped.topic)
			if err != nil || e.ReconsumeTimes == 0 && rand.IntN(5) == 0 {
				continue
			}
			l.receive(popped, string(e.Body))
			if _, err := rpc.Invoke(ctx, addr, client.AckRequest(popped.group, popped.topic, m.Handle)); err != nil {
				break
			}
		}
	}
}
