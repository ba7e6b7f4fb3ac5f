package conflict

import (
	"time"

	"github.com/gantrymq/gantry/internal/storage/storetime"
	"github.com/gantrymq/gantry/message"
)

// maxAge, in ms, keeps the age of a record with a damaged time within a time.Duration.
const maxAge = 1 << 42

// DoubtTimesBefore says that the store times of the records before a position may be too late.
func (r *Referee) DoubtTimesBefore(end message.PhysicalOffset) { r.doubtedTo.Store(int64(end)) }

// timeOf returns the moment of a record's time, but none after the read's.
func (rd *Read) timeOf(ms int64) time.Time {
	return rd.now.Add(-time.Duration(min(max(rd.referee.env.Now()-ms, 0), maxAge)) * time.Millisecond)
}

// countIfOlder counts a message that no version wanted at its store time, if one did at its earliestArrival.
//
// A clock that was ahead leaves store times too late. A version that has left then seems not to have
// wanted the message, and its skip would not be reported. Such a doubt shortens the wait of no other message.
func (rd *Read) countIfOlder(v *message.View, w *wishes, stored time.Time) {
	earliest := rd.earliestArrival(v)
	if !earliest.Before(stored) {
		return
	}
	if by, _ := w.wantedUntil(v, earliest, rd.wait, rd.now); by != nil {
		rd.count(v, by.Data().SubString)
	} else if earliest.Before(w.doubtedUntil) {
		rd.count(v, "unknown")
	}
}

// earliestArrival returns a moment before which a message was not stored, or zero if it may have any age.
// The born time helps where the referee does not know of a wrong clock: after a restart, or a small lead.
func (rd *Read) earliestArrival(v *message.View) time.Time {
	switch r := rd.referee; {
	case v.StoreTimestamp > r.env.Now()+storetime.Tolerance.Milliseconds() || int64(v.PhysicalOffset) < r.doubtedTo.Load():
		return time.Time{}
	case v.BornTimestamp > 0:
		return rd.timeOf(min(v.BornTimestamp, v.StoreTimestamp))
	}
	return rd.timeOf(v.StoreTimestamp)
}
