package recordcrc

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing"
)

func randomBytes(n int) []byte {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{1}).Read(b)
	return b
}

func TestPut(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	sums := []uint32{0, 9, 10, 99_999_999, 100_000_000, 1_127_181_893, Mask, 1<<32 - 1}
	for range 10_000 {
		sums = append(sums, r.Uint32())
	}
	for _, sum := range sums {
		digits := fmt.Appendf(nil, "%010d", sum&Mask)
		slices.Reverse(digits)
		tail := make([]byte, Size)
		Put(tail, sum)
		if want := "__CRC32#\x01" + string(digits) + "\x02"; string(tail) != want || Number(tail) != int64(sum&Mask) {
			t.Fatalf("%d: %q with the number %d, want %q", sum, tail, Number(tail), want)
		}
	}
}

func TestUpdateAndJoinAgreeWithOnePass(t *testing.T) {
	const head = 88
	data := randomBytes(head + 1<<24 + 1000)
	lengths := []int{1 << 16, 1<<16 + 257, 1<<24 + 777}
	for n := range 600 {
		lengths = append(lengths, n)
	}
	for _, n := range lengths {
		first, second, want := data[:head], data[head:][:n], crc32.ChecksumIEEE(data[:head+n])
		if got := Update(Update(0, first), second); got != want {
			t.Errorf("Update of %d bytes: %#x, want %#x", n, got, want)
		}
		if got := ShiftBy(n).Join(crc32.ChecksumIEEE(first), crc32.ChecksumIEEE(second)); got != want {
			t.Errorf("Join of %d bytes: %#x, want %#x", n, got, want)
		}
	}
}

func TestVerdict(t *testing.T) {
	const size, bodyAt, bodyLen = 200, 88, 40
	intact := randomBytes(size)
	Put(intact[size-Size:], crc32.ChecksumIEEE(intact[:size-Size]))
	verdict := func(isProperty bool, change func(rec []byte)) Verdict {
		rec := slices.Clone(intact)
		change(rec)
		tail := rec[size-Size:]
		if !MayBeTail(tail) {
			return Absent
		}
		return Record{crc32.ChecksumIEEE(rec[:size-Size]), tail, isProperty, size, bodyAt, bodyLen}.Verdict()
	}
	for at := range size {
		want := Changed
		if at >= bodyAt && at < bodyAt+bodyLen {
			want = Wrong
		}
		for _, bits := range []byte{0x01, 0x08, 0x80, 0xFF} {
			if got := verdict(true, func(rec []byte) { rec[at] ^= bits }); got != want {
				t.Errorf("byte %d changed by %#x: verdict %d, want %d", at, bits, got, want)
			}
		}
	}
	otherNumber := func(rec []byte) { Put(rec[size-Size:], 1234567890) }
	for _, tc := range []struct {
		name       string
		isProperty bool
		change     func(rec []byte)
		want       Verdict
	}{
		{"intact", true, func([]byte) {}, Right},
		{"intact at the end of a value", false, func([]byte) {}, Right},
		{"another name", false, func(rec []byte) { copy(rec[size-Size:], "anything") }, Changed},
		{"another number", true, otherNumber, Wrong},
		{"another number at the end of a value", false, otherNumber, Absent},
		{"another property of ten digits", true, func(rec []byte) { otherNumber(rec); copy(rec[size-Size:], "unixTime") }, Absent},
	} {
		if got := verdict(tc.isProperty, tc.change); got != tc.want {
			t.Errorf("%s: verdict %d, want %d", tc.name, got, tc.want)
		}
	}
}
