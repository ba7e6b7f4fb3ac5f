package transaction

import "github.com/gantrymq/gantry/store"

// Abort rolls back the transaction of a half message that is stored, but whose send has failed. Its
// producer never runs the local transaction and sends no outcome, and its checker finds nothing to go by.
//
// The rollback is not final. A producer that repeats the send uses the same message id, so a gRPC
// server that looks the id up may name this half message in the commit.
//
// Abort reads nothing and waits for neither the disk nor the slaves, since one of them has just failed. It
// does nothing if the broker has stopped being the master; the next master then checks the transaction.
func (c *Coordinator) Abort(stored store.PutResult) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	t := c.table
	t.mu.Lock()
	h := t.open[stored.QueueOffset]
	t.mu.Unlock()
	if h == nil || !t.claim(h) {
		return
	}
	isSame := h.began == stored.StoreTimestamp // after a truncation of the log, another half message can have the offset
	defer t.release(h, isSame)
	if isSame {
		t.putOp(h)
		t.count(h, false, c.env.Now()-h.began)
	}
}
