package proxy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/remoting"
)

// createTime bounds the creation of a topic. It is below the 3 s that clients give a call.
const createTime = 2500 * time.Millisecond

// creations are the topics that this server is creating.
type creations struct {
	count   atomic.Int64 // of topics, so that a send need not look into running
	running sync.Map     // topic to *creation
}

type creation struct {
	done chan struct{}
	err  error // set before done is closed
}

func (cr *creation) wait(ctx context.Context) error {
	select {
	case <-cr.done:
		return cr.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// of returns the running creation of a topic, or nil.
func (cs *creations) of(topic string) *creation {
	if cs.count.Load() == 0 {
		return nil
	}
	found, _ := cs.running.Load(topic)
	cr, _ := found.(*creation)
	return cr
}

// CreateTopic creates a topic on first use, at the brokers to which a remoting client would
// send its first messages: those that offer the template. It is a gateway.Options.CreateTopic.
// Concurrent calls share one creation, which a client that leaves does not interrupt.
func (c *Cluster) CreateTopic(ctx context.Context, t ops.NewTopic) error {
	topic := t.Name
	if check := c.opts.CheckFirstUse; check != nil {
		if err := check(topic); err != nil {
			return err
		}
	}
	found, joined := c.creations.running.LoadOrStore(topic, &creation{done: make(chan struct{})})
	cr := found.(*creation)
	if !joined {
		c.creations.count.Add(1)
		c.spawn(func(ctx context.Context) {
			cr.err = c.create(ctx, t)
			c.creations.running.Delete(topic)
			c.creations.count.Add(-1)
			close(cr.done)
		})
	}
	return cr.wait(ctx)
}

// create succeeds if one broker has the topic. Another that is away or declines stays
// without it, as after the sends of a remoting client.
func (c *Cluster) create(ctx context.Context, t ops.NewTopic) error {
	topic := t.Name
	ctx, cancel := context.WithTimeout(ctx, createTime)
	defer cancel()
	template, err := c.names.Route(ctx, metadata.TemplateTopic)
	if !slices.ContainsFunc(template.QueueDatas, func(q remoting.QueueData) bool { return !c.isLocal(q.BrokerName) }) && c.alone(ctx) {
		return c.opts.Local.CreateTopic(ctx, t) // it needs no name server
	}
	if err = lookUpError(err); err != nil && !isAbsent(err) {
		return err
	}
	offers := slices.DeleteFunc(template.QueueDatas, func(q remoting.QueueData) bool { return q.Perm&remoting.PermWrite == 0 })
	if len(offers) == 0 {
		if err := c.doubtAbsence(ctx, topic); err != nil { // the last master may just have left
			return err
		}
		return ops.NotCreated(topic, "no writable broker with autoCreateTopicEnable=true is registered")
	}
	errs := make([]error, len(offers))
	var creating sync.WaitGroup
	for i, q := range offers {
		creating.Go(func() { errs[i] = c.createAt(ctx, q, t) })
	}
	creating.Wait()
	var created []string
	for i, q := range offers {
		if errs[i] == nil {
			created = append(created, q.BrokerName)
		}
	}
	if len(created) == 0 {
		return errors.Join(errs...)
	}
	if err := errors.Join(errs...); err != nil {
		base.LoggerOrDiscard(c.opts.Client.Logger).Warn("a topic is created at only some brokers; updateTopic adds the others", "topic", topic, "brokers", created, "err", err)
	}
	return c.awaitRoute(ctx, topic, created)
}

// createAt creates a topic at the broker that has these queues of the template.
func (c *Cluster) createAt(ctx context.Context, template remoting.QueueData, t ops.NewTopic) error {
	if c.isLocal(template.BrokerName) {
		return c.opts.Local.CreateTopic(ctx, t)
	}
	ctx, cancel := context.WithTimeout(ctx, lookUpTimeout) // a silent broker leaves time for the route
	defer cancel()
	b, err := c.remote(ctx, template.BrokerName)
	if err != nil {
		return err
	}
	_, err = b.call(ctx, ownreq.New(ownreq.CreateOnFirstUse, ownreq.NewTopic{Topic: t.Name, Ordered: t.Ordered}))
	if ownreq.IsUnknown(err) {
		return b.createBySend(ctx, t.Name, template.WriteQueueNums)
	}
	return err
}

// awaitRoute fetches the route of a new topic until it lists the brokers that have created it.
// With only some of them, a message group would change its queue after its first messages.
func (c *Cluster) awaitRoute(ctx context.Context, topic string, brokers []string) error {
	for {
		route, _ := c.routes.getFresh(ctx, topic) // without one, all brokers are missing
		missing := slices.DeleteFunc(slices.Clone(brokers), func(name string) bool {
			return slices.ContainsFunc(route.Brokers, func(q remoting.QueueData) bool { return q.BrokerName == name })
		})
		if len(missing) == 0 {
			return nil
		}
		if !base.Sleep(ctx, recentFor/2) {
			return fmt.Errorf("%w: topic %s is created, but %v have not registered it yet", gateway.ErrNoMaster, topic, missing)
		}
	}
}

// CreateOrderedGroup implements gateway.Broker. A broker that does not know the request declines. An
// administrator's request would not do in its place, for the reasons given at createBySend.
func (b remote) CreateOrderedGroup(ctx context.Context, name string) (*remoting.GroupConfig, error) {
	ctx, cancel := context.WithTimeout(ctx, lookUpTimeout) // a silent broker leaves time for the call
	defer cancel()
	resp, err := b.call(ctx, ownreq.New(ownreq.CreateOrderedGroup, remoting.GroupRequest{Group: name}))
	if ownreq.IsUnknown(err) {
		return nil, fmt.Errorf("broker %s cannot create an ordered group on first use: %w", b.name, ops.ErrNoGroup)
	}
	if err != nil {
		return nil, err
	}
	g, err := ownreq.Result(ownreq.CreateOrderedGroup, resp)
	if err != nil {
		return nil, err
	}
	return &g, nil
}
