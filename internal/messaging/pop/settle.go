package pop

import (
	"encoding/json"
	"path/filepath"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
)

// Times in ms.
const (
	// nearlyDue is the part of an invisible time in which the timer of the check
	// point may have been delivered. It includes the rounding of Java's timers.
	nearlyDue = checkPointLead + 2000
	// A consumer without messages in flight is forgotten after idleConsumer, or after
	// idleVisitor if it never had one. The last pop of an ordered queue is forgotten
	// idleOrder after the queue became free.
	idleVisitor  = 60 * 1000
	idleConsumer = 60 * 60 * 1000
	idleOrder    = 24 * 60 * 60 * 1000
)

// Settle shortens what the next start has to read. It turns open check points into
// timers, saves the ordered pops, and moves the offsets of the revive group past the
// notes that are no longer needed. The caller then saves the consumer offsets.
func (a *Account) Settle() error {
	a.life.Lock()
	defer a.life.Unlock()
	if a.revive == nil {
		return nil
	}
	// The ends are read first: the consumers then show the effect of all notes before them.
	ends, needed := make(map[reviveQueue]message.QueueOffset), make(map[reviveQueue]message.QueueOffset)
	for _, q := range a.revive {
		_, ends[q] = a.queueRange(q.topic, q.id)
		needed[q] = ends[q]
	}
	a.each(func(c *consumer) {
		c.watchClock()
		for _, k := range c.open {
			c.unpin(k, ends[k.revive])
			needed[k.revive] = min(needed[k.revive], k.pin)
		}
		c.repeatOrders()
		c.dropIdle()
	})
	if err := a.saveOrders(); err != nil {
		return err
	}
	for q, first := range needed {
		a.env.Offsets.Commit(metadata.ReviveGroup, q.topic, q.id, int64(first)-1)
	}
	return nil
}

// unpin moves the pin of k to the end of its revive queue, if its time allows that.
func (c *consumer) unpin(k *checkPoint, end message.QueueOffset) {
	switch {
	case k.wasNearlyDue || k.visibleAt()-c.a.env.Now() <= nearlyDue:
	case k.parked:
		k.pin = end
	default:
		_ = c.park(k) // after a failure the pin stays
	}
}

// watchClock returns the time. If the clock was set back, it marks the check points
// whose timers may have been delivered before that.
func (c *consumer) watchClock() int64 {
	now := c.a.env.Now()
	if now < c.clock {
		for _, k := range c.open {
			k.wasNearlyDue = k.wasNearlyDue || k.parked && k.visibleAt()-c.clock <= nearlyDue
		}
	}
	c.clock = now
	return now
}

// repeatOrders writes the notes of the ordered pops that block their queues again,
// because the earlier ones are being settled and a slave does not get orderFile.
func (c *consumer) repeatOrders() {
	for _, q := range c.queues {
		if p := c.lastOrdered(q); p.blocks("", c.a.env.Now()) {
			_ = c.mark(q, note{tag: tagProgress, Order: p}) // without it a promoted slave frees the queue early
		}
	}
}

func (c *consumer) dropIdle() {
	now := c.a.env.Now()
	idle := len(c.open) == 0 && (c.latest == 0 && now-c.used > idleVisitor || now-c.used > idleConsumer)
	for _, q := range c.queues {
		if p := c.lastOrdered(q); p != nil && now-p.freeAt() > idleOrder {
			c.setOrder(q, nil)
		}
		idle = idle && q.order == nil
	}
	if idle {
		c.retire()
		c.a.mu.Lock()
		defer c.a.mu.Unlock()
		delete(c.a.consumers, c.pair)
	}
}

// saveOrders writes orderFile if an ordered pop has changed.
func (a *Account) saveOrders() error {
	if !a.ordersChanged.Swap(false) {
		return nil
	}
	content := orders{Table: make(map[string]map[int32]*orderedPop)}
	a.each(func(c *consumer) {
		pops := make(map[int32]*orderedPop)
		for _, q := range c.queues {
			if q.order != nil {
				pops[q.id], content.Table[c.topic+"@"+c.group] = q.order, pops
			}
		}
	})
	name := filepath.Join(a.env.Dir, orderFile)
	data, _ := json.Marshal(content) // it has only numbers and text
	err := a.env.FS.MkdirAll(filepath.Dir(name))
	if err == nil {
		err = a.orderSaver.Save(a.env.FS, name, data)
	}
	if err != nil {
		a.ordersChanged.Store(true)
	}
	return err
}
