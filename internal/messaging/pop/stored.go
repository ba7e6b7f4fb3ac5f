package pop

import (
	"slices"
	"strconv"

	"github.com/gantrymq/gantry/message"
)

// storedPop has the notes with one popID.
//
// A Java broker uses an id for a second check point when a redelivery fails, and when the
// invisible time of a pop's first message is changed in the millisecond of the pop. The
// ack that such a change writes for the old check point must not count for the new one.
type storedPop struct {
	checkPoints []*storedCheckPoint
	acked       []message.QueueOffset // these count for all check points
	firstAcks   []firstAck
	hasTimers   bool // a note is a pending timer, so it was read out of order
}

type storedCheckPoint struct {
	*note
	written int64 // ms
	byJava  bool
	revive  reviveQueue
	parked  bool
	pin     message.QueueOffset
}

// A firstAck is a Java broker's ack of a pop's first message. It counts for one check
// point, whose invisible time ends when the ack's timer is due.
type firstAck struct{ written, due int64 }

// isByJava reports whether a Java broker wrote a note. The journal sets no born host.
func isByJava(m *message.Ext) bool { return m.BornHost.Port() != 0 }

// addAcks takes the acks in the note n of the record m. A pending timer is read once, but
// a revive queue may repeat it.
func (p *storedPop) addAcks(n *note, m *message.Ext, parked bool) {
	text, _ := m.Properties.Get(message.PropTimerDeliverMS)
	due, _ := strconv.ParseUint(text, 10, 63)
	ack := firstAck{m.BornTimestamp, int64(due)}
	if n.tag != tagAck || n.Acked != n.Start || !isByJava(m) || ack.due == 0 {
		p.acked = append(p.acked, n.AckedList...)
	} else if parked || !slices.Contains(p.firstAcks, ack) {
		p.firstAcks = append(p.firstAcks, ack)
	}
}

// addCheckPoint adds k unless it repeats an earlier record.
func (p *storedPop) addCheckPoint(k *storedCheckPoint) {
	if !slices.ContainsFunc(p.checkPoints, func(earlier *storedCheckPoint) bool {
		twoTimers := k.parked && k.byJava && earlier.byJava
		return earlier.Invisible == k.Invisible && earlier.Count == k.Count && !twoTimers
	}) {
		p.checkPoints = append(p.checkPoints, k)
	}
}

// isAcked reports whether a message of k has an ack.
func (p *storedPop) isAcked(k *storedCheckPoint, off message.QueueOffset) bool {
	return slices.Contains(p.acked, off) || off == k.Start && len(p.firstAcks) > 0 && !p.isOpenChange(k)
}

// isOpenChange reports whether k has one message, whose firstAcks all belong to other
// check points.
func (p *storedPop) isOpenChange(k *storedCheckPoint) bool {
	open := 0
	for _, other := range p.checkPoints {
		if other.Invisible == k.Invisible {
			open++
		}
	}
	for _, ack := range p.firstAcks {
		if ack.due == k.Time+k.Invisible {
			open--
		}
	}
	return k.Count == 1 && len(p.firstAcks) > 0 && open > 0
}

func (p *storedPop) isDone() bool {
	for _, k := range p.checkPoints {
		if len(p.acked)+len(p.firstAcks) < k.Count || slices.ContainsFunc(k.Distances, func(d message.QueueOffset) bool { return !p.isAcked(k, k.Start+d) }) {
			return false
		}
	}
	return len(p.checkPoints) > 0
}
