package changes

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/opserr"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A topic that is created again within a day continues the offsets of its queues, for two reasons. A
// restore of the deleted topic needs the old offsets to be free. And a running consumer keeps its
// offsets, so it would skip that many messages of a topic that began at 0. An erased topic cannot be
// restored, so it begins at 0, as in RocketMQ, unless a send creates it or a consumer is still connected.

// ReconnectTime is how long a new master allows for the consumers of a deleted topic to connect to it.
// A client may need one look-up of its route and one heartbeat, and may miss one of each.
const ReconnectTime = 2 * time.Minute

// maxPullers is the number of connections that are remembered for one deleted topic.
const maxPullers = 16

// deletedTopics has what a master knows about deleted topics besides the store's former ends.
type deletedTopics struct {
	// unpublished says that a topic has been continued or begun at 0 since the last publishBeginnings.
	unpublished atomic.Bool

	mu          sync.Mutex // held across no call
	masterSince time.Time
	consumers   map[string]formerConsumers
	running     map[string]chan struct{} // closed when the deletion of that topic ends
}

// formerConsumers are those consumers of a deleted topic that no subscription may show.
type formerConsumers struct {
	deletedHere bool              // since masterSince
	groups      []string          // of pull consumers that had offsets in it
	pullers     []<-chan struct{} // each is closed with a connection that has pulled it since
}

func (e *Editor) former(topic string) removals.Former {
	all, _ := e.env.Replication.FormerEnds()
	return all[topic]
}

// beginDeletion makes the messages wait that would create one of the topics, until end is called.
// The deletion would otherwise remove them from the new topic.
func (d *deletedTopics) beginDeletion(topics []string) (end func()) {
	ended := make(chan struct{})
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.running == nil {
		d.running = make(map[string]chan struct{})
	}
	for _, topic := range topics {
		d.running[topic] = ended
	}
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		maps.DeleteFunc(d.running, func(_ string, c chan struct{}) bool { return c == ended })
		close(ended)
	}
}

// deletionOf returns a channel that is closed when the running deletion of a topic ends, or nil.
func (d *deletedTopics) deletionOf(topic string) <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.running[topic]
}

// AwaitGroupTopics is AwaitDeletion for the retry topic and the dead-letter queue of a group. It waits
// also for a topic that exists, because a heartbeat may have created that during the deletion.
func (e *Editor) AwaitGroupTopics(ctx context.Context, group string) error {
	if err := e.AwaitDeletion(ctx, metadata.RetryTopic(group)); err != nil {
		return err
	}
	return e.AwaitDeletion(ctx, metadata.DLQTopic(group))
}

// AwaitDeletion waits for a running deletion of a topic. The caller must not hold the static topics or
// a lock of the POP tracker, because the deletion takes those.
func (e *Editor) AwaitDeletion(ctx context.Context, topic string) error {
	ended := e.deleted.deletionOf(topic)
	if ended == nil {
		return nil
	}
	select {
	case <-ended:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (d *deletedTopics) changeConsumers(topic string, change func(*formerConsumers)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.consumers == nil {
		d.consumers = make(map[string]formerConsumers)
	}
	c := d.consumers[topic]
	change(&c)
	d.consumers[topic] = c
}

// noteDeleted is called before the offsets of a topic are deleted. groups are those that have some.
func (e *Editor) noteDeleted(topic string, groups []string) {
	pulling := slices.DeleteFunc(slices.Clone(groups), func(name string) bool {
		g, online := e.env.Members.Group(name)
		return !online || !g.PullsActively()
	})
	e.deleted.changeConsumers(topic, func(c *formerConsumers) {
		c.deletedHere = true
		if len(groups) > 0 { // a repeated deletion finds none
			c.groups = pulling
		}
	})
}

// NotePullOfDeleted is called when a pull is rejected for want of its topic. closed is that of its connection.
func (e *Editor) NotePullOfDeleted(topic string, closed <-chan struct{}) {
	if len(e.former(topic).Ends) == 0 {
		return
	}
	e.deleted.changeConsumers(topic, func(c *formerConsumers) {
		c.pullers = slices.DeleteFunc(slices.Clone(c.pullers), base.IsClosed)
		if len(c.pullers) < maxPullers && !slices.Contains(c.pullers, closed) {
			c.pullers = append(c.pullers, closed)
		}
	})
}

// hasConsumer reports whether a consumer of a deleted topic is connected, or may be on its way to a new master.
// isSubscribed says that a group with members subscribes to the topic.
func (e *Editor) hasConsumer(topic string, isSubscribed bool) bool {
	e.deleted.mu.Lock()
	c, masterSince := e.deleted.consumers[topic], e.deleted.masterSince
	e.deleted.mu.Unlock()
	isOnline := func(group string) bool {
		_, online := e.env.Members.Group(group)
		return online
	}
	if group, isRetry := strings.CutPrefix(topic, message.RetryPrefix); isRetry && isOnline(group) {
		return true
	}
	mayReconnect := !c.deletedHere && e.former(topic).HadConsumers && time.Since(masterSince) < ReconnectTime
	isOpen := func(closed <-chan struct{}) bool { return !base.IsClosed(closed) }
	return mayReconnect || slices.ContainsFunc(c.pullers, isOpen) || slices.ContainsFunc(c.groups, isOnline) || isSubscribed
}

// removeKeepingEnds removes the queues of deleted topics.
func (e *Editor) removeKeepingEnds(topics []string) error {
	consumed, subscribers := make(map[string]bool), e.env.Members.GroupsByTopic()
	for _, topic := range topics {
		consumed[topic] = e.hasConsumer(topic, len(subscribers[topic]) > 0)
	}
	err := e.env.Replication.RemoveKeepingEnds(context.Background(), topics, consumed)
	kept, _ := e.env.Replication.FormerEnds()
	e.deleted.mu.Lock()
	maps.DeleteFunc(e.deleted.consumers, func(topic string, _ formerConsumers) bool {
		return len(kept[topic].Ends) == 0 && e.deleted.running[topic] == nil
	})
	e.deleted.mu.Unlock()
	e.continueExisting(topics) // a heartbeat may have created one of them meanwhile
	return err
}

// beginTopics decides where the queues of topics begin that are about to be created. A failure is only
// logged: offsets then continue, and a full disk must not keep a consumer from its retry topic.
func (e *Editor) beginTopics(bySend bool, topics ...metadata.NewTopic) {
	var anew []string
	subscribers := sync.OnceValue(e.env.Members.GroupsByTopic)
	continued := make(map[string]bool)
	for _, t := range topics {
		f := e.former(t.Name)
		if _, exists := e.env.Topics.Get(t.Name); exists || len(f.Ends) == 0 || f.Restored || !e.env.IsMaster() {
			continue
		}
		mayStillBeInUse := func() bool { return bySend || f.Continued || e.hasConsumer(t.Name, len(subscribers()[t.Name]) > 0) }
		switch {
		case !f.IsRecent(e.env.Now()) || !(e.env.Undo.HasDeleted(t.Name) || mayStillBeInUse()):
			anew = append(anew, t.Name)
		case !f.Continued || f.Batch != t.Batch:
			continued[t.Name] = t.Batch
		}
	}
	if len(anew) > 0 {
		if err := e.env.Replication.ForgetFormerEnds(anew...); err != nil {
			e.env.Log.Error("cannot begin a topic that is created again at offset 0", "topic", anew[0], "err", err)
		}
		e.deleted.unpublished.Store(true)
	}
	e.continueTopics(continued)
}

// beginListed is beginTopics for an administrator's list, whose topics then share their writes.
func (e *Editor) beginListed(list []remoting.TopicConfig) {
	if len(list) < 2 {
		return
	}
	topics := make([]metadata.NewTopic, len(list))
	for i, c := range list {
		topics[i] = metadata.NewTopic{Name: c.TopicName, Batch: c.Attributes["+"+metadata.AttrQueueType] == metadata.QueueTypeBatch}
	}
	e.beginTopics(false, topics...)
}

func (e *Editor) continueTopics(isBatch map[string]bool) {
	if len(isBatch) == 0 {
		return
	}
	names := slices.Sorted(maps.Keys(isBatch))
	if err := e.env.Replication.ContinueTopics(context.Background(), isBatch); err != nil {
		e.env.Log.Error("cannot save that a topic continues the offsets of a deleted one", "topic", names[0], "err", err)
	} else {
		e.env.Log.Info("a topic that is created again continues the offsets of the deleted one", "topic", names[0], "topics", len(names))
	}
	e.deleted.unpublished.Store(true)
}

// continueExisting continues those of the topics that exist without a decision by beginTopics. A crash
// or a failover may have lost that, or the topic was made from its queues.
func (e *Editor) continueExisting(topics []string) {
	isBatch := make(map[string]bool)
	for _, topic := range topics {
		if _, exists := e.env.Topics.Get(topic); exists && e.lacksFormerEnds(topic) {
			isBatch[topic] = e.env.IsBatchTopic(topic)
		}
	}
	e.continueTopics(isBatch)
}

// lacksFormerEnds reports whether a step of store.Replication.ContinueTopics is still to do for a topic.
func (e *Editor) lacksFormerEnds(topic string) bool {
	f := e.former(topic)
	for id := range f.Ends {
		_, end, _ := e.env.Store.QueueRange(topic, id)
		lacksPurge := !f.Restored && !e.env.Store.HasPurged(topic)
		if !f.Continued || end == 0 || lacksPurge {
			return true
		}
	}
	return false
}

// ResumeDeletedTopics is called when the broker has become the master.
func (e *Editor) ResumeDeletedTopics() {
	e.deleted.mu.Lock()
	e.deleted.masterSince, e.deleted.consumers = time.Now(), nil
	e.deleted.mu.Unlock()
	all, _ := e.env.Replication.FormerEnds()
	e.continueExisting(slices.Collect(maps.Keys(all)))
}

// publishBeginnings tells the slaves what beginTopics has decided for a client. It need not wait for
// them: a slave that is promoted without that continues the topic.
func (e *Editor) publishBeginnings() {
	if !e.deleted.unpublished.Swap(false) {
		return
	}
	if _, err := e.env.Publisher.Publish(func() error { return nil }); err != nil && !errors.Is(err, opserr.ErrChangeAtMaster) {
		e.env.Log.Error("cannot tell the slaves where a topic begins that is created again", "err", err)
	}
}

// BeforeCreate implements the hook of metadata.Topics for a topic that is about to be created.
func (e *Editor) BeforeCreate(t metadata.NewTopic, bySend bool) { e.beginTopics(bySend, t) }
