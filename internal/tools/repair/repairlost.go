package repair

import (
	"cmp"
	"context"
	"slices"
	"sort"
	"strings"

	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// losses finds the queue offsets whose messages are lost, and fills them as
// Options.Lost says. An old unit that points into a corrupt range gives position
// and size of such a message.
type losses struct {
	*repairer
	d         *derivation // nil in placeBatches
	places    []lostPlace
	described int // lost messages whose remains were read
}

// lostPlace is a lost message that gets a record in the log.
type lostPlace struct {
	derive.Unit
	q        *queueState
	reported bool // its event was sent
	loose    bool // its position is not known; Physical is free room
}

// maxDetails bounds the lost messages whose remains are read for keys, and other
// work that is done for each of many faults.
const maxDetails = 10_000

// fillLost runs when all records of the new log are in their queues.
func (r *repairer) fillLost(ctx context.Context, d *derivation) error {
	l := &losses{repairer: r, d: d, places: slices.Clone(r.batches)}
	queues := d.sorted()
	for _, q := range queues {
		for _, g := range q.gaps {
			if err := ctx.Err(); err != nil {
				return err
			}
			l.between(q, g.From, g.To)
		}
	}
	for _, q := range queues {
		if q.end >= 0 && q.kind == consumequeue.Simple {
			l.before(q)
			l.behind(q, q.end)
		}
	}
	if err := d.carryExpired(ctx, l.behind); err != nil {
		return err
	}
	return l.write(ctx)
}

// interpreted reports whether brokers act on the messages of a topic rather
// than deliver them: an empty one there would do harm.
func interpreted(topic string) bool {
	return topic == message.ScheduleTopic || topic == message.HalfTopic || topic == message.OpHalfTopic || strings.HasPrefix(topic, message.SystemPrefix)
}

// between handles the missing offsets [from, to) between two records of a queue.
func (l *losses) between(q *queueState, from, to message.QueueOffset) {
	lo, hi := message.PhysicalOffset(0), l.d.end // the messages lay between these
	if u := q.unitAt(from - 1); u.Valid() {
		lo = u.End()
	}
	if u := q.unitAt(to); u.Valid() {
		hi = u.Physical
	}
	for slot := from; slot < to && q.kind == consumequeue.Simple; slot++ {
		if u := q.old.at(slot); l.isLost(u) && lo <= u.Physical && u.End() <= hi {
			l.unknown(q, from, slot, lo, u.Physical)
			l.known(q, u, false, "gap")
			from, lo = slot+1, u.End()
		}
	}
	l.unknown(q, from, to, lo, hi)
}

// before handles the messages that were lost in front of a queue's first record.
func (l *losses) before(q *queueState) {
	first := q.first
	for l.isLost(q.old.at(first - 1)) {
		first--
	}
	if first > 0 && l.log.Min() == 0 && len(l.ranges) > 0 {
		l.note(Event{Type: "lost", CommitLogOffset: -1, Became: "nothing", EventMessage: q.message(0, first)})
	}
	for slot := first; slot < q.first; slot++ {
		l.known(q, q.old.at(slot), false, "nothing")
	}
}

// behind handles the messages that were lost behind a queue's last record. The
// last of them always gets a placeholder, so that their offsets are not reused.
func (l *losses) behind(q *queueState, from message.QueueOffset) {
	to := q.old.skip(from, l.isLost)
	otherwise := "gap"
	if interpreted(q.Topic) {
		otherwise = "nothing" // these offsets will be reused
	}
	for slot := from; slot < to; slot++ {
		l.known(q, q.old.at(slot), slot == to-1, otherwise)
	}
	l.d.noteBehind(q, to)
}

// known handles a lost message that has an old unit. With always it gets a
// placeholder in either mode. otherwise is what its offset becomes without one.
func (l *losses) known(q *queueState, u derive.Unit, always bool, otherwise string) {
	p := lostPlace{Unit: u, q: q}
	if l.lost == LostGap && !always || interpreted(q.Topic) {
		l.report(&p, otherwise)
	}
	if !p.reported || q.Topic == message.HalfTopic { // a commit record points at the half message
		l.places = append(l.places, p)
	}
}

// unknown handles missing offsets [from, to) without old units. Their messages
// lay between the positions lo and hi.
func (l *losses) unknown(q *queueState, from, to message.QueueOffset, lo, hi message.PhysicalOffset) {
	placeable := l.lost == LostPlaceholder && !interpreted(q.Topic) && q.kind == consumequeue.Simple
	if from < to && !(placeable && l.findRoom(q, from, to, lo, hi)) {
		l.note(Event{Type: "lost", CommitLogOffset: -1, Became: q.withoutRecord(from), EventMessage: q.message(from, to-from)})
	}
}

// withoutRecord returns what a queue offset becomes that gets no placeholder.
func (q *queueState) withoutRecord(off message.QueueOffset) string {
	if q.first >= 0 && q.first < off && off < q.end {
		return "gap"
	}
	return "nothing"
}

// findRoom reserves room for the placeholders of the offsets [from, to) in the
// corrupt ranges between lo and hi. It places all of them or none.
func (l *losses) findRoom(q *queueState, from, to message.QueueOffset, lo, hi message.PhysicalOffset) bool {
	const most = 1000 // placeholders in one place; more are a gap
	u := derive.Unit{Base: from, Count: 1}
	if u.Size = int32(len(placeholder(q.queueName, u, maxFiller))); u.Size == 0 || to-from > most {
		return false
	}
	var found []lostPlace
	for i := l.rangeFrom(lo); i < len(l.ranges) && l.ranges[i].From < int64(hi); i++ {
		d := &l.ranges[i]
		u.Physical = max(lo, message.PhysicalOffset(max(d.From, d.loose)))
		for u.Base < to && u.End()+minFiller <= min(hi, message.PhysicalOffset(d.To)) {
			found = append(found, lostPlace{Unit: u, q: q, loose: true})
			u.Base, u.Physical = u.Next(), u.End()
		}
		if d.loose = int64(u.Physical); u.Base == to {
			l.places = append(l.places, found...)
			return true
		}
	}
	return false
}

// placeBatches writes placeholders for the lost units of batch queues. It runs
// before the queues are made, because a batch queue takes no unit in its middle.
func (r *repairer) placeBatches(ctx context.Context, firstRound bool) error {
	l := &losses{repairer: r}
	reported := map[message.PhysicalOffset]bool{}
	for _, p := range r.batches {
		reported[p.Physical] = true
	}
	for _, n := range r.oldNames {
		if n.kind != consumequeue.Batch || ctx.Err() != nil {
			continue
		}
		q := &queueState{queueName: n, old: r.old[n], first: -1, end: -1}
		var first, last derive.Unit // of those behind the end of the log
		for slot := q.old.firstSlot(); q.old.at(slot).Valid(); slot++ {
			if u := q.old.at(slot); int64(u.Physical) >= r.end {
				first, last = cmp.Or(first, u), u
			} else if r.isLost(u) {
				l.places = append(l.places, lostPlace{Unit: u, q: q, reported: reported[u.Physical]})
			}
		}
		if first.Valid() && firstRound {
			r.note(Event{Type: "behind", CommitLogOffset: r.end, EventMessage: n.message(first.Base, last.Next()-first.Base)})
		}
	}
	r.batches = l.places
	return cmp.Or(ctx.Err(), l.write(ctx))
}

// report sends the event for a lost message, once.
func (l *losses) report(p *lostPlace, became string) {
	if p.reported {
		return
	}
	if p.reported = true; became == "placeholder" {
		l.sum.Placeholders++
	}
	e := Event{Type: "lost", CommitLogOffset: -1, Became: became, EventMessage: p.q.message(p.Base, 0)}
	if p.Count > 1 {
		e.Count = int64(p.Count)
	}
	if !p.loose {
		e.CommitLogOffset, e.StoreSize = int64(p.Physical), p.Size
	}
	if !p.loose && l.described < maxDetails {
		l.described++
		f := l.fileOf(e.CommitLogOffset)
		e.File, e.Offset, e.Quarantine = f.name, e.CommitLogOffset-f.start, f.kept
		if m := l.remains(e.CommitLogOffset); m != nil {
			e.Keys, e.MsgID = m.Keys, m.MsgID
		}
	}
	l.note(e)
}

// write writes the records of l.places into the corrupt ranges, with fillers
// between them, and puts their units.
func (l *losses) write(ctx context.Context) error {
	slices.SortStableFunc(l.places, func(a, b lostPlace) int { return cmp.Compare(a.Physical, b.Physical) })
	for rest := l.places; len(rest) > 0; {
		d := l.ranges[l.rangeFrom(rest[0].Physical)]
		n := sort.Search(len(rest), func(i int) bool { return int64(rest[i].Physical) >= d.To })
		f := l.fileOf(d.From)
		err := l.out.write(f.rel, l.fileSize, func(out vfs.File) error {
			if err := clearRange(ctx, out, d.From-f.start, d.To-f.start); err != nil {
				return err
			}
			return l.writeRange(out, f.start, d, rest[:n])
		})
		if err != nil {
			return err
		}
		if l.d != nil { // it has not seen these records, and the smallest have no CRC
			l.d.withoutCRC = max(l.d.withoutCRC, message.PhysicalOffset(d.To))
		}
		rest = rest[n:]
	}
	return nil
}

// writeRange fills one zeroed range of the file that begins at start.
func (l *losses) writeRange(out vfs.File, start int64, d damagedRange, places []lostPlace) error {
	pos, limit := d.From, d.To
	endsFile := d.To == start+l.fileSize
	if endsFile {
		limit -= message.BlankSize
	}
	for i := range places {
		p, at, next := &places[i], int64(places[i].Physical), limit
		if i+1 < len(places) {
			next = min(limit, int64(places[i+1].Physical))
		}
		room := min(int64(p.Size), next-at)
		if next-at-room < minFiller && (!endsFile || next < limit) {
			room = next - at // no filler would fit behind it
		}
		if at != pos && at < pos+minFiller {
			room = 0 // no filler would fit in front of it
		}
		p.StoreTime = d.time
		size, err := l.writeOne(out, start, p, room)
		if err != nil {
			return err
		}
		if size == 0 {
			l.report(p, p.q.withoutRecord(p.Base))
			continue
		}
		l.report(p, "placeholder")
		if l.d != nil && p.Physical > l.d.last.Physical {
			l.d.last = p.Unit
		}
		if err := l.cover(out, pos, at, d.time); err != nil {
			return err
		}
		pos = at + size
	}
	return l.cover(out, pos, d.To, d.time)
}

// writeOne writes the record of one lost message and returns its size, or 0 if it
// needs more than room bytes or its queue rejects it.
func (l *losses) writeOne(out vfs.File, start int64, p *lostPlace, room int64) (int64, error) {
	at := int64(p.Physical)
	if p.q.Topic == message.HalfTopic { // it becomes a filler of that topic, without a unit
		if room < minFiller+int64(len(message.HalfTopic)) || room > maxFiller {
			return 0, nil
		}
		return room, writeFillers(out, start, at, at+room, p.StoreTime, message.HalfTopic)
	}
	rec := placeholder(p.q.queueName, p.Unit, room)
	if rec == nil {
		return 0, nil
	}
	if u := p.Unit; p.q.kind == consumequeue.Simple { // the replay makes the units of batch queues
		u.Size, u.Tags = int32(len(rec)), 0
		if err := derive.Ensure(p.q.queue, u, l.form.Ext); derive.Misplaced(err) {
			return 0, nil
		} else if err != nil {
			return 0, err
		}
		p.q.end, l.d.lastQueued = max(p.q.end, u.Next()), max(l.d.lastQueued, u.Physical)
	}
	_, err := out.WriteAt(rec, at-start)
	return int64(len(rec)), err
}
