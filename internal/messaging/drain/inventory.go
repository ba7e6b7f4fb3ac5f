package drain

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/keyorder"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

const (
	// dispatchPatience bounds the wait for the queues to have all of the log.
	dispatchPatience = time.Second
	// maxTimerSearches is for how many topics an inventory looks up the next timer.
	maxTimerSearches = 16
	// timersSearched is how many timers one search returns. The next one is among them, unless all are far.
	timersSearched = 100
)

// An inventory gathers the items of a drainwire.Inventory.
type inventory struct {
	env    *Env
	counts map[drainwire.Item]int64 // by the item without its count
}

func (v *inventory) add(item drainwire.Item, count int64) {
	if count > 0 {
		v.counts[item] += count
	}
}

// Inventory lists what waits at this broker and what only it has, whether or not it drains. Only a
// master knows that.
//
// A message moves between timers, transactions, queues and flight, which are counted one after the
// other. Each such move writes to the log. So the counts have missed none if the log has not grown
// meanwhile, and otherwise the result has an item drainwire.Unsettled.
func (t *Tracker) Inventory(ctx context.Context, elsewhere drainwire.Readers) (drainwire.Inventory, error) {
	if err := t.env.CheckServing(); err != nil {
		return drainwire.Inventory{}, err
	}
	all := drainwire.Inventory{Mode: drainwire.Off}
	v := &inventory{env: &t.env, counts: make(map[drainwire.Item]int64)}
	if d := t.env.Topics.Drain(); d != nil {
		all.Mode, all.Since = drainwire.On, d.Since
		if d.Forced {
			all.Mode = drainwire.Forced
		}
		if left := t.sendsLeft(ctx, d); left > 0 {
			v.counts[drainwire.Item{Kind: drainwire.Sends, WaitMs: left.Milliseconds()}] = 0
		}
	}
	_, before := t.env.Store.Range()
	patient, cancel := context.WithTimeout(ctx, dispatchPatience)
	defer cancel()
	dispatched := t.env.Store.WaitDispatched(patient) == nil
	timersKnown, err := v.addTimers(ctx)
	if err != nil {
		return all, err
	}
	v.addTransactions()
	t.env.Report(ctx, func(r Report) {
		queues := &inventory{env: &t.env, counts: make(map[drainwire.Item]int64)}
		queues.addQueues(r, elsewhere)
		queues.addDelayLevels(r)
		all.Items = queues.items()
	})
	// This fails if the broker has stopped being the master, and has forgotten its transactions.
	if err := v.addFlights(); err != nil {
		return all, err
	}
	if _, after := t.env.Store.Range(); after != before || !dispatched || !timersKnown {
		v.counts[drainwire.Item{Kind: drainwire.Unsettled}] = 0
	}
	all.Items = append(all.Items, v.items()...)
	return all, ctx.Err()
}

// items returns the items in order, and sums up those of a kind beyond drainwire.MaxItems.
func (v *inventory) items() (items []drainwire.Item) {
	listed, rest := make(map[drainwire.Kind]int), make(map[drainwire.Kind]int64)
	for _, item := range slices.SortedFunc(maps.Keys(v.counts), func(a, b drainwire.Item) int {
		if a.Kind != b.Kind {
			return strings.Compare(string(a.Kind), string(b.Kind))
		}
		return a.Compare(b)
	}) {
		item.Count = v.counts[item]
		listed[item.Kind]++
		if listed[item.Kind] <= drainwire.MaxItems {
			items = append(items, item)
		} else {
			rest[item.Kind] += item.Count
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(rest)) {
		items = append(items, drainwire.Item{Kind: kind, Count: rest[kind]})
	}
	return items
}

// addTimers leaves out the timers by which POP keeps its state; addFlights has their messages. known is
// false while the store has timers that it has not counted.
func (v *inventory) addTimers(ctx context.Context) (known bool, err error) {
	st := v.env.Store
	// A search for no topic reads nothing, and is incomplete only while the timers are being loaded.
	loaded, err := st.UpcomingTimers(ctx, 1, func(string) bool { return false }, func(message.PhysicalOffset, int64) {})
	stats, searches := st.Timers(), make(map[drainwire.Cause]int)
	for _, t := range stats.Topics {
		if t.Pending <= 0 || metadata.IsReviveTopic(t.Topic) {
			continue
		}
		item := drainwire.Item{Kind: drainwire.Timers, Topic: t.Topic}
		if _, exists := v.env.Topics.Get(t.Topic); !exists {
			item.Cause = drainwire.TopicDeleted
		}
		if searches[item.Cause] < maxTimerSearches && err == nil {
			var found, complete bool
			complete, err = st.UpcomingTimers(ctx, timersSearched, func(topic string) bool { return topic == t.Topic }, func(_ message.PhysicalOffset, due int64) {
				if !found {
					found, item.WaitMs = true, max(due-v.env.Now(), 0)
				}
			})
			if complete && !found { // all are recalled, and would count until they are due
				continue
			}
			searches[item.Cause]++
		}
		v.add(item, t.Pending)
	}
	return loaded && stats.Next >= stats.End, err
}

func (v *inventory) addDelayLevels(r Report) {
	levels, _ := v.env.Store.Delays()
	next := make(map[int]message.QueueOffset)
	for _, p := range levels {
		next[p.Level] = p.Next
	}
	for _, q := range v.env.Store.TopicQueues(message.ScheduleTopic) {
		item := drainwire.Item{Kind: drainwire.Timers, Level: int(q.QueueID) + 1}
		from := max(q.MinOffset, next[item.Level])
		if from >= q.MaxOffset {
			continue
		}
		if age, known := r.AgeAt(q.Topic, q.QueueID, q.MaxOffset-1); known {
			item.WaitMs = max(v.env.DelayLevels.Delay(item.Level)-age, 0)
		}
		v.add(item, int64(q.MaxOffset-from))
	}
}

func (v *inventory) addTransactions() {
	open := make(map[drainwire.Item]int64)
	v.env.EachOpen(func(x waitwire.Transaction) {
		open[drainwire.Item{Kind: drainwire.Transactions, Topic: x.Topic, Group: x.Group}]++
	})
	for item, count := range open {
		item.Abandoned = !v.env.HasProducer(item.Group, item.Topic)
		v.add(item, count)
	}
}

// addFlights judges each group and topic by its oldest messages. One that stays in flight soon is among those.
func (v *inventory) addFlights() error {
	all, err := v.env.Flights(waitwire.Query{Max: waitwire.MaxMax})
	items, now := make(map[[2]string]drainwire.Item), v.env.Now()
	for _, q := range all.Queues {
		all.Messages = append(all.Messages, q.Oldest)
	}
	for _, m := range all.Messages {
		key := [2]string{m.Group, m.Topic}
		item := items[key]
		item.WaitMs = max(item.WaitMs, m.VisibleAt-now)
		if m.VisibleAt > now && m.VisibleAt-m.Since >= drainwire.Far.Milliseconds() {
			item.Cause = drainwire.LongHidden
		}
		// Such a message stays in flight until the next pop, where others become retries.
		if _, online := v.env.Clients.Members.Group(m.Group); !online && m.VisibleAt <= now && (m.ByKey || message.IsLight(m.Topic) || message.IsLight(m.Group)) {
			item.Abandoned, item.NoSeek = true, isPlainLight(m.Topic)
		}
		items[key] = item
	}
	for _, q := range all.Queues {
		item := items[[2]string{q.Oldest.Group, q.Oldest.Topic}]
		item.Kind, item.Topic, item.Group = drainwire.InFlight, q.Oldest.Topic, q.Oldest.Group
		v.add(item, q.Count)
		all.Total -= q.Count
	}
	v.add(drainwire.Item{Kind: drainwire.InFlight}, all.Total)
	return err
}

// A storedQueue is a queue with the offsets that it has.
type storedQueue struct {
	id int32
	base.Range[message.QueueOffset]
}

// addQueues adds the messages in the queues, and the keyed topics. A topic of the broker's own counts
// only if clients send to it and an application's group reads it, as may be the case with traces.
func (v *inventory) addQueues(r Report, elsewhere drainwire.Readers) {
	readers := v.env.Offsets.Readers(func(group, _ string) bool {
		_, exists := v.env.Groups.Get(group)
		return exists && !metadata.IsBuiltInGroup(group)
	})
	for group, topics := range v.env.Groups.KeepingUnread() {
		for _, topic := range topics {
			readers[topic] = append(readers[topic], group)
		}
	}
	// The retry topic of a group that pops names it, also if its offsets were lost with their file.
	topics := v.env.Topics.Table().Topics
	for name := range topics {
		if group, ok := v.ownerOfRetries(name); ok {
			if topic, retried := popwire.Origin(group, name); retried != popwire.NotRetried {
				readers[topic] = append(readers[topic], group)
			}
		}
	}
	stored := make(map[string][]storedQueue)
	for _, q := range v.env.Store.Queues() {
		if first, end := r.QueueRange(q.Topic, q.QueueID); first < end {
			stored[q.Topic] = append(stored[q.Topic], storedQueue{q.QueueID, base.Range[message.QueueOffset]{From: first, To: end}})
		}
	}
	online := v.env.Clients.Members.GroupsByTopic()
	v.addMissingGroups(stored, elsewhere, online)
	wildcards := v.wildcardGroups()
	for name, queues := range stored {
		if message.IsLight(name) {
			v.addLightQueue(name, queues, readers[name], wildcards)
		}
	}
	for name, topic := range topics {
		groups := slices.DeleteFunc(slices.Concat(readers[name], elsewhere[name], online[name]), metadata.IsBuiltInGroup)
		slices.Sort(groups)
		groups = slices.Compact(groups)
		switch {
		case !v.env.Topics.IsSystem(name) || name == metadata.TransCheckMaxTimeTopic:
			v.addTopic(r, &topic, stored[name], groups)
		case !metadata.IsForbiddenForSend(name):
			v.addLags(name, stored[name], groups)
		}
	}
}

// addMissingGroups adds the lag of groups that have only their offsets here. Such a group was deleted
// without them, and only the operator knows whether it will return.
func (v *inventory) addMissingGroups(stored map[string][]storedQueue, elsewhere drainwire.Readers, online map[string][]string) {
	missing := v.env.Offsets.Readers(func(group, topic string) bool {
		_, exists := v.env.Groups.Get(group)
		// Retries and dead letters count without a group.
		return !exists && metadata.IsApplicationGroup(group) &&
			!strings.HasPrefix(topic, message.RetryPrefix) && !strings.HasPrefix(topic, message.DLQPrefix) && !metadata.IsForbiddenForSend(topic)
	})
	for topic, groups := range missing {
		counted := base.SetOf(slices.Concat(elsewhere[topic], online[topic]))
		for _, group := range groups {
			if message.IsLight(topic) || !counted[group] { // addLightQueue counts neither
				v.add(drainwire.Item{Kind: drainwire.Lag, Topic: topic, Group: group, Abandoned: true, Missing: true}, v.unread(group, topic, stored[topic]))
			}
		}
	}
}

// wildcardGroups returns, by parent, the groups that read all its lite topics.
func (v *inventory) wildcardGroups() map[string][]string {
	all := make(map[string][]string)
	for _, group := range v.env.Groups.Names() {
		if config, ok := v.env.Groups.Get(group); ok {
			if g, _ := metadata.LiteGroupOf(config); g.Wildcard {
				all[g.Parent] = append(all[g.Parent], group)
			}
		}
	}
	return all
}

// addLightQueue counts a lite topic under the name of its parent. A group has no offset in a lite topic
// before its first pop, so the groups that are subscribed to it count too.
func (v *inventory) addLightQueue(name string, queues []storedQueue, readers []string, wildcards map[string][]string) {
	shown := name
	if parent, _, ok := message.ParseLiteQueue(name); ok {
		shown, readers = parent, slices.Concat(readers, wildcards[parent])
	}
	for _, c := range v.env.LiteSubscribers(name) {
		readers = append(readers, c.Group)
	}
	slices.Sort(readers)
	for _, group := range slices.Compact(readers) {
		item := v.waitingFor(drainwire.Lag, shown, group)
		item.NoSeek = true
		v.add(item, v.unread(group, name, queues))
	}
	if len(readers) == 0 {
		v.add(drainwire.Item{Kind: drainwire.NoReader, Topic: shown, NoSeek: true}, v.unread("", name, queues))
	}
}

func (v *inventory) addTopic(r Report, topic *remoting.TopicConfig, queues []storedQueue, readers []string) {
	name := topic.TopicName
	all := v.unread("", name, queues)
	switch {
	case strings.HasPrefix(name, message.DLQPrefix), name == metadata.TransCheckMaxTimeTopic:
		item := drainwire.Item{Kind: drainwire.DeadLetters, Topic: name}
		if group, ok := strings.CutPrefix(name, message.DLQPrefix); ok {
			item.Group = group
		}
		for _, group := range readers { // an application that reads the dead letters has taken care of them
			all = min(all, v.unread(group, name, queues))
		}
		v.add(item, all)
		return
	case strings.HasPrefix(name, message.RetryPrefix):
		v.addRetries(r, name, queues, readers)
		return
	}
	if why := v.whyKeyed(topic, readers); why != "" {
		v.counts[drainwire.Item{Kind: drainwire.KeyedTopic, Topic: name, Why: why}] = all
	}
	if v.env.IsArchived(name) || lifetime.IsCompacted(topic) {
		v.add(drainwire.Item{Kind: drainwire.Archive, Topic: name}, all)
	}
	if metadata.MessageType(topic) == metadata.TypeLite {
		// The groups that are bound to it read the same messages in its LMQs. Any other reads these queues.
		bound := v.env.Groups.BoundTo(name)
		readers = slices.DeleteFunc(readers, func(group string) bool { return slices.Contains(bound, group) })
	} else if len(readers) == 0 {
		v.add(drainwire.Item{Kind: drainwire.NoReader, Topic: name}, all)
	}
	v.addLags(name, queues, readers)
}

// addLags ignores filters, because a consumer's offset passes the messages that it does not want.
func (v *inventory) addLags(topic string, queues []storedQueue, readers []string) {
	for _, group := range readers {
		item := v.waitingFor(drainwire.Lag, topic, group)
		item.Abandoned = item.Abandoned || v.env.HasLeft(group, topic)
		if g, online := v.env.Clients.Members.Group(group); online && g.Broadcasts() {
			v.add(drainwire.Item{Kind: drainwire.Broadcast, Topic: topic, Group: group, Abandoned: item.Abandoned, Paused: item.Paused}, v.unread(group, topic, queues))
		} else {
			v.addUnread(item, queues)
		}
	}
}

// addRetries counts a retry topic for its group, which has no offset there before its first retry.
func (v *inventory) addRetries(r Report, name string, queues []storedQueue, readers []string) {
	if group, ok := v.ownerOfRetries(name); ok && len(readers) == 0 {
		readers = []string{group}
	}
	for _, group := range readers {
		item := v.waitingFor(drainwire.Retries, name, group)
		if !item.Abandoned && popwire.IsRetryTopicOf(group, name) && v.env.IsUnserved(group, name, v.oldestUnread(r, group, name, queues)) {
			item.Abandoned, item.Stranded = true, true
		}
		v.addUnread(item, queues)
	}
	if len(readers) == 0 {
		v.add(drainwire.Item{Kind: drainwire.NoReader, Topic: name}, v.unread("", name, queues))
	}
}

func (v *inventory) ownerOfRetries(name string) (group string, ok bool) {
	return popwire.OwnerOfRetries(name, func(group string) bool {
		_, exists := v.env.Groups.Get(group)
		return exists
	})
}

// unread counts the messages from a group's offsets on. Without an offset, or a group, all count.
// So do those before the offsets that a group which is ordered by key has not got yet.
func (v *inventory) unread(group, topic string, queues []storedQueue) (count int64) {
	committed := v.env.Offsets.Queues(group, topic)
	for _, q := range queues {
		count += int64(max(q.To-max(q.From, message.QueueOffset(committed[q.id])), 0))
		admitted := v.env.Admitted(group, topic, q.id)
		base.ReachedIf(admitted > 0, "keys-wait-during-a-drain")
		count += admitted
	}
	return count
}

// oldestUnread returns for how long the first of the messages that unread counts has waited.
func (v *inventory) oldestUnread(r Report, group, topic string, queues []storedQueue) (oldest time.Duration) {
	committed := v.env.Offsets.Queues(group, topic)
	for _, q := range queues {
		if at := max(q.From, message.QueueOffset(committed[q.id])); at < q.To {
			age, _ := r.AgeAt(topic, q.id, at)
			oldest = max(oldest, time.Duration(age)*time.Millisecond)
		}
	}
	return oldest
}

// whyKeyed says why a message of a topic depends on the queue of its key, or returns "". The keys of
// a topic that is closed for writing here have moved already, and so have the queues of a static topic
// that this broker does not lead.
func (v *inventory) whyKeyed(topic *remoting.TopicConfig, readers []string) string {
	readsInOrder := func(group string) bool {
		g, ok := v.env.Groups.Get(group)
		return ok && metadata.KeepsOrder(g) || v.env.Clients.Locks.HasLocks(group)
	}
	static := v.env.Static.Get(topic.TopicName)
	if static != nil && len(static.Leads) == 0 || static == nil && (topic.Perm&remoting.PermWrite == 0 || topic.WriteQueueNums == 0) {
		return ""
	}
	return string(keyorder.Of(topic, static != nil, slices.ContainsFunc(readers, readsInOrder)))
}
