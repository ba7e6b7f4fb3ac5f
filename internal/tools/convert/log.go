package convert

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"sort"

	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/tools/dledger"
	"github.com/gantrymq/gantry/internal/tools/repair"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

const (
	defaultLogFileSize = 1 << 30
	progressStep       = 16 << 20
	// preparedBeforeBody is how far before its body a record has the position of its half message.
	preparedBeforeBody = 12
)

// logPass is the one pass over the source's log.
type logPass struct {
	*conversion
	deriver *repair.Deriver // nil in a dry run
	halves  *dledger.Reader // looks up half messages
	shifts  []shift
	end     int64 // of the source's log

	step            string
	total, reported int64 // bytes, for progress
}

// A shift maps positions from one record of the source on, up to the next shift: a record at
// old in the entry with the index i moves to old + by - 48·i. An ordinary record counts as
// index 0. A shift is added only at the border of a file, or after a record that is left out.
type shift struct{ from, by int64 }

// convertLog writes log, queues, index and checkpoint into dir. Without a dir it only reads.
func (c *conversion) convertLog(ctx context.Context, dir string) (err error) {
	if c.queues, err = newQueueTracker(ctx, c.source, c.rocks); err != nil {
		return err
	}
	defer c.queues.folders.close()
	size, start := c.fileSize(), int64(c.logMin)
	if c.isDLedger() {
		// The new log begins after the old one, so that no old position names another message.
		start = (max(c.plain.end(), c.entries.end()) + size - 1) / size * size
	}
	p := &logPass{conversion: c, halves: c.entryReader(), end: int64(c.logMin), step: "checking the log", total: c.report.Bytes}
	defer p.halves.Close()
	if dir != "" {
		p.step = "converting the log"
		c.store.LightQueues = c.store.LightQueues || c.queues.hasLight
		p.deriver, err = repair.NewDeriver(ctx, repair.DeriverOptions{
			Source: c.dir, Out: dir, Store: c.store, LogMin: message.PhysicalOffset(start), LogFileSize: size,
			Moved: c.isDLedger(), Removed: c.queues.removed, Misplaced: c.misplaced,
		})
		if err != nil {
			return err
		}
		defer p.deriver.Close()
	}
	c.report.Bytes = 0
	c.log = newLogWriter(c.fs, dir, start, size)
	err = p.run(ctx)
	if err := cmp.Or(err, c.log.close()); err != nil {
		return err
	}
	return c.report.blocked()
}

// fileSize returns the size of the new log's files.
func (s *source) fileSize() int64 {
	return cmp.Or(max(s.plain.fileSize, s.entries.fileSize), s.store.CommitLogFileSize, defaultLogFileSize)
}

func (c *conversion) misplaced(topic string, id int32, u derive.Unit) {
	c.report.obstacle(obstacleQueues, "the message with offset %d contradicts the others of queue %s/%d, and would not be delivered", u.Base, topic, id)
}

func (p *logPass) run(ctx context.Context) error {
	if err := p.readPlain(ctx); err != nil {
		return err
	}
	if err := p.readEntries(ctx); err != nil {
		return adviseOtherMember(err)
	}
	p.store.Progress(store.Progress{Step: p.step, Done: p.total, Total: p.total, Unit: "bytes"})
	expired := p.queues.finish(p.end)
	p.rocks.endOfLog()
	if p.deriver == nil {
		return nil
	}
	for _, q := range expired {
		u := derive.Unit{Physical: q.old.last, Size: message.MinRecordSize, Base: q.old.next - 1, Count: 1, StoreTime: 1}
		if err := p.deriver.AddExpired(q.Topic, q.ID, u); err != nil {
			return err
		}
	}
	return p.deriver.Finish(ctx)
}

// readPlain takes the records of the ordinary log.
func (p *logPass) readPlain(ctx context.Context) error {
	if len(p.plain.files) == 0 {
		return nil
	}
	r := logwalk.Reader{Files: p.plain.files}
	r.Open = func(g logwalk.Segment) (*logwalk.File, error) {
		return logwalk.Open(p.fs, g.Path(p.plain.dirs...), nil)
	}
	r.Options, r.Pos = logwalk.Options{Check: logwalk.Checksums, Bodies: true}, p.plain.files[0].Start
	defer r.Close()
	for ctx.Err() == nil {
		switch it := r.Next(ctx); it.Kind {
		case logwalk.Record:
			if err := p.take(&r.View, 0, it.Reason == nil && r.View.HasPropertyCRC()); err != nil {
				return err
			}
		case logwalk.Blank:
		case logwalk.Failed:
			return it.Reason
		case logwalk.Damage:
			return p.corruptf(it.From, "%s, and valid records follow at position %d; convert a replica or a backup of this store",
				cmp.Or(it.Why(), "zeros stand in the place of a record"), it.To)
		default:
			if files := p.entries.files; len(files) > 0 && it.From != files[0].Start {
				return p.corruptf(it.From, "the ordinary log ends at position %d (%s), but DLedger's begins at %d; convert another replica of the group",
					it.From, cmp.Or(it.Why(), "no record follows"), files[0].Start)
			}
			p.endAt(it.From, it.Reason)
			return nil
		}
	}
	return ctx.Err()
}

// readEntries takes the records of DLedger's log. It does not stop at the committed index:
// after a crash that number is seconds old, and acknowledged entries follow it.
func (p *logPass) readEntries(ctx context.Context) error {
	if len(p.entries.files) == 0 {
		return nil
	}
	r := p.entryReader()
	defer r.Close()
	tail, err := r.Walk(ctx, 0, func(e dledger.Entry, v *message.View) error {
		if e.Empty() {
			return nil
		}
		if e.Index > p.state.Committed {
			p.report.AfterCommitted++
		}
		return p.take(v, e.Index, false)
	})
	if err != nil {
		return err
	}
	p.endAt(tail.End, tail.Reason)
	if tail.Last.Index < p.state.Committed {
		p.report.obstacle(obstacleLostTail, "%s: the log ends after entry %d (%v), but entries up to %d were committed; another replica may have them",
			p.place(tail.End), tail.Last.Index, cmp.Or(tail.Reason, errors.New("no entry follows")), p.state.Committed)
	}
	if n := p.report.AfterCommitted; n > 0 {
		p.report.note("Entries after the last known committed index are kept (%d). Some of their senders may have seen a failure.", n)
	}
	p.report.note("Offset message ids have changed. Queue offsets, unique keys and keys still find their messages.")
	return nil
}

// endAt notes the end of the log. reason says why the bytes there are not valid, unless they are zeros.
func (p *logPass) endAt(end int64, reason error) {
	p.end = end
	if reason != nil {
		p.report.note("The torn or stale end of the log is left out, from %s on: %v.", p.place(end), reason)
	}
}

// take rewrites a record in place and appends it to the new store. sealed says that it has a valid property CRC.
func (p *logPass) take(v *message.View, index int64, sealed bool) error {
	old, at := v.PhysicalOffset, v.PhysicalOffset
	if p.isDLedger() {
		at = p.log.next(v.Size)
	}
	offset, keep, err := p.queues.admit(v, at)
	if err != nil || !keep {
		return err
	}
	if p.isDLedger() {
		if err := p.move(v, index, at); err != nil {
			return err
		}
	}
	if at != old || offset != v.QueueOffset {
		v.QueueOffset, v.PhysicalOffset = offset, at
		message.Patch(v.Record(), offset, at, v.StoreTimestamp)
		if sealed {
			message.SealCRC(v.Record())
		}
	}
	p.report.Messages++
	p.report.Bytes += int64(v.Size)
	if done := int64(old - p.logMin); done >= p.reported+progressStep {
		p.reported = done
		p.store.Progress(store.Progress{Step: p.step, Done: min(done, p.total), Total: p.total, Unit: "bytes"})
	}
	p.rocks.record(v, old)
	if err := p.log.append(v); err != nil || p.deriver == nil {
		return err
	}
	return p.deriver.Add(v)
}

// move notes that a record goes to the position at, and makes it point at the new position
// of its half message, if it has one.
func (p *logPass) move(v *message.View, index int64, at message.PhysicalOffset) (err error) {
	by := int64(at-v.PhysicalOffset) + dledger.HeaderSize*index
	if n := len(p.shifts); n == 0 || p.shifts[n-1].by != by {
		p.shifts = append(p.shifts, shift{int64(v.PhysicalOffset), by})
	}
	half := v.PreparedTransactionOffset
	if half == 0 {
		return nil
	}
	v.PreparedTransactionOffset = 0 // unless the half message is still in the log
	if p.logMin <= half && half < v.PhysicalOffset {
		v.PreparedTransactionOffset, err = p.newPosition(int64(half))
	}
	binary.BigEndian.PutUint64(v.Record()[v.BodyOffset-preparedBeforeBody:], uint64(v.PreparedTransactionOffset))
	return err
}

// newPosition returns where an earlier record of the source went, or 0 if there is none at old.
func (p *logPass) newPosition(old int64) (message.PhysicalOffset, error) {
	i := sort.Search(len(p.shifts), func(i int) bool { return p.shifts[i].from > old }) - 1
	if i < 0 {
		return 0, nil
	}
	at := old + p.shifts[i].by
	if logwalk.Find(p.entries.files, old) >= 0 {
		e, _, err := p.halves.At(old - dledger.HeaderSize)
		if err != nil || e == dledger.None {
			return 0, err
		}
		at -= dledger.HeaderSize * e.Index
	}
	return message.PhysicalOffset(at), nil
}
