package dispatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/message"
)

// ReplayOptions say how Replay reads the log.
type ReplayOptions struct {
	PassDamage bool   // continue at the next valid record
	Notes      *Notes // may be nil
	Progress   func(done, total int64)
}

// Replay compares the records in [from, to) with queues and index, and writes what
// they lack. It returns the position reached and the number of records.
func Replay(ctx context.Context, env Env, from, to message.PhysicalOffset, opts ReplayOptions) (Position, int64, error) {
	r := replay{&env, make(map[string]bool)}
	p := &replayPass{ReplayOptions: opts, replay: r, begin: from, next: from, end: to}
	w := &p.w
	*w = writer{Env: &env, placer: r, table: newTable(&env), at: Position{To: from, Last: -1}, indexedTo: -1}
	w.index = w.indexNow
	if env.Index != nil {
		_, w.indexedTo = env.Index.Last()
	}
	if err := p.run(ctx); err != nil {
		return w.at, p.records, err
	}
	for _, q := range w.table.all() {
		if err := r.settle(q, -1); err != nil {
			return w.at, p.records, fmt.Errorf("replay up to %d: %w", to, err)
		}
	}
	w.at.To = to
	return w.at, p.records, nil
}

// A replayPass takes the records of one Replay from the notes or from the log, and writes them.
type replayPass struct {
	ReplayOptions
	replay           replay
	w                writer
	begin, next, end message.PhysicalOffset
	records          int64
	failed           error // of a queue, not of the log
}

func (p *replayPass) run(ctx context.Context) error {
	if p.Notes == nil {
		return p.readUpTo(ctx, p.end)
	}
	for _, piece := range p.Notes.pieces {
		from, to := piece.span()
		if to <= p.next || to > p.end {
			continue
		}
		if err := cmp.Or(ctx.Err(), p.readUpTo(ctx, from)); err != nil {
			return err
		}
		if p.w.collectNoted(piece, p.next, p.writeIfFull) != nil || p.write() != nil {
			return p.failed
		}
		p.next = to
		p.tell(0, 0)
	}
	return p.readUpTo(ctx, p.end)
}

// readUpTo replays the records before to from the log.
func (p *replayPass) readUpTo(ctx context.Context, to message.PhysicalOffset) error {
	log := p.w.Log
	for p.next < to {
		end, err := log.ScanAhead(ctx, p.next, to, commitlog.ScanOptions{Progress: p.tell}, func(v *message.View) error {
			p.replay.noteDeadLetter(v)
			p.w.collect(v)
			return p.writeIfFull()
		})
		switch {
		case p.failed != nil || p.write() != nil:
			return p.failed
		case err == nil:
			p.next = to
		case p.PassDamage && errors.Is(err, base.ErrCorrupt):
			if p.next, err = log.NextRecord(end, to); err != nil {
				return fmt.Errorf("replay after the corruption at %d: %w", end, err)
			}
		default:
			return fmt.Errorf("replay from %d, at %d: %w", p.begin, end, err)
		}
	}
	return nil
}

// tell reports the progress when so many bytes from p.next on have been read.
func (p *replayPass) tell(read, _ int64) {
	if p.Progress != nil {
		p.Progress(int64(p.next-p.begin)+read, int64(p.end-p.begin))
	}
}

func (p *replayPass) writeIfFull() error {
	if len(p.w.read.Items) < maxRun {
		return nil
	}
	return p.write()
}

func (p *replayPass) write() error {
	p.records += int64(len(p.w.read.Items))
	if _, err := p.w.write(p.w.read); err != nil {
		p.failed = fmt.Errorf("replay from %d, at %d: %w", p.begin, p.w.at.To, err)
	}
	p.w.read.Reset()
	return p.failed
}

// replay places the units of old records, whose slots may hold anything.
type replay struct {
	*Env
	withDeadLetter map[string]bool // the light queues that a replayed dead letter names
}

func (r replay) place(q *Queue, u *derive.Unit, light bool) error {
	if err := r.settle(q, u.Base); err != nil {
		return err
	}
	// RocketMQ 5.4.0 can put units of light queues into lower slots than the offsets
	// that the records name (a PREPARED record uses up offsets, a queue named twice
	// two). Such a queue is in order, and another unit would show the message twice.
	if light && q.units.MaxPhysical() >= u.End() {
		return r.replaceDeadLetter(q.units, *u)
	}
	if q.ahead == nil {
		q.ahead = new(unitsAhead)
	}
	beginsAgain := light && u.Base == 0 && q.units.Max() > 0 && r.mayBeginAgain(q.Topic)
	if beginsAgain {
		if err := q.units.TruncateTo(0); err != nil {
			return err
		}
	}
	if q.ahead.holds(q.units, u.Base, u.Simple()) {
		return nil // the usual case: the unit survived the crash
	}
	q.ahead.drop() // what follows may change the queue
	// A new record whose offset is not the next one may be corrupted, or may begin the queue again.
	// Writing it at once could overwrite valid units, so it waits for the queue's next record.
	end := q.units.Max()
	isPlain := !light && q.units.Kind() == consumequeue.Simple
	isOutOfTurn := end > 0 && u.Base != end && q.units.MaxPhysical() < u.End()
	if isPlain && isOutOfTurn {
		q.held = new(*u)
		return nil
	}
	return r.put(q.units, *u)
}

// mayBeginAgain reports whether a second record with the offset 0 means that a Java broker or the
// leader has removed a light queue. RocketMQ 4.9.4 counts from 0 after every start and removes nothing.
func (r replay) mayBeginAgain(queue string) bool {
	_, _, lite := message.ParseLiteQueue(queue)
	return lite || (message.IsLight(queue) && r.Following())
}

// replaceDeadLetter gives u its slot if an earlier dead letter has taken it. RocketMQ 5.5.1 appends
// the dead letter of a lite topic's first message to that queue, and then drops the next unit.
func (r replay) replaceDeadLetter(q *consumequeue.Queue, u derive.Unit) error {
	if !r.withDeadLetter[q.Topic()] {
		return nil
	}
	p, err := q.PlaceAt(u.Base)
	if err != nil || !p.Valid() || p.Physical >= u.Physical {
		return nil
	}
	v, _, err := r.Log.ReadRecord(p.Physical, nil, message.CheckOptions{})
	if err != nil || !isDeadLetter(v.Topic()) {
		return nil
	}
	return derive.Ensure(q, u, false)
}

func isDeadLetter(topic string) bool { return strings.HasPrefix(topic, message.DLQPrefix) }

// noteDeadLetter fills r.withDeadLetter.
func (r replay) noteDeadLetter(v *message.View) {
	if r.LightQueues && isDeadLetter(borrow(v.TopicBytes())) {
		queues, _ := v.LightQueues() // lists that do not match name no queue
		for _, l := range queues {
			r.withDeadLetter[l.Name] = true
		}
	}
}

// put writes a unit into the slot that its record states.
func (r replay) put(q *consumequeue.Queue, u derive.Unit) error {
	if ours, err := r.settleRestart(q, u); err != nil || !ours {
		return err
	}
	return derive.Ensure(q, u, r.QueueExt)
}

// settle places the held record of a queue, if any. next is the offset that the
// following record of the queue states, or -1 if there is none.
func (r replay) settle(q *Queue, next message.QueueOffset) error {
	if q.held == nil {
		return nil
	}
	u := *q.held
	q.held = nil
	return r.reportMisplaced(q, &u, r.putHeld(q, u, next))
}

// putHeld is put for a record whose offset is not the queue's next one. No checksum
// covers offsets, so the following record decides which one is corrupt.
func (r replay) putHeld(q *Queue, u derive.Unit, next message.QueueOffset) error {
	end := q.units.Max()
	if next == end+message.QueueOffset(u.Count) { // its neighbours leave just its place
		return base.Corruptf(derive.QueueDir, int64(end)*consumequeue.UnitSize, "it lies between the offsets %d and %d", end-1, next)
	}
	if u.Base == 0 && next <= u.Next() { // the queue began again; its former slot 0 may have expired
		if err := q.units.TruncateTo(0); err != nil {
			return err
		}
	}
	fits := u.Base > end && u.Base-end <= consumequeue.DefaultMaxGap
	// If two records agree with each other, and not with the only one before them, that one is corrupt.
	// Keeping its unit would keep all later messages out of the queue.
	agreesWithNext := u.Base > 0 && next == u.Next()
	hasOneUnit := q.units.Min() == end-1
	if agreesWithNext && !fits && hasOneUnit {
		if p, err := q.units.PlaceAt(end - 1); err == nil {
			if err := q.units.TruncateTo(0); err != nil {
				return err
			}
			why := base.Corruptf(derive.QueueDir, int64(end-1)*consumequeue.UnitSize, "the next records have the offsets %d and %d", u.Base, next)
			_ = r.reportMisplaced(q, &derive.Unit{Physical: p.Physical, Base: end - 1}, why) // nil for corruption
		}
	}
	return r.put(q.units, u)
}

// settleRestart handles a queue whose offsets began again at 0: a Java broker
// deletes a topic's queues and keeps its records in the log, and recovery may
// replay those. It reports whether the record belongs to the queue as it is now.
func (r replay) settleRestart(q *consumequeue.Queue, u derive.Unit) (bool, error) {
	if q.Kind() != consumequeue.Simple || q.Max() == 0 {
		return true, nil
	}
	beyond := q.MaxPhysical() >= u.End() // the queue has later records than this one
	if u.Base >= q.Max() {
		return !beyond, nil
	}
	p, err := q.PlaceAt(u.Base)
	if err != nil || !p.Valid() || p.Physical == u.Physical {
		return true, nil // missing, expired, unreadable or right: Ensure decides
	}
	h, err := r.Log.ReadHeader(p.Physical)
	if err != nil || h.QueueOffset != u.Base || h.QueueID != q.ID() {
		return true, nil // what is in the slot does not belong there
	}
	if beyond {
		return false, nil
	}
	if u.Base != 0 {
		// Offsets only ever begin again at 0. No checksum covers this field:
		// the record's own is corrupt, and the other one keeps its place.
		return false, base.Corruptf(derive.QueueDir, int64(u.Base)*consumequeue.UnitSize, "the records at %d and %d both have offset %d of %s/%d", p.Physical, u.Physical, u.Base, q.Topic(), q.ID())
	}
	// Records with this offset and later positions: from here on the queue is
	// the new one.
	return true, q.TruncateTo(u.Base)
}

// unitsAhead buffers units of a simple queue, so that replay does not need one
// read per record to compare them with the log.
type unitsAhead struct {
	from  message.QueueOffset
	units []consumequeue.Unit
}

// The read-ahead doubles within these bounds while a queue is read in order, so
// short queues cost little memory.
const (
	minUnitsAhead = 16
	maxUnitsAhead = 512
)

// holds reports whether the queue has u at off.
func (a *unitsAhead) holds(q *consumequeue.Queue, off message.QueueOffset, u consumequeue.Unit) bool {
	end := a.from + message.QueueOffset(len(a.units))
	if off < a.from || off >= end {
		if q.Kind() != consumequeue.Simple || off < q.Min() || off >= q.Max() {
			return false
		}
		n := minUnitsAhead
		if off == end {
			n = min(max(2*len(a.units), minUnitsAhead), maxUnitsAhead)
		}
		if n > cap(a.units) {
			a.units = make([]consumequeue.Unit, n)
		}
		n, err := q.Read(off, a.units[:n])
		a.from, a.units = off, a.units[:n]
		if err != nil || n == 0 {
			a.drop()
			return false
		}
	}
	return a.units[off-a.from] == u
}

// drop empties the buffer.
func (a *unitsAhead) drop() { a.units = a.units[:0] }
