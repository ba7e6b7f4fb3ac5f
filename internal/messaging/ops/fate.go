package ops

import (
	"cmp"
	"context"
	"net/netip"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/reads"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

func newReadHistory(b *Broker) *reads.History {
	return reads.New(b.env.Now, func(q metadata.GroupQueue, consumer netip.AddrPort) (string, string) {
		return b.env.Clients.Members.MemberAt(q.Group, q.Topic, consumer)
	})
}

// isRemembered reports whether reads of a queue go into the history. LMQs are too many for it.
func isRemembered(q metadata.GroupQueue) bool {
	return !message.IsLight(q.Topic) && !message.IsLight(q.Group) && !metadata.IsBuiltInGroup(q.Group)
}

// noteRead records that a group has read a range of a queue through a filter, which may be nil.
func (b *Broker) noteRead(q metadata.GroupQueue, s reads.Entry, filter store.Filter) {
	if !isRemembered(q) {
		return
	}
	switch f := filter.(type) {
	case tagFilter:
		s.Expression = f.sub.Data().SubString
	case sqlFilter:
		s.Expression, s.ExpressionType = f.sub.Data().SubString, f.sub.Data().ExpressionType
	}
	if isApplication, isKnown := b.reads.Add(q, s).Reader(); isKnown {
		b.env.Offsets.NoteReader(q.Group, q.Topic, isApplication)
	}
}

// notePopped implements pop.Env.Popped.
func (b *Broker) notePopped(group, topic string, queueID int32, from, to message.QueueOffset, filter store.Filter, byCommand bool) {
	b.noteRead(metadata.GroupQueueOf(group, topic, queueID), reads.Entry{Range: base.Range[message.QueueOffset]{From: from, To: to}, Read: waitwire.Read{Kind: waitwire.Popped, ByCommand: byCommand}}, filter)
}

// noteRemoved implements pop.Env.Removed.
func (b *Broker) noteRemoved(group, topic string, queueID int32, from, to message.QueueOffset) {
	b.noteRead(metadata.GroupQueueOf(group, topic, queueID), entryOf(waitwire.Removed, from, to), nil)
}

// noteRemovedUncommitted records the messages of ranges that have ended before their groups had committed them.
// Those groups will commit a later offset, which must not count as a commit of these messages.
func (t progressTable) noteRemovedUncommitted(ranges []store.Expiry) {
	byTopic := make(map[string][]store.Expiry)
	for _, e := range ranges {
		byTopic[e.Topic] = append(byTopic[e.Topic], e)
	}
	for _, q := range t.b.reads.Queues() { // a group may have read without having an offset yet
		for _, e := range byTopic[q.Topic] {
			if e.QueueID == q.ID {
				t.b.reads.Overrule(q, entryOf(waitwire.Removed, max(t.of(q.Group, e).committed, e.From), e.To))
			}
		}
	}
}

func entryOf(kind string, from, to message.QueueOffset) reads.Entry {
	return reads.Entry{Range: base.Range[message.QueueOffset]{From: from, To: to}, Read: waitwire.Read{Kind: kind}}
}

// BeginReset is called before an administrator moves a group's offset in a queue. The caller then
// passes the new offset to done, so that the messages in between do not look consumed.
func (b *Broker) BeginReset(group, topic string, queueID int32) (done func(to int64)) {
	q := metadata.GroupQueueOf(group, topic, queueID)
	from, known := b.env.Offsets.Query(group, topic, queueID)
	popped := b.pops.InFlight(group, topic, queueID)
	return func(to int64) {
		b.referee.Forget(q)
		b.env.Observer.PulledTo(group, topic, queueID, 0) // its consumers pull anew
		if b.forks.IsChecked(q) {
			b.forks.Served(q, message.QueueOffset(to))
		}
		if popped.Count > 0 { // some of this range were acknowledged, and the reset has dropped the others
			b.noteRead(q, reads.Entry{Range: popped.Range, Read: waitwire.Read{Kind: waitwire.Unsure}}, nil)
		}
		if known {
			b.noteRead(q, reads.Entry{Range: base.Range[message.QueueOffset]{From: message.QueueOffset(from), To: message.QueueOffset(to)}, Read: waitwire.Read{Kind: waitwire.Reset}}, nil)
		}
	}
}

// Reads returns what the broker knows of a group's reads of one message, whose state is s.
func (b *Broker) Reads(ctx context.Context, group, topic string, queueID int32, offset message.QueueOffset, s waitwire.Standing) waitwire.Reads {
	q := metadata.GroupQueueOf(group, topic, queueID)
	known := b.reads.Of(q, offset)
	known.ByApplication = b.env.Offsets.WasReadByApplication(group, topic)
	known.InFlight = b.pops.StandingOf(group, topic, queueID, offset).State != ""
	if b.IsMaster() { // a slave does not know what is in flight
		known.Standing = s
	}
	if known.State == waitwire.StateFinished {
		known.PurgedFrom, known.IsLast = b.findLaterCopy(ctx, q, offset)
	} else if len(known.Events) == 0 {
		m, ok := b.queued(q, offset)
		known.HasEnded = ok && b.endings.Covers(&m)
	}
	if !isRemembered(q) || !b.IsMaster() || settings.SlaveReadEnable.Of(b.env.Settings()) || b.env.Static.Get(topic) != nil {
		known.CompleteSince = 0 // the group may have read elsewhere
	}
	return known
}

// queued returns the message at an offset of a queue, if the log has it.
func (b *Broker) queued(q metadata.GroupQueue, offset message.QueueOffset) (m message.Ext, ok bool) {
	at, err := b.env.Store.PhysicalOffsetOf(q.Topic, q.ID, offset)
	if err == nil {
		m, err = b.lookup.MessageAt(at)
	}
	return m, err == nil
}

// findLaterCopy looks for a copy of a message that was made when its group failed at it. The key index
// has the purged ones too. Without that search, a message whose dead letter was purged would look acknowledged.
func (b *Broker) findLaterCopy(ctx context.Context, q metadata.GroupQueue, offset message.QueueOffset) (purgedFrom string, hasNone bool) {
	m, ok := b.queued(q, offset)
	if !ok {
		return "", false
	}
	at := m.PhysicalOffset
	key := cmp.Or(m.UniqKey(), cmp.Or(slices.Collect(m.Keys())...))
	topic, _ := popwire.Origin(q.Group, q.Topic)
	popRetries := popwire.RetryTopics(q.Group, topic)
	newest, isSure := at, true
	for _, name := range []string{metadata.DLQTopic(q.Group), metadata.RetryTopic(q.Group), popRetries[0], popRetries[1]} {
		opts := store.QueryOptions{Max: 1, UniqueKey: m.UniqKey() != "", WithPurged: true}
		if key == "" { // a copy cannot be told from the others
			isSure = isSure && !b.hasGrownAfter(name, at)
			continue
		}
		found, err := b.env.Store.Query(ctx, name, key, opts)
		isSure = isSure && (err == nil || !b.hasGrownAfter(name, at))
		if len(found) > 0 && found[0].PhysicalOffset > newest {
			if newest, purgedFrom = found[0].PhysicalOffset, ""; b.env.Store.IsPurged(name, newest) {
				purgedFrom = name
			}
		}
	}
	return purgedFrom, isSure && newest == at
}

// hasGrownAfter reports whether a topic may have got a message after a position of the log.
func (b *Broker) hasGrownAfter(topic string, at message.PhysicalOffset) bool {
	return b.env.Store.IsPurged(topic, at) || slices.ContainsFunc(b.env.Store.TopicQueues(topic), func(q store.QueueInfo) bool {
		first, end, _ := b.env.Store.QueueRange(topic, q.QueueID)
		last, err := b.env.Store.PhysicalOffsetOf(topic, q.QueueID, end-1)
		return first < end && (err != nil || last > at)
	})
}

// TransactionState returns the state of the transaction whose half message, or a copy of it, is at
// a position. It is one of the constants of package waitwire.
func (b *Broker) TransactionState(ctx context.Context, at message.PhysicalOffset) (string, error) {
	return list(ctx, b, waitwire.Query{}, func(*listing) (string, error) {
		defer b.lookup.BorrowRecord(at).Return()
		if err := b.checkMaster(); err != nil {
			return "", err
		}
		m, err := b.lookup.NamedMessage(at)
		if err != nil || m.Topic != message.HalfTopic {
			return "", errorf(ErrNoMessage, "there is no half message at %d", at)
		}
		return b.transactions.State(ctx, &m)
	})
}
