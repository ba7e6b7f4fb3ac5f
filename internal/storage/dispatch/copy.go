package dispatch

import (
	"github.com/gantrymq/gantry/message"
)

// A Copier feeds the dispatcher with the records that a follower appends. It implements
// commitlog.CopyWatcher, for one goroutine at a time.
type Copier struct {
	d *Dispatcher
	w writer // only collects
}

// NewCopier returns a Copier for d.
func (d *Dispatcher) NewCopier() *Copier {
	env := *d.w.Env
	env.Removed = func(string, message.PhysicalOffset) bool { return false } // a removal covers no later record
	return &Copier{d, writer{Env: &env, table: d.Table, indexedTo: -1}}
}

// Checked notes a record. No removal of a topic may begin until it is stored. Checked
// waits for one that is running, as a put does: the record's unit would go into a queue
// that is about to be removed.
func (c *Copier) Checked(v *message.View) {
	c.w.collect(v)
	it := &c.w.read.Items[len(c.w.read.Items)-1]
	it.Queue.AwaitUsable()
	for _, l := range it.Light {
		l.Queue.AwaitUsable()
	}
}

// Stored feeds the noted records.
func (c *Copier) Stored() {
	c.d.feed.push(&c.w.read, false)
	c.w.read.Reset()
}

// Drop forgets the records that a failed append has not stored.
func (c *Copier) Drop() { c.w.read.Reset() }
