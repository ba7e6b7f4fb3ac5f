package inspect

import (
	"slices"
	"testing"
)

func TestPairs(t *testing.T) {
	// The first store has 0 to 511, the second the even numbers below 1200.
	var as, bs []int64
	for i := range int64(600) {
		as, bs = append(as, i), append(bs, 2*i)
	}
	as = as[:512]
	type counts struct{ both, onlyA, onlyB int }
	for name, tc := range map[string]struct {
		d    differ
		want counts
	}{
		"closed stores":        {differ{a: &Store{}, b: &Store{}}, counts{256, 256, 344}},
		"the first is behind":  {differ{a: &Store{held: true}, b: &Store{}, commonEnd: 2000}, counts{256, 256, 0}},
		"the second has grown": {differ{a: &Store{}, b: &Store{held: true}, commonEnd: 520}, counts{256, 256, 4}},
	} {
		var got counts
		for a, b := range pairs(&tc.d, slices.Values(as), slices.Values(bs), func(n *int64) (int64, int64) { return *n, *n }) {
			switch {
			case b == nil:
				got.onlyA++
			case a == nil:
				got.onlyB++
			case *a == *b:
				got.both++
			}
		}
		if got != tc.want {
			t.Errorf("%s: got %+v, want %+v", name, got, tc.want)
		}
	}
}
