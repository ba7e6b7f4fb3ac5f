package logwalk

import (
	"bytes"
	"testing"

	"github.com/gantrymq/gantry/message"
)

func TestCheckInPiecesMatchesCheck(t *testing.T) {
	for _, enc := range []message.Encoder{{}, {PropertyCRC: true}} {
		good := record(t, enc, 0, 150, nil)
		for i := range good {
			for _, value := range []byte{good[i], good[i] + 1, good[i] - 1, good[i] ^ 0x10, good[i] ^ 0x20, 0, 0x7F, 0xFF} {
				rec := bytes.Clone(good)
				rec[i] = value
				_, want := message.Check(rec, 0, Checksums)
				if got := walkerOf(rec).checkInPieces(Item{To: 150}, Checksums); (got == nil) != (want == nil) {
					t.Errorf("byte %d = %#x: got %v, want %v", i, value, got, want)
				}
			}
		}
	}
}

func TestLargeBodyIsLoadedOnRequest(t *testing.T) {
	rec := record(t, message.Encoder{}, 0, LargeRecord+1, nil)
	for _, bodies := range []bool{false, true} {
		w := walkerOf(rec)
		w.Bodies = bodies
		if it := w.At(0); it.Kind != Record || (cap(w.File.Buf) > maxAhead) != bodies || w.BodyCRC() != w.View.BodyCRC {
			t.Errorf("bodies %v: %+v with a buffer of %d", bodies, it, cap(w.File.Buf))
		}
	}
}
