package logwalk

import (
	"strings"
	"testing"

	"github.com/gantrymq/gantry/message"
)

// TestCopiedCRC gives a log as a letter for each record: p has no property CRC, s a right one, c a
// copied one or several changed bytes, and x one changed byte. In the result, D is a corrupt record.
func TestCopiedCRC(t *testing.T) {
	for _, tc := range []struct{ log, want string }{
		{"x", "D"}, {"c", "D"},
		{"sxs", ".D."}, {"scs", ".D."}, {"sc", ".D"}, {"cs", "D."},
		{"px", ".D"}, {"pxs", ".D."}, {"sxp", ".D."}, // around an upgrade, and around the way back
		{"xxx", "DDD"}, {"scccs", ".DDD."}, {"pxxx", ".DDD"},
		{"pcp", "..."}, {"pc", ".."}, {"cp", ".."}, {"pcs", "..."}, {"scp", "..."}, {"pxp", "..."},
		{"scccp", "....."}, {strings.Repeat("c", 40), strings.Repeat(".", 40)},
	} {
		for _, size := range []int{200, 3*pageSize + 1} {
			var log []byte
			for _, kind := range tc.log {
				rec := record(t, message.Encoder{PropertyCRC: kind != 'p'}, len(log), size, nil)
				switch kind {
				case 'c':
					copy(rec[size-11:], "1234567890")
				case 'x':
					rec[size-22] = 'b' // the tag
				}
				log = append(log, rec...)
			}
			w, got := walkerOf(append(log, make([]byte, 100)...)), ""
			for pos := 0; pos < len(log); pos += size {
				got += map[Kind]string{Record: ".", Damage: "D"}[w.At(int64(pos)).Kind]
			}
			if got != tc.want {
				t.Errorf("%s in records of %d bytes: %s, want %s", tc.log, size, got, tc.want)
			}
		}
	}
}

func TestPropertyCRCOfALargeRecord(t *testing.T) {
	const size = LargeRecord + 1000
	log := append(record(t, message.Encoder{PropertyCRC: true}, 0, size, nil), make([]byte, 100)...)
	if it := walkerOf(log).At(0); it.Kind != Record {
		t.Fatalf("intact: %+v", it)
	}
	for name, at := range map[string]int{"flag": 16, "body": 5000, "tag": size - 22, "name of the CRC": size - 18} {
		log[at]++
		w := walkerOf(log)
		if it := w.At(0); it.Kind != Damage || w.ProvesAllButBody() != (name == "body") {
			t.Errorf("%s: %+v; the other fields are proved: %v", name, it, w.ProvesAllButBody())
		}
		log[at]--
	}
}
