package gateway

import (
	"cmp"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A consumer that keeps up makes a receive for almost every message, and waking a worker takes longer than
// the pop. So a receive at the broker of this process runs *at once*: on the goroutine that has read it, and
// when it is woken, on the goroutine that has stored the message. Neither may wait. At the first step that
// might, the receive continues at a worker.

// A knownReceive is what a receive would otherwise have to look up, and might have to wait for.
type knownReceive struct {
	route Route
	group *remoting.GroupConfig
}

// HasLocalMaster reports whether the broker of this process is a master. Without one, no receive begins at once.
func (gw *Gateway) HasLocalMaster() bool { return gw.opts.Cluster.LocalMaster() != nil }

// BeginsAtOnce may be called between Init and Prepare. It reports whether Prepare and Start will wait for nothing.
// That is so if the receive tells the gateway nothing new about its client, and is for an unordered group and a
// topic that only the broker of this process has.
func (r *Receive) BeginsAtOnce() bool {
	cluster := r.gateway.opts.Cluster
	local := cluster.LocalMaster()
	if local == nil || !r.client.repeats(&r.req) {
		return false
	}
	route, ok := cluster.KnownRoute(r.req.Topic)
	route.Brokers = route.having(ReadQueues)
	if !ok || len(route.Brokers) != 1 || route.Brokers[0].BrokerName != local.Name {
		return false
	}
	group, ok := local.unorderedGroup(r.req.Group, r.req.Topic)
	if ok {
		r.known, r.atOnce = knownReceive{route, group}, true
	}
	return ok
}

// repeats reports whether c is known as a consumer that may be unordered, with the group and the subscription of req.
func (c *Client) repeats(req *ReceiveRequest) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	sub := c.roles.subscriptions[req.Topic]
	isSubscribed := sub.SubVersion != 0 && sub.ExpressionType == req.ExpressionType && sub.SubString == cmp.Or(req.Expression, "*")
	order := c.OrderOf(req.Group)
	return isSubscribed && c.roles.group == req.Group && c.roles.push == req.Push && (order == Unordered || order == OrderedByTopic)
}

// resumeAtOnce is run for the goroutine of a send.
func (r *Receive) resumeAtOnce() {
	r.atOnce = true
	r.run()
}

// takeAtOnce is take for a receive that must not wait. If the step might, it sets r.deferred to what is left of it.
// isEmpty is the watch at which the receive has just found nothing, if any.
func (r *Receive) takeAtOnce(st step, isEmpty *watch) (*Found, error) {
	switch {
	case st.kind == stepPop && !st.withheld && !r.lite:
		if local, popped, ok := r.popAtOnce(st.watch); ok {
			return r.sortOutAtOnce(local, popped)
		}
	case st.kind == stepAsk && st.watch == isEmpty: // the broker's look for messages then finds only fresh ones
		return r.take(st)
	case st.kind == stepReject:
		return r.take(st)
	case st.kind == stepLookAround && len(r.client.otherSubscriptions(r.Topic)) == 0:
		return nil, nil
	}
	r.deferStep(st)
	return nil, nil
}

// deferStep is a function of its own, so that only a step that is deferred is allocated.
func (r *Receive) deferStep(st step) {
	r.deferred = func() (*Found, error) { return r.take(st) }
}

// popAtOnce reports false if it has made no pop.
func (r *Receive) popAtOnce(w *watch) (local *Local, popped popwire.Result, ok bool) {
	gw := r.gateway
	local = gw.opts.Cluster.LocalMaster()
	if local == nil || local.Name != w.broker || r.ctx.Err() != nil {
		return nil, popped, false
	}
	group, ok := local.unorderedGroup(r.Group, r.Topic)
	if !ok {
		return nil, popped, false
	}
	r.follow(group, w.broker)
	if r.req.Push {
		gw.leases.preparePop(r, w.broker)
	}
	req := r.Request
	req.Wait, req.NoWait = 0, true
	popped, err := local.Ops.Pop(gw.life, req)
	if err != nil { // the worker's pop meets any error again, and reports it
		return nil, popped, false
	}
	gw.watches.popped(w, r, len(popped.Messages), popped.Rest)
	return local, popped, true
}

// sortOutAtOnce is sortOut, unless that or the response might wait.
func (r *Receive) sortOutAtOnce(local *Local, popped popwire.Result) (*Found, error) {
	if len(popped.Messages) == 0 {
		return nil, nil
	}
	if r.req.Withholds == nil && r.isPlain(popped.Messages) {
		return r.sortOut(local, popped)
	}
	r.deferred = func() (*Found, error) { return r.sortOut(local, popped) }
	return nil, nil
}

// isPlain reports whether all messages are for the client, and make a response of one piece. A message
// that is set aside waits for the disk, and a large or compressed one may wait for the client or for memory.
func (r *Receive) isPlain(messages []popwire.Message) bool {
	size := 0
	for i := range messages {
		d := Delivery{Message: &messages[i]}
		if ViewOf(d.Record, &d.View) != nil || d.View.SysFlag&message.Compressed != 0 || !r.wants(&d.View) || d.tries() >= r.maxAttempts {
			return false
		}
		size += len(d.Record) + fieldsSize
	}
	return size <= base.LargeRequest/2
}
