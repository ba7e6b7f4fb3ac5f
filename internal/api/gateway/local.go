package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/changes"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/lite"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/messaging/transaction"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// Local is the Cluster and the Broker for the broker of this process.
type Local struct {
	Name    string
	Ops     *ops.Broker
	Members *membership.Registry
	// Permission returns the setting brokerPermission.
	Permission func() int32
	// Controlled is nil unless a controller may replace this broker.
	Controlled Gate
	// Admits is failover.Agent.Admits, or nil.
	Admits func(client netip.AddrPort) bool
}

// A Gate lets a master finish the writes that have begun before it hands over; see replica.Node.Enter.
type Gate interface {
	Enter() bool
	Leave()
}

// enter reports whether the master is not changing. If so, the caller has to call leave.
func (l *Local) enter() bool { return l.Controlled == nil || l.Controlled.Enter() }

// enterToSend is enter for a client's messages.
func (l *Local) enterToSend(client netip.AddrPort) bool {
	return (l.Admits == nil || l.Admits(client)) && l.enter()
}

func (l *Local) leave() {
	if l.Controlled != nil {
		l.Controlled.Leave()
	}
}

// write calls f unless the master is changing.
func (l *Local) write(f func() error) error {
	if !l.enter() {
		return ops.ErrNotMaster
	}
	defer l.leave()
	return l.withFailOver(f())
}

// withFailOver makes an ErrNoMaster of an error after which another master takes over: the
// role ended while the call waited for slaves, or the store takes no messages.
func (l *Local) withFailOver(err error) error {
	if err == nil {
		return nil
	}
	deposed := errors.Is(err, ops.ErrSlaveTimeout) && !l.Ops.IsMaster()
	if deposed || l.Controlled != nil && errors.Is(err, ops.NotStored(store.ServiceNotAvailable)) {
		return fmt.Errorf("%w: %w", ErrNoMaster, err)
	}
	return err
}

// Route implements Cluster.
func (l *Local) Route(_ context.Context, topic string) (Route, error) {
	t, err := l.Ops.Changes().Topic(topic)
	if err != nil {
		return Route{}, err
	}
	queues := remoting.QueueData{BrokerName: l.Name, ReadQueueNums: t.ReadQueueNums, WriteQueueNums: t.WriteQueueNums, Perm: t.Perm & l.Permission()}
	if l.Ops.Drain().IsClosed() { // this route is used when no other broker is known, so the grace counts
		queues.Perm &^= remoting.PermWrite
	}
	route := Route{Brokers: []remoting.QueueData{queues}}
	route.Describe(t)
	return route, nil
}

// Describe fills in what the configuration of its topic says about r.
func (r *Route) Describe(t *remoting.TopicConfig) {
	r.Type, r.TypeUnknown = metadata.MessageType(t), false
	r.Dedup, r.DedupOff = metadata.DedupWindow(t) > 0, metadata.IgnoresDedupKeys(t)
	r.FIFO, r.Ordered = r.Type == metadata.TypeFIFO, t.Order
	r.Compacted, r.Packs = lifetime.IsCompacted(t), t.Attributes[metadata.AttrQueueType] == metadata.QueueTypeBatch
}

// KnownRoute implements Cluster.
func (l *Local) KnownRoute(topic string) (Route, bool) {
	route, err := l.Route(context.Background(), topic)
	return route, err == nil
}

// ReachesMaster implements Cluster.
func (l *Local) ReachesMaster(context.Context) error { return nil }

// Vanished implements Cluster.
func (l *Local) Vanished(context.Context, string) ([]string, error) { return nil, nil }

// LocalMaster implements Cluster.
func (l *Local) LocalMaster() *Local { return l }

// CreateTopic is an Options.CreateTopic for this broker alone.
func (l *Local) CreateTopic(ctx context.Context, t ops.NewTopic) error {
	return l.write(func() error { return l.Ops.CreateOnFirstUse(ctx, t) })
}

// Group implements Cluster.
func (l *Local) Group(_ context.Context, name, _ string) (*remoting.GroupConfig, error) {
	return l.Ops.Changes().Group(name)
}

// Broker implements Cluster.
func (l *Local) Broker(_ context.Context, name string) (Broker, error) {
	if name != l.Name {
		return nil, fmt.Errorf("%.127q: %w", name, ErrNoBroker)
	}
	return l, nil
}

// Announce implements Cluster. It also creates the retry topic of a group, by whose
// route administration tools find the group's brokers.
func (l *Local) Announce(c *Client, hb *remoting.Heartbeat) error {
	var pending changes.RetryTopics
	for _, consumer := range hb.Consumers {
		if err := l.prepareGroup(c, consumer.GroupName, &pending); err != nil {
			return err
		}
	}
	noWait, cancel := context.WithCancel(context.Background())
	cancel()
	l.Ops.Changes().AwaitRetryTopics(noWait, pending)
	member := membership.Client{Language: c.Language(), Version: remoting.Version5_0_0, GRPC: true}
	member.Describe(c.Kind(), c.Version())
	member.SetUser(c.key.User.Name)
	if _, err := l.Members.HeartbeatOf(c, member, hb); err != nil {
		return err
	}
	for _, consumer := range hb.Consumers {
		l.Ops.AfterHeartbeat(consumer.GroupName)
	}
	return nil
}

// Withdraw implements Cluster.
func (l *Local) Withdraw(c *Client, hb *remoting.Heartbeat) {
	for _, producer := range hb.Producers {
		l.Members.Unregister(c, &remoting.UnregisterClientRequest{ClientID: hb.ClientID, ProducerGroup: producer.GroupName})
	}
	for _, consumer := range hb.Consumers {
		l.Members.Unregister(c, &remoting.UnregisterClientRequest{ClientID: hb.ClientID, ConsumerGroup: consumer.GroupName})
	}
}

// Send implements Broker.
func (l *Local) Send(ctx context.Context, m *message.Message) (Sent, error) {
	return l.send(ctx, m, false)
}

// SendBatch implements Broker.
func (l *Local) SendBatch(ctx context.Context, m *message.Message) (Sent, error) {
	return l.send(ctx, m, true)
}

func (l *Local) send(ctx context.Context, m *message.Message, isBatch bool) (Sent, error) {
	var res ops.SendResult
	var err error
	req := &ops.SendRequest{Message: *m, Batch: isBatch, MaxRetries: -1}
	if limit := l.Ops.Limits().Topic(m.Topic); limit != nil { // outside of write, or a planned switch would wait too
		req.Follows = Follows(ctx)
		cost := req.Cost()
		if err := limit.Await(ctx, cost); err != nil {
			return Sent{}, err
		}
		defer func() {
			if res.Stored.Count == 0 {
				limit.Refund(cost)
			}
		}()
	}
	if !l.enterToSend(m.BornHost) {
		return Sent{}, ops.ErrNotMaster
	}
	defer l.leave()
	res, err = l.Ops.Send(ctx, req)
	return l.sent(res, err)
}

// sent translates the result of a send.
func (l *Local) sent(res ops.SendResult, err error) (Sent, error) {
	if failed := l.withFailOver(cmp.Or(err, res.Unreplicated)); IsFailOver(failed) {
		return Sent{}, failed
	}
	sent := Sent{QueueOffset: res.Stored.QueueOffset, At: res.Stored.PhysicalOffset, RecallHandle: res.RecallHandle, Unsafe: res.Unreplicated}
	sent.Checked, sent.Differs = res.Checked, res.Differs
	if res.Duplicate {
		sent.Duplicate, sent.ID, sent.QueueID = true, res.UniqKey, res.QueueID
	}
	if res.SyncTimedOut {
		sent.Unsafe = ErrSyncTimeout
	}
	return sent, err
}

// EndTransaction implements Broker.
func (l *Local) EndTransaction(ctx context.Context, o Outcome) error {
	return l.write(func() error {
		_, err := l.Ops.EndTransaction(ctx, transaction.EndRequest{
			ProducerGroup: o.Topic, Topic: o.Topic, UniqKey: o.MessageID, At: o.At, QueueOffset: o.QueueOffset, Commit: o.Commit, FromCheck: o.FromCheck,
		})
		return err
	})
}

// Halves implements Broker.
func (l *Local) Halves(ctx context.Context, id string) ([]byte, error) {
	return l.Ops.Lookup().Query(ctx, message.HalfTopic, id, store.QueryOptions{To: math.MaxInt64, UniqueKey: true})
}

// Recall implements Broker.
func (l *Local) Recall(ctx context.Context, topic, handle string) (id string, err error) {
	err = l.write(func() error {
		id, err = l.Ops.Recall(ctx, ops.RecallRequest{Topic: topic, Handle: handle, ProducerGroup: topic})
		return err
	})
	return id, err
}

// Pop implements Broker.
func (l *Local) Pop(ctx context.Context, req pop.Request) (popwire.Result, error) {
	return l.Ops.Pop(ctx, req)
}

// AwaitMessages implements Broker.
func (l *Local) AwaitMessages(ctx context.Context, req pop.Request) (bool, error) {
	return l.Ops.AwaitMessages(ctx, req)
}

// SubscribeLite implements Broker.
func (l *Local) SubscribeLite(ctx context.Context, c *Client, sub *lite.Subscription) error {
	return l.write(func() error { return l.Ops.Lite().Subscribe(ctx, sub, c.Displace) })
}

// topicOrLite returns the name under which the broker tracks a popped message.
func topicOrLite(topic, liteTopic string) string {
	if liteTopic == "" {
		return topic
	}
	return message.LiteQueue(topic, liteTopic)
}

// Ack implements Broker.
func (l *Local) Ack(ctx context.Context, r Receipt) error {
	return l.write(func() error { return l.Ops.Ack(ctx, r.Group, topicOrLite(r.Topic, r.Lite), r.Handle) })
}

// ackEach is Ack for each of the handles, which it acknowledges together; see ops.Broker.AckEach.
func (l *Local) ackEach(ctx context.Context, group, topic string, handles []popwire.Handle, outcomes []error) {
	rejection := l.write(func() error {
		l.Ops.AckEach(ctx, group, topic, handles, outcomes)
		return nil
	})
	for i, err := range outcomes {
		outcomes[i] = cmp.Or(rejection, l.withFailOver(err))
	}
}

// ChangeInvisible implements Broker.
func (l *Local) ChangeInvisible(ctx context.Context, r Receipt, d time.Duration) (h popwire.Handle, err error) {
	change := l.Ops.ChangeInvisible
	if r.GivesBack {
		change = l.Ops.GiveBack
	}
	err = l.write(func() error {
		h, err = change(ctx, r.Group, topicOrLite(r.Topic, r.Lite), r.Handle, d)
		return err
	})
	return h, err
}

// Suspend implements Broker.
func (l *Local) Suspend(ctx context.Context, r Receipt, d time.Duration) (h popwire.Handle, err error) {
	err = l.write(func() error {
		h, err = l.Ops.Suspend(ctx, r.Group, topicOrLite(r.Topic, r.Lite), r.Handle, d)
		return err
	})
	return h, err
}

// Renew implements Broker.
func (l *Local) Renew(ctx context.Context, held Held, d time.Duration) ([]popwire.Handle, error) {
	renewed, err := l.Ops.Renew(ctx, held.Group, topicOrLite(held.Topic, held.Lite), held.Handles, d, held.Keep)
	if err != nil {
		return held.Handles, l.withFailOver(err)
	}
	return renewed, nil
}

// HasConsumer implements Broker.
func (l *Local) HasConsumer(_ context.Context, group, id string) (bool, error) {
	_, found := l.Members.Members.Find(group, id)
	return found, nil
}

// HasHadMessages implements Broker.
func (l *Local) HasHadMessages(_ context.Context, topic string) (bool, error) {
	config, err := l.Ops.Changes().Topic(topic)
	if err != nil {
		return false, err
	}
	for id := range config.ReadQueueNums {
		if _, end := l.Ops.Lookup().QueueRange(topic, id); end > 0 {
			return true, nil
		}
	}
	return false, nil
}

// DeadLetter implements Broker.
func (l *Local) DeadLetter(ctx context.Context, r Receipt) error {
	return l.write(func() error {
		return l.Ops.DeadLetter(ctx, r.Failure, r.Group, topicOrLite(r.Topic, r.Lite), r.Handle)
	})
}

// CreateOrderedGroup implements Broker.
func (l *Local) CreateOrderedGroup(ctx context.Context, name string) (g *remoting.GroupConfig, err error) {
	err = l.write(func() error {
		g, err = l.Ops.Changes().CreateOrderedGroup(ctx, name)
		return err
	})
	return g, err
}

// prepareGroup is changes.Editor.PrepareGroup by the Order of the client's group.
func (l *Local) prepareGroup(c *Client, name string, pending *changes.RetryTopics) error {
	order := c.OrderOf(name)
	if order == Undecided && l.Ops.Changes().WouldCreateGroup(name) {
		return nil
	}
	l.Ops.Changes().AdoptGroup(name, metadata.GroupTraits{Ordered: order == Ordered, ByKey: order == OrderedByKey, ByTopic: order == OrderedByTopic})
	return l.Ops.Changes().PrepareGroup(name, false, pending)
}

// FindDelayed implements Broker.
func (l *Local) FindDelayed(ctx context.Context, w waitwire.Wanted) (waitwire.Delays, error) {
	if w.Word() == "" {
		return l.Ops.ListDelayed(ctx, w.Query())
	}
	return l.Ops.FindDelayed(ctx, w)
}

// RecallDelayed implements Broker.
func (l *Local) RecallDelayed(ctx context.Context, w waitwire.Wanted) (done waitwire.Recalled, err error) {
	err = l.write(func() error {
		done, err = l.Ops.RecallDelayed(ctx, w, netip.AddrPort{})
		return err
	})
	return done, err
}

// unorderedGroup returns the configuration of a group, if it exists and keeps no order in a topic.
func (l *Local) unorderedGroup(name, topic string) (*remoting.GroupConfig, bool) {
	group, err := l.Group(context.Background(), name, l.Name)
	return group, err == nil && !group.ConsumeMessageOrderly && !l.Ops.IsOrderedByKey(group, topic)
}
