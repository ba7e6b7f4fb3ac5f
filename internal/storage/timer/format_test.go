package timer

import (
	"bytes"
	"encoding/hex"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/message"
)

// A cancellation as the timer log of 5.4.0-timer-clean has it at position 7736.
var cancelUnit, _ = hex.DecodeString("000000340000000000001ccc00000005000001a2a81e32680036ee80000000000000d62d000001719551cdbc0000000000000000")

func TestDecodeUnit(t *testing.T) {
	want := Unit{Prev: 7372, Magic: 5, Written: 1798116881000, Delay: 3600000, Physical: 54829, Size: 369, TopicHash: -1789801028}
	if got, ok := DecodeUnit(cancelUnit); !ok || got != want || !got.Cancels() || got.Due() != 1798120481000 {
		t.Errorf("got %+v, %t, want %+v", got, ok, want)
	}
	if _, ok := DecodeUnit(cancelUnit[:UnitSize-1]); ok {
		t.Error("a short unit was accepted")
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(cancelUnit)
	f.Add(progress{Checkpoint{1, 2, 3, 4}, 5, 6, 7, 8, 9, 10, 11, 12}.encode(13))
	f.Add([]byte("TIMER_DELAY_SEC\x019223372036854775\x02"))
	f.Add([]byte("\x00\x00\x00\x28\x00\x00\x00\x00\x00\x00\x00\x00\xcb\xd4\x31\x94"))
	f.Fuzz(func(t *testing.T, b []byte) {
		_, unit := DecodeUnit(b)
		if _, end := DecodeEnd(b); unit && end {
			t.Error("both a unit and an end marker")
		}
		DecodeCheckpoint(b)
		if u, ok := DecodeUnit(b); ok && !bytes.HasPrefix(b, appendUnit(nil, u)) {
			t.Errorf("%+v is written with other bytes", u)
		}
		if p, ok := decodeProgress(b); ok {
			if again, _ := decodeProgress(p.encode(0)); again != p {
				t.Errorf("%+v is read back as %+v", p, again)
			}
		}
		const now = 1 << 40
		if r, err := Requested(message.Properties(b), now); err == nil && strings.Contains(r.Property, "DELAY") && r.Due < now {
			t.Errorf("the delay has overflowed: %+v", r)
		}
		if len(b) >= SlotSize && DecodeSlot(b).BelongsAt(-1) {
			t.Error("a slot belongs outside the wheel")
		}
	})
}
