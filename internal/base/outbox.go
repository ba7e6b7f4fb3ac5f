package base

import "slices"

// A Flusher has queued bytes, and begins to write them without waiting for its peer.
type Flusher interface{ Flush() }

// An Outbox collects the connections on which a goroutine has queued responses, so that each is written once.
type Outbox struct{ due []Flusher }

// Add has f flushed by the next Flush.
func (o *Outbox) Add(f Flusher) {
	if !slices.Contains(o.due, f) {
		o.due = append(o.due, f)
	}
}

// Flush flushes what was added, and empties the outbox.
func (o *Outbox) Flush() {
	for _, f := range o.due {
		f.Flush()
	}
	clear(o.due)
	o.due = o.due[:0]
}
