package ops

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/dedup"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/traffic"
	"github.com/gantrymq/gantry/internal/messaging/transaction"
	"github.com/gantrymq/gantry/internal/rpc/sharding"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// This file applies package dedup to sends.

// propNoWindow marks a half message whose dedup key does not count, such as an inherited one. The commit
// could not tell, because every half message has the properties of a broker. The commit removes the mark.
const propNoWindow = "GANTRY_NO_WINDOW"

func newDuplicateFilter(b *Broker) *dedup.Filter {
	s := b.env.Store
	log := s.Replication()
	return dedup.New(dedup.Env{
		Query: s.QueryRecords, Dispatched: log.Dispatched, End: b.logEnd, Follows: log.Follows, Ended: log.Ended,
		Times: s.SearchTimes, Now: b.env.Now, TimerPrecision: b.timerPrecision,
	})
}

// hasOwnDedupKey reports whether the producer of a message has given it a dedup key. A message with the
// properties of a broker is one that a consumer sends on, perhaps to get it again later, and has inherited its key.
func hasOwnDedupKey(props *message.Reserved) bool {
	return sharding.DedupKey(props.Keys) != "" && !props.OfBroker
}

// windowFor returns the time within which a send is dropped as a duplicate, or 0.
func (r *sendRun) windowFor(req *SendRequest, topic *remoting.TopicConfig, hasOwnKey bool) time.Duration {
	hasOthersKeys := req.IsCopy || topic.TopicName == r.traceTopic
	switch {
	case hasOthersKeys, !hasOwnKey && len(topic.Attributes) == 0:
		return 0
	case !hasOwnKey:
		return metadata.DedupWindow(topic)
	}
	return r.b.windowOfKeys(topic)
}

// windowOfKeys is windowFor for a message with a dedup key of its own. It reports a topic that cannot have a window.
func (b *Broker) windowOfKeys(topic *remoting.TopicConfig) time.Duration {
	switch name := topic.TopicName; {
	case metadata.IgnoresDedupKeys(topic):
	case metadata.IsRetryTopic(name), strings.HasPrefix(name, message.DLQPrefix): // each failure brings the message with its keys
	case lifetime.IsCompacted(topic):
		b.reportUncheckedKey(name, "the topic is compacted")
	case b.env.Static.Get(name) != nil:
		b.reportUncheckedKey(name, "the topic is static")
	case !b.hasKeyIndex:
		b.reportUncheckedKey(name, "the broker has messageIndexEnable=false")
	default:
		return cmp.Or(metadata.DedupWindow(topic), metadata.DefaultDedupWindow)
	}
	return 0
}

// reportUncheckedKey reports a dedup key that has no effect. Its message is stored, as on any doubt:
// a duplicate is a nuisance, and a rejection would stop the producer.
func (b *Broker) reportUncheckedKey(topic, why string) {
	b.env.Observer.NotDeduplicated(topic)
	b.uncheckedSends.Note(b.env.Log, slog.LevelWarn, topic, "a dedup key has no effect, so a duplicate may be stored", "topic", topic, "why", why)
}

// addUnlessDuplicate is addPut for a message or a batch of a topic that may have a window.
func (r *sendRun) addUnlessDuplicate(ctx context.Context, window time.Duration, req *SendRequest, item store.PutItem, o *SendOutcome, k traffic.Kind) error {
	if window == 0 {
		r.addPut(item, o, k, 1)
		return nil
	}
	b, msgs := r.b, item.Batch
	if item.Message != nil {
		msgs = []*message.Message{item.Message}
	}
	nameSender(msgs, req.Sender)
	source := req.Source
	if isPassedOn(msgs[0]) {
		source = dedup.Source{}
	}
	r.put() // the earlier sends of the run lie before the end for which a duplicate waits
	o.Checked = true
	firsts := b.putOnce(ctx, source, window, msgs, func() (store.PutResult, bool) {
		r.addPut(item, o, k, 1)
		r.put()
		return o.Stored, o.Err == nil
	})
	if firsts == nil {
		return nil
	}
	return r.dropDuplicate(msgs, firsts, o)
}

// isPassedOn reports whether a message comes from a gRPC server, which gives it a producer group. That server has
// named the client itself, and its connection serves many clients.
func isPassedOn(m *message.Message) bool {
	_, hasGroup := m.Properties.Get(message.PropProducerGroup)
	return hasGroup
}

// nameSender makes the messages that are recognised by their ids name their remoting client.
func nameSender(msgs []*message.Message, sender string) {
	if sender == "" {
		return
	}
	for _, m := range msgs {
		if !isPassedOn(m) && sharding.DedupKey(m.Properties.Reserved().Keys) == "" {
			transaction.NameSender(m, sender)
		}
	}
}

// putOnce is dedup.Filter.Once, and reports a check that has failed.
func (b *Broker) putOnce(ctx context.Context, source dedup.Source, window time.Duration, msgs []*message.Message, put func() (store.PutResult, bool)) (firsts []dedup.Copy) {
	topic := msgs[0].Topic
	var stored store.PutResult
	firsts, err := b.duplicates.Once(ctx, source, window, msgs, func() (_ store.PutResult, isStored bool) {
		stored, isStored = put()
		return stored, isStored
	})
	if err != nil {
		b.env.Observer.NotDeduplicated(topic)
		b.uncheckedSends.Note(b.env.Log, slog.LevelWarn, topic, "the check for duplicates is incomplete, so a duplicate may be stored", "topic", topic, "err", err)
		b.env.Log.Debug("a message is stored without a check for duplicates", "topic", topic, "physicalOffset", int64(stored.PhysicalOffset))
	}
	return firsts
}

// reportDropped counts duplicates, and reports whether one differs from its first copy. Two events that
// share a dedup key by mistake look so, and only the log can tell their producer.
func (b *Broker) reportDropped(msgs []*message.Message, firsts []dedup.Copy) (differs bool) {
	topic := msgs[0].Topic
	b.env.Observer.Deduplicated(topic, len(msgs))
	i := slices.IndexFunc(firsts, func(first dedup.Copy) bool { return first.Differs })
	if i < 0 {
		return false
	}
	b.env.Observer.DroppedDifferent(topic)
	b.differingSends.Note(b.env.Log, slog.LevelWarn, topic, "a message is not stored, because another message with a different content has its dedup key",
		"topic", topic, "key", sharding.DedupKey(msgs[i].Properties.Reserved().Keys), "firstCopy", firsts[i].ID, "producer", msgs[i].BornHost)
	return true
}

// putCommitted stores the message of a committed transaction, unless it repeats a dedup key. Only the commit
// can be checked: the first copy of a half message may yet be rolled back.
func (b *Broker) putCommitted(ctx context.Context, m *message.Message) (res store.PutResult, err error) {
	put := func() (store.PutResult, bool) {
		res, err = b.putAgain(ctx, m)
		return res, isStored(err)
	}
	var window time.Duration
	if _, hasNoWindow := m.Properties.Get(propNoWindow); hasNoWindow {
		m.Properties = m.Properties.Delete(propNoWindow)
	} else if topic, ok := b.env.Topics.Get(m.Topic); ok && sharding.DedupKey(m.Properties.Reserved().Keys) != "" {
		window = b.windowOfKeys(topic)
	}
	if window == 0 {
		return b.putAgain(ctx, m)
	}
	msgs := []*message.Message{m}
	if firsts := b.putOnce(ctx, dedup.Source{}, window, msgs, put); firsts != nil {
		b.reportDropped(msgs, firsts)
		return b.flushLogEnd(ctx)
	}
	return res, err
}

// dropDuplicate gives a duplicate the result of its first copy.
//
// The first send may have failed for a flush or a slave, or may not have waited for them. The producer
// takes this response for the promise that its message is safe. So the duplicate waits as if it were
// stored at the end of the log, and fails as such a send would.
func (r *sendRun) dropDuplicate(msgs []*message.Message, firsts []dedup.Copy, o *SendOutcome) error {
	b, topic, first := r.b, msgs[0].Topic, firsts[0]
	if err := b.env.Store.Writable(); err != nil {
		return putError(err)
	}
	offsetIDs := make([]string, len(firsts))
	for i := range firsts {
		offsetIDs[i] = firsts[i].OffsetID
	}
	o.Duplicate, o.firstOffsetIDs = true, strings.Join(offsetIDs, ",")
	o.QueueID, o.UniqKey, o.RecallHandle = first.QueueID, first.ID, b.recallHandle(topic, first.ID, first.Due)
	o.Stored = store.PutResult{QueueOffset: first.QueueOffset, PhysicalOffset: first.At}
	o.logEnd = b.logEnd()
	if b.env.Store.Tuning().Flush == store.FlushSync {
		o.awaitsFlush, r.sends.flushTo = true, o.logEnd
	}
	o.Differs = b.reportDropped(msgs, firsts)
	return nil
}
