package ops

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// javaCopies are half messages from before the start that a Java broker may have
// copied without naming the first: copies are known by their transactionID, and
// told from another message that has the same by their number of checks.
type javaCopies struct {
	byID map[string]*half
	idOf map[*half]string
}

func (j *javaCopies) add(id string, h *half) {
	if j.byID == nil {
		j.byID, j.idOf = make(map[string]*half), make(map[*half]string)
	}
	if before := j.byID[id]; before != nil {
		delete(j.idOf, before)
	}
	j.byID[id], j.idOf[h] = h, id
}

func (j *javaCopies) forget(h *half) {
	if id, ok := j.idOf[h]; ok {
		delete(j.byID, id)
		delete(j.idOf, h)
	}
}

// RestoreTransactions finds the half messages that are open in the store. Call it
// whenever the broker becomes master, before CheckTransactions.
func (b *Broker) RestoreTransactions() error {
	t := newTransactions(b)
	saved := func(topic string) message.QueueOffset {
		off, _ := b.env.Offsets.Query(metadata.TransactionGroup, topic, 0)
		return message.QueueOffset(off)
	}
	halves, ops := saved(message.HalfTopic), saved(message.OpHalfTopic)
	if t.skipsOpen(halves) {
		b.env.Log.Warn("the offset in consumerOffset.json passes an open transaction: all half messages are read",
			"group", metadata.TransactionGroup, "topic", message.HalfTopic, "offset", halves)
		// All op messages too: a damaged store time may be what misled the search for them.
		halves, ops = 0, 0
	}
	if err := t.restoreFrom(halves, min(ops, t.opsSince(halves))); err != nil {
		return err
	}
	if n := len(t.open); n > 0 {
		b.env.Log.Info("transactions are open", "count", n)
	}
	b.replaceTransactions(t)
	return nil
}

// ForgetTransactions drops the open transactions of a broker that is no longer master.
// CheckTransactions must have returned.
func (b *Broker) ForgetTransactions() { b.replaceTransactions(newTransactions(b)) }

func (b *Broker) replaceTransactions(t *transactions) {
	b.transactions.endTerm()
	b.transactionsMu.Lock()
	defer b.transactionsMu.Unlock()
	b.transactions.saveOffsets()
	b.transactions = t
}

// restoreFrom reads the half messages and the op messages from these offsets on.
func (t *transactions) restoreFrom(halves, ops message.QueueOffset) error {
	r := restoring{t: t, over: make(map[message.QueueOffset]bool), idsOver: make(map[string]bool)}
	if err := t.scan(message.OpHalfTopic, ops, r.op); err != nil {
		return err
	}
	return t.scan(message.HalfTopic, halves, r.half)
}

// opsSince returns the offset of the first op message that can refer to a half
// message at offset from or behind it.
func (t *transactions) opsSince(from message.QueueOffset) message.QueueOffset {
	first, end := t.b.QueueRange(message.HalfTopic, 0)
	if from = max(from, first); from >= end {
		return math.MaxInt64
	}
	at, _, err := t.b.env.Store.OffsetByTime(message.OpHalfTopic, 0, t.b.TimeAt(message.HalfTopic, 0, from), store.Lower)
	if err != nil {
		return 0
	}
	return at
}

// probedHalves is how many half messages before the saved offset skipsOpen reads.
const probedHalves = 1024

// skipsOpen reports whether a transaction shortly before the saved offset is open,
// which shows that the offset does not belong to this log. Java gives transactions
// up without an op message, so one that was checked counts only if none was given up.
func (t *transactions) skipsOpen(saved message.QueueOffset) bool {
	if saved == 0 {
		return false
	}
	probe, from := newTransactions(t.b), max(saved-probedHalves, 0)
	if probe.restoreFrom(from, t.opsSince(from)) != nil {
		return false // RestoreTransactions fails if it needs the same messages
	}
	_, givenUp := t.b.QueueRange(metadata.TransCheckMaxTimeTopic, 0)
	for _, h := range probe.open {
		if h.offset >= saved || h.first < from {
			continue
		}
		m, err := t.b.env.Store.MessageAt(h.physical)
		if err == nil && (checkTimes(m.Properties) == 0 || givenUp == 0 && h.offset != h.first) {
			return true
		}
	}
	return false
}

// restoring is the state of restoreFrom.
type restoring struct {
	t       *transactions
	over    map[message.QueueOffset]bool // by the offset of any copy
	idsOver map[string]bool              // of half messages that are over and name no first
}

// op applies an op message.
func (r *restoring) op(m *message.Ext) {
	r.t.opEnd = m.QueueOffset + 1
	if m.Tags() != opTag {
		return
	}
	for s := range strings.SplitSeq(string(m.Body), ",") {
		if n, err := strconv.ParseInt(strings.TrimSpace(s), 10, 64); err == nil {
			r.over[message.QueueOffset(n)] = true
			r.t.ops = append(r.t.ops, op{m.QueueOffset, message.QueueOffset(n)})
		}
	}
}

// half applies a half message. A copy replaces its original, and the end of any copy
// ends the transaction.
func (r *restoring) half(m *message.Ext) {
	t := r.t
	t.halfEnd = m.QueueOffset + 1
	first, linked := firstOf(m)
	id := transactionID(m)
	isJavaCopy := !linked && checkTimes(m.Properties) > 0
	h := t.open[first]
	if h == nil && isJavaCopy {
		h = t.javaCopies.byID[id]
	}
	if r.over[m.QueueOffset] || r.over[first] || isJavaCopy && r.idsOver[id] {
		r.over[first] = true
		if !linked {
			r.idsOver[id] = true
		}
		if h != nil {
			r.over[h.first] = true
			t.release(h, true)
		}
		return
	}
	if h == nil {
		h = &half{first: first, group: groupOf(&m.Message), topic: realTopic(&m.Message), restored: true}
		t.openLocked(h)
		if !linked {
			t.javaCopies.add(id, h)
		}
	}
	at := store.PutResult{QueueOffset: m.QueueOffset, PhysicalOffset: m.PhysicalOffset, StoreTimestamp: m.StoreTimestamp}
	t.moveLocked(h, &at, t.due(&m.Message, m.StoreTimestamp))
}

// scan calls fn for each message of queue 0 of a topic from an offset on.
func (t *transactions) scan(topic string, from message.QueueOffset, fn func(*message.Ext)) error {
	first, end, err := t.b.env.Store.QueueRange(topic, 0)
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	at := min(max(first, from), end)
	// All transactions before this offset have ended.
	if topic == message.HalfTopic {
		t.halfEnd = at
	} else {
		t.opEnd = at
	}
	for at < end {
		got, err := t.b.env.Store.Get(topic, 0, at, store.GetOptions{Max: 256, MaxBytes: 4 << 20})
		if err != nil {
			return fmt.Errorf("read %s from offset %d: %w", topic, at, err)
		}
		for _, d := range got.Damaged {
			t.b.env.Log.Error("message of a transaction cannot be read", "topic", topic, "err", d)
			if topic == message.HalfTopic {
				t.stats.Lost++
			}
		}
		for _, r := range got.Records {
			m, err := message.Decode(r.Bytes)
			if err != nil {
				return fmt.Errorf("read %s at offset %d: %w", topic, r.QueueOffset, err)
			}
			m.QueueOffset = r.QueueOffset
			fn(&m)
		}
		if got.NextOffset <= at {
			return fmt.Errorf("read %s at offset %d, before its end %d: %v", topic, at, end, got.Status)
		}
		at = got.NextOffset
	}
	return nil
}
