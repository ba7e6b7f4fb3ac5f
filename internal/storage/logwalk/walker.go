// Package logwalk reads a commit log that may be damaged. It decides what a
// valid record is, where corruption ends and where the log ends; recovery, the
// checker, repair and the search tools only decide what to do about it. The
// rules are in docs/internals/format/commitlog.md.
//
// A File reads bytes, a Walker reads the records of one file, and a Reader
// those of a whole log. Each is for one goroutine. Offsets of a File count from
// its first byte; all others are positions in the log.
//
// Memory does not depend on a size that a corrupt record claims, and the work
// of a search is linear in the size of the file.
package logwalk

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/recordcrc"
	"github.com/gantrymq/gantry/message"
)

// Kind says what stands at a position.
type Kind int

// The kinds of Item.
const (
	Record Kind = iota // a valid record; Walker.View is its view
	Blank              // the file is complete, the log continues at To
	Damage             // no valid record; from Next: the next valid one is at To
	End                // from At: eight zero bytes; from Next: no valid record follows
	Limit              // the item reaches across Walker.Limit
	Failed             // File.Err is set or the context ended; Reason is the error
)

// Item is a range of the log and the verdict on it.
type Item struct {
	Kind     Kind
	From, To int64
	// Reason says why no valid record begins at From; it is nil where zeros
	// stand. A Record has one when its property CRC is wrong because its
	// writer has copied the property from another record.
	Reason error
	// Whole is set for a corrupt record whose lengths and position are right.
	// After At, To is its end and Walker.View shows it without its body.
	Whole bool
}

// Why returns Reason as text for reports, empty for nil.
func (it Item) Why() string {
	var e *message.FormatError
	switch {
	case it.Reason == nil:
		return ""
	case errors.As(it.Reason, &e) && e.Field == "bodyCRC":
		return fmt.Sprintf("body CRC %#08x, computed %#08x", e.Got, e.Want)
	}
	return it.Reason.Error()
}

// Options say how records are read.
type Options struct {
	// Check names what is verified besides lengths and position. A missing body
	// CRC is always allowed.
	Check message.CheckOptions
	// Protected is the part of the log in which Check.PropertyCRC requires a right CRC of every record.
	Protected base.Range[int64]
	// Bodies loads the bodies of valid records above LargeRecord too.
	Bodies bool
	// KeepStale lets a search accept records older than those before the corruption.
	KeepStale bool
	// MinDamage is the least distance from the start of corruption to the record
	// that a search accepts.
	MinDamage int64
}

// Checksums verifies every checksum that a record has.
var Checksums = message.CheckOptions{BodyCRC: true, PropertyCRC: true, AllowMissingBodyCRC: true}

// Walker reads the records of one log file. Set Options, then call Reset.
type Walker struct {
	Options
	File  *File
	Pos   int64 // where Next and Run continue
	Limit int64 // nothing behind it is judged; Reset sets it to the file's end
	// View is the last record read, valid until the next call. When At finds
	// corruption that is not Whole, View has at most a Header.
	View    message.View
	History History
	Passed  Passed // what the search behind the last Damage or End passed over
	// LastCopied is the end of the last record with a copied CRC that Step or Next has passed, or 0.
	LastCopied int64

	file    base.Range[int64] // the part of the log that File holds
	ahead   int64             // length of the last read
	wasted  int64             // bytes that searches have checked in vain
	outline []byte            // a record without its body
}

// Reset puts the walker at the start of f, which holds size bytes of the log
// from start on. A shorter file reads as if zeros followed. f takes over the
// buffers of the previous file.
func (w *Walker) Reset(f *File, start, size int64) {
	if old := w.File; old != nil && old != f {
		f.Buf, f.chunk, old.Buf, old.chunk = old.Buf[:0], old.chunk, nil, nil
	}
	end := start + size
	*w = Walker{Options: w.Options, File: f, Pos: start, Limit: end, file: base.Range[int64]{From: start, To: end}, outline: w.outline}
}

// window returns the n bytes at pos. Reads grow while they are sequential.
func (w *Walker) window(pos, n int64) []byte {
	have := w.File.Buffered(pos - w.file.From)
	if n <= int64(len(have)) {
		return have[:n]
	}
	if have == nil {
		w.ahead = 0
	}
	w.ahead = min(max(4*w.ahead, pageSize), maxAhead)
	return w.File.Window(pos-w.file.From, n, min(w.ahead, w.Limit-pos))
}

// Step returns the item at Pos as At does, and moves behind a Record or Blank.
func (w *Walker) Step() Item {
	if from := w.Pos; w.stepBuffered() {
		return Item{Kind: Record, From: from, To: w.Pos}
	}
	it := w.At(w.Pos)
	switch it.Kind {
	case Record:
		w.History.add(&w.View)
		w.Pos = it.To
		if it.Reason != nil {
			w.LastCopied = it.To
		}
	case Blank:
		w.Pos = it.To
	}
	return it
}

// stepBuffered is the fast path: it moves behind a record that is in the buffer
// and leaves no doubt. Everything else is for At to judge.
func (w *Walker) stepBuffered() bool {
	b := w.File.Buffered(w.Pos - w.file.From)
	size := int64(message.Size(b))
	if size <= 0 || size > min(int64(len(b)), w.Limit-w.Pos, LargeRecord) || w.File.Err != nil {
		return false
	}
	var err error
	w.View, err = message.Check(b[:size], message.PhysicalOffset(w.Pos), w.Check)
	if err != nil {
		return false
	}
	// No checksum covers the properties, but no writer ends them in a zero byte.
	mayBeTorn := b[size-1] == 0 && len(w.View.PropsBytes()) > 0
	if mayBeTorn || w.mayHaveLostCRC() {
		return false
	}
	w.History.add(&w.View)
	w.Pos += size
	return true
}

// Next is Step that searches for the next valid record where none begins. The
// walk of a file continues after Record and Damage and is over after any other
// kind. Only a search looks at ctx.
func (w *Walker) Next(ctx context.Context) Item {
	if from := w.Pos; w.stepBuffered() {
		return Item{Kind: Record, From: from, To: w.Pos}
	}
	it := w.Step()
	if it.Kind != Damage && it.Kind != End {
		return it
	}
	w.Passed = Passed{}
	return w.resume(ctx, it, w.searchBehind(ctx, it))
}

// resume completes the item for which a search returned found.
func (w *Walker) resume(ctx context.Context, it Item, found int64) Item {
	switch err := cmp.Or(w.File.Err, ctx.Err()); {
	case err != nil:
		return Item{Kind: Failed, From: it.From, Reason: err}
	case found < 0:
		it.Kind, it.To = End, w.Limit
	default:
		it.Kind, it.To, w.Pos = Damage, found, found
	}
	return it
}

// Run reads the records at Pos that fit into buf, returns their bytes and moves
// behind them. It checks only their Frame, so that other goroutines can do the
// rest with Check; if that fails, the walk must be repeated with Next.
// An empty result means that the item at Pos needs Step or Next.
func (w *Walker) Run(buf []byte) []byte {
	buf = buf[:max(min(int64(len(buf)), w.Limit-w.Pos), 0)]
	w.File.Read(buf, w.Pos-w.file.From)
	var last [2]base.Range[int64] // the last two records, in buf
	n, followsCRC := int64(0), w.mayFollowCRC(w.Pos)
	for w.File.Err == nil && n+FrameSize <= int64(len(buf)) {
		it := Frame(buf[n:], w.Pos+n, w.file.To)
		end := it.To - w.Pos
		if it.Kind != Record || end+posMagic > int64(len(buf)) || TrimZeros(buf[end-1:end+posMagic]) == 0 {
			break // a record that ends in zeros may be torn
		}
		hasCRC := recordcrc.IsTail(buf[end-int64(recordcrc.Size) : end])
		if w.IsProtected(it.From) && LacksCRC(buf[n:end], it.From) {
			break
		}
		if followsCRC && !hasCRC {
			if v, err := message.Check(buf[n:end], message.PhysicalOffset(it.From), message.CheckOptions{}); err != nil || HasOddEnd(&v) {
				break // it may have lost its CRC
			}
		}
		followsCRC = hasCRC
		last, n = [2]base.Range[int64]{last[1], {From: n, To: end}}, end
	}
	for _, s := range last {
		if v, err := message.Check(buf[s.From:s.To], message.PhysicalOffset(w.Pos+s.From), message.CheckOptions{}); err == nil {
			w.History.add(&v)
		}
	}
	w.Pos += n
	return buf[:n]
}
