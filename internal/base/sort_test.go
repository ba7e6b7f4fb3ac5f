package base

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// Equal elements must also come out as in package slices, since files and responses show their order.
func TestSortsAgreeWithSlices(t *testing.T) {
	type item struct{ key, place int }
	byKey := func(a, b item) int { return a.key - b.key }
	r := rand.New(rand.NewPCG(1, 2))
	for _, n := range []int{0, 1, 7, 13, 500} {
		var items []item
		table := map[int]bool{}
		for i := range n {
			items = append(items, item{r.IntN(40), i})
			table[items[i].key] = true
		}
		if got, want := SortedKeys(table), slices.Sorted(maps.Keys(table)); !slices.Equal(got, want) || (got == nil) != (n == 0) {
			t.Errorf("SortedKeys = %#v, want %#v", got, want)
		}
		if got, want := SortedFunc(slices.Values(items), byKey), slices.SortedFunc(slices.Values(items), byKey); !slices.Equal(got, want) {
			t.Errorf("SortedFunc = %v, want %v", got, want)
		}
		want := slices.SortedStableFunc(slices.Values(items), byKey)
		SortStableFunc(items, byKey)
		if !slices.Equal(items, want) {
			t.Errorf("SortStableFunc gives %v, want %v", items, want)
		}
	}
}
