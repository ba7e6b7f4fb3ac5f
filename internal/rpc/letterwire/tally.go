package letterwire

import "sort"

// A Tally tells which dead letters of one queue were resent. The others are open.
type Tally struct {
	QueueID int32 `json:"queueId"`
	// From and To are the offsets that it covers, without To.
	From int64 `json:"from"`
	To   int64 `json:"to"`
	// Closed has in order the offsets that are not open.
	Closed []Run `json:"closed,omitempty"`
	Newest int64 `json:"newest"` // the latest time of death, in ms
}

// A Run is dead letters that follow each other, without the one at To, and were resent at one time.
type Run struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
	At   int64 `json:"at"` // in ms, or Repeated
}

// Repeated is the Run.At of records that do not count, because an interrupted move has copied them
// from earlier ones of their queue, or because they were erased with their topic.
const Repeated = -1

// Count counts the dead letters between two offsets, as far as t covers them.
func (t *Tally) Count(from, to int64) (open, resent int64) {
	from, to = max(from, t.From), min(to, t.To)
	open = max(to-from, 0)
	for _, r := range t.Closed {
		n := max(min(r.To, to)-max(r.From, from), 0)
		open -= n
		if r.At != Repeated {
			resent += n
		}
	}
	return open, resent
}

// RunAt returns the run that has an offset. It returns false if the dead letter there is open.
func (t *Tally) RunAt(offset int64) (Run, bool) {
	i := sort.Search(len(t.Closed), func(i int) bool { return t.Closed[i].To > offset })
	if i == len(t.Closed) || t.Closed[i].From > offset {
		return Run{}, false
	}
	return t.Closed[i], true
}
