package gateway

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// run continues with a receive until it is parked or has its response.
func (r *Receive) run() {
	found, parked, err := r.poll()
	if parked {
		return
	}
	if r.stopWaking != nil {
		r.stopWaking()
	}
	r.gateway.watches.leave(r)
	r.client.presence.endReceive()
	if found != nil {
		r.client.yields.Store(0)
		if found.Response = r.gateway.leases.add(r, found); found.Response == nil {
			found.Release().Return()
			found, err = nil, ErrNothing
		}
	}
	r.carrier.Respond(found, err)
}

// poll takes the steps of a receive. Once that is parked, another goroutine may have it.
func (r *Receive) poll() (found *Found, parked bool, err error) {
	ws := &r.gateway.watches
	defer r.gateway.RecoverInto(&err)
	if deferred := r.deferred; deferred != nil {
		r.deferred = nil
		found, err = deferred()
	} else if r.client.ctx.Err() != nil {
		return nil, false, ErrNothing
	}
	var isEmpty *watch
	for found == nil && err == nil {
		if r.popped || len(r.watches) != 1 { // the first pop of a consumer that has a backlog needs no timer
			r.startWaking()
		}
		st := ws.next(r)
		switch {
		case st.kind == stepParked:
			return nil, true, nil
		case r.atOnce:
			found, err = r.takeAtOnce(st, isEmpty)
			isEmpty = st.watch
		default:
			found, err = r.take(st)
		}
		if r.deferred != nil {
			r.carrier.Go(r.resume)
			return nil, true, nil
		}
	}
	return found, false, err
}

// resume is run for a worker.
func (r *Receive) resume() {
	r.atOnce = false
	r.run()
}

// take takes a step. It returns neither messages nor an error if the receive continues.
func (r *Receive) take(st step) (*Found, error) {
	switch st.kind {
	case stepPop:
		return r.popAt(st.watch, st.withheld)
	case stepAsk:
		r.gateway.watches.ask(st)
	case stepRelocate:
		return nil, r.locate()
	case stepLookAround:
		r.lookAround()
	case stepYield:
		r.client.yields.Add(1)
		return nil, ErrNothing
	case stepReject:
		return nil, r.reject()
	case stepEnd:
		return nil, r.whyNothing()
	}
	return nil, nil
}

// startWaking has the receive ended with its polling time, its request and its client.
func (r *Receive) startWaking() {
	if r.stopWaking != nil {
		return
	}
	end := func() { r.gateway.watches.end(r) }
	timer := time.AfterFunc(pop.AlignWait(r.ctx, time.Until(r.end)), end)
	stop := context.AfterFunc(r.client.ctx, end)
	r.stopWaking = func() {
		timer.Stop()
		stop()
	}
	r.carrier.OnAbort(end)
}

// whyNothing returns the error of a receive that ends without messages. That one broker among several is
// away is not the consumer's business: it may have been drained, and the others deliver.
func (r *Receive) whyNothing() error {
	noneServes := len(r.watches) == len(r.route.Brokers) || len(r.route.Away) >= len(r.route.Brokers)
	if err := r.gateway.watches.failureOf(r); isAway(err) && noneServes && r.client.ctx.Err() == nil {
		return err
	}
	return ErrNothing
}

// notifyRequest returns how a broker is asked whether the next pop would find messages. The attempt id
// is left out: it would find the messages of that attempt's own pop.
func (r *Receive) notifyRequest(key *watchKey) pop.Request {
	return pop.Request{
		Group: r.Group, Topic: r.Topic, QueueID: r.QueueID, Ordered: r.Ordered, ExpressionType: r.ExpressionType, Expression: r.Expression,
		GroupByKey: r.GroupByKey, GroupByTopic: r.GroupByTopic, Lite: r.lite, ClientID: key.liteClient,
	}
}

// popAt pops at the broker of a watch. It returns neither messages nor an error if the receive continues.
func (r *Receive) popAt(w *watch, withheld bool) (*Found, error) {
	gw, began := r.gateway, time.Now()
	if r.ctx.Err() != nil {
		return nil, ErrNothing
	}
	r.Wait = 0
	if withheld {
		r.Wait = max(min(withheldWait, r.end.Sub(began)), 0)
	}
	broker, popped, err := r.pop(w.broker)
	if err != nil {
		if r.reports(w.broker, err) { // it may be this request's own, so the other receives find out for themselves
			return nil, err
		}
		gw.watches.failed(w, err)
		return nil, nil
	}
	gw.watches.popped(w, r, len(popped.Messages), popped.Rest)
	if len(popped.Messages) > 0 {
		return r.sortOut(broker, popped)
	}
	r.stalled = r.stalled || popped.Stalled
	if withheld { // a broker may respond at once all the same
		base.Sleep(gw.stopping, maxRetry-time.Since(began))
	}
	return nil, nil
}

// reports reports whether the error of a pop ends the receive. A broker's rejection reaches the consumers
// that name this broker, and keeps no other from the messages elsewhere.
func (r *Receive) reports(broker string, err error) bool {
	hasLeft := errors.Is(err, ops.ErrNoTopic) && len(r.route.Brokers) > 1 // the route follows
	if isAway(err) || hasLeft {
		return false
	}
	named := r.req.Broker
	return len(r.watches) == 1 || named == broker || named == "" || errors.Is(err, ops.ErrInvalid)
}

// pop is not cancelled with the request. Its response would be dropped, and the messages in it would
// wait for their invisible time.
func (r *Receive) pop(name string) (broker Broker, popped popwire.Result, err error) {
	ctx, cluster := r.gateway.life, r.gateway.opts.Cluster
	group, err := cluster.Group(ctx, r.Group, name)
	if errors.Is(err, ops.ErrNoGroup) {
		group, err = new(remoting.NewGroupConfig(r.Group)), nil
	}
	if err == nil {
		broker, err = cluster.Broker(ctx, name)
	}
	if err != nil {
		return nil, popped, err
	}
	r.follow(group, name)
	if r.req.Push {
		r.gateway.leases.preparePop(r, name)
	}
	if r.lite {
		popped, err = r.client.popLite(ctx, broker, r.Request)
	} else {
		popped, err = broker.Pop(ctx, r.Request)
	}
	return broker, popped, err
}

// sortOut returns the messages that are for the client, or nil. It makes dead letters of
// those that have used up their attempts, and acknowledges those whose tag has only
// the hash of a wanted one, which RocketMQ's brokers let through. If that fails the
// message comes again after its invisible time.
func (r *Receive) sortOut(broker Broker, popped popwire.Result) (_ *Found, failed error) {
	b := newFound(popped)
	for i := range popped.Messages {
		d := Delivery{Message: &popped.Messages[i]}
		err := ViewOf(d.Record, &d.View)
		switch given := r.ReceiptOf(&d); {
		case err != nil:
		case !r.wants(&d.View):
			err = broker.Ack(r.ctx, given)
		case ops.IsWithheld(d.Record, r.req.Withholds):
			err = r.withhold(broker, given)
		case d.tries() >= r.maxAttempts && !IsDeadLetters(r.Topic):
			given.Tries = d.tries() // this pop delivers nothing
			if d.Repeats > 0 {
				given.Tries = r.maxAttempts // an ordered group also counts the pops that have failed to store the dead letter
			}
			err = broker.DeadLetter(r.ctx, given)
		default:
			b.Deliveries = append(b.Deliveries, d)
		}
		if err != nil {
			r.gateway.log.Warn("a message was neither delivered nor moved to the dead letters; it will be delivered again", "group", r.Group, "topic", r.Topic, "handle", d.Handle, "err", err)
			failed = err
		}
	}
	if len(b.Deliveries) > 0 {
		return b, nil
	}
	b.Release().Return()
	return nil, failed
}

// withhold ends the delivery of a message whose original topic is denied to the consumer.
func (r *Receive) withhold(broker Broker, given Receipt) error {
	if !ops.KeepsWithheld(r.Group, r.Topic) {
		return broker.Ack(r.ctx, given)
	}
	given.Reason = ops.WithheldReason
	return broker.DeadLetter(r.ctx, given)
}

// IsDeadLetters reports whether a topic has the dead letters of a group.
func IsDeadLetters(topic string) bool { return strings.HasPrefix(topic, message.DLQPrefix) }

func (r *Receive) wants(v *message.View) bool {
	if r.filter.All() || v.SysFlag&message.NeedUnwrap != 0 {
		return true
	}
	tags, _ := v.GetProp(message.PropTags)
	return r.filter.MatchTags(string(tags))
}

// ReceiptOf returns the receipt of a message that the receive has found.
func (r *Receive) ReceiptOf(d *Delivery) Receipt {
	return Receipt{Group: r.Group, Topic: r.Topic, Lite: d.Lite, Handle: d.Handle, At: d.View.PhysicalOffset}
}
