package ops

import (
	"context"
	"strconv"
	"strings"
	"sync"

	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/traffic"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// MaxBatch limits the messages of one batch, because the response lists their ids in its header.
const MaxBatch = 1 << 16

// A batch is pooled memory for the messages of one batch.
type batch struct {
	items []message.Message
	msgs  []*message.Message // point at items
}

var batches = sync.Pool{New: func() any { return new(batch) }}

// maxPooledBatch keeps the memory of a huge batch out of the pool.
const maxPooledBatch = 1024

// split returns the messages in the body of first. They are valid until release.
func (b *batch) split(first *message.Message) ([]*message.Message, error) {
	for item, err := range message.SplitBatch(first.Body) {
		if err != nil {
			return nil, errorf(ErrIllegalMessage, "the body is not a valid batch: message %d: %v", len(b.items), err)
		}
		if len(b.items) == MaxBatch {
			return nil, errorf(ErrIllegalMessage, "a batch of more than %d messages", MaxBatch)
		}
		b.items = append(b.items, *first)
		m := &b.items[len(b.items)-1]
		m.Flag, m.Body, m.Properties = item.Flag, item.Body, item.Properties
	}
	for i := range b.items {
		b.msgs = append(b.msgs, &b.items[i])
	}
	return b.msgs, nil
}

func (b *batch) release() {
	if len(b.items) <= maxPooledBatch {
		clear(b.items) // the bodies belong to the request
		b.items, b.msgs = b.items[:0], b.msgs[:0]
		batches.Put(b)
	}
}

// addBatch adds a body of several messages for one queue, of which all or none are stored.
func (r *sendRun) addBatch(ctx context.Context, req *SendRequest, topic *remoting.TopicConfig, o *SendOutcome) error {
	first, compacted := &req.Message, lifetime.IsCompacted(topic)
	if metadata.IsRetryTopic(first.Topic) {
		return errorf(ErrIllegalMessage, "batch request does not support retry group %s", first.Topic)
	}
	unpacked := batches.Get().(*batch)
	r.batches = append(r.batches, unpacked)
	msgs, err := unpacked.split(first)
	for i := 0; compacted && err == nil && i < len(msgs); i++ {
		err = checkKeyed(msgs[i])
	}
	if err != nil {
		return err
	}
	survey, err := r.b.surveyBatch(first, msgs, topic)
	if err != nil {
		return err
	}
	hasOwnKey := survey.hasDedupKey && !survey.wasForwarded
	window := r.windowFor(req, topic, hasOwnKey)
	if r.b.env.IsBatchTopic(first.Topic) {
		if hasOwnKey && window > 0 {
			r.b.reportUncheckedKey(first.Topic, "the topic stores a batch as one record")
		}
		return r.addInnerBatch(first, msgs, o)
	}
	if err := shareUserProperties(first.Properties, msgs, r.maxBody); err != nil {
		return err
	}
	if req.BornTimes == "" {
		r.b.addTraceProperties(msgs, survey.wasForwarded)
	} else if err := r.completeAsSingles(msgs, req.BornTimes); err != nil {
		return err
	}
	o.QueueID, o.UniqKey = first.QueueID, first.Properties.UniqKey()
	return r.addUnlessDuplicate(ctx, window, req, store.PutItem{Batch: msgs}, o, traffic.Normal)
}

// completeAsSingles gives the messages of a batch their own born times, and the properties that single messages get.
func (r *sendRun) completeAsSingles(msgs []*message.Message, bornTimes string) (err error) {
	if strings.Count(bornTimes, ",")+1 != len(msgs) {
		return malformed.In(ownfield.BornTimes, errorf(ErrIllegalMessage, "the batch has %d messages, and another number of born times", len(msgs)))
	}
	var props message.Reserved
	for _, m := range msgs {
		var born string
		born, bornTimes, _ = strings.Cut(bornTimes, ",")
		if m.BornTimestamp, err = strconv.ParseInt(born, 10, 64); err != nil {
			return malformed.In(ownfield.BornTimes, errorf(ErrIllegalMessage, "the born time %.30q is no number", born))
		}
		props.Parse(m.Properties)
		r.b.addProperties(m, &props, &r.text)
	}
	return nil
}

// shareUserProperties gives each message of a batch the user properties of the request that it
// lacks. The agents of OpenTelemetry and SkyWalking put their trace context there. The copies may
// take limit bytes in all, or a small request could fill the log.
func shareUserProperties(request message.Properties, msgs []*message.Message, limit int) error {
	var pairs []string
	for name, value := range request.All() {
		if !systemProperties[name] && !steersStorage(name) {
			pairs = append(pairs, name, value)
		}
	}
	if len(pairs) == 0 {
		return nil
	}
	shared := newPropertyList(pairs)
	if size := int64(len(shared.encoded)) * int64(len(msgs)); size > int64(limit) {
		return errorf(NotStored(store.MessageIllegal), "the batch's properties take %d bytes in its %d messages, at most %d", size, len(msgs), limit)
	}
	var text strings.Builder
	for _, m := range msgs {
		m.Properties = shared.without(m.Properties).appendTo(&text, m.Properties)
	}
	return nil
}

// steersStorage reports whether a property that users may set would change where or when a message is stored.
func steersStorage(name string) bool {
	switch name {
	case message.PropShardingKey, message.PropPriority, message.PropStartDeliverTime,
		message.PropInnerMultiDispatch, message.PropInnerNum, message.PropInnerBase:
		return true
	}
	return false
}

// addInnerBatch adds the batch m as one record that takes a queue offset for
// each of its items. Consumers unpack it.
func (r *sendRun) addInnerBatch(m *message.Message, items []*message.Message, o *SendOutcome) error {
	if m.SysFlag.Transaction() != 0 {
		return errorf(ErrIllegalMessage, "the batch belongs to a transaction")
	}
	props := m.Properties.Reserved()
	r.b.addProperties(m, &props, &r.text)
	m.Body = message.RepairBatchSizes(m.Body)
	m.SysFlag |= message.InnerBatch | message.NeedUnwrap
	m.Properties = m.Properties.Set(message.PropInnerNum, strconv.Itoa(len(items)))
	o.QueueID, o.UniqKey, o.InnerBatch = m.QueueID, props.UniqKey, true
	r.addPut(store.PutItem{Message: m}, o, traffic.Normal, len(items))
	return nil
}
