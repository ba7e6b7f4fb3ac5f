package deadletter

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/letterwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// A ledger remembers which dead letters of a topic were resent. The others take no memory.
type ledger struct {
	turn   base.Semaphore // guards queues, and is held across reads and puts
	queues map[int32]*queueLedger
}

type queueLedger struct {
	first, end message.QueueOffset // of the dead letters that have been examined
	// closed has, sorted, those that were resent, each with the time of that or letterwire.Repeated.
	closed []letterwire.Run
	// last is where the last dead letter is stored. Another record there shows that the topic was made anew.
	last   message.PhysicalOffset
	newest int64
}

// find returns the index of the first run that ends after an offset, and whether the offset is in it.
func (l *queueLedger) find(off int64) (i int, found bool) {
	i = sort.Search(len(l.closed), func(i int) bool { return l.closed[i].To > off })
	return i, i < len(l.closed) && l.closed[i].From <= off
}

// closedAt returns the time of a dead letter's resend, 0, or letterwire.Repeated.
func (l *queueLedger) closedAt(off message.QueueOffset) int64 {
	if i, found := l.find(int64(off)); found {
		return l.closed[i].At
	}
	return 0
}

// close sets what closedAt returns. Neighbours with the same time share a run.
func (l *queueLedger) close(offset message.QueueOffset, at int64) {
	off := int64(offset)
	i, found := l.find(off)
	if found { // it is resent again, and leaves its run
		before, after := l.closed[i], l.closed[i]
		before.To, after.From = off, off+1
		rest := slices.DeleteFunc([]letterwire.Run{before, after}, func(r letterwire.Run) bool { return r.From == r.To })
		l.closed = slices.Replace(l.closed, i, i+1, rest...)
		i, _ = l.find(off)
	}
	run, from, to := letterwire.Run{From: off, To: off + 1, At: at}, i, i
	if i > 0 && l.closed[i-1].To == run.From && l.closed[i-1].At == at {
		run.From, from = l.closed[i-1].From, i-1
	}
	if i < len(l.closed) && l.closed[i].From == run.To && l.closed[i].At == at {
		run.To, to = l.closed[i].To, i+1
	}
	l.closed = slices.Replace(l.closed, from, to, run)
}

// ledgerOf returns the ledger of a topic. A slave keeps none, because it does not notice its master's resends.
func (k *Keeper) ledgerOf(topic string) *ledger {
	fresh := &ledger{make(base.Semaphore, 1), make(map[int32]*queueLedger)}
	if !k.env.IsMaster() {
		return fresh
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.ledgers == nil {
		k.ledgers = make(map[string]*ledger)
	}
	if k.ledgers[topic] == nil {
		maps.DeleteFunc(k.ledgers, func(name string, _ *ledger) bool {
			_, exists := k.env.Topics.Get(name)
			return !exists
		})
		k.ledgers[strings.Clone(topic)] = fresh
	}
	return k.ledgers[topic]
}

// withLedger calls do while it has the ledger of a topic to itself.
func (k *Keeper) withLedger(ctx context.Context, topic string, do func(*ledger) error) error {
	if _, isDLQ := letterwire.GroupOf(topic); !isDLQ {
		return fmt.Errorf("topic %.255q has no dead letters; their topics begin with %s", topic, message.DLQPrefix)
	}
	l := k.ledgerOf(topic)
	if !l.turn.Acquire(ctx.Done()) {
		return ctx.Err()
	}
	defer l.turn.Release()
	return do(l)
}

// Tally tells for each queue of a dead-letter topic which of its messages were resent. After an error a
// further call continues where this one has stopped.
func (k *Keeper) Tally(ctx context.Context, topic string) (all []letterwire.Tally, err error) {
	err = k.withLedger(ctx, topic, func(l *ledger) error {
		for _, q := range k.env.Store.TopicQueues(topic) {
			known, err := k.catchUp(ctx, l, keyOf(q))
			if err != nil {
				return err
			}
			all = append(all, known.tally(q.QueueID))
		}
		return nil
	})
	return all, err
}

func (l *queueLedger) tally(queueID int32) letterwire.Tally {
	return letterwire.Tally{QueueID: queueID, From: int64(l.first), To: int64(l.end), Newest: l.newest, Closed: slices.Clone(l.closed)}
}

// catchUp examines the dead letters of a queue that the ledger lacks. After a purge, a move or a restore that is all.
func (k *Keeper) catchUp(ctx context.Context, l *ledger, q queueKey) (*queueLedger, error) {
	if err := k.env.Queues.AwaitRange(ctx, q.topic, q.id); err != nil {
		return nil, err
	}
	first, end, err := k.env.Queues.QueueRange(q.topic, q.id)
	if err != nil {
		return nil, err
	}
	known := l.queues[q.id]
	if known == nil || known.first != first || known.end > end || known.last != k.placeOfLast(q, known) {
		known = &queueLedger{first: first, end: first}
		l.queues[q.id] = known
	}
	search := newResendSearch(k.env.Store)
	for err == nil && known.end < end {
		err = k.examine(ctx, search, q, known, end)
	}
	known.last = k.placeOfLast(q, known)
	return known, err
}

// placeOfLast returns 0 if the log does not have the last dead letter of a ledger.
func (k *Keeper) placeOfLast(q queueKey, known *queueLedger) message.PhysicalOffset {
	at, err := k.env.Store.PhysicalOffsetOf(q.topic, q.id, known.end-1)
	if err != nil {
		return 0
	}
	return at
}

// examine adds the dead letters of one read to a ledger. One that is corrupt counts as open, and an erased one
// does not count.
func (k *Keeper) examine(ctx context.Context, search resendSearch, q queueKey, known *queueLedger, end message.QueueOffset) error {
	from := known.end
	if err := k.env.Queues.Await(ctx, q.topic, q.id, from); err != nil {
		return err
	}
	got, err := k.env.Queues.Get(q.topic, q.id, from, store.GetOptions{Max: int(min(batchMessages, end-from)), MaxBytes: batchBytes})
	letters, decodeErr := got.Messages()
	if err := cmp.Or(err, decodeErr); err != nil {
		return err
	}
	if got.NextOffset <= from {
		return fmt.Errorf("queue %d of %s has no message at offset %d: %v", q.id, q.topic, from, got.Status)
	}
	times := make([]int64, min(got.NextOffset, end)-from)
	if len(letters) < int(got.NextOffset-from) { // the read has skipped some
		if err := k.markErased(q, from, times); err != nil {
			return err
		}
	}
	for i := range letters {
		stored := &letters[i]
		stored.QueueOffset = got.Records[i].QueueOffset
		switch at := stored.QueueOffset - from; {
		case at < 0 || int(at) >= len(times):
		case isRepeated(k.env.Store, stored, known.first):
			times[at] = letterwire.Repeated
		default:
			times[at] = search.resentAt(ctx, stored)
			known.newest = max(known.newest, letterwire.Original(*stored).StoreTimestamp)
		}
	}
	if err := ctx.Err(); err != nil { // it has ended the look-ups too
		return err
	}
	for _, at := range times {
		if at != 0 {
			known.close(known.end, at)
		}
		known.end++
	}
	return nil
}

// markErased sets letterwire.Repeated as the time of each erased dead letter. times begins at the offset from.
func (k *Keeper) markErased(q queueKey, from message.QueueOffset, times []int64) error {
	for i := range times {
		stored, err := recordAt(k.env.Store, q, from+message.QueueOffset(i))
		if err != nil { // it is corrupt or archived
			continue
		}
		isErased, err := k.env.Store.Replication().IsErased(&stored)
		if err != nil {
			return err
		}
		if isErased {
			times[i] = letterwire.Repeated
		}
	}
	return nil
}

// A Resender resends the dead letters of one topic, and keeps its ledger true.
type Resender struct {
	k      *Keeper
	ledger *ledger
	// Last is the result of the last put, for the wait until all of them are durable.
	Last store.PutResult
}

// Resend calls do while nobody else counts or resends the dead letters of a topic.
func (k *Keeper) Resend(ctx context.Context, topic string, do func(*Resender) error) error {
	return k.withLedger(ctx, topic, func(l *ledger) error {
		for _, q := range k.env.Store.TopicQueues(topic) {
			if _, err := k.catchUp(ctx, l, keyOf(q)); err != nil {
				return err
			}
		}
		return do(&Resender{k: k, ledger: l})
	})
}

// queueOf returns the ledger that has a dead letter, or nil if it is too new for that.
func (r *Resender) queueOf(stored *message.Ext) *queueLedger {
	known := r.ledger.queues[stored.QueueID]
	if known == nil || stored.QueueOffset < known.first || stored.QueueOffset >= known.end {
		return nil
	}
	return known
}

// WasResent reports whether a dead letter was resent before.
func (r *Resender) WasResent(stored *message.Ext) bool {
	known := r.queueOf(stored)
	return known != nil && known.closedAt(stored.QueueOffset) > 0
}

// Put stores the copy of a dead letter, unless that is nil, and then its mark. It waits for no sync.
func (r *Resender) Put(stored *message.Ext, c *message.Message) error {
	letter := letterwire.Original(*stored)
	for _, m := range []*message.Message{c, letterwire.Mark(&letter)} {
		if m == nil {
			continue
		}
		res, err := r.k.env.Store.PutAside(m)
		if err != nil {
			return fmt.Errorf("resend dead letter %s: %w", letter.MsgID(), err)
		}
		r.Last = res
	}
	if known := r.queueOf(stored); known != nil && known.closedAt(stored.QueueOffset) != letterwire.Repeated {
		known.close(stored.QueueOffset, r.Last.StoreTimestamp)
	}
	return nil
}

// Recount makes the next Tally of a topic look up every dead letter again.
func (k *Keeper) Recount(ctx context.Context, topic string) error {
	return k.withLedger(ctx, topic, func(l *ledger) error {
		clear(l.queues)
		return nil
	})
}

// CountedTopics returns the dead-letter topics of a master, and none of a slave.
func (k *Keeper) CountedTopics() []string {
	if !k.env.IsMaster() {
		return nil
	}
	return k.env.Topics.DLQTopics()
}
