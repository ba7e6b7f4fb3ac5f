package repair

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sort"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/storage/mappedfile"
	"github.com/gantrymq/gantry/internal/storage/storetime"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// maxRanges bounds the corrupt ranges of a log, so that memory is bounded.
const maxRanges = 2_000_000

// damagedRange is a part of the log without a valid record. It ends at a valid
// record or at the end of its file.
type damagedRange struct {
	base.Range[int64]       // positions in the log
	time              int64 // store time of the record before it, ms; 0: unknown
	loose             int64 // end of its placeholders for messages of unknown position
	reason            string
}

// walked is the result of copying one log file. Positions are in the log.
type walked struct {
	records        int64
	lostProperties int64 // records whose properties end in zeros
	checksumsAdded int64 // records that had no body CRC
	// Store times: of the first and the last record, and the greatest.
	firstTime, lastTime, newest int64
	staleBefore                 int64             // see logwalk.History
	timesFall                   bool              // the store has corrected its times, so no record counts as stale
	protected                   base.Range[int64] // see logwalk.Options

	ranges  []damagedRange // in front of end
	end     int64          // behind the last valid record, or of a complete file
	reason  string         // why no record begins at end; empty: zeros
	dataEnd int64          // bytes other than zero lie between end and dataEnd
	stale   int64          // valid records among them, older than those before
}

// copyLog copies the valid records of all files, several files at a time.
func (r *repairer) copyLog(ctx context.Context) error {
	var used int64
	for _, f := range r.files {
		if f.path != "" {
			used += logwalk.Used(r.fs, f.path, r.fileSize)
		}
	}
	protected := logwalk.LoadProtected(r.fs, r.dir, r.logDirs)
	progress := r.step("copying the log", used)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	_ = base.Parallel(ctx, min(runtime.GOMAXPROCS(0), 8), len(r.files), func(_, i int) error {
		f := r.files[i]
		f.protected = protected
		err := r.out.write(f.rel, r.fileSize, func(dst vfs.File) error { return r.copyLogFile(ctx, f, dst, progress) })
		if err != nil {
			cancel(err) // the other files stop too
		}
		return err
	})
	progress(used) // an estimate may not be reached
	return context.Cause(ctx)
}

// copyLogFile copies the valid records of a file to dst and its other bytes to
// the quarantine.
func (r *repairer) copyLogFile(ctx context.Context, f *logFile, dst vfs.File, progress func(int64)) error {
	if f.end = f.start; f.path == "" {
		f.reason = "the file is missing"
		return nil
	}
	src := r.open(f.path)
	if src == nil {
		f.reason = "the file cannot be opened"
		return nil
	}
	defer src.Close()
	f.timesFall = storetime.MayFall(r.fs, r.dir)
	if err := f.walk(ctx, src, dst, r.fileSize, progress); err != nil {
		return err
	}
	return r.quarantine(ctx, f, src, append(f.ranges, damagedRange{Range: base.Range[int64]{From: f.end, To: f.dataEnd}})...)
}

// walk copies the valid records of src to the same places in dst, and fills in
// f.walked.
func (f *logFile) walk(ctx context.Context, src *logwalk.File, dst io.WriterAt, size int64, progress func(int64)) error {
	w := logwalk.Walker{Options: logwalk.Options{Check: logwalk.Checksums, Bodies: true, MinDamage: minFiller}}
	w.Check.Strict = true // a Java broker cuts its log at a record that it cannot parse
	w.KeepStale, w.Protected = f.timesFall, f.protected
	w.Reset(src, f.start, size)
	out := bufio.NewWriterSize(io.NewOffsetWriter(sparse{dst}, 0), int(min(copyChunk, size)))
	counted := f.start
	defer func() { progress(w.Pos - counted) }()
	for {
		it := w.Next(ctx)
		if it.Whole && restoreBodyCRC(&w, it.From, f.start) {
			f.checksumsAdded++
			it = logwalk.Item{Kind: logwalk.Record, From: it.From, To: w.Pos}
		}
		var err error
		switch it.Kind {
		case logwalk.Record:
			if left := w.Limit - it.To; left > 0 && left < message.BlankSize {
				f.end, f.dataEnd = it.From, w.Limit
				f.reason = fmt.Sprintf("the record leaves %d bytes in its file, too few for a blank record", left)
				return out.Flush()
			}
			f.staleBefore = w.History.StaleBefore
			_, err = out.Write(f.take(&w.View, it.Reason == nil))
		case logwalk.Damage:
			f.ranges = append(f.ranges, damagedRange{Range: base.Range[int64]{From: it.From, To: it.To}, time: f.lastTime, reason: it.Why()})
			err = out.Flush()
			out.Reset(io.NewOffsetWriter(sparse{dst}, it.To-f.start))
		case logwalk.Blank:
			f.end = it.To
			return cmp.Or(out.Flush(), copyRange(ctx, dst, src, it.From-f.start, size))
		case logwalk.End:
			f.end, f.reason, f.dataEnd, f.stale = it.From, it.Why(), w.Passed.Data.To, w.Passed.StaleRecords
			return out.Flush()
		default:
			return it.Reason
		}
		if err == nil && w.Pos-counted >= copyChunk {
			progress(w.Pos - counted)
			counted, err = w.Pos, ctx.Err()
		}
		if err != nil {
			return err
		}
	}
}

// restoreBodyCRC saves a corrupt record at pos whose only fault is a zeroed body
// CRC: with the right one its property CRC holds again. The record then is w.View,
// and w continues behind it. start is that of the file.
func restoreBodyCRC(w *logwalk.Walker, pos, start int64) bool {
	if w.Outline(pos) != nil || w.View.BodyCRC != 0 || !w.View.HasPropertyCRC() || w.View.Size > logwalk.LargeRecord {
		return false
	}
	rec := make([]byte, w.View.Size)
	w.File.Read(rec, pos-start)
	binary.BigEndian.PutUint32(rec[posBodyCRC:], w.BodyCRC())
	v, err := message.Check(rec, message.PhysicalOffset(pos), w.Check)
	if err == nil {
		w.View, w.Pos = v, pos+int64(v.Size)
	}
	return err == nil
}

// take counts a valid record and returns its bytes for the copy. It fills in a
// body CRC that the writer left zero, because a Java broker would cut its log
// there. sealed says that the record's property CRC, if any, is right.
func (w *walked) take(v *message.View, sealed bool) []byte {
	w.records++
	w.firstTime, w.lastTime, w.newest = cmp.Or(w.firstTime, v.StoreTimestamp), v.StoreTimestamp, max(w.newest, v.StoreTimestamp)
	if bytes.HasSuffix(v.PropsBytes(), []byte{0, 0}) {
		w.lostProperties++
	}
	rec := v.Record()
	if v.BodyCRC == 0 && message.BodyCRC(v.Body()) != 0 {
		w.checksumsAdded++
		binary.BigEndian.PutUint32(rec[posBodyCRC:], message.BodyCRC(v.Body()))
		if sealed && v.HasPropertyCRC() {
			message.SealCRC(rec)
		}
	}
	return rec
}

// quarantine copies ranges of a log file, unless they hold only zeros, to the
// same places of a file in the new store's quarantine.
func (r *repairer) quarantine(ctx context.Context, f *logFile, src *logwalk.File, ranges ...damagedRange) (err error) {
	kept := &outFile{dir: r.out, rel: quarantineDir + "/" + mappedfile.FileName(f.start) + ".damaged"}
	for _, d := range ranges {
		if err = copyRange(ctx, kept, src, d.From-f.start, d.To-f.start); err != nil {
			break
		}
	}
	if kept.file != nil {
		f.kept = kept.rel
	}
	return errors.Join(err, kept.close())
}

// lastLive returns the index of the file in which the log ends, or -1. A file
// that the log does not lead into, and whose records are older than those before
// it, is left over from a log that was cut.
func (r *repairer) lastLive() int {
	last, staleBefore := -1, int64(0)
	for i, f := range r.files {
		ledInto := last >= 0 && r.files[last].end == f.start && (len(f.ranges) == 0 || f.ranges[0].From > f.start)
		switch {
		case f.records > 0 && (ledInto || f.timesFall || f.newest >= staleBefore):
			last, staleBefore = i, f.staleBefore
		case f.records > 0:
			f.stale = f.records
		case f.end == f.start+r.fileSize: // one blank record
			last = i
		}
	}
	return last
}

// joinLog makes one log of the copied files: it covers and reports the corrupt
// ranges, and removes the files behind the end.
func (r *repairer) joinLog() error {
	last := r.lastLive()
	var time int64 // for fillers: of the record before, at first of the one behind
	for _, f := range r.files {
		if last < 0 && f.dataEnd > f.end {
			return base.Corruptf(f.name, f.end-f.start, "no file of the log has a single intact record: there is nothing to keep (%s)", f.reason)
		}
		time = cmp.Or(time, f.firstTime)
	}
	for i, f := range r.files[:last+1] {
		if fileEnd := f.start + r.fileSize; i < last && f.end < fileEnd {
			f.ranges = append(f.ranges, damagedRange{Range: base.Range[int64]{From: f.end, To: fileEnd}, time: f.lastTime, reason: cmp.Or(f.reason, "zeros up to the end of the file")})
		} else if f.dataEnd > f.end {
			r.sum.TailBytes += f.dataEnd - f.end
			r.noteTail(f, f.end, f.dataEnd, f.reason)
		}
		if err := r.coverFile(f, time); err != nil {
			return err
		}
		time, r.end = cmp.Or(f.lastTime, time), f.end
		r.sum.LostProperties += f.lostProperties
		r.sum.ChecksumsAdded += f.checksumsAdded
	}
	for _, f := range r.files[last+1:] {
		if f.stale > 0 {
			r.noteTail(f, f.start, f.start+r.fileSize, "older records than those of the file before: left over from a log that was cut")
		} else if f.dataEnd > f.end {
			r.noteTail(f, f.end, f.dataEnd, f.reason)
		}
		if err := r.fs.Remove(r.out.at(f.rel)); err != nil {
			return err
		}
	}
	r.files = r.files[:last+1]
	return r.fs.MkdirAll(r.out.at(r.logRel[0])) // the log may be empty
}

func (r *repairer) noteTail(f *logFile, from, to int64, reason string) {
	e := f.event("tail", from, to, cmp.Or(reason, "bytes behind the end of the log"))
	e.Records = f.stale
	r.note(e)
}

// coverFile reports and covers the corrupt ranges of a file, and moves them to
// r.ranges. time is for those that no record of the file precedes.
func (r *repairer) coverFile(f *logFile, time int64) error {
	if r.sum.Damaged += len(f.ranges); r.sum.Damaged > maxRanges {
		return base.Corruptf(relative(r.dir, r.logDirs[0]), 0, "%d corrupt ranges: this is not a commit log", r.sum.Damaged)
	}
	return r.out.write(f.rel, r.fileSize, func(out vfs.File) error {
		for _, d := range f.ranges {
			e := f.event("damage", d.From, d.To, cmp.Or(d.reason, "zeros: pages that never reached the disk"))
			e.EventMessage = r.remains(d.From)
			r.note(e)
			r.sum.DamagedBytes += e.Length
			d.time, d.reason = cmp.Or(d.time, time), ""
			r.ranges = append(r.ranges, d)
			if err := r.cover(out, d.From, d.To, d.time); err != nil {
				return fmt.Errorf("cover the corruption in %s: %w", f.rel, err)
			}
		}
		f.ranges = nil
		return nil
	})
}

// cover writes fillers over the zeros at the positions [from, to) in out, or a
// blank record if they reach the end of the file.
func (r *repairer) cover(out vfs.File, from, to, time int64) error {
	start := from - from%r.fileSize
	if to < start+r.fileSize {
		return writeFillers(out, start, from, to, time, fillerTopic)
	}
	_, err := out.WriteAt(message.AppendBlank(nil, int32(to-from)), from-start)
	return err
}

// rangeFrom returns the index of the first corrupt range that ends behind pos.
func (r *repairer) rangeFrom(pos message.PhysicalOffset) int {
	return sort.Search(len(r.ranges), func(i int) bool { return r.ranges[i].To > int64(pos) })
}

// isLost reports whether a unit points into a corrupt range.
func (r *repairer) isLost(u derive.Unit) bool {
	i := r.rangeFrom(u.Physical)
	return u.Valid() && i < len(r.ranges) && r.ranges[i].From <= int64(u.Physical)
}
