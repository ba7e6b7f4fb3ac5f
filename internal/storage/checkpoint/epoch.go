package checkpoint

import (
	"fmt"
	"hash/crc32"
	"iter"
	"math"
	"strconv"
	"strings"
)

// MaxEpochFileSize bounds the epoch files that are read.
const MaxEpochFileSize = 16 << 20

// EpochLine is a line of epochFileCheckpoint, which a broker in controller mode
// keeps: the number of entries, their CRC-32 or 0, then "epoch-start" for each.
type EpochLine struct {
	Offset int64
	Kind   string // "count", "crc", "epoch", or "end" if the count was wrong
	Text   string
	Value  int64 // count, CRC or epoch
	Start  int64 // where the epoch begins in the log; -1 if the line states none
	Damage string
}

// EpochLines decodes an epoch file, past any corruption.
func EpochLines(data []byte) iter.Seq[EpochLine] {
	return func(yield func(EpochLine) bool) {
		rest := string(data)
		// next reads a line. It has the given corruption unless its numbers parse.
		next := func(kind, damage string) EpochLine {
			l := EpochLine{Offset: int64(len(data) - len(rest)), Kind: kind, Start: -1, Damage: damage}
			l.Text, rest, _ = strings.Cut(rest, "\n")
			l.Text = strings.TrimSpace(l.Text)
			first, second, pair := strings.Cut(l.Text, "-")
			value, err1 := strconv.ParseUint(first, 10, 63)
			start, err2 := strconv.ParseUint(second, 10, 63)
			if err1 == nil && kind != "epoch" && !pair {
				l.Value, l.Damage = int64(value), ""
			} else if err1 == nil && kind == "epoch" && err2 == nil {
				l.Value, l.Start, l.Damage = int64(value), int64(start), ""
			}
			return l
		}
		count, crc := next("count", "no number of entries"), next("crc", "no CRC")
		if sum := int64(crc32.ChecksumIEEE([]byte(rest)) & math.MaxInt32); crc.Value != 0 && crc.Value != sum {
			crc.Damage = fmt.Sprintf("the CRC of the entries is %d", sum)
		}
		more, entries := yield(count) && yield(crc), int64(0)
		for before := (EpochLine{Value: -1, Start: -1}); more && rest != ""; entries++ {
			l := next("epoch", "no epoch and position")
			if l.Value > before.Value && l.Start >= before.Start { // an epoch may be empty
				before = l
			} else if l.Damage == "" {
				l.Damage = "does not follow the entry before"
			}
			more = yield(l)
		}
		if more && entries != count.Value {
			yield(next("end", fmt.Sprintf("%d entries instead of %d", entries, count.Value)))
		}
	}
}
