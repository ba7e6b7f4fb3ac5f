package transaction

import (
	"context"

	"github.com/gantrymq/gantry/message"
)

// EndErased rolls back the open transactions of a topic whose half messages were erased.
//
// The erasure does not depend on this call: recovery does not read an erased half message, and a commit
// does not find it. But a transaction that stayed in memory would be checked, and a check has the body.
func (c *Coordinator) EndErased(ctx context.Context, topic string) error {
	c.mu.RLock()
	defer c.mu.RUnlock()
	t := c.table
	var positions []message.PhysicalOffset
	t.mu.Lock()
	for _, p := range t.order {
		if t.currentLocked(p) && p.half.topic.Value() == topic {
			positions = append(positions, p.half.physical)
		}
	}
	t.mu.Unlock()
	for _, at := range positions {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := t.endIfErased(at); err != nil && !isLost(err) { // the next check reports a lost message
			return err
		}
	}
	return nil
}

// endIfErased rolls back the transaction of the half message at a position, if that message was erased.
func (t *table) endIfErased(at message.PhysicalOffset) error {
	m, err := t.messageAt(at)
	if err != nil {
		return err
	}
	isErased, err := t.env.Store.Replication().IsErased(&m)
	if !isErased {
		return err
	}
	h := t.claimFor(&m, false)
	if h == nil {
		return nil
	}
	t.putOp(h, message.PropKeys, rollbackKey(&m))
	t.count(h, false, t.env.Now()-m.BornTimestamp)
	t.release(h, true)
	return nil
}
