package retries

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/letterwire"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

const (
	// Bounds of one read.
	batchMessages, batchBytes = 256, 1 << 20
	// maxBatches bounds the reads of one queue in a round, so that a long one does not hold up other groups.
	maxBatches = 64
	// blockedInterval is the time between two attempts at a queue that has a blockage.
	blockedInterval = 10 * time.Second
)

// errStays says that a message cannot be delivered through the other kind of retry topic.
var errStays = errors.New("the retry cannot be moved")

// moveFrom moves the retries of a source, if the group reads the other kind instead. It returns
// their number. The source has had unread messages since the given time.
func (m *Mover) moveFrom(ctx context.Context, from source, since time.Time) (moved int, err error) {
	pulled := m.pulledQueues(from.group)
	p := pass{Mover: m, source: from}
	if from.topic == "" {
		for id := range m.queues(from.name) {
			if !slices.Contains(pulled, id) {
				m.skipEnded(from, id)
			}
		}
		// An earlier pop may have been the group's last.
		if len(m.poppedSince(from.group, since)) == 0 {
			return 0, nil
		}
		p.deliver = p.toPop
	} else {
		pulled = slices.DeleteFunc(pulled, func(id int32) bool { return id >= m.queues(metadata.RetryTopic(from.group)) })
		if len(pulled) == 0 || !m.mayPull(from.group, from.topic) || !m.hasStoppedPopping(from.group, from.topic) {
			return 0, nil
		}
		p.deliver = func(ctx context.Context, retry message.Message) error { return p.toPull(ctx, retry, pulled[0]) }
	}
	for id := range m.queues(from.name) {
		if from.topic != "" || !slices.Contains(pulled, id) {
			err = errors.Join(err, p.moveQueue(ctx, id))
		}
	}
	return p.moved, err
}

// skipEnded moves a group past the ended retries at its offset, in a queue that no member pulls. They would
// otherwise keep the log from being deleted, and outlive the marks that end them.
func (m *Mover) skipEnded(s source, id int32) {
	for range maxBatches {
		sieve := m.env.Endings.Sieve(s.name, nil)
		if sieve == nil {
			return
		}
		committed, _ := m.env.Offsets.Query(s.group, s.name, id)
		next := message.QueueOffset(committed)
		_, _ = m.env.Store.Get(s.name, id, next, store.GetOptions{Max: 1, Filter: sieve}) // the next round repeats a read that fails
		for _, off := range sieve.Skipped() {
			if off == next {
				next++
			}
		}
		if int64(next) == committed || !m.env.Offsets.Advance(s.group, s.name, id, committed, int64(next)) {
			return
		}
	}
}

// mayPull reports whether a group subscribes to a topic and may read it. A pull of the retry topic
// checks neither.
func (m *Mover) mayPull(group, topic string) bool {
	t, ok := m.env.Topics.Get(topic)
	return ok && t.Perm&remoting.PermRead != 0 && m.env.Members.Subscription(group, topic) != nil && !m.env.Groups.IsForbidden(group, topic, remoting.PermRead)
}

// A pass moves the retries of one source in one round.
type pass struct {
	*Mover
	source
	deliver  func(context.Context, message.Message) error // stores the copy, or returns errStays
	moved    int
	requeued message.QueueOffset // messages of the present queue
}

// A blockage is a queue whose first unread message cannot be moved.
//
// The offset cannot pass such a message, and the retries after it must not wait for ever. It is
// therefore copied to the end of its queue, but only if the queue has messages that were not tried yet.
// Otherwise two such messages would follow each other without end.
type blockage struct {
	at      time.Time           // of the last attempt
	triedTo message.QueueOffset // the unread messages before this offset have to stay
}

type sourceQueue struct {
	source
	id int32
}

// moveQueue moves the unread messages of one queue.
func (p *pass) moveQueue(ctx context.Context, id int32) error {
	key := sourceQueue{p.source, id}
	known := p.blocked[key]
	if time.Since(known.at) < blockedInterval {
		return nil
	}
	_, end, _ := p.env.Store.QueueRange(p.name, id)
	p.requeued = 0
	for range maxBatches {
		p.env.Offsets.TakeReset(p.group, p.name, id) // no reader will come to learn of it
		committed, _ := p.env.Offsets.Query(p.group, p.name, id)
		from := p.env.Pops.PullStart(p.group, p.name, id, message.QueueOffset(committed))
		if from >= end {
			if p.requeued > 0 {
				p.blocked[key] = blockage{time.Now(), end + p.requeued}
			}
			return nil
		}
		next, err := p.moveBatch(ctx, id, from, end, end > known.triedTo)
		if errors.Is(err, errStays) {
			p.blocked[key] = blockage{time.Now(), end + p.requeued}
		}
		if next > from {
			// The copies are stored, so a shutdown waits for the sync. They would be repeated otherwise.
			if err := p.env.Sync(context.WithoutCancel(ctx)); err != nil {
				return err
			}
			if !p.env.Offsets.Advance(p.group, p.name, id, committed, int64(next)) {
				return err
			}
			p.env.Pops.NotePulled(p.group, p.name, id, from, next)
			err = errors.Join(err, p.env.Pops.AckPulled(p.group, p.name, id, next))
		}
		if err != nil || next == from || ctx.Err() != nil {
			return err
		}
	}
	return nil
}

// moveBatch moves the messages of one read, and returns the offset after the last one that it has dealt with.
func (p *pass) moveBatch(ctx context.Context, id int32, from, end message.QueueOffset, mayRequeue bool) (message.QueueOffset, error) {
	got, err := p.env.Store.Get(p.name, id, from, store.GetOptions{Max: int(min(batchMessages, end-from)), MaxBytes: batchBytes, Filter: p.retriesIn(p.source)})
	if err == nil && got.Status == store.OffsetTooSmall {
		err = p.env.CheckSkip(p.group, p.name, id, from)
	}
	if err != nil {
		return from, err
	}
	for _, d := range got.Damaged {
		p.env.Log.Error("message cannot be read", "topic", p.name, "queueID", id, "err", d)
	}
	for _, rec := range got.Records {
		old, err := message.Decode(rec.Bytes)
		if err != nil {
			return rec.QueueOffset, err
		}
		retry := copyOf(p.group, &old)
		err = p.deliver(ctx, retry)
		if err == nil {
			p.moved++
		} else if errors.Is(err, errStays) && mayRequeue && rec.QueueOffset < end-1 {
			if err = p.put(ctx, retry); err == nil {
				p.requeued++
			}
		}
		if err != nil {
			return rec.QueueOffset, fmt.Errorf("queue %d at offset %d: %w", id, rec.QueueOffset, err)
		}
	}
	return max(got.NextOffset, from), nil
}

// toPop stores a retry of a pull in the POP retry topic of its own topic. That is so even if the group
// does not pop this topic now: its members may begin one after the other.
func (p *pass) toPop(ctx context.Context, retry message.Message) error {
	origin, _ := retry.Properties.Get(propRetryTopic)
	origin, _ = popwire.Origin(p.group, origin) // RocketMQ's proxy names the POP retry topic
	name := popwire.RetryTopics(p.group, origin)[0]
	if p.queues(origin) == 0 || metadata.ValidTopic(name) != nil {
		return fmt.Errorf("%w: it names the topic %.127q, which the group cannot pop at this broker", errStays, origin)
	}
	if p.queues(name) == 0 {
		if err := p.env.CreatePopRetry(name); err != nil {
			return fmt.Errorf("create topic %s: %w", name, err)
		}
	}
	// Lag is shown only for a topic in which the group has an offset.
	p.env.Offsets.Advance(p.group, name, 0, 0, 0)
	retry.Topic, retry.QueueID = name, 0
	retry.Properties = retry.Properties.Delete(letterwire.PropFailure).Set(propOriginGroup, p.group)
	return p.put(ctx, retry)
}

// toPull stores a retry of a pop in a queue of the pull retry topic. Clients take its topic from RETRY_TOPIC.
func (p *pass) toPull(ctx context.Context, retry message.Message, id int32) error {
	retry.Topic, retry.QueueID = metadata.RetryTopic(p.group), id
	retry.Properties = retry.Properties.Delete(propOriginGroup).Delete(propFirstPop).Delete(message.PropPopCheckPoint).Delete(letterwire.PropFailure).
		Set(propRetryTopic, p.topic)
	return p.put(ctx, retry)
}

// put returns errStays if the store rejects a copy for its content, such as its size.
func (p *pass) put(ctx context.Context, retry message.Message) error {
	retry.StoreHost = netip.AddrPort{} // the store sets its own
	err := p.env.Put(context.WithoutCancel(ctx), &retry)
	if isRejected(err) { // the message matters more than its former place
		retry.Properties = retry.Properties.Delete(popwire.PropCopyOf)
		err = p.env.Put(context.WithoutCancel(ctx), &retry)
	}
	if isRejected(err) {
		return fmt.Errorf("%w: %w", errStays, err)
	}
	return err
}

func isRejected(err error) bool {
	_, ok := errors.AsType[*message.RejectError](err)
	return ok
}
