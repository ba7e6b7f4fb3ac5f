package ops

import (
	"context"

	"github.com/gantrymq/gantry/internal/messaging/opserr"
	"github.com/gantrymq/gantry/internal/messaging/traffic"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/message"
)

// putStatic stores a send to a static topic. It rejects delayed and transactional messages: they
// reach their queue later, when its segment may be sealed, and consumers would never see them.
func (r *sendRun) putStatic(ctx context.Context, req *SendRequest, o *SendOutcome) error {
	b := r.b
	defer b.env.Static.Hold()()
	m := &req.Message
	mapping := b.env.Static.Get(m.Topic)
	if mapping == nil { // deleted meanwhile
		return opserr.NoTopic(m.Topic)
	}
	props := m.Properties.Reserved()
	if level, _ := m.DelayLevel(); level > 0 || timer.Waits(m, b.env.Now()) || messageKind(&props) == traffic.Transaction {
		return errorf(ErrIllegalMessage, "static topic %s takes no delayed or transactional messages", m.Topic)
	}
	id, err := mapping.ForSend(m.QueueID, req.Logical)
	if err != nil {
		return err
	}
	to := mapping.Queues[id].Leader()
	m.QueueID, m.Properties = to.QueueID, m.Properties.Delete(message.PropPriority) // a priority would override the queue
	if err := r.addPhysical(ctx, req, o); err != nil {
		return err
	}
	r.put() // while the mapping is held
	if req.Logical && o.Err == nil {
		o.QueueID, o.Stored.QueueOffset = id, message.QueueOffset(to.Logical(int64(o.Stored.QueueOffset)))
	}
	return nil
}
