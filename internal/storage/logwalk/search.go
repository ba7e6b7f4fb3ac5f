package logwalk

import (
	"bytes"
	"context"
	"iter"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

// searchCredit is how many bytes the searches in one file may check in vain,
// beyond the bytes that lie before their position.
const searchCredit = 64 << 20

// History is what the records read so far say about the following ones.
type History struct {
	// StaleBefore is the store time below which a record behind corruption is a
	// leftover of a log that was cut and not zeroed. No checksum covers times, so
	// the last record's store time counts only as far as its birth or the store
	// time of the record before it reaches.
	StaleBefore int64
	last        int64 // store time of the last record
}

func (h *History) add(v *message.View) {
	h.StaleBefore = min(v.StoreTimestamp, max(h.last, v.BornTimestamp))
	h.last = v.StoreTimestamp
}

// Passed describes the bytes that a search passed over.
type Passed struct {
	Data         base.Range[int64] // holds all that are not zero; exact only after End
	Stale        base.Range[int64] // holds the valid records that are too old
	StaleRecords int64
	// GaveUp is set when too many bytes only looked like records. Valid records
	// may follow, and Data reaches to the end of the file.
	GaveUp bool
}

// searchBehind returns the position of the first valid record behind what At
// found, or -1. A body can hold bytes that look like a record, so the inside of
// a corrupt record is skipped when its end is known.
func (w *Walker) searchBehind(ctx context.Context, it Item) int64 {
	if it.Whole {
		extend(&w.Passed.Data, it.From, it.To)
		return w.search(ctx, it.To, it.To)
	}
	claimed := it.From + int64(message.Size(w.window(it.From, FrameSize)))
	found := w.search(ctx, it.From, it.From+max(w.MinDamage, 1))
	if found < 0 || found >= claimed || claimed >= w.Limit || w.Frame(claimed).Kind != Record {
		return found
	}
	// The size field leads to a record too. It is the corrupt field only if the
	// records from found on lead to the same place.
	link := w.Frame(found)
	for link.Kind == Record && link.To < claimed {
		link = w.Frame(link.To)
	}
	if link.To == claimed {
		return found
	}
	return w.search(ctx, claimed, claimed)
}

// search reads from from on and returns the position of the first valid record
// at or behind first that is not stale, or -1.
func (w *Walker) search(ctx context.Context, from, first int64) int64 {
	for pos, stated := range w.candidates(ctx, from) {
		if pos < first || stated != pos || !w.try(pos) {
			continue
		}
		if w.KeepStale || w.View.StoreTimestamp >= w.History.StaleBefore {
			return pos
		}
		first = pos + int64(w.View.Size)
		w.Passed.StaleRecords++
		extend(&w.Passed.Stale, pos, first)
		extend(&w.Passed.Data, pos, first)
	}
	return -1
}

// try reports whether a valid record begins at pos, and counts the cost if not.
func (w *Walker) try(pos int64) bool {
	it := w.Frame(pos)
	if it.Kind == Record && w.At(pos).Kind == Record {
		return true
	}
	w.wasted += it.To - pos
	return false
}

// candidates yields each position from from on that has a record's magic, and
// the position that the record there states.
func (w *Walker) candidates(ctx context.Context, from int64) iter.Seq2[int64, int64] {
	const firstByte = byte(message.MagicV1 >> 24) // of both versions
	return func(yield func(pos, stated int64) bool) {
		start := w.file.From
		for off, p := range w.File.Data(ctx, from-start, w.Limit-start) {
			end := start + off + int64(len(p))
			extend(&w.Passed.Data, start+off, end)
			for i := bytes.IndexByte(p, firstByte); i >= 0; i = bytes.IndexByte(p, firstByte) {
				magic := p[i:]
				p = magic[1:]
				pos := end - int64(len(magic)) - posMagic
				if pos < from || (len(magic) >= 4 && !message.IsMagic(magic)) {
					continue
				}
				if w.wasted > searchCredit+pos-start {
					w.Passed.GaveUp, w.Passed.Data.To = true, w.Limit
					return
				}
				if !yield(pos, statedPosition(w.window(pos, FrameSize))) {
					return
				}
			}
		}
	}
}

// Home returns the start of the part of the log that f holds, by the positions
// that its valid records state. Records that agree with named, the start that
// its name gives, win. ok is false when f has no valid record or ctx ended.
func Home(ctx context.Context, f *File, size, named int64) (start int64, ok bool) {
	w, trial := Walker{}, Walker{Options: Options{Check: message.CheckOptions{BodyCRC: true}}}
	w.Reset(f, 0, size)
	for off, stated := range w.candidates(ctx, 0) {
		begin := stated - off
		isFileStart := begin >= 0 && begin%size == 0 && begin < MaxPosition
		cannotWin := ok && begin != named
		if !isFileStart || cannotWin {
			continue
		}
		trial.Reset(f, begin, size)
		if trial.try(stated) {
			if start, ok = begin, true; begin == named {
				break
			}
		}
		w.wasted += trial.wasted
	}
	return start, ok && ctx.Err() == nil
}
