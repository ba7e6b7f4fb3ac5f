package grpcapi

import (
	"context"
	"errors"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gantrymq/gantry/internal/api/grpctransport"
)

// leastWait lets a receive that is not to wait hear from several brokers.
const leastWait = 100 * time.Millisecond

// Wanted says what an Exchange receives.
type Wanted struct {
	Max             int32
	Wait, Invisible time.Duration
	Filter          *pb.FilterExpression // nil: all messages
}

// polled is how a receive has ended.
type polled struct {
	found *batch
	err   error
}

// Receive waits for messages as a simple consumer does, and calls deliver with each. If that fails, none
// counts as delivered, and all are freed. So deliver has to flush the response with the last one.
func (x *Exchange) Receive(w Wanted, deliver func(m *pb.Message, isLast bool) error) error {
	r := &receive{server: x.server, outcome: make(chan polled, 1), req: &pb.ReceiveMessageRequest{
		Group: x.group(), MessageQueue: &pb.MessageQueue{Topic: x.topic()}, FilterExpression: w.Filter, BatchSize: w.Max,
		InvisibleDuration: durationpb.New(w.Invisible), LongPollingTimeout: durationpb.New(max(w.Wait, leastWait)),
	}}
	var found *batch
	err := x.work(w.Wait+exchangeTime, func(ctx context.Context) (err error) {
		found, err = x.poll(ctx, r)
		return err
	})
	if errors.Is(err, errNothing) {
		return nil
	} else if err != nil {
		return err
	}
	r.exchange = &x.by // the context of the poll has ended
	a, report, fate := answer{receive: r}, x.server.leases.add(r, found.deliveries), grpctransport.Lost
	defer func() {
		report(fate)
		found.release().Return()
		a.inflating.Return()
	}()
	for left := found.deliveries; len(left) > 0; left = left[1:] {
		m, err := a.convert(left, r.client.reader())
		if err == nil {
			err = deliver(m, len(left) == 1)
		}
		if err != nil {
			return err
		}
	}
	fate = grpctransport.Arrived
	return nil
}

// poll makes the sender a member of its group, and runs a receive to its end.
func (x *Exchange) poll(ctx context.Context, r *receive) (_ *batch, err error) {
	c := x.call
	c.exchange = &httpCarrier{ctx, x.by.Origin, x.by.began}
	if c.client, err = x.server.client(c.exchange, clientKey{c.caller.Identity(), x.by.clientID()}, c.from); err != nil {
		return nil, err
	}
	if err := r.check(c); err != nil {
		return nil, err
	}
	r.end = time.Now().Add(max(time.Until(r.end), leastWait)) // looking up route and group may have used up a short wait
	c.client.beatIfDue()
	c.client.presence.beginReceive()
	r.run()
	end := <-r.outcome
	return end.found, end.err
}

// beatIfDue stands in for the heartbeats that an HTTP consumer does not send.
func (c *Client) beatIfDue() {
	c.announcing.Lock()
	isDue := time.Since(c.announcedAt) >= announceInterval
	c.announcing.Unlock()
	if isDue {
		c.reannounce()
	}
}

// A Settlement names a received message for Ack, Extend or Nack, which fill in the outcome. They return
// an error only if they have tried no message.
type Settlement struct {
	Handle  string // Extend replaces it
	Attempt int32  // the number of the delivery
	Err     error
}

// Ack acknowledges messages.
func (x *Exchange) Ack(all []Settlement) error {
	return x.work(exchangeTime, func(ctx context.Context) error {
		for i := range all {
			x.settle(ctx, &all[i], ackOnce(ctx, false))
		}
		return nil
	})
}

// Extend hides messages for d from now.
func (x *Exchange) Extend(all []Settlement, d time.Duration) error {
	if _, err := x.server.invisibleTime(durationpb.New(d), 0); err != nil {
		return err
	}
	return x.work(exchangeTime, func(ctx context.Context) error {
		for i := range all {
			x.hide(ctx, &all[i], d)
		}
		return nil
	})
}

// Nack has messages redelivered when the retry policy of their group says so.
func (x *Exchange) Nack(all []Settlement) error {
	return x.work(exchangeTime, func(ctx context.Context) error {
		group, err := x.server.groupConfig(ctx, x.by.Group, "")
		if err != nil {
			return err
		}
		times := retryTimes(group)
		for i := range all {
			if one := &all[i]; one.Attempt >= maxAttempts(group) && !isDeadLetters(x.by.Topic) {
				x.settle(ctx, one, func(b Broker, r Receipt) error {
					r.Tries = one.Attempt
					return b.DeadLetter(ctx, r)
				})
			} else {
				x.hide(ctx, one, retryTime(times[min(max(int(one.Attempt), 1), len(times))-1]).AsDuration())
			}
		}
		return nil
	})
}

func (x *Exchange) hide(ctx context.Context, one *Settlement, d time.Duration) {
	x.settle(ctx, one, func(b Broker, r Receipt) (err error) {
		if r.Handle, err = b.ChangeInvisible(ctx, r, d); err == nil {
			one.Handle = r.format()
		}
		return err
	})
}

func (x *Exchange) settle(ctx context.Context, one *Settlement, f func(Broker, Receipt) error) {
	one.Err = refuseVoid(x.server.settle(ctx, x.by.Group, x.by.Topic, one.Handle, f))
}
