package conflict

import (
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// propRetryTopic names the topic of a message that a pull consumer has sent back.
const propRetryTopic = "RETRY_TOPIC"

// An Asker is the consumer of a pull or a pop.
type Asker struct {
	// Name is equal for askers that want the same.
	Name string
	// Filter has its subscription to Topic; nil passes every message.
	Topic  string
	Filter store.Filter
	// Member is set in their place for a pull of the group's retry topic, which has the retries of all
	// topics. It returns the asker's subscription to a topic, or nil.
	Member func(topic string) *membership.Subscription
	// Peeks says that it takes nothing, so its reads leave no trace.
	Peeks bool
}

// A Source says what kind of messages a read meets.
type Source int8

// The sources.
const (
	Fresh   Source = iota
	Retries        // copies in a retry topic, which some version has wanted before
	Offered        // a popped message that is redelivered in place
)

// A Read is one read of a queue. It is the store.Filter and the store.Room of that read, and End
// then corrects the result.
//
// A filter cannot end a read. So a Read lets the message that has to wait pass as if it matched, has no
// room for another one, and takes it out of the result afterwards.
type Read struct {
	referee *Referee
	queue   metadata.GroupQueue
	source  Source
	asker   *Asker
	room    store.Room

	now, graceEnd time.Time
	policy        metadata.ConflictPolicy
	// from is where the read begins; committed and end are the consumer offset and the queue's end then.
	from, committed, end message.QueueOffset
	// traceless is set for a read that does not move the group: a peek, or a pull before the consumer
	// offset, such as the last long poll of a member that has lost the queue.
	traceless bool

	topics   map[string]*wishes
	progress progress
	dead     []message.PhysicalOffset // see queueState
	dropped  bool                     // a message was skipped that no version wants
	skips    skips
	stop     *stop
	// overdue are the messages that have to become dead letters. The read ends before the first of them.
	overdue []overdue
}

// wishes are the versions of one topic with their filters.
type wishes struct {
	others    []wish
	unknown   bool
	doubtedTo message.PhysicalOffset
}

// isIncomplete reports whether there may be other versions than the known ones.
func (w *wishes) isIncomplete() bool { return w.unknown || w.doubtedTo > 0 }

type wish struct {
	membership.Version
	filter store.Filter
}

// A stop is the message before which a read ends.
type stop struct {
	at         message.PhysicalOffset
	began, due time.Time
	wanted     bool
}

// skips are the wanted messages that one read has skipped.
type skips struct {
	any      bool // also if all were counted before
	overdue  bool // one has had its wait, so the following messages wait less; see beganFor
	count    int64
	first    message.QueueOffset
	wantedBy string
}

// Begin starts a read of a queue at an offset. room is asked as in store.GetOptions.
func (r *Referee) Begin(q metadata.GroupQueue, from message.QueueOffset, source Source, asker *Asker, room store.Room) *Read {
	rd := &Read{referee: r, queue: q, source: source, asker: asker, room: room, now: time.Now(), policy: r.env.Policy(q.Group), from: from, end: r.env.End(q)}
	rd.progress, rd.graceEnd = r.load(q, rd.now)
	rd.dead = r.deadIn(q)
	rd.committed, rd.traceless = r.env.Committed(q), asker.Peeks
	if source != Offered && from < rd.committed {
		rd.traceless, rd.progress = true, progress{}
	}
	return rd
}

func (rd *Read) wishesOf(topic string) *wishes {
	if w := rd.topics[topic]; w != nil {
		return w
	}
	versions := rd.referee.env.Versions(rd.queue.Group, topic)
	w := &wishes{unknown: versions.Unknown, doubtedTo: versions.DoubtedTo}
	for _, v := range versions.All {
		if filter, err := rd.referee.env.Filter(topic, v.Subscription); err == nil { // its members get the error, and no message
			w.others = append(w.others, wish{v, filter})
		}
	}
	if rd.topics == nil {
		rd.topics = make(map[string]*wishes, 1)
	}
	rd.topics[topic] = w
	return w
}

// Fits implements store.Room.
func (rd *Read) Fits(bytes int) bool { return rd.stop == nil && rd.room.Fits(bytes) }

// MatchUnit implements store.Filter.
func (rd *Read) MatchUnit(tags message.TagsCode) bool {
	mayMatch := func(f store.Filter) bool { return f == nil || f.MatchUnit(tags) }
	if rd.source != Fresh || mayMatch(rd.asker.Filter) || rd.now.Before(rd.graceEnd) {
		return true
	}
	if w := rd.wishesOf(rd.asker.Topic); w.isIncomplete() || slices.ContainsFunc(w.others, func(o wish) bool { return mayMatch(o.filter) }) {
		return true
	}
	rd.dropped = true
	return false
}

func matches(f store.Filter, v *message.View) bool { return f == nil || f.MatchRecord(v) }

// MatchRecord implements store.Filter.
func (rd *Read) MatchRecord(v *message.View) bool {
	topic, own := rd.isOwn(v)
	switch {
	case own:
		return true
	case !rd.policy.Waits(): // the group was changed during a long poll
		return rd.source != Fresh
	}
	stored := rd.timeOf(v.StoreTimestamp)
	w, began := rd.wishesOf(topic), rd.beganFor(v, stored)
	by, due := w.wantedUntil(v, stored, rd.policy.Absence(), began.Add(rd.policy.Wait))
	if slices.Contains(rd.dead, v.PhysicalOffset) {
		rd.pass(began)
		return false
	}
	if rd.now.Before(rd.graceEnd) || rd.now.Before(due) {
		rd.stop = &stop{at: v.PhysicalOffset, began: began, due: later(due, rd.graceEnd), wanted: by != nil}
		return true
	}
	switch wanting := w.stillWanting(v, rd.policy); {
	case wanting != nil && rd.traceless:
		rd.pass(began)
	case wanting != nil:
		rd.noteOverdue(v, topic, began, wanting)
		return true
	case rd.source != Fresh && !rd.policy.IsStrict: // a delivery loses nothing, and RocketMQ filters no retry
		return true
	case by != nil:
		rd.skip(v, began, by.Data().SubString)
	case w.unknown || rd.source == Fresh && v.PhysicalOffset < w.doubtedTo || rd.source != Fresh && len(w.others) > 0:
		rd.skip(v, began, "unknown")
	case rd.source != Fresh: // nothing is known about its topic, and a delivery loses nothing
		return true
	default:
		rd.dropped = true
		// Nothing has waited for a message that was wanted only when it was sent. So it is counted, but
		// the following ones keep their whole wait.
		if by, _ := w.wantedUntil(v, rd.sentAt(v), rd.policy.Absence(), rd.now); by != nil {
			rd.count(v, by.Data().SubString)
		}
	}
	return false
}

// maxAge, in ms, keeps the age of a record with a corrupt time within a time.Duration.
const maxAge = 1 << 42

// timeOf returns the moment of a record's time, but none after the read's.
func (rd *Read) timeOf(ms int64) time.Time {
	return rd.now.Add(-time.Duration(min(max(rd.referee.env.Now()-ms, 0), maxAge)) * time.Millisecond)
}

// sentAt returns when a message was sent. A timer or a transaction enters its queue only later.
func (rd *Read) sentAt(v *message.View) time.Time {
	if v.BornTimestamp > 0 {
		return rd.timeOf(min(v.BornTimestamp, v.StoreTimestamp))
	}
	return rd.timeOf(v.StoreTimestamp)
}

// isOwn returns the topic of a message, and whether the asker wants it.
func (rd *Read) isOwn(v *message.View) (topic string, own bool) {
	if rd.asker.Member == nil {
		return rd.asker.Topic, matches(rd.asker.Filter, v)
	}
	origin, ok := v.GetProp(propRetryTopic)
	if !ok {
		return "", true
	}
	topic = string(origin)
	sub := rd.asker.Member(topic)
	if sub == nil {
		return topic, false
	}
	filter, err := rd.referee.env.Filter(topic, sub)
	return topic, err != nil || matches(filter, v)
}

// wantedUntil returns a version that wanted a message at a moment, or nil, and until when the
// message waits: while such a version counts, but at most until limit.
func (w *wishes) wantedUntil(v *message.View, at time.Time, absence time.Duration, limit time.Time) (by *membership.Subscription, until time.Time) {
	if w.unknown {
		until = limit
	}
	for _, o := range w.others {
		ends := o.Left.Add(absence)
		present := o.Left.IsZero()
		if v.PhysicalOffset >= o.LogEnd && !ends.After(at) || !matches(o.filter, v) {
			continue
		}
		if present || ends.After(limit) {
			ends = limit
		}
		by, until = o.Subscription, later(until, ends)
	}
	return by, until
}

// stillWanting returns a version for whose sake a message must not be skipped, or nil.
func (w *wishes) stillWanting(v *message.View, policy metadata.ConflictPolicy) *membership.Version {
	for i := range w.others {
		if o := &w.others[i]; o.IsWanted(policy) && matches(o.filter, v) {
			return &o.Version
		}
	}
	return nil
}

// beganFor returns when the wait for a message began. After a skip, the following messages have
// waited since they were stored, or as long as the skipped one. Otherwise each would stop the queue
// for the whole time again, and the asker's own messages would fall behind for ever.
func (rd *Read) beganFor(v *message.View, stored time.Time) time.Time {
	switch p := &rd.progress; {
	case p.waits && p.at == v.PhysicalOffset:
		return p.began
	case p.skipper == rd.asker.Name && p.skipper != "":
		return later(p.began, stored)
	}
	return rd.now
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// pass notes that the read goes past a message whose wait is over.
func (rd *Read) pass(began time.Time) {
	if len(rd.overdue) > 0 { // the read ends before it
		return
	}
	rd.skips.any, rd.skips.overdue, rd.progress.began, rd.progress.skipper = true, true, began, rd.asker.Name
}

func (rd *Read) skip(v *message.View, began time.Time, wantedBy string) {
	rd.pass(began)
	rd.count(v, wantedBy)
}

func (rd *Read) count(v *message.View, wantedBy string) {
	if len(rd.overdue) > 0 {
		return
	}
	p, s := &rd.progress, &rd.skips
	s.any = true
	if rd.source != Offered && v.PhysicalOffset < p.countedTo {
		return
	}
	if s.count == 0 {
		s.first, s.wantedBy = v.QueueOffset, wantedBy
	}
	s.count += int64(max(v.BatchNum(), 1))
	p.countedTo = max(p.countedTo, v.PhysicalOffset+message.PhysicalOffset(v.Size))
}

// HasSkipped reports whether a read from an offset may have passed a message that it does not return.
func HasSkipped(from message.QueueOffset, got *store.GetResult) bool {
	return int(got.NextOffset-from) > len(got.Records)
}

// An Outcome says what End has done to a result.
type Outcome struct {
	// Removed is the size of the records that were taken off its end.
	Removed int
	// Waits says that the message at its NextOffset waits for another member.
	Waits bool
	// IsNews says that the other members' long polls may not know of that message yet.
	IsNews bool
}

// End ends got before the message that has to wait, and reports the skips.
func (rd *Read) End(got *store.GetResult) (out Outcome) {
	if got.Status != store.Found && got.Status != store.NoMatchedMessage && got.Status != store.MessageWasRemoving {
		return out
	}
	next := got.NextOffset
	if len(rd.overdue) > 0 {
		first := &rd.overdue[0]
		rd.stop = &stop{at: first.at, began: first.began, due: rd.now.Add(moveInterval), wanted: true}
		next, out.Waits = offsetOf(got, first.at), true
	} else if rd.stop != nil && len(got.Records) > 0 {
		next, out.Waits = got.Records[len(got.Records)-1].QueueOffset, true
	}
	// A message that has arrived during the read may be for a version that has arrived too.
	if rd.dropped && next > rd.end && rd.end >= rd.from {
		next, out.Waits = rd.end, false
	}
	// Nobody would count what this read has skipped from the consumer offset on.
	if rd.traceless && rd.skips.any && rd.from < rd.committed && next > rd.committed {
		next, out.Waits = rd.committed, false
	}
	for n := len(got.Records); n > 0 && next < got.NextOffset && got.Records[n-1].QueueOffset >= next; n-- {
		out.Removed += len(got.Records[n-1].Bytes)
		got.Records = got.Records[:n-1]
	}
	got.NextOffset = max(next, rd.from) // an inner batch may begin before the offset that was asked for
	switch {
	case len(got.Records) > 0:
	case out.Waits && got.NextOffset == rd.from:
		got.Status = store.OffsetFoundNull
	case out.Removed > 0:
		got.Status = store.NoMatchedMessage
	}
	if !rd.traceless {
		out.IsNews = rd.record(got, out.Waits)
	}
	if out.Waits && len(got.Records) == 0 && len(rd.overdue) > 0 {
		rd.referee.move(rd.queue, rd.overdue)
	}
	return out
}

// record saves the progress of the queue, and reports whether it stands before another message now.
// A wait begins only with a read that delivers nothing: the messages of an ordered pop block the queue
// for all members.
func (rd *Read) record(got *store.GetResult, stopped bool) (isNews bool) {
	p := &rd.progress
	waited := p.waits
	base.ReachedIf(stopped && rd.stop.wanted, "read-waits-for-another-member")
	isNews = stopped && (!p.waits || p.at != rd.stop.at)
	var due time.Time
	switch {
	case stopped && len(got.Records) == 0:
		p.waits, p.offset, p.offer, p.seen = true, got.NextOffset, rd.source == Offered, rd.now
		p.at, p.began, p.wanted, due = rd.stop.at, rd.stop.began, rd.stop.wanted, rd.stop.due
	case rd.skips.any || p.waits && rd.from <= p.offset && p.offset < got.NextOffset:
		p.waits = false
	default:
		return isNews
	}
	if !rd.skips.overdue && waited && !p.waits { // a member that wants the message has got it
		p.skipper = ""
	}
	if rd.skips.overdue || rd.skips.any && p.skipper == "" {
		p.seen = rd.now
	}
	rd.referee.save(rd.queue, *p, due)
	rd.referee.reportWait(rd.queue, p, rd.now, due)
	if rd.skips.count > 0 {
		rd.referee.report(rd.queue, &rd.skips)
	}
	return isNews
}

// AnyVersion returns the filter for the messages that a group still has to get of a topic; nil passes
// all. It reports false if the group does not wait, or has no version to consider
// besides the one that its members share.
func (r *Referee) AnyVersion(group, topic string) (_ store.Filter, byTag, ok bool) {
	policy := r.env.Policy(group)
	if !policy.Waits() {
		return nil, false, false
	}
	rd := Read{referee: r, queue: metadata.GroupQueue{Group: group}}
	w := rd.wishesOf(topic)
	var all anyOf
	byTag = true
	for _, o := range w.others {
		if o.Counts(policy.Absence()) {
			all, byTag = append(all, o.filter), byTag && o.IsTag()
		}
	}
	if !policy.IsStrict && len(all) < 2 {
		return nil, false, false
	}
	if w.isIncomplete() || slices.ContainsFunc(all, func(f store.Filter) bool { return f == nil }) {
		return nil, false, true
	}
	return all, byTag, len(all) > 0
}

// anyOf passes what one of its filters passes.
type anyOf []store.Filter

func (all anyOf) MatchUnit(tags message.TagsCode) bool {
	return slices.ContainsFunc(all, func(f store.Filter) bool { return f.MatchUnit(tags) })
}

func (all anyOf) MatchRecord(v *message.View) bool {
	return slices.ContainsFunc(all, func(f store.Filter) bool { return f.MatchRecord(v) })
}
