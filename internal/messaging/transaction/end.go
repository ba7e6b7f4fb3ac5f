package transaction

import (
	"context"
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// ErrBeingChecked says that the transaction's immunity time has passed, so only the response to a
// Check can end it.
var ErrBeingChecked = errors.New("the transaction is being checked")

// A NoHalfError says why a request names no half message. Several texts are RocketMQ's.
type NoHalfError string

func (e NoHalfError) Error() string { return string(e) }

func noHalf(format string, args ...any) error { return NoHalfError(fmt.Sprintf(format, args...)) }

// EndRequest commits or rolls back a transaction.
type EndRequest struct {
	ProducerGroup string
	UniqKey       string // if set, the half message must not have another
	Topic         string // if set, the half message must be for it
	// At and QueueOffset name the half message or any copy of it.
	At          message.PhysicalOffset
	QueueOffset message.QueueOffset
	Commit      bool
	FromCheck   bool // the request is the response to a Check
}

// End applies the outcome of a transaction. wasOver says that it had
// ended before and nothing was stored (upstream: EndTransactionProcessor).
func (c *Coordinator) End(ctx context.Context, req EndRequest) (wasOver bool, err error) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	t := c.table
	if err := c.env.CheckMaster(); err != nil {
		return false, err
	}
	m, err := t.load(req)
	if err != nil {
		return false, err
	}
	final := !req.Commit && !req.FromCheck
	h := t.claimFor(m, req.Commit || final)
	if h == nil {
		return true, nil
	}
	ended := false
	defer func() { t.release(h, ended) }()
	age := c.env.Now() - m.BornTimestamp
	// A late commit is not rejected, because no check would follow.
	if limit, ok := immunity(m.Properties, settings.TransactionTimeout.Of(c.env.Settings())); ok && !h.late && !req.FromCheck && age > limit {
		return false, fmt.Errorf("%w: its immunity of %d ms is over", ErrBeingChecked, limit)
	}
	if req.Commit {
		var stored bool
		stored, err = t.commit(ctx, m, h)
		if err != nil && !stored {
			return false, err
		}
		wasOver = !stored
	}
	ended = true
	switch {
	case final && h.late:
		return true, t.rollBackLate(m)
	case final:
		t.putOp(h, message.PropKeys, rollbackKey(m))
	case !h.late:
		t.putOp(h)
	}
	if !h.late || !wasOver {
		t.count(h, req.Commit, age)
	}
	return wasOver, err // a commit that lacks its sync or the slaves' acks has still ended the transaction here
}

// load reads the half message that a request names and compares it with the request.
func (t *table) load(req EndRequest) (*message.Ext, error) {
	m, err := t.env.NamedMessage(req.At)
	if errors.Is(err, store.ErrClosed) {
		return nil, err
	}
	if err != nil {
		return nil, noHalf("Find prepared transaction message failed: %v", err)
	}
	group, _ := m.Properties.Get(message.PropProducerGroup)
	switch {
	case m.Topic != message.HalfTopic:
		return nil, noHalf("Find prepared transaction message failed: the message at %d is none", req.At)
	case group != req.ProducerGroup:
		return nil, noHalf("The producer group wrong")
	case req.Topic != "" && req.Topic != realTopic(&m.Message).Value():
		return nil, noHalf("the half message at %d is for another topic", req.At)
	case req.UniqKey != "" && m.UniqKey() != "" && req.UniqKey != m.UniqKey():
		return nil, noHalf("the half message at %d has another id", req.At)
	case m.QueueOffset != req.QueueOffset:
		return nil, noHalf("The transaction state table offset wrong")
	}
	return &m, nil
}

// commit stores the message in its real topic. It stores nothing, and returns no error, if the
// transaction was already committed or has a final rollback.
func (t *table) commit(ctx context.Context, m *message.Ext, h *half) (stored bool, err error) {
	c, err := t.unwrap(m)
	if err != nil {
		return false, err
	}
	// The producer may have closed its connection: its commit counts all the same.
	searching := context.WithoutCancel(ctx)
	if h.restored {
		id := transactionID(m)
		t.lockCommit(id)
		defer t.unlockCommit(id)
		if before, err := t.isCommitted(searching, m, c); before || err != nil {
			return false, err
		}
	}
	if h.late {
		if before, err := t.isRolledBack(searching, m); before || err != nil {
			return false, err
		}
	}
	c.Properties = withoutSender(c.Properties).Delete(message.PropRealTopic).Delete(message.PropRealQueueID)
	if IsCopy(&m.Message) && !c.Properties.WaitStoreOK() { // copies are stored with WAIT=false, as RocketMQ's are
		c.Properties = c.Properties.Set(message.PropWait, "true")
	}
	c.SysFlag = c.SysFlag&^message.TxRollback | message.TxCommit
	c.PreparedTransactionOffset = h.physical
	return t.env.Deliver(ctx, c)
}
