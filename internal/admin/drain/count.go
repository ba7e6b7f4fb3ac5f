package drain

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// This file counts from outside what waits at a master, with requests that RocketMQ has. The result
// stands in for the inventory that a Gantry broker makes itself. It may count too much, but where it
// cannot count, it says so.

// A count is what one look from outside has found at a master.
type count struct {
	env Env
	*catalog.Holdings
	items  []drainwire.Item
	stored map[string]int64 // how many messages each topic has ever had
}

// CountFromOutside returns what waits at a master, and the messages that only it has.
func CountFromOutside(ctx context.Context, env Env, master admin.Broker, elsewhere drainwire.Readers) ([]drainwire.Item, error) {
	c, err := countAt(ctx, env, master, elsewhere)
	if err != nil {
		return nil, err
	}
	return c.items, nil
}

// countAt counts the places of a message one after the other. Each move between them writes to the
// commit log, so a count has missed none if the log has not grown meanwhile. Otherwise it is Unsettled.
func countAt(ctx context.Context, env Env, master admin.Broker, elsewhere drainwire.Readers) (c *count, err error) {
	c = &count{env: env, Holdings: &catalog.Holdings{Broker: master}, stored: make(map[string]int64)}
	if c.Config, err = env.Config(ctx, master.Addr); err != nil {
		return nil, err
	}
	if c.Runtime, err = c.askRuntime(ctx); err != nil {
		return nil, err
	}
	needed := []string{entryLogEnd, entryUndispatched}
	if c.isOn("timerWheelEnable") {
		needed = append(needed, entryInWheel, entryBeforeWheel)
	}
	for _, entry := range needed {
		if _, err := strconv.ParseInt(c.Runtime[entry], 10, 64); err != nil {
			return nil, admin.BadAnswer(master.Addr, remoting.ReqGetBrokerRuntimeInfo, fmt.Errorf("%s is not a number", entry))
		}
	}
	for _, add := range []func(context.Context, *catalog.Holdings) error{env.ReadTopics, env.ReadGroups, env.ReadOffsets, env.ReadMembers} {
		if err := add(ctx, c.Holdings); err != nil {
			return nil, err
		}
	}
	for _, add := range []func(context.Context) error{c.addTimers, c.addDelayLevels, c.addTransactions, c.addCheckpoints, c.addGRPCClients} {
		if err := add(ctx); err != nil {
			return nil, err
		}
	}
	if err := c.addQueues(ctx, elsewhere); err != nil {
		return nil, err
	}
	for _, setting := range hidingSettings {
		if c.isOn(setting) {
			c.addUncounted("", setting+"=true")
		}
	}
	after, err := c.askRuntime(ctx)
	if after[entryLogEnd] != c.Runtime[entryLogEnd] || c.Runtime.Number(entryUndispatched) > 0 {
		c.items = append(c.items, drainwire.Item{Kind: drainwire.Unsettled})
	}
	slices.SortStableFunc(c.items, drainwire.Item.Compare)
	return c, err
}

// askRuntime waits longer than for other requests, because Java 5 reads its whole timer wheel for the response.
func (c *count) askRuntime(ctx context.Context) (admin.Runtime, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	return c.env.Runtime(ctx, c.Addr)
}

// Entries of a broker's Runtime.
const (
	entryLogEnd       = "commitLogMaxOffset"
	entryUndispatched = "dispatchBehindBytes"
	entryInWheel      = "timerCongestNum"
	entryBeforeWheel  = "timerOffsetBehind"
)

// hidingSettings keep messages where no request lists them: in RocksDB, or in light message queues.
var hidingSettings = []string{"popConsumerKVServiceEnable", "timerRocksDBEnable", "transRocksDBEnable", "enableLmq"}

func (c *count) isOn(setting string) bool { return strings.EqualFold(c.Config[setting], "true") }

// add adds to an item, if there is something to add.
func (c *count) add(item drainwire.Item, n int64) {
	if n > 0 {
		item.Count = n
		c.items = append(c.items, item)
	}
}

func (c *count) addUncounted(topic, why string) {
	c.items = append(c.items, drainwire.Item{Kind: drainwire.Uncounted, Topic: topic, Why: why})
}

// addTimers takes the number of timers from the wheel, and only their topics from the metrics. Java
// saves its metrics apart from the wheel, so after a crash or a failover they stay too high or too low.
func (c *count) addTimers(ctx context.Context) error {
	inWheel := int64(c.Runtime.Number(entryInWheel))
	if inWheel < 0 { // each recall counts as -1, also a repeated one
		c.addUncounted("", entryInWheel+"="+c.Runtime[entryInWheel])
	}
	left := max(inWheel, 0) + max(int64(c.Runtime.Number(entryBeforeWheel)), 0)
	if left == 0 {
		if c.isOn("timerWheelEnable") && c.isOn("recallMessageEnable") && !admin.IsGantry(c.Config) {
			return c.addTimersBehindRecalls(ctx)
		}
		return nil
	}
	byTopic, err := c.env.TimersOnJava(ctx, c.Broker)
	for _, topic := range slices.Sorted(maps.Keys(byTopic)) {
		c.add(timersOf(topic), byTopic[topic])
		left -= max(byTopic[topic], 0)
	}
	c.add(drainwire.Item{Kind: drainwire.Timers}, left)
	return err
}

// timersOf returns the item for the timers of a topic. POP checkpoints and acks are timers until the invisible time ends.
func timersOf(topic string) drainwire.Item {
	if metadata.IsReviveTopic(topic) {
		return drainwire.Item{Kind: drainwire.InFlight}
	}
	return drainwire.Item{Kind: drainwire.Timers, Topic: topic}
}

func (c *count) addDelayLevels(ctx context.Context) error {
	levels, err := message.ParseDelayLevels(c.Config["messageDelayLevel"])
	if err != nil {
		return admin.BadAnswer(c.Addr, remoting.ReqGetBrokerConfig, err)
	}
	r := c.env.SystemReader(c.Broker, message.ScheduleTopic)
	queues, err := r.DelayedQueues(ctx, levels)
	for i, q := range queues {
		if q.MinOffset == q.MaxOffset {
			continue
		}
		item, n := drainwire.Item{Kind: drainwire.Timers, Level: i + 1}, q.MaxOffset-q.MinOffset
		q.MinOffset = q.MaxOffset - 1
		_ = r.Read(ctx, q, func(last *message.Ext) bool { // the time only explains the item
			item.WaitMs = max(last.StoreTimestamp+levels.Delay(item.Level)-time.Now().UnixMilli(), 0)
			return false
		})
		c.add(item, n)
	}
	return err
}

// addTransactions counts the half messages that the broker's checks have not passed. A check passes one
// that has ended, and stores an open one again. Where the ends can be read, only the open ones count.
func (c *count) addTransactions(ctx context.Context) error {
	r := c.env.SystemReader(c.Broker, message.HalfTopic)
	q, err := r.Queue(ctx, 0, c.Offsets[message.HalfTopic][metadata.TransactionGroup][0])
	left := q.MaxOffset - q.MinOffset
	if err != nil || left == 0 {
		return err
	}
	// The list may fail, as for a user who may not read the half messages. Then all of them count.
	open, err := c.env.TransactionsOnJava(ctx, c.Broker, waitwire.Query{Max: waitwire.MaxMax})
	if err == nil && len(open.Gaps) == 0 {
		left = open.Total
	}
	for _, g := range open.Groups {
		c.add(drainwire.Item{Kind: drainwire.Transactions, Topic: g.Oldest.Topic, Group: g.Oldest.Group, Abandoned: err == nil && !g.Oldest.ProducerConnected}, g.Count)
		left -= g.Count
	}
	c.add(drainwire.Item{Kind: drainwire.Transactions}, left)
	return nil
}

// addCheckpoints counts the POP checkpoints that are due and not settled. The revive group's offset is
// that of the last checkpoint which is settled. It never passes the acks after that, so it need not reach the end.
func (c *count) addCheckpoints(ctx context.Context) error {
	const tagCheckpoint = "ck"
	var open int64
	for _, topic := range slices.DeleteFunc(slices.Sorted(maps.Keys(c.Topics)), func(name string) bool { return !metadata.IsReviveTopic(name) }) {
		r := c.env.SystemReader(c.Broker, topic)
		queues, err := c.queuesOf(ctx, topic)
		if err != nil {
			return err
		}
		for _, q := range queues {
			if last, ok := c.Offsets[topic][metadata.ReviveGroup][q.QueueID]; ok {
				q.MinOffset = max(q.MinOffset, last+1)
			}
			err := r.Read(ctx, q, func(m *message.Ext) bool {
				if m.Tags() == tagCheckpoint {
					open++
				}
				return true
			})
			if err != nil {
				return err
			}
		}
		if r.IsCut() && open == 0 {
			c.addUncounted(topic, "too many messages to search")
		}
	}
	if i := slices.IndexFunc(c.items, func(i drainwire.Item) bool { return i.Kind == drainwire.InFlight }); i >= 0 {
		c.items[i].Count += open
	} else {
		c.add(drainwire.Item{Kind: drainwire.InFlight}, open)
	}
	return nil
}

// addGRPCClients finds the clients of a proxy in the broker's process. Nothing else shows that proxy,
// and Apache's separate one does not tell the brokers of its clients.
func (c *count) addGRPCClients(ctx context.Context) error {
	ids, err := c.grpcClientsAt(ctx, c.Addr, slices.Collect(maps.Values(c.Online)))
	if err != nil {
		return err
	}
	if len(ids) > 0 {
		c.dropClientsOfGantry(ctx, ids)
	}
	c.add(drainwire.Item{Kind: drainwire.GRPCClients}, int64(len(ids)))
	return nil
}

// grpcClientsAt returns the ids of the gRPC clients among a broker's producers and the given consumers.
func (c *count) grpcClientsAt(ctx context.Context, addr string, consumers []admin.Consumers) (map[string]bool, error) {
	ids := make(map[string]bool)
	for _, g := range consumers {
		for _, member := range g.Connections {
			ids[member.ClientID] = true
		}
	}
	table, err := c.env.ProducersAt(ctx, addr)
	if err != nil && !admin.HasCode(err, remoting.CodeRequestCodeNotSupported) { // a release without it has no proxy
		return nil, err
	}
	for _, members := range table.Data {
		for _, member := range members {
			ids[member.ClientID] = true
		}
	}
	maps.DeleteFunc(ids, func(id string, _ bool) bool { return !admin.IsGRPCClientID(id) })
	return ids, nil
}

// dropClientsOfGantry removes the clients whose endpoint is a server of Gantry, and which follow the route.
// Such a server tells all brokers of a topic about its clients, while a proxy in a Java broker tells no other.
// So they are those that a Gantry broker knows too. A broker that does not respond vouches for none.
func (c *count) dropClientsOfGantry(ctx context.Context, ids map[string]bool) {
	_, listing, _ := c.env.MasterNamed(ctx, c.Name)
	for _, b := range listing.Brokers {
		if b.ID != 0 || b.Name == c.Name {
			continue
		}
		if config, err := c.env.Config(ctx, b.Addr); err != nil || !admin.IsGantry(config) {
			continue
		}
		consumers, _ := c.env.ConsumersAt(ctx, b.Addr, slices.Sorted(maps.Keys(c.Online))...)
		known, _ := c.grpcClientsAt(ctx, b.Addr, consumers)
		maps.DeleteFunc(ids, func(id string, _ bool) bool { return known[id] })
	}
}

// addQueues adds the messages in the queues. A topic of the broker's own counts only if clients send to
// it and an application's group reads it, as may be the case with traces.
func (c *count) addQueues(ctx context.Context, elsewhere drainwire.Readers) error {
	readers := c.readers(elsewhere)
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(c.Topics)), func(name string) bool {
		isOwn := c.IsSystem(name) && (len(readers[name]) == 0 || metadata.IsForbiddenForSend(name))
		return isOwn && name != metadata.TransCheckMaxTimeTopic
	})
	all, err := admin.Gather(names, func(name string) ([][]admin.Queue, error) { return admin.One(c.queuesOf(ctx, name)) })
	if err != nil {
		return err
	}
	for i, name := range names {
		for _, q := range all[i] {
			c.stored[name] += q.MaxOffset
		}
		c.addTopic(name, all[i], readers[name])
	}
	return nil
}

// queuesOf returns the queues of a topic that can be read or written, or in which a group has an
// offset. RocketMQ 4 lists only those that can be written.
func (c *count) queuesOf(ctx context.Context, topic string) ([]admin.Queue, error) {
	if c.Static[topic] { // its figures are those of all brokers, unlike its offsets
		return nil, nil
	}
	queues, err := c.env.QueuesAt(ctx, c.Addr, topic)
	if err != nil {
		return nil, admin.IgnoreNotFound(err) // it has just been deleted
	}
	unlisted := make(map[int32]bool)
	for id := range c.Topics[topic].ReadQueueNums {
		unlisted[id] = true
	}
	for _, offsets := range c.Offsets[topic] {
		for id := range offsets {
			unlisted[id] = true
		}
	}
	for _, q := range queues {
		delete(unlisted, q.QueueID)
	}
	for _, id := range slices.Sorted(maps.Keys(unlisted)) {
		q, err := c.env.QueueAt(ctx, admin.QueueRef{Topic: topic, BrokerName: c.Name, QueueID: id, Addr: c.Addr})
		if err != nil {
			return nil, err
		}
		queues = append(queues, q)
	}
	return queues, nil
}

// readers returns by topic the applications' groups that read it, here or at another broker.
func (c *count) readers(elsewhere drainwire.Readers) map[string][]string {
	all := make(map[string][]string)
	for name, g := range c.Groups {
		only, _ := metadata.KeepsUnread(&g)
		for _, topic := range only {
			all[topic] = append(all[topic], name)
		}
	}
	for topic := range c.Topics {
		all[topic] = slices.Concat(all[topic], elsewhere[topic], slices.Sorted(maps.Keys(c.Offsets[topic])), slices.Sorted(maps.Keys(c.Subscribers[topic])))
		// A group has no offset in its retry topic before the first retry. That of a group that pops names its topic too.
		if group, ok := popwire.OwnerOfRetries(topic, c.hasGroup); ok {
			all[topic] = append(all[topic], group)
			if origin, retried := popwire.Origin(group, topic); retried != popwire.NotRetried {
				all[origin] = append(all[origin], group)
			}
		}
	}
	for topic, groups := range all {
		all[topic] = admin.Distinct(slices.DeleteFunc(groups, func(g string) bool { return !metadata.IsApplicationGroup(g) }), strings.Compare)
	}
	return all
}

func (c *count) hasGroup(name string) bool { return c.Groups[name].GroupName != "" }

// addTopic ignores filters, because a consumer's offset passes the messages that it does not want.
func (c *count) addTopic(name string, queues []admin.Queue, readers []string) {
	unread := func(group string) (n int64) {
		for _, q := range queues {
			n += max(q.MaxOffset-max(q.MinOffset, c.Offsets[name][group][q.QueueID]), 0)
		}
		return n
	}
	config, all := c.Topics[name], unread("")
	switch group, isDLQ := strings.CutPrefix(name, message.DLQPrefix); {
	case c.Static[name]:
		c.addUncounted(name, "static topic")
		return
	case isDLQ || name == metadata.TransCheckMaxTimeTopic:
		item := drainwire.Item{Kind: drainwire.DeadLetters, Topic: name}
		if isDLQ {
			item.Group = group
		}
		for _, reader := range readers { // an application that reads the dead letters has taken care of them
			all = min(all, unread(reader))
		}
		c.add(item, all)
		return
	case lifetime.IsCompacted(&config):
		c.add(drainwire.Item{Kind: drainwire.Archive, Topic: name}, all)
	}
	if len(readers) == 0 {
		c.add(drainwire.Item{Kind: drainwire.NoReader, Topic: name}, all)
	}
	for _, group := range readers {
		broadcasts, subscribes := c.Subscribers[name][group]
		item := drainwire.Item{Kind: drainwire.Lag, Topic: name, Group: group, Abandoned: !subscribes}
		_, hasOffsets := c.Offsets[name][group]
		item.Missing = !subscribes && hasOffsets && !c.hasGroup(group)
		if broadcasts {
			item.Kind = drainwire.Broadcast
		} else if strings.HasPrefix(name, message.RetryPrefix) { // a group that pops does not subscribe to its retries
			item.Kind, item.Abandoned = drainwire.Retries, len(c.Online[group].Connections) == 0
		}
		c.addCause(&item, queues)
		c.add(item, unread(group))
	}
}

// addCause says what else keeps a group from its messages.
func (c *count) addCause(item *drainwire.Item, queues []admin.Queue) {
	t := c.Topics[item.Topic]
	for _, q := range queues {
		if q.QueueID >= t.ReadQueueNums && q.MaxOffset > max(q.MinOffset, c.Offsets[item.Topic][item.Group][q.QueueID]) {
			item.Cause, item.Queues = drainwire.BeyondReadQueues, max(item.Queues, q.QueueID+1)
		}
	}
	switch {
	case admin.PermissionOf(c.Config)&remoting.PermRead == 0:
		item.Cause = drainwire.BrokerUnreadable
	case c.hasGroup(item.Group) && !c.Groups[item.Group].ConsumeEnable:
		item.Cause = drainwire.GroupDisabled
	case t.Perm&(remoting.PermRead|remoting.PermWrite) == remoting.PermWrite:
		item.Cause = drainwire.TopicWriteOnly
	case t.Perm&remoting.PermRead == 0:
		item.Cause = drainwire.TopicClosed
	}
}
