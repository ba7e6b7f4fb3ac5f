package transaction

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// javaCopies indexes recovered half messages by transactionID. A Java broker's copies may lack
// propFirst, so only that id links them to their original. Recovery tells such a copy from a second
// send with the same id by its check count, which is above 0.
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

// Restore finds the half messages that are open in the store. Call it
// whenever the broker becomes master, before RunChecks.
func (c *Coordinator) Restore() error {
	t := newTable(&c.env)
	saved := func(topic string) message.QueueOffset {
		off, _ := c.env.Offsets.Query(metadata.TransactionGroup, topic, 0)
		return message.QueueOffset(off)
	}
	halves, ops := saved(message.HalfTopic), saved(message.OpHalfTopic)
	if t.skipsOpen(halves) {
		c.env.Log.Warn("the offset in consumerOffset.json passes an open transaction: all half messages are read",
			"group", metadata.TransactionGroup, "topic", message.HalfTopic, "offset", halves)
		// Read all op messages too. opsSince finds them by store time, and a corrupt time may be
		// what made the transaction look open.
		halves, ops = 0, 0
	}
	if err := t.restoreFrom(halves, min(ops, t.opsSince(halves))); err != nil {
		return err
	}
	if n := len(t.open); n > 0 {
		c.env.Log.Info("transactions are open", "count", n)
	}
	t.since = time.Now() // clients cannot connect while the log is read
	c.replace(t)
	return nil
}

// restoreFrom reads the half messages and the op messages from these offsets on.
func (t *table) restoreFrom(halves, ops message.QueueOffset) error {
	r := recovery{t: t, ended: make(map[message.QueueOffset]bool), endedIDs: make(map[string]bool)}
	if err := t.scan(message.OpHalfTopic, ops, r.applyOp); err != nil {
		return err
	}
	return t.scan(message.HalfTopic, halves, r.applyHalf)
}

// opsSince returns the offset of the first op message that can refer to a half message at or after
// the offset from. An op message is never stored before its half message.
func (t *table) opsSince(from message.QueueOffset) message.QueueOffset {
	first, end := t.queueRange(message.HalfTopic)
	if from = max(from, first); from >= end {
		return math.MaxInt64
	}
	stored, err := t.env.Store.SearchTimeAt(message.HalfTopic, 0, from)
	if err != nil {
		return 0
	}
	at, _, err := t.env.Store.OffsetByTime(message.OpHalfTopic, 0, stored, store.Lower)
	if err != nil {
		return 0
	}
	return at
}

// probedHalves is how many half messages before the saved offset skipsOpen reads.
const probedHalves = 1024

// skipsOpen reports whether a transaction shortly before the saved offset is still open. That shows
// that the offset does not belong to this log, and that recovery would miss transactions.
//
// A Java broker discards a transaction without an op message, so a discarded one looks open. A
// transaction that has been checked therefore counts only if none was ever discarded.
func (t *table) skipsOpen(saved message.QueueOffset) bool {
	if saved == 0 {
		return false
	}
	probe, from := newTable(t.env), max(saved-probedHalves, 0)
	if probe.restoreFrom(from, t.opsSince(from)) != nil {
		return false // Restore fails if it needs the same messages
	}
	_, givenUp := t.queueRange(metadata.TransCheckMaxTimeTopic)
	for _, h := range probe.open {
		if h.offset >= saved || h.first < from {
			continue
		}
		m, err := t.env.Store.MessageAt(h.physical)
		if err == nil && (checkTimes(m.Properties) == 0 || givenUp == 0 && h.offset != h.first) {
			return true
		}
	}
	return false
}

// recovery is the state of restoreFrom, which reads the op messages before the half messages.
type recovery struct {
	t        *table
	ended    map[message.QueueOffset]bool // by the queue offset of any copy
	endedIDs map[string]bool              // transactionIDs of ended half messages that lack propFirst
}

// applyOp marks the half messages that an op message lists as ended.
func (r *recovery) applyOp(m *message.Ext) {
	r.t.opEnd = m.QueueOffset + 1
	if m.Tags() != opTag {
		return
	}
	for s := range strings.SplitSeq(string(m.Body), ",") {
		if n, err := strconv.ParseInt(strings.TrimSpace(s), 10, 64); err == nil {
			r.ended[message.QueueOffset(n)] = true
			r.t.opRefs = append(r.t.opRefs, opRef{m.QueueOffset, message.QueueOffset(n)})
		}
	}
}

// applyHalf tracks a half message, unless its transaction has ended. A copy replaces the earlier
// copies, and an op message for any copy ends the whole transaction.
func (r *recovery) applyHalf(m *message.Ext) {
	t := r.t
	t.halfEnd = m.QueueOffset + 1
	first, linked := firstOf(m)
	id := transactionID(m)
	isJavaCopy := !linked && checkTimes(m.Properties) > 0
	h := t.open[first]
	if h == nil && isJavaCopy {
		h = t.javaCopies.byID[id]
	}
	if r.ended[m.QueueOffset] || r.ended[first] || isJavaCopy && r.endedIDs[id] {
		r.ended[first] = true
		if !linked {
			r.endedIDs[id] = true
		}
		if h != nil {
			r.ended[h.first] = true
			t.release(h, true)
		}
		return
	}
	if h == nil {
		h = &half{first: first, group: groupOf(&m.Message), topic: realTopic(&m.Message), sender: senderOf(&m.Message), began: m.StoreTimestamp, restored: true}
		if linked || isJavaCopy { // the original is not read, and may have expired
			h.began = min(m.BornTimestamp, m.StoreTimestamp)
		}
		t.openLocked(h)
		if !linked {
			t.javaCopies.add(id, h)
		}
	}
	h.checks = int32(checkTimes(m.Properties))
	at := store.PutResult{QueueOffset: m.QueueOffset, PhysicalOffset: m.PhysicalOffset, StoreTimestamp: m.StoreTimestamp, Size: int(m.StoreSize)}
	t.moveLocked(h, &at, t.due(&m.Message, m.StoreTimestamp))
}

// scan calls fn for each message of queue 0 of a topic from an offset on.
func (t *table) scan(topic string, from message.QueueOffset, fn func(*message.Ext)) error {
	first, end, err := t.env.Store.QueueRange(topic, 0)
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
		got, err := t.env.Store.Get(topic, 0, at, store.GetOptions{Max: 256, MaxBytes: 4 << 20})
		if err != nil {
			return fmt.Errorf("read %s from offset %d: %w", topic, at, err)
		}
		for _, d := range got.Damaged {
			t.env.Log.Error("message of a transaction cannot be read", "topic", topic, "err", d)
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
	if topic == message.HalfTopic { // the last ones may be erased, and would keep the log
		t.halfEnd = max(t.halfEnd, end)
	}
	return nil
}
