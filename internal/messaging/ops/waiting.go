package ops

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

const (
	// maxListings limits how many lists of what waits are made at a time.
	maxListings = 2
	// listingBytes is how much of the log one list may read. A record counts as leastRecordCost at least.
	listingBytes    = 128 << 20
	leastRecordCost = 2 << 10
)

// A listing reads the records for one list of what waits, within listingBytes.
type listing struct {
	b      *Broker
	ctx    context.Context
	broker string
	query  waitwire.Query
	left   int // bytes
}

// list waits for a turn and calls build.
func list[T any](ctx context.Context, b *Broker, q waitwire.Query, build func(*listing) (T, error)) (none T, _ error) {
	if !b.listings.Acquire(ctx.Done()) {
		return none, ctx.Err()
	}
	defer b.listings.Release()
	return build(&listing{b, ctx, settings.BrokerName.Of(b.env.Settings()), q, listingBytes})
}

func (l *listing) isSpent() bool { return l.left <= 0 || l.ctx.Err() != nil }

// read returns a message without its body, or nil if it cannot be read, was erased, or the listing is spent.
func (l *listing) read(at message.PhysicalOffset) *message.Ext {
	if l.isSpent() {
		return nil
	}
	m, err := l.b.lookup.MessageAt(at)
	l.left -= max(int(l.b.env.Store.SizeAt(at)), leastRecordCost)
	if err != nil || l.b.isErased(&m) {
		return nil
	}
	return &m
}

// readQueued is read for a message of a queue.
func (l *listing) readQueued(topic string, queueID int32, off message.QueueOffset) *message.Ext {
	at, err := l.b.env.Store.PhysicalOffsetOf(topic, queueID, off)
	if err != nil {
		l.left -= leastRecordCost
		return nil
	}
	return l.read(at)
}

// ListDelayed lists the messages that wait for a timer or a delay level. The timers by which POP
// keeps its own state are left out, and so are retries that have ended. Those of a group include its popped messages that wait for a retry.
func (b *Broker) ListDelayed(ctx context.Context, q waitwire.Query) (waitwire.Delays, error) {
	if q.OnlyTimers && q.Topic != "" {
		return list(ctx, b, q, (*listing).recallableTimers)
	}
	return list(ctx, b, q, (*listing).delays)
}

func (l *listing) coversTimersOf(topic string) bool {
	return l.query.CoversDelayed(topic) && !metadata.IsReviveTopic(topic)
}

// upcomingTimers visits up to n of the timers that the query covers.
func (l *listing) upcomingTimers(n int, visit func(at message.PhysicalOffset, due int64)) (complete bool, err error) {
	if l.namesTopic() {
		return l.b.env.Store.UpcomingTimersOf(l.ctx, n, l.query.Topic, visit)
	}
	return l.b.env.Store.UpcomingTimers(l.ctx, n, l.coversTimersOf, visit)
}

// namesTopic reports whether the query asks for the timers of exactly one topic.
func (l *listing) namesTopic() bool {
	return l.query.Topic != "" && l.coversTimersOf(l.query.Topic)
}

func (l *listing) delays() (waitwire.Delays, error) {
	var all waitwire.Delays
	st, n := l.b.env.Store, l.query.Limit()
	counts, soonest := waitwire.Top[waitwire.DelayCount]{N: n}, waitwire.Top[waitwire.Delayed]{N: n}
	count := func(c waitwire.DelayCount) {
		if c.Count > 0 {
			all.Total += c.Count
			counts.Add(c)
		}
	}
	complete, err := l.timers(&all, count, soonest.Add)
	if l.query.Group != "" {
		l.popRetries(count, soonest.Add)
	}
	levels, _ := st.Delays()
	found := make([]int64, len(levels))
	for i := range levels {
		p := &levels[i]
		first, _ := l.b.lookup.QueueRange(message.ScheduleTopic, int32(p.Level-1))
		p.Next = max(p.Next, first)
		found[i] = l.readLevel(p, int64(n), soonest.Add)
	}
	// A level mixes topics, so counting some takes reading the rest. That gets what the list has left of the budget.
	for i := range levels {
		p := &levels[i]
		rest := int64(p.End - p.Next)
		if l.query.Topic != "" || l.query.Group != "" {
			rest = l.readLevel(p, rest, func(waitwire.Delayed) {})
		}
		count(waitwire.DelayCount{BrokerName: l.broker, Topic: l.query.Topic, Level: p.Level, Count: found[i] + rest})
	}
	all.Counts, all.Messages = counts.Sorted(), soonest.Sorted()
	if !complete || l.isSpent() {
		all.Gaps = []waitwire.Gap{{BrokerName: l.broker, Reason: waitwire.GapSearchCut}}
	}
	return all, err
}

// timers passes on the pending timers that the query asks for, and their counts. The store's counts include
// recalled timers, so they are used only if the search has not seen all.
func (l *listing) timers(all *waitwire.Delays, count func(waitwire.DelayCount), add func(waitwire.Delayed)) (complete bool, err error) {
	st, found, seen := l.b.env.Store, make(map[string]int64), 0
	isScheduled := l.awaitTimers()
	complete, err = l.upcomingTimers(waitwire.MaxMax+1, func(at message.PhysicalOffset, due int64) {
		seen++
		if m := l.read(at); m != nil && !l.b.endings.Covers(m) {
			if d, ok := l.query.Delayed(l.broker, m, due); ok {
				found[d.Topic]++
				add(d)
			}
		}
	})
	if !complete || seen > waitwire.MaxMax || l.isSpent() {
		var underSameHash int64
		for _, t := range st.Timers().Topics {
			if t.Pending > 0 && l.coversTimersOf(t.Topic) {
				found[t.Topic], all.AtMost = max(t.Pending, found[t.Topic]), true
			}
			if l.namesTopic() && message.JavaHash(t.Topic) == message.JavaHash(l.query.Topic) {
				underSameHash += t.Pending
			}
		}
		// Timers whose units do not number their topic may be counted under another name, so an unfinished search does not show that there are none.
		if len(found) == 0 && underSameHash > 0 {
			found[l.query.Topic], all.AtMost = underSameHash, true
		}
	}
	for topic, n := range found {
		count(waitwire.DelayCount{BrokerName: l.broker, Topic: topic, Count: n})
	}
	return complete && isScheduled, err
}

// awaitTimers waits briefly until the store has scheduled the timers and recalls that it has now, and reports whether it has.
func (l *listing) awaitTimers() bool {
	const patience, pause = 500 * time.Millisecond, 5 * time.Millisecond
	st := l.b.env.Store
	end := st.Timers().End
	for waited := time.Duration(0); st.Timers().Next < end; waited += pause {
		if waited >= patience || !base.Sleep(l.ctx, pause) {
			return false
		}
	}
	return true
}

// popRetries passes on the popped messages of the query's group that wait for a retry, and their counts.
func (l *listing) popRetries(count func(waitwire.DelayCount), add func(waitwire.Delayed)) {
	query := l.query
	query.State, query.Max = waitwire.StateRetrying, waitwire.MaxMax
	all, _ := l.b.pops.Flights(query) // a slave has none
	byTopic := make(map[string]int64)
	for _, q := range all.Queues {
		byTopic[q.Oldest.Topic] += q.Count
		all.Total -= q.Count
	}
	byTopic[query.Topic] += all.Total // those of queues beyond the limit
	for topic, n := range byTopic {
		count(waitwire.DelayCount{BrokerName: l.broker, Topic: topic, Retry: true, Count: n})
	}
	for _, f := range all.Messages {
		d := waitwire.Delayed{BrokerName: l.broker, Topic: f.Topic, QueueID: f.QueueID, Retry: true, Due: f.VisibleAt}
		if m := l.readQueued(cmp.Or(f.RetryTopic, f.Topic), f.QueueID, message.QueueOffset(f.Offset)); m != nil {
			d.Stored, d.Label = m.StoreTimestamp, l.query.Label(m)
		}
		add(d)
	}
}

// readLevel passes the next messages of a delay level that the query asks for to add, at most so many.
// It advances p.Next, and returns their number.
func (l *listing) readLevel(p *store.DelayProgress, most int64, add func(waitwire.Delayed)) (found int64) {
	levels := l.b.delayLevels
	for ; p.Next < p.End && found < most && !l.isSpent(); p.Next++ {
		if m := l.readQueued(message.ScheduleTopic, int32(p.Level-1), p.Next); m != nil && !l.b.endings.Covers(m) {
			if d, ok := l.query.Delayed(l.broker, m, m.StoreTimestamp+levels.Delay(p.Level)); ok {
				add(d)
				found++
			}
		}
	}
	return found
}

// ListTransactions lists the open transactions. Only a master knows them.
func (b *Broker) ListTransactions(ctx context.Context, q waitwire.Query) (waitwire.Transactions, error) {
	if err := b.checkMaster(); err != nil {
		return waitwire.Transactions{}, err
	}
	return list(ctx, b, q, (*listing).transactions)
}

func (l *listing) transactions() (waitwire.Transactions, error) {
	tally := waitwire.NewTransactionTally(l.query.Limit())
	l.b.transactions.EachOpen(func(x waitwire.Transaction) {
		if l.query.Covers(x.Group, x.Topic) {
			x.BrokerName = l.broker
			tally.Add(x)
		}
	})
	return tally.Result(func(x *waitwire.Transaction) {
		m := l.read(message.PhysicalOffset(x.At))
		x.ProducerConnected = l.b.transactions.HasProducer(x.Group, x.Topic, m)
		if m != nil {
			x.Label = l.query.Label(m)
		}
	}), nil
}

// ListInFlight lists the popped messages that are not acknowledged. Only a master knows them.
func (b *Broker) ListInFlight(ctx context.Context, q waitwire.Query) (waitwire.Flights, error) {
	return list(ctx, b, q, (*listing).flights)
}

func (l *listing) flights() (waitwire.Flights, error) {
	all, err := l.b.pops.Flights(l.query)
	clients := make(map[string]map[string]string) // by group
	complete := func(f *waitwire.InFlight) {
		if m := l.readQueued(cmp.Or(f.RetryTopic, f.Topic), f.QueueID, message.QueueOffset(f.Offset)); m != nil {
			f.Label = l.query.Label(m)
			f.Attempt = int32(min(int64(f.Attempt)+int64(max(m.ReconsumeTimes, 0)), math.MaxInt32))
		}
		if clients[f.Group] == nil {
			clients[f.Group] = l.b.clientsByAddr(f.Group)
		}
		if f.ClientID == "" && f.ClientAddr != "" {
			f.ClientID = clients[f.Group][f.ClientAddr]
		}
	}
	for i := range all.Queues {
		complete(&all.Queues[i].Oldest)
	}
	for i := range all.Messages {
		complete(&all.Messages[i])
	}
	return all, err
}

// clientsByAddr returns the ids of the members of a group by their addresses. An address that
// several members share has the id "".
func (b *Broker) clientsByAddr(group string) map[string]string {
	ids := make(map[string]string)
	if members := b.env.Clients.Members.Connections(group); members != nil {
		for _, c := range members.Connections {
			if _, shared := ids[c.ClientAddr]; shared {
				c.ClientID = ""
			}
			ids[c.ClientAddr] = c.ClientID
		}
	}
	return ids
}
