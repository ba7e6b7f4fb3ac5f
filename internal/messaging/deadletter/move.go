package deadletter

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/rpc/letterwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

const (
	// patience bounds each wait for the replicas. A shutdown lets a move continue for as long, because one that
	// is interrupted leaves duplicates.
	patience = 5 * time.Second
	// replicaInterval is the time between two looks at what the replicas have.
	replicaInterval = 10 * time.Millisecond
)

// tend lets retention delete the log before dueTo, as far as the dead letters of a topic keep it.
func (r *runner) tend(ctx context.Context, topic string, s *survey, dueTo message.PhysicalOffset) error {
	st := s.stocks[topic]
	holdsDueLog := slices.ContainsFunc(r.filledQueues(topic), func(q store.QueueInfo) bool {
		at, _ := lifetime.FirstRecord(r.env.Store, q, r.keptFrom(q)) // it is Unknown after an error
		return at < dueTo
	})
	_, end := r.env.Store.Range()
	switch {
	case !holdsDueLog && !r.unfinished[topic]:
		return nil
	case st.err != nil:
		return st.err
	case r.unfinished[topic]:
	case st.oldest >= dueTo: // all that are due were resent
		return r.withTopic(ctx, topic, func(m *move) error { return m.dropResent(ctx, dueTo) })
	case int64(end-st.oldest) < 2*s.bytes:
		// The log that they keep is mostly dead letters. Copying would free little, and the copies of one
		// group could make those of the next one due, without end.
		return nil
	}
	if st.bytes > s.free/2 { // consumers need the rest of a full disk
		return fmt.Errorf("their %d bytes do not fit on the disk; resend or purge them", st.bytes)
	}
	return r.withTopic(ctx, topic, func(m *move) error {
		err := m.copyAll(ctx)
		if err == nil {
			delete(r.unfinished, topic)
		} else if m.copies > 0 {
			r.unfinished[topic] = true
		}
		return err
	})
}

// unfinishedMoves returns the topics in which a crash or a failover has interrupted a move.
func (k *Keeper) unfinishedMoves() map[string]bool {
	topics := make(map[string]bool)
	for _, topic := range k.env.Topics.DLQTopics() {
		for _, q := range k.filledQueues(topic) {
			if last, err := recordAt(k.env.Store, keyOf(q), q.MaxOffset-1); err == nil && isRepeated(k.env.Store, &last, q.MinOffset) {
				topics[topic] = true
			}
		}
	}
	return topics
}

// A move has a topic to itself.
type move struct {
	*Keeper
	topic string
	// queues are those of the topic as they were when the log ended at end.
	queues   []store.QueueInfo
	end      message.PhysicalOffset
	keptFrom map[queueKey]message.QueueOffset
	copies   int
	oldest   message.PhysicalOffset // of their originals
}

// withTopic calls do while nobody else uses a topic. It does not if a reader is about to consume the dead letters.
func (k *Keeper) withTopic(ctx context.Context, topic string, do func(*move) error) error {
	// Nothing is copied that could not be finished, and the gate stays open during that wait.
	if _, err := k.settle(ctx); err != nil {
		return err
	}
	release, err := k.env.Claim(ctx, topic)
	if err != nil {
		return err
	}
	defer release()
	open, err := k.gates.close(ctx, topic)
	if err != nil {
		return err
	}
	defer open()
	m := &move{Keeper: k, topic: topic, oldest: lifetime.Nothing, keptFrom: make(map[queueKey]message.QueueOffset)}
	if m.end, err = k.settle(ctx); err != nil {
		return err
	}
	m.queues = k.filledQueues(topic)
	if need := k.needOf(topic); need < withinBudget || slices.ContainsFunc(m.queues, k.isBeingRead) {
		return nil
	}
	for i := range m.queues {
		q := &m.queues[i]
		// A delayed message that was sent to the topic does not pass the gate. The purge leaves it, so it is not copied.
		for q.MaxOffset > q.MinOffset {
			if at, err := k.env.Store.PhysicalOffsetOf(topic, q.QueueID, q.MaxOffset-1); err != nil || at < m.end {
				break
			}
			q.MaxOffset--
		}
		m.keptFrom[keyOf(*q)] = k.keptFrom(*q)
	}
	return do(m)
}

// isBeingRead reports whether a reader in use has yet to consume dead letters of a queue. It may have fetched
// them, and would get their copies too. Its own hold keeps them meanwhile.
func (k *Keeper) isBeingRead(q store.QueueInfo) bool {
	return slices.ContainsFunc(k.readers(q.Topic), func(group string) bool {
		return k.env.InUse(group, q.Topic) && k.env.Unconsumed(group, q.Topic, q.QueueID) < q.MaxOffset
	})
}

// settle returns the present end of the log when all before it is readable, and no crash or failover undoes it.
func (k *Keeper) settle(ctx context.Context) (end message.PhysicalOffset, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	_, end = k.env.Store.Range()
	if err := k.env.Store.Replication().Flush(ctx); err != nil {
		return 0, fmt.Errorf("sync the commit log: %w", err)
	}
	if err := k.env.Store.WaitDispatched(ctx); err != nil {
		return 0, fmt.Errorf("wait until the end of the commit log is readable: %w", err)
	}
	for {
		err := k.env.MayDelete(ctx, lifetime.Grounds{Shared: true, ReplacedTo: end})
		// A slave that stays away must not fill the master's disk. It keeps the originals until it has the copies.
		if errors.Is(err, lifetime.ErrNotReplicated) && k.isDiskShort() {
			return end, nil
		}
		if !errors.Is(err, lifetime.ErrNotReplicated) || !base.Sleep(ctx, replicaInterval) {
			return end, err
		}
	}
}

func (k *Keeper) isDiskShort() bool {
	disk, err := k.env.Disk()
	return err == nil && disk.Ratio()*100 > k.env.Store.Tuning().DiskCleanForciblyPercent
}

// dropResent erases the dead letters before a position, unless one of them is needed after all.
func (m *move) dropResent(ctx context.Context, to message.PhysicalOffset) error {
	found := errors.New("a needed dead letter")
	to = min(to, m.end)
	for _, q := range m.queues {
		err := m.eachNeeded(ctx, q, m.keptFrom[keyOf(q)], func(stored *message.Ext) error {
			to = min(to, stored.PhysicalOffset)
			return found
		})
		if err != nil && err != found {
			return err
		}
	}
	return m.erase(ctx, to)
}

// copyAll replaces the needed dead letters by copies at the ends of their queues.
func (m *move) copyAll(running context.Context) error {
	ctx, cancel := context.WithCancel(context.WithoutCancel(running))
	defer cancel()
	defer context.AfterFunc(running, func() {
		base.Sleep(ctx, patience)
		cancel()
	})()
	for _, q := range m.queues {
		if err := m.copyQueue(ctx, q); err != nil {
			return err
		}
	}
	copiedTo, err := m.settle(ctx)
	if err != nil {
		return err
	}
	m.noteMoved(m.oldest, copiedTo)
	if err := m.erase(ctx, m.end); err != nil {
		return err
	}
	m.env.Log.Info("dead letters were copied so that commit log files can be removed", "topic", m.topic, "count", m.copies)
	m.advanceReaders()
	return nil
}

// copyQueue copies the needed dead letters of a queue.
//
// One whose properties have no room for the mark of a copy gets a new id and time, because the message matters
// more. It comes last, so that the queue stays in the order of time.
func (m *move) copyQueue(ctx context.Context, q store.QueueInfo) error {
	var crowded []message.QueueOffset
	err := m.eachNeeded(ctx, q, m.keptFrom[keyOf(q)], func(stored *message.Ext) error {
		m.oldest = min(m.oldest, stored.PhysicalOffset)
		err := m.put(letterwire.Copy(stored))
		if errors.Is(err, store.ErrPropertiesSizeExceeded) {
			crowded = append(crowded, stored.QueueOffset)
			return nil
		}
		return err
	})
	if err != nil {
		return err
	}
	for _, off := range crowded {
		letter, err := letterAt(m.env.Store, keyOf(q), off)
		if err != nil {
			return err
		}
		if err := m.put(letter.Message); err != nil {
			return err
		}
	}
	return nil
}

// put stores a copy. It is no new dead letter, so no metric counts it.
func (m *move) put(c message.Message) error {
	c = withoutDetours(c)
	if _, err := m.env.Store.PutAside(&c); err != nil {
		return fmt.Errorf("store a copy in queue %d: %w", c.QueueID, err)
	}
	m.copies++
	return nil
}

// withoutDetours returns a dead letter without what would delay it, or enter it into other queues again.
func withoutDetours(m message.Message) message.Message {
	if level, err := m.DelayLevel(); level > 0 || err != nil {
		m.Properties = m.Properties.Delete(message.PropDelay)
	}
	m.Properties = m.Properties.Delete(message.PropInnerMultiDispatch).Delete(message.PropInnerMultiQueueOffset)
	if m.Body == nil {
		m.Body = []byte{}
	}
	m.SysFlag &^= message.TxRollback
	m.StoreHost = netip.AddrPort{} // the store sets its own
	return m
}

// erase ends the topic's dead letters before a position.
func (m *move) erase(ctx context.Context, to message.PhysicalOffset) error {
	m.setErasing(m.keptFrom)
	defer m.setErasing(nil)
	return m.env.Erase(ctx, store.Purge{Topic: m.topic, Before: math.MaxInt64, KeepFrom: &to})
}

func (k *Keeper) setErasing(keptFrom map[queueKey]message.QueueOffset) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.erasing = keptFrom
}

// advanceReaders moves the idle readers to the copies. They would begin there anyway, but an offset before
// the start of a queue looks like a loss.
func (m *move) advanceReaders() {
	for _, group := range m.readers(m.topic) {
		for _, q := range m.queues {
			if offset, ok := m.env.Offsets.Query(group, m.topic, q.QueueID); ok && offset < int64(q.MaxOffset) {
				m.env.Offsets.Advance(group, m.topic, q.QueueID, offset, int64(q.MaxOffset))
			}
		}
	}
}
