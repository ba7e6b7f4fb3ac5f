package archived

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// An eviction is a range of offsets that has left this broker's log before it was known to be in the archive.
//
// A hole looks the same whether its messages were never copied or their segments are only absent. Only an eviction
// shows that they are gone, so the ledger has it until the hole is closed.
type eviction struct {
	From message.QueueOffset `json:"from"`
	To   message.QueueOffset `json:"to"`
	// Settled says that a rule has ended the messages, or that their loss has been reported.
	Settled bool `json:"settled,omitempty"`
	AsSlave bool `json:"asSlave,omitempty"` // the broker was a slave, so its master may have the messages
	// LogStart is where the log began afterwards. A slave whose log begins earlier may have the messages.
	LogStart message.PhysicalOffset `json:"logStart"`
	// Oldest is the id of the topic's oldest generation, or "". It tells the topic from a later one of its name.
	Oldest string `json:"oldest,omitempty"`
}

func (t *topic) oldestID() string {
	return t.ids[strings.LastIndex(t.ids, metadata.ArchiveIDSeparator)+1:]
}

// evictions returns the queue's evictions, in their order.
func (q *queue) evictions() (all []eviction) {
	q.s.ledger.use(func(c *ledgerContent) { all = slices.Clone(c.Member.Evictions[q.name][q.id]) })
	return q.withoutEarlierTopics(all)
}

// withoutEarlierTopics deletes the evictions of a deleted topic of the same name.
func (t *topic) withoutEarlierTopics(all []eviction) []eviction {
	return slices.DeleteFunc(all, func(d eviction) bool { return d.Oldest != "" && d.Oldest != t.oldestID() })
}

// leftOut returns the offsets that this member has never had. Once the topic has an archive, they are a hole there
// instead.
func (q *queue) leftOut() base.Range[message.QueueOffset] {
	if q.hasArchive() {
		return base.Range[message.QueueOffset]{}
	}
	return q.s.env.LeftOut(q.name, q.id)
}

// firstUnsettled returns the first offset that the log lacks, and that a slave may still have.
// Left-out offsets count only from needed on.
func (q *queue) firstUnsettled(needed message.QueueOffset) (message.QueueOffset, bool) {
	if s := q.leftOut(); max(s.From, needed) < s.To {
		base.Reached("archive-begins-with-left-out-messages")
		return max(s.From, needed), true
	}
	for _, d := range q.evictions() {
		if !d.Settled {
			return d.From, true
		}
	}
	return 0, false
}

// changeEvictions replaces the queue's evictions in the ledger, without saving it.
func (q *queue) changeEvictions(change func([]eviction) []eviction) {
	q.s.ledger.use(func(c *ledgerContent) {
		next := change(c.Member.Evictions[q.name][q.id])
		c.Member.Evictions.put(q.name, q.id, next, len(next) > 0)
	})
	q.s.ledgerChanged.Store(true)
}

func (q *queue) addEviction(from, to message.QueueOffset, settled bool) {
	logStart, _ := q.s.Store.Range()
	d := eviction{from, to, settled, !q.s.env.IsMaster(), logStart, q.oldestID()}
	q.changeEvictions(func(all []eviction) []eviction {
		all = q.withoutEarlierTopics(all)
		if last := len(all) - 1; last >= 0 && all[last].To == from && all[last].Settled == settled && all[last].AsSlave == d.AsSlave {
			d.From, all = all[last].From, all[:last]
		}
		return append(all, d)
	})
}

// forgetEvictions drops the evictions that the archive has passed, apart from those for which open is true.
func (q *queue) forgetEvictions(v *view, open func(eviction) bool) {
	isOver := func(d eviction) bool { return d.To <= v.state.End && !open(d) }
	isOfThisLog := v.state.Begun && !v.diverged && !v.aheadOfLog // the end of another log's archive says nothing
	if isOfThisLog && slices.ContainsFunc(q.evictions(), isOver) {
		q.changeEvictions(func(all []eviction) []eviction { return slices.DeleteFunc(all, isOver) })
	}
}

// shareEvictions puts a master's unsettled evictions into the part of the ledger that slaves copy. Without them, a
// member that replaces this one and lacks those messages too could not tell their loss from absent segments.
func (s *Store) shareEvictions() {
	if !s.env.IsMaster() {
		return
	}
	s.ledger.use(func(c *ledgerContent) {
		var open byQueue[[]eviction]
		for name, queues := range c.Member.Evictions {
			for id, all := range queues {
				all = slices.DeleteFunc(slices.Clone(all), func(d eviction) bool { return d.Settled })
				open.put(name, id, all, len(all) > 0)
			}
		}
		if !reflect.DeepEqual(open, c.MasterEvictions) {
			c.MasterEvictions = open
			s.ledgerChanged.Store(true)
			s.mustNotifySlaves.Store(true)
		}
	})
}

// inheritEvictions takes over the old master's evictions, as far as this log lacks their offsets and no eviction of
// its own has them.
func (t *topic) inheritEvictions() {
	var theirs map[int32][]eviction
	wasSlave := false
	t.s.ledger.use(func(c *ledgerContent) { theirs, wasSlave = maps.Clone(c.MasterEvictions[t.name]), c.Member.Followed })
	logStart, _ := t.s.Store.Range()
	for _, id := range slices.Sorted(maps.Keys(theirs)) {
		firstInLog, _, err := t.s.Store.QueueRange(t.name, id)
		if err != nil {
			continue
		}
		q := t.queue(id)
		all := q.evictions()
		for _, d := range theirs[id] {
			lacking := archive.History{{From: d.From, To: d.To}}.Within(0, firstInLog)
			for _, own := range all {
				lacking = lacking.Without(own.From, own.To)
			}
			for _, p := range lacking {
				base.Reached("successor-inherits-a-forced-loss")
				all = append(all, eviction{From: p.From, To: p.To, AsSlave: d.AsSlave || wasSlave, LogStart: min(d.LogStart, logStart), Oldest: d.Oldest})
			}
		}
		slices.SortStableFunc(all, func(a, b eviction) int { return cmp.Compare(a.From, b.From) })
		q.changeEvictions(func([]eviction) []eviction { return all })
	}
}

// LeftLog is told which messages have left the log, and returns those of them that have ended.
// If only the archive or a slave can tell, Env.Expired gets them later.
func (s *Store) LeftLog(ranges []store.Expiry) (ended []store.Expiry) {
	for _, e := range ranges {
		if t := s.topicOf(e.Topic); t != nil {
			e.From = t.queue(e.QueueID).leftLog(e)
		}
		if e.From < e.To {
			ended = append(ended, e)
		}
	}
	s.shareEvictions()
	s.saveChangedLedger()
	return ended
}

// saveChangedLedger saves the ledger if it has changed. After an error the next pass tries again.
func (s *Store) saveChangedLedger() {
	if s.ledgerChanged.Swap(false) && s.ledger.save() != nil {
		s.ledgerChanged.Store(true)
	}
}

// leftLog records the part of a range that the archive may lack as an eviction. It returns the offset from which the
// messages of the range are known to have ended.
func (q *queue) leftLog(e store.Expiry) message.QueueOffset {
	// A copy publishes its view before it clears these flags, so they are read first.
	mayHaveMore := q.copying.Load() || q.writeInDoubt.Load()
	v, from := q.view.Load(), e.From
	if v != nil && !v.diverged {
		from = max(from, min(v.state.End, v.suspectFrom))
	}
	switch {
	case from >= e.To: // the archive has them all
	case e.Purged || !q.copies: // a rule has ended them, so they are no loss
		if q.hasArchive() || q.copies {
			q.addEviction(from, e.To, true)
		}
	case !q.s.env.IsMaster(): // the master decides whether they are lost
		if q.hasArchive() {
			q.addEviction(from, e.To, false)
		}
	case q.isCertainlyLost(v, e.To, mayHaveMore):
		q.addEviction(from, e.To, true)
		q.reportLoss(from, e.To)
	default:
		q.addEviction(from, e.To, false)
		q.s.env.Log.Warn("messages have left the log, and may not be in the archive; they are reported as lost when neither it nor a slave has them",
			"topic", q.name, "queueID", q.id, "queueOffset", from, "messages", e.To-from)
		return e.To
	}
	if e.Purged {
		return e.From
	}
	return from
}

// isCertainlyLost reports whether a master can tell at once that evicted messages before an offset have no copy: no
// replica can have them, and the archive is known to lack them. mayHaveMore says that a copy may have written a
// segment which v lacks. In any other case, repair decides later.
func (q *queue) isCertainlyLost(v *view, to message.QueueOffset, mayHaveMore bool) bool {
	if q.s.env.HasReplicas() {
		return false
	}
	if !q.hasArchive() {
		return true
	}
	return !mayHaveMore && q.isExactUpTo(v, to)
}

// isExactUpTo reports whether a view shows all that the archive has before an offset. What it lacks
// there is then certain to have no copy. An older or a partial view would report a loss that is none.
func (q *queue) isExactUpTo(v *view, to message.QueueOffset) bool {
	isCompared := v != nil && !v.diverged && v.viewEpoch == q.s.viewEpoch.Load()
	return isCompared && q.generation.ID != "" && v.absent == nil && v.suspectFrom >= to
}

func (q *queue) reportLoss(from, to message.QueueOffset) {
	q.s.losses.Add(int64(to - from))
	q.s.env.Log.Error("messages have left the log before they were known to be in the archive", "topic", q.name, "queueID", q.id, "queueOffset", from, "messages", to-from)
}
