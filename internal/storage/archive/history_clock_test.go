package archive

import (
	"fmt"
	"slices"
	"testing"

	"github.com/gantrymq/gantry/message"
)

func TestSearchesAcrossCorrectedStoreTimes(t *testing.T) {
	const n, wrongTime = 90, 1 << 40
	for _, wrong := range [][2]offset{{3, 4}, {20, 47}, {41, 70}, {0, 88}} {
		var all []Record
		for off := range offset(n) {
			r := record(off, fmt.Sprint("k", off), "body")
			if off >= wrong[0] && off < wrong[1] {
				message.Patch(r.Bytes, off, message.PhysicalOffset(off)*500, wrongTime)
			}
			all = append(all, r)
		}
		timeOf := func(at message.PhysicalOffset, stored int64) int64 {
			if off := offset(at / 500); off < wrong[1] {
				return min(stored, 1000+10*int64(off))
			}
			return stored
		}
		h := newFixture(t, all...).history()
		for off := range offset(n) {
			ms := 1000 + 10*int64(off)
			if r, found, err := h.Search(t.Context(), ByTimeOf(timeOf), ms); err != nil || !found || r.Offset != off {
				t.Fatalf("wrong times in %v: the search for offset %d found %d, %v, %v", wrong, off, r.Offset, found, err)
			}
			var got []offset
			for r, err := range h.Candidates(t.Context(), KeyQuery{Hash: message.IndexKeyHash("T", fmt.Sprint("k", off)), To: ms, TimeOf: timeOf}) {
				got = append(got, must(r, err).Offset)
			}
			if off >= wrong[1] && !slices.Contains(got, off) {
				t.Fatalf("wrong times in %v: the key of offset %d is not found", wrong, off)
			}
		}
	}
}
