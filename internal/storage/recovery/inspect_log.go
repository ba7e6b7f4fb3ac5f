package recovery

import (
	"context"
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/memlimit"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/dispatch"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/storage/storetime"
	"github.com/gantrymq/gantry/message"
)

// inspectLog finds where the log ends, which is at the first record that is not valid. It decides whether
// that is a torn tail, or corruption in the middle.
func (p *Plan) inspectLog(ctx context.Context) error {
	if err := p.findTail(ctx); err != nil {
		return &LogError{From: p.checkFrom, To: -1, Err: err}
	}
	report := p.env.Report
	report.MinOffset, report.EndOffset, report.ScannedFrom = p.env.Log.Min(), p.tail.End, p.checkFrom
	if p.tail.Reason != nil {
		report.TailReason = p.tail.Reason.Error()
	}
	if err := p.judgeTail(); err != nil {
		return &LogError{From: p.tail.End, To: p.tail.LastBehind, Err: err}
	}
	showsRecordsAfterDamage := p.env.ReadOnly && !p.quarantinesTail && p.tail.ValidBehind > 0
	if showsRecordsAfterDamage {
		return p.endAfterDamage()
	}
	if !p.env.ReadOnly && !p.env.IsBesideWriter { // otherwise the log may have records that were not checked
		p.env.Log.ProtectFrom(p.protectedFrom())
	}
	return nil
}

// protectedFrom returns the position from which every record has a right property CRC. The checkpoint tells
// that of the records that were not checked.
func (p *Plan) protectedFrom() message.PhysicalOffset {
	from := p.checkFrom
	if saved := p.env.Log.Protected(); p.hasTrustedCheckpoint() && saved.From < saved.To {
		from = min(from, message.PhysicalOffset(saved.From))
	}
	return max(from, p.tail.WithoutCRC)
}

// NotesLimit returns the bytes that the notes for replay may take. They are on the heap, so
// the runtime's limit counts as well as the container's.
func NotesLimit() int64 {
	const share, most = 32, 128 << 20
	return min(memlimit.Find(0).Bytes/share, most)
}

// findTail checks the log up to its end. The same pass collects what saves replay a second one.
func (p *Plan) findTail(ctx context.Context) (err error) {
	opts := commitlog.ScanOptions{
		Check:     p.env.Check,
		KeepStale: storetime.MayFall(p.env.FS, p.env.Dir),
		Progress:  p.progress("checking the commit log"),
	}
	switch d := p.env.Dispatch; {
	case p.hasTrustedCheckpoint():
		if p.expectsRecordsAfterCheckpoint() {
			p.notes = dispatch.NewNotes(d, !p.env.NoIndex, NotesLimit(), &opts)
		}
	case d.LightQueues: // a Java broker may have let lite topics expire
		p.lite = newLastLiteRecords(&opts)
	case p.checkFrom == p.env.Log.Min() && !d.QueueExt: // all of the log will be compared with the queues
		p.tally = dispatch.NewTally(d.Delays, &opts)
	}
	if err := p.watchForDeletedTopics(&opts); err != nil {
		return err
	}
	p.tail, err = p.env.Log.FindTail(ctx, p.checkFrom, opts)
	if err == nil && p.env.IsBesideWriter {
		err = p.settleTail(ctx)
	}
	if err == nil && p.env.Check.RequirePropertyCRC && p.tail.Reason != nil {
		err = p.rejectOlderRecord()
	}
	return err
}

// rejectOlderRecord fails if the log seems to end at a record that was written without the property CRC
// that the options require. Such a record is not corrupt, so it must be neither cut off nor repaired.
func (p *Plan) rejectOlderRecord() error {
	isValid, err := p.env.Log.IsValidAt(p.tail.End, logwalk.Checksums)
	if !isValid {
		return err
	}
	return fmt.Errorf("forceVerifyPropCRC (Options.VerifyPropertyCRC) requires a CRC of the whole record, but the record at position %d "+
		"was written without one, as with enabledAppendPropCRC=false; the commit log is not corrupt there. "+
		"Remove forceVerifyPropCRC: every record that has this CRC is verified without it", p.tail.End)
}

// hasRecordsAfter reports whether valid records follow the end of a log, or may follow it.
func hasRecordsAfter(tail commitlog.Tail) bool { return tail.ValidBehind > 0 || tail.Partial }

// settleTail checks again what looks corrupt beside a running broker. The broker
// appends while the log is read, so zeros that were seen may lie before
// records that came a moment later. Everything before a visible record was
// written before it: only corruption that stays is real.
func (p *Plan) settleTail(ctx context.Context) error {
	tail := &p.tail
	for hasRecordsAfter(*tail) {
		from := tail.End
		if tail.Last >= 0 {
			from = tail.Last
		}
		again, err := p.env.Log.FindTail(ctx, from, commitlog.ScanOptions{Check: p.env.Check})
		if err != nil || again.End == tail.End {
			return err
		}
		if tail.Last >= 0 {
			again.Records-- // it was read twice
		}
		again.Records += tail.Records
		hasPassedAllSeen := tail.LastBehind >= 0 && again.End > tail.LastBehind
		*tail = again
		if hasPassedAllSeen {
			break
		}
	}
	// What follows the end is being written.
	tail.ValidBehind, tail.Partial = 0, false
	tail.FirstBehind, tail.LastBehind = -1, -1
	tail.DataEnd, tail.Reason = tail.End, nil
	return nil
}

// judgeTail decides what the end of the valid records is: the ordinary end of a log, possibly torn
// by a crash, or corruption with records after it. It plans to quarantine those, or rejects the store.
func (p *Plan) judgeTail() error {
	tail := p.tail
	if !hasRecordsAfter(tail) {
		if p.endsInCorruptRecord() && !p.env.ReadOnly {
			p.repaired("the last record, at %d, is corrupt and was quarantined; its message may have been acknowledged", tail.End)
			p.quarantinesTail = true
		}
		return nil
	}
	if p.powerLossExplainsHole() { // step: accept-torn-tail
		p.repaired("the log was torn at %d by a power loss; %d later records were never acknowledged and were quarantined", tail.End, tail.ValidBehind)
		p.quarantinesTail = true
		return nil
	}

	// This is corruption in the middle. The records after it may have been acknowledged.
	records := base.Plural(tail.ValidBehind, "valid record")
	if p.env.QuarantineDamage {
		p.repaired("corruption at %d; it was quarantined with %s after it", tail.End, records)
		p.quarantinesTail = true
		return nil
	}
	if p.env.ReadOnly {
		p.env.Warn("corruption at %d, %s after it; the store must be repaired before it can be written: %v", tail.End, records, tail.Reason)
		return nil
	}
	var corrupt *base.CorruptError
	if !errors.As(tail.Reason, &corrupt) {
		corrupt = &base.CorruptError{File: p.env.LogDirs[0], Offset: int64(tail.End), Reason: "the log ends", Err: tail.Reason}
	}
	return fmt.Errorf("corruption in the middle of the commit log, followed by %s, the first at %d; gantry store repair keeps them: %w",
		records, tail.FirstBehind, corrupt)
}

// endsInCorruptRecord reports whether the invalid record at the log's end was once whole: it had reached
// the disk, or no sector of it is missing. What a Java broker has left after a cut of its log is no record.
func (p *Plan) endsInCorruptRecord() bool {
	isLeftOver := p.tail.Stale > 0 && !p.tail.BodyIntact
	return p.tail.Reason != nil && !isLeftOver && !p.powerLossExplainsHole()
}

// endAfterDamage moves the end of a read-only log after its last valid record, so that the intact
// records after corruption can be read. A read that meets the corruption reports it.
func (p *Plan) endAfterDamage() error {
	tail := &p.tail
	h, err := p.env.Log.ReadHeader(tail.LastBehind)
	if err != nil {
		return fmt.Errorf("read the last record after the corruption: %w", err)
	}
	tail.End = tail.LastBehind + message.PhysicalOffset(h.Size)
	tail.Last, tail.StoreTime = tail.LastBehind, h.StoreTimestamp
	tail.DataEnd = max(tail.DataEnd, tail.End)
	p.env.Report.EndOffset, p.env.Report.TailReason = tail.End, ""
	return nil
}
