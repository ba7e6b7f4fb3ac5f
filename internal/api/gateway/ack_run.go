package gateway

import (
	"slices"

	"github.com/gantrymq/gantry/internal/rpc/popwire"
)

// An AckRun makes the acks of one read together, at the broker of this process. Clients make a request
// for each message, and this way those of one pop share a revive record and a wait for the disk. An ack
// that needs more than that is left to Ack.
//
// The edge calls Begin, Add for each message, Acknowledge, and End. After that the run can begin again.
type AckRun struct {
	gateway *Gateway
	local   *Local
	waits   bool

	// These have an element for each message.
	entries  []runEntry
	handles  []popwire.Handle
	outcomes []error
}

type runEntry struct {
	group, topic string // under which the broker tracks the message
	settling     settling
}

// Begin reports whether the broker of this process is a master. A run that has no messages need not be ended.
func (r *AckRun) Begin(gw *Gateway) bool {
	local := gw.opts.Cluster.LocalMaster()
	if local == nil {
		return false
	}
	r.gateway, r.local, r.waits = gw, local, local.Ops.AckWaits()
	return true
}

// Waits reports whether Acknowledge waits for the disk or the slaves.
func (r *AckRun) Waits() bool { return r.waits }

// Add reports whether the run can acknowledge a message. It does not keep the handle. Ordered acks
// wait one after the other, so each does that in a call of Ack.
func (r *AckRun) Add(group, topic, handle string) bool {
	receipt, err := ParseReceipt(handle, group, topic)
	if err != nil || receipt.Handle.Broker != r.local.Name || (r.waits && receipt.Handle.Ordered()) {
		return false
	}
	settling, ok := r.gateway.leases.tryBeginSettling(&receipt)
	if ok {
		r.entries = append(r.entries, runEntry{group, topicOrLite(topic, receipt.Lite), settling})
		r.handles = append(r.handles, receipt.Handle)
	}
	return ok
}

// Drop takes the messages from first on out of the run, unsettled.
func (r *AckRun) Drop(first int) {
	for _, e := range r.entries[first:] {
		e.settling.cancel()
	}
	clear(r.entries[first:])
	r.entries, r.handles = r.entries[:first], r.handles[:first]
}

// Acknowledge returns the outcome of each message, valid until End. If IsFailOver holds for one, the edge
// repeats that ack with Ack. The neighbours of one group and topic go to the broker together.
func (r *AckRun) Acknowledge() []error {
	r.outcomes = slices.Grow(r.outcomes, len(r.entries))[:len(r.entries)]
	for first, end := 0, 0; first < len(r.entries); first = end {
		e := &r.entries[first]
		for end < len(r.entries) && r.entries[end].group == e.group && r.entries[end].topic == e.topic {
			end++
		}
		r.local.ackEach(r.gateway.life, e.group, e.topic, r.handles[first:end], r.outcomes[first:end])
	}
	for i, err := range r.outcomes {
		r.entries[i].settling.end(err)
		if !IsFailOver(err) {
			r.outcomes[i] = rejectVoid(err)
		}
	}
	return r.outcomes
}

// End drops all that the run refers to.
func (r *AckRun) End() {
	clear(r.entries)
	clear(r.outcomes)
	*r = AckRun{entries: r.entries[:0], handles: r.handles[:0], outcomes: r.outcomes[:0]}
}
