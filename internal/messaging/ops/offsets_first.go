package ops

import (
	"net/netip"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/reads"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/message"
)

// logBeginning is called when a group begins a queue in which it has no offset. It logs every
// beginning but that at offset 0.
//
// Commits wait for no disk or slave. The broker cannot tell a new group from one whose first offsets
// a crash or fail-over has lost, and that one would skip messages unnoticed. So no rate limits these
// lines. They do not repeat, because the group has an offset afterwards, or soon commits one.
func (b *Broker) logBeginning(group, topic string, queueID int32, offset int64) {
	began := int64(b.continuedFrom(topic, queueID))
	if id, s, ok := b.env.Static.Get(topic).SegmentIn(queueID); ok {
		// Another broker may have the earlier segments, so a group that has read them is logged too.
		queueID, offset, began = id, s.Logical(offset), 0
	}
	if offset > began {
		b.env.Log.Info("a group begins a queue after its start, and may skip earlier messages; a seek brings back those that have not expired",
			"group", group, "topic", topic, "queueID", queueID, "offset", offset)
	}
}

// begin gives a group an offset in a queue unless it has one. It reports false if there is no room.
func (b *Broker) begin(group, topic string, queueID int32, offset int64) bool {
	_, hadOffset := b.env.Offsets.Query(group, topic, queueID)
	ok := b.env.Offsets.Begin(group, topic, queueID, offset)
	if !hadOffset && ok {
		b.logBeginning(group, topic, queueID, offset)
	}
	return ok
}

// commit stores an offset that a consumer has committed.
//
// A first commit usually follows some pulls, so firstReads tells where the group has begun.
// If that has forgotten them, a group that has skipped nothing is logged.
func (b *Broker) commit(group, topic string, queueID int32, offset int64) metadata.Committed {
	_, hadOffset := b.env.Offsets.Query(group, topic, queueID)
	outcome := b.env.Offsets.Commit(group, topic, queueID, offset)
	if !hadOffset && outcome == metadata.Stored {
		q := reads.Queue{Group: group, Topic: topic, ID: queueID}
		b.logBeginning(group, topic, queueID, int64(b.firstReads.PulledFrom(q, message.QueueOffset(offset))))
		b.firstReads.Drop(q)
	}
	return outcome
}

func newFirstReads(now func() int64) *reads.History {
	return reads.New(now, func(reads.Queue, netip.AddrPort) (clientID, ownTags string) { return "", "" })
}

// noteFirstRead records a pull if commit will need it.
func (b *Broker) noteFirstRead(q reads.Queue, s reads.Span) {
	if s.Kind != waitwire.Pulled {
		return
	}
	if _, ok := b.env.Offsets.Query(q.Group, q.Topic, q.ID); !ok {
		b.firstReads.Add(q, s)
	}
}

// noteNoOffset is called when a consumer is told that its group has no offset in a queue, whose
// messages are those from first to end. It then chooses where to begin.
func (b *Broker) noteNoOffset(q reads.Queue, first, end message.QueueOffset) {
	// An earlier member may have pulled messages, and died before it has processed them.
	b.firstReads.Drop(q)
	// A slave, or a master that waits for its slave, may lack an offset that the other has. The
	// consumer's next commit would then move that offset, and would not be logged as a first one.
	if !b.IsMaster() && end > first {
		b.logBeginning(q.Group, q.Topic, q.ID, int64(end))
	}
}
