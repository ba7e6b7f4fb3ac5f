package transaction

import (
	"context"
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// errFound stops a search at its first match.
var errFound = errors.New("found")

// isCommitted reports whether the commit of a half message m, or of another copy of
// it, is in the log already. c is m with its real topic and queue.
func (t *table) isCommitted(ctx context.Context, m *message.Ext, c *message.Message) (bool, error) {
	return t.hasOutcome(ctx, m, c.Topic, c.QueueID, m.Properties.UniqKey(), func(rec []byte) bool { return t.isCommitOf(rec, m) })
}

// rollbackKey is the key of the op message that makes the rollback of m final.
func rollbackKey(m *message.Ext) string {
	first, _ := firstOf(m)
	return fmt.Sprintf("rollback-%d-%d", first, m.BornTimestamp)
}

// isRolledBack reports whether the log has a final rollback of the half message m.
func (t *table) isRolledBack(ctx context.Context, m *message.Ext) (bool, error) {
	key := rollbackKey(m)
	return t.hasOutcome(ctx, m, message.OpHalfTopic, 0, key, func(rec []byte) bool {
		op, err := message.Decode(rec)
		keys, _ := op.Properties.Get(message.PropKeys)
		return err == nil && keys == key
	})
}

// rollBackLate stores the final rollback of a transaction that is no longer open.
func (t *table) rollBackLate(m *message.Ext) error {
	_, err := t.env.Put(t.opMessage(m.QueueOffset, message.PropKeys, rollbackKey(m)))
	return err
}

// hasOutcome searches a topic for the commit or rollback of the half message m, and reports whether
// match accepted a record. It looks key up in the index; if that cannot tell, it scans one queue from
// the time of m on. If the search fails on an open store, the result is false, because a duplicate
// is better than a lost commit.
func (t *table) hasOutcome(ctx context.Context, m *message.Ext, topic string, queueID int32, key string, match func(rec []byte) bool) (bool, error) {
	if err := t.waitDispatched(ctx); err != nil {
		base.ReachedIf(ctx.Done() == nil, "waiting-commit-is-abandoned") // the context of a check has an end
		return false, err
	}
	look := func(rec []byte) error {
		if match(rec) {
			return errFound
		}
		return nil
	}
	err := t.env.Store.QueryRecords(ctx, topic, key, store.QueryOptions{UniqueKey: topic != message.OpHalfTopic, WithPurged: true}, look)
	if err != nil && !errors.Is(err, errFound) && ctx.Err() == nil { // there is no index, or it lacks messages
		err = t.scanSince(min(m.BornTimestamp, t.env.Store.SearchTimes()(m.PhysicalOffset, m.StoreTimestamp)), topic, queueID, look)
	}
	switch {
	case errors.Is(err, errFound):
		return true, nil
	case errors.Is(err, store.ErrClosed), err != nil && ctx.Err() != nil:
		return false, err
	case err != nil && !errors.Is(err, store.ErrNotFound):
		t.env.Log.Warn("cannot tell whether a transaction had ended before: it is committed", "topic", topic, "physicalOffset", m.PhysicalOffset, "err", err)
	}
	return false, nil
}

// scanSince calls fn with the messages of a queue that were stored at ms or later.
func (t *table) scanSince(ms int64, topic string, queueID int32, fn func(rec []byte) error) error {
	at, _, err := t.env.Store.OffsetByTime(topic, queueID, ms, store.Lower)
	for err == nil {
		var got store.GetResult
		got, err = t.env.Store.Get(topic, queueID, at, store.GetOptions{Max: 256, MaxBytes: 4 << 20})
		for _, r := range got.Records {
			if err := fn(r.Bytes); err != nil {
				return err
			}
		}
		if got.NextOffset <= at {
			break
		}
		at = got.NextOffset
	}
	return err
}

// isCommitOf reports whether rec, which has the unique key of the half message m, is the commit of
// m or of another copy of m. The key alone does not prove that: a producer that sends one message
// twice reuses its key, and each send is a transaction of its own.
func (t *table) isCommitOf(rec []byte, m *message.Ext) bool {
	h, err := message.ParseHeader(rec)
	if err != nil || h.SysFlag.Transaction() != message.TxCommit || int(h.BodyLen) != len(m.Body) || h.BodyCRC != message.BodyCRC(m.Body) {
		return false
	}
	if h.PreparedTransactionOffset == m.PhysicalOffset {
		return true
	}
	of, err := t.env.Store.MessageAt(h.PreparedTransactionOffset)
	if err != nil || of.Topic != message.HalfTopic {
		return h.BornTimestamp == m.BornTimestamp // its half message is gone
	}
	a, _ := firstOf(m)
	b, _ := firstOf(&of)
	return a == b || transactionID(m) == transactionID(&of) && (t.isRenewed(m) || t.isRenewed(&of))
}

// isRenewed reports whether the chain of copies that m belongs to may continue an earlier chain. A
// Java broker's copies and those of ResumeCheck do not name the original, so they look like
// originals, except that they have a check count.
func (t *table) isRenewed(m *message.Ext) bool {
	if first, linked := firstOf(m); linked {
		at, err := t.env.Store.PhysicalOffsetOf(message.HalfTopic, 0, first)
		if err != nil {
			return true // the original has expired
		}
		f, err := t.env.Store.MessageAt(at)
		if err != nil {
			return true
		}
		m = &f
	}
	_, checked := m.Properties.Get(propCheckTimes)
	return checked
}

// waitDispatched waits until all stored messages are in their queues and the index, or until the
// broker stops being master. An old master never dispatches the end of its log that the slaves
// have not acknowledged, so the wait would not end.
func (t *table) waitDispatched(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.whileMaster, cancel)()
	return t.env.Store.WaitDispatched(ctx)
}
