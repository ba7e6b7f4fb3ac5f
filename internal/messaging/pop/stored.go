package pop

import (
	"slices"
	"strconv"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

// storedPop collects the recovered revive records that have one popID.
//
// Usually that is one checkpoint and its acks. A Java broker reuses a popID for a second checkpoint
// in two cases: when a redelivery fails, and when the invisible time of a pop's first message is
// changed in the millisecond of the pop. Such a change also writes an ack for the old checkpoint.
// If that ack counted for the new checkpoint too, the message would be lost. Java's acks of a first
// message are therefore kept apart; see firstAck.
type storedPop struct {
	checkPoints []*storedCheckPoint
	acked       []message.QueueOffset // acks that count for all checkpoints
	firstAcks   []firstAck
	hasTimers   bool // a record was a pending timer, so it was read out of log order
}

// storedCheckPoint is a recovered checkpoint. revive, isTimer and neededFrom are as in checkPoint.
type storedCheckPoint struct {
	*reviveRecord
	written    int64 // ms
	byJava     bool
	revive     base.Queue
	isTimer    bool
	neededFrom message.QueueOffset
}

// A firstAck is a Java broker's ack of a pop's first message. It counts for only one checkpoint:
// the one whose invisible time ends when the ack's timer is due.
type firstAck struct{ written, due int64 }

// isByJava reports whether a Java broker wrote a revive record. Ours have no born host.
func isByJava(m *message.Ext) bool { return m.BornHost.Port() != 0 }

// addAcks adds the acks in rec, the body of m. Each pending timer is read once, so two equal
// firstAcks among the timers are two acks. An equal firstAck in a revive queue is taken as a
// repeat, because a timer can be read both before and after its delivery.
func (p *storedPop) addAcks(rec *reviveRecord, m *message.Ext, isTimer bool) {
	text, _ := m.Properties.Get(message.PropTimerDeliverMS)
	due, _ := strconv.ParseUint(text, 10, 63)
	ack := firstAck{m.BornTimestamp, int64(due)}
	if rec.tag != tagAck || rec.Acked != rec.Start || !isByJava(m) || ack.due == 0 {
		p.acked = append(p.acked, rec.AckedList...)
	} else if isTimer || !slices.Contains(p.firstAcks, ack) {
		p.firstAcks = append(p.firstAcks, ack)
	}
}

// addCheckPoint adds k unless it repeats a checkpoint that was read before. Two pending timers of a
// Java broker are always two checkpoints, even if they are equal.
func (p *storedPop) addCheckPoint(k *storedCheckPoint) {
	if !slices.ContainsFunc(p.checkPoints, func(earlier *storedCheckPoint) bool {
		twoTimers := k.isTimer && k.byJava && earlier.byJava
		return earlier.Invisible == k.Invisible && earlier.Count == k.Count && !twoTimers
	}) {
		p.checkPoints = append(p.checkPoints, k)
	}
}

// isAcked reports whether a message of k has an ack.
func (p *storedPop) isAcked(k *storedCheckPoint, off message.QueueOffset) bool {
	return slices.Contains(p.acked, off) || off == k.Start && len(p.firstAcks) > 0 && !p.isOpenChange(k)
}

// isOpenChange reports whether k is the still unacknowledged result of a change that reused the
// popID. That is so if k has one message, there are firstAcks, and the checkpoints with k's
// invisible time outnumber the firstAcks that are due at its end.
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

// isDone reports whether p has a checkpoint and all its messages are acknowledged.
func (p *storedPop) isDone() bool {
	for _, k := range p.checkPoints {
		if len(p.acked)+len(p.firstAcks) < k.Count || slices.ContainsFunc(k.Distances, func(d message.QueueOffset) bool { return !p.isAcked(k, k.Start+d) }) {
			return false
		}
	}
	return len(p.checkPoints) > 0
}
